#!/usr/bin/env python3
"""Compares backups and restores with restic and qemu-img on their own, and measures their effect on a guest.

    backups.py --bin BLIXARD --guest GUEST_DISK [--mebibytes N] [--rounds N] [--smoke] [--json FILE]

Uses two nodes and a directory as the backup target. The VM has a 4 GiB disk with N MiB of data that compresses to half.
Before each backup but the first, the guest changes 1 % of the data. The baselines are `restic backup` and `qemu-img
convert` of the raw file, and `restic restore` of the same backup. Finally the guest writes continuously
(guest_disk.cpp), and times its writes during snapshots and backups.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import collections
import concurrent.futures
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from compare import Report, eprint
from disks import MIB, START, Guest
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path

RESTORE_RATIO = 0.8
FIRST_RATIO = 0.87  # the first backup takes at most 1.15 times as long as restic
WRITTEN_MIB = 64  # the region of the disk that the guest writes
PASSPHRASE = "of a benchmark"
COMMAND_SECONDS = 1800


def create(cluster: Cluster, options: argparse.Namespace) -> Guest:
    import writing_guest  # these are available once compare.py has set sys.path
    from harness import eventually
    image, secrets, target = (cluster.directory / name for name in ("image", "secrets", "target"))
    with open(image, "wb") as file:
        file.seek(WRITTEN_MIB * MIB)
        for _ in range(options.mebibytes):
            file.write(os.urandom(MIB // 2).hex().encode())
        file.truncate(options.disk_mebibytes * MIB)
    cluster.ok("image", "add", "data", "--on-node", str(image), timeout=COMMAND_SECONDS)
    image.unlink()
    files = {"writer": START.encode(), "measure": pathlib.Path(options.guest).read_bytes()}
    vm = cluster.ok("vm", "create", "web", "--image", "data", "--node", "1",
                    *writing_guest.flags(cluster.directory, files))
    secrets.write_text(f"RESTIC_PASSWORD={PASSPHRASE}\n")
    target.mkdir()
    at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
    cluster.ok("policy", "create", "nightly", "--vm", "web", "--at", at, "--zone", "UTC", "--test", "off",
               "--cluster-state", "off", "--to", str(target), "--secrets", str(secrets))
    there = cluster[0].data / "vms" / str(vm["id"])
    guest = Guest("the VM", there / "console.log", lambda text: (there / "console.in").open("w").write(text) and None)
    guest.wait_for_output("^measures")
    eventually("the replicas are in sync", lambda: [
        copy["state"] for copy in cluster.ok("disk", "show", "web")["copies"]] == ["sync"] * 2, COMMAND_SECONDS)
    return guest


def restic(repository: pathlib.Path, *words: str | pathlib.Path) -> None:
    subprocess.run(["restic", "--no-cache", "--quiet", "-r", repository, *words], check=True, stdout=subprocess.DEVNULL,
                   env={**os.environ, "RESTIC_PASSWORD": PASSPHRASE})


def longest_write_ms(guest: Guest, work: Callable[[], object]) -> float:
    with concurrent.futures.ThreadPoolExecutor() as beside:
        running = beside.submit(work)
        longest = guest.ask("longest", 200)
        while not running.done():
            longest = max(longest, guest.ask("longest", 200))
        running.result()
    return longest / 1000


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    guest = create(cluster, options)
    raw = cluster[0].data / "disks" / cluster.ok("disk", "show", "web")["id"] / "data"
    repository, scratch = cluster.directory / "raw-repository", cluster.directory / "scratch"
    results: dict[str, list[float]] = collections.defaultdict(list)

    def command(*words: str) -> Callable[[], object]:
        return lambda: cluster.ok(*words, timeout=COMMAND_SECONDS)

    def time_of(name: str, work: Callable[[], object]) -> None:
        """Includes the time to make the result durable, as Blixard does."""
        scratch.mkdir()
        os.sync()
        started = time.monotonic()
        work()
        os.sync()
        results[name].append(time.monotonic() - started)
        eprint(f"{name}: {results[name][-1]:.2f}")
        shutil.rmtree(scratch)

    back_up = command("backup", "run", "web")
    time_of("first_s", back_up)
    restic(repository, "init")
    time_of("restic_first_s", lambda: restic(repository, "backup", raw))
    for _ in range(options.rounds):
        guest.ask("fill", max(options.mebibytes // 100, 1))
        time_of("next_s", back_up)
        time_of("restic_next_s", lambda: restic(repository, "backup", raw))
        time_of("convert_s", lambda: subprocess.run(
            ["qemu-img", "convert", "-U", "-f", "raw", "-O", "qcow2", raw, scratch / "disk"], check=True))
    backup = cluster.ok("backup", "list", "web")["backups"][-1]
    for _ in range(options.rounds):
        time_of("restore_s", command("backup", "restore", "--vm", "web", "--as", "copy", "--stopped"))
        cluster.ok("vm", "delete", "copy", "--now")
        time_of("restic_restore_s", lambda: restic(
            cluster.directory / "target" / backup["store"]["path"], "restore", backup["id"], "--target", scratch))
    for _ in range(options.rounds):
        results["idle_write_ms"].append(guest.ask("longest", options.writes) / 1000)
        results["snapshot_write_ms"].append(longest_write_ms(guest, command("snapshot", "create", "web@now")))
        cluster.ok("snapshot", "delete", "web@now")
        results["backup_write_ms"].append(longest_write_ms(guest, back_up))
    return {"mebibytes": options.mebibytes, **results}


def relative_speed(report: Report, name: str) -> float:
    """Returns the median of the rounds' ratios."""
    return statistics.median(restic / own for own, restic in zip(report[name], report[f"restic_{name}"]))


def print_report(report: Report) -> None:
    m = {name: statistics.median(values) for name, values in report.items() if isinstance(values, list)}
    print(f"first backup of {report['mebibytes']} MiB: {m['first_s']:.1f} s;"
          f" restic backup: {m['restic_first_s']:.1f} s;"
          f" relative speed: {relative_speed(report, 'first_s'):.2f} (target: >= {FIRST_RATIO})")
    print(f"backup after 1 % has changed: {m['next_s']:.1f} s; restic backup: {m['restic_next_s']:.1f} s;"
          f" qemu-img convert: {m['convert_s']:.1f} s")
    print(f"restore: {m['restore_s']:.1f} s; restic restore: {m['restic_restore_s']:.1f} s;"
          f" relative speed: {relative_speed(report, 'restore_s'):.2f} (target: >= {RESTORE_RATIO})")
    print(f"longest write of the guest: {m['snapshot_write_ms']:.0f} ms during a snapshot,"
          f" {m['backup_write_ms']:.0f} ms during a backup, {m['idle_write_ms']:.0f} ms otherwise")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 4 MiB", quick="one round")
    parser.add_argument("--guest", required=True, help="the program guest_disk")
    parser.add_argument("--mebibytes", type=int, default=2000, help="amount of data on the disk")
    parser.add_argument("--disk-mebibytes", type=int, default=4096)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--writes", type=int, default=5000, help="writes to time without a backup, as the baseline")
    options = parser.parse_args(arguments)
    if options.quick or options.smoke:
        options.rounds = 1
    if options.smoke:
        options.mebibytes, options.disk_mebibytes, options.writes = 4, 128, 10
    return options


if __name__ == "__main__":
    sys.exit(run("backups.py", options_of(sys.argv[1:]), measure, print_report, nodes=2))
