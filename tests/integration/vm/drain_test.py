#!/usr/bin/env python3
"""Tests draining a node, returning its VMs to it, and removing it."""
import json
import os
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from harness import Case, eventually, main, run  # noqa: E402

TIMEOUT = 180


class Drain(Case):
    def stderr_of(self, cluster, *words, code=0):
        """Runs a command, asserts its exit code, and returns the messages that it printed on standard error."""
        exit_code, _, err = run(*words, "--connect", cluster[1].address, timeout=TIMEOUT)
        self.assertEqual(exit_code, code, err)
        return err

    def nodes_of(self, cluster):
        return {vm["name"]: vm["node"] for vm in cluster.ok("vm", "list")["vms"] if vm["phase"] == "running"}

    def create_on_first(self, cluster, name, *flags):
        cluster.ok("vm", "create", name, "--node", "1", "--memory", "32M", *flags)
        cluster.ok("wait", "vm", name, "--for=running", "--timeout", str(TIMEOUT))
        cluster.ok("vm", "set", name, "--node", "any")

    def test_a_node_is_drained_gets_its_vms_back_and_is_drained_before_it_is_removed(self):
        cluster = self.cluster(3)
        cluster.wait_voters()
        for name in ("a", "b"):
            self.create_on_first(cluster, name, "--command", "sleep 1000")
        plan = cluster.ok("cluster", "plan", "--drain", "1")["vms"]
        self.assertIn("will restart on another node: a, b (it is a process",
                      self.stderr_of(cluster, "node", "drain", "1"))
        self.assertEqual(self.nodes_of(cluster), {vm["name"]: vm["to"] for vm in plan})

        new_node = self.nodes_of(cluster)["b"]
        cluster.ok("vm", "set", "b", "--node", str(new_node))
        plan = cluster.ok("cluster", "plan", "--back", "1")["vms"]
        self.assertEqual({vm["name"]: vm["fate"] for vm in plan}, {"a": "moves", "b": "stays"})
        self.assertRegex(self.stderr_of(cluster, "node", "undrain", "1", "--back", code=6),
                         r"(?s)will restart on another node: a \(it is a process.*not returned to node 1: b")
        self.assertEqual(self.nodes_of(cluster), {"a": 1, "b": new_node})

        self.create_on_first(cluster, "old", "--disk", "1M", "--command", "sleep 1000")
        cluster.ok("vm", "delete", "old", "--yes")
        eventually("the VM is in the trash", lambda: cluster.ok("trash", "list")["vms"])
        self.assertIn("node 1 has the last usable replica of the deleted old",
                      self.stderr_of(cluster, "cluster", "remove", "1", "--yes", code=6))
        cluster.ok("trash", "delete", "old")
        cluster.ok("cluster", "remove", "1")
        self.assertIn(cluster[1].ok("vm", "show", "a")["node"], (2, 3))

        cluster[1].ok("vm", "set", "b", "--node", "any")
        last = cluster.node(5 - new_node)
        _, out, err = run("ctl", "--jsonl", "--connect", last.address, timeout=TIMEOUT,
                          stdin=json.dumps({"id": 1, "cmd": f"cluster remove {new_node}"}) + "\n")
        self.assertIn("result", json.loads(out), err)
        self.assertEqual(self.nodes_of(last), {"a": last.number, "b": last.number})
        self.assertNotIn("vm.lost_node", [e["kind"] for e in last.ok("event", "list")["events"]])

    @unittest.skipUnless(shutil.which("qemu-system-x86_64"), "qemu-system-x86_64 is not installed")
    def test_a_guest_migrates_live_for_a_drain_an_undrain_and_a_host_shutdown(self):
        systemctl = self.directory / "systemctl"
        # A busy systemd fails to answer at first, and then answers slowly.
        systemctl.write_text('#!/bin/sh\nmkdir "$0.asked" && exec echo Connection timed out\n'
                             "sleep 2\necho stopping\nexit 1\n")
        systemctl.chmod(0o755)
        cluster = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "4G",
                               env={"PATH": f"{self.directory}:{os.environ['PATH']}"})
        cluster.wait_voters()
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image())
        cluster.ok("image", "add", "records", str(disk))
        self.create_on_first(cluster, "db", "--image", "records", "--stop-timeout", "1")
        qemu = cluster.ok("node", "show", "1")["qemu"]
        self.assertEqual(cluster.ok("vm", "show", "db")["cpu"],
                         {"wanted": "auto", "model": qemu["cpus"][0], "machine": qemu["machines"][0]})

        def migration_target(phase="running"):
            vm = cluster[1].ok("vm", "show", "db")
            self.assertEqual((vm["phase"], vm["last_move"]["outcome"], vm["last_move"]["to"]),
                             (phase, "arrived", vm["node"]))
            return vm["node"]

        cluster.ok("vm", "pause", "db")  # its replicas must leave the node even though it is paused
        self.assertNotIn("restart", self.stderr_of(cluster, "node", "drain", "1"))
        self.assertIn(migration_target("paused"), (2, 3))
        self.assertNotIn(1, [replica["node"] for replica in cluster.ok("vm", "show", "db")["disks"][0]["copies"]])
        cluster.ok("vm", "resume", "db")
        self.assertNotIn("restart", self.stderr_of(cluster, "node", "undrain", "1", "--back"))
        self.assertEqual(migration_target(), 1)
        cluster[0].process.terminate()
        self.assertEqual(cluster[0].process.wait(TIMEOUT), 0)
        eventually("there is a leader", lambda: cluster[1].ctl("vm", "show", "db")[0] == 0)
        self.assertIn(migration_target(), (2, 3))


if __name__ == "__main__":
    main()
