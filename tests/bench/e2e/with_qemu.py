"""The frame of the programs that start nodes with QEMU and set each of their figures beside another one."""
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

from compare import Failed, say
from permissions import ROOT

if TYPE_CHECKING:
    from harness import Cluster

PATIENCE = 180


class Figure(NamedTuple):
    what: str
    unit: str
    ours: float
    theirs: float
    target: str | None  # such as "<= 2 x" for ours / theirs, or "<= 2" for ours


def seconds_of(work: Callable[..., object], *arguments: object) -> float:
    begun = time.monotonic()
    work(*arguments)
    return time.monotonic() - begun


def medians(turns: Iterable[Sequence[float]]) -> list[float]:
    """Of each column."""
    return [statistics.median(column) for column in zip(*turns)]


def run_with_qemu(name: str, options: argparse.Namespace,
                  measure: Callable[[Cluster, argparse.Namespace], Iterable[Figure]]) -> int:
    """`measure` gets a cluster without nodes. Prints its figures, and writes them where they are wanted: the exit
    code."""
    if shutil.which("qemu-system-x86_64") is None:
        say(f"{name}: qemu-system-x86_64 is not installed")
        return 77
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    import harness
    folder = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir)).resolve()
    cluster = harness.Cluster(folder, ["--backend", "qemu", "--disk", "20G", "--memory", "4G", "--vcpus", "16"])
    figures = []
    try:
        for f in measure(cluster, options):
            wanted = f" (wanted: {f.target})" if f.target else ""
            print(f"{f.what}: {f.ours:.4g} {f.unit}, beside {f.theirs:.4g}{wanted}", flush=True)
            figures.append(f)
    except (AssertionError, Failed, subprocess.SubprocessError) as failed:
        say(f"{name}: {failed!r}")
        return 1
    finally:
        cluster.end()
        shutil.rmtree(folder, ignore_errors=True)
    if options.json:
        part = name.removesuffix(".py").replace("_", " ")
        options.json.write_text(json.dumps({"part": part, "figures": figures}, indent=1) + "\n")
    return 0
