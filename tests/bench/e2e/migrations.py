#!/usr/bin/env python3
"""A live move beside QEMU's own migration by hand: the whole move, and how long the guest stands still.

Both guests are emulated and stop first, have a disk, and have filled half of their memory. They take turns, with and
without TLS. By hand the second QEMU is started with the move, as ours is; both of them share one file as their disk,
and TLS has a key that both know. Ours has a copy on each of two nodes, and is timed from the command to its answer.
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

from compare import Failed, Report, say
from on_cluster import parser_of, run

if TYPE_CHECKING:
    from harness import Cluster

TARGET = "<= 1.2"
BOOT_SECONDS = 600
# In large blocks: an emulated guest needs seconds for a MiB that it writes line by line.
FILLS = """mount -o remount,size=90% /tmp; dd if=/dev/urandom of=/tmp/seed bs=64k count=16
for i in $(seq {}); do echo /tmp/seed; done | xargs cat >/tmp/fill && echo filled
"""
Times = tuple[float, float]  # of the whole move and of standing still, in seconds


class Qemu:
    """One by hand, and its monitor."""

    def __init__(self, argv: Sequence[str]) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self.process = subprocess.Popen(
                [*argv, "-chardev", f"socket,id=qmp,fd={theirs.fileno()}", "-mon", "chardev=qmp,mode=control"],
                pass_fds=[theirs.fileno()], stdin=subprocess.DEVNULL)
            self.monitor = ours.makefile("rw")
        self.statuses: list[str] = []
        self.ask("qmp_capabilities")

    def hear(self) -> Report:
        if not (line := self.monitor.readline()):
            raise Failed("QEMU has ended")
        said: Report = json.loads(line)
        if said.get("event") == "MIGRATION":
            self.statuses.append(said["data"]["status"])
        if "error" in said or "failed" in self.statuses:
            raise Failed(f"QEMU: {said}")
        return said

    def ask(self, command: str, arguments: Report | None = None) -> Any:
        print(json.dumps({"execute": command, "arguments": arguments or {}}), file=self.monitor, flush=True)
        while "return" not in (said := self.hear()):
            pass
        return said["return"]

    def prepare(self, tls: str) -> None:
        self.statuses.clear()
        self.ask("migrate-set-capabilities",
                 {"capabilities": [{"capability": name, "state": True} for name in ("events", "return-path")]})
        self.ask("migrate-set-parameters", {"max-bandwidth": 1 << 40, "tls-creds": tls})

    def completes(self) -> None:
        while "completed" not in self.statuses:
            self.hear()

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
        with contextlib.suppress(OSError):
            self.monitor.close()


class ByHand:
    def __init__(self, folder: pathlib.Path, guest: Sequence[str], mebibytes: int) -> None:
        import harness
        (folder / "keys.psk").write_text(f"qemu:{os.urandom(32).hex()}\n")
        disk, console = folder / "by-hand.raw", folder / "by-hand.log"
        with disk.open("wb") as file:
            file.truncate(1 << 26)
        self.argv = ["qemu-system-x86_64", "-machine", "q35", "-accel", "tcg", "-cpu", "max", "-m", str(mebibytes),
                     "-nodefaults", "-display", "none", "-kernel", guest[1], "-initrd", guest[3],
                     "-append", f"console=ttyS0 no_timer_check {guest[5]}", "-serial", f"file:{console}",
                     "-drive", f"file={disk},format=raw,if=virtio"]
        for side in ("client", "server"):
            self.argv += ["-object", f"tls-creds-psk,id={side},dir={folder},endpoint={side}"]
        self.qemu = Qemu(self.argv)
        harness.eventually("the guest by hand is up", lambda: b"filled" in console.read_bytes(), BOOT_SECONDS)

    def move(self, tls: bool) -> Times:
        import harness
        where = {"uri": f"tcp:127.0.0.1:{harness.free_port()}"}
        begin = time.monotonic()
        source, self.qemu = self.qemu, Qemu([*self.argv, "-S", "-incoming", "defer"])
        try:
            self.qemu.prepare("server" if tls else "")
            self.qemu.ask("migrate-incoming", where)
            source.prepare("client" if tls else "")
            stopped = time.monotonic()
            source.ask("stop")
            source.ask("migrate", where)
            source.completes()
            self.qemu.completes()
            self.qemu.ask("cont")
            end = time.monotonic()
        finally:
            source.end()
        return end - begin, end - stopped


def ours(cluster: Cluster, guest: Sequence[str], mebibytes: int) -> Callable[[], Times]:
    """Starts the guest there, and returns what moves it."""
    import harness
    harness.eventually("the cluster moves live", lambda: cluster.ok("cluster", "status")["level"] >= 2)
    number = cluster.ok("vm", "create", "web", *guest, "--memory", f"{mebibytes}M", "--vcpus", "1", "--disk", "64M",
                        "--copies", "2")["id"]

    def is_at_rest() -> bool:
        copies = [copy["state"] for disk in cluster.ok("vm", "show", "web")["disks"] for copy in disk["copies"]]
        logs = [node.data / "vms" / str(number) / "console.log" for node in cluster]
        return copies == ["sync"] * 2 and any(log.exists() and b"filled" in log.read_bytes() for log in logs)

    def move() -> Times:
        harness.eventually("our guest is up", is_at_rest, BOOT_SECONDS)
        begin = time.monotonic()
        moved = cluster.ok("vm", "move", "web", "--live", "--until-done")["last_move"]
        return time.monotonic() - begin, moved["still_ms"] / 1000
    return move


def measure(plain: Cluster, options: argparse.Namespace) -> Report:
    import certificates
    import harness
    import writing_guest
    folder = pathlib.Path(plain.directory)
    guest = writing_guest.flags(folder, {"writer": FILLS.format(options.mebibytes // 2 - 64).encode()})[:6]
    figures = []
    with contextlib.ExitStack() as stack:
        (folder / "tls").mkdir()
        certs = certificates.Certificates(folder / "tls/certs", 1, 2)
        secure = harness.Cluster(folder / "tls", ["--backend", "qemu", "--network", "off"])
        secure.client_env = certs.env("node-1")
        stack.callback(secure.end)
        for number in (1, 2):
            secure.add(*certs.flags(f"node-{number}"))
        clusters = {True: secure.wait_voters()} if options.smoke else {False: plain, True: secure.wait_voters()}
        moves = {tls: ours(cluster, guest, options.mebibytes) for tls, cluster in clusters.items()}
        by_hand = ByHand(folder, guest, options.mebibytes)
        stack.callback(lambda: by_hand.qemu.end())
        for move in moves.values():  # all guests are up behind these
            move()
        for tls, move in moves.items():
            say(f"moves {'with' if tls else 'without'} TLS")
            rounds = [(move(), by_hand.move(tls)) for _ in range(options.rounds)]
            say("; ".join(f"{a[0]:.2f} ({a[1]:.2f} still) / {b[0]:.2f} ({b[1]:.2f})" for a, b in rounds))
            for i, what in enumerate(("whole move", "standing still")):
                ours_s, hand_s = (statistics.median(times[i] for times in side) for side in zip(*rounds))
                figures.append((f"{what}, {options.mebibytes} MiB{', TLS' if tls else ''}: {ours_s:.2f} s / "
                                f"{hand_s:.2f} s by hand", ours_s / hand_s, TARGET))
    return {"figures": figures}


def print_report(report: Report) -> None:
    for what, value, wanted in report["figures"]:
        print(f"{what}: {value:.2f} (wanted: {wanted})")


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    options = parser_of(__doc__, "one move of a small guest, with TLS", "three moves").parse_args(arguments)
    options.rounds, options.mebibytes = (1, 160) if options.smoke else (3 if options.quick else 7, 1024)
    return options


if __name__ == "__main__":
    sys.exit(run("migrations.py", options_of(sys.argv[1:]), measure, print_report, nodes=2))
