#!/usr/bin/env python3
"""Uses the counters of running nodes to check that real requests take the optimised frame paths.

The tests assert counts, never times. Each compares two readings, so that startup costs do not matter.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, fetch, main  # noqa: E402
from session import Session  # noqa: E402

PUTS = 400
LAG_MAX = 8  # small entries; together they are below sparse_bytes in runtime/consensus/member/member.hpp


def counters(node):
    """Returns every metric of a node, summed over its labels."""
    status, text = fetch(node.metrics, "/metrics")
    assert status == 200, text
    out = {}
    for line in text.splitlines():
        if line.startswith("#") or not line:
            continue
        series, _, value = line.rpartition(" ")
        name = series.partition("{")[0]
        out[name] = out.get(name, 0) + float(value)
    return out


class HotPaths(Case):
    def counter_increases(self, nodes, act):
        """Returns, for each node, how much each counter increased while `act` ran."""
        before = [counters(n) for n in nodes]
        act()
        after = [counters(n) for n in nodes]
        return [{k: a[k] - b.get(k, 0) for k in a} for b, a in zip(before, after)]

    def put(self, node, count, size=256, paced=False):
        """Returns the log index of the last write. If `paced`, no node falls more than LAG_MAX entries behind."""
        with Session([node]) as session:
            for i in range(count):
                answer = session.ask(f"kv put k{i} {'v' * size}")
                self.assertEqual(answer["op"], "ok")
                if paced and i % LAG_MAX == 0:
                    eventually("all nodes have the entry", lambda: all(
                        n["match_index"] >= answer["index"] for n in session.ask("cluster status")["result"]["nodes"]))
        return answer["index"]

    def increases_from_puts(self, nodes, through, **how):
        """Sends PUTS writes through one node, and returns each node's increases once it has stored and applied them.
        An acknowledgement needs only a majority, so any one node, even the leader, may still be behind.
        """
        before = [counters(n) for n in nodes]
        last = self.put(through, PUTS, **how)

        def has_caught_up(node, old):
            new = counters(node)
            return new["blixard_raft_applied_index"] >= last and all(
                new[name] - old[name] >= PUTS
                for name in ("blixard_wal_records_total", "blixard_state_applied_entries_total")
            )

        for node, old in zip(nodes, before):
            eventually(f"node {node.number} has counted {PUTS} stored and applied entries",
                       lambda: has_caught_up(node, old))
        return [{k: v - old.get(k, 0) for k, v in counters(node).items()} for node, old in zip(nodes, before)]

    def increases_without_a_burst(self, nodes, size, had_no_burst):
        """A node that falls behind gets a burst of entries, which takes other paths than a steady stream. Paces the
        writes, repeats them a few times until `had_no_burst` accepts the increases, and returns the last increases.
        """
        for _ in range(5):
            increases = self.increases_from_puts(nodes, nodes[0], size=size, paced=True)
            if had_no_burst(increases):
                break
        return increases

    def test_forwarded_commands_allocate_no_frames_and_are_never_encoded_again(self):
        cluster = self.steady_cluster(3)
        leader, follower = cluster.leader(), cluster.followers()[0]
        nodes = [leader, *cluster.followers()]
        self.increases_from_puts(nodes, follower)  # warm up the pools
        # A node that falls behind gets a burst, for which its pools grow once. So each node's best round counts.
        rounds = [self.increases_from_puts(nodes, follower) for _ in range(3)]
        increases = [min(of_node, key=lambda c: c["blixard_pool_block_allocations_total"]) for of_node in zip(*rounds)]
        self.assertEqual(cluster.leader(), leader)
        self.assertGreaterEqual(increases[1]["blixard_router_forwarded_total"], PUTS)
        for node, c in zip(nodes, increases):
            frames = c["blixard_router_received_total"] + c["blixard_router_sent_total"]
            self.assertGreater(frames, PUTS, node.number)
            # Allow one allocation per fifty frames: a scrape, a timer or a wait may need extra blocks.
            self.assertLess(c["blixard_pool_block_allocations_total"], frames / 50, node.number)
            # Only the client encodes its commands. Any increase comes from the nodes' own proposals.
            self.assertLess(c["blixard_raft_command_encodes_total"], PUTS / 20, node.number)

    def test_a_busy_client_connects_to_the_leader(self):
        cluster = self.steady_cluster(3)
        leader, follower = cluster.leader(), cluster.followers()[0]

        def put():
            with Session([follower, leader]) as session:
                for i in range(PUTS):
                    self.assertEqual(session.ask(f"kv put k{i} v")["op"], "ok")

        increases = self.counter_increases([follower], put)[0]
        self.assertEqual(cluster.leader(), leader)
        # Only the first requests are forwarded, until the client has connected to the leader, and then an occasional
        # one that checks for a new leader.
        self.assertGreaterEqual(increases["blixard_router_forwarded_total"], 1)
        self.assertLess(increases["blixard_router_forwarded_total"], PUTS / 2)

    def test_only_small_payloads_are_copied_between_socket_and_disk(self):
        cluster = self.steady_cluster(3)
        nodes = [cluster.leader(), *cluster.followers()]

        def moved_share(c):
            return c["blixard_net_copied_in_bytes_total"] / c["blixard_router_received_bytes_total"]

        def had_no_burst(increases):
            # Small entries that arrive in a burst fill the read buffer and are therefore not copied.
            return all(moved_share(c) < 1 / 20 and (size > 256 or c["blixard_raft_payload_copies_total"] >= PUTS)
                       for c in increases)

        for size in (256, 8 * 1024):
            increases = self.increases_without_a_burst(nodes, size, had_no_burst)
            self.assertEqual(cluster.leader(), nodes[0])
            for node, c in zip(nodes, increases):
                copies = c["blixard_raft_payload_copies_total"]
                if size == 256:  # small payloads are copied, or each would pin a whole receive buffer
                    self.assertGreaterEqual(copies, PUTS, node.number)
                else:  # only the nodes' own proposals are copied
                    self.assertLess(copies, PUTS / 20, node.number)
                self.assertLess(moved_share(c), 1 / 20, node.number)

    def test_an_entry_is_encoded_once_for_both_followers(self):
        cluster = self.steady_cluster(3)
        nodes = [cluster.leader(), *cluster.followers()]

        def encodes_per_entry(c):
            return c["blixard_raft_entries_encoded_total"] / c["blixard_wal_records_total"]

        leader, *followers = self.increases_without_a_burst(nodes, 256, lambda got: encodes_per_entry(got[0]) < 1.5)
        self.assertEqual(cluster.leader(), nodes[0])
        self.assertGreaterEqual(leader["blixard_raft_entries_encoded_total"], PUTS)
        self.assertLess(encodes_per_entry(leader), 1.5)  # not once per follower
        for c in followers:
            self.assertEqual(c["blixard_raft_entries_encoded_total"], 0)

    def test_a_large_compressible_command_is_forwarded_compressed(self):
        cluster = self.steady_cluster(3)
        leader, follower = cluster.leader(), cluster.followers()[0]
        value = 256 * 1024
        sent, got = self.counter_increases([follower, leader], lambda: self.put(follower, 3, value))
        self.assertEqual(sent["blixard_net_packed_frames_total"], 3)
        self.assertEqual(got["blixard_net_unpacked_frames_total"], 3)
        self.assertGreater(sent["blixard_net_packed_saved_bytes_total"], 2 * value)
        self.assertEqual(leader.ok("kv", "get", "k0")["value"], "v" * value)

    def test_the_hotpaths_command_reports_the_counters(self):
        cluster = self.cluster(1)
        self.put(cluster[0], 10)
        rows = {r["what"]: r["value"] for r in cluster[0].ok("hotpaths")["hotpaths"]}
        self.assertGreater(rows["entries per sync"], 0)
        self.assertIsNotNone(rows["heap allocations per frame"])
        self.assertGreater(rows["mean time to apply a batch"], 0)


if __name__ == "__main__":
    main()
