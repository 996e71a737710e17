"""The real cluster of a walk: runs commands and records them, talks to guests, and kills and replaces nodes."""
import functools
import os
import pathlib
import queue
import re
import select
import shlex
import shutil
import subprocess
import time
import unittest

import guests
import lan
import marker_guest
import restic
from clock import Clock
from disk import FailingFiles
from harness import BIN, Cluster, Current, Node, environment, eventually
from session import Session

SECONDS = 45  # for a command, and for the cluster to settle afterwards
FIRST_GROUP = 61000  # a node's group id is this plus its number
NODE_FLAGS = ("--backend", "qemu", "--vcpus", "32", "--memory", "4G", "--disk", "10G", "--network", "nat",
              "--keep-unused-images", "10s")


@functools.cache
def enter_own_network():
    """Returns false without the necessary rights. Packets have the size that they have on Ethernet."""
    try:
        lan.require("nft", "tc", "setpriv")
        lan.enter()
    except unittest.SkipTest:
        return False
    lan.sh("ip", "link", "set", "lo", "mtu", "1500", "gso_max_segs", "1")
    return True


def mount_xfs(path):
    """Creates a directory. Returns false if it stays an ordinary one, for lack of rights or programs."""
    path.mkdir()
    image = path.with_suffix(".img")
    with image.open("wb") as file:
        file.truncate(8 << 30)
    return bool(shutil.which("mkfs.xfs")) and all(
        subprocess.run(command, capture_output=True, check=False).returncode == 0
        for command in (["mkfs.xfs", "-q", image], ["mount", "-o", "loop", image, path]))


class Mismatch(AssertionError):
    """The cluster differs from the model. `kind` identifies the failure while the walk is being shrunk."""

    def __init__(self, kind, detail):
        super().__init__(f"{kind}: {detail}")
        self.kind = kind


class Rig:
    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        self.script = []  # every command that changes something, and what was done to the nodes
        browser = guests.make_browser()  # first, because it may need the mirror
        self.has_own_network = enter_own_network()
        self.has_reflinks = mount_xfs(self.directory / "ssd")
        self.restic = restic.Restic(directory)
        self.failing = FailingFiles(directory)
        self.clocks = {}  # by node id
        self.cluster = Cluster(directory, NODE_FLAGS, lambda number: {
            **self.restic.env, **self.failing.env, **browser, **self.clock_env(number)})
        self.removed = set()  # node ids
        self.session = None
        if self.has_own_network:
            wrapper = self.directory / "blixard"  # a node's arguments begin with `node --id N`
            wrapper.write_text(f'#!/bin/sh\n[ "$1" = node ] || exec "{BIN}" "$@"\n'
                               f'exec setpriv --keep-groups --regid $(({FIRST_GROUP} + $3)) "{BIN}" "$@"\n')
            wrapper.chmod(0o755)
            self.cluster.program = str(wrapper)

    def clock_env(self, number):
        return self.clocks.setdefault(number, Clock(self.directory, f"clock{number}")).env

    def start(self):
        Current.uses_init = True  # also when the walk runs as a program
        for _ in range(3):
            self.cluster.add()
        self.cluster.wait_ready().wait_voters()
        self.reconnect()
        self.add_pool()
        self.ok("network", "create", "lan", "--bridge", "br0", "--subnet", "192.0.2.0/24", "--tenant", "*",
                "--range", "192.0.2.100-192.0.2.199")
        (self.directory / "guest.raw").write_bytes(marker_guest.image())
        self.ok("image", "add", "guest", str(self.directory / "guest.raw"))

    def add_pool(self, *flags):
        """A session gets the first answer, before the nodes have set the pool up."""
        self.ok("pool", "add", "ssd", str(self.directory / "ssd"), *flags)
        eventually("the pool is set up",
                   lambda: all(pool["state"] != "new" for pool in self.read("pool", "list")["pools"]))

    def close(self):
        if self.session:
            self.session.close()
        self.cluster.end()
        Node.instances.clear()
        if self.has_reflinks:
            subprocess.run(["umount", "--lazy", self.directory / "ssd"], check=True)

    def reconnect(self):
        if self.session:
            self.session.close()
        self.session = Session(self.cluster.running(), timeout=SECONDS)

    def diagnostics(self):
        """Returns the cluster's last events, its problems and pools, and the last lines of each node's log."""
        events, problems, pools = (self.ask(name, "list").get("result", {}).get(f"{name}s", []) if self.session else []
                                   for name in ("event", "problem", "pool"))
        lines = [f"event {e['time_ms'] % 1_000_000} {e['kind']} {e['name'][:8]}: {e['text']}" for e in events[-40:]]
        lines += [f"problem {problem['kind']}: {problem['text']}" for problem in problems]
        lines += [f"pool {p['name']} on node {p['node']}: {p['state']}" for p in pools if p["state"] != "ok"]
        logs = [f"node {node.number}: {line}" for node in self.members() for line in node.log().splitlines()[-8:]]
        return ["# " + line for line in lines + logs]

    # ---------------------------------------------------------------- commands

    def run(self, *words):
        """Runs a command that may change something, and returns the answer."""
        self.script.append("blixard " + shlex.join(words))
        answer = self.ask(*words)
        if answer["op"] != "ok":
            self.script[-1] += f"  # {answer['error']['message']}"
        return answer

    def ask(self, *words):
        try:
            return self.session.ask(list(words))
        except queue.Empty:
            raise Mismatch("no answer", shlex.join(words)) from None

    def ok(self, *words):
        return self.result_of(words, self.run(*words))

    def read(self, *words):
        return self.result_of(words, self.ask(*words))

    @staticmethod
    def result_of(words, answer):
        if answer["op"] != "ok":
            raise Mismatch(f"`{' '.join(words[:2])}` failed", f"{shlex.join(words)}: {answer['error']}")
        return answer["result"]

    def vms(self):
        return {(vm["tenant"], vm["name"]): vm for vm in self.read("vm", "list")["vms"]}

    def write_marker(self, slot, number, hurry):
        """Has the guest write a marker. Returns the marker that it remembered, and the number of disks written."""
        line = f"{number:06}" + ("!" if hurry else "\n")
        self.script.append(f"echo '{line.strip()}' | blixard vm console {shlex.join(slot.words)}")
        nodes = ",".join(node.address for node in self.cluster.running())
        answer, output = re.compile(rb"ok %06d (\d{6}) (\d)" % number), b""
        with subprocess.Popen([BIN, "ctl", "--connect", nodes, "vm", "console", *slot.words], env=environment(),
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              bufsize=0) as console:
            try:
                deadline, again = time.monotonic() + SECONDS, 0
                while not (found := answer.search(output)):
                    if time.monotonic() > deadline or console.poll() is not None:
                        raise Mismatch("the guest does not answer", output[-300:])
                    if time.monotonic() > again:  # the BIOS discards input during the boot
                        console.stdin.write(line.encode())
                        again = time.monotonic() + 0.3
                    if select.select([console.stdout], [], [], 0.1)[0]:
                        output += os.read(console.stdout.fileno(), 65536)
            finally:
                console.kill()
        return int(found[1]), int(found[2])

    # ---------------------------------------------------------------- nodes

    def members(self):
        return [node for node in self.cluster if node.number not in self.removed]

    def has_fault_points(self):
        return self.cluster[0].ready["fault_points"]

    def up(self):
        return {node.number for node in self.cluster.running()}

    def down(self):
        return {node.number for node in self.members()} - self.up()

    def kill_host(self, number):
        self.script.append(f"# kill node {number} and its VMs")
        self.cluster.node(number).end()
        self.reconnect()
        self.wait_for_node(number, "down")

    def restart_process(self, number, signal):
        """Ends the node's process and starts it again. Its VMs keep running."""
        self.script.append(f"# send {signal.name} to node {number}")
        process = self.cluster.node(number).process
        process.send_signal(signal)
        process.wait(SECONDS)
        self.revive(number)

    def revive(self, number):
        self.script.append(f"# start node {number}")
        node = self.cluster.node(number).start()
        eventually(f"node {number} is ready", node.is_ready)
        self.reconnect()
        self.wait_for_node(number, "ready")

    def replace(self, number):
        """Removes a node that is down, and adds a new one."""
        self.ok("cluster", "remove", str(number), "--no-drain", "--yes")
        self.forget(number)
        self.join()

    def forget(self, number):
        """Ends what is left of a node that the cluster has removed."""
        self.removed.add(number)
        self.cluster.node(number).end()
        self.reconnect()

    def join(self):
        self.script.append("# join a new node")
        node = self.cluster.add()
        self.reconnect()
        self.wait_for_node(node.number, "ready")
        self.add_pool()

    def wait_for_node(self, number, *states):
        def reached():
            nodes = self.ask("cluster", "status").get("result", {}).get("nodes", [])
            is_voter = lambda node: node["role"] in ("leader", "follower")  # noqa: E731
            return any(n["id"] == number and n["state"] in states and ("down" in states or is_voter(n)) for n in nodes)

        eventually(f"node {number} is {states[0]}", reached)
