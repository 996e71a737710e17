#!/usr/bin/env python3
"""What `cmake --install` lays down works where there is no checkout, and speaks of none: from the build that there
is, and from one of a clone that is deleted afterwards. ccache has the objects of that: what was committed is built
in a moment after the checkout itself.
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
# In a mount namespace of its own an empty folder lies over the checkout.
WITHOUT_CHECKOUT = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs tmpfs "{ROOT}" && cd / && exec "$@"', "sh"]


def run_there(program, *words):
    return subprocess.run([*WITHOUT_CHECKOUT, program, *words], check=True, text=True, stdout=subprocess.PIPE).stdout


def run_a_vm(program, data):
    """Its main job: a cluster of one node, and a VM that runs."""
    node = subprocess.Popen(
        [*WITHOUT_CHECKOUT, program, "node", "--id", "1", "--bootstrap", "--data-dir", data,
         "--bind", "127.0.0.1:0", "--metrics", "127.0.0.1:0"],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    try:
        address = json.loads(node.stdout.readline())["bind"]
        run_there(program, "ctl", "--connect", address, "vm", "create", "job", "--command", "sleep 1000")
        run_there(program, "ctl", "--connect", address, "wait", "vm", "job")
        run_there(program, "ctl", "--connect", address, "vm", "delete", "job")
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
        anybodys = directory / "gitconfig"  # the checkout may belong to another user
        anybodys.write_text("[safe]\ndirectory = *\n")
        # As apps/manual/how-to/install.md has it, with the compiler and the folder of scripts/build:
        # ccache tells others apart.
        build = clone / "build/release"
        for words in (["git", "clone", "--quiet", "--depth=1", f"file://{ROOT}", clone],
                      ["cmake", "-S", clone, "-B", build, "-G", "Ninja", "-DCMAKE_CXX_COMPILER=g++"],
                      ["cmake", "--build", build, "--parallel", str(os.cpu_count())],
                      ["cmake", "--install", build, "--prefix", prefix, "--strip"]):
            done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                                  env={**os.environ, "GIT_CONFIG_GLOBAL": str(anybodys)})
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

    def run_there(self, *words):
        return run_there(self.program, *words)

    def test_a_node_runs_a_vm_without_the_checkout(self):
        run_a_vm(self.program, self.prefix / "data")

    def test_its_scripts_are_found_beside_it(self):
        self.assertTrue(self.run_there("guest", "--print").endswith("/guest\n"))
        self.assertIn("ca.pem", self.run_there("certs", str(self.prefix / "certs"), "1"))

    def test_nothing_that_it_says_names_a_file_of_the_checkout(self):
        for file in self.prefix.rglob("*"):
            if file.is_file() and "data" not in file.parts:
                # "../scripts" is where the program looks, in a build folder.
                hints = rb"(?<!\./)\bscripts/\w+|[\w/]{4,}\.md\b|" + str(ROOT).encode() + rb"[\w/.]*"
                named = re.findall(hints, file.read_bytes())
                self.assertEqual(named, [], file)

    def test_the_unit_starts_this_program(self):
        unit = (self.prefix / "lib/systemd/system/blixard.service").read_text()
        self.assertIn(f"\nExecStart={self.program} node ", unit)

    def test_bash_completes_commands_flags_and_choices(self):
        completion = self.prefix / "share/bash-completion/completions/blixard"
        for line, wanted in (("blixard vm sta", "start"), ("blixard vm create x --backend q", "qemu"),
                             ("blixard node --data", "--data-dir"), ("blixard cert", "certs")):
            with self.subTest(line):
                script = (f'source {completion}; COMP_LINE="{line}" COMP_POINT={len(line)}; _blixard {self.program}; '
                          'printf "%s\\n" "${COMPREPLY[@]}"')
                said = subprocess.run(["bash", "-c", script], check=True, text=True, stdout=subprocess.PIPE)
                self.assertEqual(said.stdout.split(), [wanted])


if __name__ == "__main__":
    main()
