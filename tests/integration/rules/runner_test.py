#!/usr/bin/env python3
"""Tests that scripts/test never hides a failure. Each case runs it on a small project with one defect."""
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
PROJECT = """cmake_minimum_required(VERSION 3.25)
project(small NONE)
list(PREPEND CMAKE_MODULE_PATH ${CMAKE_SOURCE_DIR}/scripts/cmake)
enable_testing()
include(Targets)
add_subdirectory(tests)
"""
TOUR = """blixard_claim(file *_test.py)
blixard_add_test(one COMMAND ${Python3_EXECUTABLE} ${file} CASES ENVIRONMENT BLIXARD_BIN=${CMAKE_SOURCE_DIR}/node)
"""
CASES = '''import pathlib, sys
sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "integration/lib"))
from harness import SEED, Case, Exited, Node, eventually, full, main

def is_first_try():
    with open(pathlib.Path(__file__).with_name("tries"), "a") as tries:
        is_first = tries.tell() == 0
        print(SEED, file=tries)
    return is_first

class One(Case):
{}

main()
'''
PASSES = "def test_passes(self): pass\n"
SKIPS = "def test_skips(self): self.skipTest('there is no widget')\n"
STARTS_A_NODE = """def setUp(self):
    super().setUp()
    with self.assertRaises(Exited): Node(self.directory, 1, []).start()
"""
IS_SLOW_ONCE = "def test_slow(self): eventually('a leader', lambda ok=not is_first_try(): ok, 0)\n"


class Runner(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(tempfile.mkdtemp(prefix="blixard-runner."))
        self.addCleanup(shutil.rmtree, self.root)
        for directory in ("scripts", "tests/integration/lib"):
            shutil.copytree(ROOT / directory, self.root / directory, ignore=shutil.ignore_patterns("*_test.py"))
        for script, line in (("scripts/deps", "true"), ("scripts/guest", "echo /none"), ("scripts/container", "false"),
                             ("node", "kill -SEGV $$")):
            self.write(script, f"#!/bin/sh\n{line}\n").chmod(0o755)
        self.write("CMakeLists.txt", PROJECT)
        self.write("tests/CMakeLists.txt", "include(Tests)\nblixard_subdirectories()\nblixard_check_test_files()\n")
        self.write("tests/allowed-skips.txt", "# None.\n")
        self.write("tests/tour/CMakeLists.txt", TOUR)
        for directory in ("unit", "actors", "scenarios", "sim", "integration", "compat"):
            self.write(f"tests/{directory}/CMakeLists.txt", f"blixard_add_test({directory} COMMAND true)\n")

    def write(self, name, text):
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def check(self, cases, code, *expected, flags=(), **variables):
        """Runs scripts/test with these cases. It must exit with `code` and print each of `expected`."""
        with self.start(cases, flags, variables) as runner:
            output = runner.communicate()[0]
        self.assertEqual(runner.returncode, code, output)
        for text in expected:
            self.assertIn(text, output)

    def start(self, cases, flags, variables):
        self.write("tests/tour/one_test.py", CASES.format(textwrap.indent(cases, "    ")))
        clean = {name: value for name, value in os.environ.items() if name != "CI" and not name.startswith("TEST_")}
        return subprocess.Popen(["env", "--default-signal=INT", self.root / "scripts/test", *flags], text=True,
                                env={**clean, "XDG_CACHE_HOME": self.root / ".cache", **variables},
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, process_group=0)

    def tries(self):
        return (self.root / "tests/tour/tries").read_text().split()

    def test_a_correct_project_passes(self):
        self.check(PASSES, 0, "5 passed, 0 failed, 0 skipped", CI="true")

    def test_a_skip_does_not_hide_a_failure(self):
        self.check(SKIPS + "def test_fails(self): self.fail()\n", 1, "Failed:\n  one (dev)", "there is no widget")

    @full
    def test_a_skip_is_listed_and_fails_ci_unless_it_is_allowed(self):
        self.check(SKIPS, 0, "Skipped:\n  one (dev): there is no widget\n")
        self.check(SKIPS, 1, "does not list this skip: there is no widget", CI="true")
        self.write("tests/allowed-skips.txt", "one *: there is no w*\n")
        self.check(SKIPS, 0, "1 skipped", CI="true")
        self.write("tests/sim/CMakeLists.txt", 'blixard_add_test(sim COMMAND sh -c "echo no etcd && exit 77")\n')
        self.check(PASSES, 1, "sim (dev): tests/allowed-skips.txt does not list this skip: no etcd", CI="true")

    def test_many_skips_are_shortened_and_written_to_a_file(self):
        cases = "".join(f"def test_{n:02}(self): self.skipTest('reason {n}')\n" for n in range(20))
        self.check(cases, 0, "reason 6\n  and more; see build/skipped-tests.txt\nFailed", "20 skipped")
        self.assertIn("One.test_19: reason 19", (self.root / "build/skipped-tests.txt").read_text())

    def test_a_test_runs_in_its_own_session(self):
        self.check("def test_leads(self): import os; self.assertEqual(os.getsid(0), os.getpid())\n", 0)

    def test_ctrl_c_also_ends_a_process_in_another_session(self):
        file = self.write("pid", "")
        cases = f"""def test_waits(self):
    import os; os.system("setsid sh -c 'echo $$ >{file}; exec sleep 600' >&- 2>&- &")
    eventually('never', lambda: False, 600)
"""
        with self.start(cases, (), {}) as runner:
            while runner.poll() is None and not file.read_text():
                time.sleep(0.05)
            os.killpg(runner.pid, signal.SIGINT)
            output = runner.communicate()[0]
        self.assertEqual(runner.returncode, 130, output)
        self.assertFalse(os.path.exists(f"/proc/{int(file.read_text())}"))

    def test_ctrl_c_lets_an_installation_clean_up(self):
        self.write("scripts/deps", f"""#!/bin/bash
cd {self.root}
trap 'sleep 1; touch cleaned' EXIT
sh -c 'touch begun; exec sleep 600'
""")
        with self.start(PASSES, (), {}) as runner:
            while runner.poll() is None and not (self.root / "begun").exists():
                time.sleep(0.05)
            os.killpg(runner.pid, signal.SIGINT)
            self.assertEqual(runner.wait(), 1)
            self.assertTrue((self.root / "cleaned").exists())

    def test_integration_tests_run_only_with_their_flag(self):
        self.write("tests/integration/CMakeLists.txt", "blixard_add_test(browser COMMAND false)\n")
        self.check(PASSES, 0, "5 passed")
        self.check(PASSES, 1, "Failed:\n  browser (dev)\n1 passed", flags=("--integration",))

    def test_a_full_run_resumes_after_the_sections_that_passed_with_the_same_sources(self):
        flags = ("--full", "--section", "components", "--section", "sim", "--resume")
        self.write("tests/sim/CMakeLists.txt", "blixard_add_test(sim COMMAND mkdir made)\n")
        (self.root / "build/release/tests/sim/made").mkdir(parents=True)
        self.check(PASSES, 1, "3 passed, 1 failed", flags=flags)
        (self.root / "build/release/tests/sim/made").rmdir()
        self.check(PASSES, 0, "components: passed before", "1 passed, 0 failed", flags=flags)
        self.check(PASSES + "# changed\n", 1, "3 passed, 1 failed", flags=flags)

    def run_slice(self, seed="1", failing=""):
        """Runs a slice that has time for one of the cases a to d, of which only a is quick. Returns what ran."""
        history = self.root / ".cache/blixard/test-history.json"
        if history.exists():  # pretend that each case has taken the 30 s which are assumed at first
            history.write_text(json.dumps({key: [at, 30] for key, (at, *_) in json.loads(history.read_text()).items()}))
        ran = self.write("ran", "")
        cases = "@full\n".join(f"def test_{name}(self):\n    with open('{ran}', 'a') as f: f.write('{name}')\n"
                               f"    assert {name != failing}\n" for name in "abcd")
        self.check(cases, 1 if failing else 0, "The slice had 1 of 4 cases", TEST_SEED=seed,
                   flags=("--full", "--section", "integration", "--slice", "0.5", "-R", "one"))
        return ran.read_text()

    def test_slices_run_the_case_that_has_gone_longest_without_passing(self):
        order = [self.run_slice() for _ in range(4)]
        self.assertEqual((sorted(order[:3]), order[3]), (["b", "c", "d"], "a"))
        self.assertEqual([self.run_slice(failing=order[0]), self.run_slice(), self.run_slice()], [order[0], *order[:2]])

    @full
    def test_without_a_history_the_seed_chooses_the_slice(self):
        def first_case(seed):
            shutil.rmtree(self.root / ".cache", ignore_errors=True)
            return self.run_slice(seed)

        chosen = list(map(first_case, "12345"))
        self.assertGreater(len(set(chosen)), 1)
        self.assertEqual(list(map(first_case, "12345")), chosen)

    def test_a_timeout_is_retried_once_with_the_same_seed(self):
        self.check(IS_SLOW_ONCE, 0, "Retried after a timeout:\n  one (dev) One.test_slow: not within 0 s: a leader")
        first, second = self.tries()
        self.assertEqual(first, second)

    @full
    def test_a_second_timeout_fails(self):
        self.check("def test_slow(self): is_first_try(); eventually('a leader', lambda: False, 0)\n", 1,
                   "Retried after a timeout:\n  one (dev) One.test_slow")
        self.assertEqual(len(self.tries()), 2)

    def test_a_wrong_result_is_not_retried(self):
        self.check("def test_wrong(self): self.assertFalse(is_first_try())\n", 1)
        self.assertEqual(len(self.tries()), 1)

    @full
    def test_a_timeout_together_with_a_wrong_result_is_not_retried(self):
        self.check(IS_SLOW_ONCE + "def test_wrong(self): self.fail()\n", 1)
        self.assertEqual(len(self.tries()), 1)

    @full
    def test_a_timeout_after_a_crash_or_a_sanitizer_report_is_not_retried(self):
        for ending in ("kill -SEGV $$", "echo 'ERROR: AddressSanitizer: heap-use-after-free' >&2"):
            with self.subTest(ending):
                self.write("node", f"#!/bin/sh\n{ending}\n")
                self.write("tests/tour/tries", "")
                self.check(STARTS_A_NODE + IS_SLOW_ONCE, 1, "not within 0 s")
                self.assertEqual(len(self.tries()), 1)

    def test_a_crash_fails_a_case_that_passes_otherwise(self):
        self.check(STARTS_A_NODE + PASSES, 1, "node 1 died of SIGSEGV")

    @full
    def test_a_unit_test_is_not_retried(self):
        self.write("tests/unit/CMakeLists.txt", 'blixard_add_test(unit COMMAND sh -c "! mkdir tried")\n')
        self.check(PASSES, 1, "Failed:\n  unit (dev)")

    @full
    def test_a_missing_program_is_a_failure_and_not_a_skip(self):
        self.write("tests/unit/CMakeLists.txt", "blixard_add_test(unit COMMAND ${CMAKE_SOURCE_DIR}/gone)\n")
        self.check(PASSES, 1, "Failed:\n  unit (dev)")

    @full
    def test_a_renamed_directory_fails(self):
        (self.root / "tests/actors").rename(self.root / "tests/agents")
        self.check(PASSES, 1, "tests/actors/all", "Failed:\n  the dev build")

    @full
    def test_a_test_in_a_directory_that_no_tier_runs_fails(self):
        self.write("tests/raft/CMakeLists.txt", "blixard_add_test(raft COMMAND true)\n")
        self.check(PASSES, 1, "raft is in a directory that no tier of scripts/test runs")

    @full
    def test_a_test_file_that_nothing_declares_fails(self):
        self.write("tests/unit/moved/log_test.cpp", "")
        self.check(PASSES, 1, "No CMakeLists.txt declares these tests", "log_test.cpp")

    @full
    def test_a_test_or_a_selection_that_runs_nothing_fails(self):
        self.check("pass\n", 1, "one (dev): it ran no case")
        self.check(PASSES, 1, "no test was selected", flags=("-R", "nothing"))

    @full
    def test_only_the_full_tier_runs_what_is_marked_for_it(self):
        cases = PASSES + "@full\ndef test_long(self): self.fail()\n"
        self.write("tests/sim/CMakeLists.txt",
                   "blixard_add_test(sim COMMAND true)\nblixard_add_test(long COMMAND false FULL)")
        self.check(cases, 0, "5 passed")
        self.check(cases, 1, "  long (release)", "  one (release)", "2 failed",
                   flags=("--full", "--section", "sim", "--section", "integration"))


if __name__ == "__main__":
    main()
