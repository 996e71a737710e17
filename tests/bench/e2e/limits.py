#!/usr/bin/env python3
"""What a guest gets of `--iops` and `--bandwidth`, and whether they slow down a new copy of its disk.

    limits.py --bin BLIXARD --guest GUEST_DISK [--smoke] [--json FILE]

Three nodes, and a guest that runs guest_disk.cpp on a disk with two copies. It reads blocks of 4 KiB one after the
other, and writes large ones, for three seconds' worth of each limit. Then a third copy is made, in turns without a
limit and with one under which its 64 MiB would take a minute. These times are medians.

Exit codes: 0 it ran (met targets or not), 1 something failed, 77 there is no QEMU.
"""
from __future__ import annotations

import argparse
import pathlib
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

from disks import Guest, create
from on_cluster import parser_of
from with_qemu import PATIENCE, Figure, medians, run_with_qemu, seconds_of

if TYPE_CHECKING:
    from harness import Cluster

VM = "copies2"
WITHIN = "<= 1.1 x"


def limit(cluster: Cluster, iops: int = 0, mebibytes: int = 0) -> None:
    cluster.ok("vm", "set", VM, "--iops", str(iops), "--bandwidth", f"{mebibytes}M")


def asked_and_got(cluster: Cluster, guest: Guest, seconds: float) -> Iterator[Figure]:
    for iops in (100, 1000):
        limit(cluster, iops=iops)
        count = int(iops * seconds)
        guest.ask("read", iops // 5)  # QEMU lets a tenth of a second's worth pass at once
        yield Figure(f"reads under --iops {iops}", "/s", count / seconds_of(guest.ask, "read", count), iops, WITHIN)
    for mebibytes in (5, 20):
        limit(cluster, mebibytes=mebibytes)
        got = 1e6 / guest.ask("fill", int(mebibytes * seconds))
        yield Figure(f"writes under --bandwidth {mebibytes}M", "MiB/s", got, mebibytes, WITHIN)


def set_copies(cluster: Cluster, count: int) -> None:
    from harness import eventually
    cluster.ok("vm", "set", VM, "--copies", str(count))
    eventually(f"{count} copies are in sync", lambda: ["sync"] * count == [
        copy["state"] for disk in cluster.ok("vm", "show", VM)["disks"] for copy in disk["copies"]], PATIENCE)


def new_copy_seconds(cluster: Cluster, iops: int, mebibytes: int) -> float:
    limit(cluster, iops, mebibytes)
    set_copies(cluster, 2)
    return seconds_of(set_copies, cluster, 3)


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    from harness import eventually
    for _ in range(3):
        cluster.add()
    cluster.wait_ready().wait_voters()
    eventually("the cluster knows limits", lambda: cluster.ok("cluster", "status")["level"] >= 2)
    _, guest = create(cluster, options, 2)
    yield from asked_and_got(cluster, guest, 0.2 if options.smoke else 3)
    turns = [(new_copy_seconds(cluster, 10, 1), new_copy_seconds(cluster, 0, 0))
             for _ in range(1 if options.smoke else 3)]
    limited, free = medians(turns)
    yield Figure("a new copy under --bandwidth 1M, beside no limit", "s", limited, free, "<= 1.5 x")


if __name__ == "__main__":
    parser = parser_of(__doc__, "a fifth of a second for each limit")
    parser.add_argument("--guest", required=True, type=pathlib.Path, help="the program guest_disk")
    sys.exit(run_with_qemu("limits.py", parser.parse_args(), measure))
