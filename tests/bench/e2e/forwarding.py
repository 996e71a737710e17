#!/usr/bin/env python3
"""Measures the latency that forwarding through a follower adds, relative to a bare loopback round trip.

    forwarding.py --bin BLIXARD --floor PUT_FLOOR [--seconds S] [--rounds N] [--apart] [--smoke] [--json FILE]

One client sends one operation at a time. Each round measures a bare round trip of the same size between two
processes with blocking sockets (floor.cpp, "ping"), and linearizable gets and puts at the leader and at a follower.
The added latency is the difference between the follower's median and the leader's. The results are the medians over
the rounds of that difference, and of its ratio to the bare round trip.

With --apart, the follower and its client run on one half of the cores, and the other two nodes on the other half.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from compare import VALUE_BYTES, Failed, Report, eprint
from on_cluster import bench, parser_of, result_of, run

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

FORWARD_ROUND_TRIPS = 2.0
ALL_CORES = os.sched_getaffinity(0)
KINDS = {"get": ("--reads", "1"), "put": ()}


def ping(program: str, seconds: int) -> float:
    done = subprocess.run([program, "ping", "--value-bytes", str(VALUE_BYTES), "--seconds", str(seconds)],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False,
                          preexec_fn=lambda: os.sched_setaffinity(0, ALL_CORES))
    if done.returncode != 0:
        raise Failed(f"{program} ping: exit {done.returncode}: {done.stderr.strip()}")
    return json.loads(done.stdout)["p50_us"]


def pin(pid: int, cores: Iterable[int]) -> None:
    """Pins all threads of a process, and its future children, to the cores."""
    subprocess.run(["taskset", "--all-tasks", "--pid", "--cpu-list", ",".join(map(str, cores)), str(pid)],
                   stdout=subprocess.DEVNULL, check=True)


def set_apart(asked: Node, others: Iterable[Node]) -> None:
    cores = sorted(ALL_CORES)
    if len(cores) < 2:
        raise Failed("--apart needs two cores")
    half = len(cores) // 2
    for node in others:
        pin(node.pid, cores[:half])
    pin(asked.pid, cores[half:])
    pin(os.getpid(), cores[half:])


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    leader, (follower, other) = cluster.leader(), cluster.followers()
    result_of(bench(options.bin, list(cluster), 16, options.seconds))  # creates the keys and warms up the log
    if options.apart:
        set_apart(follower, (leader, other))
    turns = []
    for number in range(options.rounds):
        turn = {"round_trip_us": ping(options.floor, options.seconds)}
        for kind, flags in KINDS.items():
            for where, node in (("leader", leader), ("follower", follower))[:: -1 if number % 2 else 1]:
                got = result_of(bench(options.bin, [node], 1, options.seconds, *flags))
                turn[f"{kind}_{where}_us"] = got["p50_us"]
        turns.append(turn)
        eprint(", ".join(f"{name.removesuffix('_us').replace('_', ' ')} {value:.0f} us"
                         for name, value in turn.items()))
    return {"turns": turns, "results": list(summary_of(turns))}


def summary_of(turns: list[dict[str, float]]) -> Iterator[tuple[str, float, float, float, float]]:
    """Yields (name, added microseconds, bare round trip, their ratio, maximum ratio) for each result."""
    def median(of: Callable[[dict[str, float]], float]) -> float:
        return statistics.median(of(t) for t in turns)

    for kind in KINDS:
        def added(t: dict[str, float], kind: str = kind) -> float:
            return t[f"{kind}_follower_us"] - t[f"{kind}_leader_us"]

        yield (f"{kind} through a follower: added at p50", median(added), median(lambda t: t["round_trip_us"]),
               median(lambda t: added(t) / t["round_trip_us"]), FORWARD_ROUND_TRIPS)


def print_report(report: Report) -> None:
    for what, added, bare, ratio, target in report["results"]:
        print(f"{what}: {added:.1f} us, {ratio:.2f} bare round trips of {bare:.1f} us (target: <= {target:g})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "one round", quick="3 rounds")
    parser.add_argument("--floor", required=True, help="the program put_floor")
    parser.add_argument("--seconds", type=int, default=1, help="duration of each run")
    parser.add_argument("--apart", action="store_true", help="give the follower and its client separate cores")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args(arguments)
    options.rounds = 1 if options.smoke else 3 if options.quick else options.rounds
    return options


if __name__ == "__main__":
    sys.exit(run("forwarding.py", options_of(sys.argv[1:]), measure, print_report))
