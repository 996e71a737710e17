#!/usr/bin/env python3
"""Measures how often a task downloads restic's index, and how long it takes if that index is large.

    large_index.py --bin BLIXARD [--blobs N] [--smoke] [--json FILE]

Needs root. A VM has one file in each of several pieces of its disk. After its backup, the repository gets index files
for N further blobs, which restic loads like any others; a terabyte has about a million. A second cluster then fetches
the files, restores the VM, and makes a standby's first copy, all over SFTP. Each task is charged with the traffic on
the loopback interface.

Exits with 0 if the benchmark ran, and with 1 on an error.
"""
from __future__ import annotations

import argparse
import base64
import contextlib
import hashlib
import json
import os
import pathlib
import subprocess
import sys
import time
import types
from collections.abc import Sequence
from compression import zstd
from typing import TYPE_CHECKING, Any

from compare import Report
from disks import MIB
from on_cluster import parser_of, run
from standby import SECONDS, fail, loopback_bytes, start_site

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path

PIECES = 6
FILLER_MIB = 576  # from 512 MiB on, a restore calls restic several times at once
BLOBS_PER_PACK = 16
BLOBS_PER_INDEX = 50_000


def write_disk(directory: pathlib.Path) -> pathlib.Path:
    """Marks the blocks before each piece as used, so that the next file goes into that piece."""
    (directory / "file").write_text("content")
    commands = "".join(f"setb 1 {piece * 65536 + 1000}\nwrite file {piece}\n" for piece in range(PIECES))
    subprocess.run(["mke2fs", "-qt", "ext4", "-b4096", "-O^has_journal,^metadata_csum", "disk", f"{PIECES * 256}M"],
                   cwd=directory, check=True, capture_output=True)
    subprocess.run(["debugfs", "-wf-", "disk"], input=commands.encode(), cwd=directory, check=True, capture_output=True)
    with (directory / "disk").open("r+b") as disk:
        disk.write(b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa")  # a boot sector that halts
        disk.seek(0, os.SEEK_END)
        disk.writelines([b"x" * MIB] * FILLER_MIB)  # it takes almost no room in the repository
    return directory / "disk"


def grow_index(store: pathlib.Path, blobs: int) -> int:
    """Returns the size of the index."""
    import restic
    master = json.loads(restic.run_restic(store, "cat", "masterkey"))
    key = b"".join(map(base64.b64decode, (master["encrypt"], master["mac"]["k"], master["mac"]["r"])))
    for _ in range(blobs // BLOBS_PER_INDEX):
        packs = [{"id": os.urandom(32).hex(),
                  "blobs": [{"id": os.urandom(32).hex(), "type": "data", "offset": n * MIB, "length": MIB}
                            for n in range(BLOBS_PER_PACK)]} for _ in range(BLOBS_PER_INDEX // BLOBS_PER_PACK)]
        sealed = restic.seal(key, b"\2" + zstd.compress(json.dumps({"packs": packs}).encode()))
        (store / "index" / hashlib.sha256(sealed).hexdigest()).write_bytes(sealed)
    return sum(file.stat().st_size for file in (store / "index").iterdir())


def measure_tasks(case: Any, options: argparse.Namespace) -> Report:
    import guests
    import restic
    import target_servers
    a, b = (start_site(case, name, PIECES * 256 + FILLER_MIB, guests.make_browser()) for name in "ab")
    _, port, private, public = target_servers.sftp(case)
    target, secrets = case.directory / "target", case.directory / "secrets"
    target.mkdir()
    secrets.write_text(f"RESTIC_PASSWORD={restic.PASSPHRASE}\n{private['client']}127.0.0.1 {public['host']}")
    never = ("--at", time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600)), "--zone", "UTC", "--test", "off",
             "--every", "day", "--secrets", str(secrets))
    a.ok("image", "add", "base", "--on-node", str(write_disk(case.directory)), timeout=SECONDS)
    a.ok("vm", "create", "web", "--image", "base", "--pool", "ssd", "--memory", "32M", "--wait", timeout=SECONDS)
    a.ok("vm", "stop", "web", "--force", "--wait", timeout=SECONDS)
    a.ok("policy", "create", "dr", "--all", "--cluster-state", "off", "--to", str(target), *never)
    a.ok("policy", "run", "dr", "--wait", timeout=SECONDS)
    first = a.ok("cluster", "status")["cluster_id"]
    a.end()
    index_bytes = grow_index(next(target.glob("default/web.*")), options.blobs)

    url = f"sftp://root@127.0.0.1:{port}{target}"
    source = ("--from", url, "--secrets", str(secrets))
    tasks: dict[str, list[tuple[str, ...]]] = {
        "browse": [("backup", "get", "web", "web", str(case.directory / "web.tar"), *source)],
        "restore": [("backup", "restore", "--vm", "web", "--as", "copy", "--stopped", *source)],
        "standby": [("policy", "create", "site-a", "--do", "follow", "--from", url, "--cluster", first, *never),
                    ("policy", "run", "site-a", "--wait")]}
    report: Report = {"index_bytes": index_bytes}
    for name, commands in tasks.items():
        before, started = loopback_bytes(), time.monotonic()
        for words in commands:
            b.ok(*words, timeout=SECONDS)
        report[name] = {"downloads": (loopback_bytes() - before) / index_bytes, "seconds": time.monotonic() - started}
    return report


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    import guests
    import lan
    guests.make_browser()  # first, because it may need the mirror
    lan.enter()
    with contextlib.ExitStack() as stack:
        report = measure_tasks(
            types.SimpleNamespace(directory=cluster.directory, addCleanup=stack.callback, skipTest=fail), options)
    return report


def print_report(report: Report) -> None:
    print(f"the index has {report['index_bytes'] / MIB:.1f} MiB")
    for name in ("browse", "restore", "standby"):
        print(f"{name}: {report[name]['downloads']:.2f} times its size in {report[name]['seconds']:.1f} s")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "50,000 blobs")
    parser.add_argument("--blobs", type=int, default=300_000)
    options = parser.parse_args(arguments)
    if options.smoke:
        options.blobs = BLOBS_PER_INDEX
    return options


if __name__ == "__main__":
    sys.exit(run("large_index.py", options_of(sys.argv[1:]), measure, print_report, nodes=0))
