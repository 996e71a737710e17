"""Runs the cases of one integration test file: selects the tier, retries timeouts once, and writes the report for
scripts/test.

    TEST_TIER=quick   skips the cases marked `@full`; scripts/test sets it unless it is given --full
    TEST_TIER=list    runs nothing, and prints for each case whether it is in the quick tier, as JSON
    TEST_SLICE=FILE   runs only the cases that this JSON file lists for the test (scripts/slices.py)
    TEST_SEED=N       the seed for all randomness; by default a random seed is chosen and printed
    TEST_OWN_SESSION  runs in a new session; scripts/test sets it

Linux divides CPU time equally between sessions, and each VM has its own. In a shared session, the nodes of all running
tests together would get only as much as one busy guest, and would be the first to miss their deadlines.

A failed case is retried once, with the same seed, only if it timed out and its `may_retry` is true. harness.Case
sets that if no node has crashed. After any other failure, nothing in the file is retried.
"""
import json
import os
import pathlib
import random
import subprocess
import sys
import time
import unittest
from collections.abc import Callable
from typing import TypeVar
from xml.etree import ElementTree

SEED = int(os.environ.get("TEST_SEED") or random.SystemRandom().randrange(1, 1 << 31))
IS_QUICK = os.environ.get("TEST_TIER") == "quick"
IS_LISTING = os.environ.get("TEST_TIER") == "list"
Marked = TypeVar("Marked")


class Timeout(AssertionError):
    """Something did not happen in time."""


def full(case_or_class: Marked) -> Marked:
    """Marks a case, or a class of cases, that only `scripts/test --full` runs."""
    setattr(case_or_class, "is_full", True)
    return case_or_class


def without_init(reason: str) -> Callable[[Marked], Marked]:
    """Marks a case, or a class of cases, whose nodes are not set up by `init` and `join` (enrollment.py), and says why.
    They have no TLS and no roles, unless the test gives them certificates.
    """
    def mark(case_or_class: Marked) -> Marked:
        setattr(case_or_class, "why_without_init", reason)
        return case_or_class

    return mark


class Current:
    """What the running case has asked for. Benchmarks and demos are not cases, and start their nodes as they like."""

    uses_init = False


class Suite(unittest.TestSuite):
    def __iter__(self):
        """Sets `Current` for each case as it is taken. No hook of unittest runs before the case's setUpClass."""
        for case in super().__iter__():
            if isinstance(case, unittest.TestCase):
                method = getattr(case, case.id().rpartition(".")[2], None)
                Current.uses_init = not any(hasattr(x, "why_without_init") for x in (case, method))
            yield case


class Loader(unittest.TestLoader):
    suiteClass = Suite

    def __init__(self, chosen):
        super().__init__()
        self.chosen = chosen
        self.is_quick = {}  # for each case that was found

    def getTestCaseNames(self, cases):
        return [method for method in super().getTestCaseNames(cases) if self.wants(cases, method)]

    def wants(self, cases, method):
        name = name_of(cases(method))
        self.is_quick[name] = not any(hasattr(x, "is_full") for x in (cases, getattr(cases, method)))
        if self.chosen:
            return name in self.chosen
        return not IS_LISTING and (self.is_quick[name] or not IS_QUICK)


def name_of(case):
    """Returns CLASS.CASE, or unittest's name for a setUpClass or setUpModule."""
    return getattr(case, "test_case", case).id().replace("__main__.", "")


class Result(unittest.TextTestResult):
    def __init__(self, *args, **more):
        super().__init__(*args, **more)
        self.seconds = {}
        self.timeouts = []  # (case, message)

    def startTest(self, case):
        self.seconds[name_of(case)] = time.monotonic()
        super().startTest(case)

    def stopTest(self, case):
        super().stopTest(case)
        self.seconds[name_of(case)] = time.monotonic() - self.seconds[name_of(case)]

    def note(self, case, error):
        if error and issubclass(error[0], (Timeout, subprocess.TimeoutExpired)):
            self.timeouts.append((case, str(error[1]).partition("\n")[0][:200]))

    def addFailure(self, case, error):
        self.note(case, error)
        super().addFailure(case, error)

    def addError(self, case, error):
        self.note(case, error)
        super().addError(case, error)

    def addSubTest(self, case, part, error):
        self.note(case, error)
        super().addSubTest(case, part, error)

    def to_retry(self):
        """Maps each case to retry to its timeout message. Empty if there was any other kind of failure."""
        bad = len(self.failures) + len(self.errors) + len(self.unexpectedSuccesses)
        if bad != len(self.timeouts) or not all(getattr(case, "may_retry", False) for case, _ in self.timeouts):
            return {}
        return {name_of(case): message for case, message in self.timeouts}


def write_report(path, result, retried):
    """Writes JUnit XML, as GoogleTest does."""
    root = ElementTree.Element("testsuite")
    cases = {}

    def element(name):
        if name not in cases:
            cases[name] = ElementTree.SubElement(root, "testcase", name=name, time=f"{result.seconds.get(name, 0):.3f}")
        return cases[name]

    for name in result.seconds:
        element(name)
    for case, reason in result.skipped:
        ElementTree.SubElement(element(name_of(case)), "skipped", message=reason)
    for case, _ in result.failures + result.errors:
        if name_of(case) not in retried:
            ElementTree.SubElement(element(name_of(case)), "failure")
    for name, message in retried.items():
        ElementTree.SubElement(element(name), "retried", message=message)
    pathlib.Path(path).parent.mkdir(parents=True, exist_ok=True)
    ElementTree.ElementTree(root).write(path, encoding="utf-8")


def passes_again(name):
    """Reruns a case in a new process, because its module's setup cannot be repeated. A skip counts as a failure."""
    print(f"{name} timed out: it runs once more, with seed {SEED}", file=sys.stderr, flush=True)
    again = subprocess.run([sys.executable, sys.argv[0], name], check=False,
                           env={**os.environ, "TEST_SEED": str(SEED), "TEST_IS_RETRY": "1"})
    return again.returncode == 0


def cases_in_slice(report):
    """Returns the cases to run; none means all. The report's path ends with the test's name."""
    file = os.environ.pop("TEST_SLICE", None)
    chosen = json.loads(pathlib.Path(file).read_text()) if file else {}
    return set(chosen.get(report.rpartition("/test-reports/")[2].removesuffix(".xml"), [])) - {""}


def main():
    report = os.environ.pop("GTEST_OUTPUT", "").removeprefix("xml:")
    is_retry = os.environ.pop("TEST_IS_RETRY", None)
    if os.environ.pop("TEST_OWN_SESSION", None) and os.getpgrp() != os.getpid():
        os.setsid()
    print(f"seed {SEED}", file=sys.stderr)
    runner = unittest.TextTestRunner(verbosity=2, resultclass=Result, warnings="default")
    loader = Loader(cases_in_slice(report))
    result = unittest.main(testRunner=runner, testLoader=loader, exit=False).result
    if IS_LISTING:
        print(json.dumps(loader.is_quick))
        return
    if is_retry:
        sys.exit(0 if result.wasSuccessful() and not result.skipped else 1)
    retried = result.to_retry()
    passed = all([passes_again(name) for name in retried]) if retried else result.wasSuccessful()
    if report:
        write_report(report, result, retried)
    sys.exit(0 if passed else 1)
