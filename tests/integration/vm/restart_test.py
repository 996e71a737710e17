#!/usr/bin/env python3
"""Tests planned stops. Restarting a node does not affect its VMs, and a host shutdown first stops its VMs gracefully.
"""
import os
import pathlib
import re
import shlex
import signal
import socket
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Cluster, eventually, fetch, is_alive, main  # noqa: E402

DOWN_SECONDS = 9  # longer than a normal lease plus its margin

# A VM that takes a second to exit on SIGTERM, and records that it was given the time.
ORDERLY = """\
trap 'sleep 1; echo "$BLIXARD_VM ended gracefully" >>"$1"; exit 0' TERM
echo "$BLIXARD_VM runs" >>"$1"
while :; do sleep 0.1; done
"""


class Restart(Case):
    def create(self, cluster, name, *flags):
        """Creates a VM that records its start and its exit, and returns it once it is running."""
        script = self.directory / "vm.sh"
        script.write_text(ORDERLY)
        self.notes = self.directory / "notes"
        command = shlex.join(["/bin/sh", str(script), str(self.notes)])
        cluster.ok("vm", "create", name, "--memory", "32M", "--command", command, *flags)
        vm = cluster.ok("wait", "vm", name, "--for=running", "--timeout", "60")
        eventually(f"{name} has started", lambda: f"{name} runs" in self.written())
        return vm

    def written(self):
        return self.notes.read_text() if self.notes.exists() else ""

    def test_a_node_accepts_a_vm_as_soon_as_it_is_ready(self):
        cluster = Cluster(self.directory, ["--backend", "process"])
        self.clusters.append(cluster)
        for name in ("first", "second"):  # a new cluster, then the same one after a restart
            if cluster.nodes:
                cluster[0].terminate()
                cluster[0].start()
            else:
                cluster.add()
            self.assertTrue(cluster[0].is_ready())
            cluster.ok("vm", "create", name, "--command", "sleep 1000")

    def test_after_a_power_cut_the_outage_is_blamed_on_the_node(self):
        node = self.cluster(1)[0]
        node.ok("vm", "create", "web", "--command", "sleep 999", "--wait")
        node.end()
        os.utime(node.data / "lease", (time.time() - 3600,) * 2)
        node.start()
        events = eventually("the outage is recorded",
                            lambda: node.ok("event", "list", "--kind", "vm.interrupted")["events"])
        self.assertRegex(events[0]["text"], "was down for .*: node 1 is down")

    def test_an_upgrade_may_take_longer_than_a_lease(self):
        cluster = self.cluster(3)
        # Stop the leader: it granted the leases, and the new leader must honour them too.
        leader = cluster.leader()
        vm = self.create(cluster, "web", "--node", str(leader.number))
        self.assertEqual(leader.terminate()[0], 0)
        restart_at = time.monotonic() + DOWN_SECONDS
        while time.monotonic() < restart_at:
            self.assertTrue(is_alive(vm["pid"]))
            time.sleep(0.2)
        self.assertEqual(cluster.ok("vm", "show", "web")["node"], vm["node"])
        leader.start()
        again = cluster.ok("wait", "vm", "web", "--for=running", "--timeout", "60")
        self.assertEqual((again["pid"], again["node"]), (vm["pid"], vm["node"]))
        self.assertNotIn("ended", self.written())

    def on_hosts_that_shut_down(self, size, **more):
        """Returns a cluster whose fake systemctl reports that the host is shutting down."""
        tools = self.directory / "bin"
        tools.mkdir()
        systemctl = tools / "systemctl"
        systemctl.write_text("#!/bin/sh\necho stopping\nexit 1\n")
        systemctl.chmod(0o755)
        return self.cluster(size, env={"PATH": f"{tools}:{os.environ['PATH']}", **more})

    def test_a_host_that_shuts_down_gives_its_vms_their_full_stop_timeout(self):
        systemd = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(str(self.directory / "notify"))
        cluster = self.on_hosts_that_shut_down(1, NOTIFY_SOCKET=str(self.directory / "notify"))
        node = cluster[0]
        slow = "trap 'while ! test -e over; do sleep 0.1; done; exit 0' TERM; : >up; while :; do sleep 0.1; done"
        flags = ("--memory", "32M", "--stop-timeout", "600")
        cluster.ok("vm", "create", "slow", "--command", shlex.join(["/bin/sh", "-c", slow]), *flags)
        vm = cluster.ok("wait", "vm", "slow", "--for=running", "--timeout", "60")
        work = node.data / "vms" / str(vm["id"]) / "work"
        eventually("the VM handles SIGTERM", (work / "up").exists)
        node.process.send_signal(signal.SIGTERM)

        def lease():
            text = fetch(node.metrics, "/metrics")[1]
            return float(re.search(r"^blixard_vm_lease_remaining_seconds (\S+)", text, re.M)[1])

        eventually("the node's lease covers the stop timeout", lambda: lease() > 590)
        systemd.settimeout(60)
        while (message := systemd.recv(4096).decode()) and "EXTEND_TIMEOUT_USEC" not in message:
            pass
        extension = re.search(r"EXTEND_TIMEOUT_USEC=(\d+)", message)[1]
        self.assertGreater(int(extension), 0, "the node must extend systemd's timeout")
        shown = eventually("the stop is reported",
                           lambda: (now := cluster.ok("vm", "show", "slow"))["phase"] != "running" and now)
        self.assertEqual((shown["phase"], shown["reason"]),
                         ("stopping", "asked to stop, because its host is shutting down"))
        (work / "over").touch()
        self.assertEqual(node.process.wait(60), 0)

    def test_vms_of_a_host_that_shuts_down_stop_gracefully_and_restart_elsewhere(self):
        cluster = self.on_hosts_that_shut_down(3)
        vm = self.create(cluster, "web")
        self.assertEqual(cluster.node(vm["node"]).terminate()[0], 0)
        self.assertFalse(is_alive(vm["pid"]))
        self.assertIn("web ended gracefully", self.written())

        def elsewhere():
            now = cluster.ok("vm", "show", "web")
            return now["phase"] == "running" and now["node"] != vm["node"]

        eventually("the VM runs on another node", elsewhere)


if __name__ == "__main__":
    main()
