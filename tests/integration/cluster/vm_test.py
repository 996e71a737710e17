#!/usr/bin/env python3
"""VMs on three nodes: they do what they are told, outlive their daemons, move when a node dies,
and never run twice.

They run on the process backend, so that a boot costs nothing; QEMU has tests of its own in ../vm.
"""
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, Case, Node, is_executing, eventually, full, is_alive, main, run  # noqa: E402
from heartbeats import Heartbeats  # noqa: E402

NOTICE_SECONDS = 5  # a VM that crashed is noticed within 1 s; this much is left to a busy machine


class Vms(Case):
    def setUp(self):
        super().setUp()
        self.beats = {}

    def create(self, cluster, name, *flags):
        """Creates a VM that writes heartbeats, and waits until it runs."""
        self.beats[name] = Heartbeats(self.directory, name)
        made = cluster.ok(
            "vm", "create", name, "--memory", "32M", "--command", self.beats[name].command, *flags
        )
        self.assertEqual(
            (made["name"], made["tenant"], made["desired"]), (name, "default", "running")
        )
        return self.wait(cluster, name)

    def wait(self, cluster, name, phase="running"):
        return cluster.ok("wait", "vm", name, f"--for={phase}", "--timeout", "60")

    def becomes(self, cluster, name, holds, seconds=60):
        """Waits until `holds` is true of the VM; returns it."""
        seen = []

        def look():
            code, answer = cluster.ctl("vm", "show", name)
            seen[:] = [answer]
            return answer["result"] if code == 0 and holds(answer["result"]) else None

        return eventually(lambda: f"{name}: {seen}", look, seconds)

    def state_of(self, cluster, number):
        return next(
            n["state"] for n in cluster.ok("node", "list")["nodes"] if n["id"] == number
        )

    def lives(self, name):
        """Waits for a sign of life."""
        beats = self.beats[name]
        before = beats.count()
        eventually(f"{name} lives", lambda: beats.count() > before)

    def test_a_vm_obeys_every_command_given_through_any_node(self):
        cluster = self.cluster(3)
        first, second, third = cluster
        vm = self.create(cluster, "web")
        self.assertTrue(is_alive(vm["pid"]))
        self.assertEqual(vm["backend"], "process")
        self.assertEqual([n.ok("vm", "show", "web")["node"] for n in cluster], [vm["node"]] * 3)
        self.lives("web")

        first.ok("vm", "pause", "web")
        self.assertEqual(self.wait(cluster, "web", "paused")["pid"], vm["pid"])
        still = self.beats["web"].count()
        second.ok("vm", "resume", "web")
        self.assertEqual(self.wait(cluster, "web")["pid"], vm["pid"])
        self.lives("web")
        self.assertGreaterEqual(self.beats["web"].count(), still)

        third.ok("vm", "stop", "web")
        self.wait(cluster, "web", "stopped")
        self.assertFalse(is_alive(vm["pid"]))
        first.ok("vm", "start", "web")
        started = self.wait(cluster, "web")
        self.assertNotEqual(started["pid"], vm["pid"])
        self.lives("web")
        second.ok("vm", "restart", "web")
        restarted = self.becomes(
            cluster,
            "web",
            lambda v: v["phase"] == "running" and v["pid"] not in (0, started["pid"]),
        )
        self.assertFalse(is_alive(started["pid"]))
        self.lives("web")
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
        state = pathlib.Path(f"/proc/{vm['pid']}/stat").read_text().rpartition(")")[2].split()[0]
        self.assertEqual(state, "T")
        cluster.ok("vm", "delete", "web")
        self.wait(cluster, "web", "deleted")
        self.assertFalse(is_alive(vm["pid"]))

    def test_logs_of_a_vm_are_read_through_any_node(self):
        cluster = self.cluster(3)
        self.create(cluster, "web")
        for node in cluster:
            eventually(
                "the VM's output is there",
                lambda n=node: "web runs" in n.ok("vm", "logs", "web", "-n", "5")["lines"],
            )

    def test_logs_begin_with_the_last_words_from_the_node_before(self):
        cluster = self.cluster(3, each=[["--name", "alpha"], ["--name", "beta"], ["--name", "gamma"]])
        cluster.ok("vm", "create", "web", "--command", "sh -c 'echo runs as $$; exec sleep 1000'")
        before = self.wait(cluster, "web")

        def logs(*flags):
            lines = cluster.ok("vm", "logs", "web", *flags)["lines"]
            return [line for line in lines if not line.startswith("[blixard]")]

        eventually("it has printed", logs)
        cluster.ok("vm", "move", "web")
        now = self.becomes(
            cluster, "web", lambda v: v["phase"] == "running" and v["node"] != before["node"]
        )
        mine = [f"runs as {now['pid']}"]
        eventually("it prints there", lambda: logs()[-1:] == mine)
        names = dict(enumerate(["alpha", "beta", "gamma"], 1))
        border = (
            f"---- until here on node {names[before['node']]}, "
            f"from here on node {names[now['node']]} ----"
        )
        self.assertEqual(logs(), [f"runs as {before['pid']}", border] + mine)
        self.assertEqual(logs("-n", "1"), mine)

        # Back on the first node, whose console has the first run.
        cluster.ok("vm", "move", "web", "--to", names[before["node"]])
        back = self.becomes(
            cluster, "web", lambda v: v["phase"] == "running" and v["node"] == before["node"]
        )
        first, last = f"runs as {before['pid']}", f"runs as {back['pid']}"
        eventually("it prints there again", lambda: logs()[-1:] == [last])
        border = (
            f"---- until here on node {names[now['node']]}, "
            f"from here on node {names[back['node']]} ----"
        )
        self.assertEqual(
            logs(), [first, "---- the last lines on another node ----", *mine, border, last]
        )
        cluster.node(now["node"]).kill()
        eventually("without that node there are only the others", lambda: logs() == [first, last])

        def explains_it():
            code, answer = cluster.ctl("vm", "explain", "web")
            return code == 0 and now["node"] not in [c["node"] for c in answer["result"]["candidates"]]

        eventually("a node that does not answer is no candidate", explains_it)

    def test_what_a_moved_vm_has_left_is_pointed_to_until_it_is_deleted(self):
        cluster = self.cluster(2)
        cluster.ok("vm", "create", "web", "--command", "sh -c 'seq 150; exec sleep 1000'")
        before = self.wait(cluster, "web")["node"]
        cluster.ok("vm", "move", "web")
        self.becomes(cluster, "web", lambda v: v["phase"] == "running" and v["node"] != before)

        def logs(*flags):
            return cluster.ok("vm", "logs", "web", *flags)["lines"]

        eventually("it has printed", lambda: logs()[-1:] == ["150"])
        self.assertEqual(len(logs()), 100)
        self.assertIn("a larger -n shows earlier lines", logs()[0])
        self.assertEqual(logs("-n", "400").count("150"), 2)
        [kept] = eventually("it is set aside", lambda: cluster.ok("node", "show", str(before))["kept"])
        self.assertEqual(cluster.ok("vm", "show", "web")["traces"], [before])
        cluster.ok("disk", "delete", kept["id"])
        self.assertEqual(cluster.ok("vm", "show", "web")["traces"], [])

    @full
    def test_logs_of_a_vm_on_no_node_are_what_it_printed_last(self):
        cluster = self.cluster(3, each=[["--label", "zone=a"], [], []])
        first, *others = cluster
        cluster.ok("vm", "create", "web", "--require", "zone=a", "--command", "echo last words")
        eventually("it has printed", lambda: cluster.ok("vm", "logs", "web")["lines"])
        first.kill()
        self.becomes(others[0], "web", lambda v: v["node"] == 0)
        others[0].ok("vm", "stop", "web")
        code, answer = others[0].ctl("vm", "logs", "web")
        self.assertNotEqual(code, 0)
        self.assertIn("node 1, where it was last, does not answer", answer["error"]["message"])
        first.start()
        eventually(
            "that node has them",
            lambda: "last words" in others[0].ctl("vm", "logs", "web")[1].get("result", {}).get("lines", []),
        )

    def test_two_of_three_that_are_dead_are_not_healthy(self):
        cluster = self.cluster(3)
        first, *others = cluster
        for node in others:
            node.kill()

        def healthy():
            told = first.ok("cluster", "status", "--stale")
            listed = first.ok("node", "list", "--stale")["nodes"]
            ready = [n["id"] for n in listed if n["state"] == "ready"]
            return told["summary"]["nodes_healthy"], len(ready)

        eventually("nobody counts them", lambda: max(healthy()) <= 1, 30)

    def test_a_console_is_followed_through_any_node_without_a_gap_or_a_repetition(self):
        cluster = self.cluster(3)
        script = "i=0; while :; do i=$((i+1)); echo line $i; sleep 0.02; done"
        cluster.ok("vm", "create", "counter", "--command", f"sh -c '{script}'")
        eventually(
            "it prints", lambda: "line 1" in cluster.ok("vm", "logs", "counter").get("lines", [])
        )
        for node in cluster:
            now = int(node.ok("vm", "logs", "counter", "-n", "1")["lines"][0].split()[-1])
            numbers = []
            with subprocess.Popen(
                [BIN, "ctl", "--connect", node.address]
                + ["vm", "logs", "counter", "--follow", "-n", "2000"],
                stdout=subprocess.PIPE,
                text=True,
            ) as follower:
                while not numbers or numbers[-1] < now + 100:  # that takes several answers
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
            told = node.ok("vm", "explain", "web")
            self.assertEqual((told["name"], told["node"]), ("web", 2))
            self.assertEqual([c["node"] for c in told["candidates"]], [2])
            reasons = {r["node"]: " ".join(r["reasons"]) for r in told["rejected"]}
            self.assertEqual(reasons.keys(), {1, 3})
            self.assertIn("zone", reasons[1])
            self.assertIn("memory", reasons[3])
        self.assertEqual(self.create(cluster, "pinned", "--node", "1")["node"], 1)

    def test_explain_tells_where_a_vm_is_even_if_another_node_would_be_better_now(self):
        cluster = self.cluster(2)
        vm = self.create(cluster, "web")
        self.create(cluster, "crowd", "--node", str(vm["node"]))
        told = cluster.ok("vm", "explain", "web")
        self.assertEqual(told["node"], vm["node"])
        self.assertNotEqual(told["candidates"][0]["node"], vm["node"])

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

    def test_a_node_is_not_drained_of_vms_that_no_other_node_has_room_for(self):
        small = ["--memory", "16M"]
        cluster = self.cluster(3, each=[["--memory", "64M"], small, small])
        self.create(cluster, "web")
        code, answer = cluster.ctl("node", "drain", "1")
        self.assertEqual((code, answer["error"]["code"]), (6, "invalid_state"))
        self.assertIn("no other node can take web (node 2 needs 32", answer["error"]["message"])
        self.assertEqual(self.state_of(cluster, 1), "ready")

    def test_a_drain_fails_where_a_vm_does_not_run_on_its_new_node(self):
        cluster = self.cluster(2, each=[["--name", "alpha"], ["--name", "beta"]])
        script = self.directory / "service"
        script.write_text("#!/bin/sh\necho up\nexec sleep 1000\n")
        script.chmod(0o755)
        cluster.ok("node", "cordon", "2")
        cluster.ok("vm", "create", "svc", "--restart", "never", "--command", str(script))
        eventually("it is up", lambda: "up" in cluster.ok("vm", "logs", "svc")["lines"])
        self.wait(cluster, "svc")
        script.unlink()
        cluster.ok("node", "uncordon", "2")
        code, _, err = run("node", "drain", "1", "--force", "--connect", cluster[0].address)
        self.assertEqual(code, 6, err)
        self.assertRegex(err, "error: svc does not run on node beta: .*No such file")
        self.assertNotRegex(err, r"node \d", "notes have names, too")

    def test_a_crash_is_noticed_and_the_vm_starts_again_after_its_back_off(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web", "--restarts", "3", "--backoff", "2")
        self.lives("web")  # else its first run may leave nothing to see
        os.kill(vm["pid"], signal.SIGKILL)
        crashed = self.becomes(
            cluster,
            "web",
            lambda v: v["phase"] != "running" or v["pid"] != vm["pid"],
            NOTICE_SECONDS,
        )
        self.assertIn("restart 1 of 3", crashed["reason"])
        again = self.becomes(cluster, "web", lambda v: v["phase"] == "running")
        self.assertEqual(again["node"], vm["node"])
        self.lives("web")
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
            "both nodes try it",
            lambda: tried.exists()
            and len({line.split("/vms/")[0] for line in tried.read_text().splitlines()}) == 2,
        )
        first = tried.read_text().splitlines()[0]
        self.assertGreaterEqual(
            tried.read_text().splitlines().count(first), 2, "it was not restarted"
        )
        self.becomes(cluster, "bad", lambda v: "3" in v["reason"] and "last words" in v["reason"])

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
        self.lives("web")
        node.start()
        cluster.wait_ready()
        # Its lease is longer than this restart took: nothing was moved, nothing was killed.
        again = self.becomes(cluster, "web", lambda v: v["phase"] == "running")
        self.assertEqual((again["pid"], again["node"]), (vm["pid"], vm["node"]))
        self.lives("web")
        cluster.ok("vm", "restart", "web")
        self.becomes(cluster, "web", lambda v: v["phase"] == "running" and v["pid"] != vm["pid"])
        self.lives("web")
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
            self.lives(vm["name"])

    def lead(self, cluster, number):
        cluster.ok("cluster", "transfer", str(number))
        eventually(f"node {number} leads", lambda: cluster.leader().number == number)

    def runs_elsewhere(self, asked, vm):
        """Waits until the VM runs on another node than it did; returns it."""

        def look():
            code, answer = asked.ctl("vm", "show", vm["name"], timeout=3)
            now = answer.get("result", {})
            return (
                now
                if code == 0 and now["phase"] == "running" and now["node"] != vm["node"]
                else None
            )

        return eventually(f"{vm['name']} runs elsewhere", look)

    def test_vms_of_a_killed_leader_run_elsewhere_and_never_twice(self):
        cluster = self.cluster(3)
        free = self.create(cluster, "free")
        self.lead(cluster, free["node"])
        victim, others = cluster.leader(), cluster.followers()
        pinned = self.create(cluster, "pinned", "--node", str(victim.number))
        stay = [self.create(cluster, f"stay{n.number}", "--node", str(n.number)) for n in others]
        victim.kill()
        elsewhere = self.runs_elsewhere(others[0], free)
        self.assertFalse(is_executing(free["pid"]))
        self.assertFalse(is_executing(pinned["pid"]))
        self.lives("free")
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
        self.assertEqual(self.wait(cluster, "pinned")["pid"], pinned["pid"], "nobody had it since")
        eventually("what others run ends there", lambda: not is_alive(free["pid"]))
        self.assertEqual(cluster.ok("vm", "show", "free")["pid"], elsewhere["pid"])
        for beats in self.beats.values():
            beats.runs()

    def test_a_vm_of_a_node_that_hangs_is_stopped_by_its_guard_and_runs_elsewhere(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web")
        hung = cluster.node(vm["node"])
        others = [n for n in cluster if n is not hung]
        self.lead(cluster, others[0].number)
        hung.suspend()
        moved = self.runs_elsewhere(others[0], vm)
        self.assertFalse(is_executing(vm["pid"]))
        hung.resume()
        cluster.wait_ready()
        eventually("what it left there ends", lambda: not is_alive(vm["pid"]))
        self.lives("web")
        self.assertEqual(cluster.ok("vm", "show", "web")["pid"], moved["pid"])
        self.assertEqual([r.node for r in self.beats["web"].runs()], [vm["node"], moved["node"]])

    def test_vms_of_a_node_without_a_majority_stand_still_and_go_on_with_it(self):
        cluster = self.cluster(2)
        vm = self.create(cluster, "web", "--node", "1")
        cluster.node(2).kill()
        node = cluster.node(1)
        eventually("its lease ends", lambda: not is_executing(vm["pid"]))
        for shown in (
            lambda: node.ok("vm", "show", "web", "--stale"),
            lambda: node.ok("vm", "list", "--stale")["vms"][0],
        ):
            eventually("the VM says why", lambda s=shown: "frozen since" in s()["reason"])
            self.assertEqual(shown()["phase"], "paused")
        eventually("the log says why", lambda: "this node's lease has ended" in node.log())
        cluster.node(2).start()
        eventually("it goes on", lambda: is_executing(vm["pid"]))
        cluster.wait_ready()
        self.lives("web")
        self.assertEqual([r.pid for r in self.beats["web"].runs()], [vm["pid"]])

    @full
    def test_a_node_with_another_disk_runs_nothing_beside_what_it_ran_before(self):
        cluster = self.cluster(3)
        self.lead(cluster, 1)
        victim = cluster.node(2)
        vm = self.create(cluster, "web", "--node", "2")
        copy = self.directory / "copy"
        for way, is_copy in (
            (victim.kill, False),
            (victim.kill, True),
            (lambda: cluster.ok("cluster", "remove", "2"), False),
        ):
            way()
            eventually("the daemon is gone", lambda: not victim.is_running())
            if is_copy:
                subprocess.run(["cp", "-a", str(victim.data), str(copy)], check=True)
            shutil.rmtree(victim.data)
            if is_copy:
                copy.rename(victim.data)
            self.assertTrue(is_alive(vm["pid"]), "its lease runs")
            victim.start("--join", cluster.node(1).address)
            old = vm["pid"]
            vm = self.becomes(
                cluster, "web", lambda v: v["phase"] == "running" and v["pid"] not in (0, old)
            )
            self.assertFalse(is_alive(old))
            self.lives("web")
            cluster.wait_voters().wait_ready()
        self.assertEqual([r.node for r in self.beats["web"].runs()], [2, 2, 2, 2])

    @full
    def test_a_node_whose_id_another_disk_took_over_while_it_hung_ends_when_it_wakes(self):
        cluster = self.cluster(3)
        self.lead(cluster, 1)
        vm = self.create(cluster, "web", "--node", "2")
        hung = cluster.node(2)
        self.addCleanup(hung.end)
        hung.suspend()
        (self.directory / "heir").mkdir()
        heir = Node(self.directory / "heir", 2, hung.flags, hung.env)
        cluster.nodes[1] = heir
        eventually("it is down", lambda: self.state_of(cluster, 2) == "down")
        heir.start("--join", cluster.node(1).address)
        cluster.wait_voters().wait_ready()
        again = self.becomes(
            cluster, "web", lambda v: v["phase"] == "running" and v["pid"] not in (0, vm["pid"])
        )
        hung.resume()
        for _ in range(2):  # it ends, and again when it is started again
            self.assertEqual(hung.process.wait(30), 13)
            fatal = hung.next_event()
            self.assertEqual((fatal["event"], fatal["code"]), ("fatal", 13))
            self.assertIn("node 2 has started with another data directory", fatal["error"])
            self.assertFalse(is_executing(vm["pid"]))
            eventually("its guard ends the VM that stood still", lambda: not is_alive(vm["pid"]))
            hung.start()
        self.assertEqual(hung.process.wait(30), 13)
        self.lives("web")
        self.assertEqual(cluster.ok("vm", "show", "web")["pid"], again["pid"])
        self.assertEqual([r.node for r in self.beats["web"].runs()], [2, 2])

    def test_a_vm_deleted_while_its_node_was_away_is_cleaned_up_when_it_returns(self):
        cluster = self.cluster(3)
        vm = self.create(cluster, "web")
        node = cluster.node(vm["node"])
        node.kill()
        cluster.ok("vm", "delete", "web")
        node.start()
        cluster.wait_ready()
        self.wait(cluster, "web", "deleted")
        self.assertFalse(is_alive(vm["pid"]))
        eventually("nothing of it is left on the disk", lambda: not list(node.data.glob("vms/*")))

    def test_wait_says_what_the_vm_is_when_its_time_is_up(self):
        cluster = self.cluster(1)
        self.create(cluster, "web")
        begin = time.monotonic()
        code, answer = cluster.ctl("wait", "vm", "web", "--for=stopped", "--timeout", "0.5")
        self.assertLess(time.monotonic() - begin, 10)
        self.assertEqual((code, answer["error"]["code"]), (7, "timeout"))
        self.assertIn("running", answer["error"]["message"])
        self.assertEqual(cluster.ctl("wait", "vm", "nobody", "--timeout", "5")[0], 3)

    def test_the_resources_of_vms_are_counted_and_given_back(self):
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
