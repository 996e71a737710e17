#!/usr/bin/env python3
"""Measures whether sending a snapshot of the largest state to a new member delays the leader's heartbeats.

    large_snapshot.py --bin BLIXARD [--mebibytes N] [--smoke] [--json FILE]

Two nodes store up to N values of 1 MiB (random letters, which zstd compresses to about 60 %); by default they reach
the state's limit of 1 GiB. A third node then joins and receives a snapshot. There is no other load, so followers
receive only heartbeats (every 50 ms) and the snapshot. The result is blixard_raft_heartbeat_gap_seconds during the
transfer, on the existing follower and on the receiver. The histogram has two buckets per doubling, and the bucket's
upper bound is reported. At full size the benchmark takes several minutes, and each node holds the whole state in
memory, so scripts/bench does not run it.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from compare import Failed, Report, eprint, wait_for
from on_cluster import bench, parser_of, result_of, run

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

ELECTION_MIN_MS = 150
GAP_P999_MS = ELECTION_MIN_MS / 2
GAP = "blixard_raft_heartbeat_gap_seconds"


def gaps(node: Node) -> dict[float, float]:
    """Returns the cumulative histogram of heartbeat gaps, as counts by upper bound in ms."""
    import harness
    text = harness.fetch(node.metrics, "/metrics")[1]
    return {float(bound) * 1000: float(count) for bound, count in
            re.findall(rf'^{GAP}_bucket{{le="([^"]+)"}} (\S+)$', text, re.M)}


def p999(before: dict[float, float], after: dict[float, float]) -> tuple[float, int]:
    """Returns the bucket bound of the p99.9 of the gaps between the two histograms, and the number of those gaps."""
    came = {bound: count - before.get(bound, 0) for bound, count in after.items()}
    total = max(came.values(), default=0)
    if total == 0:
        raise Failed("no heartbeat was received")
    return min(bound for bound, count in came.items() if count >= 0.999 * total), int(total)


def fill(options: argparse.Namespace, cluster: Cluster) -> None:
    """Writes random keys until about 90 % of them have a value, or the state is full."""
    leader = cluster.leader()
    written, writes = 0, options.mebibytes * 5 // 2
    while written < writes:
        got = result_of(bench(options.bin, [leader], 4, 10 if not options.smoke else 1, "--value-bytes", "1048576",
                              "--keys", str(options.mebibytes), "--timeout", "30", "--seed", str(written + 1)))
        written += got["operations"]
        eprint(f"{written} of {writes} values written")


def sent_bytes(leader: Node, to: Node) -> int | None:
    found = re.findall(rf"sending snapshot \d+ \((\d+) bytes\) to node {to.number}\b", leader.log())
    return int(found[-1]) if found else None


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    fill(options, cluster)
    leader, follower = cluster.leader(), cluster.followers()[0]
    term = leader.ok("cluster", "status")["term"]
    joins = cluster.add()
    size, began = wait_for("the transfer starts", lambda: sent_bytes(leader, joins), 300), time.monotonic()
    stayed, got = gaps(follower), gaps(joins)
    eprint(f"sending a snapshot of {size / 2**20:.0f} MiB")

    def has_caught_up() -> bool:
        status = leader.ok("cluster", "status")
        match = [n.get("match_index", 0) for n in status["nodes"] if n["id"] == joins.number]
        return bool(match) and match[0] + 10 >= status["commit_index"]

    wait_for("the new member catches up", has_caught_up, 300)
    took = time.monotonic() - began
    stays, stays_count = p999(stayed, gaps(follower))
    gets, gets_count = p999(got, gaps(joins))
    moved = leader.ok("cluster", "status")["term"] - term
    return {"mebibytes": size / 2**20, "seconds": took, "elections": moved, "gaps": [stays_count, gets_count],
            "results": [("heartbeat gap p99.9 of the other follower", "ms", stays, GAP_P999_MS),
                        ("heartbeat gap p99.9 of the receiver", "ms", gets, GAP_P999_MS)]}


def print_report(report: Report) -> None:
    print(f"{report['mebibytes']:.0f} MiB sent in {report['seconds']:.1f} s, {report['elections']} elections")
    for what, unit, value, target in report["results"]:
        print(f"{what}: <= {value:.0f} {unit} (target: <= {target:g})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "20 MiB")
    parser.add_argument("--mebibytes", type=int, default=1950,
                        help="total size of the values; the default is more than the state holds [1950]")
    options = parser.parse_args(arguments)
    options.mebibytes = 20 if options.smoke else options.mebibytes
    return options


if __name__ == "__main__":
    sys.exit(run("large_snapshot.py", options_of(sys.argv[1:]), measure, print_report, nodes=2))
