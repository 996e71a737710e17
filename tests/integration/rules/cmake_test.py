#!/usr/bin/env python3
"""Tests the compiler options and targets that plain CMake chooses. Nothing is compiled; tests/builds does that."""
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]


def output_of(*words):
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout


class PlainCMake(unittest.TestCase):
    def configure(self, *settings):
        """Sets `commands` and `tests`. Returns the options for optimisation and hardening of a product's file."""
        with tempfile.TemporaryDirectory(prefix="blixard-cmake.") as build:
            output_of("cmake", "-S", ROOT, "-B", build, "-G", "Ninja", *settings)
            self.commands = output_of("ninja", "-C", build, "-t", "commands", "all")
            self.tests = re.findall(r"Test +#\d+: (\S+)", output_of("ctest", "--test-dir", build, "-N"))
        self.assertFalse("BLIXARD_FAULT_POINTS" in self.commands)
        line = next(line for line in self.commands.splitlines() if re.search(r" -c \S*runtime/cli/", line))
        self.assertIn("-fstack-protector-strong", line)
        return " ".join(re.findall(r" (-O\w|-g\d?|-D_FORTIFY_SOURCE|-Werror)\b", line))

    def test_the_default_is_the_hardened_release_with_the_quick_tests(self):
        self.assertEqual(self.configure(), "-O2 -g1 -D_FORTIFY_SOURCE")
        self.assertLessEqual({"state_test", "sim_smoke", "tour_test"}, set(self.tests))
        self.assertEqual([name for name in self.tests if re.search("/|_long|mutants|bench", name)], [])
        self.assertTrue("-o tests/unit/state/state_test " in self.commands)
        self.assertFalse("-Werror" in self.commands)

    def test_the_commands_of_the_install_page_build_no_tests(self):
        page = (ROOT / "apps/manual/how-to/install.md").read_text()
        self.configure(*re.search(r"(?m)^cmake -S \. -B \S+(.*)", page)[1].split())
        self.assertEqual((self.tests, "gtest" in self.commands), ([], False))

    @full
    def test_build_types_have_their_usual_options_and_warnings_can_be_errors(self):
        for setting, options in (("CMAKE_BUILD_TYPE=Debug", "-g"),
                                 ("CMAKE_BUILD_TYPE=Release", "-O3 -D_FORTIFY_SOURCE"),
                                 ("CMAKE_BUILD_TYPE=RelWithDebInfo", "-O2 -g -D_FORTIFY_SOURCE"),
                                 ("CMAKE_BUILD_TYPE=MinSizeRel", "-Os -D_FORTIFY_SOURCE"),
                                 ("BLIXARD_WERROR=ON", "-O2 -g1 -D_FORTIFY_SOURCE -Werror")):
            self.assertEqual(self.configure("-DBUILD_TESTING=OFF", f"-D{setting}"), options)


if __name__ == "__main__":
    main()
