#!/usr/bin/env python3
"""Measures how many busy screen viewers affect heartbeats and commands.

    many_viewers.py --bin BLIXARD [--smoke] [--json FILE]

Uses two nodes with TLS in a private network namespace. The leader runs five guests (screen.py), and each gets as
many viewers as it accepts, connected through the other node. The viewers continuously request full 1 MB frames of
noise, which share a connection with the heartbeats. Meanwhile one client writes keys. `tc` limits the traffic from
the leader to the other node to several rates in turn. The baseline for each result is the same run without viewers.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if QEMU is missing or the
network namespace cannot be created.
"""
from __future__ import annotations

import argparse
import contextlib
import os
import socket
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from compare import P99, eprint
from large_snapshot import gaps, p999
from on_cluster import bench, parser_of, result_of
from permissions import ROOT
from screen import start_nodes, start_vm
from with_qemu import Metric, run_with_qemu

if TYPE_CHECKING:
    from api import Api
    from harness import Cluster, Node
    from vnc import Viewer

VIEWERS_OF_A_VM = 8
GAP_MS = 101  # a bucket bound of the metric; the shortest election timeout is 150 ms


class Impact(NamedTuple):
    gap_ms: float
    put_ms: float
    elections: int


def slow_down(to: Node, megabits: int) -> None:
    subprocess.run(["tc", "qdisc", "del", "dev", "lo", "root"], check=False, stderr=subprocess.DEVNULL)
    subprocess.run(["tc", "-batch", "-"], check=True, text=True, input=f"""
        qdisc add dev lo root handle 1: htb
        class add dev lo parent 1: classid 1:1 htb rate {megabits}mbit quantum 1500
        filter add dev lo parent 1: protocol ip u32 match ip dport {to.address.split(":")[1]} 0xffff flowid 1:1
        """)


def watch(viewer: Viewer, chunks: list[int]) -> None:
    """Requests frames until the connection closes, and records the size of each chunk."""
    with contextlib.suppress(OSError, ValueError):
        while True:
            viewer.ask()
            left = 1_000_000
            while left > 0:
                chunks.append(len(viewer.next(viewer.BINARY)))
                viewer.output = b""
                left -= chunks[-1]


@contextlib.contextmanager
def busy_viewers(api: Api, vms: list[str], chunks: list[int]) -> Iterator[int]:
    """Connects as many viewers as possible, and yields the number that were accepted."""
    from vnc import Viewer
    viewers = [Viewer(api, name=vm) for vm in vms for _ in range(VIEWERS_OF_A_VM)]
    taken = []
    for viewer in viewers:
        with contextlib.suppress(AssertionError):  # the viewer was refused
            taken.append(viewer.greet())
    threads = [threading.Thread(target=watch, args=(viewer, chunks)) for viewer in taken]
    for thread in threads:
        thread.start()
    try:
        yield len(taken)
    finally:
        for viewer in taken:
            # bypasses TLS, which the viewer's thread still uses
            socket.socket.shutdown(viewer.socket, socket.SHUT_RDWR)
        for thread in threads:
            thread.join()
        for viewer in viewers:
            viewer.close()


def impact(cluster: Cluster, options: argparse.Namespace) -> Impact:
    def term() -> int:
        return cluster[0].ok("cluster", "status", "--stale")["term"]

    before, first_term = gaps(cluster[1]), term()
    puts = result_of(bench(options.bin, [cluster[0]], 1, 1 if options.smoke else 4, "--timeout", "30"))
    return Impact(p999(before, gaps(cluster[1]))[0], puts[P99] / 1000, term() - first_term)


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Metric]:
    api = start_nodes(cluster)[1]()
    os.environ.update(cluster.client_env)
    vms = [f"pc{number}" for number in range(1 if options.smoke else 5)]
    for vm in vms:
        start_vm(cluster, vm)
    for megabits in (100,) if options.smoke else (1000, 100, 20):
        slow_down(cluster[1], megabits)
        if cluster.leader() is not cluster[0]:
            cluster.ok("cluster", "transfer", "1")
        alone = impact(cluster, options)
        chunks: list[int] = []
        with busy_viewers(api, vms, chunks) as viewers:
            started, had = time.monotonic(), len(chunks)
            beside = impact(cluster, options)
            carried = sum(chunks[had:]) * 8e-6 / (time.monotonic() - started)
        at = f"{viewers} viewers, {megabits} Mbit/s"
        yield Metric(f"{at}: throughput", "Mbit/s", carried, megabits, None)
        yield Metric(f"{at}: heartbeat gap p99.9", "ms", beside.gap_ms, alone.gap_ms, f"<= {GAP_MS}")
        yield Metric(f"{at}: put p99", "ms", beside.put_ms, alone.put_ms, None)
        yield Metric(f"{at}: elections", "", beside.elections, alone.elections, "<= 0")


def main() -> int:
    options = parser_of(__doc__, "one guest, one rate, one second").parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    import lan
    try:
        lan.require("tc")
        lan.enter()
    except unittest.SkipTest as why:
        eprint(f"many_viewers.py: {why}")
        return 77
    lan.sh("ip", "link", "set", "lo", "mtu", "1500")
    return run_with_qemu("many_viewers.py", options, measure)


if __name__ == "__main__":
    sys.exit(main())
