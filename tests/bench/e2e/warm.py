#!/usr/bin/env python3
"""A start from a saved memory, beside a boot and beside QEMU started by hand from such a file.

    warm.py --bin BLIXARD [--quick | --smoke] [--json FILE]

One node, and the default guest with its agent, 128 MiB and a disk; all guests are emulated. Ours are timed from the
start of `vm create`, QEMU's from the start of its process, in turns, alone and many at once. A guest runs when the
cluster says so, or when QEMU has answered `cont`. It answers when its web server has sent a page: ours are asked at
their own address after `wait vm`, the others through a port that QEMU forwards. By hand nothing is renewed: such copies
have the same addresses, keys and random numbers. Memory is QEMU's Pss, and with ours that of its guard, too.

The steps of one start are taken in rounds of their own, from when the VM's files and its link appear. The renewal is
what is left of QEMU's time until the VM runs, after the time that QEMU takes by hand.

Exit codes: 0 it ran (met targets or not), 1 something failed, 77 there is no QEMU, or it is not root.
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

from compare import Failed, Report, say
from migrations import Qemu
from on_cluster import parser_of
from permissions import ROOT

if TYPE_CHECKING:
    from harness import Cluster

PATIENCE = 600
TARGET = 1.2  # of QEMU's own start
MEMORY, DISK_BYTES = "128M", 16 << 20
T = TypeVar("T")


class Start(NamedTuple):
    """Of the last one, where many start at once; the memory is the mean."""
    runs_s: float
    answers_s: float
    pss_mib: float


def pss_mib(pid: int) -> float:
    found = re.search(r"^Pss: +(\d+)", pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text(), re.M)
    return int(found[1]) / 1024 if found else 0


def fetch_page(host: str, port: int = 80) -> None:
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=PATIENCE)) as server:
        server.request("GET", "/")
        if (page := server.getresponse().read()) != b"blixard guest\n":
            raise Failed(f"{host}:{port} has answered {page!r}")


def at_once(count: int, work: Callable[[int], T]) -> list[T]:
    with concurrent.futures.ThreadPoolExecutor(count) as threads:
        return list(threads.map(work, range(count)))


def median_of(starts: Sequence[Start]) -> Report:
    return {name: statistics.median(getattr(one, name) for one in starts) for name in Start._fields}


# ---------------------------------------------------------------- QEMU by hand

class ByHand:
    """A template that QEMU alone has made of the same guest, and copies of it."""

    def __init__(self, folder: pathlib.Path, guest: pathlib.Path, cpu: str) -> None:
        self.folder, self.guest, self.cpu = folder, guest, cpu
        folder.mkdir()
        with contextlib.ExitStack() as ends:
            qemu = self.launch(ends, "template", "127.0.1.0", "on")
            console, until = folder / "template.console", time.monotonic() + PATIENCE
            while b"guest ready" not in console.read_bytes() and time.monotonic() < until:
                time.sleep(0.1)
            qemu.ask("stop")
            qemu.ask("migrate", {"uri": f"exec:cat >{folder}/state"})
            self.complete(qemu)

    def launch(self, ends: contextlib.ExitStack, name: str, host: str, share: str, *more: str) -> Qemu:
        """Port 80 of `host`, an address of loopback, leads to the guest."""
        own = self.folder / name
        with own.with_suffix(".disk").open("wb") as disk:
            disk.truncate(DISK_BYTES)
        qemu = Qemu([
            "qemu-system-x86_64", "-machine", "q35,memory-backend=ram", "-accel", "tcg", "-cpu", self.cpu, "-m", MEMORY,
            "-object", f"memory-backend-file,id=ram,size={MEMORY},mem-path={self.folder}/ram,share={share}",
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
            qemu.hear()

    def start(self, count: int) -> Start:
        with contextlib.ExitStack() as ends:
            begun = time.monotonic()

            def one(number: int) -> tuple[float, float, int]:
                host = f"127.0.1.{number + 1}"
                qemu = self.launch(ends, f"copy{number}", host, "off", "-incoming", "defer")
                qemu.ask("migrate-incoming", {"uri": f"exec:cat {self.folder}/state"})
                self.complete(qemu)
                qemu.ask("cont")
                runs = time.monotonic() - begun
                fetch_page(host)
                return runs, time.monotonic() - begun, qemu.process.pid

            runs, answers, pids = zip(*at_once(count, one))
            start = Start(max(runs), max(answers), statistics.mean(map(pss_mib, pids)))
        return start


# ---------------------------------------------------------------- ours

class Ours:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.data = cluster, cluster[0].data
        self.cold = self.timed(["base"], ("--memory", MEMORY, "--disk", str(DISK_BYTES)))
        self.cpu = cluster.ok("vm", "show", "base")["cpu"]["model"]
        cluster.ok("snapshot", "create", "base@warm", "--memory", timeout=PATIENCE)
        cluster.ok("vm", "stop", "base", "--force")
        cluster.ok("wait", "vm", "base", "--for", "stopped", timeout=PATIENCE)

    def timed(self, names: Sequence[str], flags: Sequence[str]) -> Start:
        def answers(number: int) -> float:
            fetch_page(self.cluster.ok("wait", "vm", names[number], timeout=PATIENCE)["nics"][0]["address"])
            return time.time()

        begun = time.time()
        self.cluster.ok("vm", "create", *names, *flags, timeout=PATIENCE)
        answered = max(at_once(len(names), answers))
        vms = [vm for vm in self.cluster.ok("vm", "list")["vms"] if vm["name"] in names]
        for vm in vms:
            if "--image" in flags and vm["warm"]["state"] != "warm":
                raise Failed(f"{vm['name']} did not start warm: {vm['warm']}")
        return Start(max(vm["phase_ms"] for vm in vms) / 1000 - begun, answered - begun,
                     statistics.mean(pss_mib(vm["pid"]) + pss_mib(self.guard_of(vm)) for vm in vms))

    def guard_of(self, vm: Report) -> int:
        return int(json.loads((self.data / f"vms/{vm['id']}/state.json").read_text())["guard_pid"])

    def delete(self, names: Sequence[str]) -> None:
        self.cluster.ok("vm", "delete", *names, "--now", "--force", "--yes", timeout=PATIENCE)
        for name in names:
            self.cluster.ok("wait", "vm", name, "--for", "deleted", timeout=PATIENCE)

    def start(self, count: int) -> Start:
        names = [f"job-{n + 1}" for n in range(count)]
        start = self.timed(names, ("--image", "base@warm"))
        self.delete(names)
        return start

    def steps(self) -> dict[str, float]:
        """When each step of one start has ended, in seconds since the command."""
        folders, links = set(self.data.glob("vms/*")), set(socket.if_nameindex())
        seen: dict[str, float] = {}
        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            begun = time.time()
            created = thread.submit(self.cluster.ok, "vm", "create", "job", "--image", "base@warm")
            while "qemu" not in seen and time.time() < begun + PATIENCE:
                if created.done():
                    created.result()  # it may have failed
                own = next(iter(set(self.data.glob("vms/*")) - folders), self.data / "none")
                for step, is_done in (("qemu", (own / "qmp.sock").exists()),  # the last, so looked for first
                                      ("log_entry", own.exists() or created.done()),
                                      ("disk", (own / "spec.json").exists()),
                                      ("guard", (own / "console.log").exists()),
                                      ("link", bool(set(socket.if_nameindex()) - links))):
                    if is_done:
                        seen.setdefault(step, time.time() - begun)
                time.sleep(0.001)
        vm = self.cluster.ok("wait", "vm", "job", timeout=PATIENCE)
        self.delete(["job"])
        if "link" not in seen:
            raise Failed(f"the VM has no link: {self.cluster.ok('node', 'show', '1')['network_reason']}")
        return {"command": vm["created_ms"] / 1000 - begun, **seen, "runs": vm["phase_ms"] / 1000 - begun}


def steps_of(rounds: Sequence[dict[str, float]], by_hand_s: float) -> dict[str, float]:
    """How long each took."""
    ends = {step: statistics.median(one[step] for one in rounds) for step in rounds[0]}
    out, last = {}, 0.0
    for step in ("command", "log_entry", "disk", "guard", "link"):
        out[step], last = max(ends[step] - last, 0), max(ends[step], last)
    return {**out, "qemu": by_hand_s, "renewal": ends["runs"] - last - by_hand_s}


def measure(folder: pathlib.Path, guest: pathlib.Path, many: int, times: int) -> Report:
    import harness
    cluster = harness.Cluster(folder, ["--backend", "qemu", "--network", "routed", "--vcpus", "128", "--memory", "16G"],
                              {"BLIXARD_GUEST_DIR": str(guest)})
    try:
        cluster.add()
        cluster.wait_ready()
        harness.eventually("all rules hold", lambda: cluster.ok("cluster", "status")["level"] >= 2)
        ours = Ours(cluster)
        by_hand = ByHand(folder / "hand", guest, ours.cpu)
        report: Report = {"many": many, "target": TARGET, "cold": ours.cold._asdict()}
        for size, count, rounds in (("one", 1, times), ("many", many, min(times, 3))):
            turns = [(ours.start(count), by_hand.start(count)) for _ in range(rounds)]
            report[f"warm_{size}"], report[f"by_hand_{size}"] = map(median_of, zip(*turns))
        report["steps_s"] = steps_of([ours.steps() for _ in range(times)], report["by_hand_one"]["runs_s"])
        return report
    finally:
        cluster.end()


def show(report: Report) -> None:
    print(f"{'':24}{'runs':>8}{'answers':>10}{'Pss of each':>14}")
    many = f"{report['many']} at once"
    for title, key in (("a boot", "cold"), ("warm", "warm_one"), ("QEMU by hand", "by_hand_one"),
                       (f"warm, {many}", "warm_many"), (f"by hand, {many}", "by_hand_many")):
        print("{:24}{runs_s:6.2f} s{answers_s:8.2f} s{pss_mib:10.0f} MiB".format(title, **report[key]))
    for title, size in (("one", "one"), (many, "many")):
        runs, answers = (report[f"warm_{size}"][key] / report[f"by_hand_{size}"][key]
                         for key in ("runs_s", "answers_s"))
        print(f"warm / by hand, {title}: runs {runs:.2f}, answers {answers:.2f} (wanted: <= {TARGET})")
    print("one start: " + ", ".join(f"{step.replace('_', ' ')} {seconds * 1000:.0f} ms"
                                    for step, seconds in report["steps_s"].items()))


def main() -> int:
    options = parser_of(__doc__, "two at once, once", "ten at once, three times").parse_args()
    os.environ["BLIXARD_BIN"] = options.bin
    sys.path.insert(0, str(ROOT / "tests/integration/lib"))
    import guests
    import lan
    many, times = (2, 1) if options.smoke else (10, 3) if options.quick else (50, 7)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    try:
        lan.require("qemu-system-x86_64", "nft")
        guest = guests.make(agent=True)  # which may need the outside
        lan.enter()
        report = measure(folder, guest, many, times)
    except unittest.SkipTest as lacks:
        say(f"warm.py: {lacks}")
        return 77
    except (AssertionError, Failed, OSError, subprocess.SubprocessError) as failed:
        say(f"warm.py: {failed}")
        return 1
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    show(report)
    if options.json:
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
