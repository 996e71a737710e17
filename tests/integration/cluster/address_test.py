#!/usr/bin/env python3
"""Nodes come back at other addresses: the cluster finds together, also where it takes the moved
ones to elect a leader."""
import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, free_port, full, main  # noqa: E402


class SecondCluster(Case):
    @full
    def test_a_first_node_without_its_disk_acknowledges_nothing_in_the_cluster_that_it_makes(self):
        cluster = self.cluster(3)
        first = cluster[0]
        first.kill()
        first.data.rename(self.directory / "not-mounted")
        eventually("the others dial it seldom by now", lambda: cluster.ok("node", "show", "1")["state"] == "down")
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
        self.assertIn("look for node 1 here", first.ctl("kv", "put", "k", "v")[1]["error"]["message"])
        self.assertFalse(first.is_ready())


class Addresses(Case):
    def stopped(self, size=3):
        """A cluster with a key, all of whose nodes have ended."""
        cluster = self.cluster(size)
        cluster.ok("kv", "put", "k", "v")
        for node in cluster:
            node.terminate()
        return cluster

    @staticmethod
    def move(*nodes):
        for node in nodes:
            node.address = f"127.0.0.1:{free_port()}"

    def finds_together(self, cluster):
        cluster.wait_ready()
        for node in cluster.running():
            self.assertEqual(node.ok("kv", "get", "k")["value"], "v")
        addresses = {n.address for n in cluster.running()}
        eventually(
            "all know where all are",
            lambda: addresses
            <= {n["address"] for n in cluster.ok("cluster", "status")["nodes"]},
        )

    @full
    def test_all_have_moved_and_each_is_told_where_the_others_are(self):
        cluster = self.stopped()
        self.move(*cluster)
        for node in cluster:
            node.start("--join", ",".join(n.address for n in cluster if n is not node))
        self.finds_together(cluster)
        # What they know of each other is from today: no later start needs to be told.
        for node in cluster:
            node.terminate()
        for node in cluster:
            node.start()
        self.finds_together(cluster)

    def test_all_have_moved_and_one_is_known_to_the_others(self):
        cluster = self.stopped()
        self.move(*cluster)
        cluster[0].start()
        for node in cluster[1], cluster[2]:
            node.start("--join", cluster[0].address)
        self.finds_together(cluster)

    def test_one_has_moved_and_its_vote_is_needed(self):
        cluster = self.stopped()
        stays, moved, _ = cluster
        self.move(moved)
        stays.start()
        moved.start()
        self.finds_together(cluster)

    def test_two_have_each_others_address(self):
        cluster = self.stopped()
        first, second, _ = cluster
        first.address, second.address = second.address, first.address
        for node in cluster:
            node.start()
        self.finds_together(cluster)

    @full
    def test_who_finds_nobody_is_told_what_helps(self):
        cluster = self.stopped(2)
        first, second = cluster
        old = second.address
        self.move(first, second)
        first.start()
        second.start()
        eventually(
            "the log says so",
            lambda: f"this node cannot reach node 2 at {old}" in first.log()
            and "--join HOST:PORT" in first.log(),
        )
        first.terminate()
        first.start("--join", second.address)
        self.finds_together(cluster)


if __name__ == "__main__":
    main()
