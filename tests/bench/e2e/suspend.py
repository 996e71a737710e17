#!/usr/bin/env python3
"""Measures `vm suspend` against a plain write of the same size, and `vm resume` against a boot.

    suspend.py --bin BLIXARD [--smoke] [--json FILE]

Uses one node and the default guest with 256 MiB. Each time covers the whole command, as a user experiences it. The
memory file is in the host's page cache when it is loaded, as are the files for a boot.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if QEMU is missing.
"""
from __future__ import annotations

import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from compare import Report, eprint
from on_cluster import parser_of
from permissions import ROOT

TIMEOUT = 180
RESUME_TARGET = 0.5  # relative to a boot


def seconds_of(work: Callable[[], object]) -> float:
    started = time.monotonic()
    work()
    return time.monotonic() - started


def write_durably(path: pathlib.Path, data: bytes) -> None:
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def measure(directory: pathlib.Path, times: int) -> Report:
    import harness
    cluster = harness.Cluster(directory, ["--backend", "qemu"])
    try:
        cluster.add()
        cluster.wait_ready()
        cluster.ok("vm", "create", "web", "--memory", "256M")
        boot = seconds_of(lambda: cluster.ok("wait", "vm", "web", "--timeout", str(TIMEOUT)))
        rounds = []
        for _ in range(times):
            suspend = seconds_of(lambda: cluster.ok("vm", "suspend", "web", timeout=TIMEOUT))
            data = next(cluster[0].data.glob("vms/*/memory")).read_bytes()
            write = seconds_of(lambda: write_durably(directory / "plain", data))
            (directory / "plain").unlink()
            rounds.append((suspend, write, seconds_of(lambda: cluster.ok("vm", "resume", "web", timeout=TIMEOUT))))
        suspend, write, resume = (statistics.median(column) for column in zip(*rounds))
        return {"mebibytes": len(data) >> 20, "boot_s": boot, "suspend_s": suspend, "write_s": write,
                "resume_s": resume, "resume_target": RESUME_TARGET}
    finally:
        cluster.end()


def main() -> int:
    options = parser_of(__doc__, "once").parse_args()
    if shutil.which("qemu-system-x86_64") is None:
        eprint("suspend.py: qemu-system-x86_64 is not installed")
        return 77
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        report = measure(directory, 1 if options.smoke else 7)
    except (AssertionError, subprocess.SubprocessError) as failed:
        eprint(f"suspend.py: {failed}")
        return 1
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    print("vm suspend: {suspend_s:.2f} s for {mebibytes} MiB; plain write: {write_s:.2f} s\n"
          "vm resume: {resume_s:.2f} s; boot: {boot_s:.2f} s (target: <= {resume_target} of a boot)".format(**report))
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
