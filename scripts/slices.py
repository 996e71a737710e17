"""Chooses the cases for `scripts/test --full --slice MINUTES`: those that have gone longest without passing.

Every run of the full tier notes when each case passed and how long it took. All checkouts of a machine share that
history. Among cases that have never passed, those that the quick tier leaves out come first, in an order that the seed
decides. A case is one method of a Python test, or else a whole test of ctest.
"""
from __future__ import annotations

import dataclasses
import fcntl
import json
import os
import pathlib
import random
import re
import subprocess
import time

HISTORY = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "blixard/test-history.json"
FAILED, NEVER = -1, 0  # in place of the time of the last pass, so that these cases come first
UNKNOWN_SECONDS = 30  # assumed for a case that has never run
# A test with a longer timeout has a costly setup, so it is not divided. It is assumed to take a quarter of its timeout.
DIVIDED_TIMEOUT_MAX_SECONDS = 3600
NUMBERED = re.compile(r"\.test_\d_")  # such cases build on each other, so their file is not divided either


@dataclasses.dataclass(frozen=True)
class Test:
    """A test as ctest lists it."""
    labels: list[str]
    command: list[str]
    environment: list[str]
    timeout_seconds: float

    def is_divisible(self) -> bool:
        return ("cases" in self.labels and any(word.endswith("_test.py") for word in self.command) and
                self.timeout_seconds <= DIVIDED_TIMEOUT_MAX_SECONDS)


@dataclasses.dataclass(frozen=True)
class Case:
    section: str
    test: str
    name: str  # empty for the whole test
    is_quick: bool
    passed_at: float  # Unix time, FAILED or NEVER
    seconds: float


def key_of(profile: str, test: str, case: str) -> str:
    return f"{profile} {test} {case}".rstrip()


def read_history() -> dict[str, list[float]]:
    """Maps keys to the time of the last pass, and its duration. A damaged file counts as empty."""
    try:
        return dict(json.loads(HISTORY.read_text()))
    except (OSError, TypeError, ValueError):
        return {}


def note_results(seconds: dict[str, float | None]) -> None:
    """Records the duration of each key that has passed. None is a failure, which puts the case first again."""
    HISTORY.parent.mkdir(parents=True, exist_ok=True)
    with open(HISTORY.with_suffix(".lock"), "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        history = read_history()
        for key, taken in seconds.items():
            history[key] = [FAILED, *history.get(key, [])[1:]] if taken is None else [time.time(), taken]
        HISTORY.with_suffix(".new").write_text(json.dumps(history))
        HISTORY.with_suffix(".new").rename(HISTORY)


def note_unreported(profile: str, cases: list[Case]) -> None:
    """A skipped module or class reports none of its cases. They count as passed, or they would lead every slice."""
    history = read_history()
    keys = {key_of(profile, case.test, case.name): case for case in cases}
    note_results({key: case.seconds for key, case in keys.items()
                  if history.get(key, [NEVER])[0] == case.passed_at})


def names_in(test: Test) -> dict[str, bool]:
    """Maps the test's cases to whether they are quick. A test that cannot list them runs as a whole."""
    if test.is_divisible():
        listed = subprocess.run(["env", *test.environment, "TEST_TIER=list", *test.command], capture_output=True,
                                stdin=subprocess.DEVNULL, check=False)
        names = json.loads(listed.stdout.splitlines()[-1]) if listed.returncode == 0 else {}
        if names and not any(NUMBERED.search(name) for name in names):
            return names
    return {"": True}


def cases_of(section: str, profile: str, tests: dict[str, Test]) -> list[Case]:
    history, cases = read_history(), []
    for name, test in tests.items():
        is_long = test.timeout_seconds > DIVIDED_TIMEOUT_MAX_SECONDS
        assumed = test.timeout_seconds / 4 if is_long else UNKNOWN_SECONDS
        for case, is_quick in names_in(test).items():
            known = history.get(key_of(profile, name, case), [NEVER])
            passed_at, seconds = known[0], known[1] if len(known) > 1 else assumed
            cases.append(Case(section, name, case, is_quick and "full" not in test.labels, passed_at, seconds))
    return cases


def oldest_first(cases: list[Case], seed: int) -> list[Case]:
    shuffled = random.Random(seed).sample(cases, len(cases))
    return sorted(shuffled, key=lambda case: (case.passed_at, case.is_quick))


def take(waiting: list[Case], seconds: float) -> list[Case]:
    """Removes and returns the first cases that fit into this time, one after the other."""
    taken = []
    for case in list(waiting):
        if case.seconds <= seconds:
            seconds -= case.seconds
            waiting.remove(case)
            taken.append(case)
    return taken
