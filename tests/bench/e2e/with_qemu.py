"""Shared code for the benchmarks that run QEMU guests and compare each result with a baseline."""
from __future__ import annotations

import argparse
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from compare import Failed, Report, eprint
from permissions import ROOT

if TYPE_CHECKING:
    from harness import Cluster

TIMEOUT = 180


class Metric(NamedTuple):
    what: str
    unit: str
    ours: float
    theirs: float | None
    target: str | None  # "<= 2 x" applies to ours / theirs, and "<= 2" to ours

    def __str__(self) -> str:
        baseline = "" if self.theirs is None else f", baseline {self.theirs:.4g}"
        wanted = f" (target: {self.target})" if self.target else ""
        return f"{self.what}: {self.ours:.4g} {self.unit}".rstrip() + baseline + wanted


def print_metrics(report: Report) -> None:
    print(*report["results"], sep="\n")


def seconds_of(work: Callable[..., object], *arguments: object) -> float:
    started = time.monotonic()
    work(*arguments)
    return time.monotonic() - started


def medians(turns: Iterable[Sequence[float]]) -> list[float]:
    """Returns the median of each column."""
    return [statistics.median(column) for column in zip(*turns)]


def run_with_qemu(name: str, options: argparse.Namespace,
                  measure: Callable[[Cluster, argparse.Namespace], Iterable[Metric]]) -> int:
    """Calls `measure` with an empty cluster, prints its results and writes them to --json. Returns the exit code."""
    if shutil.which("qemu-system-x86_64") is None:
        eprint(f"{name}: qemu-system-x86_64 is not installed")
        return 77
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    import harness
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir)).resolve()
    cluster = harness.Cluster(directory, ["--backend", "qemu", "--disk", "20G", "--memory", "4G", "--vcpus", "16"])
    results = []
    try:
        for f in measure(cluster, options):
            print(f, flush=True)
            results.append(f)
    except (AssertionError, Failed, subprocess.SubprocessError) as failed:
        eprint(f"{name}: {failed!r}")
        return 1
    finally:
        cluster.end()
        shutil.rmtree(directory, ignore_errors=True)
    if options.json:
        options.json.write_text(json.dumps({"results": results}, indent=1) + "\n")
    return 0
