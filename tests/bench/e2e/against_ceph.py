#!/usr/bin/env python3
"""Compares a disk with three replicas on Blixard, Ceph RBD and GlusterFS.

    against_ceph.py --bin BLIXARD --guest BARE_GUEST [--rounds N] [--quick] [--smoke] [--json FILE]

Each system has a QEMU with the same machine and the same guest (bare_guest.cpp), whose disk is filled twice beforehand.
Requests of 4 KiB are scattered, and those of 1 MiB sequential. Within a round, the systems take turns at each work, in
rotating order. A ratio is the median of the rounds' ratios. CPU time is that of all processes of a system, QEMU too.

All systems share the drive and the cores. Blixard and Ceph encrypt with AES-128-GCM, and GlusterFS does not. Ceph
acknowledges a write when it is durable, and the others when it is in all files, so a run of writes ends with a flush
that counts in its time. No system reads data from a cache: BlueStore's is off for data, and QEMU's for RBD.

A second VM has two replicas, to show what the third costs the relay's thread.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 without root or the other systems
(`scripts/deps storage`). It needs 10 GB in --dir, which must be on a real drive.
"""
from __future__ import annotations

import argparse
import pathlib
import re
import shutil
import statistics
import sys
import time
from collections.abc import Iterator

import storage_peers
from bare_guest import (Guest, Mode, Result, Vm, Work, boot_image, guest_parser, rate_row, run_isolated, start_cluster,
                        take_turns, text_of)
from compare import Report, eprint

OURS, CEPH, GLUSTER, TWO_REPLICAS = "Blixard", "Ceph", "GlusterFS", "two replicas"
LARGE_WRITES = "1 MiB writes, 8 in flight"
WORKS = {
    **{f"4 KiB reads, {n} in flight": Work(n, 4, 0, Mode.SCATTERED) for n in (1, 16, 128)},
    **{f"4 KiB writes, {n} in flight": Work(n, 4, 100, Mode.SCATTERED) for n in (1, 16, 128)},
    "70 % reads, 32 in flight": Work(32, 4, 30, Mode.SCATTERED),
    "synced writes, 1 writer": Work(1, 4, 100, Mode.OWN_FLUSHES),
    "synced, 16 share flushes": Work(16, 4, 100, Mode.SHARED_FLUSHES),
    "synced, 16 with own flushes": Work(16, 4, 100, Mode.OWN_FLUSHES),
    "1 MiB reads, 8 in flight": Work(8, 1024, 0, Mode.SEQUENTIAL),
    LARGE_WRITES: Work(8, 1024, 100, Mode.SEQUENTIAL),
}
TARGETS = {**{(what, CEPH): 2.0 for what in WORKS}, (LARGE_WRITES, CEPH): 2.2, (LARGE_WRITES, GLUSTER): 1.2}
RELAY_TARGET = 0.85
BUFFER_SECONDS = 6  # Blixard keeps unused buffers for less than this


def memory_mib(guest: Guest) -> float:
    return sum(int(kib) for pid in guest.servers
               for kib in re.findall(r"^Pss: +(\d+)", text_of(f"/proc/{pid}/smaps_rollup"), re.M)) / 1024


def relay_row(two: list[Result], three: list[Result]) -> Report:
    ratio = statistics.median(a.relay_us / b.relay_us for a, b in zip(two, three))
    return {"metric": "relay thread's CPU time per MiB, two replicas / three", "unit": "us",
            "ours": statistics.median(r.relay_us for r in two),
            "ordinary": statistics.median(r.relay_us for r in three),
            "ratio": ratio, "target": f">= {RELAY_TARGET} x", "met": ratio >= RELAY_TARGET}


def memory_rows(guests: dict[str, Guest]) -> Iterator[Report]:
    for peer in (CEPH, GLUSTER):
        ours, theirs = memory_mib(guests[OURS]), memory_mib(guests[peer])
        yield {"metric": f"the servers' memory afterwards / {peer}", "unit": "MiB", "ours": ours, "ordinary": theirs,
               "ratio": ours / theirs}


def measure(options: argparse.Namespace, directory: pathlib.Path) -> list[Report]:
    mebibytes, ms = (16, 20) if options.smoke else (384, 500)
    storage_peers.hide_gluster_directories(directory / "gluster")
    cluster = start_cluster(options, directory / "blixard", 3, options.bin)
    three, two = Vm(cluster, 3, mebibytes), Vm(cluster, 2, mebibytes)
    image, machine = boot_image(options, directory), storage_peers.machine_of(three.qemu)
    ceph = storage_peers.Ceph(directory / "ceph", mebibytes)
    guests = {OURS: three, CEPH: ceph.guest(image, machine),
              GLUSTER: storage_peers.gluster_guest(directory / "gluster", mebibytes, image, machine)}
    for guest in (*guests.values(), two):
        guest.fill()
    eprint("the disks are filled")
    results = take_turns(guests, WORKS, options.rounds, ms)
    relays = take_turns({OURS: three, TWO_REPLICAS: two}, {LARGE_WRITES: WORKS[LARGE_WRITES]}, options.rounds, ms)
    for system in (three, two, ceph):
        system.check_replicas()
    time.sleep(0 if options.smoke else BUFFER_SECONDS)
    return [*(rate_row(f"{what} / {peer}", results[what][OURS], results[what][peer], TARGETS.get((what, peer)))
              for peer in (CEPH, GLUSTER) for what in WORKS),
            *memory_rows(guests), relay_row(relays[LARGE_WRITES][TWO_REPLICAS], relays[LARGE_WRITES][OURS])]


def main() -> int:
    options = guest_parser(__doc__).parse_args()
    if missing := [program for program in storage_peers.PROGRAMS if not shutil.which(program)]:
        eprint(f"against_ceph: {', '.join(missing)} not installed; run `scripts/deps storage`")
        return 77
    return run_isolated("against_ceph", options, measure)


if __name__ == "__main__":
    sys.exit(main())
