#!/usr/bin/env python3
"""Measures a guest's disk with one and two replicas, compared with the same QEMU without Blixard.

    disks.py --bin BLIXARD --guest GUEST_DISK --floor PUT_FLOOR [--rounds N] [--quick] [--smoke] [--json FILE]

Three guests run guest_disk.cpp: a VM with one replica, a VM with two, and a plain QEMU that this program starts with
the first VM's flags. They are measured one at a time, in a different order in each round. Each round also measures
the host: a synced 4 KiB write, a loopback round trip (floor.cpp), and writing two files in parallel, because both
replicas are on one disk here. Each result is the median of the rounds' ratios.

The memory of the second VM's guard is compared before and after the guest reads its disk sequentially.

Finally, snapshots are taken of the second VM while it writes. Its longest write shows how long a snapshot stalls it.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from compare import LIMIT, Failed, Report, eprint
from forwarding import ping
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path

MIB = 1 << 20
BOOT_SECONDS = 120
ONE_REPLICA, READS, SEQUENTIAL = 0.95, 0.7, 0.8  # minimum speeds relative to the baseline
GUARD_GROWTH = 1.2  # of its memory by large reads
BUFFER_SECONDS = 6  # the relay keeps unused buffers for less than this
START = "clear >/dev/null; exec /measure /dev/vda\n"


class Guest:
    """A guest that runs guest_disk.cpp. `send` writes to its console, and its output appears in the file `log`."""

    def __init__(self, name: str, log: pathlib.Path, send: Callable[[str], None]) -> None:
        self.name, self.log, self.send, self.offset = name, log, send, 0

    def wait_for_output(self, pattern: str) -> re.Match[str]:
        until = time.monotonic() + BOOT_SECONDS
        while time.monotonic() < until:
            text = self.log.read_text(errors="replace") if self.log.exists() else ""
            if found := re.compile(pattern, re.M).search(text, self.offset):
                self.offset = found.end()
                return found
            time.sleep(0.02)
        raise Failed(f"{self.name} did not print {pattern}: {text[-500:]!r}")

    def ask(self, what: str, count: int) -> float:
        """Runs a command of guest_disk.cpp. Returns the microseconds per request."""
        self.send(f"{what} {count}\n")
        took = int(self.wait_for_output(r"^took (-?\d+)\r?\n")[1])
        if took <= 0:
            raise Failed(f"{self.name}: {what} failed")
        return took / 1000


def plain_qemu(spec: pathlib.Path, directory: pathlib.Path, disk: pathlib.Path) -> tuple[subprocess.Popen[str], Guest]:
    """Starts QEMU with the arguments of a single-replica VM, but with another disk file and without a guard."""
    program, *argv = json.loads(spec.read_text())["argv"]
    kept = [program]
    for flag, value in zip(argv, [*argv[1:], "-"]):
        if flag.startswith("-") and not re.search("fd=|=(guard|qmp|agent)|net", value):
            kept += [flag] if value.startswith("-") else [flag, re.sub(r"/dev/fdset/\d+", str(disk), value)]
    directory.mkdir()
    with open(directory / "console", "wb") as log:
        qemu = subprocess.Popen(kept, cwd=directory, stdin=subprocess.PIPE, stdout=log, text=True)

    def send(text: str) -> None:
        assert qemu.stdin, "a pipe"
        qemu.stdin.write(text)
        qemu.stdin.flush()

    return qemu, Guest("plain QEMU", directory / "console", send)


def synced_write_us(path: pathlib.Path, count: int) -> float:
    took = []
    with open(path, "r+b", buffering=0) as file:
        for i in range(count):
            began = time.perf_counter()
            os.pwrite(file.fileno(), b"y" * 4096, i * 7919 % 16384 * 4096)
            os.fdatasync(file.fileno())
            took.append(time.perf_counter() - began)
    return statistics.median(took) * 1e6


def two_files_us(paths: Sequence[pathlib.Path], mebibytes: int) -> float:
    """Writes both files in parallel. Returns the microseconds per MiB."""
    def fill(path: pathlib.Path) -> None:
        with open(path, "r+b", buffering=0) as file:
            for _ in range(mebibytes):
                file.write(b"y" * MIB)
            os.fdatasync(file.fileno())

    writers = [threading.Thread(target=fill, args=(path,)) for path in paths]
    began = time.perf_counter()
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    return (time.perf_counter() - began) / mebibytes * 1e6


def create(cluster: Cluster, options: argparse.Namespace, replicas: int) -> tuple[pathlib.Path, Guest]:
    """Creates a VM on the first node. Returns its directory on that node, and its guest."""
    import writing_guest  # available once compare.py has set sys.path
    directory = cluster.directory / f"guest{replicas}"
    directory.mkdir()
    files = {"writer": START.encode(), "measure": pathlib.Path(options.guest).read_bytes()}
    vm = cluster.ok("vm", "create", f"replicas{replicas}", "--node", "1", "--disk", "128M", "--replicas", str(replicas),
                    *writing_guest.flags(directory, files))
    there = cluster[0].data / "vms" / str(vm["id"])
    guest = Guest(f"a VM with {replicas} replicas", there / "console.log",
                  lambda text: (there / "console.in").open("w").write(text) and None)
    guest.wait_for_output("^measures")
    return there, guest


def turn_of(guests: dict[str, Guest], options: argparse.Namespace, files: Sequence[pathlib.Path],
            number: int) -> Report:
    turn: Report = {"sync_us": synced_write_us(files[0], options.synced), "round_trip_us": ping(options.floor, 1)}
    order = list(guests)[number % 3:] + list(guests)[:number % 3]
    for what, count in (("synced", options.synced), ("read", options.reads), ("fill", options.mebibytes)):
        for name in order:
            turn[f"{what}_{name}_us"] = guests[name].ask(what, count)
    turn["two_files_us"] = two_files_us(files, options.mebibytes)
    eprint(", ".join(f"{name.removesuffix('_us').replace('_', ' ')} {value:.0f} us" for name, value in turn.items()))
    return turn


def longest_us(cluster: Cluster, guest: Guest, writes: int, snapshot: str = "") -> float:
    """Returns the guest's longest synced write. If `snapshot` is set, takes a snapshot with that name meanwhile."""
    took: list[float] = []
    writer = threading.Thread(target=lambda: took.append(guest.ask("longest", writes)))
    writer.start()
    if snapshot:
        cluster.ok("snapshot", "create", "replicas2", snapshot, timeout=60)
    writer.join()
    if not took:
        raise Failed("the guest did not write")
    return took[0]


def guard_kib(directory: pathlib.Path, wait: float) -> int:
    """Waits, and returns the anonymous memory of the guard of the VM in `directory`."""
    time.sleep(wait)
    pid = json.loads((directory / "state.json").read_text())["guard_pid"]
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0])


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    directory = cluster.directory
    files = [directory / "file1", directory / "file2"]
    for file in files:
        file.write_bytes(b"x" * 64 * MIB)
    spec, one = create(cluster, options, 1)
    there, two = create(cluster, options, 2)
    disk = directory / "plain.raw"
    with open(disk, "wb") as made:
        made.truncate(128 * MIB)
    qemu, plain = plain_qemu(spec / "spec.json", directory / "plain", disk)
    try:
        plain.wait_for_output("^measures")
        memory = [guard_kib(there, options.settle)]
        two.ask("scan", options.mebibytes)
        memory.append(guard_kib(there, options.settle))
        guests = {"plain": plain, "one": one, "two": two}
        turns = [turn_of(guests, options, files, number) for number in range(options.rounds)]
        longest = [(longest_us(cluster, two, options.beside, f"s{number}"), longest_us(cluster, two, options.beside))
                   for number in range(options.rounds)]
    finally:
        qemu.kill()
        qemu.wait()
    return {"turns": turns, "results": list(summary_of(turns)), "longest_us": longest, "guard_kib": memory}


def summary_of(turns: list[Report]) -> Iterator[tuple[str, float, float, float, str]]:
    """Yields (name, Blixard's microseconds, the baseline's, Blixard's relative speed, target) for each result."""
    def metric(what: str, ours: str, theirs: Callable[[Report], float],
               least: float | None) -> tuple[str, float, float, float, str]:
        return (what, statistics.median(t[ours] for t in turns), statistics.median(map(theirs, turns)),
                statistics.median(theirs(t) / t[ours] for t in turns), LIMIT if least is None else f">= {least:g} x")

    def plain(what: str) -> Callable[[Report], float]:
        return lambda turn: turn[f"{what}_plain_us"]

    for what, name in (("read of 4 KiB", "read"), ("synced write of 4 KiB", "synced"), ("write of 1 MiB", "fill")):
        yield metric(f"one replica: {what}", f"{name}_one_us", plain(name), ONE_REPLICA)
    yield metric("two replicas: read of 4 KiB", "read_two_us", plain("read"), READS)
    yield metric("two replicas: synced write of 4 KiB, vs. both syncs and 2 round trips", "synced_two_us",
                 lambda t: t["synced_plain_us"] + t["sync_us"] + 2 * t["round_trip_us"], None)
    yield metric("two replicas: write of 1 MiB, vs. writing two files", "fill_two_us",
                 lambda t: max(t["two_files_us"], t["fill_plain_us"]), SEQUENTIAL)


def print_report(report: Report) -> None:
    for what, ours, theirs, ratio, wanted in report["results"]:
        print(f"{what}: {ours:.0f} us, {ratio:.2f} of {theirs:.0f} us (target: {wanted})")
    beside, alone = (statistics.median(us) / 1000 for us in zip(*report["longest_us"]))
    print(f"two replicas: longest synced write during a snapshot: {beside:.1f} ms, without one {alone:.1f} ms")
    before, after = report["guard_kib"]
    print(f"two replicas: the guard's memory after large reads: {after} KiB, {after / before:.2f} of {before} KiB"
          f" (target: <= {GUARD_GROWTH})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one short round", quick="three rounds")
    parser.add_argument("--guest", required=True, help="the program guest_disk")
    parser.add_argument("--floor", required=True, help="the program put_floor")
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args(arguments)
    options.synced, options.reads, options.mebibytes, options.beside = 300, 3000, 64, 3000
    options.settle = 0 if options.smoke else BUFFER_SECONDS
    if options.quick:
        options.rounds = 3
    if options.smoke:
        options.rounds, options.synced, options.reads, options.mebibytes, options.beside = 1, 5, 20, 2, 5
    return options


if __name__ == "__main__":
    sys.exit(run("disks.py", options_of(sys.argv[1:]), measure, print_report, nodes=2))
