#!/usr/bin/env python3
"""Tests that three nodes form one cluster, and that no acknowledged write is lost whichever nodes are killed."""
import pathlib
import re
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Timeout, ctl, eventually, fetch, full, main, run  # noqa: E402
from workload import Workload  # noqa: E402

FAILOVER_SECONDS = 2  # from the death of a leader to the first write through another node


class Consensus(Case):
    def check(self, load, cluster):
        """Asserts that the history, read through every node, is linearizable and that all states are equal."""
        self.assertEqual(load.problems(cluster.running())[:10], [])
        digests = cluster.digests()
        self.assertEqual(len(digests), len(cluster.nodes))
        self.assertEqual(len(set(digests)), 1, digests)

    def progress(self, load, more=100):
        """Waits until `more` additional writes have been acknowledged."""
        goal = load.succeeded() + more
        eventually(lambda: f"{load.succeeded()} of {goal} writes", lambda: load.succeeded() >= goal)

    def assert_fast_failover(self, *pauses):
        """An election waits for syncs, so a stalled disk can exceed the limit. That counts as a timeout."""
        if max(pauses) > FAILOVER_SECONDS:
            raise Timeout(f"not within {FAILOVER_SECONDS} s: writes resume; the pauses were {pauses}")

    def test_three_nodes_form_one_cluster_and_report_the_same_status(self):
        cluster = self.steady_cluster(3)
        leader = cluster.leader().number
        seen = [n.ok("cluster", "status") for n in cluster]
        for status in seen:
            self.assertEqual(status["leader"], leader)
            self.assertEqual([n["id"] for n in status["nodes"]], [1, 2, 3])
            self.assertEqual({n["id"] for n in status["nodes"] if n["role"] == "leader"}, {leader})
            self.assertEqual({n["state"] for n in status["nodes"]}, {"ready"})
            self.assertEqual([n["address"] for n in status["nodes"]], [n.address for n in cluster])
        self.assertEqual(len({s["cluster_id"] for s in seen}), 1)
        self.assertEqual(len({s["term"] for s in seen}), 1)
        self.assertEqual([n["id"] for n in cluster[1].ok("node", "list")["nodes"]], [1, 2, 3])

    def test_every_node_accepts_every_kv_command(self):
        cluster = self.cluster(3)
        for writer in cluster:
            key = f"from{writer.number}"
            version = writer.ok("kv", "put", key, "one")["version"]
            for reader in cluster:
                self.assertEqual(
                    reader.ok("kv", "get", key), {"key": key, "value": "one", "version": version}
                )
            self.assertGreater(writer.ok("kv", "cas", key, "one", "two")["version"], version)
            code, answer = writer.ctl("kv", "cas", key, "one", "three")
            self.assertEqual((code, answer["error"]["code"]), (6, "conflict"))
            self.assertGreater(answer["index"], version)
            for reader in cluster:
                items = reader.ok("kv", "list", "from")["items"]
                self.assertEqual({"key": key, "value": "two"}.items() - items[-1].items(), set())
        for writer in cluster:
            writer.ok("kv", "delete", f"from{writer.number}")
            for reader in cluster:
                self.assertEqual(reader.ctl("kv", "get", f"from{writer.number}")[0], 3)
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_a_hung_leader_blocks_no_request_and_is_shown_as_unreachable(self):
        cluster = self.cluster(3)
        hung = cluster.leader()
        asked, _ = cluster.followers()
        hung.suspend()
        self.addCleanup(hung.resume)
        # The put is forwarded to the hung leader. It must be answered before the connection to it times out.
        code, answer = asked.ctl("kv", "put", "a", "1", timeout=30)
        self.assertIn((code, answer.get("error", {}).get("code")), [(0, None), (7, "leadership_lost")])
        states = lambda: {  # noqa: E731
            n["id"]: n["state"] for n in asked.ok("cluster", "status")["nodes"]
        }
        eventually("the hung node is shown as unreachable", lambda: states()[hung.number] == "unreachable")
        self.assertEqual(states()[asked.number], "ready")
        hung.resume()
        eventually("the node is ready again", lambda: states()[hung.number] == "ready")

    def test_killing_leaders_loses_no_acknowledged_write_and_writes_resume(self):
        cluster = self.cluster(3)
        load = Workload(cluster)
        pauses = []
        for _ in range(3):
            self.progress(load)
            victim = cluster.leader()
            killed = time.monotonic()
            victim.kill()
            eventually("writes succeed", lambda at=killed: load.pause_after(at))
            pauses.append(load.pause_after(killed))
            self.progress(load)
            victim.start()
            eventually("the killed node is ready again", victim.is_ready)
        self.progress(load)
        self.check(load.stop(), cluster)
        self.assert_fast_failover(*pauses)

    @full
    def test_a_killed_follower_causes_no_election_and_restarts_with_its_data(self):
        cluster = self.cluster(3)
        load = Workload(cluster)
        self.progress(load)
        leader, term = cluster.leader(), cluster.ok("cluster", "status")["term"]
        victim = cluster.followers()[0]
        victim.kill()
        self.progress(load)
        started = victim.start().ready
        self.assertGreater(started["last_index"], 1, "the node came back empty")
        eventually("the killed node is ready again", victim.is_ready)
        self.progress(load)
        self.check(load.stop(), cluster)
        self.assertEqual(
            (cluster.leader(), cluster.ok("cluster", "status")["term"]), (leader, term)
        )

    def test_all_nodes_killed_at_once_come_back_with_everything_acknowledged(self):
        cluster = self.cluster(3)
        load = Workload(cluster)
        for _ in range(2):
            self.progress(load)
            for node in cluster:
                node.process.kill()
            for node in cluster:
                node.process.wait()
            for node in cluster:
                node.start()
            cluster.wait_ready()
            self.progress(load)
        self.check(load.stop(), cluster)

    def test_a_write_without_a_quorum_is_never_ok_and_never_appears_if_it_failed(self):
        cluster = self.cluster(3)
        cluster.ok("kv", "put", "before", "1")
        leader, followers = cluster.leader(), cluster.followers()
        for node in followers:
            node.kill()
        outcomes = {}
        for i in range(5):
            _, answer = leader.ctl("kv", "put", f"lonely{i}", "1", timeout=1)
            outcomes[f"lonely{i}"] = answer["op"]
        self.assertNotIn("ok", outcomes.values())
        self.assertNotEqual(leader.ctl("kv", "get", "before", timeout=1)[1]["op"], "ok")
        self.assertEqual(leader.ok("kv", "get", "before", "--stale")["value"], "1")
        for node in followers:
            node.start()
        cluster.wait_ready()
        present = {i["key"] for i in cluster.ok("kv", "list", "lonely")["items"]}
        self.assertEqual(present & {k for k, op in outcomes.items() if op == "fail"}, set())
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_a_hung_leader_is_replaced_and_returns_no_stale_value_when_it_resumes(self):
        cluster = self.cluster(3)
        cluster.ok("kv", "put", "color", "old")
        hung = cluster.leader()
        others = cluster.followers()
        hung.suspend()
        eventually(
            "the other nodes elect a leader and accept a write",
            lambda: ctl(others, "kv", "put", "color", "new", timeout=2)[0] == 0,
        )
        hung.resume()
        # Even if the node still considers itself the leader, a linearizable read returns the new value or an error.
        for _ in range(20):
            code, answer = hung.ctl("kv", "get", "color", timeout=2)
            if code == 0:
                self.assertEqual(answer["result"]["value"], "new")
        eventually("the resumed node is ready", hung.is_ready)
        self.assertEqual(hung.ok("kv", "get", "color")["value"], "new")
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_a_node_that_stops_hands_leadership_over_and_exits_0(self):
        cluster = self.cluster(3)
        load = Workload(cluster)
        self.progress(load)
        leader = cluster.leader()
        stopped = time.monotonic()
        self.assertEqual(leader.terminate()[0], 0)
        eventually("writes succeed", lambda: load.pause_after(stopped))
        self.assertIsNot(cluster.leader(), leader)
        self.assertNotIn("fatal", leader.log())
        leader.start()
        eventually("the node is ready again", leader.is_ready)
        self.progress(load)
        self.check(load.stop(), cluster)
        self.assert_fast_failover(load.pause_after(stopped))

    @full
    def test_a_second_signal_stops_a_node_immediately_and_loses_nothing(self):
        cluster = self.cluster(3)
        load = Workload(cluster)
        self.progress(load)
        leader = cluster.leader()
        leader.process.terminate()
        leader.process.terminate()
        self.assertEqual(leader.process.wait(10), 0)
        leader.start()
        eventually("the node is ready again", leader.is_ready)
        self.progress(load)
        self.check(load.stop(), cluster)

    def test_a_single_node_keeps_writes_across_kill_and_stop(self):
        cluster = self.cluster(1)
        node = cluster[0]
        versions = [node.ok("kv", "put", "k", "1")["version"]]
        node.kill()
        node.start()
        eventually("the node is the leader again", node.is_ready)
        versions.append(node.ok("kv", "get", "k")["version"])
        self.assertEqual(node.terminate()[0], 0)
        node.start()
        eventually("the node is the leader again", node.is_ready)
        versions.append(node.ok("kv", "get", "k")["version"])
        self.assertEqual(len(set(versions)), 1)

    def test_without_a_quorum_a_node_is_live_but_not_ready_and_reports_why(self):
        cluster = self.cluster(3)
        last, *others = cluster
        for node in others:
            node.kill()
        eventually("the node is not ready", lambda: fetch(last.metrics, "/readyz")[0] == 503)
        status, body = fetch(last.metrics, "/readyz")
        self.assertEqual(status, 503)
        self.assertIn("leader", body)
        self.assertEqual(fetch(last.metrics, "/livez")[0], 200)
        others[0].start()
        eventually("it is ready with a quorum", last.is_ready)

    def sum_of(self, node, name):
        text = fetch(node.metrics, "/metrics")[1]
        return sum(float(v) for v in re.findall(rf"^{name}(?:{{.*}})? (.*)$", text, re.M))

    def waits_per_entry(self, node, work):
        """Returns the average number of syncs that each entry written by `work` waited for."""
        names = [f"blixard_wal_{n}_total" for n in ("sync_waits", "records")]
        before = [self.sum_of(node, n) for n in names]
        work()
        waits, entries = (self.sum_of(node, n) - b for n, b in zip(names, before))
        self.assertGreaterEqual(entries, 20)
        return waits / entries

    def test_a_paused_leader_does_not_serve_reads_from_an_expired_lease(self):
        cluster = self.cluster(3, "--reads", "lease")
        old = cluster.leader()
        old.ok("kv", "put", "k", "old")
        for _ in range(20):
            self.assertEqual(old.ok("kv", "get", "k")["value"], "old")
        self.assertEqual(old.ok("cluster", "status")["reads"], "lease")
        self.assertGreater(self.sum_of(old, 'blixard_raft_reads_total{kind="lease"}'), 0)
        others = cluster.followers()
        old.suspend()
        eventually(
            "another node leads",
            lambda: ctl(others, "kv", "put", "k", "new", timeout=2)[0] == 0,
        )
        answers = []
        asking = threading.Thread(target=lambda: answers.append(old.ctl("kv", "get", "k")))
        asking.start()
        time.sleep(0.5)  # let the read reach the socket of the paused node
        old.resume()
        asking.join()
        code, answer = answers[0]
        self.assertTrue(code != 0 or answer["result"]["value"] == "new", answer)
        eventually("the old leader is a follower", lambda: cluster.leader() is not old)

    def test_lease_reads_do_not_depend_on_the_configuration_of_other_nodes(self):
        cluster = self.cluster(3)
        one = cluster.followers()[0]
        one.kill()
        one.flags += ["--reads", "lease"]
        one.start()
        cluster.wait_ready()
        cluster.make_leader(one)
        one.ok("kv", "put", "k", "v")

        def by_lease():
            self.assertEqual(one.ok("kv", "get", "k")["value"], "v")
            return self.sum_of(one, 'blixard_raft_reads_total{kind="lease"}') > 0

        eventually("the followers grant a lease although they do not use lease reads", by_lease)

    def test_an_entry_waits_for_one_sync_on_idle_disks(self):
        cluster = self.steady_cluster(3)
        leader = cluster.leader()

        def one_by_one():
            for i in range(20):
                stored = self.sum_of(leader, "blixard_wal_records_total")
                leader.ok("kv", "put", f"k{i}", "v")
                # The followers can commit an entry while the leader's disk is still busy with it.
                eventually("the leader has stored the entry",
                           lambda: self.sum_of(leader, "blixard_wal_records_total") > stored)

        # Allow for the node's own occasional entries. A second sync per entry would give 2.
        self.assertAlmostEqual(self.waits_per_entry(leader, one_by_one), 1.0, delta=0.3)

    def test_status_shows_the_replication_window_of_each_follower(self):
        cluster = self.steady_cluster(3)
        leader = cluster.leader()
        code, out, err = run("bench", "kv", "--connect", leader.address, "--clients", "16",
                             "--seconds", "1", "-o", "json")
        self.assertEqual(code, 0, out + err)
        for node in leader.ok("cluster", "status")["nodes"]:
            if node["id"] == leader.number:
                continue
            self.assertEqual(node["progress"], "replicate")
            self.assertEqual(node["rank"], 0)
            self.assertGreater(node["window_messages"], 0)
            self.assertGreater(node["window_bytes"], 0)
            self.assertGreater(node["ack_delay_us"], 0)
        self.assertGreater(self.sum_of(leader, "blixard_raft_window_bytes"), 0)
        followers = [n for n in cluster if n is not leader]
        self.assertEqual(self.sum_of(followers[0], "blixard_raft_window_bytes"), 0)


if __name__ == "__main__":
    main()
