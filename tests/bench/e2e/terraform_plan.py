#!/usr/bin/env python3
"""Measures what reading the cluster adds to OpenTofu's plan for 100 unchanged VMs.

    terraform_plan.py --bin BLIXARD [--smoke] [--json FILE]

Plans with and without -refresh=false alternate, against the leader of three nodes. The results are medians.

Exits with 0 if the benchmark ran (even if it missed the target), with 77 without OpenTofu, and with 1 on an error.
"""
from __future__ import annotations

import argparse
import pathlib
import sys
import time
import unittest
from typing import TYPE_CHECKING

from compare import Report, eprint
from on_cluster import parser_of, run
from with_qemu import Metric, medians, print_metrics

if TYPE_CHECKING:
    from harness import Cluster  # imported later at run time, once compare.py has set sys.path


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    import terraform
    vms, rounds = (3, 1) if options.smoke else (100, 5)
    work = terraform.Workspace(pathlib.Path(cluster.directory) / "work", endpoints=[cluster.leader().url])
    work.resources["blixard_vm.m"] = {"count": vms, "name": "m${count.index}", "state": "stopped", "memory": "32M"}
    work.apply()

    def seconds(*flags: str) -> float:
        began = time.perf_counter()
        work.run("plan", "-detailed-exitcode", *flags)  # fails if the plan has changes
        return time.perf_counter() - began
    pairs = [(seconds(), seconds("-refresh=false")) for _ in range(rounds)]
    full, bare = medians(pairs)
    return {"results": [Metric(f"a plan for {vms} unchanged VMs, vs. `-refresh=false`", "s", full, bare, "<= 2 x")]}


if __name__ == "__main__":
    arguments = parser_of(__doc__, "one round with 3 VMs").parse_args()
    try:
        sys.exit(run("terraform_plan.py", arguments, measure, print_metrics))
    except unittest.SkipTest as missing:
        eprint(f"terraform_plan.py: {missing}")
        sys.exit(77)
