#!/usr/bin/env python3
"""Tests that the files from `cmake --install` work without a checkout and never refer to one.

One class installs the existing build. The other builds a clone and deletes it before running the program; that build
is fast because ccache already has the objects from the checkout.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
BUILD = pathlib.Path(os.environ["BLIXARD_BIN"]).parents[1]
# Runs a command in a private mount namespace in which an empty directory hides the checkout.
WITHOUT_CHECKOUT = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs tmpfs "{ROOT}" && cd / && exec "$@"', "sh"]


def run_isolated(program, *words):
    return subprocess.run([*WITHOUT_CHECKOUT, program, *words], check=True, text=True, stdout=subprocess.PIPE).stdout


def run_a_vm(program, data):
    """Starts a single-node cluster and runs a VM on it."""
    node = subprocess.Popen(
        [*WITHOUT_CHECKOUT, program, "node", "--id", "1", "--bootstrap", "--data-dir", data,
         "--bind", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--http", "off"],  # scripts/run needs the port
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    try:
        address = json.loads(node.stdout.readline())["bind"]
        run_isolated(program, "ctl", "--connect", address, "vm", "create", "job", "--command", "sleep 1000")
        run_isolated(program, "ctl", "--connect", address, "wait", "vm", "job")
        run_isolated(program, "ctl", "--connect", address, "vm", "delete", "job")
    finally:
        node.terminate()
        node.wait(60)
        node.stdout.close()


@full
class GitAddress(unittest.TestCase):
    def test_a_clone_is_built_installed_and_deleted_and_the_program_runs_a_vm(self):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-git."))
        self.addCleanup(shutil.rmtree, directory)
        clone, prefix = directory / "clone", directory / "prefix"
        git_config = directory / "gitconfig"  # the checkout may belong to another user
        git_config.write_text("[safe]\ndirectory = *\n")
        # Follow apps/manual/how-to/install.md, but use the compiler, flags and build directory of scripts/build, so
        # that ccache gets hits.
        build = clone / "build/release"
        (werror,) = re.findall(r"(?m)^BLIXARD_WERROR:.*", (BUILD / "CMakeCache.txt").read_text())
        for words in (["git", "clone", "--quiet", "--depth=1", f"file://{ROOT}", clone],
                      ["cmake", "-S", clone, "-B", build, "-G", "Ninja", "-DCMAKE_CXX_COMPILER=g++",
                       f"-D{werror}", "-DBUILD_TESTING=OFF"],
                      ["cmake", "--build", build, "--parallel", str(os.cpu_count())],
                      ["cmake", "--install", build, "--prefix", prefix, "--strip"]):
            done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                                  env={**os.environ, "GIT_CONFIG_GLOBAL": str(git_config)})
            self.assertEqual(done.returncode, 0, f"{words}:\n{done.stdout[-3000:]}")
        shutil.rmtree(clone)
        run_a_vm(prefix / "bin/blixard", directory / "data")


class Install(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.prefix = pathlib.Path(tempfile.mkdtemp(prefix="blixard-install."))
        cls.addClassCleanup(shutil.rmtree, cls.prefix)
        subprocess.run(["cmake", "--install", BUILD, "--prefix", cls.prefix, "--strip"], check=True,
                       stdout=subprocess.DEVNULL)
        cls.program = cls.prefix / "bin/blixard"

    def run_isolated(self, *words):
        return run_isolated(self.program, *words)

    def test_a_node_runs_a_vm_without_the_checkout(self):
        run_a_vm(self.program, self.prefix / "data")

    def test_the_scripts_are_found_next_to_the_program(self):
        self.assertTrue(self.run_isolated("guest", "--print").endswith("/guest\n"))
        self.assertIn("ca.pem", self.run_isolated("certs", str(self.prefix / "certs"), "1"))

    def test_no_installed_file_names_a_file_of_the_checkout(self):
        for file in self.prefix.rglob("*"):
            if file.is_file() and "data" not in file.parts:
                # "../scripts" is allowed: the program looks there when it runs from a build directory.
                hints = str(ROOT).encode() + rb"[\w/.]*"
                if not file.is_relative_to(self.prefix / "share/doc/blixard/manual"):  # which also describes the source
                    hints += rb"|(?<!\./)\bscripts/\w+|[\w/]{4,}\.md\b"
                # `blixard texts` writes pages of the manual, which link to its other pages.
                named = re.findall(hints, re.sub(rb"\]\((\.\./[a-z-]+/)?[a-z-]+\.md", b"", file.read_bytes()))
                self.assertEqual(named, [], file)

    def test_the_unit_starts_this_program(self):
        unit = (self.prefix / "lib/systemd/system/blixard.service").read_text()
        self.assertIn(f"\nExecStart={self.program} node ", unit)

    def test_bash_completes_commands_flags_and_choices(self):
        completion = self.prefix / "share/bash-completion/completions/blixard"
        for line, wanted in (("blixard vm star", "start"), ("blixard vm create x --backend q", "qemu"),
                             ("blixard node --data", "--data-dir"), ("blixard cert", "certs")):
            with self.subTest(line):
                script = (f'source {completion}; COMP_LINE="{line}" COMP_POINT={len(line)}; _blixard {self.program}; '
                          'printf "%s\\n" "${COMPREPLY[@]}"')
                result = subprocess.run(["bash", "-c", script], check=True, text=True, stdout=subprocess.PIPE)
                self.assertEqual(result.stdout.split(), [wanted])


if __name__ == "__main__":
    main()
