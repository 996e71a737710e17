#!/usr/bin/env python3
"""Tests what a guest could reach after taking over QEMU or swtpm, and that a confined QEMU is still fenced."""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
import stand_in  # noqa: E402
from harness import TIMEOUT, Case, eventually, is_alive, is_executing, main, run  # noqa: E402


def setUpModule():
    for tool in (stand_in.QEMU, "swtpm", "cc"):
        if not shutil.which(tool):
            raise unittest.SkipTest(f"there is no {tool}")
    guests.make()


def shell(script):
    return subprocess.run(["sh", "-c", script], check=True, capture_output=True, text=True).stdout


class Confinement(Case):
    def start(self, **env):
        """Starts a node with the stand-in, and returns the actions to try."""
        stand_in.build(self.directory / "stand-in")
        self.node = self.cluster(1, "--backend", "qemu", "--network", "off",
                                 env={"PATH": f"{self.directory}/stand-in:{os.environ['PATH']}", **env})[0]
        self.probe = stand_in.Probe(shell, self.node.ok, self.node.data, TIMEOUT)
        return self.probe.orders(self.node.data / "tls/node.key", self.node.address.rpartition(":")[2])

    def shown(self):
        return run("ctl", "--connect", self.node.address, "node", "show", "1", env=self.node.client_env)[1]

    def test_qemu_and_swtpm_reach_only_their_own_vm_and_stay_fenced(self):
        orders = self.start()
        self.assertRegex(self.shown(), r"confined:? +yes")
        self.assertIs(self.node.ok("node", "show", "1")["qemu"]["confined"], True)
        self.assertEqual(self.probe.attempt(orders), stand_in.outcomes(orders, "refused"))
        guard, children = self.probe.processes()
        self.assertEqual(len(children), 2)
        self.assert_has_only_own_files(children)

        self.node.suspend()
        eventually("they stop when the lease ends", lambda: not any(map(is_executing, children)))
        self.assertTrue(all(map(is_alive, children)))
        os.kill(guard, signal.SIGKILL)
        eventually("they die with their guard", lambda: not any(map(is_alive, children)))
        self.node.resume()

    def assert_has_only_own_files(self, pids):
        """Asserts that the processes have inherited no descriptor for another file of the test."""
        plan = json.loads(pathlib.Path(self.probe.own, "spec.json").read_text())
        disks = [f"{self.node.data}/disks/{disk}/" for disk in plan["disks"]]
        files = set()
        for fd in [fd for pid in pids for fd in pathlib.Path(f"/proc/{pid}/fd").iterdir()]:
            with contextlib.suppress(FileNotFoundError):  # the process has just closed it
                files.add(os.readlink(fd))
        own = (f"{self.probe.own}/lock", f"{self.probe.own}/console.in", f"{self.probe.own}/tpm/", *disks)
        files = [file for file in files if file.startswith((str(self.directory), "/sys"))]
        self.assertEqual([file for file in files if not file.startswith(own)], [])

    def test_without_confinement_every_attempt_succeeds_and_the_node_says_so(self):
        orders = self.start(BLIXARD_CONFINE="off")
        self.assertRegex(self.shown(), r"confined:? +no: turned off with BLIXARD_CONFINE")
        self.assertEqual(self.probe.attempt(orders), stand_in.outcomes(orders, "allowed"))


if __name__ == "__main__":
    main()
