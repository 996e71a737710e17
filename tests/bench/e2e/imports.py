#!/usr/bin/env python3
"""Measures `vm import`, compared with `qemu-img convert` of the same file.

    imports.py --bin BLIXARD [--smoke] [--json FILE]

Uses one node without TLS. The disk has 128 MiB of data that compresses to half. It is imported as a compressed vmdk
(as in an OVA), as a qcow2, and as a qcow2 that is seven eighths empty. `qemu-img` converts it to a raw file and
syncs it, as the node does. The two alternate, and the results are medians. Each round uses new data, because a node
stores identical files only once. The last result compares the node's CPU time for the same data on a disk of 1 GiB and
on one of 16 GiB.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if QEMU is missing.
"""
from __future__ import annotations

import argparse
import os
import pathlib
import subprocess
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

from on_cluster import parser_of
from with_qemu import TIMEOUT, Metric, medians, run_with_qemu, seconds_of

if TYPE_CHECKING:
    from harness import Cluster

MIB = 1 << 20
OPTIONS = {"vmdk": ("-o", "subformat=streamOptimized"), "qcow2": ()}
DISKS = (("a compressed vmdk", "vmdk", 1), ("a qcow2", "qcow2", 1), ("a qcow2 that is mostly empty", "qcow2", 8))


def make_disk(path: pathlib.Path, mebibytes: int, times_larger: int = 1) -> None:
    import counting_disk
    with path.open("wb") as file:
        file.write(counting_disk.image())
        for _ in range(mebibytes * MIB // 4096):
            file.write(os.urandom(2048) + bytes(2048))
        file.truncate(times_larger * file.tell())


def convert(*words: str | pathlib.Path) -> None:
    subprocess.run(["qemu-img", "convert", *words], check=True)


def turn_of(cluster: Cluster, kind: str) -> tuple[float, float]:
    source, plain = cluster.directory / f"source.{kind}", cluster.directory / "plain.raw"
    convert("-t", "writeback", "-f", "raw", "-O", kind, *OPTIONS[kind], cluster.directory / "disk.raw", source)
    theirs = seconds_of(convert, "-t", "writeback", "-f", kind, "-O", "raw", source, plain)
    plain.unlink()
    ours = seconds_of(lambda: cluster.ok("vm", "import", str(source), "--memory", "64M", timeout=TIMEOUT))
    cluster.ok("vm", "delete", "source", "--now")
    return ours, theirs


def cpu_seconds_of_import(cluster: Cluster, mebibytes: int, size: int) -> float:
    def used() -> float:
        fields = pathlib.Path(f"/proc/{cluster[0].pid}/stat").read_text().rsplit(")", 1)[1].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")  # with that of qemu-img

    make_disk(cluster.directory / "disk.raw", mebibytes)
    os.truncate(cluster.directory / "disk.raw", size)
    before = used()
    turn_of(cluster, "qcow2")
    return used() - before


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Metric]:
    cluster.add()
    cluster.wait_ready()
    for what, kind, times_larger in DISKS:
        turns = []
        for _ in range(1 if options.smoke else 3):
            make_disk(cluster.directory / "disk.raw", 1 if options.smoke else 128, times_larger)
            turns.append(turn_of(cluster, kind))
        ours, theirs = medians(turns)
        yield Metric(f"{what}, vs. qemu-img", "s", ours, theirs, None)
    small, large = medians([cpu_seconds_of_import(cluster, 1 if options.smoke else 128, size * MIB)
                            for size in (1024, 16_384)] for _ in range(1 if options.smoke else 5))
    yield Metric("CPU time for the same data on 1 GiB and 16 GiB, the larger vs. the smaller", "s",
                 max(small, large), min(small, large), "<= 1.2 x")


if __name__ == "__main__":
    sys.exit(run_with_qemu("imports.py", parser_of(__doc__, "once, 1 MiB").parse_args(), measure))
