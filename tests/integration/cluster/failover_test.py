#!/usr/bin/env python3
"""Tests that the cluster's prediction for the failure of one node matches what happens when that node dies."""
import os
import pathlib
import re
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, fetch, main, run  # noqa: E402


class OneNodeFails(Case):
    def create(self, name, vcpus, *flags):
        self.nodes.ok("vm", "create", name, "--command", "sleep 600", "--vcpus", str(vcpus), *flags)
        return self.nodes.ok("wait", "vm", name)

    def vms(self):
        return {vm["name"]: vm for vm in self.nodes.ok("vm", "list")["vms"]}

    def without_reserve(self):
        page = fetch(self.nodes[0].metrics, "/metrics")[1]
        return re.search(r"^blixard_vms_without_reserve\S* (\S+)$", page, re.M)[1]

    def test_vms_fail_over_by_priority_and_dependency_and_those_predicted_to_wait_do(self):
        self.nodes = self.cluster(
            3,
            each=(
                ["--vcpus", "2", "--label", "zone=a"],
                ["--vcpus", "2", "--label", "zone=b"],
                ["--vcpus", "64", "--label", "zone=a", "--name", "big"],
            ),
        )
        self.create("batch", 2, "--priority", "100")
        self.create("db", 2, "--priority", "800")
        self.create("web", 2, "--priority", "900", "--after", "db")
        self.assertEqual({vm["node"] for vm in self.vms().values()}, {3})

        status = run("ctl", "--connect", self.nodes[0].address, "cluster", "status")[1]
        self.assertIn("failover  at risk: if node big fails, 1 VM does not fit on any node (batch)\n", status)
        hosts = self.nodes.ok("cluster", "status")["one_host"]["nodes"]
        self.assertEqual([(h["ok"], h["majority"]) for h in hosts], [(True, True)] * 2 + [(False, True)])
        eventually("the metric counts batch", lambda: self.without_reserve() == "1")
        plan = self.nodes.ok("cluster", "plan", "--fail", "big")
        predicted = {vm["name"]: vm["to"] for vm in plan["vms"]}
        self.assertEqual(predicted, {"batch": 0, "web": 1, "db": 2})
        self.assertTrue(self.nodes.ok("cluster", "plan", "--fail", "3", "--add", "vcpus=2,memory=1G")["ok"])
        self.assertFalse(self.nodes.ok("cluster", "plan", "--fail", "3", "--drain", "1")["majority"])
        self.assertEqual(self.nodes.ctl("cluster", "plan", "--fail", "9")[0], 3)

        pids = [vm["pid"] for vm in self.vms().values()]
        self.nodes[2].kill()
        for pid in pids:
            os.kill(pid, signal.SIGKILL)

        def is_as_predicted():
            code, answer = self.nodes.ctl("vm", "list")
            now = {vm["name"]: (vm["node"], vm["phase"]) for vm in answer["result"]["vms"]} if code == 0 else {}
            return now == {name: (node, "running" if node else "pending") for name, node in predicted.items()}

        eventually(lambda: f"the VMs are at {predicted}: {self.vms()}", is_as_predicted)
        web, db = (self.nodes.ok("vm", "show", name) for name in ("web", "db"))
        self.assertEqual(web["after"], ["db"])
        self.assertIn("waiting until VM 'db' runs", [event["text"] for event in web["events"]])
        self.assertGreater(web["events"][-1]["index"], db["events"][-1]["index"])
        self.assertFalse(self.nodes.ok("cluster", "status")["one_host"]["nodes"][0]["majority"])


if __name__ == "__main__":
    main()
