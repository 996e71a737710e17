#!/usr/bin/env python3
"""How fast images travel between nodes, and how soon a VM starts that begins as one.

    images.py --bin BLIXARD [--mebibytes N] [--rounds N] [--smoke] [--json FILE]

Two nodes. An image that comes to one is fetched by the other: from the first byte there until the file has its name.
In turns with that one TCP connection carries the same bytes from a file to a file that is synced then. Meanwhile the
leader's heartbeats are looked at, as large_snapshot.py does. After that VMs of an image of 1 GiB, of which so much is
used, are created where it is: until their QEMU runs.

Exit codes: 0 it ran (met targets or not), 1 something failed.
"""
from __future__ import annotations

import argparse
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from compare import Failed, Report, say
from large_snapshot import GAP_P999_MS, gaps, p999
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster, Node  # when it runs, only compare.py knows where that is

FETCH_RATIO, START_SECONDS, CLONED_START_SECONDS = 0.8, 1.0, 0.1
MIB = 1 << 20


def wait_for(what: str, there: Callable[[], bool], seconds: float = 300) -> float:
    """The time at which it was seen."""
    until = time.monotonic() + seconds
    while not there():
        if time.monotonic() > until:
            raise Failed(f"{what}: not within {seconds:.0f} s")
        time.sleep(0.002)
    return time.monotonic()


def make_file(path: pathlib.Path, used: int, size: int) -> None:
    with open(path, "wb") as file:
        for _ in range(used // MIB):
            file.write(os.urandom(MIB))
        file.truncate(size)


def fetch(node: Node, other: Node, name: str, path: pathlib.Path) -> float:
    """Seconds from the first byte until the other one has it."""
    images = other.data / "images"

    def whole() -> set[pathlib.Path]:
        return set(images.glob("[0-9a-f]*")) - set(images.glob("fetch-*"))

    had = whole()
    node.ok("image", "add", name, "--on-node", str(path), timeout=300)
    begun = wait_for("the fetch", lambda: any(images.glob("fetch-*")) or whole() > had)
    return wait_for("the image", lambda: whole() > had) - begun


def carry(path: pathlib.Path, to: pathlib.Path) -> float:
    """The same over a TCP connection."""
    listener = socket.create_server(("127.0.0.1", 0))

    def send() -> None:
        connection, _ = listener.accept()
        with connection, open(path, "rb") as file:
            connection.sendfile(file)

    sender = threading.Thread(target=send)
    began = time.monotonic()
    sender.start()
    buffer = memoryview(bytearray(MIB))
    with socket.create_connection(listener.getsockname()) as connection, open(to, "wb", buffering=0) as file:
        while n := connection.recv_into(buffer):
            file.write(buffer[:n])
        os.fsync(file.fileno())
    seconds = time.monotonic() - began
    sender.join()
    listener.close()
    to.unlink()
    return seconds


def can_clone(folder: pathlib.Path) -> bool:
    probe = folder / "probe"
    probe.write_bytes(b"x" * 4096)
    done = subprocess.run(["cp", "--reflink=always", probe, folder / "clone"], capture_output=True, check=False)
    return done.returncode == 0


def start_vm(node: Node, name: str) -> float:
    """Seconds from the command until its QEMU runs, by what its guard says."""
    began = time.monotonic()
    vm = node.ok("vm", "create", name, "--image", "disk", "--node", str(node.number), "--copies", "1",
                 "--memory", "64M")
    state = node.data / "vms" / str(vm["id"]) / "state.json"
    seconds = wait_for("QEMU", lambda: state.exists() and '"phase":"running"' in state.read_text()) - began
    node.ok("vm", "delete", name, "--force", "--now")
    return seconds


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    node, other = cluster[0], cluster[1]
    file, used = node.data.parent / "image", options.mebibytes * MIB
    fetched, carried = [], []
    follower = cluster.followers()[0]
    heard: dict[float, float] = {}  # as gaps(), while images were fetched
    for number in range(options.rounds):
        make_file(file, used, used)
        carried.append(carry(file, node.data.parent / "copy"))
        before = gaps(follower)
        fetched.append(fetch(node, other, f"image{number}", file))
        for bound, count in gaps(follower).items():
            heard[bound] = heard.get(bound, 0) + count - before.get(bound, 0)
        say(f"{options.mebibytes} MiB: fetched in {fetched[-1]:.2f} s, carried in {carried[-1]:.2f} s")
        node.ok("image", "delete", f"image{number}")
    make_file(file, used, max(used, options.disk_mebibytes * MIB))
    node.ok("image", "add", "disk", "--on-node", str(file), timeout=300)
    starts = [start_vm(node, f"vm{i}") for i in range(options.rounds)]
    cloned = can_clone(node.data)
    return {"mebibytes": options.mebibytes, "fetch_s": fetched, "tcp_s": carried, "start_s": starts, "cloned": cloned,
            "gap_ms": p999({}, heard)[0],
            "fetch_ratio": statistics.median(c / f for c, f in zip(carried, fetched))}


def start_seconds(report: Report) -> float:
    """That are wanted, where files were cloned or not."""
    return CLONED_START_SECONDS if report["cloned"] else START_SECONDS


def print_report(report: Report) -> None:
    print(f"image of {report['mebibytes']} MiB fetched: {report['fetch_ratio']:.2f} of what one TCP connection carries"
          f" (wanted: >= {FETCH_RATIO:g})")
    print(f"heartbeat gap p99.9 meanwhile: <= {report['gap_ms']:.0f} ms (wanted: <= {GAP_P999_MS:g})")
    print(f"vm create to QEMU: {statistics.median(report['start_s']):.2f} s{', cloned' if report['cloned'] else ''}"
          f" (wanted: <= {start_seconds(report):g} s)")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 8 MiB", quick="three rounds")
    parser.add_argument("--mebibytes", type=int, default=300, help="of data")
    parser.add_argument("--disk-mebibytes", type=int, default=1024)
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args(arguments)
    if options.quick:
        options.rounds = 3
    if options.smoke:
        options.mebibytes, options.disk_mebibytes, options.rounds = 8, 16, 1
    return options


if __name__ == "__main__":
    sys.exit(run("images.py", options_of(sys.argv[1:]), measure, print_report, nodes=2))
