#!/usr/bin/env python3
"""Builds and tests with CMake's usual commands. tests/integration/rules/cmake_test.py checks the options."""
import os
import sys

from fresh_checkout import ROOT, FreshCheckout

sys.path.insert(0, str(ROOT / "tests/integration/lib"))
from suite import main  # noqa: E402


class PlainCMake(FreshCheckout):
    def test_the_quick_tests_are_built_and_pass(self):
        cores = str(len(os.sched_getaffinity(0)))
        output = self.succeed(
            "sh", "-c", "cmake -B build && cmake --build build && ctest --test-dir build",
            cwd=self.copy_to(self.directory / "src"),
            env={**os.environ, "CMAKE_BUILD_PARALLEL_LEVEL": cores, "CTEST_PARALLEL_LEVEL": cores,
                 "CTEST_OUTPUT_ON_FAILURE": "1"})
        for test in ("state_test", "actors_test", "scenario_test", "sim_smoke", "tour_test"):
            self.assertRegex(output, rf": {test} \.+ +Passed")


if __name__ == "__main__":
    main()
