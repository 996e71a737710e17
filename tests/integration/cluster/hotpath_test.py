#!/usr/bin/env python3
"""Uses a node's own counters to check that it takes its optimised paths.

Recording a metric does not resolve a handle. The status page is updated and agrees with the metrics. Identical
placement queries are planned once, and so are creates with the same resources, although each changes the inventory.
"""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, SharedCluster, eventually, fetch, main  # noqa: E402
from session import Session  # noqa: E402
from status_page import StatusPage  # noqa: E402

PUTS = 500
QUERIES = 1000
CREATES = 100


def metrics_of(node):
    """Returns the node's /metrics as {series: value}."""
    status, text = fetch(node.metrics, "/metrics")
    if status != 200:
        raise AssertionError(f"{status}: {text}")
    lines = [line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#")]
    return {series: float(value) for series, value in lines}


def increase(before, after, series):
    return after[series] - before[series]


class HotPaths(SharedCluster):
    size = 3
    is_steady = True

    def put(self, number):
        """Returns the index of the last entry."""
        with Session(self.nodes) as session:
            pending = [session.send(["kv", "put", f"k{i % 50}", "v"]) for i in range(number)]
            answers = [response.get(timeout=60) for response in pending]
        self.assertEqual({a["op"] for a in answers}, {"ok"})
        self.nodes.digests()  # an acknowledgement needs only a majority, so wait for the remaining node
        return max(a["index"] for a in answers)

    def test_metrics_are_recorded_through_previously_resolved_handles(self):
        self.put(10)  # resolve the handles that are created on first use
        before = {node.number: metrics_of(node) for node in self.nodes}
        self.put(PUTS)
        for node in self.nodes:
            old = before[node.number]
            eventually("the node has stored entries",
                       lambda: increase(old, metrics_of(node), "blixard_wal_records_total") > 0)
            new = metrics_of(node)
            with self.subTest(node=node.number):
                self.assertEqual(
                    increase(old, new, "blixard_raft_term"), 0, "an election would resolve the peers' handles again"
                )
                self.assertEqual(increase(old, new, "blixard_metrics_handles_total"), 0)
                self.assertGreaterEqual(new["blixard_metrics_counting_threads"], 2)
        leader = self.nodes.leader()
        self.assertGreaterEqual(
            increase(
                before[leader.number],
                metrics_of(leader),
                'blixard_raft_proposals_total{outcome="applied"}',
            ),
            PUTS,
        )

    def test_the_status_page_is_updated_and_agrees_with_the_metrics(self):
        node = self.nodes.leader()
        before = metrics_of(node)
        with StatusPage(node) as page:
            applied = page.read().applied
            last = self.put(PUTS)
            self.assertGreater(increase(before, metrics_of(node), "blixard_status_writes_total"), 0)
            eventually("the page shows the puts", lambda: page.read().applied >= last > applied)

            def agrees():
                metrics, seen = metrics_of(node), page.read()
                return (seen.commit, seen.applied, seen.term) == tuple(
                    metrics[f"blixard_raft_{name}"] for name in ("commit_index", "applied_index", "term")
                )

            eventually("the page and the metrics agree", agrees)

    def test_a_thousand_identical_placement_queries_are_planned_once(self):
        self.nodes.ok("vm", "create", "web", "--memory", "16M", "--command", "sleep 100000")
        self.nodes.ok("wait", "vm", "web", "--for=running")
        before = {node.number: metrics_of(node) for node in self.nodes}
        with Session(self.nodes) as session:
            pending = [session.send(["vm", "explain", "web"]) for _ in range(QUERIES)]
            answers = [response.get(timeout=60) for response in pending]
        self.assertEqual({a["op"] for a in answers}, {"ok"})
        total = dict.fromkeys(("hits", "misses", "waits"), 0)
        for node in self.nodes:
            new = metrics_of(node)
            for what in total:
                series = f'blixard_cache_{what}_total{{cache="placement"}}'
                total[what] += increase(before[node.number], new, series)
        self.assertEqual(sum(total.values()), QUERIES)
        # One miss, plus one every ten seconds, when the cached decision expires.
        self.assertIn(total["misses"], (1, 2, 3), total)
        self.nodes.ok("vm", "delete", "web")
        self.nodes.ok("wait", "vm", "web", "--for=deleted")  # or the deletion would change the next test's counters

    def test_repeated_status_queries_hit_the_summary_cache(self):
        node = self.nodes.leader()
        node.ok("cluster", "status")
        before = metrics_of(node)
        for _ in range(5):
            node.ok("cluster", "status")
        hits = increase(before, metrics_of(node), 'blixard_cache_hits_total{cache="summary"}')
        self.assertGreaterEqual(hits, 4)


class Creates(Case):
    def test_consecutive_creates_with_the_same_resources_hit_the_cache(self):
        cluster = self.steady_cluster(3, "--vcpus", "1000", "--memory", "1000G")
        before = {node.number: metrics_of(node) for node in cluster}
        with Session(cluster) as session:
            for i in range(CREATES):
                words = ["vm", "create", f"vm{i}", "--memory", "16M", "--command", "sleep 100000"]
                self.assertEqual(session.send(words).get(timeout=60)["op"], "ok")
        total = dict.fromkeys(("hits", "renewals", "misses", "waits"), 0)
        for node in cluster:
            new = metrics_of(node)
            for what in total:
                series = f'blixard_cache_{what}_total{{cache="placement"}}'
                total[what] += increase(before[node.number], new, series)
        self.assertEqual(total["hits"] + total["misses"] + total["waits"], CREATES)
        # One miss for the first create, plus one every ten seconds or after a leader change.
        self.assertLessEqual(total["misses"], 5, total)
        # Each create used capacity on a node, so nearly all of them saw a changed inventory.
        self.assertGreaterEqual(total["renewals"], CREATES * 3 // 4, total)
        leader = cluster.leader()
        rate = {r["what"]: r["value"] for r in leader.ok("hotpaths")["hotpaths"]}
        self.assertGreater(rate["placement: hit rate"], 0.9)
        print(f"{CREATES} creates: {total}")


class Peers(Case):
    def test_the_metric_series_of_a_removed_node_is_deleted(self):
        cluster = self.steady_cluster(3)
        leader = cluster.leader()

        def peers():
            series = metrics_of(leader)
            names = (re.fullmatch(r'blixard_raft_follower_lag_entries\{peer="(\d+)"\}', s) for s in series)
            return {int(match[1]) for match in names if match}

        others = {node.number for node in cluster.followers()}
        eventually("both followers have a series", lambda: peers() == others)
        gone = cluster.followers()[0].number
        leader.ok("cluster", "remove", str(gone), "--no-drain")
        eventually("the removed node's series is deleted", lambda: peers() == others - {gone})


if __name__ == "__main__":
    main()
