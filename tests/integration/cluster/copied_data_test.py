#!/usr/bin/env python3
"""Tests data directories that are restored from a file copy: on one node, on all nodes, and while the original is still
running.
"""
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Exited, Node, eventually, full, main  # noqa: E402
from wire import ClientFlood  # noqa: E402


class Copies(Case):
    def copy(self, node, name="copy"):
        """Copies the node's data directory, as a file backup would, and returns the path of the copy."""
        target = self.directory / f"{name}{node.number}"
        if is_running := node.is_running():
            node.suspend()  # cp fails if a temporary file is renamed while it runs
        subprocess.run(["cp", "-a", str(node.data), str(target)], check=True)
        if is_running:
            node.resume()
        return target

    @staticmethod
    def restore(node, copy):
        shutil.rmtree(node.data)
        copy.rename(node.data)

    @staticmethod
    def is_recovering(node):
        status = node.ok("cluster", "status", "--stale")
        return next(n["state"] for n in status["nodes"] if n["id"] == node.number) == "recovering"

    def test_a_restored_node_does_not_help_to_lose_a_write_that_it_acknowledged(self):
        cluster = self.cluster(3)
        first, second, third = cluster
        third.terminate()
        copy = self.copy(third)
        third.start()
        cluster.wait_voters()
        second.terminate()
        eventually("two nodes commit a write", lambda: first.ctl("kv", "put", "paid", "100")[0] == 0)
        third.terminate()
        self.restore(third, copy)
        first.terminate()
        # These two nodes form a majority, but neither has the write.
        second.start()
        third.start()
        self.assertTrue(third.ready["recovering"])
        self.assertIn("is a copy of this node's data directory", third.log())
        eventually("nodes 2 and 3 are connected", lambda: "connected to node 3" in second.log())
        self.assertNotEqual(third.ctl("kv", "get", "paid", timeout=5)[0], 3,
                            "the acknowledged key was reported as missing")
        self.assertTrue(self.is_recovering(third))
        first.start()
        cluster.wait_ready().wait_voters()
        for node in cluster:
            self.assertEqual(node.ok("kv", "get", "paid")["value"], "100")
        self.assertFalse(self.is_recovering(third))
        # From now on, the directory is no longer treated as a copy.
        third.terminate()
        third.start()
        self.assertFalse(third.ready["recovering"])

    @full
    def test_a_whole_cluster_can_restart_from_copies(self):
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
            self.restore(node, copy)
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
    def test_a_single_node_can_restart_from_a_copy_at_another_path_and_address(self):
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

    def assert_duplicate_exits(self, original, copy, *flags):
        twin = Node(self.directory / "twin", original.number, original.flags, original.env)
        twin.data.parent.mkdir()
        copy.rename(twin.data)
        self.addCleanup(twin.end)
        with self.assertRaises(Exited) as exited:
            twin.start(*flags)
        self.assertEqual((exited.exception.code, exited.exception.fatal["code"]), (6, 6))
        message = exited.exception.fatal["error"]
        self.assertIn(f"node {original.number} is already running at {original.address}", message)

    def test_a_copy_started_while_its_original_runs_exits_and_names_it(self):
        cluster = self.cluster(3)
        third = cluster[2]
        self.assert_duplicate_exits(third, self.copy(third))
        self.assertTrue(third.is_running())
        third.ok("kv", "put", "k", "v")
        self.assertFalse(self.is_recovering(third))

    def test_a_copy_of_a_running_single_node_exits_too(self):
        cluster = self.cluster(1)
        self.assert_duplicate_exits(cluster[0], self.copy(cluster[0]))
        cluster[0].ok("kv", "put", "k", "v")

    def test_a_copy_that_advertises_the_address_of_its_original_exits_too(self):
        third = self.cluster(3)[2]
        self.assert_duplicate_exits(third, self.copy(third), "--advertise", third.address)

    def test_an_original_with_no_free_client_slot_is_still_detected(self):
        node = self.cluster(1)[0]
        with ClientFlood(node, self.directory):
            self.assert_duplicate_exits(node, self.copy(node))


if __name__ == "__main__":
    main()
