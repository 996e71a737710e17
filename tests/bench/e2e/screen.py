#!/usr/bin/env python3
"""What the screen of a VM costs, next to the sockets of a QEMU without us.

    screen.py --bin BLIXARD [--smoke] [--json FILE]

Two nodes with TLS. The guest is a boot sector that fills 640 x 400 pixels with noise, and paints a stripe for each key
(painting_disk.py). It runs three times: as a VM with a screen, as one without, and in a QEMU that this program has
started. They are looked at in turns: over the HTTP API of the VM's node, over that of the other node, and at the QMP
and VNC sockets of the bare QEMU. Frames are raw pixels, 1 MB each. Figures are medians of the turns.

Exit codes: 0 it ran (met targets or not), 1 something failed, 77 there is no QEMU.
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
from with_qemu import PATIENCE, Figure, medians, run_with_qemu, seconds_of

if TYPE_CHECKING:
    from api import Api
    from harness import Cluster
    from vnc import Vnc

PICTURE_PAUSE = 0.3  # a VM gives four pictures a second
WAYS = ("the VM's node", "another node")


def start_nodes(cluster: Cluster) -> list[Callable[[], Api]]:
    """With the guest's image. For each node what makes a client of its API."""
    import painting_disk
    from api import Api, tls_context
    from certificates import Certificates
    from harness import eventually
    certs = Certificates(cluster.directory / "certs", 1, 2)
    cluster.client_env = certs.env("node-1")
    for number in (1, 2):
        cluster.add(*certs.flags(f"node-{number}"))
    cluster.wait_ready().wait_voters()
    eventually("the cluster knows screens", lambda: cluster.ok("cluster", "status")["level"] >= 2)
    (cluster.directory / "paints.raw").write_bytes(painting_disk.image())
    cluster.ok("image", "add", "paints", str(cluster.directory / "paints.raw"))
    cluster.ok("access", "grant", "olga", "operator", "--tenant", "default")
    token, tls = cluster.ok("token", "create", "olga")["word"], tls_context(cluster.client_env["BLIXARD_TLS_CA"])
    return [functools.partial(Api, node.url, token, tls) for node in cluster]


def start_vm(cluster: Cluster, name: str, *flags: str) -> int:
    """On the first node: the pid of its QEMU, when it has painted."""
    from harness import eventually
    cluster.ok("vm", "create", name, "--image", "paints", "--memory", "64M", "--node", "1", "--copies", "1", *flags)
    cluster.ok("wait", "vm", name, "--timeout", str(PATIENCE), timeout=PATIENCE)
    eventually("the guest has painted", lambda: "^" in "".join(cluster.ok("vm", "logs", name)["lines"]), PATIENCE)
    return cluster.ok("vm", "show", name)["pid"]


@contextlib.contextmanager
def bare_qemu(folder: pathlib.Path) -> Iterator[Callable[[], bytes]]:
    """With its VNC at FOLDER/vnc. Gives what takes a picture."""
    from harness import eventually
    ours, its = socket.socketpair()
    console = folder / "console"
    qemu = subprocess.Popen(
        ["qemu-system-x86_64", "-nodefaults", "-machine", "q35", "-m", "64", "-device", "VGA", "-vnc", "unix:vnc",
         "-drive", "file=paints.raw,format=raw,if=virtio", "-serial", f"file:{console}",
         "-chardev", f"socket,id=qmp,fd={its.fileno()}", "-mon", "qmp,mode=control"],
        cwd=folder, pass_fds=[its.fileno()], stdin=subprocess.DEVNULL)
    its.close()
    try:
        with ours, ours.makefile("rb") as answers:
            def execute(command: bytes) -> None:
                ours.sendall(command)
                assert any(line.startswith(b'{"return"') for line in answers), "QEMU has ended"

            def picture() -> bytes:
                execute(b'{"execute": "screendump", "arguments": {"format": "png", "filename": "bare.png"}}')
                return (folder / "bare.png").read_bytes()

            execute(b'{"execute": "qmp_capabilities"}')
            eventually("the bare guest has painted", lambda: b"^" in console.read_bytes(), PATIENCE)
            yield picture
    finally:
        qemu.kill()
        qemu.wait()


def processor_seconds(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def percent_of_a_core(pids: list[int], seconds: float) -> list[float]:
    before = [processor_seconds(pid) for pid in pids]
    time.sleep(seconds)
    return [(processor_seconds(pid) - had) / seconds * 100 for pid, had in zip(pids, before)]


def picture_of(api: Api) -> bytes:
    got = api.raw("GET", "/v1/vm/screen?name=pc")
    assert got.status == 200, got.body
    return got.body


def picture_ms(camera: Callable[[], bytes]) -> float:
    time.sleep(PICTURE_PAUSE)
    return seconds_of(camera) * 1000


def key_ms(viewer: Vnc, key: str) -> float:
    """From the key until the viewer has the stripe in its colour."""
    begun = time.monotonic()
    viewer.press(key)
    while viewer.update(only_changes=True)[0] != key:
        pass
    return (time.monotonic() - begun) * 1000


def frames_a_second(viewer: Vnc, frames: int) -> float:
    viewer.update()  # begins right after one of QEMU's looks at the screen
    return frames / seconds_of(lambda: [viewer.update() for _ in range(frames)])


def one_viewer(folder: pathlib.Path, clients: list[Callable[[], Api]], turns: int, frames: int) -> Iterator[Figure]:
    from painting_disk import BLUE, GREEN
    from vnc import SocketViewer, Viewer
    with contextlib.ExitStack() as stack:
        apis = [stack.enter_context(contextlib.closing(client())) for client in clients]
        cameras: list[Callable[[], bytes]] = [functools.partial(picture_of, api) for api in apis]
        cameras.append(stack.enter_context(bare_qemu(folder)))
        pictures = [[picture_ms(camera) for camera in cameras] for _ in range(turns)]
        openers: list[Callable[[], Vnc]] = [functools.partial(Viewer, api, name="pc") for api in apis]
        openers.append(functools.partial(SocketViewer, folder / "vnc"))
        keys: list[list[float]] = []
        rates: list[list[float]] = []
        for _ in range(turns):
            keys.append([])
            rates.append([])
            for opener in openers:
                with contextlib.closing(opener().greet()) as viewer:
                    rates[-1].append(frames_a_second(viewer, frames))
                    keys[-1].append(key_ms(viewer, GREEN if viewer.painted() == BLUE else BLUE))
    for what, unit, rows, target in (("a PNG", "ms", pictures, "<= 1.5 x"), ("key to picture", "ms", keys, "<= 1.5 x"),
                                     ("whole frames", "/s", rates, ">= 0.8 x")):
        *ours, bare = medians(rows)
        for way, value in zip(WAYS, ours):
            yield Figure(f"{what} through {way}", unit, value, bare, target)


def at_rest(cluster: Cluster, seconds: float) -> Figure:
    pids = [start_vm(cluster, "pc"), start_vm(cluster, "blind", "--screen", "off")]
    with_one, without = percent_of_a_core(pids, seconds)
    cluster.ok("vm", "delete", "blind", "--force", "--now")
    return Figure("QEMU of a screen that nobody looks at, beside none", "% of a core", with_one, without, None)


def measure(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    clients = start_nodes(cluster)
    yield at_rest(cluster, 0.2 if options.smoke else 5)
    yield from one_viewer(cluster.directory, clients, *((1, 1) if options.smoke else (7, 10)))


if __name__ == "__main__":
    sys.exit(run_with_qemu("screen.py", parser_of(__doc__, "one turn").parse_args(), measure))
