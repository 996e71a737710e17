"""Looks at /proc all the time for VMs that live twice.

A VM is found by its working directory, which names the node and the VM (`node2/vms/17/work`; a
guest of QEMU has `node2/vms/17`, as its guard has, and is told by its name), whoever started it and
whatever the cluster believes. Its processes are one session, led by the process that the node
reports. The command of a VM of the process backend
(`lone_command`) looks for other runs itself when it begins, and says in `overlaps.txt` whom it met:
so what happens between two looks is seen, too. Who is stopped for want of a lease does not run,
nor does a QEMU that waits for the memory of its guest or has sent all of it.
"""
import collections
import json
import os
import pathlib
import re
import shlex
import signal
import threading

import alone
from harness import is_executing

LOOK_SECONDS = 0.05
SCRIPT = alone.lines(
    "$1/$BLIXARD_VM", 'echo "$BLIXARD_VM ran as $$ in $PWD beside $other" >>"$1/overlaps.txt"'
) + "exec sleep 1000000\n"


def overlap_detecting_command(directory):
    """The command of a VM that notices it if another run of the same VM still lives."""
    script = directory / "lone.sh"
    if not script.exists():
        script.write_text(SCRIPT)
    return shlex.join(["/bin/sh", str(script), str(directory)])


class VmWatch:
    """Looks from construction to `stop`. `overlaps()` is what it has found: nothing, one hopes."""

    def __init__(self, directory):
        self.directory, self.scans, self.most, self.seen = directory, 0, 0, set()
        self.where = re.compile(re.escape(str(directory)) + r"/node(\d+)/vms/(\d+)(/work)?")
        self.twice = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def alive(self):
        """{VM id: [(node, pid of the leader)]} of what lives now."""
        found = collections.defaultdict(set)
        for entry in os.listdir("/proc"):
            if not entry.isdigit():
                continue
            try:
                match = self.where.fullmatch(os.readlink(f"/proc/{entry}/cwd"))
                if match and not match[3] and not self._is_qemu(entry):
                    match = None
                leader = match and os.getsid(int(entry))
            except OSError:  # it ended, or has: a zombie has no working directory
                continue
            if match:
                found[int(match[2])].add((int(match[1]), leader))
        return {vm: sorted(runs) for vm, runs in found.items()}

    @staticmethod
    def _is_qemu(pid):
        return pathlib.Path(f"/proc/{pid}/comm").read_text().startswith("qemu-system")

    def _run(self):
        while not self.stopping.wait(LOOK_SECONDS):
            alive = self.alive()
            self.scans += 1
            self.most = max(self.most, len(alive))
            for vm, runs in alive.items():
                self.seen.update((vm, *r) for r in runs)
                if len(runs) > 1 and self._at_once(vm, runs):
                    self.twice.append(f"VM {vm} ran twice: {runs}")

    def _at_once(self, vm, runs):
        """A look takes a moment, in which one may end and the next begin. Not so if the first is
        still there when all of them have been seen again."""
        active = [run for run in runs if self._runs(vm, *run)]
        return len(active) > 1 and self._runs(vm, *active[0])

    def _runs(self, vm, node, pid):
        try:
            state = json.loads((self.directory / f"node{node}/vms/{vm}/state.json").read_text())
        except (OSError, ValueError):
            state = {}
        is_away = state.get("is_arriving") or state.get("memory", {}).get("is") == "whole"
        return not is_away and is_executing(pid) and not self._is_killed(pid)

    @staticmethod
    def _is_killed(pid):
        """One that was frozen is not so any more while the kernel takes it apart."""
        try:
            status = pathlib.Path(f"/proc/{pid}/status").read_text(errors="replace")
        except OSError:
            return True
        pending = re.findall(r"^S(?:ig|hd)Pnd:\s*(\w+)", status, re.M)
        return any(int(mask, 16) >> (signal.SIGKILL - 1) & 1 for mask in pending)

    def stop(self):
        self.stopping.set()
        self.thread.join()

    def overlaps(self):
        said = pathlib.Path(self.directory / "overlaps.txt")
        return self.twice + (said.read_text().splitlines() if said.exists() else [])
