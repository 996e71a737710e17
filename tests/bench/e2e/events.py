#!/usr/bin/env python3
"""Measures a command's instructions, and the share of them that a node spends on recording events.

    events.py --bin BLIXARD [--smoke] [--json FILE]

As in permissions.py, callgrind counts the instructions of one node with TLS. The share is the inclusive cost of
`write_events`, so it does not include storing the user's name in a VM's own history. Events are not written to the
log, because the part of a burst that a node logs depends on the host's speed.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time

from compare import LIMIT, Failed, Report, eprint
from on_cluster import parser_of
from permissions import BATCH, ROOT, Counted

TARGETS = {"put": "<= 0 x", "vm create": "<= 0.02 x", "vm set": "<= 0.02 x", "vm delete": "<= 0.02 x",
           "quota set": LIMIT}
TOTAL_TARGETS = {"vm create": 90_000, "vm set": 150_000}


def event_cost(counted: Counted) -> int:
    """Returns the cost of write_events in the last dump. In callgrind's format, a function's name appears only once,
    and the cost of a call is on the following line.
    """
    dump = max(counted.directory.glob("out.*"), key=lambda path: int(path.suffix[1:])).read_text(errors="replace")
    ids = set(re.findall(r"^c?fn=\((\d+)\) blixard::state::write_events\(", dump, re.M))
    calls = re.findall(r"^cfn=\((\d+)\).*\ncalls=.*\n\S+ (\d+)", dump, re.M)
    return sum(int(cost) for called, cost in calls if called in ids)


def measure(directory: pathlib.Path, program: str, times: int) -> dict[str, tuple[float, float]]:
    """Returns the instructions per command: those spent on events, and the total."""
    import harness
    import wire
    from wire import field
    counted = Counted(directory, program)
    names = [b"vm-%d" % i for i in range(BATCH * times)]
    work = {
        "put": (wire.COMMAND, [wire.kv_put(name, b"v" * 128) for name in names]),
        "vm create": (wire.PLANNED, [field(20, field(1, field(1, name) + field(3, 1))) for name in names]),
        "vm set": (wire.COMMAND, [field(180, field(2, name) + field(3, field(10, field(1, b"app") + field(2, b"web"))))
                                  for name in names]),
        "vm delete": (wire.COMMAND, [field(21, field(2, name) + field(3, 5)) for name in names]),
        "quota set": (wire.COMMAND, [field(160, field(1, field(1, name) + field(2, 9))) for name in names])}
    try:
        counted.node.start("--bootstrap", "--log-level", "warn")
        counted.connect()
        harness.eventually("permissions are supported", lambda: not counted.send(
            wire.COMMAND, [field(210, field(1, b"other") + field(2, b"*") + field(3, 1))]))
        idle, idle_seconds = counted.count(lambda: time.sleep(times / 10))
        results = {}
        for what, (kind, commands) in work.items():
            executed, seconds = counted.count(lambda: counted.do(kind, commands))
            results[what] = (event_cost(counted) / len(commands),
                             (executed - idle * seconds / idle_seconds) / len(commands))
        if results["vm create"][0] == 0:
            raise Failed("write_events is not in callgrind's output: the program must not be stripped")
        return results
    finally:
        counted.node.end()


def main() -> int:
    options = parser_of(__doc__, "one batch").parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        results = measure(directory / "node", options.bin, 1 if options.smoke else 40)
    except (AssertionError, Failed, subprocess.SubprocessError) as failed:
        eprint(f"events.py: {failed}")
        return 1
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    report: Report = {"results": [(what, part, whole, part / whole, TARGETS[what])
                                  for what, (part, whole) in results.items()],
                      "totals": [(f"instructions of {what}", results[what][1], f"<= {target}")
                                 for what, target in TOTAL_TARGETS.items()]}
    for what, part, whole, share, target in report["results"]:
        print(f"{what}: {part:,.0f} of {whole:,.0f} instructions: {share:.4f} (target: {target})")
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
