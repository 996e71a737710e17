#!/usr/bin/env python3
"""What a guest pays for a disk that is on one or two nodes, next to the same QEMU without us.

    disks.py --bin BLIXARD --guest GUEST_DISK --floor PUT_FLOOR [--rounds N] [--quick] [--smoke] [--json FILE]

Three guests run guest_disk.cpp: a VM with one copy of its disk, one with two, and one of a QEMU with the flags of
the first that this program has started itself. They are asked in turns, in another order each time, while the others
wait. In the same turn the host says what it can do: a write of 4 KiB with its sync, a round trip on loopback
(floor.cpp), and two files written at a time, since here both copies lie on one disk.

A ratio is that of one turn; reported is the median over the turns. At the end snapshots are taken of the second VM
while it writes: its longest write tells how long it stands still.

Exit codes: 0 it ran (met targets or not), 1 something failed.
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

from compare import Failed, Report, say
from forwarding import ping
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster  # when it runs, only compare.py knows where that is

MIB = 1 << 20
BOOT_SECONDS = 120
ONE_COPY, READS, SEQUENTIAL = 0.95, 0.9, 0.8  # of what it is compared with, at least
START = "clear >/dev/null; exec /measure /dev/vda\n"


class Guest:
    """Answers on its console, which is a log, and hears what is written to `say`."""

    def __init__(self, name: str, log: pathlib.Path, hears: Callable[[str], None]) -> None:
        self.name, self.log, self.hears, self.heard = name, log, hears, 0

    def await_word(self, pattern: str) -> re.Match[str]:
        until = time.monotonic() + BOOT_SECONDS
        while time.monotonic() < until:
            text = self.log.read_text(errors="replace") if self.log.exists() else ""
            if found := re.compile(pattern, re.M).search(text, self.heard):
                self.heard = found.end()
                return found
            time.sleep(0.02)
        raise Failed(f"{self.name} does not say {pattern}: {text[-500:]!r}")

    def ask(self, what: str, count: int) -> float:
        """Microseconds for one request."""
        self.hears(f"{what} {count}\n")
        took = int(self.await_word(r"^took (-?\d+)\r?\n")[1])
        if took <= 0:
            raise Failed(f"{self.name}: {what} did not work")
        return took / 1000


def plain_qemu(spec: pathlib.Path, folder: pathlib.Path, disk: pathlib.Path) -> tuple[subprocess.Popen[str], Guest]:
    """The QEMU of a VM with one copy, on another file and without its guard."""
    program, *argv = json.loads(spec.read_text())["argv"]
    kept = [program]
    for flag, value in zip(argv, [*argv[1:], "-"]):
        if flag.startswith("-") and not re.search("guard|net", value):
            kept += [flag] if value.startswith("-") else [flag, re.sub("filename=.*/data", f"filename={disk}", value)]
    folder.mkdir()
    with open(folder / "console", "wb") as log:
        qemu = subprocess.Popen(kept, cwd=folder, stdin=subprocess.PIPE, stdout=log, text=True)

    def hears(text: str) -> None:
        assert qemu.stdin, "a pipe"
        qemu.stdin.write(text)
        qemu.stdin.flush()

    return qemu, Guest("QEMU alone", folder / "console", hears)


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
    """For one MiB in both of them."""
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


def create(cluster: Cluster, options: argparse.Namespace, copies: int) -> tuple[pathlib.Path, Guest]:
    """A VM on the first node; its folder there."""
    import writing_guest  # where the cluster's library is
    folder = cluster.directory / f"guest{copies}"
    folder.mkdir()
    files = {"writer": START.encode(), "measure": pathlib.Path(options.guest).read_bytes()}
    vm = cluster.ok("vm", "create", f"copies{copies}", "--node", "1", "--disk", "128M", "--copies", str(copies),
                    *writing_guest.flags(folder, files))
    there = cluster[0].data / "vms" / str(vm["id"])
    guest = Guest(f"a VM with {copies} copies", there / "console.log",
                  lambda text: (there / "console.in").open("w").write(text) and None)
    guest.await_word("^measures")
    return there, guest


def turn_of(guests: dict[str, Guest], options: argparse.Namespace, files: Sequence[pathlib.Path],
            number: int) -> Report:
    turn: Report = {"sync_us": synced_write_us(files[0], options.synced), "round_trip_us": ping(options.floor, 1)}
    order = list(guests)[number % 3:] + list(guests)[:number % 3]
    for what, count in (("synced", options.synced), ("read", options.reads), ("fill", options.mebibytes)):
        for name in order:
            turn[f"{what}_{name}_us"] = guests[name].ask(what, count)
    turn["two_files_us"] = two_files_us(files, options.mebibytes)
    say(", ".join(f"{name.removesuffix('_us').replace('_', ' ')} {value:.0f} us" for name, value in turn.items()))
    return turn


def longest_us(cluster: Cluster, guest: Guest, writes: int, snapshot: str = "") -> float:
    """Of the guest's synced writes; while a snapshot of it is taken, if that has a name."""
    took: list[float] = []
    writer = threading.Thread(target=lambda: took.append(guest.ask("longest", writes)))
    writer.start()
    if snapshot:
        cluster.ok("snapshot", "create", "copies2", snapshot, timeout=60)
    writer.join()
    if not took:
        raise Failed("the guest did not write")
    return took[0]


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    folder = cluster.directory
    files = [folder / "file1", folder / "file2"]
    for file in files:
        file.write_bytes(b"x" * 64 * MIB)
    spec, one = create(cluster, options, 1)
    _, two = create(cluster, options, 2)
    disk = folder / "plain.raw"
    with open(disk, "wb") as made:
        made.truncate(128 * MIB)
    qemu, plain = plain_qemu(spec / "spec.json", folder / "plain", disk)
    try:
        plain.await_word("^measures")
        guests = {"plain": plain, "one": one, "two": two}
        turns = [turn_of(guests, options, files, number) for number in range(options.rounds)]
        longest = [(longest_us(cluster, two, options.beside, f"s{number}"), longest_us(cluster, two, options.beside))
                   for number in range(options.rounds)]
    finally:
        qemu.kill()
        qemu.wait()
    return {"turns": turns, "figures": list(figures_of(turns)), "longest_us": longest}


def figures_of(turns: list[Report]) -> Iterator[tuple[str, float, float, float, str]]:
    """What, microseconds of ours and of what it is compared with, how many times faster ours is, what is wanted
    of that."""
    def figure(what: str, ours: str, theirs: Callable[[Report], float],
               least: float) -> tuple[str, float, float, float, str]:
        return (what, statistics.median(t[ours] for t in turns), statistics.median(map(theirs, turns)),
                statistics.median(theirs(t) / t[ours] for t in turns), f">= {least:g}")

    def plain(what: str) -> Callable[[Report], float]:
        return lambda turn: turn[f"{what}_plain_us"]

    for what, name in (("read of 4 KiB", "read"), ("synced write of 4 KiB", "synced"), ("write of 1 MiB", "fill")):
        yield figure(f"one copy: {what}", f"{name}_one_us", plain(name), ONE_COPY)
    yield figure("two copies: read of 4 KiB", "read_two_us", plain("read"), READS)
    yield figure("two copies: synced write of 4 KiB, to both syncs and 2 round trips", "synced_two_us",
                 lambda t: t["synced_plain_us"] + t["sync_us"] + 2 * t["round_trip_us"], 1)
    yield figure("two copies: write of 1 MiB, to what the disk carries", "fill_two_us",
                 lambda t: max(t["two_files_us"], t["fill_plain_us"]), SEQUENTIAL)


def print_report(report: Report) -> None:
    for what, ours, theirs, ratio, wanted in report["figures"]:
        print(f"{what}: {ours:.0f} us, {ratio:.2f} of {theirs:.0f} us (wanted: {wanted})")
    beside, alone = (statistics.median(us) / 1000 for us in zip(*report["longest_us"]))
    print(f"two copies: longest synced write while a snapshot is taken: {beside:.1f} ms, without one {alone:.1f} ms")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round of little", quick="three rounds")
    parser.add_argument("--guest", required=True, help="the program guest_disk")
    parser.add_argument("--floor", required=True, help="the program put_floor")
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args(arguments)
    options.synced, options.reads, options.mebibytes, options.beside = 300, 3000, 64, 3000
    if options.quick:
        options.rounds = 3
    if options.smoke:
        options.rounds, options.synced, options.reads, options.mebibytes, options.beside = 1, 5, 20, 2, 5
    return options


if __name__ == "__main__":
    sys.exit(run("disks.py", options_of(sys.argv[1:]), measure, print_report, nodes=2))
