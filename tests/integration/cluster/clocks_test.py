#!/usr/bin/env python3
"""Tests wrong and stepping wall clocks on real nodes: they are reported, and delete nothing early."""
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from clock import Clock  # noqa: E402
from harness import Case, ctl, eventually, main  # noqa: E402

DAY_MS = 86_400_000


class Clocks(Case):
    def start(self, size):
        self.clocks = [Clock(self.directory, f"clock{i}") for i in range(size)]
        self.nodes = self.cluster(size, env=lambda number: self.clocks[number - 1].env)
        self.ok = self.nodes.ok

    def create_job(self, node, name="job"):
        node.ok("vm", "create", name, "--backend", "process", "--command", "sleep 600", "--ttl", "1d")

    def vms(self):
        return [vm["name"] for vm in self.ok("vm", "list")["vms"]]

    def problems(self, kind):
        return [p["text"] for p in self.ok("problem", "list")["problems"] if p["kind"] == kind]

    def restart_all(self, *hours):
        for node in self.nodes:
            node.kill()
        for node, clock, ahead in zip(self.nodes, self.clocks, hours, strict=True):
            clock.set_ahead(ahead)
            node.start()
        self.nodes.wait_ready()

    def test_a_wrong_leader_is_reported_and_replaced_and_only_a_majority_makes_downtime_count(self):
        self.start(3)
        wrong = self.nodes.leader()
        self.clocks[wrong.number - 1].set_ahead(48)
        self.create_job(wrong)
        eventually("another node leads", lambda: self.nodes.leader() is not wrong)
        (text,) = eventually("the clock is a problem", lambda: self.problems("node.clock_wrong"))
        self.assertRegex(text, "is 2d ahead of the cluster's time")
        self.assertAlmostEqual(self.ok("vm", "show", "job")["job"]["expires_ms"], time.time() * 1000 + DAY_MS,
                               delta=600_000)

        self.restart_all(48, 96, 144)
        eventually("the deletion is held", lambda: self.problems("cluster.deletions_held"))
        self.assertEqual(self.vms(), ["job"])
        for clock in self.clocks:
            clock.set_ahead(48)
        eventually("the VM has expired", lambda: not self.vms())
        eventually("the problems are over",
                   lambda: not self.problems("node.clock_wrong") + self.problems("cluster.deletions_held"))

    def test_one_clock_deletes_nothing_until_a_person_confirms_it_and_revives_no_token(self):
        self.start(1)
        node = self.nodes[0]
        self.create_job(node)
        self.ok("access", "grant", "bob", "viewer", "--tenant", "*")
        token = self.ok("token", "create", "bob", "--days", "1")["token"]

        def is_valid():
            return ctl([node], "vm", "list", env={"BLIXARD_TOKEN": token})[0] == 0

        self.assertTrue(is_valid())
        self.restart_all(48)
        (text,) = eventually("the deletion is held", lambda: self.problems("cluster.deletions_held"))
        self.assertRegex(text, "only one clock says that 2d have passed.*: job$")
        self.assertFalse(is_valid())

        self.clocks[0].set_ahead(0)
        eventually("the time is corrected", lambda: not self.problems("cluster.deletions_held"))
        self.assertFalse(is_valid())
        self.assertEqual(self.vms(), ["job"])

        self.clocks[0].set_ahead(25)
        eventually("the deletion is held again", lambda: self.problems("cluster.deletions_held"))
        self.create_job(node, "young")
        self.ok("cluster", "confirm-clock")
        eventually("only the old VM has expired", lambda: self.vms() == ["young"])
        self.assertEqual(self.problems("cluster.deletions_held"), [])


if __name__ == "__main__":
    main()
