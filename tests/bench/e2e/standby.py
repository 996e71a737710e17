#!/usr/bin/env python3
"""Measures what a standby fetches for a small change, and how the time of a failover depends on the size of a disk.

    standby.py --bin BLIXARD [--mebibytes N] [--rounds N] [--smoke] [--json FILE]

Needs root. Two clusters of one node run in a network namespace, and the second follows the first over SFTP, onto XFS.
One VM has N MiB of random data, and the other a tenth of that. The guests write 4 KiB into every hundredth range of
64 KiB. The next refresh is charged with all traffic on the loopback interface. Then each VM is restored in turn, and
the time is taken from the command until QEMU runs.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import contextlib
import os
import pathlib
import statistics
import sys
import time
import types
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from compare import Failed, Report, eprint
from disks import MIB
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path

FETCHED_SHARE_MAX = 0.03
START_RATIO_MAX = 1.5
SECONDS = 1800
FLAGS = ["--backend", "qemu", "--network", "off", "--disk", "100G", "--memory", "4G"]
WRITER = """
echo ready; read line
for block in $(seq 0 1600 $(($(cat /sys/block/vda/size) / 8 - 1))); do
  dd if=/dev/urandom of=/dev/vda bs=4096 seek=$block count=1 conv=notrunc 2>/dev/null
done
sync; echo changed
"""


def fail(why: str) -> None:
    raise Failed(why)


def loopback_bytes() -> int:
    line = next(line for line in pathlib.Path("/proc/net/dev").read_text().splitlines() if "lo:" in line)
    return int(line.partition(":")[2].split()[0])


def start_site(case: Any, name: str, mebibytes: int, env: dict[str, str] | None = None) -> Cluster:
    import disk  # these are available once compare.py has set sys.path
    from harness import Cluster
    pool = disk.mount_image(case, "xfs", 500 + 3 * mebibytes, f"{name}-pool")
    site = Cluster(case.directory / name, FLAGS, env)
    site.directory.mkdir()
    case.addCleanup(site.end)
    site.add()
    site.wait_ready()
    site.ok("pool", "add", "ssd", str(pool))
    return site


def create_vms(site: Cluster, sizes: dict[str, int]) -> None:
    import writing_guest
    guest = writing_guest.flags(site.directory, {"writer": WRITER.encode()})
    image = site.directory / "image"
    for name, mebibytes in sizes.items():
        with open(image, "wb") as file:
            for _ in range(mebibytes):
                file.write(os.urandom(MIB))
        site.ok("image", "add", name, "--on-node", str(image), timeout=SECONDS)
        site.ok("vm", "create", name, "--image", name, "--pool", "ssd", "--replicas", "1", "--track-changes", *guest,
                "--wait", timeout=SECONDS)
    image.unlink()


def change_disk(site: Cluster, vm: str) -> None:
    from harness import eventually
    there = site[0].data / "vms" / str(site.ok("vm", "show", vm)["id"])
    eventually("the guest is ready", lambda: "ready" in (there / "console.log").read_text(errors="replace"), SECONDS)
    (there / "console.in").write_text("\n")
    eventually("it has written", lambda: "changed" in (there / "console.log").read_text(errors="replace"), SECONDS)


def measure_sites(case: Any, options: argparse.Namespace) -> Report:
    import target_servers
    a, b = (start_site(case, name, options.mebibytes) for name in "ab")
    sizes = {"small": options.mebibytes // 10, "large": options.mebibytes}
    create_vms(a, sizes)
    _, port, private, public = target_servers.sftp(case)
    target, secrets = case.directory / "target", case.directory / "secrets"
    target.mkdir()
    secrets.write_text(f"RESTIC_PASSWORD=bench\n{private['client']}127.0.0.1 {public['host']}")
    never = ("--every", "day", "--at", time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600)), "--zone", "UTC",
             "--test", "off", "--secrets", str(secrets))
    first = a.ok("cluster", "status")["cluster_id"]
    a.ok("policy", "create", "dr", "--all", "--cluster-state", "off", "--to", str(target), *never)
    a.ok("policy", "run", "dr", "--wait", timeout=SECONDS)
    b.ok("policy", "create", "site-a", "--do", "follow", "--from", f"sftp://root@127.0.0.1:{port}{target}",
         "--cluster", first, *never)
    b.ok("policy", "run", "site-a", "--wait", timeout=SECONDS)
    for vm in sizes:
        change_disk(a, vm)
    a.ok("policy", "run", "dr", "--wait", timeout=SECONDS)
    a.end()
    before = loopback_bytes()
    b.ok("policy", "run", "site-a", "--wait", timeout=SECONDS)
    fetched = loopback_bytes() - before
    if any(row["standby"]["copies"] != 2 for row in b.ok("policy", "show", "site-a")["covers"]):
        fail("the refresh has made no copy")

    seconds: dict[str, list[float]] = {vm: [] for vm in sizes}
    for vm in [*sizes] * options.rounds:
        started = time.monotonic()
        b.ok("backup", "restore", "--vm", vm, "--cluster", first, "--accept-host-access", "--others-are-off",
             timeout=SECONDS)
        b.ok("wait", "vm", vm, "--for=running", timeout=SECONDS)
        seconds[vm].append(time.monotonic() - started)
        eprint(f"{vm}: {seconds[vm][-1]:.2f} s")
        b.ok("vm", "delete", vm, "--now", "--force", "--wait", timeout=SECONDS)
    small, large = (statistics.median(seconds[vm]) for vm in sizes)
    return {"mebibytes": options.mebibytes, "fetched_share": fetched / MIB / sum(sizes.values()),
            "small_s": small, "large_s": large, "start_ratio": large / small}


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    import lan
    lan.enter()
    with contextlib.ExitStack() as stack:
        report = measure_sites(
            types.SimpleNamespace(directory=cluster.directory, addCleanup=stack.callback, skipTest=fail), options)
    return report


def print_report(report: Report) -> None:
    print(f"refresh after 1 % of the ranges have changed: {report['fetched_share']:.2%} of the data"
          f" (target: <= {FETCHED_SHARE_MAX:.0%})")
    print(f"until QEMU runs: {report['large_s']:.2f} s with {report['mebibytes']} MiB, {report['small_s']:.2f} s with"
          f" a tenth; ratio {report['start_ratio']:.2f} (target: <= {START_RATIO_MAX})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 40 MiB", quick="500 MiB")
    parser.add_argument("--mebibytes", type=int, default=2000, help="amount of data on the larger disk")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args(arguments)
    if options.quick:
        options.mebibytes = 500
    if options.smoke:
        options.mebibytes, options.rounds = 40, 1
    return options


if __name__ == "__main__":
    sys.exit(run("standby.py", options_of(sys.argv[1:]), measure, print_report, nodes=0))
