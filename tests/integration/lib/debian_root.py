"""Installs Debian into a directory, for tests that need a host or a guest of their own. Needs root and mmdebstrap."""
import os
import pathlib
import platform
import subprocess

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "blixard"
RELEASES = {12: "bookworm", 13: "trixie"}


def this_release() -> int:
    return int(platform.freedesktop_os_release()["VERSION_ID"])


def dependencies_of(package: pathlib.Path) -> list[str]:
    """Returns the names of the packages that a .deb depends on. Of several alternatives, returns the first."""
    field = subprocess.run(["dpkg-deb", "--field", package, "Depends"], check=True, capture_output=True, text=True)
    return [dependency.split()[0] for dependency in field.stdout.split(",")]


def install(release: int, packages: list[str], root: pathlib.Path, *options: str) -> None:
    """Installs a release with these packages into `root`. `options` are passed to mmdebstrap."""
    # Use a private mount namespace, so that the host's /dev cannot stay mounted in the root after a failure.
    result = subprocess.run(
        ["unshare", "--mount", "mmdebstrap", *options, f"--include={','.join(packages)}", RELEASES[release], root],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"cannot install Debian {release} into {root}:\n{result.stdout[-3000:]}")
