#!/usr/bin/env python3
"""Tests batches of puts and gets (messages/key_batches.hpp) on real nodes: each operation keeps its own outcome and
permissions, through any node, under faults, and while the feature level rises.
"""
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, TIMEOUT, Case, Cluster, eventually, main  # noqa: E402
from hotpath_test import metrics_of  # noqa: E402
from permissions_test import RolesCase  # noqa: E402
from released import RELEASED, needs_release  # noqa: E402
from session import Session  # noqa: E402
from workload import Workload  # noqa: E402

PUTS = 'blixard_raft_proposals_total{outcome="applied"}'
GETS = 'blixard_raft_reads_total{kind="read_index"}'


def together(node, commands, env=None):
    """Sends the commands in one write, so that they wait together in the client. Returns their responses."""
    with Session([node], env=env) as session:
        session.ask("whoami")
        return [box.get(timeout=TIMEOUT) for box in session.send_all(commands)]


def shares_entries(history):
    indexes = [o.index for o in history if o.kind == "put" and o.outcome == "ok"]
    return len(set(indexes)) < len(indexes)


class Batches(RolesCase):
    def test_each_operation_has_its_own_outcome_through_any_node(self):
        nodes = self.locked(3)
        large = "x" * 100_000  # eleven of these exceed one answer
        for i in range(12):
            nodes.ok("kv", "put", f"large/{i}", f"{i}{large}")
        for node in nodes:
            with self.subTest(node.number):
                before = metrics_of(nodes.leader())
                puts = together(node, [f"kv put k/{i % 40} {node.number}.{i}" for i in range(50)])
                versions = [a["result"]["version"] for a in puts]
                self.assertEqual(versions, sorted(set(versions)))
                self.assertLess(len({a["index"] for a in puts}), len(puts))
                gets = together(node, ["kv get k/0", "kv get none", *(f"kv get large/{i}" for i in range(12))])
                self.assertEqual(gets[0]["result"], {"key": "k/0", "value": f"{node.number}.40",
                                                     "version": versions[40]})
                self.assertEqual(gets[1]["error"]["code"], "not_found")
                self.assertEqual([a["result"]["value"] for a in gets[2:]], [f"{i}{large}" for i in range(12)])
                after = metrics_of(nodes.leader())
                self.assertGreaterEqual(after[PUTS] - before[PUTS], len(puts))
                self.assertGreaterEqual(after[GETS] - before[GETS], len(gets))
        self.assertEqual(len(set(nodes.digests())), 1)

    def test_the_leaders_own_state_has_every_put_that_it_has_answered(self):
        with Session([self.steady_cluster(3).leader()]) as session:
            for i in range(200):
                session.ask(f"kv put k {i}")
                self.assertEqual(session.ask("kv get k --stale")["result"]["value"], str(i))

    def test_a_batch_needs_the_role_of_its_operations(self):
        nodes = self.locked(3)
        nodes.ok("kv", "put", "k", "secret")
        viewer, tenant = self.person("vera", "viewer --tenant *"), self.person("tom", "admin --tenant shop")
        for node in nodes:
            for user, command in ((viewer, "kv put k changed"), (tenant, "kv put k changed"), (tenant, "kv get k")):
                answers = together(node, [command] * 20, user.env)
                self.assertEqual({a["error"]["code"] for a in answers}, {"permission_denied"}, command)
            answers = together(node, ["kv get k"] * 20, viewer.env)
            self.assertEqual({a["result"]["value"] for a in answers}, {"secret"})


class UnderLoad(Case):
    def wait_for_writes(self, load):
        goal = load.succeeded() + 300
        eventually("writes succeed", lambda: load.succeeded() >= goal)

    def test_batches_are_linearizable_while_leaders_are_killed_and_paused(self):
        cluster = self.cluster(3, "--snapshot-entries", "200")
        load = Workload(cluster, clients=48, timeout_ms=2000)
        for _ in range(2):
            self.wait_for_writes(load)
            killed = cluster.leader()
            killed.kill()
            self.wait_for_writes(load)
            killed.start()
            self.wait_for_writes(load)
            paused = cluster.leader()
            paused.suspend()
            time.sleep(1)  # longer than an election
            paused.resume()
        self.wait_for_writes(load)
        self.assertEqual(load.stop().problems(cluster.wait_ready())[:10], [])
        self.assertTrue(shares_entries(load.history))
        self.assertEqual(len(set(cluster.digests())), 1)

    @needs_release
    def test_versions_keep_rising_and_digests_stay_equal_during_an_update(self):
        cluster = Cluster(self.directory, ["--backend", "process"])
        self.clusters.append(cluster)
        cluster.program = RELEASED
        for _ in range(3):
            cluster.add()
        cluster.wait_voters().wait_ready()
        stored = cluster.ok("kv", "put", "stored", "old")["version"]
        load = Workload(cluster, clients=24)
        for node in cluster:
            self.wait_for_writes(load)
            self.assertFalse(shares_entries(load.history), "a member does not know batches")
            load.pause()
            self.assertEqual(len(set(cluster.digests())), 1)
            load.resume()
            node.terminate()
            node.program = BIN
            cluster.make_leader(node.start())
        eventually("puts share entries", lambda: shares_entries(load.history))
        self.assertEqual(load.stop().problems(cluster)[:10], [])
        self.assertEqual(cluster.ok("kv", "get", "stored")["version"], stored)
        self.assertEqual(len(set(cluster.digests())), 1)


if __name__ == "__main__":
    main()
