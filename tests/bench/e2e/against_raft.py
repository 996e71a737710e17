#!/usr/bin/env python3
"""Compares the hot paths with a minimal server on hashicorp/raft (raft_peer/), and with the floor.

    against_raft.py --bin BLIXARD [--floor PUT_FLOOR] [--quick] [--smoke] [--json FILE]
                    [--rows ROW...] [--rounds N] [--seconds S] [--also BLIXARD...] [--gogc N...]

Each system has three processes with their data on one file system, and a majority syncs a put before it is answered.
All clients are connected to the leader. There are three kinds of load:

    shared     10,000 keys with values of 256 bytes, without TLS. The clients share one connection.
    separate   The same, but each client has a connection of its own.
    large      A million keys, and each put draws a size of 16 to 496 bytes. The clients share one connection. All
               connections use TLS; Blixard's cluster is made by `init` and `join`, and its client has a user's token.

All systems start empty and get the same puts as a warm-up. They then take turns in a shuffled order, and each turn
waits until the previous system has finished its background work. The systems are recreated several times, and a result
is the median ratio of all rounds. The processor time is that of the three servers during their turns.

The peer's speed depends on GOGC, so one cluster runs for each value, and each row uses the one with the better median.
Blixard's nodes have BLIXARD_ACCEL=tcg, like those of all tests, so that they do not start QEMU to test KVM.

A new log also has to extend its files. To show that cost, a new cluster's puts are counted in each of its first
seconds, and again once its segments are being reused.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 without Go or its modules.
"""
from __future__ import annotations

import argparse
import contextlib
import dataclasses
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Protocol

import compare
from compare import CLIENT_CPU, FLOOR, OURS, P99, PUT_AT_LEADER, RATE, READ, SERVER_CPU, Failed, Report, Turn, eprint
from on_cluster import absolute, parser_of, run

if TYPE_CHECKING:
    from harness import Cluster

HERE = pathlib.Path(__file__).resolve().parent
PEER = "hashicorp/raft"
PEER_MEMORY = "2GiB"  # for each node; with GOGC=800, a million keys would otherwise take more than twice as much
WARM_UP_SECONDS = 2
FILL_SECONDS_MAX = 120
NEW_LOG, NEW_LOG_PUTS = "new-log", 500_000  # these fill the segments that a log has before it reuses one


@dataclasses.dataclass(frozen=True)
class Data:
    """What a set of clusters holds. The loads with the same data run on the same clusters."""
    keys: int
    value_bytes: str
    tls: bool
    seconds: float  # of a turn


SMALL = Data(keys=10_000, value_bytes="256", tls=False, seconds=1)
LARGE = Data(keys=1_000_000, value_bytes="16-496", tls=True, seconds=2)


@dataclasses.dataclass(frozen=True)
class Load:
    operations: str  # puts or gets
    clients: int
    kind: str  # shared, separate or large
    to_peer: float | None = None  # the least ratio, if there is a target
    to_floor: float | None = None

    @property
    def name(self) -> str:
        return f"{self.operations}-{self.clients if self.kind == 'shared' else self.kind}"

    @property
    def data(self) -> Data:
        return LARGE if self.kind == "large" else SMALL

    def __str__(self) -> str:
        how = {"shared": "one connection, 10,000 keys", "separate": "a connection each, 10,000 keys",
               "large": "one connection, a million keys, TLS"}[self.kind]
        who = f"{self.clients} clients ({how})" if self.clients > 1 else "1 client (10,000 keys)"
        return f"{self.operations} of {who}"


LOADS = [Load("puts", 256, "shared", 1.8), Load("puts", 64, "shared", 2.0, to_floor=0.6),
         Load("puts", 1, "shared", 1.4), Load("gets", 64, "shared", 1.0), Load("gets", 256, "shared", 1.3),
         Load("puts", 256, "separate", 1.8), Load("gets", 256, "separate", 1.0),
         Load("puts", 256, "large"), Load("gets", 256, "large")]


class System(compare.System, Protocol):
    def generator(self) -> list[str]:
        """Returns the command of the system's load generator."""


class Blixard(compare.Blixard):
    def __init__(self, directory: pathlib.Path, program: str, tls: bool) -> None:
        super().__init__(directory, program)
        self.cluster.program, self.tls = program, tls

    def start(self, nodes: int = 3) -> None:
        import suite  # available once compare.Blixard has set sys.path
        suite.Current.uses_init = self.tls
        super().start(nodes)

    def generator(self) -> list[str]:
        login = self.cluster.client_env.get("XDG_CONFIG_HOME", os.devnull)
        return ["env", f"XDG_CONFIG_HOME={login}", self.cluster.program, "bench", "kv", "-o", "json"]


class Floor(compare.Floor):
    def generator(self) -> list[str]:
        return [self.program, "load"]


class Peer:
    def __init__(self, directory: pathlib.Path, program: str, gogc: int, tls: bool) -> None:
        self.directory, self.program, self.gogc = directory, program, gogc
        self.tls_flags = ["--tls", self.make_certificate()] if tls else []
        self.processes: list[subprocess.Popen[bytes]] = []

    def make_certificate(self) -> str:
        pem = str(self.directory / "peer.pem")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", "/CN=peer", "-addext", "subjectAltName=DNS:peer", "-keyout", pem, "-out", pem],
                       check=True, capture_output=True)
        return pem

    def start(self) -> None:
        addresses = [f"127.0.0.1:{port}" for port in compare.free_ports(6)]
        self.clients = addresses[3:]
        for number, listen in enumerate(self.clients, 1):
            (data := self.directory / f"peer{number}").mkdir()
            self.processes.append(subprocess.Popen(
                [self.program, "node", "--id", str(number), "--dir", data, "--peers", ",".join(addresses[:3]),
                 "--listen", listen, *self.tls_flags], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                env={"GOGC": str(self.gogc), "GOMEMLIMIT": PEER_MEMORY}))

    def generator(self) -> list[str]:
        return [self.program, "load", *self.tls_flags]

    def addresses(self) -> list[str]:
        return [",".join(self.clients)]  # the load generator finds the leader

    def pids(self) -> list[int]:
        return [p.pid for p in self.processes]

    def end(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()


def peer_name(gogc: int) -> str:
    return f"{PEER}, GOGC={gogc}"


def names_for(load: Load, options: argparse.Namespace) -> list[str]:
    """Returns the names of the systems that run a load. A further program of Blixard is named by its path."""
    return [OURS, *options.also, *map(peer_name, options.gogc), *([FLOOR] if load.to_floor and options.floor else [])]


def new_system(name: str, directory: pathlib.Path, data: Data, options: argparse.Namespace) -> System:
    if name == FLOOR:
        return Floor(directory, options.floor)
    for gogc in options.gogc:
        if name == peer_name(gogc):
            return Peer(directory, options.peer, gogc, data.tls)
    return Blixard(directory, options.bin if name == OURS else name, data.tls)


@contextlib.contextmanager
def started(name: str, parent: pathlib.Path, data: Data, options: argparse.Namespace) -> Iterator[System]:
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        system = new_system(name, pathlib.Path(directory), data, options)
        try:
            system.start()
            yield system
        finally:
            system.end()


def wait_until_quiet(system: System) -> None:
    """Waits for a snapshot or a garbage collection to end, which would otherwise slow down the next system's turn."""
    def is_quiet() -> bool:
        before = compare.cpu_seconds(system.pids())
        time.sleep(0.1)
        return compare.cpu_seconds(system.pids()) - before < 0.025

    compare.wait_for("the servers are idle after a load", is_quiet)


def take_turn(system: System, load: Load, seconds: float, options: argparse.Namespace, *flags: str) -> Report:
    command = [*system.generator(), *flags]
    if not isinstance(system, Floor):
        command += ["--connections", str(load.clients if load.kind == "separate" else 1)]
    if load.kind == "large":
        command += ["--keys", str(options.large_keys)]
    result = compare.measure(system, command, READ if load.operations == "gets" else PUT_AT_LEADER, load.clients,
                             seconds, only_leader=True, value_bytes=load.data.value_bytes)
    if result["errors"]:
        raise Failed(f"{result['errors']} {load} failed: {result.get('errors_by_code')}; {' '.join(command)}")
    wait_until_quiet(system)
    return result


def warm_up(system: System, data: Data, options: argparse.Namespace) -> None:
    if data is SMALL:
        take_turn(system, Load("puts", 64, "shared"), WARM_UP_SECONDS, options)
        return
    filled = take_turn(system, Load("puts", 256, "large"), FILL_SECONDS_MAX, options, "--fill")["operations"]
    if filled != options.large_keys:
        raise Failed(f"only {filled} of {options.large_keys} keys were written in {FILL_SECONDS_MAX} s")


def run_rounds(parent: pathlib.Path, loads: list[Load], options: argparse.Namespace) -> Iterator[tuple[Load, Turn]]:
    """Starts new systems for loads that have the same data, and yields each round of each load."""
    data = loads[0].data
    with contextlib.ExitStack() as stack:
        systems = {name: stack.enter_context(started(name, parent, data, options))
                   for name in dict.fromkeys(name for load in loads for name in names_for(load, options))}
        for system in systems.values():
            warm_up(system, data, options)
        for _ in range(options.rounds):
            for load in loads:
                random.shuffle(order := names_for(load, options))
                yield load, {name: take_turn(systems[name], load, options.seconds or data.seconds, options)
                             for name in order}


def new_log_ratio(parent: pathlib.Path, options: argparse.Namespace) -> float:
    """Returns the puts in a new log's slowest second, relative to the median of as many seconds later."""
    with started(OURS, parent, SMALL, options) as system:
        def rate() -> float:
            return float(take_turn(system, Load("puts", 256, "shared"), 1, options)[RATE])

        new = [rate()]
        while sum(new) < NEW_LOG_PUTS and not options.smoke:
            new.append(rate())
        return min(new) / statistics.median(rate() for _ in new)


def ratios(turns: list[Turn], name: str, other: str) -> list[float]:
    return [turn[name][RATE] / turn[other][RATE] for turn in turns]


def summarize(load: Load, turns: list[Turn], options: argparse.Namespace) -> Report:
    medians = {name: {key: statistics.median(turn[name][key] for turn in turns)
                      for key in (RATE, P99, SERVER_CPU, CLIENT_CPU)} for name in names_for(load, options)}
    peer = max(map(peer_name, options.gogc), key=lambda name: medians[name][RATE], default=None)
    results = [(f"{load} / {title}", statistics.median(ratios(turns, OURS, other)), least and f">= {least}")
               for title, other, least in ((PEER, peer, load.to_peer), (FLOOR, FLOOR, load.to_floor))
               if other and other in medians]
    return {"what": str(load), "peer": peer, "medians": medians, "results": results, "turns": turns}


def measure(unused: Cluster, options: argparse.Namespace) -> Report:
    turns: dict[Load, list[Turn]] = {load: [] for load in LOADS if load.name in options.rows}
    new_logs = []
    for restart in range(options.restarts):
        for data in dict.fromkeys(load.data for load in turns):
            loads = [load for load in turns if load.data is data]
            eprint(f"[{restart + 1}/{options.restarts}]", *(load.name for load in loads))
            for load, turn in run_rounds(unused.directory, loads, options):
                turns[load].append(turn)
        if NEW_LOG in options.rows:
            new_logs.append(new_log_ratio(unused.directory, options))
    summaries = [summarize(load, rounds, options) for load, rounds in turns.items()]
    results = [row for summary in summaries for row in summary.pop("results")]
    if new_logs:
        results.append(("puts in a new log's slowest second / in an old log", statistics.median(new_logs), ">= 0.85"))
    return {"results": results, "loads": summaries, "also": options.also}


def print_report(report: Report) -> None:
    for load in report["loads"]:
        print(load["what"])
        for name, m in load["medians"].items():
            print(f"  {m[RATE]:9,.0f}/s  p99 {m[P99]:6.0f} us  CPU of each: servers {m[SERVER_CPU]:6.2f} us, "
                  f"clients {m[CLIENT_CPU]:5.2f} us  {name}")
        pairs = [(name, load["peer"]) for name in (OURS, *report["also"]) if load["peer"]]
        for name, other in pairs + [(OURS, name) for name in report["also"]]:
            found = ratios(load["turns"], name, other)
            print(f"  {statistics.median(found):.2f} ({min(found):.2f} to {max(found):.2f})  {name} / {other}")
    for what, ratio, target in report["results"]:
        print(f"{what}: {ratio:.2f}" + (f" (target {target})" if target else ""))


def parse_options() -> argparse.Namespace:
    parser = parser_of(__doc__, "one short round, and fewer keys", "3 rounds instead of 12")
    rows = [*(load.name for load in LOADS), NEW_LOG]
    parser.add_argument("--floor", type=absolute, help="the program put_floor; without it, its row is left out")
    parser.add_argument("--rows", nargs="+", choices=rows, default=rows, metavar="ROW",
                        help=f"measure only these: {' '.join(rows)}")
    parser.add_argument("--rounds", type=int, help="start the systems once, and run this many rounds")
    parser.add_argument("--seconds", type=float, help="the length of a turn [1, and 2 with a million keys]")
    parser.add_argument("--also", nargs="+", type=absolute, default=[], metavar="BLIXARD",
                        help="further programs that take turns with --bin, each under its own `bench kv`")
    parser.add_argument("--gogc", nargs="*", type=int, default=[100, 800], metavar="N",
                        help="the peer's settings [100 800]; without a value, the peer is left out")
    options = parser.parse_args()
    rounds = options.rounds or (1 if options.smoke else 3 if options.quick else None)
    options.restarts, options.rounds = (1, rounds) if rounds else (3, 4)
    options.large_keys = SMALL.keys if options.smoke else LARGE.keys
    if options.smoke:
        options.seconds = options.seconds or 0.5
    return options


def main() -> int:
    options = parse_options()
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
