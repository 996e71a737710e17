#!/usr/bin/env python3
"""Tests nodes that join and leave while clients write. A node that was down catches up from the log or a snapshot."""
import json
import pathlib
import re
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Cluster, Exited, Node, ctl, eventually, full, main, run, without_init  # noqa: E402
from workload import Workload  # noqa: E402

SMALL = ("--snapshot-entries", "200", "--segment-bytes", "64K")
KEPT_ENTRIES = 10_000  # entries before a snapshot that the leader keeps for slow followers


class Membership(Case):
    def fill(self, nodes, entries):
        """Appends at least `entries` entries to the log."""
        goal = nodes[0].ok("cluster", "status")["commit_index"] + entries
        while nodes[0].ok("cluster", "status")["commit_index"] < goal:
            code, out, err = run(
                "bench",
                "kv",
                "--connect",
                ",".join(n.address for n in nodes),
                "--clients",
                "64",
                "--value-bytes",
                "64",
                "--keys",
                "500",
                "--seconds",
                "1",
                "-o",
                "json",
            )
            self.assertEqual((code, json.loads(out)["errors"]), (0, 0), err)

    def roles(self, cluster):
        return {n["id"]: n["role"] for n in cluster.ok("cluster", "status")["nodes"]}

    def assert_equal_states(self, cluster):
        self.assertEqual(len(set(cluster.digests())), 1)

    def newest_snapshot_sent(self, cluster):
        """Returns the index of the newest snapshot that any node has sent to another."""
        return max(int(i) for n in cluster for i in re.findall(r"sending snapshot (\d+) ", n.log()))

    def test_a_node_that_joins_late_gets_everything_and_then_votes(self):
        cluster = self.cluster(1)
        for i in range(5):
            cluster.ok("kv", "put", f"k{i}", "x" * 1000)
        load = Workload(cluster, clients=3)
        cluster.add()
        cluster.add()
        cluster.wait_voters().wait_ready()
        self.assertEqual(load.stop().problems(cluster.running())[:10], [])
        self.assert_equal_states(cluster)
        cluster[0].kill()
        eventually(
            "the nodes that joined later accept a write",
            lambda: ctl(cluster.running(), "kv", "put", "k", "v", timeout=2)[0] == 0,
        )

    def test_only_the_configured_number_of_nodes_vote_and_a_lost_voter_is_replaced(self):
        cluster = self.cluster(3)
        _, refused = cluster.ctl("cluster", "set", "--voters", "4")
        self.assertEqual(refused["error"]["message"], "4 voters: an odd number up to 9 is needed")
        cluster.ok("cluster", "set", "--voters", "3")
        late = cluster.add()

        def learners():
            return [n for n, role in self.roles(cluster).items() if role == "learner"]

        eventually("node 4 is a learner", lambda: learners() == [4])
        cluster.ok("kv", "put", "k", "v")
        eventually(
            "the learner has the write",
            lambda: late.ctl("kv", "get", "k", "--stale")[0] == 0,
        )
        lost = next(n for n, role in self.roles(cluster).items() if role == "follower")
        cluster[lost - 1].kill()
        eventually("the learner replaces the lost voter", lambda: learners() == [lost], 40)
        cluster[lost - 1].start()
        cluster.wait_ready()
        self.assert_equal_states(cluster)
        self.assertEqual(learners(), [lost])

    def test_a_node_can_join_immediately_after_bootstrap(self):
        for attempt in range(5):
            directory = self.directory / str(attempt)
            directory.mkdir()
            cluster = Cluster(directory, ["--backend", "process"])
            self.clusters.append(cluster)
            cluster.add()
            cluster.add()
            eventually(f"attempt {attempt}: the second node is ready", cluster[1].is_ready, 15)
            cluster.end()

    def test_a_node_joins_a_compacted_log_by_snapshot(self):
        cluster = self.steady_cluster(2, *SMALL)
        self.fill(cluster.running(), KEPT_ENTRIES + 2000)
        eventually("the leader has written a recent snapshot", lambda: any(
            int(p.name.split("-")[0], 16) > KEPT_ENTRIES + 1000 for p in (cluster[0].data / "snap").glob("*.snap")))
        late = cluster.add()
        cluster.wait_voters().wait_ready()
        self.assert_equal_states(cluster)
        self.assertGreater(self.newest_snapshot_sent(cluster), KEPT_ENTRIES)
        late.kill()
        late.start()
        cluster.wait_ready()
        self.assert_equal_states(cluster)

    @full
    def test_a_node_that_was_down_catches_up_by_snapshot_and_by_log(self):
        cluster = self.cluster(3, *SMALL)
        down = cluster.followers()[0]
        down.kill()
        # Write few enough entries that the leader keeps them all, however fast the machine is.
        code, out, err = run("bench", "kv", "--connect", ",".join(n.address for n in cluster.running()),
                             "--clients", "4", "--rate", "300", "--seconds", "2")
        self.assertEqual(code, 0, out + err)
        down.start()
        cluster.wait_ready()
        self.assert_equal_states(cluster)
        self.assertEqual(self.newest_snapshot_sent(cluster), 1, "the log would have been enough")
        down.kill()
        # The leader keeps the log for a node that responded recently and may be restarting, so wait until it is down.
        states = lambda: {n["id"]: n["state"] for n in cluster.ok("node", "list")["nodes"]}  # noqa: E731
        eventually("the node is down", lambda: states()[down.number] == "down")
        self.fill(cluster.running(), KEPT_ENTRIES + 2000)
        down.start()
        cluster.wait_ready()
        self.assert_equal_states(cluster)
        self.assertGreater(self.newest_snapshot_sent(cluster), KEPT_ENTRIES)
        down.kill()
        self.assertGreater(down.start().ready["last_index"], KEPT_ENTRIES)
        cluster.wait_ready()
        self.assert_equal_states(cluster)

    def test_segments_are_reused_and_the_log_on_disk_stays_bounded(self):
        cluster = self.cluster(1, *SMALL)
        node = cluster[0]
        node.ok("kv", "put", "early", "bird")
        self.fill(cluster.running(), 2 * KEPT_ENTRIES + 5000)
        eventually(
            "segments are removed", lambda: not (node.data / "wal" / f"{1:016x}.wal").exists()
        )
        # A new snapshot is put in place before the oldest is deleted, so three exist for a moment.
        eventually("two snapshots are kept", lambda: len(list((node.data / "snap").glob("*.snap"))) <= 2)
        before = node.ok("cluster", "digest")
        node.kill()
        node.start()
        eventually("the node is the leader again", node.is_ready)
        self.assertEqual(node.ok("kv", "get", "early")["value"], "bird")
        self.assertGreater(node.ok("cluster", "digest")["index"], before["index"])

    def test_a_snapshot_is_written_when_asked_for_and_found_at_the_next_start(self):
        cluster = self.cluster(1)
        node = cluster[0]
        node.ok("kv", "put", "k", "v")
        had = set((node.data / "snap").glob("*.snap"))
        index = node.ok("cluster", "status")["applied_index"]
        node.ok("cluster", "snapshot")
        new = set((node.data / "snap").glob("*.snap")) - had
        self.assertEqual([int(p.name.split("-")[0], 16) >= index for p in new], [True])
        node.kill()
        node.start()
        eventually("the node is the leader again", node.is_ready)
        self.assertEqual(node.ok("kv", "get", "k")["value"], "v")

    def test_leadership_is_transferred_to_the_requested_node(self):
        cluster = self.steady_cluster(3)
        load = Workload(cluster)
        for number in (2, 3, 1, 3):
            cluster[0].ok("cluster", "transfer", str(number))
            eventually(f"node {number} leads", lambda n=number: cluster.leader().number == n)
        self.assertEqual(cluster[0].ctl("cluster", "transfer", "9")[0], 3)
        self.assertEqual(cluster.leader().number, 3)
        self.assertEqual(load.stop().problems(cluster.running())[:10], [])

    def test_the_node_with_the_best_rank_leads_whenever_it_is_up(self):
        cluster = self.cluster(3, each=[["--election-rank", str(rank)] for rank in range(3)])
        first = cluster[0]
        first.kill()
        # If node 2 is delayed, node 3 wins the election and then hands over.
        eventually("node 2 leads", lambda: cluster.leader().number == 2)
        first.start()
        eventually("node 1 leads again", lambda: cluster.leader() is first)

    @without_init("a witness serves clients only while no roles are enforced")
    def test_a_witness_votes_and_holds_neither_data_nor_vms(self):
        cluster = self.cluster(2, each=[["--name", "alpha"], ["--name", "beta"]])
        payload = "what-a-witness-never-sees"
        cluster.ok("kv", "put", "before", payload)
        witness = cluster.add("--witness", "--name", "arbiter")

        def shown():
            nodes = {n["id"]: n for n in cluster.ok("cluster", "status")["nodes"]}
            return nodes.get(3, {}).get("role"), nodes.get(3, {}).get("state")

        eventually("the new node is a voter", lambda: shown() == ("witness", "ready"))
        summary = cluster.ok("cluster", "status")["summary"]
        self.assertEqual((summary["nodes_healthy"], summary["nodes_total"]), (3, 3))
        kinds = {"voter": 2, "witness": 1, "learner": 0}
        wanted = {f'blixard_raft_members{{kind="{k}"}} {n}' for k, n in kinds.items()}
        eventually(
            "each member is counted in one kind",
            lambda: wanted <= set(cluster[0].ok("metrics", "raft_members")["lines"]),
        )
        cluster.ok("kv", "put", "after", payload)
        for name in ("a", "b", "c"):
            cluster.ok("vm", "create", name, "--memory", "16M", "--command", "sleep 600")
        self.assertNotIn(3, [v["node"] for v in cluster.ok("vm", "list")["vms"]])
        self.assertEqual(cluster[0].ctl("cluster", "transfer", "3")[0], 3)

        # The witness forwards every request, but has no state to serve stale reads from.
        self.assertEqual(witness.ok("kv", "get", "after")["value"], payload)
        self.assertEqual(witness.ok("node", "show", "Beta")["id"], 2)
        lines = "node show beta\nnode show gamma\n"
        out = run("ctl", "--connect", witness.address, "--jsonl", stdin=lines)[1]
        known, unknown = (json.loads(line) for line in out.splitlines())
        self.assertEqual((known["result"]["id"], unknown["error"]["code"]), (2, "not_found"))
        cluster.ok("vm", "create", "large", "--stopped", "--memory", "32T", "--command", "true")
        explained = str(cluster.ok("vm", "explain", "large"))
        self.assertIn("is a witness: it runs no VMs", explained)
        self.assertNotIn("node arbiter", explained, "no suggested fix may mention the witness")
        refused = str(cluster.ctl("vm", "create", "huge", "--memory", "32T", "--command", "true"))
        self.assertIn("is a witness: it runs no VMs", refused)
        self.assertNotIn("registered", refused)
        self.assertEqual(cluster.ok("node", "show", "arbiter")["id"], 3)
        cluster.ok("vm", "set", "a", "--node", "any")
        code, answer = witness.ctl("kv", "get", "after", "--stale")
        self.assertEqual((code, answer["error"]["code"]), (6, "invalid_state"))

        # One data node plus the witness is a majority. The witness stays one after a restart without --witness.
        witness.kill()
        witness.flags.remove("--witness")
        witness.flags[witness.flags.index("arbiter")] = "referee"
        witness.start()
        eventually("the witness has its new name", lambda: cluster.ctl("node", "show", "referee")[0] == 0)
        leader = cluster.leader()
        other = next(n for n in cluster.running() if n not in (leader, witness))
        other.kill()
        eventually(
            "writes succeed",
            lambda: ctl([leader], "kv", "put", "alone", payload, timeout=2)[0] == 0,
        )
        self.assertEqual(self.roles(cluster)[3], "witness")
        for node, has in ((leader, True), (witness, False)):
            files = [p.read_bytes() for p in node.data.rglob("*") if p.is_file()]
            self.assertEqual(any(payload.encode() in f for f in files), has, node.number)

        # The witness votes but never becomes the leader.
        leader.kill()
        other.start()
        code, _ = ctl([witness], "cluster", "status", timeout=2)
        self.assertNotEqual(code, 0, "no node can lead: one is out of date, the other is a witness")
        leader.start()
        eventually("the up-to-date node is the leader again", lambda: cluster.leader() is leader)
        self.assertEqual(witness.ok("kv", "get", "alone")["value"], payload)

    @full
    def test_a_hung_witness_whose_id_was_taken_over_exits_when_it_resumes(self):
        cluster = self.cluster(2)
        hung = cluster.add("--witness")
        eventually("the new node is a voter", lambda: self.roles(cluster).get(3) == "witness")
        self.addCleanup(hung.end)
        hung.suspend()
        (self.directory / "heir").mkdir()
        successor = Node(self.directory / "heir", 3, hung.flags, hung.env)
        cluster.nodes[2] = successor
        eventually("the witness is known to be down",
                   lambda: cluster[0].ok("cluster", "status")["nodes"][2]["state"] != "ready")
        successor.start("--join", cluster[0].address)

        def votes():
            nodes = cluster.ok("cluster", "status")["nodes"]
            return [n["state"] for n in nodes if n["role"] == "witness"] == ["ready"]

        eventually("the replacement witness votes", votes)
        hung.resume()
        for _ in range(2):  # it exits now, and again after a restart
            self.assertEqual(hung.process.wait(30), 13)
            fatal = hung.next_event()
            self.assertEqual((fatal["event"], fatal["code"]), ("fatal", 13))
            self.assertIn("node 3 has started with another data directory", fatal["error"])
            hung.start()
        self.assertEqual(hung.process.wait(30), 13)
        eventually("the replacement witness still votes", votes)
        self.assertTrue(successor.is_running())

    def test_a_member_cannot_switch_between_witness_and_data_node(self):
        cluster = self.cluster(2)
        witness = cluster.add("--witness")
        eventually("the new node is a voter", lambda: self.roles(cluster).get(3) == "witness")
        witness.kill()
        shutil.rmtree(witness.data)
        witness.flags.remove("--witness")
        with self.assertRaises(Exited) as refused:
            witness.start("--join", cluster[0].address)
        self.assertEqual(refused.exception.code, 3)
        follower = next(n for n in cluster.followers() if n is not witness)
        follower.kill()
        with self.assertRaises(Exited) as refused:
            follower.start("--witness")
        self.assertEqual(refused.exception.code, 3)

    def test_a_removed_follower_exits_13_and_the_others_continue(self):
        cluster = self.cluster(3)
        load = Workload([cluster[0], cluster[1], cluster[2]], clients=6)
        removed = cluster.followers()[0]
        leader = cluster.leader()
        leader.ok("cluster", "remove", str(removed.number))
        states = {n["id"]: n["state"] for n in leader.ok("node", "list")["nodes"]}
        self.assertIn(states[removed.number], ("draining", "left"))
        self.assertEqual(removed.process.wait(30), 13)
        fatal = removed.next_event()
        self.assertEqual((fatal["event"], fatal["code"]), ("fatal", 13))
        eventually(
            "two members are left",
            lambda: sorted(self.roles(cluster).values()) == ["follower", "leader"],
        )
        before = load.succeeded()
        eventually("writes succeed", lambda: load.succeeded() > before + 50)
        self.assertEqual(load.stop().problems(cluster.running())[:10], [])
        self.assert_equal_states(cluster)
        self.assertEqual(cluster.ctl("cluster", "remove", str(removed.number))[0], 3)

    @full
    def test_a_removed_learner_exits_13_also_if_it_was_hung_meanwhile(self):
        cluster = self.cluster(3)
        cluster.ok("cluster", "set", "--voters", "3")
        awake, hung = cluster.add(), cluster.add()
        cluster.wait_ready()
        hung.suspend()
        for node in (awake, hung):
            cluster[0].ok("cluster", "remove", str(node.number), "--no-drain")
        self.assertEqual(awake.process.wait(60), 13)
        hung.resume()
        self.assertEqual(hung.process.wait(60), 13)

    @full
    def test_a_removed_leader_exits_13_and_another_one_leads(self):
        cluster = self.cluster(3)
        load = Workload(cluster, clients=6)
        removed = cluster.leader()
        followers = cluster.followers()
        code, answer = followers[0].ctl("cluster", "remove", str(removed.number))
        self.assertIn(answer["op"], ("ok", "info"), answer)
        self.assertEqual(removed.process.wait(30), 13)
        self.assertIn(cluster.leader(), followers)
        eventually(
            "two members are left",
            lambda: sorted(self.roles(cluster).values()) == ["follower", "leader"],
        )
        before = load.succeeded()
        eventually("writes succeed", lambda: load.succeeded() > before + 50)
        self.assertEqual(load.stop().problems(cluster.running())[:10], [])
        self.assert_equal_states(cluster)

    @full
    def test_a_node_that_is_removed_while_down_is_no_longer_listed(self):
        cluster = self.cluster(3)
        removed = cluster.followers()[0]
        removed.kill()

        def states():
            return {n["id"]: n["state"] for n in cluster.ok("node", "list")["nodes"]}

        eventually("the node is down", lambda: states()[removed.number] == "down")
        cluster.ok("cluster", "remove", str(removed.number))
        eventually("the node has left", lambda: states().get(removed.number) == "left")
        self.assertNotIn(removed.number, [n["id"] for n in cluster.ok("cluster", "status")["nodes"]])
        removed.start()
        self.assertEqual(removed.process.wait(30), 13)

    @full
    def test_a_new_host_takes_the_name_and_the_address_of_a_removed_node(self):
        cluster = self.cluster(1)
        old = cluster.add("--name", "rack7")
        cluster.wait_voters()
        cluster.ok("cluster", "remove", "rack7")
        self.assertEqual(old.process.wait(30), 13)
        new = Node(cluster.directory, 3, [*cluster.flags, "--name", "rack7"])
        new.address = old.address
        cluster.nodes.append(new)
        new.start("--join", cluster[0].address)
        cluster.wait_ready()
        self.assertEqual(cluster.ok("node", "show", "rack7")["id"], new.number)

    @full
    def test_a_removed_node_that_was_down_learns_it_when_it_comes_back(self):
        cluster = self.cluster(3)
        removed = cluster.followers()[0]
        removed.kill()
        cluster.ok("cluster", "remove", str(removed.number))
        term = cluster.ok("cluster", "status")["term"]
        removed.start()
        self.assertEqual(removed.process.wait(30), 13)
        self.assertEqual(cluster.ok("cluster", "status")["term"], term, "the removed node caused an election")

    @full
    def test_a_removed_witness_that_was_down_learns_it_when_it_comes_back(self):
        cluster = self.cluster(2)
        removed = cluster.add("--witness")
        eventually("the new node is a voter", lambda: self.roles(cluster).get(3) == "witness")
        removed.kill()
        cluster.ok("cluster", "remove", "3")
        removed.start()
        self.assertEqual(removed.process.wait(30), 13)
        self.assertIn("removed from the cluster", removed.next_event()["error"])

    @without_init("`join` would refuse before the node could")
    @full
    def test_a_second_node_with_the_id_of_one_that_is_up_is_not_admitted(self):
        cluster = self.cluster(3)
        digests = cluster.digests()
        for taken in (cluster.leader(), cluster.followers()[0]):
            code, _, err = run(
                *("node", "--id", str(taken.number), "--data-dir", str(self.directory / f"second{taken.number}")),
                *("--join", cluster.leader().address),
                *("--bind", "127.0.0.1:0", "--metrics", "127.0.0.1:0"),
            )
            self.assertEqual(code, 3, err)
            self.assertIn(f"node {taken.number} is a member and runs", err)
            for id, address in ((taken.number, "127.0.0.1:1"), (9, taken.address)):
                code, answer = cluster.ctl("cluster", "join", str(id), address)
                self.assertEqual((code, answer["error"]["code"]), (6, "conflict"))
        cluster.wait_ready()
        self.assertEqual(cluster.digests(), digests, "something was committed")

    def test_an_address_that_cannot_be_dialled_is_rejected(self):
        cluster = self.cluster(1)
        for address in ("0.0.0.0:7009", "127.0.0.1:0", "nohost.invalid:7009"):
            code, answer = cluster.ctl("cluster", "join", "9", address)
            self.assertEqual(answer["error"]["code"], "invalid_argument", address)
        code, answer = cluster.ctl("cluster", "join", "9", cluster[0].address)
        self.assertEqual((code, answer["error"]["code"]), (6, "conflict"), "node 1 already has this address")
        self.assertEqual(len(cluster.ok("cluster", "status")["nodes"]), 1)
        for address in ("0.0.0.0:7009", "nohost.invalid:7009"):
            code, out, _ = run(
                *("node", "--id", "1", "--bootstrap", "--data-dir", str(self.directory / "lone")),
                *("--bind", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--advertise", address),
            )
            self.assertEqual(code, 3, out)
            self.assertIn("not an address that others can connect to", out)

    def test_a_node_whose_removal_would_cost_the_majority_is_not_removed(self):
        cluster = self.cluster(3)
        down, other = cluster.followers()
        down.kill()
        # Until then the removal would be accepted.
        eventually(
            "the leader has noticed the dead node",
            lambda: cluster.ok("cluster", "status")["nodes"][down.number - 1]["state"] != "ready",
        )
        code, answer = cluster.ctl("cluster", "remove", str(other.number))
        self.assertEqual((code, answer.get("error", {}).get("code")), (6, "invalid_state"), answer)
        cluster.ok("kv", "put", "k", "v")
        cluster.ok("cluster", "remove", str(down.number))
        cluster.ok("cluster", "remove", str(other.number))
        cluster.leader().ok("kv", "put", "k", "w")

    def test_the_last_voter_cannot_be_removed(self):
        cluster = self.cluster(1)
        code, answer = cluster[0].ctl("cluster", "remove", "1")
        self.assertEqual((code, answer["error"]["code"]), (6, "invalid_state"))
        cluster[0].ok("kv", "put", "k", "v")

    def test_a_member_that_was_down_catches_up_under_a_leader_that_joined_meanwhile(self):
        cluster = self.cluster(3)
        away = cluster[2]
        away.kill()
        late = cluster.add()  # `away` has never seen this node's address
        eventually("the new node is a voter", lambda: self.roles(cluster).get(late.number) == "follower")
        cluster.make_leader(late)
        away.start()
        eventually("the node has caught up", away.is_ready, 10)
        self.assertIs(cluster.leader(), late)
        self.assert_equal_states(cluster)

    def test_a_node_that_restarts_at_another_address_announces_it(self):
        cluster = self.cluster(3)
        moved = cluster.followers()[0]
        moved.kill()
        moved.address = "127.0.0.1:0"
        moved.start()
        cluster.wait_ready()
        eventually(
            "the cluster has the node's new address",
            lambda: moved.address
            in [n["address"] for n in cluster.ok("cluster", "status")["nodes"]],
        )
        self.assert_equal_states(cluster)


if __name__ == "__main__":
    main()
