#!/usr/bin/env python3
"""Tests nodes that restart at new addresses. The cluster must reconnect, even if their votes are needed to elect a
leader.
"""
import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, free_port, full, main, without_init  # noqa: E402


class SecondCluster(Case):
    @without_init("after another `init`, the new CA already keeps the old cluster's clients away")
    @full
    def test_a_first_node_that_lost_its_disk_and_bootstraps_again_acknowledges_no_writes(self):
        cluster = self.cluster(3)
        first = cluster[0]
        first.kill()
        first.data.rename(self.directory / "not-mounted")
        eventually("node 1 is down, so the others rarely dial it",
                   lambda: cluster.ok("node", "show", "1")["state"] == "down")
        codes, started = [], threading.Event()

        def write():
            while not started.is_set():
                codes.append(first.ctl("kv", "put", "k", "v")[0])

        client = threading.Thread(target=write)
        client.start()
        try:
            first.start("--bootstrap")
        finally:
            started.set()
            client.join()
        self.assertNotIn(0, codes)
        self.assertIn("expect node 1 at this address", first.ctl("kv", "put", "k", "v")[1]["error"]["message"])
        self.assertFalse(first.is_ready())


class Addresses(Case):
    def stopped(self, size=3):
        """Returns a cluster with one key stored and all nodes stopped."""
        cluster = self.cluster(size)
        cluster.ok("kv", "put", "k", "v")
        for node in cluster:
            node.terminate()
        return cluster

    @staticmethod
    def change_address(*nodes):
        for node in nodes:
            node.address = f"127.0.0.1:{free_port()}"

    def assert_reconnects(self, cluster):
        cluster.wait_ready()
        for node in cluster.running():
            self.assertEqual(node.ok("kv", "get", "k")["value"], "v")
        addresses = {n.address for n in cluster.running()}
        eventually(
            "the cluster has every node's new address",
            lambda: addresses
            <= {n["address"] for n in cluster.ok("cluster", "status")["nodes"]},
        )

    @full
    def test_all_addresses_change_and_each_node_is_given_the_others(self):
        cluster = self.stopped()
        self.change_address(*cluster)
        for node in cluster:
            node.start("--join", ",".join(n.address for n in cluster if n is not node))
        self.assert_reconnects(cluster)
        # The nodes have stored each other's new addresses, so later starts do not need --join.
        for node in cluster:
            node.terminate()
        for node in cluster:
            node.start()
        self.assert_reconnects(cluster)

    def test_all_addresses_change_and_the_nodes_are_given_one_of_them(self):
        cluster = self.stopped()
        self.change_address(*cluster)
        cluster[0].start()
        for node in cluster[1], cluster[2]:
            node.start("--join", cluster[0].address)
        self.assert_reconnects(cluster)

    def test_one_address_changes_and_that_nodes_vote_is_needed(self):
        cluster = self.stopped()
        stays, moved, _ = cluster
        self.change_address(moved)
        stays.start()
        moved.start()
        self.assert_reconnects(cluster)

    def test_two_nodes_swap_addresses(self):
        cluster = self.stopped()
        first, second, _ = cluster
        first.address, second.address = second.address, first.address
        for node in cluster:
            node.start()
        self.assert_reconnects(cluster)

    @full
    def test_a_node_that_reaches_no_peer_logs_a_hint(self):
        cluster = self.stopped(2)
        first, second = cluster
        old = second.address
        self.change_address(first, second)
        first.start()
        second.start()
        eventually(
            "the node logs the hint",
            lambda: f"this node cannot reach node 2 at {old}" in first.log()
            and "--join HOST:PORT" in first.log(),
        )
        first.terminate()
        first.start("--join", second.address)
        self.assert_reconnects(cluster)


if __name__ == "__main__":
    main()
