"""Checks that a history of client operations is linearizable.

Every response carries the log index at which it was valid, and every write has a version that orders it among the
writes of its entry. These give the order of operations, so no search is needed. The checker verifies that this order
explains every value that was read, and that it respects real time (an operation that ended before another began
comes first). Values must be unique per key.

The outcome of a write is `ok`, `fail` (it did not happen) or `info` (unknown). An `info` write has a version if a
reader saw its value; otherwise it may have happened at any index, or not at all.
"""
import bisect
import collections
import dataclasses
import itertools
import math


@dataclasses.dataclass
class Operation:
    kind: str  # put, cas or get
    key: str
    value: str | None  # the value written or read; None if the key is missing
    begin: float
    end: float
    outcome: str  # ok, fail or info
    index: int = 0  # the log index, if the outcome is ok
    version: int = 0  # the version of the value that was read or written
    expected: str | None = None  # the old value that a cas expects


def check(operations):
    """Returns a description of each violation. The list is empty if the history is linearizable."""
    problems, by_key = [], collections.defaultdict(list)
    for o in operations:
        by_key[o.key].append(o)
    for key in sorted(by_key):
        problems += _check_key(key, by_key[key])
    return problems + _check_versions(operations) + _check_time(operations)


def _check_key(key, operations):
    problems = []
    writes = [o for o in operations if o.kind != "get" and o.outcome != "fail"]
    reads = [o for o in operations if o.kind == "get" and o.outcome == "ok"]
    refused = {o.value for o in operations if o.kind != "get" and o.outcome == "fail"}
    by_value = {o.value: o for o in writes}
    at = {o.version: o.value for o in writes if o.outcome == "ok"}
    for r in reads:
        if r.value is None:
            continue
        if r.value in refused:
            problems.append(f"{key}: {r.value} was read, but its write had definitely failed")
        elif r.value not in by_value:
            problems.append(f"{key}: {r.value} was read but never written")
        elif at.setdefault(r.version, r.value) != r.value:
            problems.append(
                f"{key}: {r.value} was read at version {r.version}, which is {at[r.version]}"
            )
        elif by_value[r.value].outcome == "ok" and by_value[r.value].version != r.version:
            problems.append(
                f"{key}: {r.value} was read with version {r.version}, "
                f"it was written at {by_value[r.value].version}"
            )
    return problems + _check_values(key, at, reads, writes)


def _check_values(key, at, reads, writes):
    problems, versions = [], [0, *sorted(at)]
    # A version exists at the latest from the lowest index at which it was written or read.
    seen = sorted((o.index, o.version) for o in writes + reads if o.outcome == "ok")
    newest = list(itertools.accumulate((version for _, version in seen), max))
    for r in reads:
        last = newest[bisect.bisect_right(seen, (r.index, math.inf)) - 1]
        if last > r.version:
            problems.append(
                f"{key}: a read at {r.index} saw {r.value} of {r.version}, "
                f"but {at[last]} of {last} was current: a write was lost or not seen"
            )
    unplaced = {o.value for o in writes if o.outcome == "info" and o.value not in at.values()}
    for o in writes:
        if o.kind != "cas" or o.outcome != "ok":
            continue
        before = at.get(versions[bisect.bisect_left(versions, o.version) - 1])
        if before != o.expected and o.expected not in unplaced:
            problems.append(f"{key}: cas at {o.index} found {o.expected}, but the value was {before}")
    return problems


def _check_versions(operations):
    """Checks that the versions of all keys are unique and rise with the index, and that none is read too early."""
    problems = []
    writes = sorted((o for o in operations if o.kind != "get" and o.outcome == "ok"), key=lambda o: o.version)
    for a, b in itertools.pairwise(writes):
        if a.version == b.version:
            problems.append(f"{a.value} and {b.value} were both written as version {a.version}")
        elif a.index > b.index:
            problems.append(f"version {a.version} was written after version {b.version}")
    for r in operations:
        earlier = bisect.bisect_right(writes, r.version, key=lambda o: o.version)
        if r.kind == "get" and r.outcome == "ok" and earlier and writes[earlier - 1].index > r.index:
            problems.append(f"{r.key}: version {r.version} was read at the older index {r.index}")
    return problems


def _check_time(operations):
    """Checks that no operation has a lower index than one that ended before it began."""
    problems = []
    done = sorted((o for o in operations if o.outcome == "ok"), key=lambda o: o.end)
    highest, ended = None, 0
    for o in sorted(done, key=lambda o: o.begin):
        while ended < len(done) and done[ended].end < o.begin:
            if highest is None or done[ended].index > highest.index:
                highest = done[ended]
            ended += 1
        if highest is None:
            continue
        too_low = o.index < highest.index or (o.kind != "get" and o.index == highest.index)
        if too_low:
            problems.append(
                f"{o.kind} {o.key} is at {o.index}, but {highest.kind} {highest.key} "
                f"at {highest.index} had ended before it began"
            )
    return problems
