#!/usr/bin/env python3
"""Measures how a client that repeatedly lists or completes VMs affects the latency of another client's puts.

    beside_lists.py --bin BLIXARD [--seconds S] [--rounds N] [--quick] [--smoke] [--json FILE]

Uses one node with 10,000 VMs, and then with 600,000. One client sends one put at a time. Each round has three runs:
alone, alongside a client that repeats `vm list` without a pause, and alongside a client that completes a prefix
which few VMs match. The result is the median over the rounds of a run's p99 divided by the p99 alone.

It also compares the time of `cluster status` with 10,000 VMs and with 100: the median of 2,000 queries each.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from compare import Failed, Report, eprint
from on_cluster import bench, parser_of, result_of, run

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

BESIDE_RATIO = STATUS_RATIO = 2.0
SIZES, LABELS = (10_000, 600_000), "--label role=web --label zone=a"
NOTHING, LIST, COMPLETION = "alone", "vm list", "completion"


class Reader:
    """A client that repeats one query and discards the answers as cheaply as possible."""

    def __init__(self, node: Node, query: bytes) -> None:
        import wire  # available once compare.py has set sys.path
        host, port = node.address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.buffer = memoryview(bytearray(1 << 20))
        self.socket.sendall(wire.hello())
        self.read()
        self.question = wire.frame(wire.QUERY, query, deadline_ms=60_000)

    def read(self) -> None:
        head = self.socket.recv(32, socket.MSG_WAITALL)
        left = struct.unpack("<I", head[8:12])[0]
        while left > 0:
            left -= self.socket.recv_into(self.buffer, min(left, len(self.buffer)))

    def ask(self) -> None:
        self.socket.sendall(self.question)
        self.read()


def query_of(what: str, vms: int) -> bytes:
    import wire
    if what == LIST:
        return wire.field(20, b"")
    return wire.field(52, wire.field(1, 0) + wire.field(2, f"v{vms - 1}".encode()))


def make_vms(program: str, node: Node, first: int, last: int) -> None:
    flags = f"--stopped --backend process --command x --memory 1M {LABELS}"
    commands = "".join(f'{{"id":{i},"cmd":"vm create v{i} {flags}","timeout_ms":60000}}\n' for i in range(first, last))
    done = subprocess.run([program, "ctl", "--connect", node.address, "--jsonl"], input=commands, capture_output=True,
                          text=True, timeout=3600, check=False)
    made = done.stdout.count('"op":"ok"')
    if made != last - first:
        raise Failed(f"{made} of {last - first} VMs were created: {done.stdout[:300]}{done.stderr[:300]}")


def turn(program: str, node: Node, what: str, vms: int, seconds: int) -> tuple[float, int]:
    """Returns the p99 of the puts, and the number of answers that the other client received."""
    reader = None if what == NOTHING else Reader(node, query_of(what, vms))
    load, answers = bench(program, [node], 1, seconds), 0
    while reader and load.poll() is None:
        reader.ask()
        answers += 1
    return result_of(load)["p99_us"], answers


def status_us(node: Node) -> float:
    import wire
    reader, times = Reader(node, wire.field(40, b"")), []
    for _ in range(2000):
        began = time.perf_counter()
        reader.ask()
        times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e6


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    node, had = cluster.leader(), 100
    results: list[tuple[str, float, float, float, float]] = []
    make_vms(options.bin, node, 0, had)
    with_few = status_us(node)
    for vms in options.sizes:
        make_vms(options.bin, node, had, vms)
        had = vms
        if not results:
            with_many = status_us(node)
            results.append((f"cluster status, {vms:,} VMs", with_many, with_few, with_many / with_few, STATUS_RATIO))
        result_of(bench(options.bin, [node], 16, options.seconds))  # creates the keys and warms up the log
        rounds: dict[str, list[float]] = {what: [] for what in (NOTHING, LIST, COMPLETION)}
        for number in range(options.rounds):
            for what in list(rounds)[:: -1 if number % 2 else 1]:
                p99, answers = turn(options.bin, node, what, vms, options.seconds)
                rounds[what].append(p99)
                eprint(f"{vms} VMs, {what}: p99 of puts {p99:.0f} us, {answers} answers")
        for what in (LIST, COMPLETION):
            ratio = statistics.median(beside / alone for beside, alone in zip(rounds[what], rounds[NOTHING]))
            results.append((f"p99 of puts during {what}, {vms:,} VMs", statistics.median(rounds[what]),
                            statistics.median(rounds[NOTHING]), ratio, BESIDE_RATIO))
    return {"results": results}


def print_report(report: Report) -> None:
    for what, beside, alone, ratio, target in report["results"]:
        print(f"{what}: {beside:.0f} us, baseline {alone:.0f} us: {ratio:.2f} x (target: <= {target:g} x)")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 300 VMs", quick="10,000 VMs only")
    parser.add_argument("--seconds", type=int, default=3, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args(arguments)
    options.sizes = (300,) if options.smoke else SIZES[:1] if options.quick else SIZES
    if options.smoke:
        options.rounds, options.seconds = 1, 1
    return options


if __name__ == "__main__":
    sys.exit(run("beside_lists.py", options_of(sys.argv[1:]), measure, print_report, nodes=1))
