#!/usr/bin/env python3
"""Tests snapshot transfers between real nodes. An interrupted transfer resumes where it stopped, respects the rate
limit, and does not delay heartbeats. A node that lost its disk rejoins with one command.
"""
import json
import pathlib
import random
import re
import shutil
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, SEED, Case, environment, eventually, fetch, full, main, run, without_init  # noqa: E402
from partition import Network  # noqa: E402
from workload import Workload  # noqa: E402

KEPT_ENTRIES = 10_000  # entries before a snapshot that the leader keeps; the tests write more
RATE = 600_000  # bytes per second
HALF = 2_000_000
SILENT_SECONDS = 3.5  # after 3 s, the leader stops keeping log entries for an unresponsive node
SLOW = ("--snapshot-rate", str(RATE))


def metric(node, name):
    """Returns the sum of a metric's series on one node."""
    text = fetch(node.ready["metrics"], "/metrics")[1]
    return sum(float(v) for v in re.findall(rf"^{name}(?:{{[^}}]*}})? (\S+)$", text, re.M))


def sent_bytes(node):
    return metric(node, "blixard_raft_snapshot_sent_bytes_total")


class Snapshots(Case):
    def append_entries(self, node, count):
        """Deletes a key that does not exist, because puts would share their log entries."""
        wanted = node.ok("cluster", "status")["commit_index"] + count
        lines = (json.dumps({"cmd": "kv delete absent"}) + "\n") * 1000
        for _ in range(count // 1000):
            subprocess.run([BIN, "ctl", "--connect", node.address, "--timeout", "60", "--jsonl"], input=lines,
                           text=True, stdout=subprocess.DEVNULL, env=environment(), check=True)
        self.assertGreaterEqual(node.ok("cluster", "status")["commit_index"], wanted)

    def grow(self, cluster, megabytes=4):
        """Writes enough entries that a new node needs a snapshot, and `megabytes` of incompressible state."""
        node = cluster.leader()
        self.append_entries(node, KEPT_ENTRIES + 1000)
        rng = random.Random(SEED)
        for i in range(megabytes * 17):  # hex has four bits per character, so each compresses to 60 KB
            node.ok("kv", "put", f"large{i}", rng.randbytes(60_000).hex())
        node.ok("cluster", "snapshot")

    def size_of_snapshot(self, node):
        return int(re.findall(r"sending snapshot \d+ \((\d+) bytes\)", node.log())[-1])

    def expect_sent_once(self, node, size, slack):
        self.assertGreater(size, 1.5 * HALF)
        self.assertLessEqual(sent_bytes(node), size + slack)

    def settle(self, cluster):
        cluster.wait_voters().wait_ready()
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_a_receiver_that_is_killed_half_way_gets_the_rest(self):
        cluster = self.cluster(1, *SLOW)
        self.grow(cluster)
        leader, late = cluster[0], cluster.add()
        eventually("half has been sent", lambda: sent_bytes(leader) > HALF)
        late.kill()
        late.start()
        self.assertIn("already received", eventually("the restarted node has written its log", late.log))
        self.settle(cluster)
        # Only the data that was in flight when the node died is sent again.
        self.expect_sent_once(leader, self.size_of_snapshot(leader), HALF - 500_000)

    @full
    def test_a_sender_that_is_killed_half_way_resumes(self):
        cluster = self.cluster(1, *SLOW)
        self.grow(cluster)
        late = cluster.add()
        leader = cluster[0]
        eventually("half has been sent", lambda: sent_bytes(leader) > HALF)
        before = sent_bytes(leader)
        leader.kill()
        leader.start()
        self.settle(cluster)
        self.assertEqual(late.ok("cluster", "digest")["digest"], leader.ok("cluster", "digest")["digest"])
        size = self.size_of_snapshot(leader)
        self.assertGreater(size, 1.5 * HALF)
        self.assertLess(sent_bytes(leader), size - before + HALF - 500_000)

    @full
    def test_a_connection_that_is_cut_half_way_resends_only_what_was_in_flight(self):
        net = Network(2)
        self.addCleanup(net.close)
        cluster = self.cluster(1, *SLOW, each=[net.flags_of(1)])
        self.grow(cluster)
        cluster.add(*net.flags_of(2))
        net.connect(cluster)
        leader = cluster[0]
        eventually("half has been sent", lambda: sent_bytes(leader) > HALF)
        net.cut((1, 2))
        sent_at_cut = sent_bytes(leader)
        eventually("the leader sends more data", lambda: sent_bytes(leader) > sent_at_cut)
        net.heal(reset=True)
        self.settle(cluster)
        self.expect_sent_once(leader, self.size_of_snapshot(leader), HALF - 500_000)
        self.assertNotIn("did not complete", leader.log())

    @full
    def test_a_slow_transfer_delays_neither_heartbeats_nor_writes(self):
        cluster = self.cluster(3, *SLOW)
        leader = cluster.leader()
        late = next(n for n in cluster if n is not leader)
        late.kill()
        time.sleep(SILENT_SECONDS)
        term = cluster.ok("cluster", "status")["term"]
        self.grow(cluster)
        late.start()
        eventually("the transfer is in progress", lambda: sent_bytes(leader) > 500_000)
        status, body = fetch(late.metrics, "/readyz")
        self.assertEqual(status, 503)
        self.assertIn("not applied yet", body)
        load = Workload(cluster, clients=3)
        cluster.wait_voters().wait_ready()
        self.assertEqual(load.stop().problems(cluster.running())[:10], [])
        self.assertEqual(cluster.ok("cluster", "status")["term"], term, "a follower missed heartbeats")

    def test_a_node_becomes_a_voter_while_the_leader_is_saturated(self):
        cluster = self.steady_cluster(2)
        self.append_entries(cluster.leader(), 2 * KEPT_ENTRIES)
        command = [BIN, "bench", "kv", "--connect", ",".join(n.address for n in cluster), "--clients", "256",
                   "--seconds", "150", "-o", "json"]
        load = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment())
        self.addCleanup(load.wait)
        self.addCleanup(load.kill)
        start = cluster.ok("cluster", "status")["commit_index"]
        eventually("the leader is saturated", lambda: cluster.ok("cluster", "status")["commit_index"] > start + 200)
        cluster.add()
        cluster.wait_voters()
        self.assertIsNone(load.poll(), "the load must still be running")

    @full
    def test_a_node_that_lost_its_disk_rejoins_with_one_command_under_load(self):
        cluster = self.cluster(3)
        load = Workload(cluster, clients=6)
        for lost in (cluster.followers()[0], cluster.leader()):
            before = load.succeeded()
            eventually("some writes have succeeded", lambda b=before: load.succeeded() > b + 50)
            lost.kill()
            shutil.rmtree(lost.data)
            lost.start("--join", ",".join(n.address for n in cluster.running() if n is not lost))
            self.assertIn("its data directory is empty", lost.log())
            cluster.wait_voters().wait_ready()
            eventually("the node is a full member again", lambda n=lost: "full member again" in n.log())
            eventually("no node is recovering", lambda: all(
                n["state"] != "recovering" for n in cluster.ok("cluster", "status")["nodes"]))
        self.assertEqual(load.stop().problems(cluster.running())[:10], [])
        self.assertEqual(len(set(cluster.digests())), 1)

    @without_init("without a leader, nobody could even invite the node")
    @full
    def test_a_node_that_lost_its_disk_does_not_help_to_elect_one_that_lacks_a_write(self):
        cluster = self.cluster(3)
        lost, behind = cluster.followers()
        leader = cluster.leader()
        behind.kill()
        cluster.ok("kv", "put", "precious", "1")  # stored only on the leader and on `lost`
        lost.kill()
        shutil.rmtree(lost.data)
        leader.suspend()
        behind.start()
        # No leader can admit the node, so it gives up. The two nodes without the write must not form a majority.
        process = run("node", "--id", str(lost.number), "--data-dir", str(lost.data), "--bind", lost.address,
                      "--metrics", "127.0.0.1:0", "--backend", "process", "--join", behind.address, timeout=120)
        self.assertEqual(process[0], 3, process)
        leader.resume()
        lost.start("--join", behind.address)
        cluster.wait_voters().wait_ready()
        self.assertEqual(cluster.ok("kv", "get", "precious")["value"], "1")


if __name__ == "__main__":
    main()
