#!/usr/bin/env python3
"""Injects faults in random order while clients read and write: links drop traffic, and nodes hang, die and restart.

The responses must form a linearizable history, and at the end all nodes must have the same state.
"""
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Cluster, ctl, eventually, full, main  # noqa: E402
from partition import Network  # noqa: E402
from workload import Workload  # noqa: E402


class Faults(Case):
    def networked(self, size=3):
        """Returns a cluster whose links can be cut individually, and its Network."""
        network = Network(size)
        self.addCleanup(network.close)
        cluster = Cluster(self.directory, ["--backend", "process"])
        self.clusters.append(cluster)
        for number in range(1, size + 1):
            cluster.add(*network.flags_of(number))
            network.connect(cluster)
        cluster.wait_ready().wait_voters()
        return cluster, network

    def assert_recovers(self, load, cluster):
        eventually("all nodes are ready again", lambda: all(n.is_ready() for n in cluster))
        before = load.succeeded()
        eventually("writes succeed", lambda: load.succeeded() > before + 100)
        self.assertEqual(load.stop().problems(cluster)[:10], [])
        digests = cluster.digests()
        self.assertEqual((len(digests), len(set(digests))), (len(cluster.nodes), 1), digests)

    def wait_for_other_leader(self, cluster, cut_off):
        others = [n for n in cluster if n is not cut_off]
        eventually(
            "the other nodes elect a leader and accept a write",
            lambda: ctl(others, "kv", "put", "majority", "1", timeout=2)[0] == 0,
        )
        return others

    def test_an_isolated_leader_acknowledges_no_write_and_returns_no_stale_value(self):
        cluster, network = self.networked()
        cluster.ok("kv", "put", "color", "old")
        load = Workload(cluster)
        leader = cluster.leader()
        network.isolate(leader.number)
        others = self.wait_for_other_leader(cluster, leader)
        self.assertEqual(ctl(others, "kv", "put", "color", "new")[0], 0)
        code, answer = leader.ctl("kv", "get", "color", timeout=1)
        self.assertNotEqual(answer["op"], "ok", answer)
        self.assertEqual(leader.ok("kv", "get", "color", "--stale")["value"], "old")
        code, answer = leader.ctl("kv", "put", "color", "lost", timeout=1)
        self.assertNotEqual(answer["op"], "ok", answer)
        network.heal()
        self.assert_recovers(load, cluster)
        self.assertIn(
            leader.ok("kv", "get", "color")["value"], ("new", "lost") if code == 7 else ("new",)
        )

    @full
    def test_a_node_that_can_receive_but_not_send_does_not_stop_the_others(self):
        cluster, network = self.networked()
        load = Workload(cluster)
        mute = cluster.followers()[0]
        network.cut(*(pair for pair in network.links if pair[0] == mute.number))
        self.wait_for_other_leader(cluster, mute)
        before = load.succeeded()
        eventually("writes succeed", lambda: load.succeeded() > before + 100)
        network.heal(reset=True)
        self.assert_recovers(load, cluster)

    @full
    def test_a_node_that_was_cut_off_does_not_depose_the_leader_when_it_returns(self):
        cluster, network = self.networked()
        isolated = cluster.followers()[0]
        leader, term = cluster.leader(), cluster.ok("cluster", "status")["term"]
        network.isolate(isolated.number)
        eventually("the isolated node is not ready", lambda: not isolated.is_ready())
        time.sleep(1)  # several election timeouts, during which the isolated node must not raise its term
        network.heal()
        cluster.wait_ready()
        self.assertIs(cluster.leader(), leader)
        self.assertEqual(cluster.ok("cluster", "status")["term"], term)

    @full
    def test_a_leader_that_reaches_only_one_of_two_followers_keeps_serving(self):
        cluster, network = self.networked()
        load = Workload(cluster)
        leader, (first, second) = cluster.leader(), cluster.followers()
        network.cut((leader.number, first.number), (first.number, leader.number))
        before = load.succeeded()
        eventually("writes succeed", lambda: load.succeeded() > before + 200)
        network.heal()
        self.assert_recovers(load, cluster)
        self.assertTrue(second.is_running())

    @full
    def test_the_history_is_linearizable_under_random_faults(self):
        cluster, network = self.networked()
        load = Workload(cluster, timeout_ms=2000)
        faults = []
        end = time.monotonic() + 20
        while time.monotonic() < end:
            node = self.random.choice(cluster.nodes)
            what = self.random.choice(("kill", "hang", "isolate", "one way", "link", "leader"))
            if what == "leader":
                node = cluster.leader() if len(cluster.running()) == 3 else node
                what = "kill"
            other = self.random.choice([n for n in cluster if n is not node])
            if what == "kill":
                node.kill()
            elif what == "hang":
                node.suspend()
            elif what == "isolate":
                network.isolate(node.number)
            elif what == "one way":
                network.cut((node.number, other.number))
            else:
                network.cut((node.number, other.number), (other.number, node.number))
            faults.append(f"{what} {node.number}")
            time.sleep(self.random.uniform(0.1, 1.5))
            network.heal(reset=self.random.random() < 0.5)
            if what == "kill":
                node.start()
            elif what == "hang":
                node.resume()
            time.sleep(self.random.uniform(0, 0.7))
        print("faults:", ", ".join(faults), file=sys.stderr)
        self.assert_recovers(load, cluster)


if __name__ == "__main__":
    main()
