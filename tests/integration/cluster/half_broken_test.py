#!/usr/bin/env python3
"""Tests hosts that are half broken: slow syncs, a hung drive, short outages and a lossy network. Each host is a
network namespace, and the nodes have their default timings.

    ROUNDS=20 python3 tests/integration/cluster/half_broken_test.py Fencing
"""
import json
import os
import pathlib
import socket
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import lan  # noqa: E402
import writing_guest  # noqa: E402
from disk import FailingDisk, HangingDrive  # noqa: E402
from harness import Case, Cluster, eventually, full, main  # noqa: E402
from heartbeats import Heartbeats  # noqa: E402

ROUNDS = int(os.environ.get("ROUNDS", "1"))
BOOT_SECONDS = 400
ECHO = b"""
nc -l -p 7 -e cat &
until netstat -ltn | grep -q ':7 '; do usleep 50000; done
echo "the guest listens"
"""


def setUpModule():
    lan.require("nft", "fsfreeze", "qemu-system-x86_64")
    guests.make()
    lan.enter()


class Hosts(Case):
    def start(self, backend="process", env=None):
        """Starts three nodes, of which node 1 leads."""
        self.nodes = Cluster(self.directory, ["--backend", backend, "--network", "off"], env)
        self.clusters.append(self.nodes)
        for number in 1, 2, 3:
            lan.add_node(self, self.nodes)
            self.addCleanup(lan.sh, "ip", "link", "del", f"p{number}")
        self.nodes.wait_ready().wait_voters().make_leader(self.nodes[0])

    def run_vm(self, number, is_pinned=False):
        name = f"on{number}"
        beats = Heartbeats(self.directory, name)
        self.nodes.ok("vm", "create", name, "--memory", "32M", "--node", str(number), "--command", beats.command)
        eventually(f"{name} runs", beats.count)
        if not is_pinned:
            self.nodes.ok("vm", "set", name, "--node", "any")
        return beats

    def problems(self, kind):
        """Returns the problems of a kind by their keys, as the leader lists them."""
        answer = self.nodes[0].ctl("cluster", "status")[1]
        return {p["key"]: p for p in answer.get("result", {}).get("problems", []) if p["kind"] == kind}

    def assert_was_never_frozen(self, beats):
        seen = beats.count()
        eventually("the VM runs", lambda: beats.count() > seen)
        self.assertEqual(len(beats.runs()), 1)
        self.assertNotIn("this node's lease has expired", self.nodes.node(beats.runs()[0].node).log())


class SlowSyncs(Hosts):
    def setUp(self):
        super().setUp()
        self.drives = FailingDisk(self)
        self.start(env=self.drives.env)

    def lose_the_leader(self, sync_ms):
        lost, other = self.run_vm(1), self.run_vm(2)
        self.drives.delay_syncs(sync_ms)
        self.nodes[0].end()
        eventually("the leader's VM fails over", lambda: len(lost.runs()) == 2)
        return other

    def test_a_leader_is_elected_although_each_sync_outlasts_the_election_timeout(self):
        self.assertEqual(len(self.lose_the_leader(400).runs()), 1)

    @full
    def test_an_election_with_syncs_of_700_ms_freezes_no_vm(self):
        self.assert_was_never_frozen(self.lose_the_leader(700))

    @full
    def test_a_leader_is_elected_with_syncs_of_five_seconds(self):
        self.drives.delay_syncs(5000)
        self.nodes[0].end()
        eventually("a write succeeds", lambda: self.nodes.ctl("kv", "put", "a", "1", timeout=30)[0] == 0, 120)

    @full
    def test_slow_drives_of_idle_nodes_are_problems_until_they_recover(self):
        self.drives.delay_syncs(1500)
        eventually("all drives are listed", lambda: len(self.problems("node.drive_slow")) == 3)
        for problem in self.problems("node.drive_slow").values():
            self.assertRegex(problem["text"], "is slow: a sync takes [1-9]")
            self.assertIn("iostat", problem["fix"])
        self.drives.delay_syncs(0)
        eventually("none is listed", lambda: not self.problems("node.drive_slow"))


class HungDrive(Hosts):
    def setUp(self):
        super().setUp()
        self.drive = HangingDrive(self, self.directory / "node2")
        self.start()

    def test_a_stall_is_a_problem_but_stops_no_vm_until_the_host_is_cut_off(self):
        beats = self.run_vm(2)
        with self.drive.hangs("file system"):
            problem, = eventually("the drive is listed", lambda: self.problems("node.drive_slow")).values()
            self.assertRegex(problem["text"], "node (node)?2 has not responded")
            self.assert_was_never_frozen(beats)
            lan.cut(2)
            eventually("the VM fails over", lambda: len(beats.runs()) == 2)
            seen = beats.count()
            eventually("it runs alone", lambda: beats.count() > seen + 10 and len(beats.runs()) == 2)

    @full
    def test_vms_leave_a_hung_drive_after_a_minute_and_the_node_returns_with_its_drive(self):
        beats = self.run_vm(2)
        self.nodes.make_leader(self.nodes[1])
        with self.drive.hangs("device"):
            time.sleep(30)
            self.assert_was_never_frozen(beats)
            eventually("the VM fails over", lambda: len(beats.runs()) == 2, 120)
        self.nodes.wait_ready().wait_voters()
        self.assertEqual(len(beats.runs()), 2)

    @full
    def test_a_leader_that_stops_hands_over_to_the_sound_node(self):
        beats = self.run_vm(3)
        with self.drive.hangs("file system"):
            eventually("the drive is listed", lambda: self.problems("node.drive_slow"))
            self.assertEqual(self.nodes[0].terminate()[0], 0)
            self.assertIn("leading in term", self.nodes[2].log())
            self.nodes[0].start()
            time.sleep(8)
            self.assert_was_never_frozen(beats)

    @full
    def test_a_vm_that_cannot_move_keeps_running_on_a_hung_drive(self):
        beats = self.run_vm(2, is_pinned=True)
        with self.drive.hangs("device"):
            time.sleep(80)
            self.assertTrue(self.problems("node.drive_slow"))
            self.assert_was_never_frozen(beats)


class Fencing(Hosts):
    def check_fencing(self, part):
        """The guest echoes numbers. It must be silent once its node is down, when it could start elsewhere."""
        drive = HangingDrive(self, self.directory / "node2")
        self.start("qemu")
        self.nodes.ok("vm", "create", "echo", "--node", "2", "--port", "7007:7",
                      *writing_guest.flags(self.directory, {"writer": ECHO}))
        eventually("the guest listens", lambda: "the guest listens" in str(self.nodes.ctl("vm", "logs", "echo")),
                   BOOT_SECONDS)
        caller = writing_guest.Caller(lan.on_host(2, lambda: socket.create_connection(("127.0.0.1", 7007))))
        self.addCleanup(caller.hang_up)
        for _ in range(ROUNDS):
            with drive.hangs(part):
                time.sleep(self.random.uniform(0, 6))  # the journal's next commit blocks more operations
                self.wait_for_answers(caller)
                lan.cut(2)
                eventually("node 2 is down",
                           lambda: self.nodes[0].ctl("node", "show", "2")[1].get("result", {}).get("state") == "down")
                last = caller.last
                time.sleep(1)
                self.assertEqual((caller.last, caller.broken), (last, None))
            lan.heal(2)
            self.nodes.wait_voters()
            self.wait_for_answers(caller)

    @staticmethod
    def wait_for_answers(caller):
        seen = caller.last
        eventually(lambda: f"the guest answers ({caller.broken})", lambda: caller.last > seen + 3)

    @full
    def test_a_guest_is_fenced_while_the_file_system_is_frozen(self):
        self.check_fencing("file system")

    @full
    def test_a_guest_is_fenced_while_the_device_hangs(self):
        self.check_fencing("device")


class BadNetwork(Hosts):
    def outages(self, seconds):
        for hosts in [(1, 2, 3), (1,), (2,), (3,)] * ROUNDS:
            for number in hosts:
                lan.cut(number)
            time.sleep(seconds)
            for number in hosts:
                lan.heal(number)
            time.sleep(self.random.uniform(4, 5))

    @full
    def test_an_outage_of_three_seconds_pauses_no_guest(self):
        def were_paused():
            return [json.loads(path.read_text())["frozen_since_ms"] != 0
                    for node in self.nodes for path in node.data.glob("vms/*/state.json")]

        self.start("qemu")
        for number in "123":
            self.nodes.ok("vm", "create", f"on{number}", "--node", number, "--memory", "128M", "--wait")
        self.outages(3)
        self.assertEqual(were_paused(), [False] * 3)
        lan.cut(3)
        eventually("a longer outage does", lambda: were_paused()[2])

    @full
    def test_an_outage_of_four_seconds_expires_no_lease(self):
        self.start()
        vms = [self.run_vm(number) for number in (1, 2, 3)]
        self.outages(4)
        for beats in vms:
            self.assert_was_never_frozen(beats)

    @full
    def test_a_dead_host_fails_over_while_a_tenth_of_the_packets_are_lost(self):
        self.start()
        beats = self.run_vm(3)
        rules = ("add table ip loss; add chain ip loss input { type filter hook input priority 0; }; "
                 "add rule ip loss input numgen random mod 10 == 0 drop")
        for number in 1, 2:
            lan.sh("ip", "netns", "exec", lan.namespace(number), "nft", rules)
        self.nodes[2].end()
        eventually("the VM fails over", lambda: len(beats.runs()) >= 2, 40)


if __name__ == "__main__":
    main()
