#!/usr/bin/env python3
"""Compares three Blixard nodes with three etcd members and with the floor, in one run on one host.

    compare.py --bin BLIXARD --etcd-load ETCD_LOAD --floor PUT_FLOOR [--seconds S] [--rounds N] [--quick]
               [--json FILE]

All three systems run at the same time, with default settings and their data on the same real file system. The load
goes to one system at a time, and the order (Blixard, etcd, floor) is reversed in every other round. Each ratio is
the median of the rounds' ratios, so other activity on the host affects all systems equally. Only the ratios are
meaningful; absolute values depend on the host and the moment. CPU time per operation (of the servers and of the load
generator) and memory are also measured.

Each load generator is one process that runs closed loops with one outstanding request each. All use the same keys
and value sizes, and one connection per node, starting with the leader, so a single client talks to the leader.
Blixard's generator tracks the leader and sends leader-only requests directly to it; etcd's cannot. One load runs
beside two endless loops per core, which have the servers' priority.

The floor (floor.cpp) is a minimal three-process program that does only the unavoidable work of a replicated put. It
has no reads, and its clients all connect to the leader. For a fair comparison, one load therefore connects all
clients to the leader in every system.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error or a failed operation, and 77 if etcd
or its load generator is missing.
"""
from __future__ import annotations

import argparse
import contextlib
import json
import os
import pathlib
import resource
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Protocol, TypeVar

LIBRARY = pathlib.Path(__file__).resolve().parents[2] / "integration" / "lib"
SKIPPED = 77
TICKS = os.sysconf("SC_CLK_TCK")
VALUE_BYTES = 256
OURS, ETCD, FLOOR = "blixard", "etcd", "floor"

PUT, PUT_AT_LEADER, READ, STALE = "put", "put at the leader", "linearizable get", "stale get"
PUT_BUSY = "put on busy cores"
FLAGS: dict[str, list[str]] = {PUT: [], PUT_AT_LEADER: [], PUT_BUSY: [], READ: ["--reads", "1"],
                               STALE: ["--reads", "1", "--stale"]}
LOADS = [(PUT, 1), (PUT, 16), (PUT, 64), (PUT, 256), (PUT_AT_LEADER, 64), (PUT_BUSY, 1),
         (READ, 1), (READ, 16), (READ, 64), (READ, 256), (STALE, 64)]
QUICK = [(PUT, 1), (PUT, 64), (PUT_AT_LEADER, 64), (PUT_BUSY, 1), (READ, 64), (STALE, 64)]
SMOKE = [(PUT, 8), (PUT_AT_LEADER, 8), (READ, 8)]

RATE, P50, P99 = "ops_per_second", "p50_us", "p99_us"
SERVER_CPU, CLIENT_CPU = "server_cpu_us_per_op", "generator_cpu_us_per_op"
METRICS = [(RATE, "operations/s", "{:.0f}"), (P50, "p50 us", "{:.0f}"), (P99, "p99 us", "{:.0f}"),
           (SERVER_CPU, "server cpu us/op", "{:.1f}"), (CLIENT_CPU, "load cpu us/op", "{:.1f}")]
# In any benchmark, this takes the place of the target of a result that a measured limit holds back. The README says
# which limit it is.
LIMIT = "limit"
# The target ratio by (load, clients, metric). A positive value is a minimum, and a negative value a maximum.
TARGETS = {(PUT, 64, RATE): 10.0, (PUT, 256, RATE): 10.0, (READ, 64, RATE): 20.0, (STALE, 64, RATE): 20.0,
           (PUT_BUSY, 1, RATE): 1.5}
FLOOR_TARGETS = {(PUT, 1, P50): -1.3}
LIMITS = {(ETCD, PUT, 1, P50)}

Report = dict[str, Any]  # written as JSON
Result = TypeVar("Result")


class Failed(Exception):
    """A step of a benchmark failed."""


def eprint(*words: str, sep: str = " ") -> None:
    print(*words, sep=sep, file=sys.stderr, flush=True)


def wait_for(what: str, holds: Callable[[], Result | None], seconds: int = 60) -> Result:
    end = time.monotonic() + seconds
    while True:
        result = holds()
        if result:
            return result
        if time.monotonic() > end:
            raise Failed(f"{what}: not within {seconds} s")
        time.sleep(0.1)


def free_ports(count: int) -> list[int]:
    """Returns distinct ports that were free a moment ago."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [s.getsockname()[1] for s in sockets]
    for s in sockets:
        s.close()
    return ports


class Etcd:
    """Three etcd members with default settings."""

    def __init__(self, directory: pathlib.Path, program: str) -> None:
        self.directory, self.program = directory, program
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        ports = free_ports(6)
        self.clients = [f"127.0.0.1:{p}" for p in ports[:3]]
        peers = [f"http://127.0.0.1:{p}" for p in ports[3:]]
        members = ",".join(f"m{i}={peer}" for i, peer in enumerate(peers))
        env = {k: v for k, v in os.environ.items() if not k.startswith("ETCD_")}
        for i, (client, peer) in enumerate(zip(self.clients, peers)):
            command = [self.program, "--name", f"m{i}", "--data-dir", str(self.directory / f"m{i}"),
                       "--listen-client-urls", f"http://{client}", "--advertise-client-urls",
                       f"http://{client}", "--listen-peer-urls", peer, "--initial-advertise-peer-urls",
                       peer, "--initial-cluster", members, "--initial-cluster-state", "new",
                       "--logger", "zap"]
            with open(self.directory / f"m{i}.log", "wb") as log:
                self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log,
                                                       stderr=log, env=env))
        wait_for("etcd has a leader", lambda: self.leader() is not None)

    def leader(self) -> int | None:
        """Returns the index of the leader, or None. Uses etcd's JSON gateway."""
        for i, client in enumerate(self.clients):
            if self.processes[i].poll() is not None:
                raise Failed(f"etcd member {i} exited, see {self.directory}/m{i}.log")
            try:
                request = urllib.request.Request(f"http://{client}/v3/maintenance/status", data=b"{}")
                with urllib.request.urlopen(request, timeout=5) as answer:
                    status = json.load(answer)
            except OSError:
                return None
            if status["header"]["member_id"] == status.get("leader", "0"):
                return i
        return None

    def addresses(self) -> list[str]:
        """Returns the client addresses, starting with the leader's."""
        def ordered() -> list[str] | None:
            first = self.leader()
            return None if first is None else self.clients[first:] + self.clients[:first]

        return wait_for("etcd has a leader", ordered)

    def pids(self) -> list[int]:
        return [p.pid for p in self.processes]

    def end(self) -> None:
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


class Blixard:
    """A Blixard cluster, started with the integration tests' library."""

    def __init__(self, directory: pathlib.Path, program: str) -> None:
        os.environ["BLIXARD_BIN"] = program
        sys.path.insert(0, str(LIBRARY))
        import harness  # reads BLIXARD_BIN
        self.cluster = harness.Cluster(directory, [])

    def start(self, nodes: int = 3) -> None:
        for _ in range(nodes):
            self.cluster.add()
        if nodes:
            self.cluster.wait_voters()

    def addresses(self) -> list[str]:
        leader = self.cluster.leader()
        return [leader.address] + [n.address for n in self.cluster if n is not leader]

    def pids(self) -> list[int]:
        return [n.pid for n in self.cluster]

    def end(self) -> None:
        self.cluster.end()


class Floor:
    """The floor program (floor.cpp), as a leader with two followers."""

    def __init__(self, directory: pathlib.Path, program: str) -> None:
        self.directory, self.program = directory, program
        self.processes: list[subprocess.Popen[str]] = []

    def start(self) -> None:
        ports: list[str] = []
        for number in (1, 2, 3):
            more = ["--followers", *ports] if number == 3 else []
            process = subprocess.Popen([self.program, "node", "--file", str(self.directory / f"floor{number}"), *more],
                                       stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
            self.processes.append(process)
            assert process.stdout, "a pipe"
            ports.append(process.stdout.readline().strip())
        self.port = ports[-1]

    def addresses(self) -> list[str]:
        return [self.port]

    def pids(self) -> list[int]:
        return [p.pid for p in self.processes]

    def end(self) -> None:
        for process in self.processes:
            process.kill()
            process.communicate()


class System(Protocol):
    def start(self) -> None: ...
    def addresses(self) -> list[str]: ...
    def pids(self) -> list[int]: ...
    def end(self) -> None: ...


Turn = dict[str, Report]  # one round's results, by system


def cpu_seconds(pids: Iterable[int]) -> float:
    total = 0
    for pid in pids:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        total += int(fields[11]) + int(fields[12])
    return total / TICKS


def rss_bytes(pid: int) -> int:
    for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) * 1024
    raise Failed(f"process {pid} has no memory")


def children_cpu() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


@contextlib.contextmanager
def busy_processes(count: int) -> Iterator[None]:
    busy = [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(count)]
    try:
        yield
    finally:
        for process in busy:
            process.kill()
            process.wait()


def measure(system: System, generator: list[str], load: str, clients: int, seconds: float,
            only_leader: bool = False, value_bytes: str = str(VALUE_BYTES)) -> Report:
    """Runs one load. Returns the generator's results, with the CPU time per operation in microseconds added."""
    addresses = system.addresses()[:1 if only_leader or load == PUT_AT_LEADER else None]
    command = [*generator, "--connect", ",".join(addresses), "--clients", str(clients),
               "--value-bytes", value_bytes, "--seconds", str(seconds), *FLAGS[load]]
    servers, clients_before = cpu_seconds(system.pids()), children_cpu()
    with busy_processes(2 * len(os.sched_getaffinity(0)) if load == PUT_BUSY else 0):
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=seconds + 60, check=False)
        clients_after = children_cpu()
    if done.returncode != 0:
        raise Failed(f"{' '.join(command)}: exit {done.returncode}: {done.stderr.strip()}")
    out = json.loads(done.stdout)
    out[SERVER_CPU] = (cpu_seconds(system.pids()) - servers) * 1e6 / out["operations"]
    out[CLIENT_CPU] = (clients_after - clients_before) * 1e6 / out["operations"]
    return out


def fdatasync_us(directory: pathlib.Path, count: int = 200) -> float:
    """Returns the median time of an fdatasync after a 4 KiB append: the minimum cost of a durable write on this disk.
    """
    took = []
    with open(directory / "probe", "wb", buffering=0) as probe:
        for _ in range(count):
            probe.write(bytes(4096))
            begin = time.monotonic()
            os.fdatasync(probe.fileno())
            took.append((time.monotonic() - begin) * 1e6)
    return statistics.median(took)


def is_met(ratio: float, target: float) -> bool:
    return ratio >= target if target > 0 else ratio <= -target


def summarize(load: str, clients: int, turns: list[Turn]) -> list[Report]:
    """Returns the table rows for one load: each system's medians, and the median of the rounds' ratios."""
    def ratio_to(other: str, name: str) -> float:
        return statistics.median(t[OURS][name] / t[other][name] if t[other][name] else float("inf") for t in turns)

    rows = []
    for name, _, _ in METRICS:
        row = {"load": load, "clients": clients, "metric": name}
        for system in turns[0]:
            row[system] = statistics.median(t[system][name] for t in turns)
        for other, targets in ((ETCD, TARGETS), (FLOOR, FLOOR_TARGETS)):
            if other not in row:
                continue
            target = targets.get((load, clients, name))
            row["to_" + other] = {"ratio": ratio_to(other, name), "target": target,
                                  "is_limit": (other, load, clients, name) in LIMITS,
                                  "met": None if target is None else is_met(ratio_to(other, name), target)}
        rows.append(row)
    return rows


def print_table(rows: list[Report]) -> None:
    titles = {name: (title, form) for name, title, form in METRICS}
    lines = [("LOAD", "CLIENTS", "METRIC", "OURS", "ETCD", "RATIO", "TARGET", "MET", "FLOOR", "RATIO", "TARGET",
              "MET")]

    def against(row: Report, other: str) -> tuple[str, str, str, str]:
        if other not in row:
            return ("", "", "", "")
        found = row["to_" + other]
        target = found["target"]
        wanted = "" if target is None else f">= {target:.2f}" if target > 0 else f"<= {-target:.2f}"
        met = LIMIT if found["is_limit"] else {None: "", True: "yes", False: "NO"}[found["met"]]
        return titles[row["metric"]][1].format(row[other]), f"{found['ratio']:.2f}", wanted, met

    for row in rows:
        title, form = titles[row["metric"]]
        lines.append((row["load"], str(row["clients"]), title, form.format(row[OURS]), *against(row, ETCD),
                      *against(row, FLOOR)))
    widths = [max(map(len, column)) for column in zip(*lines)]
    for line in lines:
        cells = [text.ljust(width) if i in (0, 2, 7, 11) else text.rjust(width)
                 for i, (text, width) in enumerate(zip(line, widths))]
        print("  ".join(cells).rstrip())


def systems_for(load: str) -> tuple[str, ...]:
    return (OURS, ETCD, FLOOR) if load in (PUT, PUT_AT_LEADER) else (OURS, ETCD)


def compare(systems: dict[str, System], generators: dict[str, list[str]], loads: list[tuple[str, int]],
            seconds: float, rounds: int) -> tuple[list[Report], list[Report], int]:
    """Runs all rounds of all loads. Returns the table rows, the raw results and the number of errors."""
    rows, raw, errors = [], [], 0
    number = 0
    total = rounds * sum(len(systems_for(load)) for load, _ in loads)
    for load, clients in loads:
        turns = []
        for turn in range(rounds):
            results = {}
            for name in systems_for(load)[::-1 if turn % 2 else 1]:
                got = results[name] = measure(systems[name], generators[name], load, clients, seconds)
                number += 1
                eprint(f"[{number}/{total}] {load}, {clients} clients, {name}: {got[RATE]:.0f}/s, "
                       f"p50 {got[P50]:.0f} us, p99 {got[P99]:.0f} us"
                       + (f", {got['errors']} ERRORS" if got["errors"] else ""))
                errors += got["errors"]
            turns.append(results)
        raw.append({"load": load, "clients": clients, "turns": turns})
        rows += summarize(load, clients, turns)
    return rows, raw, errors


def file_system(directory: pathlib.Path) -> str:
    """Returns the type of the file system that contains the directory."""
    best = ("", "unknown")
    for line in pathlib.Path("/proc/mounts").read_text().splitlines():
        point, kind = line.split()[1:3]
        if pathlib.Path(point) in (directory, *directory.parents):
            best = max(best, (point, kind), key=lambda found: len(found[0]))
    return best[1]


def run(options: argparse.Namespace, directory: pathlib.Path) -> Report:
    kind = file_system(directory)
    if kind in ("tmpfs", "ramfs") and not options.smoke:
        raise Failed(f"{directory} is in memory ({kind}): fsync costs nothing there; choose another --dir")
    loads = SMOKE if options.smoke else QUICK if options.quick else LOADS
    rounds = 1 if options.smoke else options.rounds
    report = {"file_system": kind, "cpus": os.cpu_count(), "load_average": os.getloadavg()[0],
              "fdatasync_p50_us": fdatasync_us(directory), "seconds": options.seconds, "rounds": rounds,
              "value_bytes": VALUE_BYTES}
    systems: dict[str, System] = {OURS: Blixard(directory, options.bin), ETCD: Etcd(directory, options.etcd),
                                  FLOOR: Floor(directory, options.floor)}
    generators = {OURS: [options.bin, "bench", "kv", "-o", "json"], ETCD: [options.etcd_load],
                  FLOOR: [options.floor, "load"]}
    try:
        for name, system in systems.items():
            eprint(f"starting three nodes of {name}")
            system.start()
        report["fresh_rss_bytes"] = {n: [rss_bytes(p) for p in s.pids()] for n, s in systems.items()}
        if not options.smoke:
            for name in systems:
                measure(systems[name], generators[name], PUT, 64, 1)  # warm-up
        rows, raw, errors = compare(systems, generators, loads, options.seconds, rounds)
        report["rss_bytes"] = {n: [rss_bytes(p) for p in s.pids()] for n, s in systems.items()}
    finally:
        for system in systems.values():
            system.end()
    report.update(rows=rows, turns=raw, errors=errors)
    return report


def print_report(report: Report) -> None:
    print_table(report["rows"])
    for when, what in (("fresh_rss_bytes", "after startup"), ("rss_bytes", "after the loads")):
        sizes = {n: ", ".join(f"{b / 2**20:.0f}" for b in report[when][n]) for n in (OURS, ETCD)}
        print(f"memory of the three nodes {what}, MiB: Blixard {sizes[OURS]}; etcd {sizes[ETCD]}")
    print(f"{report['cpus']} cores, load average at the start {report['load_average']:.1f}, "
          f"{report['file_system']}, fdatasync of 4 KiB {report['fdatasync_p50_us']:.0f} us; "
          f"{report['rounds']} rounds of {report['seconds']} s, ratios are Blixard / other")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--bin", required=True, help="the program blixard")
    parser.add_argument("--etcd-load", required=True, help="the load generator for etcd")
    parser.add_argument("--floor", required=True, help="the program put_floor")
    parser.add_argument("--etcd", default="etcd", help="the program etcd")
    parser.add_argument("--dir", default=None, help="directory for temporary data [$TMPDIR, /tmp]")
    parser.add_argument("--seconds", type=float, default=None, help="duration of each run [2]")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each system per load")
    parser.add_argument("--quick", action="store_true", help="fewer loads, and 1.5 s per run")
    parser.add_argument("--smoke", action="store_true", help="only check that the benchmark works")
    parser.add_argument("--json", type=pathlib.Path, default=None, help="write all results to this file")
    options = parser.parse_args(arguments)
    if options.seconds is None:
        options.seconds = 0.5 if options.smoke else 1.5 if options.quick else 2.0
    return options


def main(arguments: Sequence[str]) -> int:
    options = options_of(arguments)
    options.bin = str(pathlib.Path(options.bin).resolve())
    for program, package in ((options.etcd, "etcd-server"),
                             (options.etcd_load, "libgrpc++-dev, protobuf-compiler-grpc")):
        if shutil.which(program) is None:
            eprint(f"compare.py: skipped: {program} is missing (Debian packages: {package})")
            return SKIPPED
    # Turn SIGTERM into a normal exit, so that the servers are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        report = run(options, directory)
    except (Failed, AssertionError, subprocess.TimeoutExpired) as failed:
        eprint(f"compare.py: {failed}")
        for log in sorted(directory.glob("*.log")):
            eprint(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-10:], sep="\n")
        return 1
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    print_report(report)
    if options.json:
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    if report["errors"]:
        eprint(f"compare.py: {report['errors']} operations failed")
    return 1 if report["errors"] else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
