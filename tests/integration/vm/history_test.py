#!/usr/bin/env python3
"""Tests the history that `vm show` reports: where a VM was placed and why, why it restarted or failed over, and what
happens to a VM that no node can run.
"""
import os
import pathlib
import re
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, fetch, full, is_alive, main, run  # noqa: E402

FOREVER = "sleep 100000"


class History(Case):
    def create(self, cluster, name, *flags):
        cluster.ok("vm", "create", name, "--memory", "32M", *flags)
        return cluster.ok("wait", "vm", name, "--timeout", "60")

    def show(self, cluster, name):
        return cluster.ok("vm", "show", name)

    def texts(self, cluster, name):
        return [e["text"] for e in self.show(cluster, name)["events"]]

    def wait_for_vm(self, cluster, name, condition):
        """Waits until `condition` is true for the VM, and returns the VM."""

        def check():
            vm = self.show(cluster, name)
            return vm if condition(vm) else None

        return eventually(lambda: f"{name} reaches the expected state: {self.show(cluster, name)}", check)

    def test_history_shows_where_a_vm_was_placed_and_why(self):
        cluster = self.cluster(3)
        begin_ms = time.time() * 1000 - 1
        vm = self.create(cluster, "web", "--command", FOREVER)
        vm = self.show(cluster, "web")
        created, placed, runs = vm["events"]
        self.assertEqual(created["text"], "created")
        self.assertRegex(
            placed["text"],
            rf"^placed on node {vm['node']}: most_available, score 0\.\d\d, best of 3 that fit$",
        )
        self.assertEqual(
            runs["text"], f"runs on node {vm['node']} as process {vm['pid']}"
        )
        self.assertEqual(created["index"], vm["created_index"])
        times = [begin_ms, *(e["time_ms"] for e in vm["events"]), time.time() * 1000 + 1]
        self.assertEqual(times, sorted(times))
        self.assertEqual(vm["phase_ms"], runs["time_ms"])
        self.assertEqual(cluster.ok("vm", "list")["vms"][0]["events"], [])
        _, shown, _ = run("ctl", "--connect", cluster[0].address, "vm", "show", "web")
        self.assertIn("history:\n", shown)
        self.assertIn(placed["text"], shown)

    def test_a_killed_vm_is_restarted_and_its_history_shows_why(self):
        cluster = self.cluster(1)
        vm = self.create(cluster, "web", "--command", FOREVER, "--backoff", "1")
        os.kill(vm["pid"], signal.SIGKILL)
        self.wait_for_vm(
            cluster, "web", lambda v: v["phase"] == "running" and v["pid"] not in (0, vm["pid"])
        )
        events = self.texts(cluster, "web")[-3:]
        self.assertEqual(
            events[0], "failed: killed by signal 9 (SIGKILL) (restart 1 of 3 in 1 s)"
        )
        self.assertRegex(events[1], r"^was down for \d+s from .*: killed by signal 9")
        self.assertRegex(events[2], "^runs on node 1 as process ")
        self.assertEqual(self.show(cluster, "web")["crashes"], 1)
        _, listed, _ = run("ctl", "--connect", cluster[0].address, "vm", "list")
        self.assertRegex(listed, r"web +running +1 +process +1 +32M +1\b")

    def test_a_node_restart_adds_nothing_to_the_history_of_an_adopted_vm(self):
        cluster = self.cluster(1)
        self.create(cluster, "web", "--command", FOREVER)
        vm = self.show(cluster, "web")
        cluster[0].kill()
        self.assertTrue(is_alive(vm["pid"]))
        cluster[0].start()
        cluster.wait_ready()
        eventually("the node has adopted the VM", lambda: "(web): adopted" in cluster[0].log())
        self.create(cluster, "next", "--command", FOREVER)
        self.assertEqual(self.show(cluster, "web"), vm)

    def scrape(self, node):
        """Scrapes the node and returns {operation: completed count} and {counter: value}."""
        body = fetch(node.metrics, "/metrics")[1]
        ended = re.findall(
            r'^blixard_vm_operation_duration_seconds_count\{operation="(\w+)"\} (\d+)$', body, re.M
        )
        counters = re.findall(r"^blixard_vm_(\w+)_total (\d+)$", body, re.M)
        return {o: int(n) for o, n in ended if n != "0"}, {c: int(n) for c, n in counters}

    def test_vm_operations_are_counted_and_timed_in_the_metrics(self):
        cluster = self.cluster(1)
        vm = self.create(cluster, "web", "--command", FOREVER, "--backoff", "1")
        for verb, phase in (
            ("pause", "paused"),
            ("resume", "running"),
            ("restart", "running"),
            ("stop", "stopped"),
            ("start", "running"),
        ):
            old_pid = self.show(cluster, "web")["pid"]
            cluster.ok("vm", verb, "web")
            vm = self.wait_for_vm(
                cluster,
                "web",
                lambda v: v["phase"] == phase and (verb != "restart" or v["pid"] not in (0, old_pid)),
            )
        os.kill(vm["pid"], signal.SIGKILL)
        self.wait_for_vm(
            cluster, "web", lambda v: v["phase"] == "running" and v["pid"] not in (0, vm["pid"])
        )
        once = {"pause": 1, "resume": 1, "restart": 1, "stop": 1}
        eventually(
            lambda: f"each operation is counted: {self.scrape(cluster[0])}",
            lambda: self.scrape(cluster[0])[0] == {**once, "start": 3},
        )
        counters = self.scrape(cluster[0])[1]
        self.assertEqual([counters[c] for c in ("starts", "restarts", "crashes")], [4, 1, 1])

        cluster[0].kill()
        cluster[0].start()
        cluster.wait_ready()
        eventually("the adoption is counted", lambda: self.scrape(cluster[0])[0] == {"adopt": 1})
        self.assertEqual(self.scrape(cluster[0])[1]["adopted"], 1)
        cluster.ok("vm", "delete", "web")
        eventually(lambda: f"the deletion is counted: {self.scrape(cluster[0])}",
                   lambda: self.scrape(cluster[0])[0] == {"adopt": 1, "delete": 1})

    def test_history_shows_why_a_vm_of_a_dead_node_failed_over(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web", "--command", FOREVER)
        cluster.node(vm["node"]).kill()
        self.wait_for_vm(
            cluster, "web", lambda v: v["phase"] == "running" and v["node"] != vm["node"]
        )
        lost, placed, outage, runs = self.texts(cluster, "web")[-4:]
        self.assertRegex(outage, f"^was down for .*: node {vm['node']} is down")
        self.assertEqual(lost, f"node {vm['node']} is down: waits for another node")
        self.assertRegex(placed, r"^placed on node \d: most_available, score .*, best of 2 that fit$")
        self.assertRegex(runs, "^runs on node ")

    @full
    def test_a_vm_that_no_node_can_run_is_tried_on_each_and_then_less_and_less_often(self):
        cluster = self.cluster(3, "--backend", "qemu", "--backend", "process")
        cluster.ok("vm", "create", "bad", "--kernel", "/no/such/kernel")
        vm = self.wait_for_vm(cluster, "bad", lambda v: len(v["gave_up"]) == 3)
        self.assertEqual(sorted(vm["gave_up"]), [1, 2, 3])
        self.assertEqual(vm["phase"], "pending")
        self.assertIn("/no/such/kernel", vm["reason"])
        self.assertGreater(vm["retry_ms"], vm["phase_ms"])
        # A busy retry loop would write many entries in these 3 s. The next attempt is due after 5 s.
        first = cluster.ok("cluster", "status")["commit_index"]
        time.sleep(3)
        self.assertLess(cluster.ok("cluster", "status")["commit_index"] - first, 10)
        # After fixing the cause, a user can retry immediately with `vm restart`.
        cluster.ok("vm", "restart", "bad")
        self.wait_for_vm(cluster, "bad", lambda v: len(v["gave_up"]) == 3)
        # The failing VM does not block other VMs.
        self.create(cluster, "good", "--command", FOREVER)


if __name__ == "__main__":
    main()
