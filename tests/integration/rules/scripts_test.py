#!/usr/bin/env python3
"""scripts/guest and scripts/build on hosts that are not like the one they were written on. Packages
come from a folder of the test; nothing is fetched.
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
    def apt_with(self, modules, suffix, pack):
        """An apt that knows one package, a kernel whose modules lie there and are packed so."""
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
        for module in [*wanted[1].split(), "virtio_console"]:
            directory = core if module == "failover" else drivers
            (directory / f"{module}.ko{suffix}").write_bytes(pack(f"module {module}".encode()))
        deb = self.directory / f"{KERNEL}_1.deb"
        made = run("dpkg-deb", "--build", "--root-owner-group", tree, deb)
        self.assertEqual(made.returncode, 0, made.stderr)
        tools = self.directory / "bin"
        tools.mkdir()
        for name, line in (
            ("apt-cache", f"echo '  Depends: {KERNEL}'"),
            ("apt-get", f'[ "$1 $2" = "download -qq" ] && cp {self.directory}/"$3"_1.deb .'),
        ):
            (tools / name).write_text(f"#!/bin/sh\n{line}\n")
            (tools / name).chmod(0o755)
        return {"PATH": f"{tools}:{os.environ['PATH']}"}

    def makes_a_guest(self, *packed):
        env = self.apt_with(*packed)
        made = run(ROOT / "scripts/guest", env={**env, "BLIXARD_GUEST_DIR": self.directory / "guest"})
        self.assertEqual(made.returncode, 0, made.stderr)
        self.assertEqual((self.directory / "guest/vmlinuz").read_text(), "a kernel")
        image = gzip.decompress((self.directory / "guest/initrd.img").read_bytes())
        self.assertIn(b"module virtio_net", image)
        self.assertIn(b"module button", image)

    def test_is_made_of_the_kernel_of_debian_12(self):
        self.makes_a_guest("lib/modules", "", bytes)

    def test_is_made_of_the_kernel_of_debian_13(self):
        self.makes_a_guest("usr/lib/modules", ".xz", lzma.compress)

    def test_has_the_agent_unless_that_is_not_wanted_or_not_to_be_had(self):
        guest = self.directory / "guest"
        env = {**self.apt_with("lib/modules", "", bytes), "BLIXARD_GUEST_DIR": guest}

        def has_agent(*flags):
            made = run(ROOT / "scripts/guest", *flags, env=env)
            self.assertEqual(made.returncode, 0, made.stderr)
            is_there = b"bin/qemu-ga\0" in gzip.decompress((guest / "initrd.img").read_bytes())
            self.assertEqual((guest / "agent").exists(), is_there)
            return is_there

        self.assertIn("will have no agent", run(ROOT / "scripts/guest", env=env).stderr)
        refused = run(ROOT / "scripts/guest", "--agent", env=env)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("apt-get download qemu-guest-agent failed", refused.stderr)
        (self.directory / "tree/usr/sbin").mkdir(parents=True)
        shutil.copy("/bin/true", self.directory / "tree/usr/sbin/qemu-ga")
        run("dpkg-deb", "--build", self.directory / "tree", self.directory / "qemu-guest-agent_1.deb")
        steps = [[], ["--force"], [], ["--no-agent"], [], ["--agent"]]
        self.assertEqual([has_agent(*flags) for flags in steps], [False, True, True, False, False, True])

    def test_lies_where_the_nodes_look_whatever_the_environment_has(self):
        home = pwd.getpwuid(os.getuid()).pw_dir
        for env, where in (
            ({}, f"{home}/.cache/blixard/guest"),
            ({"HOME": "/h"}, "/h/.cache/blixard/guest"),
            ({"HOME": "/h", "XDG_CACHE_HOME": "/c"}, "/c/blixard/guest"),
            ({"HOME": "/h", "BLIXARD_GUEST_DIR": "~/g"}, "/h/g"),
        ):
            with self.subTest(env=env):
                said = run(ROOT / "scripts/guest", "--print", env={"PATH": os.environ["PATH"], **env})
                self.assertEqual((said.returncode, said.stdout), (0, where + "\n"), said.stderr)


class Build(Case):
    def checkout(self, name, *lines):
        """A small one, with that in its CMakeLists.txt, that is built."""
        root = self.directory / name
        (root / "scripts").mkdir(parents=True)
        for script in ("build", "deps"):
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

    def test_finds_what_a_package_brought_that_was_installed_since_the_last_one(self):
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
