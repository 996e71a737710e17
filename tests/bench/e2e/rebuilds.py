#!/usr/bin/env python3
"""Measures what the rebuilds of many replicas over a slow link cost another guest. Needs root.

    rebuilds.py --bin BLIXARD --guest GUEST_DISK [--vms N] [--mebibytes N] [--smoke] [--json FILE]

The hosts are network namespaces, with links of 100 Mbit/s and queues of 200 ms. Idle VMs on one host all get a replica
on the host to which the measuring guest replicates. Every third of them is stopped.

Exits with 0 if the benchmark ran (even if it missed a target), with 1 on an error, and with 77 if it cannot run.
"""
from __future__ import annotations

import argparse
import contextlib
import os
import re
import statistics
import sys
import time
import types
from collections.abc import Iterator
from typing import TYPE_CHECKING

from compare import Failed
from disks import create
from on_cluster import absolute, parser_of
from with_qemu import Metric, run_with_qemu

if TYPE_CHECKING:
    from harness import Cluster

MEGABITS, QUEUE_MS = 100, 200
HALTING_SECTOR = b"\xfa\xf4".ljust(510, b"\0") + b"\x55\xaa"


def create_idle_vms(cluster: Cluster, options: argparse.Namespace) -> list[str]:
    """Each has one replica, which is full of data that the other hosts lack."""
    names = [f"idle{number}" for number in range(options.vms)]
    (cluster.directory / "idle.raw").write_bytes(HALTING_SECTOR.ljust(1 << 20, b"\0"))
    cluster.ok("image", "add", "idle", str(cluster.directory / "idle.raw"))
    for name in names:
        cluster.ok("vm", "create", name, "--image", "idle", "--memory", "32M", "--node", "1", "--replicas", "1",
                   "--disk", f"{options.mebibytes + 1}M", "--wait")
        cluster.ok("vm", "stop", name, "--force", "--wait")
        with open(cluster[0].data / "disks" / cluster.ok("vm", "show", name)["disks"][0]["id"] / "data", "r+b") as file:
            os.pwrite(file.fileno(), os.urandom(options.mebibytes << 20), 1 << 20)
            os.fsync(file.fileno())
    return names


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Metric]:
    import lan  # available once with_qemu.py has set sys.path
    import switches
    from harness import eventually

    def count_in_sync() -> int:
        return sum(copy["state"] == "sync" for disk in cluster.ok("disk", "list")["disks"] for copy in disk["copies"])

    switches.enter()
    with contextlib.ExitStack() as cleanups:
        owner = types.SimpleNamespace(directory=cluster.directory, addCleanup=cleanups.callback)
        cluster.flags = ["--backend", "qemu", "--network", "off", "--disk", "20G", "--memory", "16G", "--vcpus", "99"]
        for number in 1, 2, 3:
            lan.add_node(owner, cluster, has_real_packets=True)
            switches.limit_speed(number, MEGABITS, QUEUE_MS)
        cluster.wait_ready().wait_voters().ok("node", "cordon", "3")
        _, guest = create(cluster, options, 2)
        eventually("the guest is replicated", lambda: count_in_sync() == 2)
        names = create_idle_vms(cluster, options)
        before = guest.ask("synced", 200)
        began, sent = time.monotonic(), lan.bytes_sent_to(2)
        during: list[float] = []
        cluster.ok("vm", "set", *names, "--replicas", "2")
        cluster.ok("vm", "start", *sorted(set(names) - set(names[::3])))
        while not during or count_in_sync() < 2 + 2 * len(names):
            during.append(guest.ask("synced", 20))
            time.sleep(0.5)
            if time.monotonic() > began + 120 + options.vms * options.mebibytes:
                raise Failed("the rebuilds do not end")
        megabits = (lan.bytes_sent_to(2) - sent) * 8 / 1e6 / (time.monotonic() - began)
        yield Metric("growth of the median synced write", "ms", (statistics.median(during) - before) / 1000,
                     before / 1000, "<= 100")
        yield Metric("use of the link", "Mbit/s", megabits, MEGABITS, ">= 0.7 x")
        yield Metric("dropped replicas", "", sum(node.log().count("is out of sync") for node in cluster), None,
                     "<= 0")
        yield Metric("false alarms about links", "", sum(
            len(re.findall("warning problem [^ ]*link", node.log())) for node in cluster), None, "<= 0")


def main() -> int:
    parser = parser_of(__doc__, "3 VMs of 8 MiB")
    parser.add_argument("--guest", required=True, type=absolute, help="the program guest_disk")
    parser.add_argument("--vms", type=int, default=30)
    parser.add_argument("--mebibytes", type=int, default=32, help="the data of each VM")
    options = parser.parse_args()
    if options.smoke:
        options.vms, options.mebibytes = 3, 8
    return run_with_qemu("rebuilds.py", options, measure) if os.geteuid() == 0 else 77


if __name__ == "__main__":
    sys.exit(main())
