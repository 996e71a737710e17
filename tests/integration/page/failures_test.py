#!/usr/bin/env python3
"""Follows writing guests with replicated disks in the web UI through a drain, a hung node and a failover.

The page is served by host-1, which stays up and is the leader.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import eventually, main  # noqa: E402
from task_case import TaskCase  # noqa: E402


class Failures(TaskCase):
    def setUp(self):
        super().setUp()
        nodes = self.demo.nodes
        eventually("all nodes are ready",
                   lambda: {one["state"] for one in self.blixard("node list")["nodes"]} == {"ready"})
        nodes.make_leader(nodes[0])
        self.keep_toasts()

    def create_on(self, node, vm, replicas=3):
        self.create(vm, f"--image counter --replicas {replicas} --node {node}")
        self.blixard(f"vm set {vm} --node any")
        return self.counts(vm)[-1]

    def assert_counts_on(self, vm, seen):
        """The guest's counter is on its disk, so it goes back if a write was lost."""
        self.b.sees(r"running on host-[13]", ".subtitle")
        numbers = eventually(f"{vm} counts on", lambda: (all_ := self.counts(vm))[-1] > seen + 20 and all_)
        self.assertEqual(numbers, sorted(numbers))

    def test_a_drain_migrates_the_guests_of_two_tenants_live(self):
        b = self.b
        seen = {tenant: self.create_on(2, f"{tenant}/db", 2) for tenant in ("default", "shop")}
        self.addCleanup(self.blixard, "node undrain 2")
        self.open("node/host-2")
        b.click("Drain")
        b.sees(r"db to host-\d, live.*db to host-\d, live", "dialog")
        self.look("drain")
        self.submit("Drain")
        b.sees("host-2: drained", ".toast")
        for tenant in self.both_users():
            self.open(f"vm/{tenant}/db")
            self.assert_counts_on(f"{tenant}/db", seen[tenant])
            b.sees("host-2 → host-.*downtime", "[aria-label=Migration]")
            b.sees("^(?!.*host-2).*host-", "[aria-label=Disks]")  # the surplus replica goes after the drain

    def test_a_migration_to_a_node_that_hangs_reports_its_failure(self):
        b, target = self.b, self.demo.nodes[2]
        self.create_on(2, "shop/app")
        self.blixard("vm migrate shop/app --to 1 --wait")
        self.sign_in("otto")
        self.keep_toasts()
        self.open("vm/shop/app")
        b.sees("host-2 → host-1", "[aria-label=Migration]")
        b.click("More")
        b.click("Migrate to another node")
        b.click("host-3", "dialog input")
        b.sees("keeps running while it moves to host-3", ".dry-run")
        target.suspend()
        self.addCleanup(target.resume)
        self.submit("Migrate")
        b.sees("migrating to host-3", ".toast")
        self.assertEqual(b.count(".toast .good"), 0)
        b.sees("^(?!.*host-2 → host-1).*host-3", "[aria-label=Migration]")
        b.sees("Migrate shop/app to host-3: failed .*host-3", ".toast")
        b.sees("host-1 → host-3 .*failed", "[aria-label=Migration]")
        self.inspect("migration-failed")
        self.assertEqual(self.demo.vm("shop/app")["node"], 1)

    def test_guests_fail_over_and_the_dead_node_is_not_removed_unasked(self):
        b, victim = self.b, self.demo.nodes[1]
        seen = {tenant: self.create_on(2, f"{tenant}/web") for tenant in ("default", "shop")}
        self.create_on(2, "lonely", 1)
        self.open("vm/default/web")
        b.sees("running on host-2", ".subtitle")
        victim.end()
        self.addCleanup(victim.start)
        for tenant in self.both_users():
            self.open(f"vm/{tenant}/web")
            self.assert_counts_on(f"{tenant}/web", seen[tenant])
            b.sees("host-2", "[aria-label=History]")
            self.look(f"failed-over-{tenant}")
        self.open("")
        self.assertNotIn("Remove the node", b.sees(".*host-2.*", "main")[0])
        self.sign_in("alice")
        for path in ("", "nodes"):
            self.open(path)
            if path:
                self.act("host-2", "Remove from the cluster")
            else:
                self.assertNotRegex(b.sees(".*Remove the node.*", ".issues")[0], "--|`")
                self.look("node-down")
                b.click("Remove the node (loses data)")
            b.sees("host-2", "dialog h2")
            b.sees("lonely.*Type host-2 to confirm", "dialog")
            self.assertEqual((b.count("dialog #field-node"), b.count("dialog .primary:disabled")), (0, 1))
            self.look(f"remove-node-{path}")


if __name__ == "__main__":
    main()
