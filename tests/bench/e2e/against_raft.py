#!/usr/bin/env python3
"""Compares the hot paths with a minimal server on hashicorp/raft (raft_peer/), and with the floor.

    against_raft.py --bin BLIXARD --floor PUT_FLOOR [--quick] [--smoke] [--json FILE]

Each system has three processes with their data on one file system, and a majority syncs a put before it is answered.
All start empty and get the same warm-up of puts. They then take turns for a second each, with all clients at the
leader. The systems are recreated several times, and a result is the median ratio of all rounds. The processor time is
that of the three servers, without the load generator.

A new log also has to extend its files. To show that cost, a new cluster's puts are counted in each of its first
seconds, and again once its segments are being reused.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 without Go or its modules.
"""
from __future__ import annotations

import argparse
import contextlib
import pathlib
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from typing import TYPE_CHECKING

import compare
from compare import FLOOR, OURS, PUT_AT_LEADER, RATE, READ, SERVER_CPU, Failed, Report, Turn, eprint
from on_cluster import absolute, parser_of, run

if TYPE_CHECKING:
    from harness import Cluster

HERE = pathlib.Path(__file__).resolve().parent
PEER = "hashicorp/raft"
WARM_UP_SECONDS = 2
NEW_LOG_PUTS = 500_000  # these fill the segments that a log has before it reuses one
# The load, its clients, and the least ratio to each other system.
LOADS: list[tuple[str, int, dict[str, float]]] = [
    (PUT_AT_LEADER, 256, {PEER: 1.2}), (PUT_AT_LEADER, 64, {PEER: 1.7, FLOOR: 0.6}), (PUT_AT_LEADER, 1, {PEER: 1.4}),
    (READ, 64, {PEER: 0.8}), (READ, 256, {PEER: 0.6})]


class Peer:
    def __init__(self, directory: pathlib.Path, program: str) -> None:
        self.directory, self.program = directory, program
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        addresses = [f"127.0.0.1:{port}" for port in compare.free_ports(6)]
        self.clients = addresses[3:]
        for number, listen in enumerate(self.clients, 1):
            (data := self.directory / f"peer{number}").mkdir()
            self.processes.append(subprocess.Popen(
                [self.program, "node", "--id", str(number), "--dir", data, "--peers", ",".join(addresses[:3]),
                 "--listen", listen], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

    def addresses(self) -> list[str]:
        return [",".join(self.clients)]  # the load generator finds the leader

    def pids(self) -> list[int]:
        return [p.pid for p in self.processes]

    def end(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()


class Systems:
    """The three systems, and their load generators."""

    def __init__(self, directory: pathlib.Path, options: argparse.Namespace) -> None:
        self.all: dict[str, compare.System] = {
            OURS: compare.Blixard(directory, options.bin), PEER: Peer(directory, options.peer),
            FLOOR: compare.Floor(directory, options.floor)}
        self.generators = {OURS: [options.bin, "bench", "kv", "-o", "json"], PEER: [options.peer, "load"],
                           FLOOR: [options.floor, "load"]}

    def measure(self, name: str, load: str, clients: int, seconds: float = 1) -> Report:
        result = compare.measure(self.all[name], self.generators[name], load, clients, seconds, only_leader=True)
        if result["errors"]:
            raise Failed(f"{result['errors']} operations of {name} failed")
        return result


@contextlib.contextmanager
def new_systems(parent: pathlib.Path, options: argparse.Namespace, *names: str) -> Iterator[Systems]:
    with tempfile.TemporaryDirectory(dir=parent) as directory, contextlib.ExitStack() as stack:
        systems = Systems(pathlib.Path(directory), options)
        for name in names:
            stack.callback(systems.all[name].end)
            systems.all[name].start()
        yield systems


def new_log_ratio(systems: Systems, puts: int) -> float:
    """Returns the puts in a new log's slowest second, relative to the median of as many seconds later."""
    new: list[float] = []
    while sum(new) < puts:
        new.append(systems.measure(OURS, PUT_AT_LEADER, 256)[RATE])
    old: list[float] = [systems.measure(OURS, PUT_AT_LEADER, 256)[RATE] for _ in new]
    return min(new) / statistics.median(old)


def measure(unused: Cluster, options: argparse.Namespace) -> Report:
    restarts, rounds = (1, 1) if options.smoke else (1, 3) if options.quick else (3, 4)
    turns: list[list[Turn]] = [[] for _ in LOADS]
    new_logs = []
    for restart in range(restarts):
        eprint(f"[{restart + 1}/{restarts}] Blixard, {PEER} and the floor")
        with new_systems(unused.directory, options, OURS, PEER, FLOOR) as systems:
            for name in systems.all:
                systems.measure(name, PUT_AT_LEADER, 64, WARM_UP_SECONDS)
            for turn in range(rounds):
                for (load, clients, others), results in zip(LOADS, turns):
                    order = [OURS, *others][::-1 if turn % 2 else 1]
                    results.append({name: systems.measure(name, load, clients) for name in order})
        with new_systems(unused.directory, options, OURS) as systems:
            new_logs.append(new_log_ratio(systems, 1 if options.smoke else NEW_LOG_PUTS))
    rows, medians = [], []
    for (load, clients, others), results in zip(LOADS, turns):
        what = f"{'gets' if load == READ else 'puts'} of {clients} client{'s' * (clients > 1)}"
        rows += [(f"{what} / {other}", statistics.median(r[OURS][RATE] / r[other][RATE] for r in results),
                  f">= {least}") for other, least in others.items()]
        medians += [(what, name, *(statistics.median(r[name][key] for r in results) for key in (RATE, SERVER_CPU)))
                    for name in (OURS, *others)]
    rows.append(("puts in a new log's slowest second / in an old log", statistics.median(new_logs), ">= 0.85"))
    return {"results": rows, "medians": medians, "turns": turns}


def print_report(report: Report) -> None:
    for what, name, rate, cpu_us in report["medians"]:
        print(f"{what:20} {name:15} {rate:9.0f}/s {cpu_us:7.1f} us of the servers' processors each")
    for what, ratio, target in report["results"]:
        print(f"{what}: {ratio:.2f} (target {target})")


def main() -> int:
    parser = parser_of(__doc__, "one round", "3 rounds instead of 12")
    parser.add_argument("--floor", required=True, type=absolute, help="the program put_floor")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        options.peer = f"{directory}/raft_peer"
        go = [str(HERE.parents[2] / "scripts" / "go"), "-C", str(HERE / "raft_peer")]
        if subprocess.run([*go, "mod", "download"], check=False).returncode != 0:
            eprint("against_raft: skipped, because Go or the peer's modules are missing")
            return compare.SKIPPED
        subprocess.run([*go, "build", "-o", options.peer], check=True)
        return run("against_raft", options, measure, print_report, nodes=0)


if __name__ == "__main__":
    sys.exit(main())
