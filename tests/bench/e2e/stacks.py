#!/usr/bin/env python3
"""Measures `diff` and `apply` with many VMs, and a list that is limited to three fields.

    stacks.py --bin BLIXARD [--smoke] [--json FILE]

On three nodes, each round creates 1,000 stopped VMs with `vm create x-{1..1000}` and with `apply`, each time in an
empty cluster. Stopped VMs are the worst case for `apply`, because its dry run then weighs most. `diff` reads a file in
which every VM has its own line and its own label. At the end, the cluster gets 10,000 VMs, a client lists them over
HTTP, and `apply` creates 1,000 more. The results are medians.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import collections
import statistics
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from compare import Failed, Report
from on_cluster import parser_of, run
from with_qemu import Metric, print_metrics

if TYPE_CHECKING:
    from harness import Cluster


def seconds_of(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return time.perf_counter() - started


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    import harness
    from api import connect
    count, listed, rounds = (20, 40, 1) if options.smoke else (1000, 10_000, 7)
    leader = cluster.leader()
    file = leader.data.parent / "stack.yaml"
    times: dict[str, list[float]] = collections.defaultdict(list)

    def command(name: str, *words: str) -> None:
        def work() -> None:
            code, _, errors = harness.run("ctl", "--connect", leader.address, *words, "--timeout", "120", timeout=150)
            if code != 0:
                raise Failed(errors)
        times[name].append(seconds_of(work))

    def listing(name: str, query: str) -> None:
        def work() -> None:
            with connect(leader.url) as link:
                link.sendall(f"GET /v1/vm/list?{query} HTTP/1.0\r\n\r\n".encode())
                if link.makefile("rb").read().count(b'"phase":') != listed:
                    raise Failed("the list is not complete")
        times[name].append(seconds_of(work))

    def create(name: str, prefix: str) -> None:
        command(name, "vm", "create", f"{prefix}-{{1..{count}}}", "--memory=64M", "--label=app=shop", "--stopped")

    def apply(name: str) -> None:
        file.write_text(f"vms:\n  x-{{1..{count}}}: {{memory: 64M, label: {{app: shop}}, state: stopped}}\n")
        command(name, "apply", str(file))

    def delete() -> None:
        command("delete", "vm", "delete", f"x-{{1..{count}}}", "--now", "--yes")

    for _ in range(rounds):
        create("create", "x")
        delete()
        apply("apply")
        lines = (f"  x-{i + 1}: {{memory: 64M, label: {{n: {i}}}, state: stopped}}\n" for i in range(count))
        file.write_text("vms:\n" + "".join(lines))
        command("change", "apply", str(file))
        command("diff", "diff", str(file), "--exit-code")
        delete()
    for n in range(listed // count):
        create("fill", f"c{n}")
    for _ in range(rounds):
        listing("whole", "")
        listing("fields", "fields=name,phase,node")
    apply("apply more")
    median = {name: statistics.median(all_times) for name, all_times in times.items()}
    return {"seconds": times, "results": [
        Metric("`apply`, vs. `vm create`", "s", median["apply"], median["create"], "<= 1.5 x"),
        Metric("`diff`", "s", median["diff"], None, "<= 1"),
        Metric("a list of three fields, vs. the whole list", "s", median["fields"], median["whole"], "<= 0.2 x")]}


def print_report(report: Report) -> None:
    for name, all_times in report["seconds"].items():
        print(f"{name:10}", *(f"{seconds:6.3f}" for seconds in all_times), "s")
    print_metrics(report)


if __name__ == "__main__":
    sys.exit(run("stacks", parser_of(__doc__, "20 VMs").parse_args(), measure, print_report))
