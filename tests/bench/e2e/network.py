#!/usr/bin/env python3
"""Measures throughput and latency between VMs, compared with a plain bridge between the same VMs.

    network.py --bin BLIXARD [--mebibytes N] [--rounds N] [--smoke] [--json FILE]

The hosts are network namespaces on a private LAN. Each VM has two NICs: one on the cluster's network, and one on a
bridge that connects its host to the LAN. One VM downloads a page from another VM and pings it, alternating between
the two NICs. The other VM is on the same host, on a host reached by WireGuard, or on a host reached by VXLAN.
Requires root.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if it cannot run on this host.
"""
from __future__ import annotations

import argparse
import os
import pathlib
import re
import shutil
import statistics
import sys
import tempfile
import unittest
from collections.abc import Sequence
from typing import TYPE_CHECKING

from compare import LIBRARY, LIMIT, Report, eprint
from on_cluster import parser_of

if TYPE_CHECKING:
    from hosts import Hosts  # imported later at run time, once compare.py has set sys.path

TARGET = ">= 0.9 x"
WIREGUARD = "other host, WireGuard"
PINGS = 200


def fetch(node: object, peer: str, address: str, mebibytes: int) -> float:
    """Returns the MiB/s at which `peer` downloads a page from `address`."""
    import hosts
    output = hosts.run_in_guest(node, peer, f"time wget -qO /dev/null http://{address}/page", 300)
    minutes, seconds = re.findall(r"real\s+(\d+)m ([\d.]+)s", output)[0]
    return mebibytes / (60 * int(minutes) + float(seconds))


def ping(node: object, peer: str, address: str) -> float:
    """Returns the mean round-trip time in microseconds."""
    import hosts
    output = hosts.run_in_guest(node, peer, f"ping -q -c {PINGS} -i 0.01 {address}", 300)
    return 1000 * float(re.findall(r"min/avg/max = [\d.]+/([\d.]+)/", output)[0])


def start_vms(cluster: Hosts, options: argparse.Namespace) -> dict[str, tuple[str, str]]:
    """Creates the VMs. Returns each one's address on the cluster's network and on the LAN, by name."""
    import hosts
    import lan
    places = {"one": 1, "same host": 1, WIREGUARD: 2, "other host, VXLAN": 3}
    found = {}
    for number, (what, node) in enumerate(places.items()):
        made = cluster.ok("vm", "create", f"vm{number}", "--memory", f"{128 + options.mebibytes}M", "--node", str(node),
                          *hosts.guest(cluster.directory), "--network", "default", "--network", "bridge:br0")
        found[what] = (made["nics"][0]["address"], f"{lan.PREFIX}{100 + number}")
    for routed, bridged in found.values():
        hosts.wait_for_guest(cluster[0], routed)
        hosts.run_in_guest(cluster[0], routed, f"ip addr add {bridged}/24 dev eth1")
        hosts.run_in_guest(cluster[0], routed, f"dd if=/dev/zero of=/tmp/www/page bs=1M count={options.mebibytes}", 60)
    return found


def measure(cluster: Hosts, options: argparse.Namespace) -> Report:
    vms = start_vms(cluster, options)
    client, node = vms.pop("one")[0], cluster[0]
    results = []
    for what, ways in vms.items():
        rates: tuple[list[float], list[float]] = ([], [])
        trips: tuple[list[float], list[float]] = ([], [])
        for _ in range(options.rounds):
            for way, address in enumerate(ways):
                rates[way].append(fetch(node, client, address, options.mebibytes))
                trips[way].append(ping(node, client, address))
        for unit, (ours, bridge), is_time in (("MiB/s", rates, False), ("us", trips, True)):
            pairs = [b / o if is_time else o / b for o, b in zip(ours, bridge)]
            results.append((what, unit, statistics.median(ours), statistics.median(bridge), statistics.median(pairs),
                            LIMIT if what == WIREGUARD else TARGET))
            eprint("{}: {:.3g} {}, bridge {:.3g}, ratio {:.2f}".format(what, results[-1][2], unit, *results[-1][3:5]))
    return {"mebibytes": options.mebibytes, "rounds": options.rounds, "results": results}


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round with 4 MiB", quick="three rounds")
    parser.add_argument("--mebibytes", type=int, default=64, help="size of the page")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args(arguments)
    if options.quick:
        options.rounds = 3
    if options.smoke:
        options.mebibytes, options.rounds = 4, 1
    return options


def main(options: argparse.Namespace) -> int:
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(LIBRARY))
    import hosts
    try:
        hosts.enter()
    except unittest.SkipTest as e:
        eprint(f"network.py: {e}")
        return 77
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    cluster = hosts.Hosts(directory, without_wireguard=(3,))
    try:
        report = measure(cluster.start(3), options)
    finally:
        cluster.end()
        shutil.rmtree(directory, ignore_errors=True)
    for what, unit, ours, bridge, ratio, target in report["results"]:
        print(f"{what}: {ours:.3g} {unit}, bridge {bridge:.3g}, ratio {ratio:.2f} (target: {target})")
    if options.json:
        import json
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(options_of(sys.argv[1:])))
