#!/usr/bin/env python3
"""Compares the total time and the downtime of a live migration with those of a manual QEMU migration.

Both guests are emulated, have a disk, have filled half of their memory, and are paused before their memory is
copied. The two methods alternate, with and without TLS. In the manual migration, starting the target QEMU is part of
the time, as it is for Blixard; both QEMU processes share one disk file, and TLS uses a pre-shared key. Blixard's VM
has a replica on each of two nodes, and is timed from the command to its answer.
"""
from __future__ import annotations

import argparse
import contextlib
import json
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from compare import Failed, Report, eprint
from on_cluster import parser_of, run
from with_qemu import Metric, print_metrics

if TYPE_CHECKING:
    from harness import Cluster

TARGET = "<= 1.2 x"
BOOT_SECONDS = 600
# Fills memory in large blocks, because an emulated guest needs seconds to write one MiB line by line.
FILLS = """mount -o remount,size=90% /tmp; dd if=/dev/urandom of=/tmp/seed bs=64k count=16
for i in $(seq {}); do echo /tmp/seed; done | xargs cat >/tmp/fill && echo filled
"""
Times = tuple[float, float]  # total time and downtime, in seconds


class Qemu:
    """A manually started QEMU, and its QMP monitor."""

    def __init__(self, argv: Sequence[str]) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self.process = subprocess.Popen(
                [*argv, "-chardev", f"socket,id=qmp,fd={theirs.fileno()}", "-mon", "chardev=qmp,mode=control"],
                pass_fds=[theirs.fileno()], stdin=subprocess.DEVNULL)
            self.monitor = ours.makefile("rw")
        self.statuses: list[str] = []
        self.ask("qmp_capabilities")

    def receive(self) -> Report:
        if not (line := self.monitor.readline()):
            raise Failed("QEMU has exited")
        message: Report = json.loads(line)
        if message.get("event") == "MIGRATION":
            self.statuses.append(message["data"]["status"])
        if "error" in message or "failed" in self.statuses:
            raise Failed(f"QEMU: {message}")
        return message

    def ask(self, command: str, arguments: Report | None = None) -> Any:
        print(json.dumps({"execute": command, "arguments": arguments or {}}), file=self.monitor, flush=True)
        while "return" not in (message := self.receive()):
            pass
        return message["return"]

    def prepare(self, tls: str) -> None:
        self.statuses.clear()
        self.ask("migrate-set-capabilities",
                 {"capabilities": [{"capability": name, "state": True} for name in ("events", "return-path")]})
        self.ask("migrate-set-parameters", {"max-bandwidth": 1 << 40, "tls-creds": tls})

    def wait_until_completed(self) -> None:
        while "completed" not in self.statuses:
            self.receive()

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
        with contextlib.suppress(OSError):
            self.monitor.close()


class PlainQemu:
    def __init__(self, directory: pathlib.Path, guest: Sequence[str], mebibytes: int) -> None:
        import harness
        (directory / "keys.psk").write_text(f"qemu:{os.urandom(32).hex()}\n")
        disk, console = directory / "by-hand.raw", directory / "by-hand.log"
        with disk.open("wb") as file:
            file.truncate(1 << 26)
        self.argv = ["qemu-system-x86_64", "-machine", "q35", "-accel", "tcg", "-cpu", "max", "-m", str(mebibytes),
                     "-nodefaults", "-display", "none", "-kernel", guest[1], "-initrd", guest[3],
                     "-append", f"console=ttyS0 no_timer_check {guest[5]}", "-serial", f"file:{console}",
                     "-drive", f"file={disk},format=raw,if=virtio"]
        for side in ("client", "server"):
            self.argv += ["-object", f"tls-creds-psk,id={side},dir={directory},endpoint={side}"]
        self.qemu = Qemu(self.argv)
        harness.eventually("the plain QEMU guest is up", lambda: b"filled" in console.read_bytes(), BOOT_SECONDS)

    def migrate(self, tls: bool) -> Times:
        import ports
        where = {"uri": f"tcp:127.0.0.1:{ports.free_port()}"}
        begin = time.monotonic()
        source, self.qemu = self.qemu, Qemu([*self.argv, "-S", "-incoming", "defer"])
        try:
            self.qemu.prepare("server" if tls else "")
            self.qemu.ask("migrate-incoming", where)
            source.prepare("client" if tls else "")
            stopped = time.monotonic()
            source.ask("stop")
            source.ask("migrate", where)
            source.wait_until_completed()
            self.qemu.wait_until_completed()
            self.qemu.ask("cont")
            end = time.monotonic()
        finally:
            source.end()
        return end - begin, end - stopped


def ours(cluster: Cluster, guest: Sequence[str], mebibytes: int) -> Callable[[], Times]:
    """Starts the guest in the cluster, and returns a function that migrates it."""
    import harness
    number = cluster.ok("vm", "create", "web", *guest, "--memory", f"{mebibytes}M", "--vcpus", "1", "--disk", "64M",
                        "--replicas", "2")["id"]

    def is_ready() -> bool:
        states = [copy["state"] for disk in cluster.ok("vm", "show", "web")["disks"] for copy in disk["copies"]]
        logs = [node.data / "vms" / str(number) / "console.log" for node in cluster]
        return states == ["sync"] * 2 and any(log.exists() and b"filled" in log.read_bytes() for log in logs)

    def migrate() -> Times:
        harness.eventually("our guest is up", is_ready, BOOT_SECONDS)
        begin = time.monotonic()
        moved = cluster.ok("vm", "migrate", "web", "--live", "--until-done")["last_move"]
        return time.monotonic() - begin, moved["still_ms"] / 1000
    return migrate


def measure(plain: Cluster, options: argparse.Namespace) -> Report:
    import certificates
    import harness
    import writing_guest
    directory = pathlib.Path(plain.directory)
    guest = writing_guest.flags(directory, {"writer": FILLS.format(options.mebibytes // 2 - 64).encode()})[:6]
    results = []
    with contextlib.ExitStack() as stack:
        (directory / "tls").mkdir()
        certs = certificates.Certificates(directory / "tls/certs", 1, 2)
        secure = harness.Cluster(directory / "tls", ["--backend", "qemu", "--network", "off"])
        secure.client_env = certs.env("node-1")
        stack.callback(secure.end)
        for number in (1, 2):
            secure.add(*certs.flags(f"node-{number}"))
        clusters = {True: secure.wait_voters()} if options.smoke else {False: plain, True: secure.wait_voters()}
        migrations = {tls: ours(cluster, guest, options.mebibytes) for tls, cluster in clusters.items()}
        plain_qemu = PlainQemu(directory, guest, options.mebibytes)
        stack.callback(lambda: plain_qemu.qemu.end())
        for migrate in migrations.values():  # warm-up; afterwards all guests have booted
            migrate()
        for tls, migrate in migrations.items():
            eprint(f"migrations {'with' if tls else 'without'} TLS")
            rounds = [(migrate(), plain_qemu.migrate(tls)) for _ in range(options.rounds)]
            eprint("; ".join(f"{a[0]:.2f} ({a[1]:.2f} downtime) / {b[0]:.2f} ({b[1]:.2f})" for a, b in rounds))
            for i, what in enumerate(("total time", "downtime")):
                ours_s, hand_s = (statistics.median(times[i] for times in side) for side in zip(*rounds))
                results.append(Metric(what + (", with TLS" if tls else ""), "s", ours_s, hand_s, TARGET))
    return {"results": results}


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    options = parser_of(__doc__, "one small migration, with TLS", "three migrations").parse_args(arguments)
    options.rounds, options.mebibytes = (1, 160) if options.smoke else (3 if options.quick else 7, 1024)
    return options


if __name__ == "__main__":
    sys.exit(run("migrations.py", options_of(sys.argv[1:]), measure, print_metrics, nodes=2))
