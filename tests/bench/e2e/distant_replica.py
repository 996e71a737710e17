#!/usr/bin/env python3
"""Compares one writer's synced writes to a replica that is 1 ms away with those of release 0.10.0.

    distant_replica.py --bin BLIXARD --guest BARE_GUEST [--rounds N] [--quick] [--smoke] [--json FILE]

Each program has a cluster, and a VM with two replicas. Both are in memory, so the round trips make the difference. The
replica's replies pass through a TUN device that returns each packet later, because many kernels lack netem. The
release's program must be provided (tests/compat/README.md), because tests/compat/build-release does not optimise it.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 without root or that program.
"""
from __future__ import annotations

import argparse
import collections
import fcntl
import multiprocessing
import os
import pathlib
import re
import select
import struct
import sys
import time
from typing import NoReturn

from bare_guest import SYNCED_WRITE, Guest, Vm, command, guest_parser, rate_row, run_isolated, start_cluster, take_turns
from compare import LIBRARY, Report, eprint

sys.path.insert(0, str(LIBRARY))
import released  # noqa: E402

RELEASE = "8cf9d70"
ROUND_TRIP_SECONDS = 0.001
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
DEVICE, TABLE = "late", 7


def return_packets_later(tun: int) -> NoReturn:
    waiting: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        if select.select([tun], [], [], max(waiting[0][0] - time.monotonic(), 0) if waiting else None)[0]:
            waiting.append((time.monotonic() + ROUND_TRIP_SECONDS, os.read(tun, 1 << 16)))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(tun, waiting.popleft()[1])


def start_delay() -> None:
    """Packets that a rule sends to TABLE arrive later. Call this before any thread starts."""
    tun = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    command("ip", "link", "set", DEVICE, "up")
    for device in ("all", DEVICE):
        for setting, value in (("rp_filter", "0"), ("accept_local", "1"), ("route_localnet", "1")):
            pathlib.Path(f"/proc/sys/net/ipv4/conf/{device}/{setting}").write_text(value)
    command("ip", "route", "add", "default", "dev", DEVICE, "table", TABLE)
    command("ip", "rule", "add", "pref", 9, "lookup", "local")
    command("ip", "rule", "del", "pref", 0)
    multiprocessing.get_context("fork").Process(target=return_packets_later, args=(tun,), daemon=True).start()


def delay_replies_to(vm: Vm) -> None:
    (port,) = re.findall(rf":(\d+) +127\.0\.0\.1:\d+ .*pid={vm.servers[-1]},", command("ss", "-tnp"))
    command("ip", "rule", "add", "pref", 7, "iif", "lo", "ipproto", "tcp", "dport", port, "lookup", TABLE)


def measure(options: argparse.Namespace, directory: pathlib.Path) -> list[Report]:
    command("mount", "-t", "tmpfs", "-o", "size=4G", "none", directory)
    start_delay()
    vms = {name: Vm(start_cluster(options, directory / name, 2, program), 2, 32)
           for name, program in (("ours", options.bin), ("release", released.program(RELEASE)))}
    guests: dict[str, Guest] = dict(vms)
    for vm in vms.values():
        vm.fill()
        delay_replies_to(vm)
    what = "synced writes of one writer / release 0.10.0"
    results = take_turns(guests, {what: SYNCED_WRITE}, options.rounds, 20 if options.smoke else 500)[what]
    for vm in vms.values():
        vm.check_replicas()
    return [rate_row(what, results["ours"], results["release"], 1.4)]


def main() -> int:
    options = guest_parser(__doc__).parse_args()
    if why := released.why_unavailable(RELEASE):
        eprint(f"distant_replica: {why}")
        return 77
    return run_isolated("distant_replica", options, measure)


if __name__ == "__main__":
    sys.exit(main())
