#!/usr/bin/env python3
"""Measures a three-node cluster's idle cost, its recovery from a killed leader, and its stability under load.

    availability.py --bin BLIXARD --floor PUT_FLOOR [--kills N] [--calm S] [--idle S] [--lone S]
                    [--quick] [--smoke] [--json FILE]

idle      The CPU time of each node over S seconds without clients, and its memory after startup.
lone      One put every 10 ms for S seconds on an otherwise idle cluster; compares p99.9 with the median. The floor
          (floor.cpp) runs the same load first, to show how much of that spread the host causes.
failover  A client writes through the two followers, one put at a time, while the leader gets SIGKILL. The result is
          the longest gap between two accepted writes, which covers detection, the election, finding the new leader
          and its first write. The node is then restarted, and the next leader is killed.
calm      64 clients write for S seconds without faults. Any change of term is an unnecessary election.

Uses the default settings (heartbeat 50 ms, election timeout 150 to 300 ms), a real file system and one host.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from compare import Floor, Report, cpu_seconds, rss_bytes, eprint
from on_cluster import bench, parser_of, result_of, run

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path

IDLE_CPU, RSS_MIB, GAP_P50_MS, GAP_WORST_MS, LONE_SPREAD = 0.02, 40, 400, 1000, 5
LONE_PER_SECOND = 100


def idle(cluster: Cluster, seconds: int) -> Report:
    rss = [rss_bytes(n.pid) / 2**20 for n in cluster]
    before = [cpu_seconds([n.pid]) for n in cluster]
    time.sleep(seconds)
    return {"cpu_share": [(cpu_seconds([n.pid]) - b) / seconds for n, b in zip(cluster, before)], "rss_mib": rss}


def lone(program: str, cluster: Cluster, seconds: int) -> Report:
    eprint(f"{seconds} s of a put every {1000 // LONE_PER_SECOND} ms")
    result = result_of(bench(program, [cluster.leader()], 1, seconds, "--rate", str(LONE_PER_SECOND)))
    return {name: result[name] for name in ("operations", "p50_us", "p99_us", "p999_us", "max_us")}


def lone_floor(program: str, directory: str | None, seconds: int) -> Report:
    """Runs the `lone` load against the floor."""
    with tempfile.TemporaryDirectory(prefix="blixard-floor.", dir=directory) as data:
        floor = Floor(pathlib.Path(data), program)
        try:
            floor.start()
            eprint(f"the floor: {seconds} s of a put every {1000 // LONE_PER_SECOND} ms")
            command = [program, "lone", "--connect", floor.port, "--seconds", str(seconds),
                       "--rate", str(LONE_PER_SECOND)]
            return json.loads(subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
                                             timeout=seconds + 60, check=True).stdout)
        finally:
            floor.end()


def failover(program: str, cluster: Cluster, kills: int) -> list[float]:
    gaps = []
    for number in range(kills):
        leader = cluster.leader()
        others = [n for n in cluster if n is not leader]
        load = bench(program, others, 1, 3)
        time.sleep(1)
        leader.kill()
        result = result_of(load)
        gaps.append(result["longest_gap_ms"])
        eprint(f"[{number + 1}/{kills}] leader {leader.number} killed: {gaps[-1]:.0f} ms without an accepted write, "
               f"{result['errors']} of unknown outcome")
        leader.start()
        cluster.wait_ready()
    return gaps


def term_of(cluster: Cluster) -> int:
    return cluster.ok("cluster", "status")["term"]


def calm(program: str, cluster: Cluster, seconds: int) -> Report:
    before = term_of(cluster)
    eprint(f"{seconds} s of load from 64 clients")
    result = result_of(bench(program, list(cluster), 64, seconds))
    return {"seconds": seconds, "elections": term_of(cluster) - before, "operations": result["operations"],
            "errors": result["errors"], "longest_gap_ms": result["longest_gap_ms"]}


def summary_of(report: Report) -> list[tuple[str, str, float, float | None, float | None]]:
    """Returns (name, unit, value, maximum or None, the floor's value or None) for each result. table.py shows these
    too.
    """
    alone, floor = report["lone"], report["lone_floor"]
    busiest = max(report["idle"]["cpu_share"])
    out = [("idle: CPU use of the busiest node", "%", 100 * busiest, 100 * IDLE_CPU, None),
           ("after startup: memory of the largest node", "MiB", max(report["idle"]["rss_mib"]), RSS_MIB, None),
           ("single put on an idle cluster, p50", "us", alone["p50_us"], None, floor["p50_us"]),
           ("  p99.9 / p50", "x", alone["p999_us"] / alone["p50_us"], LONE_SPREAD,
            floor["p999_us"] / floor["p50_us"])]
    if report["gaps_ms"]:
        out += [(f"leader killed {len(report['gaps_ms'])} times: write gap, p50", "ms",
                 statistics.median(report["gaps_ms"]), GAP_P50_MS, None),
                ("  worst", "ms", max(report["gaps_ms"]), GAP_WORST_MS, None)]
    return [*out, (f"elections in {report['calm']['seconds']} s of load", "", report["calm"]["elections"], 0, None)]


def print_report(report: Report) -> None:
    rows = [("METRIC", "VALUE", "UNIT", "AT MOST", "MET", "FLOOR")]
    for what, unit, value, target, floor in report["results"]:
        verdict = ("", "") if target is None else (f"{target:g}", "yes" if value <= target else "NO")
        rows.append((what, f"{value:.3g}", unit, *verdict, "" if floor is None else f"{floor:.3g}"))
    widths = [max(map(len, column)) for column in zip(*rows)]
    for line in rows:
        print("  ".join(text.rjust(width) if i in (1, 3, 5) else text.ljust(width)
                        for i, (text, width) in enumerate(zip(line, widths))).rstrip())


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "1 kill, 1 s of everything", quick="5 kills, 10 s of load")
    parser.add_argument("--floor", required=True, help="the program put_floor")
    parser.add_argument("--kills", type=int, default=20, help="how often to kill the leader")
    parser.add_argument("--lone", type=int, default=20, help="seconds of one put at a time")
    parser.add_argument("--calm", type=int, default=30, help="seconds of load without a fault")
    parser.add_argument("--idle", type=int, default=10, help="seconds without a client")
    options = parser.parse_args(arguments)
    if options.quick:
        options.kills, options.calm, options.idle, options.lone = 5, 10, 5, 5
    if options.smoke:
        options.kills, options.calm, options.idle, options.lone = 1, 1, 1, 1
    return options


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    report = {"load_average": os.getloadavg()[0], "idle": idle(cluster, options.idle)}
    report["lone_floor"] = lone_floor(options.floor, options.dir, options.lone)
    report["lone"] = lone(options.bin, cluster, options.lone)
    report["gaps_ms"] = failover(options.bin, cluster, options.kills)
    report["calm"] = calm(options.bin, cluster, options.calm)
    report["results"] = summary_of(report)
    return report


if __name__ == "__main__":
    sys.exit(run("availability.py", options_of(sys.argv[1:]), measure, print_report))
