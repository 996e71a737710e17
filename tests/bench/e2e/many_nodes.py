#!/usr/bin/env python3
"""Measures how put throughput, leader failover and idle CPU use change with the number of nodes, five of which vote.

    many_nodes.py --bin BLIXARD [--sizes 3,7,9,25,50] [--seconds S] [--kills N] [--quick] [--smoke] [--json FILE]

It also checks that puts do not wait for non-voting nodes. Unlike in a real cluster, all nodes share one host and one
disk. The non-voting nodes therefore keep their data in memory (/dev/shm); no request waits for their disks. Each
size is compared with the first.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from compare import Blixard, Failed, Report, eprint
from on_cluster import bench, parser_of, result_of

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

VOTERS = 5
FROZEN_RATIO = 0.9  # minimum throughput with all non-voting nodes frozen, relative to normal
TICKS = os.sysconf("SC_CLK_TCK")


def processor_seconds(cluster: Cluster) -> list[float]:
    out = []
    for node in cluster:
        fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
        out.append((int(fields[11]) + int(fields[12])) / TICKS)
    return out


def start(system: Blixard, directory: pathlib.Path, memory: pathlib.Path, size: int) -> None:
    for number in range(1, size + 1):
        if number > VOTERS:
            (memory / f"node{number}").mkdir()
            (directory / f"node{number}").symlink_to(memory / f"node{number}")
        system.cluster.add()
    system.cluster.wait_ready()


def idle_share(cluster: Cluster, seconds: int) -> float:
    """Returns the median node's idle CPU use, as a fraction of one core."""
    before = processor_seconds(cluster)
    time.sleep(seconds)
    return statistics.median(b - a for a, b in zip(before, processor_seconds(cluster))) / seconds


def puts_per_second(options: argparse.Namespace, leader: Node) -> float:
    return statistics.median(result_of(bench(options.bin, [leader], 16, options.seconds))["ops_per_second"]
                             for _ in range(options.rounds))


def learners_of(cluster: Cluster, leader: Node) -> list[Node]:
    roles = {n["id"]: n["role"] for n in leader.ok("cluster", "status")["nodes"]}
    return [n for n in cluster if roles[n.number] == "learner"]


@contextlib.contextmanager
def freeze(nodes: list[Node]) -> Iterator[None]:
    """Freezes the nodes. They stay connected but never answer, so any request that waits for them would hang."""
    for node in nodes:
        node.suspend()
    try:
        yield
    finally:
        for node in nodes:
            node.resume()


def gap(program: str, cluster: Cluster) -> float:
    """Kills the leader. Returns the milliseconds without an accepted write."""
    leader = cluster.leader()
    load = bench(program, [n for n in cluster if n is not leader][:3], 1, 3)
    time.sleep(1)
    leader.kill()
    longest: float = result_of(load)["longest_gap_ms"]
    leader.start()
    cluster.wait_ready()
    return longest


def measure(options: argparse.Namespace, size: int) -> Report:
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    memory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir if options.smoke else "/dev/shm"))
    system = Blixard(directory, options.bin)
    try:
        start(system, directory, memory, size)
        idle = idle_share(system.cluster, options.seconds)
        result_of(bench(options.bin, [system.cluster.leader()], 16, 1))  # warms up the log
        leader = system.cluster.leader()
        puts = puts_per_second(options, leader)
        learners = learners_of(system.cluster, leader)
        with freeze(learners):
            frozen = puts_per_second(options, leader) if learners else None
        gaps = [gap(options.bin, system.cluster) for _ in range(options.kills)]
        eprint(f"{size} nodes: {puts:.0f} puts/s, idle {100 * idle:.2f} % of a core each, leader killed: {gaps} ms")
        return {"nodes": size, "puts": puts, "puts_frozen": frozen, "idle": idle, "gaps_ms": gaps}
    finally:
        system.end()
        shutil.rmtree(directory, ignore_errors=True)
        shutil.rmtree(memory, ignore_errors=True)


def summary_of(sizes: list[Report]) -> list[tuple[str, float, float, float | None]]:
    """Returns (name, value, ratio, minimum ratio or None) for each result. table.py shows these too. The ratio is
    relative to the first size, unless the name states another baseline.
    """
    first, *larger = sizes
    out: list[tuple[str, float, float, float | None]] = []
    for s in larger:
        out.append((f"puts/s of 16 clients, {s['nodes']} nodes", s["puts"], s["puts"] / first["puts"], None))
    for s in larger:
        if s["puts_frozen"] is not None:
            out.append((f"puts/s with non-voters frozen, vs. running, {s['nodes']} nodes",
                        s["puts_frozen"], s["puts_frozen"] / s["puts"], FROZEN_RATIO))
    for s in larger:
        if s["gaps_ms"] and first["gaps_ms"]:
            worst = max(s["gaps_ms"])
            out.append((f"ms without a write, leader killed, {s['nodes']} nodes", worst,
                        worst / max(first["gaps_ms"]), None))
    for s in larger:
        out.append((f"% of a core per idle node, {s['nodes']} nodes", 100 * s["idle"],
                    s["idle"] / max(first["idle"], 1e-9), None))
    return out


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "three and six nodes for a second", quick="three, seven and nine nodes")
    parser.add_argument("--sizes", default="3,7,9,25,50", help="numbers of nodes")
    parser.add_argument("--seconds", type=int, default=4, help="duration of each load")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--kills", type=int, default=3, help="how often to kill the leader")
    options = parser.parse_args(arguments)
    if options.quick:
        options.sizes = "3,7,9"
    if options.smoke:
        options.sizes, options.seconds, options.rounds, options.kills = "3,6", 1, 1, 0
    options.sizes = [int(size) for size in options.sizes.split(",")]
    return options


def main(arguments: Sequence[str]) -> int:
    options = options_of(arguments)
    try:
        sizes = [measure(options, size) for size in options.sizes]
    except (AssertionError, Failed, subprocess.TimeoutExpired) as failed:
        eprint(f"many_nodes.py: {failed}")
        return 1
    results = summary_of(sizes)
    for what, value, ratio, target in results:
        print(f"{what}: {value:.3g}, {ratio:.2f} x{f' (target: >= {target:g})' if target else ''}")
    if options.json:
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps({"sizes": sizes, "results": results}, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
