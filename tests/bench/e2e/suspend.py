#!/usr/bin/env python3
"""How long `vm suspend` and `vm resume` take, beside a boot and a plain write of as many bytes.

    suspend.py --bin BLIXARD [--smoke] [--json FILE]

One node, and the default guest with 256 MiB. Each time is that of the whole command, as a person waits for it. The
file is in the host's cache when it is loaded, as are the files of a boot.

Exit codes: 0 it ran (met targets or not), 1 something failed, 77 there is no QEMU.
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

from compare import Report, say
from on_cluster import parser_of
from permissions import ROOT

PATIENCE = 180
RESUME_TARGET = 0.5  # of a boot


def seconds_of(work: Callable[[], object]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def write_durably(path: pathlib.Path, data: bytes) -> None:
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def measure(folder: pathlib.Path, times: int) -> Report:
    import harness
    cluster = harness.Cluster(folder, ["--backend", "qemu"])
    try:
        cluster.add()
        cluster.wait_ready()
        cluster.ok("vm", "create", "web", "--memory", "256M")
        boot = seconds_of(lambda: cluster.ok("wait", "vm", "web", "--timeout", str(PATIENCE)))
        rounds = []
        for _ in range(times):
            suspend = seconds_of(lambda: cluster.ok("vm", "suspend", "web", timeout=PATIENCE))
            data = next(cluster[0].data.glob("vms/*/memory")).read_bytes()
            write = seconds_of(lambda: write_durably(folder / "plain", data))
            (folder / "plain").unlink()
            rounds.append((suspend, write, seconds_of(lambda: cluster.ok("vm", "resume", "web", timeout=PATIENCE))))
        suspend, write, resume = (statistics.median(column) for column in zip(*rounds))
        return {"mebibytes": len(data) >> 20, "boot_s": boot, "suspend_s": suspend, "write_s": write,
                "resume_s": resume, "resume_target": RESUME_TARGET}
    finally:
        cluster.end()


def main() -> int:
    options = parser_of(__doc__, "once").parse_args()
    if shutil.which("qemu-system-x86_64") is None:
        say("suspend.py: qemu-system-x86_64 is not installed")
        return 77
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    folder = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        report = measure(folder, 1 if options.smoke else 7)
    except (AssertionError, subprocess.SubprocessError) as failed:
        say(f"suspend.py: {failed}")
        return 1
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print("vm suspend: {suspend_s:.2f} s for {mebibytes} MiB; a plain write of them: {write_s:.2f} s\n"
          "vm resume: {resume_s:.2f} s; a boot: {boot_s:.2f} s (wanted: <= {resume_target} of it)".format(**report))
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
