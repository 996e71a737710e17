#!/usr/bin/env python3
"""Measures a warm start, compared with a boot and with a plain QEMU that starts from a saved memory file.

    warm.py --bin BLIXARD [--quick | --smoke] [--json FILE]

Uses one node and the default guest with its agent, 128 MiB and a disk; all guests are emulated. Blixard is timed
from the start of `vm create`, and plain QEMU from the start of its process. They alternate, with one guest and with
many in parallel. A guest "runs" when the cluster reports it as running, or when QEMU has answered `cont`. It
"answers" when its web server has sent a page: at the VM's own address after `wait vm`, or through a port that QEMU
forwards. Plain QEMU does not renew a clone's identity, so its clones share addresses, keys and random numbers.
Memory is the Pss of QEMU, plus that of the guard for Blixard.

The steps of a single start are timed in separate rounds, by watching the VM's files and its NIC appear. The time for
renewing the identity is the time from QEMU's start until the VM runs, minus the time that plain QEMU takes.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 without QEMU or root.
"""
from __future__ import annotations

import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from compare import Failed, Report, eprint
from migrations import Qemu
from on_cluster import parser_of
from permissions import ROOT

if TYPE_CHECKING:
    from harness import Cluster

TIMEOUT = 600
TARGETS = {"one": 2, "many": 1.3}  # for the first response, relative to plain QEMU
MEMORY, DISK_BYTES = "128M", 16 << 20
T = TypeVar("T")


class Start(NamedTuple):
    """The times of the last guest if many start in parallel, and their mean memory."""
    runs_s: float
    answers_s: float
    pss_mib: float


def pss_mib(pid: int) -> float:
    found = re.search(r"^Pss: +(\d+)", pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text(), re.M)
    return int(found[1]) / 1024 if found else 0


def fetch_page(host: str, port: int = 80) -> None:
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=TIMEOUT)) as server:
        server.request("GET", "/")
        if (page := server.getresponse().read()) != b"blixard guest\n":
            raise Failed(f"{host}:{port} answered {page!r}")


def in_parallel(count: int, work: Callable[[int], T]) -> list[T]:
    with concurrent.futures.ThreadPoolExecutor(count) as threads:
        return list(threads.map(work, range(count)))


def median_of(starts: Sequence[Start]) -> Report:
    return {name: statistics.median(getattr(one, name) for one in starts) for name in Start._fields}


# ---------------------------------------------------------------- plain QEMU

class PlainQemu:
    """A template of the same guest that plain QEMU has saved, and clones of it."""

    def __init__(self, directory: pathlib.Path, guest: pathlib.Path, cpu: str) -> None:
        self.directory, self.guest, self.cpu = directory, guest, cpu
        directory.mkdir()
        with contextlib.ExitStack() as ends:
            qemu = self.launch(ends, "template", "127.0.1.0", "on")
            console, until = directory / "template.console", time.monotonic() + TIMEOUT
            while b"guest ready" not in console.read_bytes() and time.monotonic() < until:
                time.sleep(0.1)
            qemu.ask("stop")
            qemu.ask("migrate", {"uri": f"exec:cat >{directory}/state"})
            self.complete(qemu)

    def launch(self, ends: contextlib.ExitStack, name: str, host: str, share: str, *more: str) -> Qemu:
        """Starts QEMU, forwarding port 80 of the loopback address `host` to the guest."""
        own = self.directory / name
        with own.with_suffix(".disk").open("wb") as disk:
            disk.truncate(DISK_BYTES)
        qemu = Qemu([
            "qemu-system-x86_64", "-machine", "q35,memory-backend=ram", "-accel", "tcg", "-cpu", self.cpu, "-m", MEMORY,
            "-object", f"memory-backend-file,id=ram,size={MEMORY},mem-path={self.directory}/ram,share={share}",
            "-nodefaults", "-no-user-config", "-display", "none", "-serial", f"file:{own}.console",
            "-kernel", f"{self.guest}/vmlinuz", "-initrd", f"{self.guest}/initrd.img",
            "-append", "console=ttyS0 panic=1 no_timer_check", "-drive", f"file={own}.disk,format=raw,if=virtio",
            "-nic", f"user,restrict=on,model=virtio-net-pci,hostfwd=tcp:{host}:80-:80",
            "-chardev", f"socket,id=agent,server=on,wait=off,path={own}.agent", "-device", "virtio-serial-pci",
            "-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0", *more])
        ends.callback(qemu.process.wait)
        ends.callback(qemu.process.kill)
        qemu.ask("migrate-set-capabilities",
                 {"capabilities": [{"capability": one, "state": True} for one in ("events", "x-ignore-shared")]})
        return qemu

    @staticmethod
    def complete(qemu: Qemu) -> None:
        while "completed" not in qemu.statuses:
            qemu.receive()

    def start(self, count: int) -> Start:
        with contextlib.ExitStack() as ends:
            started = time.monotonic()

            def one(number: int) -> tuple[float, float, int]:
                host = f"127.0.1.{number + 1}"
                qemu = self.launch(ends, f"copy{number}", host, "off", "-incoming", "defer")
                qemu.ask("migrate-incoming", {"uri": f"exec:cat {self.directory}/state"})
                self.complete(qemu)
                qemu.ask("cont")
                runs = time.monotonic() - started
                fetch_page(host)
                return runs, time.monotonic() - started, qemu.process.pid

            runs, answers, pids = zip(*in_parallel(count, one))
            start = Start(max(runs), max(answers), statistics.mean(map(pss_mib, pids)))
        return start


# ---------------------------------------------------------------- Blixard

class Ours:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.data = cluster, cluster[0].data
        self.cold = self.timed(["base"], ("--memory", MEMORY, "--disk", str(DISK_BYTES)))
        self.cpu = cluster.ok("vm", "show", "base")["cpu"]["model"]
        cluster.ok("snapshot", "create", "base@warm", "--memory", timeout=TIMEOUT)
        cluster.ok("vm", "stop", "base", "--force")
        cluster.ok("wait", "vm", "base", "--for", "stopped", timeout=TIMEOUT)

    def timed(self, names: Sequence[str], flags: Sequence[str]) -> Start:
        def answers(number: int) -> float:
            fetch_page(self.cluster.ok("wait", "vm", names[number], timeout=TIMEOUT)["nics"][0]["address"])
            return time.time()

        started = time.time()
        self.cluster.ok("vm", "create", *names, *flags, timeout=TIMEOUT)
        answered = max(in_parallel(len(names), answers))
        vms = [vm for vm in self.cluster.ok("vm", "list")["vms"] if vm["name"] in names]
        for vm in vms:
            if "--image" in flags and vm["warm"]["state"] != "warm":
                raise Failed(f"{vm['name']} did not start warm: {vm['warm']}")
        return Start(max(vm["phase_ms"] for vm in vms) / 1000 - started, answered - started,
                     statistics.mean(pss_mib(vm["pid"]) + pss_mib(self.guard_of(vm)) for vm in vms))

    def guard_of(self, vm: Report) -> int:
        return int(json.loads((self.data / f"vms/{vm['id']}/state.json").read_text())["guard_pid"])

    def delete(self, names: Sequence[str]) -> None:
        self.cluster.ok("vm", "delete", *names, "--now", "--force", "--yes", timeout=TIMEOUT)
        for name in names:
            self.cluster.ok("wait", "vm", name, "--for", "deleted", timeout=TIMEOUT)

    def start(self, count: int) -> Start:
        names = [f"job-{n + 1}" for n in range(count)]
        start = self.timed(names, ("--image", "base@warm"))
        self.delete(names)
        return start

    def steps(self) -> dict[str, float]:
        """Starts one VM. Returns when each step ended, in seconds since the command."""
        directories, links = set(self.data.glob("vms/*")), set(socket.if_nameindex())
        seen: dict[str, float] = {}
        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            started = time.time()
            created = thread.submit(self.cluster.ok, "vm", "create", "job", "--image", "base@warm")
            while "qemu" not in seen and time.time() < started + TIMEOUT:
                if created.done():
                    created.result()  # raises if the command failed
                own = next(iter(set(self.data.glob("vms/*")) - directories), self.data / "none")
                for step, is_done in (("qemu", (own / "qmp.sock").exists()),  # the last step, so it is checked first
                                      ("log_entry", own.exists() or created.done()),
                                      ("disk", (own / "spec.json").exists()),
                                      ("guard", (own / "console.log").exists()),
                                      ("link", bool(set(socket.if_nameindex()) - links))):
                    if is_done:
                        seen.setdefault(step, time.time() - started)
                time.sleep(0.001)
        vm = self.cluster.ok("wait", "vm", "job", timeout=TIMEOUT)
        self.delete(["job"])
        if "link" not in seen:
            raise Failed(f"the VM has no NIC: {self.cluster.ok('node', 'show', '1')['network_reason']}")
        return {"command": vm["created_ms"] / 1000 - started, **seen, "runs": vm["phase_ms"] / 1000 - started}


def steps_of(rounds: Sequence[dict[str, float]], plain_qemu_s: float) -> dict[str, float]:
    """Returns the duration of each step."""
    ends = {step: statistics.median(one[step] for one in rounds) for step in rounds[0]}
    out, last = {}, 0.0
    for step in ("command", "log_entry", "disk", "guard", "link"):
        out[step], last = max(ends[step] - last, 0), max(ends[step], last)
    return {**out, "qemu": plain_qemu_s, "renewal": ends["runs"] - last - plain_qemu_s}


def measure(directory: pathlib.Path, guest: pathlib.Path, many: int, times: int) -> Report:
    import harness
    cluster = harness.Cluster(directory,
                              ["--backend", "qemu", "--network", "routed", "--vcpus", "128", "--memory", "16G"],
                              {"BLIXARD_GUEST_DIR": str(guest)})
    try:
        cluster.add()
        cluster.wait_ready()
        ours = Ours(cluster)
        plain_qemu = PlainQemu(directory / "hand", guest, ours.cpu)
        report: Report = {"many": many, "targets": TARGETS, "cold": ours.cold._asdict()}
        for size, count, rounds in (("one", 1, times), ("many", many, min(times, 3))):
            turns = [(ours.start(count), plain_qemu.start(count)) for _ in range(rounds)]
            report[f"warm_{size}"], report[f"plain_qemu_{size}"] = map(median_of, zip(*turns))
        report["steps_s"] = steps_of([ours.steps() for _ in range(times)], report["plain_qemu_one"]["runs_s"])
        return report
    finally:
        cluster.end()


def show(report: Report) -> None:
    print(f"{'':24}{'runs':>8}{'answers':>10}{'Pss of each':>14}")
    many = f"{report['many']} in parallel"
    for title, key in (("a boot", "cold"), ("warm", "warm_one"), ("plain QEMU", "plain_qemu_one"),
                       (f"warm, {many}", "warm_many"), (f"QEMU, {many}", "plain_qemu_many")):
        print("{:24}{runs_s:6.2f} s{answers_s:8.2f} s{pss_mib:10.0f} MiB".format(title, **report[key]))
    for title, size in (("one", "one"), (many, "many")):
        runs, answers = (report[f"warm_{size}"][key] / report[f"plain_qemu_{size}"][key]
                         for key in ("runs_s", "answers_s"))
        print(f"warm / plain QEMU, {title}: runs {runs:.2f}, answers {answers:.2f} (target: <= {TARGETS[size]})")
    print("one start: " + ", ".join(f"{step.replace('_', ' ')} {seconds * 1000:.0f} ms"
                                    for step, seconds in report["steps_s"].items()))


def main() -> int:
    options = parser_of(__doc__, "two in parallel, one round", "ten in parallel, three rounds").parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    import guests
    import lan
    many, times = (2, 1) if options.smoke else (10, 3) if options.quick else (50, 7)
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        lan.require("qemu-system-x86_64", "nft")
        guest = guests.make(agent=True)  # may download, so it runs before entering the namespace
        lan.enter()
        report = measure(directory, guest, many, times)
    except unittest.SkipTest as reason:
        eprint(f"warm.py: {reason}")
        return 77
    except (AssertionError, Failed, OSError, subprocess.SubprocessError) as failed:
        eprint(f"warm.py: {failed}")
        return 1
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    show(report)
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
