#!/usr/bin/env python3
"""Tests scripts/guest, scripts/deps, scripts/container and scripts/build on differently configured hosts. Packages come
from a test directory, and nothing is downloaded.
"""
import gzip
import lzma
import os
import pathlib
import pwd
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
KERNEL = "linux-image-6.1.0-cloud-amd64"


def run(*words, env=None, **more):
    return subprocess.run(
        [str(w) for w in words], env=env, text=True, capture_output=True, check=False, **more
    )


class Case(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-scripts."))
        self.addCleanup(shutil.rmtree, self.directory)


class Guest(Case):
    def apt_with(self, modules, suffix, pack, builtin=()):
        """Returns an environment with a fake apt that offers one kernel package. Its modules are in the directory
        `modules`, have the extra suffix `suffix`, and are compressed with `pack`. Those in `builtin` have no file.
        """
        wanted = re.search(r"^modules=\((.*?)\)", (ROOT / "scripts/guest").read_text(), re.S | re.M)
        tree = self.directory / "tree"
        kernel = tree / modules / "6.1.0-cloud-amd64/kernel"
        drivers, core = kernel / "drivers/virtio", kernel / "net/core"
        for directory in (tree / "DEBIAN", tree / "boot", drivers, core):
            directory.mkdir(parents=True)
        (tree / "DEBIAN/control").write_text(
            f"Package: {KERNEL}\nVersion: 1\nArchitecture: all\nMaintainer: a test <a@b>\n"
            "Description: a kernel\n"
        )
        (tree / "boot/vmlinuz-6.1.0-cloud-amd64").write_text("a kernel")
        (kernel.parent / "modules.builtin").write_text("".join(f"kernel/drivers/{name}.ko\n" for name in builtin))
        for module in {*wanted[1].split(), "virtio_console"} - {*builtin}:
            directory = core if module == "failover" else drivers
            (directory / f"{module}.ko{suffix}").write_bytes(pack(f"module {module}".encode()))
        deb = self.directory / f"{KERNEL}_1.deb"
        result = run("dpkg-deb", "--build", "--root-owner-group", tree, deb)
        self.assertEqual(result.returncode, 0, result.stderr)
        tools = self.directory / "bin"
        tools.mkdir()
        for name, line in (
            ("apt-cache", f"echo '  Depends: {KERNEL}'"),
            ("apt-get", f'[ "$1 $2" = "download -qq" ] && cp {self.directory}/"$3"_1.deb .'),
        ):
            (tools / name).write_text(f"#!/bin/sh\n{line}\n")
            (tools / name).chmod(0o755)
        return {"PATH": f"{tools}:{os.environ['PATH']}"}

    def assert_builds_guest(self, *packed):
        env = self.apt_with(*packed)
        result = run(ROOT / "scripts/guest", env={**env, "BLIXARD_GUEST_DIR": self.directory / "guest"})
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual((self.directory / "guest/vmlinuz").read_text(), "a kernel")
        image = gzip.decompress((self.directory / "guest/initrd.img").read_bytes())
        self.assertIn(b"module virtio_net", image)
        self.assertIn(b"module button", image)
        self.assertIn("backups cannot be browsed", result.stderr, "this kernel has no file systems")

    def test_is_built_from_the_debian_12_kernel(self):
        self.assert_builds_guest("lib/modules", "", bytes)

    def test_is_built_from_the_debian_13_kernel(self):
        self.assert_builds_guest("usr/lib/modules", ".xz", lzma.compress, ["virtio", "virtio_ring", "virtio_pci"])

    def test_includes_the_agent_unless_it_is_disabled_or_unavailable(self):
        guest = self.directory / "guest"
        env = {**self.apt_with("lib/modules", "", bytes), "BLIXARD_GUEST_DIR": guest}

        def has_agent(*flags):
            result = run(ROOT / "scripts/guest", *flags, env=env)
            self.assertEqual(result.returncode, 0, result.stderr)
            is_included = b"bin/qemu-ga\0" in gzip.decompress((guest / "initrd.img").read_bytes())
            self.assertEqual((guest / "agent").exists(), is_included)
            return is_included

        self.assertIn("will have no agent", run(ROOT / "scripts/guest", env=env).stderr)
        refused = run(ROOT / "scripts/guest", "--agent", env=env)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("apt-get download qemu-guest-agent failed", refused.stderr)
        (self.directory / "tree/usr/sbin").mkdir(parents=True)
        shutil.copy("/bin/true", self.directory / "tree/usr/sbin/qemu-ga")
        run("dpkg-deb", "--build", self.directory / "tree", self.directory / "qemu-guest-agent_1.deb")
        steps = [[], ["--force"], [], ["--no-agent"], [], ["--agent"]]
        self.assertEqual([has_agent(*flags) for flags in steps], [False, True, True, False, False, True])

    def test_is_stored_where_nodes_look_for_it_in_any_environment(self):
        home = pwd.getpwuid(os.getuid()).pw_dir
        for env, where in (
            ({}, f"{home}/.cache/blixard/guest"),
            ({"HOME": "/h"}, "/h/.cache/blixard/guest"),
            ({"HOME": "/h", "XDG_CACHE_HOME": "/c"}, "/c/blixard/guest"),
            ({"HOME": "/h", "BLIXARD_GUEST_DIR": "~/g"}, "/h/g"),
        ):
            with self.subTest(env=env):
                result = run(ROOT / "scripts/guest", "--print", env={"PATH": os.environ["PATH"], **env})
                self.assertEqual((result.returncode, result.stdout), (0, where + "\n"), result.stderr)


class OnAnotherHost(Case):
    def run_on(self, release, programs, *command, **variables):
        """Runs the command on a host with this os-release. `programs` maps the names of fake programs to their code,
        or to None for a program that is missing. The directory `units` is its /etc/systemd/system.
        """
        (self.directory / "os-release").write_text(release)
        (self.directory / "calls").write_text("")
        (self.directory / "units").mkdir(exist_ok=True)
        path = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        for program in pathlib.Path("/usr/bin").iterdir():
            if program.name not in programs:
                (path / program.name).symlink_to(program)
        for name, code in programs.items():
            if code is not None:
                (path / name).write_text(f"#!/bin/sh\ncd {self.directory}\n{code}\n")
                (path / name).chmod(0o755)
        script = ('mount --bind "$0/os-release" /etc/os-release && mount -t tmpfs tmpfs /usr/sbin && '
                  'mount --bind "$0/units" /etc/systemd/system && exec "$@"')
        result = run("unshare", "--mount", "--net", "sh", "-c", script, self.directory, *command,
                     env={"PATH": str(path), "HOME": self.directory, **variables})
        return result, (self.directory / "calls").read_text()


class Container(OnAnotherHost):
    FEDORA = "ID=fedora\nVERSION_ID=42\n"
    ENGINE = 'echo "$@" >>calls; [ "$1" != image ]'
    SCRIPTS = ("run", "test", "package")

    def test_the_scripts_run_themselves_in_it_on_other_systems(self):
        for script, engines in zip(self.SCRIPTS, ({"podman": self.ENGINE}, {"podman": None, "docker": self.ENGINE},
                                                  {"podman": "exit 1", "docker": self.ENGINE})):
            result, calls = self.run_on(self.FEDORA, engines, ROOT / "scripts" / script, BLIXARD_MEMORY="1G")
            self.assertEqual(result.returncode, 0, result.stderr)
            self.assertRegex(calls, f"(?ms)^build .*--file {ROOT}/scripts/Containerfile .*^run .*--network host .*"
                                    f"--volume {ROOT}:{ROOT} .*--env BLIXARD_MEMORY .* scripts/{script}")

    def test_without_an_engine_they_say_what_to_install(self):
        for script in self.SCRIPTS:
            result, _ = self.run_on(self.FEDORA, {"podman": None, "docker": None}, ROOT / "scripts" / script)
            self.assertEqual(result.returncode, 1)
            self.assertRegex(result.stderr, r"(?s)Install\spodman.*BLIXARD_CONTAINER=no")

    def test_a_variable_overrides_the_system(self):
        def is_needed(release, **variables):
            return self.run_on(release, {}, ROOT / "scripts/container", "--is-needed", **variables)[0].returncode == 0

        debian = 'ID=debian\nVERSION_ID="13"\n'
        self.assertEqual([is_needed(debian), is_needed(debian, BLIXARD_CONTAINER="yes"),
                          is_needed(self.FEDORA), is_needed(self.FEDORA, BLIXARD_CONTAINER="no")],
                         [False, True, True, False])


class Deps(OnAnotherHost):
    def deps_on(self, release):
        """Runs scripts/deps on a host with this os-release and no packages. Returns its output and apt's arguments."""
        result, calls = self.run_on(release, {"dpkg-query": "exit 1", "apt-get": 'echo "$@" >>calls'},
                                    ROOT / "scripts/deps", "run")
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stderr, calls

    def test_disables_only_the_services_that_it_has_installed_even_if_apt_fails(self):
        programs = {
            "dpkg-query": """case $1 in
                -W) echo installed old; [ ! -e done ] || echo installed new ;;
                *) shift; for p; do echo /lib/systemd/system/$p.service; echo /etc/init.d/$p; done ;; esac""",
            "apt-get": '[ $1 = update ] || { touch done; ln -s /lib/systemd/system/new.service units/; exit 100; }',
            "update-rc.d": 'echo "$@" >>calls'}
        (self.directory / "units").mkdir()
        (self.directory / "units/old.service").symlink_to("/lib/systemd/system/old.service")
        result, calls = self.run_on("ID=debian\nVERSION_ID=12\n", programs, ROOT / "scripts/deps", "run")
        self.assertEqual((result.returncode, calls), (100, "new disable\n"), result.stderr)
        self.assertEqual(os.listdir(self.directory / "units"), ["old.service"])

    def test_the_default_tests_need_no_browser_linter_or_server(self):
        packages = run(ROOT / "scripts/deps", "--list", "test").stdout.split()
        self.assertIn("clang-22", packages)
        self.assertEqual([name for name in packages
                          if re.search(r"chromium|tidy|shellcheck|server|nginx|novnc|^prometheus$", name)], [])

    def test_names_the_build_tools_that_are_too_old_before_it_installs_anything(self):
        programs = {"g++": "echo 12.2.0", "cmake": "echo cmake version 4.10.1", "python3": None,
                    "dpkg-query": "exit 1", "apt-get": 'echo "$@" >>calls'}
        result, calls = self.run_on("ID=debian\nVERSION_ID=12\n", programs, ROOT / "scripts/deps", "build")
        self.assertEqual((result.returncode, calls), (1, ""))
        self.assertRegex(result.stderr, r"(?s)needs GCC 16, Python 3.15, or later.*toolchain\s+--install")

    def test_installs_packages_on_debian_12_and_13(self):
        for number in (12, 13):
            self.assertRegex(self.deps_on(f'VERSION_ID="{number}"\nID=debian\n')[1], "(?m)^install .* restic")

    def test_only_lists_packages_elsewhere(self):
        for release in ('ID=fedora\nVERSION_ID=42\n', 'ID=debian\nVERSION_ID="11"\n', ""):
            output, calls = self.deps_on(release)
            self.assertRegex(output, "(?s)not Debian 12 or 13.* restic")
            self.assertEqual(calls, "")


class Build(Case):
    def checkout(self, name, *lines):
        """Creates and builds a small checkout whose CMakeLists.txt ends with `lines`."""
        root = self.directory / name
        (root / "scripts").mkdir(parents=True)
        for script in ("build", "container", "deps", "toolchain"):
            shutil.copy(ROOT / "scripts" / script, root / "scripts")
        (root / "CMakeLists.txt").write_text(
            "\n".join(["cmake_minimum_required(VERSION 3.25)", "project(small NONE)", *lines, ""])
        )
        self.build(root)
        return root

    def build(self, root):
        built = run(root / "scripts/build", "--target", "all")
        self.assertEqual(built.returncode, 0, built.stderr)
        return built

    def test_reconfigures_after_a_package_was_installed(self):
        tool = self.directory / "tool"
        first = self.checkout(
            "first", f"find_program(TOOL tool PATHS {self.directory})",
            "add_custom_target(here ALL ${CMAKE_COMMAND} -E echo there is ${TOOL})",
        )  # fmt: skip
        tool.write_text("#!/bin/sh\n")
        tool.chmod(0o755)
        self.assertNotIn(f"there is {tool}", self.build(first).stdout, "no package has changed")
        os.utime(first / "build/dev/configured", (0, 0))
        self.assertIn(f"there is {tool}", self.build(first).stdout)

    def test_works_in_a_copy_of_a_checkout_that_was_built(self):
        copy = self.directory / "copy"
        first = self.checkout(
            "first", "add_custom_target(here ALL ${CMAKE_COMMAND} -E echo in ${CMAKE_SOURCE_DIR})"
        )
        shutil.copytree(first, copy)
        built = self.build(copy)
        self.assertIn(f"was made for {first}", built.stderr)
        self.assertIn(f"in {copy}", built.stdout)


if __name__ == "__main__":
    main()
