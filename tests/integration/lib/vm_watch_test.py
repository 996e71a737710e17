#!/usr/bin/env python3
"""Tests that vm_watch.py detects VMs that run twice."""
import contextlib
import os
import pathlib
import shlex
import signal
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))
from harness import eventually, is_executing  # noqa: E402
from vm_watch import VmWatch, overlap_detecting_command  # noqa: E402
from suite import main  # noqa: E402


class Watch(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="blixard-watch.")
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)
        self.watch = VmWatch(self.directory)
        self.addCleanup(self.watch.stop)

    def vm(self, node, number, name, script=None):
        """Starts a process that looks like a VM and runs until the test ends."""
        work = self.directory / f"node{node}" / "vms" / str(number) / "work"
        work.mkdir(parents=True, exist_ok=True)
        process = subprocess.Popen(
            ["/bin/sh", "-c", script] if script else shlex.split(overlap_detecting_command(self.directory)),
            cwd=work,
            env={**os.environ, "BLIXARD_VM": name},
            start_new_session=True,
        )
        self.addCleanup(self.end, process)
        eventually("the process has started to sleep", lambda: script or self.program(process.pid) == "sleep")
        return process

    @staticmethod
    def program(pid):
        return pathlib.Path(f"/proc/{pid}/comm").read_text().strip()

    @staticmethod
    def end(process):
        with contextlib.suppress(ProcessLookupError):  # it has already exited
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    @staticmethod
    def members(leader):
        """Returns the pids in a session."""
        found = []
        for pid in (int(e) for e in os.listdir("/proc") if e.isdigit()):
            with contextlib.suppress(OSError):
                if os.getsid(pid) == leader:
                    found.append(pid)
        return found

    def test_vms_that_run_once_are_counted_and_not_reported(self):
        first, second = self.vm(1, 7, "a"), self.vm(2, 8, "b")
        self.assertEqual(self.watch.alive(), {7: [(1, first.pid)], 8: [(2, second.pid)]})
        eventually("both VMs are seen", lambda: len(self.watch.seen) == 2)
        second.kill()
        second.wait()
        self.vm(1, 8, "b")  # on another node, after the first run has ended
        eventually("the new run is seen", lambda: len(self.watch.seen) == 3)
        self.assertEqual(self.watch.overlaps(), [])

    def test_a_vm_with_several_processes_counts_once(self):
        vm = self.vm(1, 7, "a", "sleep 1000 & sleep 1000 & wait")
        eventually("the child processes exist", lambda: len(self.members(vm.pid)) == 3)
        self.assertEqual(self.watch.alive(), {7: [(1, vm.pid)]})
        scans = self.watch.scans
        eventually("more scans have run", lambda: self.watch.scans > scans + 3)
        self.assertEqual(self.watch.overlaps(), [])

    def test_a_vm_executing_on_two_nodes_is_found_in_proc(self):
        first = self.vm(1, 7, "a")
        first.send_signal(signal.SIGSTOP)
        eventually("the process has stopped", lambda: not is_executing(first.pid))
        self.vm(2, 7, "another lock")
        scans = self.watch.scans
        eventually("more scans have run", lambda: self.watch.scans > scans + 3)
        self.assertEqual(self.watch.overlaps(), [], "a stopped process does not count as running")
        first.send_signal(signal.SIGCONT)
        eventually("the overlap is detected", lambda: self.watch.twice)
        self.assertIn("VM 7 ran twice", self.watch.overlaps()[0])

    def test_a_second_run_detects_the_first_without_a_scan(self):
        self.watch.stop()
        first = self.vm(1, 7, "a")
        self.vm(2, 7, "a")
        self.assertEqual(self.watch.twice, [])
        self.assertIn(f"beside {first.pid}", self.watch.overlaps()[0])


if __name__ == "__main__":
    main()
