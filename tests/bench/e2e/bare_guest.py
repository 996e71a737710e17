"""Shared code for the benchmarks that load a disk with bare_guest.cpp. They run in namespaces of their own, where only
the loopback interface exists, and whose processes all end with them.
"""
from __future__ import annotations

import argparse
import enum
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from compare import Blixard, Failed, Report, eprint
from on_cluster import absolute, parser_of

if TYPE_CHECKING:
    from harness import Cluster

MIB = 1 << 20
WAIT_SECONDS = 180
SETTLE_SECONDS = 0.1  # the CPU time of a run includes what its system does this long afterwards
ISOLATED = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"]


class Mode(enum.IntEnum):
    """As in bare_guest.cpp."""
    SCATTERED, SEQUENTIAL, OWN_FLUSHES, SHARED_FLUSHES, READ_BACK = range(5)


class Work(NamedTuple):
    in_flight: int
    kib: int
    percent_writes: int
    mode: Mode


class Result(NamedTuple):
    rate: float  # operations per second
    cpu_us: float  # for each operation, in all processes of the system
    relay_us: float  # the part of Blixard's relay thread


SYNCED_WRITE = Work(1, 4, 100, Mode.OWN_FLUSHES)


def command(*words: object) -> str:
    done = subprocess.run([str(w) for w in words], capture_output=True, text=True, timeout=WAIT_SECONDS, check=False,
                          stdin=subprocess.DEVNULL)
    if done.returncode != 0:
        raise Failed(f"{' '.join(map(str, words))}: {(done.stderr + done.stdout)[-800:]}")
    return done.stdout


def until[T](what: str, attempt: Callable[[], T], every: float = 0.2) -> T:
    """Returns the first true result of `attempt`. An error counts as false."""
    deadline, why = time.monotonic() + WAIT_SECONDS, ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (OSError, Failed) as failed:
            why = f": {failed}"
        time.sleep(every)
    raise Failed(f"waited {WAIT_SECONDS} s for {what}{why}")


def text_of(path: pathlib.Path | str) -> str:
    return pathlib.Path(path).read_text(errors="replace")


def cpu_seconds(pids: Iterable[int]) -> float:
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)  # the clock of clock_getcpuclockid(3)


def touch_free_memory(directory: pathlib.Path) -> None:
    """A virtual host may have returned its free pages, which makes their next use in the page cache far dearer."""
    with tempfile.TemporaryFile(buffering=0, dir=directory) as file:  # it is gone before it reaches the drive
        for _ in range(400):
            file.write(bytes(MIB))


class Guest:
    """`home` has the files console.in and console.log. `servers` are the processes that work for the guest's QEMU."""

    def __init__(self, home: pathlib.Path, qemu: int, servers: Sequence[int]) -> None:
        self.home, self.qemu, self.servers = home, qemu, servers
        until(f"the guest in {home}", lambda: "loaded" in text_of(home / "console.log"))
        self.relays = [thread for pid in servers for thread in pathlib.Path(f"/proc/{pid}/task").iterdir()
                       if text_of(thread / "comm") == "blixard-relay\n"]

    def load(self, ms: int, work: Work) -> tuple[int, float, float]:
        """Returns the number of operations, their seconds, and the seconds of the longest one."""
        def answers() -> list[str]:
            return re.findall(r"done([ \d]+) \.", text_of(self.home / "console.log"))

        before = len(answers())
        (self.home / "console.in").write_text(" ".join(str(int(n)) for n in (ms, *work)) + "\n")
        time.sleep(ms / 1000)
        count, us, longest_us, errors = map(int, until("the guest", lambda: answers()[before:], 0.005)[0].split())
        if errors:
            raise Failed(f"the guest in {self.home} had {errors} failed or wrong requests")
        return count, us / 1e6, longest_us / 1e6

    def flush(self) -> float:
        """Returns the seconds that it took."""
        return self.load(1, SYNCED_WRITE)[2]

    def fill(self) -> None:
        for _ in range(2):
            self.load(0, Work(4, 1024, 100, Mode.SEQUENTIAL))
        self.load(100, Work(1, 4, 100, Mode.READ_BACK))
        self.flush()
        self.load(0, Work(4, 1024, 0, Mode.SEQUENTIAL))

    def measure(self, ms: int, work: Work) -> Result:
        """Writes without flushes end with one, which counts in their time."""
        def used() -> tuple[float, float]:
            return (cpu_seconds([self.qemu, *self.servers]) * 1e6,
                    sum(int(text_of(thread / "schedstat").split()[0]) for thread in self.relays) / 1e3)

        if work.percent_writes and work.kib > 4:
            touch_free_memory(self.home)
        before = used()
        count, seconds, _ = self.load(ms, work)
        if work.percent_writes and work.mode in (Mode.SCATTERED, Mode.SEQUENTIAL):
            seconds += self.flush()
        time.sleep(SETTLE_SECONDS)
        return Result(count / seconds, *((now - then) / count for then, now in zip(before, used())))


def boot_image(options: argparse.Namespace, directory: pathlib.Path) -> pathlib.Path:
    image = directory / "guest.raw"
    image.write_bytes(pathlib.Path(options.guest).read_bytes().ljust(MIB, b"\0"))
    return image


def start_cluster(options: argparse.Namespace, directory: pathlib.Path, nodes: int, program: str) -> Cluster:
    """Starts `program` as `init` and `join` set it up, with TLS, except that a busy host causes no election."""
    directory.mkdir()
    cluster = Blixard(directory, options.bin).cluster
    import suite  # available once Blixard has set sys.path
    suite.Current.uses_init = True
    cluster.program, cluster.env = program, {"BLIXARD_ACCEL": "tcg"}
    cluster.flags += ["--backend", "qemu", "--network", "off", "--disk", "100G"]
    cluster.start_steady(nodes)
    cluster.ok("image", "add", "guest", str(boot_image(options, directory)))
    return cluster


def replica_events(cluster: Cluster, name: str) -> list[str]:
    return re.findall(r'"[^"]*replica [^"]*"', json.dumps(cluster.ok("vm", "show", name)))


def replicas_in_sync(cluster: Cluster, name: str) -> int:
    return sum(replica["state"] == "sync" for disk in cluster.ok("disk", "list")["disks"] if disk["vm"] == name
               for replica in disk["copies"])


class Vm(Guest):
    """A VM on the first node of a cluster."""

    def __init__(self, cluster: Cluster, replicas: int, mebibytes: int) -> None:
        self.cluster, self.name, self.replicas = cluster, f"replicas{replicas}", replicas
        vm = cluster.ok("vm", "create", self.name, "--image", "guest", "--memory", "64M", "--disk", f"{mebibytes}M",
                        "--node", "1", "--screen", "off", "--replicas", str(replicas))
        home = cluster[0].data / "vms" / str(vm["id"])
        until(f"the guest of {self.name}", lambda: "loaded" in text_of(home / "console.log"))
        until(f"the replicas of {self.name}", lambda: replicas_in_sync(cluster, self.name) == replicas)
        state = json.loads(text_of(home / "state.json"))
        super().__init__(home, state["pid"], [*(node.pid for node in cluster), state["guard_pid"]])
        self.events = replica_events(cluster, self.name)

    def check_replicas(self) -> None:
        """A replica that was out of date for a while would have made the VM faster."""
        events = replica_events(self.cluster, self.name)
        if replicas_in_sync(self.cluster, self.name) != self.replicas or events != self.events:
            raise Failed(f"{self.name} has lost a replica: {events}")


def take_turns(guests: dict[str, Guest], works: dict[str, Work], rounds: int,
               ms: int) -> dict[str, dict[str, list[Result]]]:
    """Returns the results by work and guest. Each round has the guests in another order."""
    results: dict[str, dict[str, list[Result]]] = {what: {name: [] for name in guests} for what in works}
    for number in range(rounds):
        names = list(guests)[number % len(guests):] + list(guests)[:number % len(guests)]
        for what, work in works.items():
            for name in names:
                results[what][name].append(guests[name].measure(ms, work))
        eprint(f"round {number + 1} of {rounds} is done")
    return results


def rate_row(what: str, ours: Sequence[Result], theirs: Sequence[Result], least: float | None) -> Report:
    ratios = sorted(a.rate / b.rate for a, b in zip(ours, theirs))
    ratio = statistics.median(ratios)
    return {"metric": what, "unit": "/s", "ours": statistics.median(r.rate for r in ours),
            "ordinary": statistics.median(r.rate for r in theirs), "ratio": ratio, "rounds": ratios,
            "cpu_us": [statistics.median(r.cpu_us for r in side) for side in (ours, theirs)],
            "target": least and f">= {least:g} x", "met": least and ratio >= least}


def print_rows(rows: Iterable[Report]) -> None:
    for row in rows:
        text = f"{row['metric']}: {row['ours']:.0f} and {row['ordinary']:.0f} {row['unit']}, ratio {row['ratio']:.2f}"
        if "rounds" in row:
            text += f" ({row['rounds'][0]:.2f} to {row['rounds'][-1]:.2f})"
        if "cpu_us" in row:
            text += ", CPU time {:.0f} and {:.0f} us".format(*row["cpu_us"])
        print(text + (f" (target: {row['target']})" if row.get("target") else ""))


def guest_parser(doc: str) -> argparse.ArgumentParser:
    parser = parser_of(doc, "one short round", quick="one round")
    parser.add_argument("--guest", required=True, type=absolute, help="the image bare_guest.bin")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--inside", type=pathlib.Path, help=argparse.SUPPRESS)
    return parser


def run_isolated(name: str, options: argparse.Namespace,
                 measure: Callable[[argparse.Namespace, pathlib.Path], list[Report]]) -> int:
    """Runs this program again in new namespaces, where it calls `measure` with a directory. Returns the exit code."""
    if not options.inside:
        if os.geteuid() != 0 or subprocess.run([*ISOLATED, "true"], check=False).returncode != 0:
            eprint(f"{name}: needs root, and namespaces")
            return 77
        with tempfile.TemporaryDirectory(prefix="blixard-bench.", dir=options.dir) as directory:
            os.chmod(directory, 0o755)
            return subprocess.run([*ISOLATED, sys.executable, *sys.argv, "--inside", directory], check=False).returncode
    if options.quick or options.smoke:
        options.rounds = 1
    try:
        command("ip", "link", "set", "lo", "up")
        rows = measure(options, options.inside)
    except (AssertionError, Failed, subprocess.TimeoutExpired) as failed:
        eprint(f"{name}: {failed}")
        return 1
    print_rows(rows)
    if options.json:
        options.json.write_text(json.dumps({"rows": rows}, indent=1) + "\n")
    return 0
