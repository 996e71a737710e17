#!/usr/bin/env python3
"""Compares the put throughput of 64 clients with that of the newest release.

    against_release.py --bin BLIXARD [--quick] [--smoke] [--json FILE]

Two clusters of three nodes take turns for a second each, under the same client. Two clusters of the same program can
differ by a few percent for as long as they run, so both are recreated several times, in alternating order. The
result is the median of all pairs. The release's program must be provided (tests/compat/README.md), because
tests/compat/build-release does not optimise it.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 without the release's program.
"""
from __future__ import annotations

import argparse
import contextlib
import pathlib
import statistics
import sys
import tempfile
from typing import TYPE_CHECKING

from compare import LIBRARY, Blixard, Report, eprint
from on_cluster import bench, parser_of, result_of, run

sys.path.insert(0, str(LIBRARY))
import released  # noqa: E402

if TYPE_CHECKING:
    from harness import Cluster

CLIENTS = 64
RELEASE = released.RELEASES[-1]
WARM_UP_SECONDS = 3


def ratios_of_new_clusters(directory: pathlib.Path, client: str, programs: list[str], pairs: int) -> list[float]:
    """Starts a cluster of each program. Returns the ratios of the first one's throughput to the second one's."""
    def puts_per_second(cluster: Cluster, seconds: int) -> float:
        return float(result_of(bench(client, list(cluster), CLIENTS, seconds))["ops_per_second"])

    with contextlib.ExitStack() as stack:
        clusters = []
        for program in programs:
            system = Blixard(pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory))), client)
            stack.callback(system.end)
            system.cluster.program = program
            system.start()
            puts_per_second(system.cluster, WARM_UP_SECONDS)
            clusters.append(system.cluster)
        ratios = []
        for pair in range(pairs):
            speeds = {which: puts_per_second(clusters[which], 1) for which in ((0, 1), (1, 0))[pair % 2]}
            ratios.append(speeds[0] / speeds[1])
    return ratios


def measure(unused: Cluster, options: argparse.Namespace) -> Report:
    rounds, pairs = (1, 1) if options.smoke else (1, 4) if options.quick else (3, 8)
    programs = [options.bin, released.program(RELEASE)]
    ratios = []
    for _ in range(rounds):
        ratios += ratios_of_new_clusters(unused.directory, options.bin, programs, pairs)
        ratios += [1 / ratio for ratio in ratios_of_new_clusters(unused.directory, options.bin, programs[::-1], pairs)]
    what = f"puts of {CLIENTS} clients / {RELEASE}"
    return {"ratios": ratios, "results": [(what, statistics.median(ratios), ">= 1")]}


def print_report(report: Report) -> None:
    (what, median, target), ratios = report["results"][0], sorted(report["ratios"])
    rank = max(0, int(len(ratios) / 2 - 0.98 * len(ratios) ** 0.5))  # of the sign test's interval
    print(f"{what}: {median:.2f} (target {target}); {len(ratios)} pairs, "
          f"95 % confidence interval {ratios[rank]:.2f} to {ratios[-1 - rank]:.2f}")


def main() -> int:
    options = parser_of(__doc__, "2 pairs", "8 pairs instead of 48").parse_args()
    is_provided = released.DIRECTORY != released.BUILT
    if why := released.why_unavailable(RELEASE) if is_provided else "set BLIXARD_RELEASES to the released programs":
        eprint(f"against_release: {why}")
        return 77
    return run("against_release", options, measure, print_report, nodes=0)


if __name__ == "__main__":
    sys.exit(main())
