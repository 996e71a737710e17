#!/usr/bin/env python3
"""Tests VMs on three nodes: they follow commands, survive a restart of their node, fail over when it dies, and never
run twice.

The VMs use the process backend, which boots instantly. The QEMU tests are in ../vm.
"""
import os
import pathlib
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, Case, Node, environment, eventually, full, is_alive, is_executing, main, run  # noqa: E402
from heartbeats import Heartbeats  # noqa: E402

NOTICE_SECONDS = 5  # a crash is detected within 1 s; the rest is a margin for a busy machine


class Vms(Case):
    def setUp(self):
        super().setUp()
        self.beats = {}

    def create(self, cluster, name, *flags):
        """Creates a VM that writes heartbeats, and waits until it is running."""
        self.beats[name] = Heartbeats(self.directory, name)
        created = cluster.ok(
            "vm", "create", name, "--memory", "32M", "--command", self.beats[name].command, *flags
        )
        self.assertEqual(
            (created["name"], created["tenant"], created["desired"]), (name, "default", "running")
        )
        return self.wait(cluster, name)

    def wait(self, cluster, name, phase="running"):
        return cluster.ok("wait", "vm", name, f"--for={phase}", "--timeout", "60")

    def wait_for_vm(self, cluster, name, condition, seconds=60):
        """Waits until `condition` is true for the VM, and returns the VM."""
        seen = []

        def check():
            code, answer = cluster.ctl("vm", "show", name)
            seen[:] = [answer]
            return answer["result"] if code == 0 and condition(answer["result"]) else None

        return eventually(lambda: f"{name}: {seen}", check, seconds)

    def state_of(self, cluster, number):
        return next(
            n["state"] for n in cluster.ok("node", "list")["nodes"] if n["id"] == number
        )

    def wait_for_heartbeat(self, name):
        """Waits for the VM's next heartbeat."""
        beats = self.beats[name]
        before = beats.count()
        eventually(f"{name} writes a heartbeat", lambda: beats.count() > before)

    def test_a_vm_obeys_every_command_given_through_any_node(self):
        cluster = self.cluster(3)
        first, second, third = cluster
        vm = self.create(cluster, "web")
        self.assertTrue(is_alive(vm["pid"]))
        self.assertEqual(vm["backend"], "process")
        self.assertEqual([n.ok("vm", "show", "web")["node"] for n in cluster], [vm["node"]] * 3)
        self.wait_for_heartbeat("web")

        first.ok("vm", "pause", "web")
        self.assertEqual(self.wait(cluster, "web", "paused")["pid"], vm["pid"])
        still = self.beats["web"].count()
        second.ok("vm", "resume", "web")
        self.assertEqual(self.wait(cluster, "web")["pid"], vm["pid"])
        self.wait_for_heartbeat("web")
        self.assertGreaterEqual(self.beats["web"].count(), still)

        third.ok("vm", "stop", "web")
        self.wait(cluster, "web", "stopped")
        self.assertFalse(is_alive(vm["pid"]))
        first.ok("vm", "start", "web")
        started = self.wait(cluster, "web")
        self.assertNotEqual(started["pid"], vm["pid"])
        self.wait_for_heartbeat("web")
        second.ok("vm", "restart", "web")
        restarted = self.wait_for_vm(
            cluster,
            "web",
            lambda v: v["phase"] == "running" and v["pid"] not in (0, started["pid"]),
        )
        self.assertFalse(is_alive(started["pid"]))
        self.wait_for_heartbeat("web")
        third.ok("vm", "stop", "web", "--force")
        self.wait(cluster, "web", "stopped")
        first.ok("vm", "delete", "web")
        self.wait(cluster, "web", "deleted")
        self.assertFalse(is_alive(restarted["pid"]))
        self.assertEqual([n.ctl("vm", "show", "web")[0] for n in cluster], [3] * 3)
        self.assertEqual(len(self.beats["web"].runs()), 3)

    def test_a_paused_vm_does_not_run(self):
        cluster = self.cluster(1)
        vm = self.create(cluster, "web")
        cluster.ok("vm", "pause", "web")
        self.wait(cluster, "web", "paused")
        # A process stops only when it is next scheduled.
        eventually("the VM's process is stopped", lambda: not is_executing(vm["pid"]))
        self.assertTrue(is_alive(vm["pid"]))
        cluster.ok("vm", "delete", "web")
        self.wait(cluster, "web", "deleted")
        self.assertFalse(is_alive(vm["pid"]))

    def test_logs_of_a_vm_are_read_through_any_node(self):
        cluster = self.cluster(3)
        self.create(cluster, "web")
        for node in cluster:
            eventually(
                "the log has the VM's output",
                lambda n=node: "web runs" in n.ok("vm", "logs", "web", "-n", "5")["lines"],
            )

    def test_logs_start_with_the_last_lines_from_the_previous_node(self):
        cluster = self.cluster(3, each=[["--name", "alpha"], ["--name", "beta"], ["--name", "gamma"]])
        cluster.ok("vm", "create", "web", "--command", "sh -c 'echo runs as $$; exec sleep 1000'")
        before = self.wait(cluster, "web")

        def logs(*flags):
            lines = cluster.ok("vm", "logs", "web", *flags)["lines"]
            return [line for line in lines if not line.startswith("[blixard]")]

        eventually("the VM has printed output", logs)
        cluster.ok("vm", "migrate", "web")
        now = self.wait_for_vm(
            cluster, "web", lambda v: v["phase"] == "running" and v["node"] != before["node"]
        )
        mine = [f"runs as {now['pid']}"]
        eventually("the VM prints on its new node", lambda: logs()[-1:] == mine)
        names = dict(enumerate(["alpha", "beta", "gamma"], 1))
        separator = (
            f"---- above: on node {names[before['node']]}; "
            f"below: on node {names[now['node']]} ----"
        )
        self.assertEqual(logs(), [f"runs as {before['pid']}", separator] + mine)
        self.assertEqual(logs("-n", "1"), mine)

        # Migrate back to the first node, whose console log still holds the first run.
        cluster.ok("vm", "migrate", "web", "--to", names[before["node"]])
        back = self.wait_for_vm(
            cluster, "web", lambda v: v["phase"] == "running" and v["node"] == before["node"]
        )
        first, last = f"runs as {before['pid']}", f"runs as {back['pid']}"
        eventually("the VM prints on its first node again", lambda: logs()[-1:] == [last])
        separator = (
            f"---- above: on node {names[now['node']]}; "
            f"below: on node {names[back['node']]} ----"
        )
        self.assertEqual(
            logs(), [first, "---- the last lines on another node ----", *mine, separator, last]
        )
        cluster.node(now["node"]).kill()
        eventually("the log omits the dead node's lines", lambda: logs() == [first, last])

        def is_not_a_candidate():
            code, answer = cluster.ctl("vm", "explain", "web")
            return code == 0 and now["node"] not in [c["node"] for c in answer["result"]["candidates"]]

        eventually("a node that does not answer is no candidate", is_not_a_candidate)

    def test_files_left_by_a_migrated_vm_are_listed_until_they_are_deleted(self):
        cluster = self.cluster(2)
        cluster.ok("vm", "create", "web", "--command", "sh -c 'seq 150; exec sleep 1000'")
        before = self.wait(cluster, "web")["node"]
        eventually("the first run has printed its output",
                   lambda: "150" in cluster.ok("vm", "logs", "web")["lines"])
        cluster.ok("vm", "migrate", "web")
        self.wait_for_vm(cluster, "web", lambda v: v["phase"] == "running" and v["node"] != before)

        def logs(*flags):
            return cluster.ok("vm", "logs", "web", *flags)["lines"]

        eventually("both runs have printed their output", lambda: logs("-n", "400").count("150") == 2)
        self.assertEqual(len(logs()), 100)
        self.assertIn("a larger -n shows earlier lines", logs()[0])
        self.assertEqual(logs()[-1], "150")
        [kept] = eventually("the old node lists the leftover files",
                            lambda: cluster.ok("node", "show", str(before))["kept"])
        self.assertEqual(cluster.ok("vm", "show", "web")["traces"], [before])
        cluster.ok("disk", "delete", kept["id"])
        self.assertEqual(cluster.ok("vm", "show", "web")["traces"], [])

    @full
    def test_logs_of_an_unplaced_vm_come_from_its_last_node(self):
        cluster = self.cluster(3, each=[["--label", "zone=a"], [], []])
        first, *others = cluster
        cluster.ok("vm", "create", "web", "--require", "zone=a", "--command", "echo last words")
        eventually("the VM has printed output", lambda: cluster.ok("vm", "logs", "web")["lines"])
        first.kill()
        self.wait_for_vm(others[0], "web", lambda v: v["node"] == 0)
        others[0].ok("vm", "stop", "web")
        code, answer = others[0].ctl("vm", "logs", "web")
        self.assertNotEqual(code, 0)
        self.assertIn("node 1, where it last ran, does not respond", answer["error"]["message"])
        first.start()
        eventually(
            "the log is available again",
            lambda: "last words" in others[0].ctl("vm", "logs", "web")[1].get("result", {}).get("lines", []),
        )

    def test_two_dead_nodes_of_three_are_not_counted_as_healthy(self):
        cluster = self.cluster(3)
        first, *others = cluster
        for node in others:
            node.kill()

        def healthy():
            result = first.ok("cluster", "status", "--stale")
            listed = first.ok("node", "list", "--stale")["nodes"]
            ready = [n["id"] for n in listed if n["state"] == "ready"]
            return result["summary"]["nodes_healthy"], len(ready)

        eventually("the dead nodes are not counted", lambda: max(healthy()) <= 1, 30)

    def test_a_console_is_followed_through_any_node_without_a_gap_or_a_repetition(self):
        cluster = self.cluster(3)
        script = "i=0; while :; do i=$((i+1)); echo line $i; sleep 0.02; done"
        cluster.ok("vm", "create", "counter", "--command", f"sh -c '{script}'")
        eventually("the VM prints output", lambda: any(
            line.startswith("line ") for line in cluster.ok("vm", "logs", "counter").get("lines", [])))
        for node in cluster:
            now = int(node.ok("vm", "logs", "counter", "-n", "1")["lines"][0].split()[-1])
            numbers = []
            with subprocess.Popen(
                [BIN, "ctl", "--connect", node.address]
                + ["vm", "logs", "counter", "--follow", "-n", "2000"],
                stdout=subprocess.PIPE,
                text=True,
                env=environment(),
            ) as follower:
                while not numbers or numbers[-1] < now + 100:  # spans several responses
                    word = follower.stdout.readline().split()
                    if word[0] == "line":
                        numbers.append(int(word[1]))
                follower.kill()
            self.assertEqual(numbers, list(range(numbers[0], numbers[0] + len(numbers))))

    def test_explain_gives_scores_and_reasons_and_create_follows_them(self):
        cluster = self.cluster(
            3,
            each=[
                ["--label", "zone=a"],
                ["--label", "zone=b"],
                ["--label", "zone=b", "--memory", "16M"],
            ],
        )
        vm = self.create(cluster, "web", "--require", "zone=b")
        self.assertEqual(vm["node"], 2)
        for node in cluster:
            result = node.ok("vm", "explain", "web")
            self.assertEqual((result["name"], result["node"]), ("web", 2))
            self.assertEqual([c["node"] for c in result["candidates"]], [2])
            reasons = {r["node"]: " ".join(r["reasons"]) for r in result["rejected"]}
            self.assertEqual(reasons.keys(), {1, 3})
            self.assertIn("zone", reasons[1])
            self.assertIn("memory", reasons[3])
        self.assertEqual(self.create(cluster, "pinned", "--node", "1")["node"], 1)

    def test_explain_shows_the_current_node_even_if_another_would_score_better(self):
        cluster = self.cluster(2)
        vm = self.create(cluster, "web")
        self.create(cluster, "crowd", "--node", str(vm["node"]))
        result = cluster.ok("vm", "explain", "web")
        self.assertEqual(result["node"], vm["node"])
        self.assertNotEqual(result["candidates"][0]["node"], vm["node"])

    def test_vms_are_spread_and_a_group_keeps_its_members_apart(self):
        cluster = self.cluster(3)
        nodes = {self.create(cluster, f"db{i}", "--anti-affinity", "db")["node"] for i in range(3)}
        self.assertEqual(nodes, {1, 2, 3})
        code, answer = cluster.ctl(
            "vm", "create", "db3", "--anti-affinity", "db", "--command", "true"
        )
        self.assertEqual((code, answer["error"]["code"]), (8, "unplaceable"))

    def test_a_cordoned_node_gets_no_more_vms(self):
        cluster = self.cluster(2)
        cluster.ok("node", "cordon", "1")
        self.assertEqual({self.create(cluster, f"vm{i}")["node"] for i in range(2)}, {2})
        cluster.ok("node", "uncordon", "1")
        self.assertEqual(self.create(cluster, "vm2")["node"], 1)

    def test_a_drain_is_rejected_if_no_other_node_has_capacity(self):
        small = ["--memory", "16M"]
        cluster = self.cluster(3, each=[["--memory", "64M"], small, small])
        self.create(cluster, "web")
        code, answer = cluster.ctl("node", "drain", "1")
        self.assertEqual((code, answer["error"]["code"]), (6, "invalid_state"))
        self.assertIn("cannot leave: web (add a node with at least 32M memory", answer["error"]["message"])
        self.assertEqual(self.state_of(cluster, 1), "ready")

    def test_a_drain_fails_if_a_vm_does_not_start_on_its_new_node(self):
        cluster = self.cluster(2, each=[["--name", "alpha"], ["--name", "beta"]])
        script = self.directory / "service"
        script.write_text("#!/bin/sh\necho up\nexec sleep 1000\n")
        script.chmod(0o755)
        cluster.ok("node", "cordon", "2")
        cluster.ok("vm", "create", "svc", "--restart", "never", "--command", str(script))
        eventually("the VM is up", lambda: "up" in cluster.ok("vm", "logs", "svc")["lines"])
        self.wait(cluster, "svc")
        script.unlink()
        cluster.ok("node", "uncordon", "2")
        code, _, err = run("node", "drain", "1", "--force", "--connect", cluster[0].address)
        self.assertEqual(code, 6, err)
        self.assertRegex(err, "error: svc is not running on node beta: .*No such file")
        self.assertNotRegex(err, r"node \d", "progress notes must use node names too")

    def test_a_crash_is_noticed_and_the_vm_starts_again_after_its_back_off(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web", "--restarts", "3", "--backoff", "2")
        self.wait_for_heartbeat("web")  # otherwise the first run may leave no heartbeat
        os.kill(vm["pid"], signal.SIGKILL)
        crashed = self.wait_for_vm(
            cluster,
            "web",
            lambda v: v["phase"] != "running" or v["pid"] != vm["pid"],
            NOTICE_SECONDS,
        )
        if crashed["phase"] in ("starting", "running"):  # the poll has missed the back-off
            self.assertIn("restart 1 of 3", str(crashed["events"]))
        else:
            self.assertIn("restart 1 of 3", crashed["reason"])
        again = self.wait_for_vm(cluster, "web", lambda v: v["phase"] == "running")
        self.assertEqual(again["node"], vm["node"])
        self.wait_for_heartbeat("web")
        first, second = self.beats["web"].runs()
        self.assertGreaterEqual(second.first - first.last, 1.8, "the back-off was cut short")

    def test_a_vm_that_keeps_failing_is_given_up_and_tried_on_another_node(self):
        cluster = self.cluster(2)
        tried = self.directory / "tried"
        cluster.ok(
            "vm",
            "create",
            "bad",
            "--restarts",
            "1",
            "--backoff",
            "1",
            "--command",
            f"sh -c 'pwd >>{tried}; echo last words >&2; exit 3'",
        )
        eventually(
            "both nodes have tried the VM",
            lambda: tried.exists()
            and len({line.split("/vms/")[0] for line in tried.read_text().splitlines()}) == 2,
        )
        first = tried.read_text().splitlines()[0]
        self.assertGreaterEqual(
            tried.read_text().splitlines().count(first), 2, "it was not restarted"
        )
        self.wait_for_vm(cluster, "bad", lambda v: "3" in v["reason"] and "last words" in v["reason"])

    def test_a_stopped_vm_stays_stopped_whatever_happens(self):
        cluster = self.cluster(3)
        node = cluster.node(self.create(cluster, "web")["node"])
        cluster.ok("vm", "stop", "web")
        self.wait(cluster, "web", "stopped")
        node.kill()
        node.start()
        cluster.wait_ready()
        runs = self.beats["web"].runs()
        self.assertEqual(cluster.ok("vm", "show", "web")["phase"], "stopped")
        self.assertEqual(self.beats["web"].runs(), runs)

    def test_vms_stay_up_when_their_node_stops_and_are_adopted_when_it_starts(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web")
        node = cluster.node(vm["node"])
        self.assertEqual(node.terminate()[0], 0)
        self.assertTrue(is_alive(vm["pid"]))
        self.wait_for_heartbeat("web")
        node.start()
        cluster.wait_ready()
        # The lease outlasts the restart, so the VM was neither killed nor failed over.
        again = self.wait_for_vm(cluster, "web", lambda v: v["phase"] == "running")
        self.assertEqual((again["pid"], again["node"]), (vm["pid"], vm["node"]))
        self.wait_for_heartbeat("web")
        cluster.ok("vm", "restart", "web")
        self.wait_for_vm(cluster, "web", lambda v: v["phase"] == "running" and v["pid"] != vm["pid"])
        self.wait_for_heartbeat("web")
        self.assertEqual(len(self.beats["web"].runs()), 2)

    def test_vms_are_adopted_after_a_kill_of_all_nodes(self):
        cluster = self.cluster(3)
        vms = [self.create(cluster, f"vm{i}", "--anti-affinity", "all") for i in range(3)]
        for node in cluster:
            node.process.kill()
        for node in cluster:
            node.process.wait()
        for node in cluster:
            node.start()
        cluster.wait_ready()
        for vm in vms:
            again = self.wait(cluster, vm["name"])
            self.assertEqual((again["pid"], again["node"]), (vm["pid"], vm["node"]))
            self.wait_for_heartbeat(vm["name"])

    def wait_for_failover(self, asked, vm):
        """Waits until the VM is running on a different node, and returns the VM."""

        def check():
            code, answer = asked.ctl("vm", "show", vm["name"], timeout=3)
            now = answer.get("result", {})
            return (
                now
                if code == 0 and now["phase"] == "running" and now["node"] != vm["node"]
                else None
            )

        return eventually(f"{vm['name']} runs elsewhere", check)

    def test_vms_of_a_killed_leader_run_elsewhere_and_never_twice(self):
        cluster = self.cluster(3)
        free = self.create(cluster, "free")
        cluster.make_leader(cluster.node(free["node"]))
        victim, others = cluster.leader(), cluster.followers()
        pinned = self.create(cluster, "pinned", "--node", str(victim.number))
        stay = [self.create(cluster, f"stay{n.number}", "--node", str(n.number)) for n in others]
        victim.kill()
        elsewhere = self.wait_for_failover(others[0], free)
        self.assertFalse(is_executing(free["pid"]))
        self.assertFalse(is_executing(pinned["pid"]))
        self.wait_for_heartbeat("free")
        old, new = self.beats["free"].runs()
        self.assertEqual((old.node, new.node), (free["node"], elsewhere["node"]))
        for vm in stay:
            self.assertEqual(cluster.ok("vm", "show", vm["name"])["pid"], vm["pid"])
        states = {n["id"]: n["state"] for n in cluster.ok("node", "list")["nodes"]}
        self.assertEqual(states[victim.number], "down")
        waits = cluster.ok("vm", "show", "pinned")
        self.assertEqual(waits["phase"], "pending")
        self.assertIn("down", str(waits["rejected"]))
        victim.start()
        cluster.wait_ready()
        self.assertEqual(self.wait(cluster, "pinned")["pid"], pinned["pid"], "the pinned VM must keep its process")
        eventually("the old run of the failed-over VM is killed", lambda: not is_alive(free["pid"]))
        self.assertEqual(cluster.ok("vm", "show", "free")["pid"], elsewhere["pid"])
        for beats in self.beats.values():
            beats.runs()

    def test_a_vm_of_a_node_that_hangs_is_stopped_by_its_guard_and_runs_elsewhere(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web")
        hung = cluster.node(vm["node"])
        others = [n for n in cluster if n is not hung]
        cluster.make_leader(others[0])
        hung.suspend()
        moved = self.wait_for_failover(others[0], vm)
        self.assertFalse(is_executing(vm["pid"]))
        hung.resume()
        cluster.wait_ready()
        eventually("the old run of the VM is killed", lambda: not is_alive(vm["pid"]))
        self.wait_for_heartbeat("web")
        self.assertEqual(cluster.ok("vm", "show", "web")["pid"], moved["pid"])
        self.assertEqual([r.node for r in self.beats["web"].runs()], [vm["node"], moved["node"]])

    def test_vms_freeze_when_the_majority_is_lost_and_resume_when_it_returns(self):
        cluster = self.cluster(2)
        vm = self.create(cluster, "web", "--node", "1")
        cluster.node(2).kill()
        node = cluster.node(1)
        eventually("the VM's lease has expired", lambda: not is_executing(vm["pid"]))
        for shown in (
            lambda: node.ok("vm", "show", "web", "--stale"),
            lambda: node.ok("vm", "list", "--stale")["vms"][0],
        ):
            eventually("the VM's reason reports the freeze", lambda s=shown: "frozen since" in s()["reason"])
            self.assertEqual(shown()["phase"], "paused")
            self.assertGreater(shown()["phase_ms"], vm["phase_ms"], "it is paused since the freeze, not its start")
        eventually("the node logs the expired lease", lambda: "this node's lease has expired" in node.log())
        cluster.node(2).start()
        eventually("the VM resumes", lambda: is_executing(vm["pid"]))
        cluster.wait_ready()
        self.wait_for_heartbeat("web")
        self.assertEqual([r.pid for r in self.beats["web"].runs()], [vm["pid"]])

    @full
    def test_a_node_with_a_replaced_disk_does_not_start_a_vm_while_its_old_run_is_alive(self):
        cluster = self.cluster(3)
        cluster.make_leader(cluster.node(1))
        victim = cluster.node(2)
        vm = self.create(cluster, "web", "--node", "2")
        copy = self.directory / "copy"
        for way, is_copy in (
            (victim.kill, False),
            (victim.kill, True),
            (lambda: cluster.ok("cluster", "remove", "2", "--no-drain"), False),
        ):
            way()
            eventually("the node has exited", lambda: not victim.is_running())
            if is_copy:
                subprocess.run(["cp", "-a", str(victim.data), str(copy)], check=True)
            shutil.rmtree(victim.data)
            if is_copy:
                copy.rename(victim.data)
            self.assertTrue(is_alive(vm["pid"]), "the VM must run until its lease expires")
            victim.start("--join", cluster.node(1).address)
            old = vm["pid"]
            vm = self.wait_for_vm(
                cluster, "web", lambda v: v["phase"] == "running" and v["pid"] not in (0, old)
            )
            self.assertFalse(is_alive(old))
            self.wait_for_heartbeat("web")
            cluster.wait_voters().wait_ready()
        self.assertEqual([r.node for r in self.beats["web"].runs()], [2, 2, 2, 2])

    @full
    def test_a_hung_node_whose_id_was_taken_over_exits_when_it_resumes(self):
        cluster = self.cluster(3)
        cluster.make_leader(cluster.node(1))
        vm = self.create(cluster, "web", "--node", "2")
        hung = cluster.node(2)
        self.addCleanup(hung.end)
        hung.suspend()
        (self.directory / "heir").mkdir()
        successor = Node(self.directory / "heir", 2, hung.flags, hung.env)
        cluster.nodes[1] = successor
        eventually("the node is down", lambda: self.state_of(cluster, 2) == "down")
        successor.start("--join", cluster.node(1).address)
        cluster.wait_voters().wait_ready()
        again = self.wait_for_vm(
            cluster, "web", lambda v: v["phase"] == "running" and v["pid"] not in (0, vm["pid"])
        )
        hung.resume()
        for _ in range(2):  # it exits now, and again after a restart
            self.assertEqual(hung.process.wait(30), 13)
            fatal = hung.next_event()
            self.assertEqual((fatal["event"], fatal["code"]), ("fatal", 13))
            self.assertIn("node 2 has started with another data directory", fatal["error"])
            self.assertFalse(is_executing(vm["pid"]))
            eventually("the guard kills the frozen VM", lambda: not is_alive(vm["pid"]))
            hung.start()
        self.assertEqual(hung.process.wait(30), 13)
        self.wait_for_heartbeat("web")
        self.assertEqual(cluster.ok("vm", "show", "web")["pid"], again["pid"])
        self.assertEqual([r.node for r in self.beats["web"].runs()], [2, 2])

    def test_a_vm_deleted_while_its_node_was_down_is_cleaned_up_when_it_returns(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web")
        node = cluster.node(vm["node"])
        node.kill()
        cluster.leader()  # the node may have been the leader
        cluster.ok("vm", "delete", "web")
        node.start()
        cluster.wait_ready()
        self.wait(cluster, "web", "deleted")
        self.assertFalse(is_alive(vm["pid"]))
        eventually("the VM's files are deleted", lambda: not list(node.data.glob("vms/*")))

    def test_wait_reports_the_phase_of_the_vm_when_it_times_out(self):
        cluster = self.cluster(1)
        self.create(cluster, "web")
        code, answer = cluster.ctl("wait", "vm", "web", "--for=stopped", "--timeout", "3")
        self.assertEqual((code, answer["error"]["code"]), (7, "timeout"))
        self.assertRegex(answer["error"]["message"], "after 3s.*running")
        self.assertEqual(cluster.ctl("wait", "vm", "nobody", "--timeout", "5")[0], 3)

    def test_the_resources_of_vms_are_allocated_and_released(self):
        cluster = self.cluster(1, "--vcpus", "4", "--memory", "100M")
        self.create(cluster, "a", "--vcpus", "3")

        def allocated():
            return cluster.ok("node", "show", "1")["allocated"]

        self.assertEqual((allocated()["vcpus"], allocated()["memory_bytes"]), (3, 32 << 20))
        code, answer = cluster.ctl("vm", "create", "b", "--vcpus", "2", "--command", "true")
        self.assertEqual((code, answer["error"]["code"]), (8, "unplaceable"))
        cluster.ok("vm", "delete", "a")
        self.wait(cluster, "a", "deleted")
        self.assertEqual((allocated()["vcpus"], allocated()["memory_bytes"]), (0, 0))
        self.create(cluster, "b", "--vcpus", "2")


if __name__ == "__main__":
    main()
