#!/usr/bin/env python3
"""What many busy viewers of screens do to heartbeats and commands.

    many_viewers.py --bin BLIXARD [--smoke] [--json FILE]

Two nodes with TLS, in a network of their own. The leader runs five guests (screen.py), and each gets as many viewers as
it takes, through the other node. They ask for whole frames of noise, 1 MB each, without a pause: all of that shares a
connection with the heartbeats. Meanwhile one client writes keys. The way from the leader to the other node is slowed
down by `tc`, to one rate after the other. Each figure stands beside the same without viewers.

Exit codes: 0 it ran (met targets or not), 1 something failed, 77 there is no QEMU, or it may make no network.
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

from compare import P99, say
from large_snapshot import gaps, p999
from on_cluster import bench, parser_of, result_of
from permissions import ROOT
from screen import start_nodes, start_vm
from with_qemu import Figure, run_with_qemu

if TYPE_CHECKING:
    from api import Api
    from harness import Cluster, Node
    from vnc import Viewer

VIEWERS_OF_A_VM = 8
GAP_MS = 101  # where a bucket of the metric ends; the shortest election timeout is 150


class Felt(NamedTuple):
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


def stare(viewer: Viewer, pieces: list[int]) -> None:
    """Until its connection ends. Notes the size of each piece."""
    with contextlib.suppress(OSError, ValueError):
        while True:
            viewer.ask()
            left = 1_000_000
            while left > 0:
                pieces.append(len(viewer.next(viewer.BINARY)))
                viewer.output = b""
                left -= pieces[-1]


@contextlib.contextmanager
def crowd(api: Api, vms: list[str], pieces: list[int]) -> Iterator[int]:
    """Gives the number of viewers that were taken."""
    from vnc import Viewer
    viewers = [Viewer(api, name=vm) for vm in vms for _ in range(VIEWERS_OF_A_VM)]
    taken = []
    for viewer in viewers:
        with contextlib.suppress(AssertionError):  # it is refused
            taken.append(viewer.greet())
    threads = [threading.Thread(target=stare, args=(viewer, pieces)) for viewer in taken]
    for thread in threads:
        thread.start()
    try:
        yield len(taken)
    finally:
        for viewer in taken:
            socket.socket.shutdown(viewer.socket, socket.SHUT_RDWR)  # below TLS, which its thread still uses
        for thread in threads:
            thread.join()
        for viewer in viewers:
            viewer.close()


def felt(cluster: Cluster, options: argparse.Namespace) -> Felt:
    def term() -> int:
        return cluster[0].ok("cluster", "status", "--stale")["term"]

    before, first_term = gaps(cluster[1]), term()
    puts = result_of(bench(options.bin, [cluster[0]], 1, 1 if options.smoke else 4, "--timeout", "30"))
    return Felt(p999(before, gaps(cluster[1]))[0], puts[P99] / 1000, term() - first_term)


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    api = start_nodes(cluster)[1]()
    os.environ.update(cluster.client_env)
    vms = [f"pc{number}" for number in range(1 if options.smoke else 5)]
    for vm in vms:
        start_vm(cluster, vm)
    for megabits in (100,) if options.smoke else (1000, 100, 20):
        slow_down(cluster[1], megabits)
        if cluster.leader() is not cluster[0]:
            cluster.ok("cluster", "transfer", "1")
        alone = felt(cluster, options)
        pieces: list[int] = []
        with crowd(api, vms, pieces) as viewers:
            begun, had = time.monotonic(), len(pieces)
            beside = felt(cluster, options)
            carried = sum(pieces[had:]) * 8e-6 / (time.monotonic() - begun)
        at = f"{viewers} viewers, {megabits} Mbit/s"
        yield Figure(f"{at}: they get", "Mbit/s", carried, megabits, None)
        yield Figure(f"{at}: heartbeat gap p99.9", "ms", beside.gap_ms, alone.gap_ms, f"<= {GAP_MS}")
        yield Figure(f"{at}: put p99", "ms", beside.put_ms, alone.put_ms, None)
        yield Figure(f"{at}: elections", "", beside.elections, alone.elections, "<= 0")


def main() -> int:
    options = parser_of(__doc__, "one guest, one rate, one second").parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    import lan
    try:
        lan.require("tc")
        lan.enter()
    except unittest.SkipTest as why:
        say(f"many_viewers.py: {why}")
        return 77
    lan.sh("ip", "link", "set", "lo", "mtu", "1500")
    return run_with_qemu("many_viewers.py", options, measure)


if __name__ == "__main__":
    sys.exit(main())
