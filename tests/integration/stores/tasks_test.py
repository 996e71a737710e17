#!/usr/bin/env python3
"""Tests that tasks of several steps survive their client and their leader, with guests that count on their disks."""
import json
import signal
import subprocess

from backed_up import BackedUp  # adds lib/ to sys.path
import counting_disk
from api import Api
from harness import BACKGROUND_TIMEOUT, BIN, TIMEOUT, environment, eventually, main


class Tasks(BackedUp):
    def counting_cluster(self):
        """The guest ignores a request to shut down, so a stop takes three seconds."""
        cluster = self.start("--stop-timeout", "3", nodes=3)
        cluster.ok("wait", "vm", "web", timeout=TIMEOUT)
        return cluster

    def count(self, cluster, name="web"):
        vm = cluster.ok("vm", "show", name)
        file = cluster.node(vm["node"]).data / "disks" / vm["disks"][0]["id"] / "data"
        return counting_disk.stored_count(file.read_bytes()) if file.exists() else 0

    def let_count(self, cluster, name="web"):
        """Returns a count that is well beyond the present one."""
        first = self.count(cluster, name)
        return eventually("the guest counts", lambda: (now := self.count(cluster, name)) > first + 30 and now)

    def first_count_of_this_run(self, cluster, name="web"):
        def printed():
            lines = "\n".join(cluster.ctl("vm", "logs", name, "-n", "100000")[1].get("result", {}).get("lines", []))
            return counting_disk.printed_numbers(lines.rpartition("[blixard] start of")[2].splitlines())

        cluster.ok("wait", "vm", name, timeout=TIMEOUT)
        return eventually("the guest prints its count", printed)[0]

    def finished(self, cluster, task):
        def shown():
            return cluster.ctl("task", "show", str(task))[1].get("result", {"state": "running"})

        return eventually(lambda: f"the task ends: {shown()}", lambda: (now := shown())["state"] != "running" and now,
                          BACKGROUND_TIMEOUT)

    def kill_leader(self, cluster):
        leader = cluster.leader()
        leader.kill()
        leader.start()

    def test_a_rollback_survives_its_client_and_its_leader(self):
        cluster = self.counting_cluster()
        before = self.let_count(cluster)
        cluster.ok("snapshot", "create", "web@good")
        after = self.count(cluster)
        later = self.let_count(cluster)
        cluster.ok("disk", "create", "newer", "--size", "1M")
        cluster.ok("disk", "attach", "newer", "web")
        words = ("snapshot", "restore", "web@good", "--restart")
        with subprocess.Popen([BIN, "ctl", "--connect", cluster[0].address, *words], stdin=subprocess.DEVNULL,
                              env=environment(), stderr=subprocess.PIPE, text=True) as client:
            task = eventually("the VM is locked", lambda: cluster.ok("vm", "show", "web")["task"])
            client.send_signal(signal.SIGKILL)
        self.assertEqual(cluster.ok(*words, "--no-wait")["task"], task, "a repeat follows the same task")
        code, answer = cluster.ctl(*words, "--timeout", "0.2")
        self.assertEqual(code, 7)
        self.assertIn(f"`task cancel {task}`", answer["error"]["hint"])
        self.assertIn("locked by a task", self.refusal(cluster, "vm", "delete", "web"))
        self.kill_leader(cluster)

        shown = self.finished(cluster, task)
        self.assertEqual((shown["state"], shown["by"]), ("done", "tester"), shown)
        self.assertEqual([step["what"] for step in shown["steps"]],
                         ["stop web", f"take snapshot web@before-rollback-{task}", "roll web back to web@good",
                          "start web"])
        self.assertIn(self.first_count_of_this_run(cluster), range(before, after + 3))
        self.assertLess(after + 3, later)
        self.assertEqual(cluster.ok("disk", "show", "newer")["vm"], "web")
        self.assertEqual([one["id"] for one in cluster.ok("task", "list", "--kind", "rollback")["finished"]], [task])

    def test_a_failed_replacement_starts_the_vm_again_and_is_a_problem_until_one_succeeds(self):
        cluster = self.counting_cluster()
        cluster.ok(*self.policy())
        before = self.let_count(cluster)
        self.back_up(cluster)
        self.assertIn(("web", "done"), [(one["vm"], one["state"])
                                        for one in cluster.ok("task", "list", "--kind", "backup")["finished"]])
        after = self.count(cluster)
        later = self.let_count(cluster)
        words = ("backup", "restore", "--vm", "web", "--replace", "--restart")
        task = cluster.ok(*words, "--no-wait")["task"]
        away = self.target.rename(self.directory / "away")
        shown = self.finished(cluster, task)
        self.assertEqual([step["state"] for step in shown["steps"]], ["done", "failed", "done"], shown)
        self.assertGreaterEqual(self.first_count_of_this_run(cluster), later)

        def problems():
            return [one["text"] for one in cluster.ok("problem", "list")["problems"] if one["kind"] == "task.failed"]

        self.assertRegex(eventually("the failure is a problem", problems)[0],
                         "could not restore web: .*; done: stop web, start web")
        away.rename(self.target)
        self.assertEqual(cluster.ok(*words, timeout=BACKGROUND_TIMEOUT)["name"], "web")
        self.assertIn(self.first_count_of_this_run(cluster), range(before, after + 3))
        eventually("the problem is gone", lambda: not problems())

    def test_a_site_restore_survives_its_client_and_its_leader(self):
        cluster = self.counting_cluster()
        cluster.ok(*self.policy())
        before = self.let_count(cluster)
        self.back_up(cluster)
        cluster.ok("vm", "delete", "web", "--now", "--force", "--wait")
        task = cluster.ok("backup", "restore", "--all", "--no-wait", "--from", str(self.target), "--secrets",
                          str(self.restic.secrets))["task"]
        self.kill_leader(cluster)
        shown = self.finished(cluster, task)
        self.assertEqual((shown["state"], shown["done_steps"]), ("done", 1), shown)
        self.assertNotIn(self.restic.secrets.read_text().split()[-1], json.dumps(shown))
        self.assertGreaterEqual(self.first_count_of_this_run(cluster), before)

    def test_a_node_is_drained_and_removed_by_a_client_that_knows_only_that_node(self):
        cluster = self.counting_cluster()
        count = self.let_count(cluster)
        node = cluster.node(cluster.ok("vm", "show", "web")["node"])
        api = Api(node.url)
        self.addCleanup(api.close)
        tried = api.post("cluster/remove", node=node.number, no_drain=True, dry_run=True).body
        self.assertIn(f"Without a drain, node {node.number} still runs web.", json.dumps(tried["consequences"]))
        members = node.ok("cluster", "remove", str(node.number), timeout=BACKGROUND_TIMEOUT)["members"]
        self.assertEqual({member["node"] for member in members}, {1, 2, 3} - {node.number})
        self.assertEqual(node.process.wait(TIMEOUT), 13)
        self.assertGreater(self.let_count(cluster), count)


if __name__ == "__main__":
    main()
