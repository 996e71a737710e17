#!/usr/bin/env python3
"""Measures the host's cost of backing up an unchanged disk, and the effect of a backup on a guest that is writing.

    backups.py --bin BLIXARD --guest GUEST_DISK [--mebibytes N] [--rounds N] [--smoke] [--json FILE]

Uses one node and a directory as the backup target. The VM has a 2 GiB disk with N MiB of data that compresses to
half. After an initial backup, it measures backups of the unchanged disk: the CPU time of the node, its restic and
qemu-img processes and the VM's QEMU, and the peak memory of any restic or qemu-img. Before the next backup the guest
changes one block, so that the whole disk is packed and read. During the remaining backups the guest writes
continuously (guest_disk.cpp) and times its writes.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import re
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from compare import Report, eprint
from disks import MIB, START, Guest
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path

PROCESSOR_SECONDS, LONGEST_WRITE_MS, MEMORY_MB = 3.0, 50.0, 200.0
WRITTEN_MIB = 64  # the region of the disk that the guest writes


def processor_seconds(node: int, qemu: int) -> dict[str, float]:
    def of(pid: int, first: int) -> float:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[first:first + 2])) / os.sysconf("SC_CLK_TCK")

    return {"node": of(node, 11), "restic and qemu-img": of(node, 13), "QEMU": of(qemu, 11)}


def children_megabytes(pid: int) -> Iterator[float]:
    """Yields the peak memory of each running restic or qemu-img child."""
    for children in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # the process has exited
            for child in children.read_text().split():
                status = pathlib.Path(f"/proc/{child}/status").read_text()
                if found := re.search(r"^Name:\t(?:restic|qemu-img)$.*^VmHWM:\s*(\d+)", status, re.M | re.S):
                    yield int(found[1]) * 1024 / 1e6


def create(cluster: Cluster, options: argparse.Namespace) -> Guest:
    import writing_guest  # available once compare.py has set sys.path
    image, secrets, target = (cluster.directory / name for name in ("image", "secrets", "target"))
    with open(image, "wb") as file:
        file.seek(WRITTEN_MIB * MIB)
        for _ in range(options.mebibytes):
            file.write(os.urandom(MIB // 2).hex().encode())
        file.truncate(options.disk_mebibytes * MIB)
    cluster.ok("image", "add", "data", "--on-node", str(image), timeout=300)
    files = {"writer": START.encode(), "measure": pathlib.Path(options.guest).read_bytes()}
    vm = cluster.ok("vm", "create", "web", "--image", "data", *writing_guest.flags(cluster.directory, files))
    secrets.write_text("RESTIC_PASSWORD=of a benchmark\n")
    target.mkdir()
    at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
    cluster.ok("policy", "create", "nightly", "--vm", "web", "--at", at, "--zone", "UTC", "--test", "off",
               "--to", str(target), "--secrets", str(secrets))
    there = cluster[0].data / "vms" / str(vm["id"])
    guest = Guest("the VM", there / "console.log", lambda text: (there / "console.in").open("w").write(text) and None)
    guest.wait_for_output("^measures")
    return guest


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    guest = create(cluster, options)
    node, qemu = cluster[0].pid, cluster.ok("vm", "show", "web")["pid"]
    report: Report = {"mebibytes": options.mebibytes, "processor_s": [], "longest_ms": [], "idle_longest_ms": [],
                      "memory_mb": 0.0}

    def back_up(writes: bool) -> float:
        """Runs one backup. Returns the guest's longest write in ms if `writes`, otherwise the CPU seconds used."""
        before, longest = processor_seconds(node, qemu), 0.0
        with concurrent.futures.ThreadPoolExecutor() as beside:
            backup = beside.submit(cluster.ok, "backup", "run", "web")
            while not backup.done():
                report["memory_mb"] = max([report["memory_mb"], *children_megabytes(node)])
                if writes:
                    longest = max(longest, guest.ask("longest", 200) / 1000)
                else:
                    time.sleep(0.02)
            backup.result()
        used = {who: round(now - before[who], 2) for who, now in processor_seconds(node, qemu).items()}
        eprint(f"longest write: {longest:.0f} ms" if writes else f"CPU seconds: {used}")
        return longest if writes else sum(used.values())

    report["first_s"] = back_up(writes=False)
    report["processor_s"] = [back_up(writes=False) for _ in range(options.rounds)]
    guest.ask("synced", 1)
    report["changed_s"] = back_up(writes=False)
    for _ in range(options.rounds):
        report["idle_longest_ms"].append(guest.ask("longest", options.writes) / 1000)
        report["longest_ms"].append(back_up(writes=True))
    eprint(str(report))
    return report


def print_report(report: Report) -> None:
    print(f"unchanged disk with {report['mebibytes']} MiB: {statistics.median(report['processor_s']):.1f} s"
          f" of CPU (target: <= {PROCESSOR_SECONDS:g}); changed disk: {report['changed_s']:.1f} s;"
          f" the first backup: {report['first_s']:.1f} s")
    print(f"longest write of the guest: {statistics.median(report['longest_ms']):.0f} ms (target: <="
          f" {LONGEST_WRITE_MS:g}); without a backup: {statistics.median(report['idle_longest_ms']):.0f} ms")
    print(f"memory: {report['memory_mb']:.0f} MB (target: <= {MEMORY_MB:g})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 4 MiB", quick="one round")
    parser.add_argument("--guest", required=True, help="the program guest_disk")
    parser.add_argument("--mebibytes", type=int, default=540, help="amount of data on the disk")
    parser.add_argument("--disk-mebibytes", type=int, default=2048)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--writes", type=int, default=5000, help="writes to time without a backup, as the baseline")
    options = parser.parse_args(arguments)
    if options.quick or options.smoke:
        options.rounds = 1
    if options.smoke:
        options.mebibytes, options.disk_mebibytes, options.writes = 4, 128, 10
    return options


if __name__ == "__main__":
    sys.exit(run("backups.py", options_of(sys.argv[1:]), measure, print_report, nodes=1))
