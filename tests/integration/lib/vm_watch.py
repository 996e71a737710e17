"""Continuously scans /proc for VMs that are running twice.

A VM is identified by its working directory, which names the node and the VM, regardless of who started it and of the
cluster's state. For a process VM that is `node2/vms/17/work`. QEMU shares `node2/vms/17` with its guard and is
recognised by its process name. A VM's processes form one session, led by the process that the node reports.

A process VM that runs `overlap_detecting_command` also checks for other runs when it starts and records them in
`overlaps.txt`, which covers the time between two scans. A VM that is frozen because its lease expired does not count
as running, nor does a QEMU that is waiting for its guest's memory or has sent all of it.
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

SCAN_SECONDS = 0.05
SCRIPT = alone.lines(
    "$1/$BLIXARD_VM", 'echo "$BLIXARD_VM ran as $$ in $PWD beside $other" >>"$1/overlaps.txt"'
) + "exec sleep 1000000\n"


def overlap_detecting_command(directory):
    """Returns a VM command that detects whether another run of the same VM is still executing."""
    script = directory / "lone.sh"
    if not script.exists():
        script.write_text(SCRIPT)
    return shlex.join(["/bin/sh", str(script), str(directory)])


class VmWatch:
    """Scans from construction until `stop` is called. `overlaps()` returns the violations found."""

    def __init__(self, directory):
        self.directory, self.scans, self.most, self.seen = directory, 0, 0, set()
        self.where = re.compile(re.escape(str(directory)) + r"/node(\d+)/vms/(\d+)(/work)?")
        self.twice = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def alive(self):
        """Returns {VM id: [(node, pid of the session leader)]} for the VMs that currently have processes."""
        found = collections.defaultdict(set)
        for entry in os.listdir("/proc"):
            if not entry.isdigit():
                continue
            try:
                match = self.where.fullmatch(os.readlink(f"/proc/{entry}/cwd"))
                if match and not match[3] and not self._is_qemu(entry):
                    match = None
                leader = match and os.getsid(int(entry))
            except OSError:  # the process has exited; a zombie has no working directory
                continue
            if match:
                found[int(match[2])].add((int(match[1]), leader))
        return {vm: sorted(runs) for vm, runs in found.items()}

    @staticmethod
    def _is_qemu(pid):
        return pathlib.Path(f"/proc/{pid}/comm").read_text().startswith("qemu-system")

    def _run(self):
        while not self.stopping.wait(SCAN_SECONDS):
            alive = self.alive()
            self.scans += 1
            self.most = max(self.most, len(alive))
            for vm, runs in alive.items():
                self.seen.update((vm, *r) for r in runs)
                if len(runs) > 1 and self._confirm_overlap(vm, runs):
                    self.twice.append(f"VM {vm} ran twice: {runs}")

    def _confirm_overlap(self, vm, runs):
        """Confirms an overlap. A scan takes time, during which one run may end and the next start. That is ruled out if
        the first run is still executing after all of them have been checked again.
        """
        active = [run for run in runs if self._runs(vm, *run)]
        return len(active) > 1 and self._runs(vm, *active[0])

    def _runs(self, vm, node, pid):
        try:
            state = json.loads((self.directory / f"node{node}/vms/{vm}/state.json").read_text())
        except (OSError, ValueError):
            state = {}
        is_migrating = state.get("is_arriving") or state.get("memory", {}).get("is") == "whole"
        return not is_migrating and is_executing(pid) and not self._is_killed(pid)

    @staticmethod
    def _is_killed(pid):
        """Whether SIGKILL is pending. A frozen process is thawed while the kernel tears it down."""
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
        log = pathlib.Path(self.directory / "overlaps.txt")
        return self.twice + (log.read_text().splitlines() if log.exists() else [])
