#!/usr/bin/env python3
"""Measures how fast a node fetches an image from another node, and how fast a VM starts from an image.

    images.py --bin BLIXARD [--mebibytes N] [--rounds N] [--smoke] [--json FILE]

Uses two nodes. An image is added to one and fetched by the other; the time runs from the first byte until the file
has its final name. The baseline, measured in the same round, is the slower of hashing the file, and of sending it over
one TCP connection and syncing it.
Heartbeat gaps are recorded during the fetches, as in large_snapshot.py. Then VMs are created from a 1 GiB image
with N MiB of data, on a node that has the image, and timed until their QEMU runs. Finally one such VM gets a
replica on the other node, and one on a third node that lacks the image; its guard's bytes sent and read are counted.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import hashlib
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

from compare import Failed, Report, eprint
from large_snapshot import GAP_P999_MS, gaps, p999
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

FETCH_RATIO, START_SECONDS, CLONED_START_SECONDS = 0.9, 1.0, 0.1
SENT_SHARE, READ_SHARE = 0.05, 1.1  # of the image's data, for a new replica
MIB = 1 << 20


def wait_for(what: str, there: Callable[[], bool], seconds: float = 300) -> float:
    """Polls the condition, and returns the time at which it became true."""
    until = time.monotonic() + seconds
    while not there():
        if time.monotonic() > until:
            raise Failed(f"{what}: not within {seconds:.0f} s")
        time.sleep(0.002)
    return time.monotonic()


def make_file(path: pathlib.Path, used: int, size: int) -> None:
    import counting_disk  # available once compare.py has set sys.path
    with open(path, "wb") as file:
        for _ in range(used // MIB):
            file.write(os.urandom(MIB))
        file.seek(0)
        file.write(counting_disk.image())  # so that it boots
        file.truncate(size)


def fetch(node: Node, other: Node, name: str, path: pathlib.Path) -> float:
    """Adds the image. Returns the seconds from the first byte until the other node has the whole file."""
    images = other.data / "images"

    def whole() -> set[pathlib.Path]:
        return set(images.glob("[0-9a-f]*")) - set(images.glob("fetch-*"))

    had = whole()
    node.ok("image", "add", name, "--on-node", str(path), timeout=300)
    started = wait_for("the fetch", lambda: any(images.glob("fetch-*")) or whole() > had)
    return wait_for("the image", lambda: whole() > had) - started


def tcp_copy(path: pathlib.Path, to: pathlib.Path) -> float:
    """The baseline: copies the file over one TCP connection, and returns the seconds."""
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


def hash_seconds(path: pathlib.Path) -> float:
    began = time.monotonic()
    with open(path, "rb") as file:
        hashlib.file_digest(file, "sha256")
    return time.monotonic() - began


def can_clone(directory: pathlib.Path) -> bool:
    probe = directory / "probe"
    probe.write_bytes(b"x" * 4096)
    done = subprocess.run(["cp", "--reflink=always", probe, directory / "clone"], capture_output=True, check=False)
    return done.returncode == 0


def start_vm(node: Node, name: str) -> float:
    """Creates a VM. Returns the seconds until its guard reports that QEMU is running."""
    began = time.monotonic()
    vm = node.ok("vm", "create", name, "--image", "disk", "--node", str(node.number), "--replicas", "1",
                 "--memory", "64M")
    state = node.data / "vms" / str(vm["id"]) / "state.json"
    seconds = wait_for("QEMU", lambda: state.exists() and '"phase":"running"' in state.read_text()) - began
    node.ok("vm", "delete", name, "--force", "--now")
    return seconds


def new_replicas(cluster: Cluster, used: int) -> Report:
    """Returns the bytes that the source sends and reads for a new replica, as shares of the data."""
    from disk import bytes_sent_by, guard_of  # these are available once compare.py has set sys.path
    from harness import eventually

    def await_replicas(count: int) -> None:
        eventually("the replicas are in sync", lambda: [
            copy["state"] for copy in cluster.ok("disk", "show", "web")["copies"]] == ["sync"] * count, 300)

    def bytes_read() -> int:
        return int(pathlib.Path(f"/proc/{guard}/io").read_text().split()[1])

    eventually("both nodes have the image", lambda: len(cluster.ok("image", "show", "disk")["files"][0]["nodes"]) == 2,
               300)
    vm = cluster.ok("vm", "create", "web", "--image", "disk", "--node", "1", "--replicas", "2", "--memory", "64M")
    await_replicas(2)
    guard = guard_of(cluster[0], vm["id"])
    sent, read = bytes_sent_by(guard), bytes_read()
    cluster.add()
    cluster.wait_voters()
    cluster.ok("vm", "set", "web", "--replicas", "3")
    await_replicas(3)
    return {"sent_share": sent / used, "read_share": (bytes_read() - read) / used}


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    node, other = cluster[0], cluster[1]
    file, used = node.data.parent / "image", options.mebibytes * MIB
    fetched, copied, hashed = [], [], []
    follower = cluster.followers()[0]
    fetch_gaps: dict[float, float] = {}  # like gaps(), but only during fetches
    for number in range(options.rounds):
        make_file(file, used, used)
        copied.append(tcp_copy(file, node.data.parent / "copy"))
        hashed.append(hash_seconds(file))
        before = gaps(follower)
        fetched.append(fetch(node, other, f"image{number}", file))
        for bound, count in gaps(follower).items():
            fetch_gaps[bound] = fetch_gaps.get(bound, 0) + count - before.get(bound, 0)
        eprint(f"{options.mebibytes} MiB: fetched in {fetched[-1]:.2f} s, plain TCP {copied[-1]:.2f} s,"
               f" hashed in {hashed[-1]:.2f} s")
        node.ok("image", "delete", f"image{number}")
    make_file(file, used, max(used, options.disk_mebibytes * MIB))
    node.ok("image", "add", "disk", "--on-node", str(file), timeout=300)
    starts = [start_vm(node, f"vm{i}") for i in range(options.rounds)]
    cloned = can_clone(node.data)
    floor = [max(tcp, sha) for tcp, sha in zip(copied, hashed)]
    return {"mebibytes": options.mebibytes, "fetch_s": fetched, "floor_s": floor, "start_s": starts, "cloned": cloned,
            "gap_ms": p999({}, fetch_gaps)[0], **new_replicas(cluster, used),
            "fetch_ratio": statistics.median(c / f for c, f in zip(floor, fetched))}


def start_seconds(report: Report) -> float:
    """Returns the target for the start time, which depends on whether the file system can clone files."""
    return CLONED_START_SECONDS if report["cloned"] else START_SECONDS


def print_report(report: Report) -> None:
    print(f"image of {report['mebibytes']} MiB fetched: {report['fetch_ratio']:.2f} of the slower of TCP and hashing"
          f" (target: >= {FETCH_RATIO:g})")
    print(f"heartbeat gap p99.9 meanwhile: <= {report['gap_ms']:.0f} ms (target: <= {GAP_P999_MS:g})")
    print(f"vm create to QEMU: {statistics.median(report['start_s']):.2f} s{', cloned' if report['cloned'] else ''}"
          f" (target: <= {start_seconds(report):g} s)")
    print(f"new replica: {report['sent_share']:.3f} of the data sent if its node has the image"
          f" (target: <= {SENT_SHARE:g}), {report['read_share']:.2f} read if not (target: <= {READ_SHARE:g})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 8 MiB", quick="three rounds")
    parser.add_argument("--mebibytes", type=int, default=300, help="amount of data in the image")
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
