#!/usr/bin/env python3
"""Measures client latency while a follower is frozen, down, or catching up from far behind.

    catching_up.py --bin BLIXARD [--seconds S] [--entries N] [--rate R] [--quick] [--smoke] [--json FILE]

Clients put 256 B values at a fixed rate through all running nodes. The load is an open loop: latency counts from
when a put was due, so a pause of the cluster affects every put that it delays. The p99 is measured in these phases:
normal, one follower frozen (SIGSTOP), normal, one follower killed, rejoining, and normal. Before the killed node
rejoins, the others write N more entries at full speed, so it receives a snapshot and then the rest of the log. Each
phase is compared with the median of the normal phases.

Uses the default settings, a real file system and one host, so the rejoining node also takes CPU time from the
others.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from compare import Failed, Report, eprint
from on_cluster import bench, parser_of, result_of, run

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

STOPPED_RATIO, REJOIN_RATIO = 1.5, 2.0
CLIENTS, KEYS = 16, 1_000_000
CLOSE = 1000  # a node at most this many entries behind the leader has caught up


def steady(program: str, nodes: Iterable[Node], seconds: int, rate: int) -> subprocess.Popen[str]:
    return bench(program, nodes, CLIENTS, seconds, "--rate", str(rate), "--keys", str(KEYS))


def turn(name: str, load: subprocess.Popen[str], report: list[Report]) -> None:
    result = result_of(load)
    report.append({"turn": name, "p50_us": result["p50_us"], "p99_us": result["p99_us"],
                   "longest_gap_ms": result["longest_gap_ms"], "errors": result["errors"],
                   "ops_per_second": result["ops_per_second"]})
    eprint(f"{name}: p50 {result['p50_us']:.0f} us, p99 {result['p99_us']:.0f} us, longest gap "
           f"{result['longest_gap_ms']:.0f} ms, {result['errors']} errors")


def position(node: Node) -> int:
    return node.ok("cluster", "status")["commit_index"]


def fill(program: str, nodes: Sequence[Node], entries: int) -> None:
    leader = nodes[0]
    goal = position(leader) + entries
    while position(leader) < goal:
        result_of(bench(program, nodes, 256, 2))
        eprint(f"{max(0, goal - position(leader))} entries to go")


def is_caught_up(leader: Node, node: Node) -> bool:
    status = leader.ok("cluster", "status")
    match = [n.get("match_index", 0) for n in status["nodes"] if n["id"] == node.number]
    return bool(match) and match[0] + CLOSE >= status["commit_index"]


def rejoin(program: str, cluster: Cluster, down: Node, options: argparse.Namespace,
           report: list[Report]) -> float:
    """Restarts the node and measures in phases until it has caught up. Returns the seconds that this took."""
    leader = cluster.leader()
    others = [n for n in cluster if n is not down]
    began = None
    for _ in range(options.rejoin_turns):
        load = steady(program, others, options.rejoin_seconds, options.rate)
        time.sleep(0.2)
        if began is None:
            began = time.monotonic()
            down.start()
        took = None
        while load.poll() is None:
            if took is None and is_caught_up(leader, down):
                took = time.monotonic() - began
            time.sleep(0.2)
        turn("rejoin", load, report)
        if took is not None:
            return took
    raise Failed(f"not caught up in {options.rejoin_turns} phases")


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    program = options.bin
    turns: list[Report] = []
    leader = cluster.leader()
    followers = cluster.followers()

    def normal() -> None:
        turn("normal", steady(program, list(cluster), options.seconds, options.rate), turns)

    steady(program, list(cluster), 2, options.rate).wait()  # warm-up, because a new log is slower
    normal()
    followers[0].suspend()
    turn("stopped", steady(program, [leader, followers[1]], options.seconds, options.rate), turns)
    followers[0].resume()
    cluster.wait_ready()
    normal()
    followers[1].kill()
    turn("killed", steady(program, [leader, followers[0]], options.seconds, options.rate), turns)
    fill(program, [leader, followers[0]], options.entries)
    turn("two of three", steady(program, [leader, followers[0]], options.seconds, options.rate), turns)
    before = leader.log().count("sending snapshot")
    took = rejoin(program, cluster, followers[1], options, turns)
    normal()
    report = {"turns": turns, "rejoin_seconds": took, "entries": options.entries, "rate": options.rate,
              "snapshots_sent": leader.log().count("sending snapshot") - before}
    report["results"] = summary_of(report)
    return report


def p99(report: Report, name: str) -> float:
    """Returns the median p99 of the normal phases, or the worst p99 of any other kind of phase."""
    all_of_them = [t["p99_us"] for t in report["turns"] if t["turn"] == name]
    return statistics.median(all_of_them) if name == "normal" else max(all_of_them)


def summary_of(report: Report) -> list[tuple[str, float, float, float]]:
    """Returns (name, p99, normal p99, maximum ratio) for each result."""
    normal = p99(report, "normal")
    back = f"  while it catches up on {report['entries']:,} entries"
    return [("p99 of puts while a follower hangs", p99(report, "stopped"), normal, STOPPED_RATIO),
            ("  while it is down", p99(report, "killed"), normal, STOPPED_RATIO),
            (back, p99(report, "rejoin"), normal, REJOIN_RATIO)]


def print_report(report: Report) -> None:
    rows = [("PUTS AT A FIXED RATE, us", "VALUE", "NORMAL", "RATIO", "TARGET", "MET")]
    for name, value, normal, target in report["results"]:
        rows.append((name, f"{value:.0f}", f"{normal:.0f}", f"{value / normal:.2f}", f"<= {target}",
                     "yes" if value <= target * normal else "NO"))
    widths = [max(map(len, column)) for column in zip(*rows)]
    for line in rows:
        print("  ".join(t.ljust(w) if i in (0, 5) else t.rjust(w)
                        for i, (t, w) in enumerate(zip(line, widths))).rstrip())


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "1 s each, 20,000 entries", quick="3 s each, 200,000 entries")
    parser.add_argument("--seconds", type=int, default=8, help="duration of each phase")
    parser.add_argument("--rejoin-seconds", type=int, default=4, help="duration of each rejoin phase")
    parser.add_argument("--rejoin-turns", type=int, default=10, help="maximum number of rejoin phases")
    parser.add_argument("--entries", type=int, default=1_000_000, help="how far the node falls behind")
    parser.add_argument("--rate", type=int, default=2000, help="puts per second")
    options = parser.parse_args(arguments)
    if options.quick:
        options.seconds, options.rejoin_seconds, options.entries = 3, 2, 200_000
    if options.smoke:
        options.seconds, options.rejoin_seconds, options.entries, options.rate = 1, 2, 20_000, 300
    return options


if __name__ == "__main__":
    sys.exit(run("catching_up.py", options_of(sys.argv[1:]), measure, print_report))
