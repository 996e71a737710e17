#!/usr/bin/env python3
"""Measures the accuracy of `--iops` and `--bandwidth`, and whether they slow down the creation of a new replica.

    limits.py --bin BLIXARD --guest GUEST_DISK [--smoke] [--json FILE]

Uses three nodes and a guest that runs guest_disk.cpp on a disk with two replicas. Under each limit, the guest reads
4 KiB blocks one at a time, or writes large blocks, for about three seconds. Then a third replica is added,
alternately without a limit and with a limit at which its 64 MiB would take a minute. These times are medians.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if QEMU is missing.
"""
from __future__ import annotations

import argparse
import pathlib
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

from disks import Guest, create
from on_cluster import parser_of
from with_qemu import TIMEOUT, Metric, medians, run_with_qemu, seconds_of

if TYPE_CHECKING:
    from harness import Cluster

VM = "replicas2"
WITHIN = "<= 1.1 x"


def limit(cluster: Cluster, iops: int = 0, mebibytes: int = 0) -> None:
    cluster.ok("vm", "set", VM, "--iops", str(iops), "--bandwidth", f"{mebibytes}M")


def measure_limits(cluster: Cluster, guest: Guest, seconds: float) -> Iterator[Metric]:
    for iops in (100, 1000):
        limit(cluster, iops=iops)
        count = int(iops * seconds)
        guest.ask("read", iops // 5)  # uses up QEMU's burst allowance of a tenth of a second
        yield Metric(f"reads under --iops {iops}", "/s", count / seconds_of(guest.ask, "read", count), iops, WITHIN)
    for mebibytes in (5, 20):
        limit(cluster, mebibytes=mebibytes)
        got = 1e6 / guest.ask("fill", int(mebibytes * seconds))
        yield Metric(f"writes under --bandwidth {mebibytes}M", "MiB/s", got, mebibytes, WITHIN)


def set_replicas(cluster: Cluster, count: int) -> None:
    from harness import eventually
    cluster.ok("vm", "set", VM, "--replicas", str(count))
    eventually(f"{count} replicas are in sync", lambda: ["sync"] * count == [
        copy["state"] for disk in cluster.ok("vm", "show", VM)["disks"] for copy in disk["copies"]], TIMEOUT)


def new_replica_seconds(cluster: Cluster, iops: int, mebibytes: int) -> float:
    limit(cluster, iops, mebibytes)
    set_replicas(cluster, 2)
    return seconds_of(set_replicas, cluster, 3)


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Metric]:
    for _ in range(3):
        cluster.add()
    cluster.wait_ready().wait_voters()
    _, guest = create(cluster, options, 2)
    yield from measure_limits(cluster, guest, 0.2 if options.smoke else 3)
    turns = [(new_replica_seconds(cluster, 10, 1), new_replica_seconds(cluster, 0, 0))
             for _ in range(1 if options.smoke else 3)]
    limited, free = medians(turns)
    yield Metric("new replica with --bandwidth 1M, vs. no limit", "s", limited, free, "<= 1.5 x")


if __name__ == "__main__":
    parser = parser_of(__doc__, "a fifth of a second for each limit")
    parser.add_argument("--guest", required=True, type=pathlib.Path, help="the program guest_disk")
    sys.exit(run_with_qemu("limits.py", parser.parse_args(), measure))
