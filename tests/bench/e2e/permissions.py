#!/usr/bin/env python3
"""Measures the cost of permission checks, in instructions per put and per `vm create`.

    permissions.py --bin BLIXARD [--without PROGRAM] [--smoke] [--json FILE]

Timing on shared cores cannot resolve one per cent, so valgrind's callgrind counts the instructions of all threads of
one node with TLS. One client sends the same commands in batches of 64: first to a cluster without access entries,
and then, as an operator, to a new cluster that enforces permissions for 1,000 users. The instructions of an idle
period of the same length are subtracted. `--without` selects another program for the first cluster, such as a
version without permissions.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from compare import Failed, Report, eprint
from on_cluster import parser_of

if TYPE_CHECKING:
    from harness import Node

ROOT = pathlib.Path(__file__).resolve().parents[3]
BATCH, NAMES = 64, 1000
TARGETS = {"put": 1.01, "vm create": 1.05}


class Counted:
    """A node that runs under callgrind, and a client connected to it."""

    def __init__(self, directory: pathlib.Path, program: str) -> None:
        import harness
        directory.mkdir()
        self.directory = directory
        subprocess.run([str(ROOT / "scripts/certs"), str(directory), "1"], check=True, capture_output=True)
        wrapper = directory / "counted"
        wrapper.write_text(f'#!/bin/sh\nexec valgrind -q --tool=callgrind --vgdb-prefix={directory}/vgdb '
                           f'--callgrind-out-file={directory}/out {program} "$@"\n')
        wrapper.chmod(0o700)
        self.node: Node = harness.Node(directory, 1, [
            "--backend", "process", "--network", "off", "--tls-ca", f"{directory}/ca.pem",
            "--tls-cert", f"{directory}/node-1.pem", "--tls-key", f"{directory}/node-1.key"])
        self.node.program = str(wrapper)

    def connect(self) -> None:
        import wire
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.load_verify_locations(self.directory / "ca.pem")
        tls.load_cert_chain(self.directory / "client.pem", self.directory / "client.key")
        self.line = wire.Wire(self.node, wire.hello(), timeout=120, tls=tls)

    def send(self, kind: int, commands: list[bytes]) -> list[bytes]:
        """Sends the commands, and returns the error messages of those that were refused."""
        import wire
        refusals = []
        for at in range(0, len(commands), BATCH):
            batch = commands[at:at + BATCH]
            self.line.send(b"".join(wire.frame(kind, c, deadline_ms=60_000, request=i + 1)
                                    for i, c in enumerate(batch)))
            refusals += [a[2] for a in (self.line.receive()[2] for _ in batch) if a.get(1)]
        return refusals

    def do(self, kind: int, commands: list[bytes]) -> None:
        if refusals := self.send(kind, commands):
            raise Failed(f"{len(refusals)} commands were refused: {refusals[0]!r}")

    def count(self, work: Callable[[], None]) -> tuple[int, float]:
        """Runs `work`. Returns the instructions that the node executed, and the elapsed seconds."""
        def control(command: str) -> None:
            subprocess.run(["vgdb", f"--vgdb-prefix={self.directory}/vgdb", f"--pid={self.node.pid}", command],
                           check=True, capture_output=True, timeout=120)
        control("zero")
        began = time.monotonic()
        work()
        seconds = time.monotonic() - began
        control("dump")
        dump = max(self.directory.glob("out.*"), key=lambda path: int(path.suffix[1:]))
        return int(re.findall(r"^totals: (\d+)", dump.read_text(errors="replace"), re.M)[0]), seconds


def lock(counted: Counted) -> None:
    import wire

    def row(name: str, tenant: str = "", role: int = 0) -> bytes:
        return wire.field(210, wire.field(1, name.encode()) + wire.field(2, tenant.encode()) + wire.field(3, role))
    counted.do(wire.COMMAND, [row(f"name-{i}", f"tenant-{i}", 2) for i in range(NAMES)])
    counted.do(wire.COMMAND, [row("admin", "*", 3), row("*"), row("admin", "*", 2)])


def measure(directory: pathlib.Path, program: str, locked: bool, times: int) -> dict[str, float]:
    """Returns the instructions per command."""
    import harness
    import wire
    counted = Counted(directory, program)
    try:
        counted.node.start("--bootstrap")
        counted.connect()
        harness.eventually("quotas are supported", lambda: not counted.send(
            wire.COMMAND, [wire.field(160, wire.field(1, wire.field(1, b"other")))]))
        if locked:
            lock(counted)
        idle, idle_seconds = counted.count(lambda: time.sleep(times / 50))
        puts = [wire.kv_put(b"key-%d" % (i % 1000), b"v" * 128) for i in range(BATCH * times)]
        counted.do(wire.COMMAND, puts[:1000])
        creates = [wire.field(20, wire.field(1, wire.field(1, b"vm-%d" % i) + wire.field(3, 1)))
                   for i in range(BATCH * times // 8)]
        results = {}
        for what, kind, commands in (("put", wire.COMMAND, puts), ("vm create", wire.PLANNED, creates)):
            executed, seconds = counted.count(lambda: counted.do(kind, commands))
            results[what] = (executed - idle * seconds / idle_seconds) / len(commands)
        return results
    finally:
        counted.node.end()


def main() -> int:
    parser: argparse.ArgumentParser = parser_of(__doc__, "a few batches")
    parser.add_argument("--without", default=None, help="the program for the cluster without permissions [--bin]")
    options = parser.parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    times = 8 if options.smoke else 320
    try:
        without = measure(directory / "without", options.without or options.bin, False, times)
        locked = measure(directory / "with", options.bin, True, times)
    except (AssertionError, Failed, subprocess.SubprocessError) as failed:
        eprint(f"permissions.py: {failed}")
        return 1
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    report: Report = {"results": [(what, locked[what], without[what], locked[what] / without[what], target)
                                  for what, target in TARGETS.items()]}
    for what, ours, ordinary, ratio, target in report["results"]:
        print(f"{what}: {ours:,.0f} instructions, without permissions {ordinary:,.0f}: {ratio:.3f} x "
              f"(target: <= {target:g} x)")
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
