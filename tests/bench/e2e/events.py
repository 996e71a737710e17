#!/usr/bin/env python3
"""What events cost a node: the share of the instructions of a command that goes into them.

    events.py --bin BLIXARD [--smoke] [--json FILE]

Counted as in permissions.py, by callgrind, in one node with TLS. The share is what `write_events` executes with all that
it calls, and so leaves out the name that a VM's own history has.

Exit codes: 0 it ran (met targets or not), 1 something failed.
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

from compare import Failed, Report, say
from on_cluster import parser_of
from permissions import BATCH, ROOT, Counted

TARGETS = {"put": 0.0, "vm create": 0.02, "vm delete": 0.02, "quota set": 0.02}


def of_events(counted: Counted) -> int:
    """Of the last count. A dump names a function once, and has the cost of a call on the line behind it."""
    dump = max(counted.folder.glob("out.*"), key=lambda path: int(path.suffix[1:])).read_text(errors="replace")
    ids = set(re.findall(r"^c?fn=\((\d+)\) blixard::state::write_events\(", dump, re.M))
    calls = re.findall(r"^cfn=\((\d+)\).*\ncalls=.*\n\S+ (\d+)", dump, re.M)
    return sum(int(cost) for called, cost in calls if called in ids)


def measure(folder: pathlib.Path, program: str, times: int) -> dict[str, tuple[float, float]]:
    """Instructions for each command: of its events, and all."""
    import harness
    import wire
    from wire import field
    counted = Counted(folder, program)
    names = [b"vm-%d" % i for i in range(BATCH * times)]
    work = {
        "put": (wire.COMMAND, [wire.kv_put(name, b"v" * 128) for name in names]),
        "vm create": (wire.PLANNED, [field(20, field(1, field(1, name) + field(3, 1))) for name in names]),
        "vm delete": (wire.COMMAND, [field(21, field(2, name) + field(3, 5)) for name in names]),
        "quota set": (wire.COMMAND, [field(160, field(1, field(1, name) + field(2, 9))) for name in names])}
    try:
        counted.node.start("--bootstrap")
        counted.connect()
        # Refused until the cluster has the newest level that its program knows.
        harness.eventually("rights are known", lambda: not counted.send(
            wire.COMMAND, [field(210, field(1, b"other") + field(2, b"*") + field(3, 1))]))
        idle, idle_seconds = counted.count(lambda: time.sleep(times / 10))
        figures = {}
        for what, (kind, commands) in work.items():
            executed, seconds = counted.count(lambda: counted.do(kind, commands))
            figures[what] = (of_events(counted) / len(commands),
                             (executed - idle * seconds / idle_seconds) / len(commands))
        if figures["vm create"][0] == 0:
            raise Failed("callgrind does not name write_events: the program needs its symbols")
        return figures
    finally:
        counted.node.end()


def main() -> int:
    options = parser_of(__doc__, "one batch").parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    folder = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        figures = measure(folder / "node", options.bin, 1 if options.smoke else 40)
    except (AssertionError, Failed, subprocess.SubprocessError) as failed:
        say(f"events.py: {failed}")
        return 1
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    report: Report = {"figures": [(what, part, whole, part / whole, TARGETS[what])
                                  for what, (part, whole) in figures.items()]}
    for what, part, whole, share, target in report["figures"]:
        print(f"{what}: {part:,.0f} of {whole:,.0f} instructions: {share:.1%} (wanted: <= {target:.0%})")
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
