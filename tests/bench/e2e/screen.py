#!/usr/bin/env python3
"""Measures access to a VM's screen, compared with the sockets of a plain QEMU.

    screen.py --bin BLIXARD [--smoke] [--json FILE]

Uses two nodes with TLS. The guest is a boot sector that fills 640 x 400 pixels with noise and paints a stripe for
each key (painting_disk.py). It runs three times: as a VM with a screen, as a VM without one, and in a plain QEMU
that this program starts. Each round accesses the screen through the HTTP API of the VM's node, through that of the
other node, and through the plain QEMU's QMP and VNC sockets. Frames are raw pixels, 1 MB each. The results are
medians.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if QEMU is missing.
"""
from __future__ import annotations

import argparse
import contextlib
import functools
import pathlib
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from on_cluster import parser_of
from with_qemu import TIMEOUT, Metric, medians, run_with_qemu, seconds_of

if TYPE_CHECKING:
    from api import Api
    from harness import Cluster
    from vnc import Vnc

SCREENSHOT_PAUSE = 0.3  # a VM allows four screenshots a second
WAYS = ("the VM's node", "another node")


def start_nodes(cluster: Cluster) -> list[Callable[[], Api]]:
    """Starts two nodes and adds the guest's image. Returns, for each node, a function that creates an API client."""
    import painting_disk
    from api import Api, tls_context
    from certificates import Certificates
    certs = Certificates(cluster.directory / "certs", 1, 2)
    cluster.client_env = certs.env("node-1")
    for number in (1, 2):
        cluster.add(*certs.flags(f"node-{number}"))
    cluster.wait_ready().wait_voters()
    (cluster.directory / "paints.raw").write_bytes(painting_disk.image())
    cluster.ok("image", "add", "paints", str(cluster.directory / "paints.raw"))
    cluster.ok("access", "grant", "olga", "operator", "--tenant", "default")
    token, tls = cluster.ok("token", "create", "olga")["token"], tls_context(cluster.client_env["BLIXARD_TLS_CA"])
    return [functools.partial(Api, node.url, token, tls) for node in cluster]


def start_vm(cluster: Cluster, name: str, *flags: str) -> int:
    """Starts a VM on the first node and waits until it has painted. Returns the pid of its QEMU."""
    from harness import eventually
    cluster.ok("vm", "create", name, "--image", "paints", "--memory", "64M", "--node", "1", "--replicas", "1", *flags)
    cluster.ok("wait", "vm", name, "--timeout", str(TIMEOUT), timeout=TIMEOUT)
    eventually("the guest has painted", lambda: "^" in "".join(cluster.ok("vm", "logs", name)["lines"]), TIMEOUT)
    return cluster.ok("vm", "show", name)["pid"]


@contextlib.contextmanager
def bare_qemu(directory: pathlib.Path) -> Iterator[Callable[[], bytes]]:
    """Runs a plain QEMU with its VNC socket at DIRECTORY/vnc. Yields a function that takes a screenshot."""
    from harness import eventually
    ours, its = socket.socketpair()
    console = directory / "console"
    qemu = subprocess.Popen(
        ["qemu-system-x86_64", "-nodefaults", "-machine", "q35", "-m", "64", "-device", "VGA", "-vnc", "unix:vnc",
         "-drive", "file=paints.raw,format=raw,if=virtio", "-serial", f"file:{console}",
         "-chardev", f"socket,id=qmp,fd={its.fileno()}", "-mon", "qmp,mode=control"],
        cwd=directory, pass_fds=[its.fileno()], stdin=subprocess.DEVNULL)
    its.close()
    try:
        with ours, ours.makefile("rb") as answers:
            def execute(command: bytes) -> None:
                ours.sendall(command)
                assert any(line.startswith(b'{"return"') for line in answers), "QEMU has exited"

            def screenshot() -> bytes:
                execute(b'{"execute": "screendump", "arguments": {"format": "png", "filename": "bare.png"}}')
                return (directory / "bare.png").read_bytes()

            execute(b'{"execute": "qmp_capabilities"}')
            eventually("the bare guest has painted", lambda: b"^" in console.read_bytes(), TIMEOUT)
            yield screenshot
    finally:
        qemu.kill()
        qemu.wait()


def processor_seconds(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def percent_of_a_core(pids: list[int], seconds: float) -> list[float]:
    before = [processor_seconds(pid) for pid in pids]
    time.sleep(seconds)
    return [(processor_seconds(pid) - had) / seconds * 100 for pid, had in zip(pids, before)]


def screenshot_of(api: Api) -> bytes:
    got = api.raw("GET", "/v1/vm/screen?name=pc")
    assert got.status == 200, got.body
    return got.body


def screenshot_ms(camera: Callable[[], bytes]) -> float:
    time.sleep(SCREENSHOT_PAUSE)
    return seconds_of(camera) * 1000


def key_ms(viewer: Vnc, key: str) -> float:
    """Returns the milliseconds from a key press until the viewer shows that key's stripe."""
    started = time.monotonic()
    viewer.press(key)
    while viewer.update(only_changes=True)[0] != key:
        pass
    return (time.monotonic() - started) * 1000


def frames_a_second(viewer: Vnc, frames: int) -> float:
    viewer.update()  # start just after one of QEMU's screen refreshes
    return frames / seconds_of(lambda: [viewer.update() for _ in range(frames)])


def one_viewer(directory: pathlib.Path, clients: list[Callable[[], Api]], turns: int, frames: int) -> Iterator[Metric]:
    from painting_disk import BLUE, GREEN
    from vnc import SocketViewer, Viewer
    with contextlib.ExitStack() as stack:
        apis = [stack.enter_context(contextlib.closing(client())) for client in clients]
        cameras: list[Callable[[], bytes]] = [functools.partial(screenshot_of, api) for api in apis]
        cameras.append(stack.enter_context(bare_qemu(directory)))
        screenshots = [[screenshot_ms(camera) for camera in cameras] for _ in range(turns)]
        openers: list[Callable[[], Vnc]] = [functools.partial(Viewer, api, name="pc") for api in apis]
        openers.append(functools.partial(SocketViewer, directory / "vnc"))
        keys: list[list[float]] = []
        rates: list[list[float]] = []
        for _ in range(turns):
            keys.append([])
            rates.append([])
            for opener in openers:
                with contextlib.closing(opener().greet()) as viewer:
                    rates[-1].append(frames_a_second(viewer, frames))
                    keys[-1].append(key_ms(viewer, GREEN if viewer.painted() == BLUE else BLUE))
    for what, unit, rows, target in (("a PNG", "ms", screenshots, "<= 1.5 x"),
                                     ("key to screen", "ms", keys, "<= 1.5 x"),
                                     ("whole frames", "/s", rates, ">= 0.8 x")):
        *ours, bare = medians(rows)
        for way, value in zip(WAYS, ours):
            yield Metric(f"{what} through {way}", unit, value, bare, target)


def idle_cost(cluster: Cluster, seconds: float) -> Metric:
    pids = [start_vm(cluster, "pc"), start_vm(cluster, "blind", "--screen", "off")]
    with_one, without = percent_of_a_core(pids, seconds)
    cluster.ok("vm", "delete", "blind", "--force", "--now")
    return Metric("QEMU with an unwatched screen, vs. no screen", "% of a core", with_one, without, None)


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Metric]:
    clients = start_nodes(cluster)
    yield idle_cost(cluster, 0.2 if options.smoke else 5)
    yield from one_viewer(cluster.directory, clients, *((1, 1) if options.smoke else (7, 10)))


if __name__ == "__main__":
    sys.exit(run_with_qemu("screen.py", parser_of(__doc__, "one round").parse_args(), measure))
