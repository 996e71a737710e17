"""Shared code for the benchmarks that measure a Blixard cluster: flags, load generation, and setup and teardown."""
from __future__ import annotations

import argparse
import json
import pathlib
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from compare import Blixard, Failed, Report, eprint

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path


def absolute(path: str) -> str:
    return str(pathlib.Path(path).resolve())


def parser_of(doc: str, smoke: str, quick: str | None = None) -> argparse.ArgumentParser:
    """Returns a parser with the common flags. `smoke` and `quick` describe what those flags reduce the benchmark to."""
    parser = argparse.ArgumentParser(description=doc.splitlines()[0])
    parser.add_argument("--bin", required=True, type=absolute, help="the program blixard")
    parser.add_argument("--dir", default=None, type=absolute, help="directory for temporary data [$TMPDIR, /tmp]")
    if quick:
        parser.add_argument("--quick", action="store_true", help=quick)
    parser.add_argument("--smoke", action="store_true", help=f"only check that the benchmark works: {smoke}")
    parser.add_argument("--json", type=pathlib.Path, default=None, help="write all results to this file")
    return parser


def bench(program: str, nodes: Iterable[Node], clients: int, seconds: int, *more: str) -> subprocess.Popen[str]:
    return subprocess.Popen([program, "bench", "kv", "--connect", ",".join(n.address for n in nodes),
                             "--clients", str(clients), "--seconds", str(seconds), "-o", "json", *more],
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def result_of(load: subprocess.Popen[str]) -> Report:
    out, err = load.communicate(timeout=120 + 2 * 3600)
    if load.returncode != 0:
        raise AssertionError(f"bench kv: exit {load.returncode}: {err.strip()}")
    return json.loads(out)


def run(name: str, options: argparse.Namespace, measure: Callable[[Cluster, argparse.Namespace], Report],
        print_report: Callable[[Report], None], nodes: int = 3) -> int:
    """Starts the nodes, runs `measure`, prints the report and writes it to --json. Returns the exit code."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    system = Blixard(directory, options.bin)
    try:
        system.start(nodes)
        report = measure(system.cluster, options)
    except (AssertionError, Failed, subprocess.TimeoutExpired) as failed:
        eprint(f"{name}: {failed}")
        return 1
    finally:
        system.end()
        shutil.rmtree(directory, ignore_errors=True)
    print_report(report)
    if options.json:
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0
