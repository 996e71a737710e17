#!/usr/bin/env python3
"""How long `vm import` takes, next to `qemu-img convert` of the same file.

    imports.py --bin BLIXARD [--smoke] [--json FILE]

One node, without TLS. The disk has 128 MiB of data, which can be compressed to a half. It comes as a compressed vmdk,
as in an OVA, as a qcow2, and as a qcow2 of which seven eighths are empty. `qemu-img` makes a raw file of it and syncs
that, as the node does. Both take turns, and the figures are medians. Each turn has other data, since a node keeps a
file only once.

Exit codes: 0 it ran (met targets or not), 1 something failed, 77 there is no QEMU.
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
from with_qemu import PATIENCE, Figure, medians, run_with_qemu, seconds_of

if TYPE_CHECKING:
    from harness import Cluster

MIB = 1 << 20
OPTIONS = {"vmdk": ("-o", "subformat=streamOptimized"), "qcow2": ()}
DISKS = (("a compressed vmdk", "vmdk", 1), ("a qcow2", "qcow2", 1), ("a qcow2 that is mostly empty", "qcow2", 8))


def make_disk(path: pathlib.Path, mebibytes: int, times_larger: int) -> None:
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
    ours = seconds_of(lambda: cluster.ok("vm", "import", str(source), "--memory", "64M", timeout=PATIENCE))
    cluster.ok("vm", "delete", "source", "--now")
    return ours, theirs


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    cluster.add()
    cluster.wait_ready()
    for what, kind, times_larger in DISKS:
        turns = []
        for _ in range(1 if options.smoke else 3):
            make_disk(cluster.directory / "disk.raw", 1 if options.smoke else 128, times_larger)
            turns.append(turn_of(cluster, kind))
        ours, theirs = medians(turns)
        yield Figure(f"{what}, beside qemu-img", "s", ours, theirs, None)


if __name__ == "__main__":
    sys.exit(run_with_qemu("imports.py", parser_of(__doc__, "once, 1 MiB").parse_args(), measure))
