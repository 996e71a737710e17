#!/usr/bin/env python3
"""Data directories that are put back from a copy: one of them, all of them, and one that is started
beside its original."""
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Exited, Node, eventually, full, main  # noqa: E402
from wire import ClientFlood  # noqa: E402


class Copies(Case):
    def copy(self, node, name="copy"):
        """As a backup makes it, beside the others of this test."""
        target = self.directory / f"{name}{node.number}"
        subprocess.run(["cp", "-a", str(node.data), str(target)], check=True)
        return target

    @staticmethod
    def put_back(node, copy):
        shutil.rmtree(node.data)
        copy.rename(node.data)

    @staticmethod
    def is_recovering(node):
        status = node.ok("cluster", "status", "--stale")
        return next(n["state"] for n in status["nodes"] if n["id"] == node.number) == "recovering"

    def test_one_that_is_put_back_does_not_vote_away_what_it_had_acknowledged(self):
        cluster = self.cluster(3)
        first, second, third = cluster
        third.terminate()
        copy = self.copy(third)
        third.start()
        cluster.wait_voters()
        second.terminate()
        eventually("two are enough", lambda: first.ctl("kv", "put", "paid", "100")[0] == 0)
        third.terminate()
        self.put_back(third, copy)
        first.terminate()
        # Neither of these two has it. Together they are a majority.
        second.start()
        third.start()
        self.assertTrue(third.ready["recovering"])
        self.assertIn("is a copy of this node's data directory", third.log())
        eventually("they are connected", lambda: "connected to node 3" in second.log())
        self.assertNotEqual(third.ctl("kv", "get", "paid", timeout=5)[0], 3, "it is not there")
        self.assertTrue(self.is_recovering(third))
        first.start()
        cluster.wait_ready().wait_voters()
        for node in cluster:
            self.assertEqual(node.ok("kv", "get", "paid")["value"], "100")
        self.assertFalse(self.is_recovering(third))
        # From here on it is an original like any other.
        third.terminate()
        third.start()
        self.assertFalse(third.ready["recovering"])

    @full
    def test_a_whole_cluster_goes_on_with_what_its_copies_have(self):
        cluster = self.cluster(3)
        cluster.ok("kv", "put", "kept", "1")
        for node in cluster:
            node.terminate()
        copies = [self.copy(node) for node in cluster]
        for node in cluster:
            node.start()
        cluster.wait_ready()
        cluster.ok("kv", "put", "lost", "1")
        for node in cluster:
            node.kill()
        for node, copy in zip(cluster, copies):
            self.put_back(node, copy)
            node.start()
        cluster.wait_ready().wait_voters()
        self.assertEqual(cluster.ok("kv", "get", "kept")["value"], "1")
        self.assertEqual(cluster.ctl("kv", "get", "lost")[0], 3)
        cluster.ok("kv", "put", "next", "1")
        self.assertEqual(len(set(cluster.digests())), 1)
        for node in cluster:
            node.kill()
            node.start()
            self.assertFalse(node.ready["recovering"])
        cluster.wait_ready()
        self.assertEqual(cluster.ok("kv", "get", "next")["value"], "1")

    @full
    def test_a_lone_node_goes_on_with_its_copy_wherever_it_is(self):
        cluster = self.cluster(1)
        node = cluster[0]
        node.ok("kv", "put", "kept", "1")
        node.terminate()
        copy = self.copy(node)
        node.data = copy
        node.address = "127.0.0.1:0"
        node.start()
        cluster.wait_ready()
        self.assertEqual(node.ok("kv", "get", "kept")["value"], "1")
        self.assertIn("is the only member, so it continues", node.log())

    def refuses_to_run_beside(self, original, copy, *flags):
        twin = Node(self.directory / "twin", original.number, original.flags, original.env)
        twin.data.parent.mkdir()
        copy.rename(twin.data)
        self.addCleanup(twin.end)
        with self.assertRaises(Exited) as exited:
            twin.start(*flags)
        self.assertEqual((exited.exception.code, exited.exception.fatal["code"]), (6, 6))
        said = exited.exception.fatal["error"]
        self.assertIn(f"node {original.number} runs already, at {original.address}", said)

    def test_a_copy_that_is_started_beside_its_original_ends_and_names_it(self):
        cluster = self.cluster(3)
        third = cluster[2]
        self.refuses_to_run_beside(third, self.copy(third))
        self.assertTrue(third.is_running())
        third.ok("kv", "put", "k", "v")
        self.assertFalse(self.is_recovering(third))

    def test_a_copy_of_a_lone_node_ends_beside_it_too(self):
        cluster = self.cluster(1)
        self.refuses_to_run_beside(cluster[0], self.copy(cluster[0]))
        cluster[0].ok("kv", "put", "k", "v")

    def test_a_copy_that_is_to_be_reached_where_its_original_is_ends_too(self):
        third = self.cluster(3)[2]
        self.refuses_to_run_beside(third, self.copy(third), "--advertise", third.address)

    def test_an_original_without_a_place_for_another_client_is_found_all_the_same(self):
        node = self.cluster(1)[0]
        with ClientFlood(node, self.directory):
            self.refuses_to_run_beside(node, self.copy(node))


if __name__ == "__main__":
    main()
