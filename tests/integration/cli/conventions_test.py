#!/usr/bin/env python3
"""Tests the conventions of the command line on a cluster whose nodes have names."""
import calendar
import concurrent.futures
import pathlib
import re
import shlex
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import TIMEOUT, Case, eventually, main, run, without_init  # noqa: E402

SLEEP = "--command 'sleep 999' --memory 16M"


class Conventions(Case):
    def setUp(self):
        super().setUp()
        self.nodes = self.cluster(3, each=[("--name", name) for name in ("alpha", "beta", "gamma")])

    def text(self, line, code=0):
        """Runs a command as a person does, and returns everything that it printed."""
        actual, out, err = run("ctl", "--connect", self.nodes[0].address, *shlex.split(line))
        self.assertEqual(actual, code, out + err)
        return err + out

    def phase(self, name):
        return self.nodes.ok("vm", "show", name)["phase"]

    def test_output_names_the_nodes_and_what_has_changed(self):
        (self.directory / "ssd").mkdir()
        printed = {line: self.text(line) for line in (
            f"vm create web {SLEEP} --label env=prod --wait", "vm set web --memory 32M --node beta",
            "vm set web --node any", f"pool add ssd {self.directory}/ssd --node alpha", "pool list", "pool remove ssd",
            "vm migrate web --no-wait", "vm list", "vm show web",
            "vm explain web", "vm top", "node top", "node drain gamma", "cluster status",
            "node undrain gamma --back", "cluster plan --fail beta", "cluster transfer beta", "cluster snapshot",
            "network create lan --subnet 10.9.0.0/24", "network delete lan", "quota set shop --vms 5",
            "event list --wide", "task list", "vm delete web --wait", "trash list")}
        for line, text in printed.items():
            self.assertNotRegex(text, r"\bnode \d|^ok \(index", line)
        self.assertRegex(printed["pool list"], r"(?m)^ssd +alpha ")
        self.assertIn("web: set --memory 32M --node beta;", printed["vm set web --memory 32M --node beta"])
        self.assertIn("| memory: 16M -> 32M\n", printed["event list --wide"])
        self.assertEqual(printed["network delete lan"], "network lan: deleted\n")
        self.assertIn("node gamma is drained", printed["node drain gamma"])
        self.assertRegex(printed["cluster status"], r"gamma .* drained")
        self.assertEqual(printed["vm delete web --wait"], "web: deleted\n")

    def test_a_dead_node_shows_when_its_replicas_are_rebuilt(self):
        self.nodes.make_leader(self.nodes[0])
        self.nodes[2].end()
        found = eventually("the time is shown", lambda: re.search(
            r"since .*: node gamma is down\n.*its replicas are rebuilt elsewhere from (.*?Z)",
            run("ctl", "--connect", self.nodes[0].address, "node", "show", "gamma")[1]))
        [down] = self.nodes.ok("event", "list", "--kind", "node.down")["events"]
        due = calendar.timegm(time.strptime(found[1], "%Y-%m-%d %H:%M:%SZ"))
        self.assertAlmostEqual(due - down["time_ms"] / 1000, 600, delta=TIMEOUT)

    def test_a_disk_grows_by_a_relative_size(self):
        self.text("disk create shop/data --size 1G")
        self.text("disk set shop/data --size +100M")
        self.assertIn("1124M", self.text("disk show shop/data"))
        self.assertIn("is not a size", self.text("disk set shop/data --size +x", code=2))
        self.assertIn("there is no disk", self.text("disk set data --size +1M", code=3))

    def test_concurrent_relative_sizes_add_up(self):
        self.text("disk create data --size 1G")
        self.text("vm create own --disk 1G --stopped")
        for name in ("data", "own"):
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                list(pool.map(self.text, [f"disk set {name} --size +1M"] * 8))
            self.assertIn("1032M", self.text(f"disk show {name}"))

    def test_the_work_directory_that_a_migration_leaves_is_listed_only_on_request(self):
        node = str(self.nodes.ok("vm", "create", "web", *shlex.split(SLEEP), "--wait")["node"])
        self.text("vm migrate web --wait")
        eventually("the old node reports the directory", lambda: self.nodes.ok("node", "show", node)["kept"])
        self.assertNotIn("leftover", self.text("disk list") + self.text("vm show web"))
        self.assertIn("leftover work directory", self.text("disk list --wide"))

    def test_tenants_selectors_and_suggestions(self):
        for name in ("shop/app", "web"):
            self.text(f"vm create {name} {SLEEP} --label env=prod --stopped")
            self.text(f"disk create {name}-data --size 1M")
        for line, hint in (("vm show app", "shop/app"), ("vm start wbe", "web"),
                           ("disk show app-data", "shop/app-data"), ("network show defautl", "default")):
            self.assertIn(f"hint: did you mean {hint}?", self.text(line, code=3))
        self.assertNotIn("did you mean", self.text("vm show unlike-any", code=3))
        self.assertEqual([disk["name"] for disk in self.nodes.ok("disk", "list", "--tenant", "shop")["disks"]],
                         ["app-data"])

        self.assertIn("did you mean beta?", self.text("node show bta", code=3))
        self.assertIn("left out, because they belong to other tenants: shop/app\n",
                      self.text("policy create night --do stop --at 22:00 --label env=prod"))

        self.text("vm set --select env=prod --label tier=front")
        labels = {vm["name"]: vm["labels"] for vm in self.nodes.ok("vm", "list")["vms"]}
        self.assertEqual(labels, {"app": {"env": "prod"}, "web": {"env": "prod", "tier": "front"}})
        self.assertIn("not both", self.text("vm set web --select env=prod --memory 32M", code=2))

        self.text("vm delete shop/app web --wait")
        self.assertEqual(re.findall(r"shop/app|web", self.text("trash list --tenant shop")), ["shop/app"])

    @without_init("a witness serves clients only while no roles are enforced")
    def test_stacks_and_silences_work_through_a_witness(self):
        witness = self.nodes.add("--witness")
        stack = self.directory / "shop.yaml"
        stack.write_text("stack: shop\nnetworks: {lan: {subnet: 10.9.0.0/24}}\n")
        eventually("the witness forwards", lambda: witness.ctl("vm", "list")[0] == 0)
        self.assertEqual(len(witness.ok("diff", str(stack))["changes"]), 1)
        witness.ok("apply", str(stack))
        witness.ok("problem", "silence", "node.down", "--for", "1m")
        self.assertEqual(witness.ok("stack", "list")["stacks"], [{"name": "shop", "objects": 1}])

    def test_wait_returns_when_the_work_is_done_and_no_wait_when_it_has_begun(self):
        slow = "sh -c 'trap \"sleep 1; exit\" TERM; while :; do sleep 0.1; done'"
        self.nodes.ok("vm", "create", "a", "b", "--command", slow, "--memory", "16M", "--wait")
        self.assertEqual([self.phase(name) for name in "ab"], ["running"] * 2)
        self.nodes.ok("vm", "stop", "a", "b", "--wait")
        self.assertEqual([self.phase(name) for name in "ab"], ["stopped"] * 2)

        never = "sh -c 'trap \"\" TERM; while :; do sleep 0.1; done'"
        node = str(self.nodes.ok("vm", "create", "c", "--command", never, "--stop-timeout", "10m", "--wait")["node"])
        task = str(self.nodes.ok("node", "drain", node, "--no-wait")["task"])
        self.assertEqual(self.nodes.ok("task", "show", task)["kind"], "drain")
        timed_out = self.text("vm stop c --wait --timeout 1", code=7)
        self.assertIn("the command was applied, but c is not stopped", timed_out)
        self.assertNotIn("unknown", timed_out)


if __name__ == "__main__":
    main()
