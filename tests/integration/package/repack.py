"""Derives further Debian packages from the one under test, without compiling anything."""
import pathlib
import re
import shutil
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]


def _output(*words: object, directory: pathlib.Path = ROOT) -> str:
    return subprocess.run([str(word) for word in words], cwd=directory, check=True, stdout=subprocess.PIPE,
                          text=True).stdout


def _extract(package: pathlib.Path, result: pathlib.Path) -> pathlib.Path:
    root = result.with_suffix(".root")
    _output("dpkg-deb", "--raw-extract", package, root)
    return root


def _build(root: pathlib.Path, version: str, result: pathlib.Path) -> pathlib.Path:
    control = root / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*$", f"Version: {version}", control.read_text()))
    _output("dpkg-deb", "--build", "-Znone", root, result)
    shutil.rmtree(root)
    return result


def version_of(package: pathlib.Path) -> str:
    return _output("dpkg-deb", "--field", package, "Version").strip()


def newer(package: pathlib.Path, result: pathlib.Path) -> pathlib.Path:
    """Returns the same files under a higher version number."""
    return _build(_extract(package, result), version_of(package) + ".1", result)


def released(package: pathlib.Path, commit: str, program: pathlib.Path, result: pathlib.Path) -> pathlib.Path:
    """Returns a package with a released program, and with the units and scripts of its commit."""
    root = _extract(package, result)
    for name in ("md5sums", "preinst"):
        (root / "DEBIAN" / name).unlink()
    shutil.copyfile(program, root / "usr/bin/blixard")
    _output("patchelf", "--force-rpath", "--set-rpath", "/usr/lib/blixard", root / "usr/bin/blixard")
    units = root / "usr/lib/systemd/system"
    shutil.rmtree(units)
    units.mkdir()
    places = {"maintain": "usr/libexec/blixard/maintain", "sysusers.conf": "usr/lib/sysusers.d/blixard.conf",
              "tmpfiles.conf": "usr/lib/tmpfiles.d/blixard.conf",
              **{script: f"DEBIAN/{script}" for script in ("preinst", "postinst", "prerm", "postrm")}}
    for name in _output("git", "ls-tree", "--name-only", f"{commit}:apps/package").split():
        if name in places or name.endswith(".in"):
            text = _output("git", "show", f"{commit}:apps/package/{name}")
            file = root / places[name] if name in places else units / name.removesuffix(".in")
            file.write_text(text.replace("@BLIXARD@", "/usr/bin/blixard").replace("@CMAKE_INSTALL_PREFIX@", "/usr"))
    return _build(root, _output(program, "version").split()[1], result)


def empty(name: str, version: str, result: pathlib.Path) -> pathlib.Path:
    """Returns a package without files."""
    root = result.with_suffix(".root")
    (root / "DEBIAN").mkdir(parents=True)
    (root / "DEBIAN/control").write_text(
        f"Package: {name}\nVersion: 0\nArchitecture: all\nMaintainer: Test <test@blixard.invalid>\nDescription: test\n")
    return _build(root, version, result)


def index(repository: pathlib.Path) -> None:
    """Makes a directory of packages an unsigned apt repository."""
    (repository / "Packages").write_text(_output("dpkg-scanpackages", ".", directory=repository))
