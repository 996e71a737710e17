#!/usr/bin/env python3
"""Tests disks that fill up or fail in a running cluster. The affected node gives up leadership, no acknowledged write
is lost, and the other nodes keep serving.
"""
import contextlib
import os
import pathlib
import random
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from disk import FailingDisk, fill, mount  # noqa: E402
from harness import Case, ctl, eventually, fetch, full, main, run  # noqa: E402
from workload import Workload  # noqa: E402

FLAGS = ("--segment-bytes", "65536")


def has_direct_file(pid):
    for info in pathlib.Path(f"/proc/{pid}/fdinfo").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if int(re.search(r"flags:\s+(\d+)", info.read_text())[1], 8) & os.O_DIRECT:
                return True
    return False


class Disk(Case):
    def progress(self, load, more=200):
        goal = load.succeeded() + more
        eventually(lambda: f"{load.succeeded()} of {goal} writes", lambda: load.succeeded() >= goal)

    def check(self, load, cluster):
        self.assertEqual(load.stop().problems(cluster)[:10], [])
        digests = cluster.digests()
        self.assertEqual((len(digests), len(set(digests))), (len(cluster.nodes), 1), digests)

    def with_small_disk(self, number, size="24m"):
        """Starts three nodes, with the data of node `number` on a small file system. Returns the cluster and its path.
        """
        path = mount(self, size)
        (path / "data").mkdir()
        (self.directory / f"node{number}").symlink_to(path / "data")
        return self.cluster(3, *FLAGS), path

    @full
    def test_a_node_without_free_inodes_has_a_full_disk(self):
        path = mount(self, "256m", "nr_inodes=200")
        (path / "data").mkdir()
        (self.directory / "node1").symlink_to(path / "data")
        node = self.cluster(1, *FLAGS)[0]
        ballast = [path / f"empty{i}" for i in range(os.statvfs(path).f_favail - 8)]
        for file in ballast:
            file.touch()
        eventually("the node's state reflects its disk", lambda: self.state_of(node, node) == "disk_full")
        for file in ballast:
            file.unlink()
        eventually("the node has free space again", lambda: self.state_of(node, node) == "ready")

    def test_snapshots_on_a_full_disk_do_not_prevent_later_ones(self):
        path = mount(self, "48m")
        (path / "data").mkdir()
        (self.directory / "node1").symlink_to(path / "data")
        node = self.cluster(1, *FLAGS)[0]
        ballast = fill(path)
        for i in range(6):
            while node.ctl("kv", "put", f"k{i}", os.urandom(10_000).hex(), timeout=2)[0] == 0:
                pass
            node.ctl("cluster", "snapshot", timeout=2)
        os.truncate(ballast, 0)
        eventually("writes succeed", lambda: node.ctl("kv", "put", "after", "1")[0] == 0)
        self.assertRegex(node.ok("cluster", "snapshot")["text"], "snapshot of the state")

    def test_the_log_works_on_a_file_system_that_refuses_direct_io(self):
        path = mount(self, "256m", kind="ramfs")
        with self.assertRaises(OSError):
            os.open(path / "probe", os.O_CREAT | os.O_RDWR | os.O_DIRECT)
        (path / "data").mkdir()
        (self.directory / "node1").symlink_to(path / "data")
        node = self.cluster(1, *FLAGS)[0]
        node.ok("kv", "put", "color", "red")
        node.kill()
        node.start()
        eventually("the value is back", lambda: node.ctl("kv", "get", "color")[0] == 0)

    def test_the_log_continues_if_a_direct_write_is_refused(self):
        disk = FailingDisk(self)
        node = self.cluster(1, *FLAGS)[0]
        node.kill()
        node.env = disk.env
        node.start()
        eventually("the node takes a write", lambda: node.ctl("kv", "put", "before", "1")[0] == 0)
        self.assertTrue(has_direct_file(node.pid))
        disk.begin("alignment")
        node.ok("kv", "put", "after", "2")
        self.assertFalse(has_direct_file(node.pid))
        node.kill()
        node.start()
        eventually("the node answers", lambda: node.ctl("kv", "get", "before")[0] == 0)
        self.assertEqual([node.ok("kv", "get", key)["value"] for key in ("before", "after")], ["1", "2"])

    def state_of(self, node, asked):
        nodes = asked.ok("node", "list")["nodes"]
        return next(n["state"] for n in nodes if n["id"] == node.number)

    def check_full_disk_on_leader(self, cluster, node, fill_disk, make_space):
        others = [n for n in cluster if n is not node]
        node.ok("kv", "put", "color", "old")
        cluster.make_leader(node)
        load = Workload(cluster)
        self.progress(load)
        fill_disk()
        eventually("another node is the leader", lambda: cluster.leader() is not node)
        self.progress(load, 2000)
        self.assertTrue(node.is_running())
        self.assertIn("the disk is full", node.log())
        # The node still serves clients: it forwards writes to the leader, and its reads are up to date.
        self.assertEqual(ctl(others, "kv", "put", "color", "new")[0], 0)
        self.assertEqual(node.ok("kv", "get", "color")["value"], "new")
        node.ok("kv", "put", "through", f"node {node.number}")
        eventually("the node's state reflects its disk", lambda: self.state_of(node, others[0]) == "disk_full")
        vm = ("vm", "create", "here", "--node", str(node.number))
        self.assertIn("has a full disk", str(ctl(others, *vm)[1]))
        make_space()
        eventually("the node logs that it has space again", lambda: "the disk has free space again" in node.log())
        eventually("the node's state reflects its disk", lambda: self.state_of(node, others[0]) == "ready")
        eventually("the node is ready", node.is_ready)
        self.progress(load)
        cluster.make_leader(node)
        self.progress(load)
        self.check(load, cluster)

    def test_a_leader_whose_disk_is_full_hands_over_serves_reads_and_catches_up(self):
        cluster, path = self.with_small_disk(1)
        ballast = path / "ballast"

        def fill_disk():
            fill(path)
            status, body = fetch(cluster[0].metrics, "/readyz")
            self.assertEqual(status, 503)
            self.assertIn("cannot be written", body)

        self.check_full_disk_on_leader(
            cluster, cluster[0], fill_disk, lambda: os.truncate(ballast, 0)
        )

    @full
    def test_a_leader_also_recovers_when_only_log_writes_fail_with_enospc(self):
        disk = FailingDisk(self)
        cluster = self.cluster(3, *FLAGS)
        node = cluster.followers()[0]
        node.kill()
        node.env = disk.env
        node.start()
        cluster.wait_ready()
        self.check_full_disk_on_leader(
            cluster, node, lambda: disk.begin("full"), lambda: disk.end("full")
        )

    @full
    def test_a_full_follower_does_not_disturb_the_cluster_even_when_killed(self):
        cluster, path = self.with_small_disk(2)
        cluster.make_leader(cluster[0])
        load = Workload(cluster)
        self.progress(load)
        ballast = fill(path)
        eventually("node 2 is full", lambda: "the disk is full" in cluster[1].log())
        self.progress(load, 1000)
        self.assertIs(cluster.leader(), cluster[0])
        cluster[1].kill()
        self.progress(load)
        os.truncate(ballast, 0)
        cluster[1].start()
        cluster.wait_ready()
        self.check(load, cluster)

    @full
    def test_when_all_disks_are_full_commands_are_refused_and_nothing_is_lost(self):
        path = mount(self, "48m")  # a node needs 16 MiB free to become ready again
        self.directory, outside = path, self.directory
        self.addCleanup(setattr, self, "directory", outside)
        cluster = self.cluster(3, *FLAGS)
        outcomes = {}

        def value(i):  # random, so that it also takes up space in a compressed snapshot
            return random.Random(i).randbytes(10_000).hex()

        def put(i):
            code, answer = cluster.ctl("kv", "put", f"k{i:03}", value(i), timeout=2)
            outcomes[f"k{i:03}"] = answer["op"]
            return answer.get("error", {}).get("code", "ok")

        for i in range(5):
            self.assertEqual(put(i), "ok")
        ballast = fill(path)
        seen = []
        while seen.count("disk_full") < 3:
            self.assertLess(len(seen), 190, seen)
            seen.append(put(5 + len(seen)))
        for node in cluster:
            self.assertTrue(node.is_running())
            self.assertEqual(node.ok("kv", "get", "k000", "--stale")["value"], value(0))
        os.truncate(ballast, 0)
        eventually("writes succeed", lambda: put(999) == "ok")
        cluster.wait_ready()
        for node in cluster:
            node.kill()
        for node in cluster:
            node.start()
        cluster.wait_ready()
        present = {i["key"] for i in cluster.ok("kv", "list", "k")["items"]}
        self.assertEqual({k for k, op in outcomes.items() if op == "ok"} - present, set())
        self.assertEqual({k for k, op in outcomes.items() if op == "fail"} & present, set())
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_a_cluster_does_not_fill_its_disks_with_its_own_log(self):
        size = 24 << 20
        for number in (1, 2, 3):
            mount(self, f"{size + number}")
            (self.directory / f"node{number}").symlink_to(self.directory / f"mount{size + number}")
        cluster = self.cluster(3, *FLAGS)

        def written():
            text = fetch(cluster[0].metrics, "/metrics")[1]
            return float(re.search(r"^blixard_wal_written_bytes_total (\S+)", text, re.M)[1])

        load = ("--clients", "8", "--keys", "20", "--value-bytes", "20000", "--reads", "0")
        where = ",".join(n.address for n in cluster)
        while written() < 3 * size:
            code, out, err = run("bench", "kv", "--connect", where, "--seconds", "1", *load)
            self.assertEqual(code, 0, out + err)
        # If the log grows faster than snapshots can compact it, writes may stall briefly.
        eventually("writes succeed", lambda: cluster.ctl("kv", "put", "after", "all")[0] == 0)
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_a_failed_sync_exits_12_immediately_and_the_other_nodes_continue(self):
        disk = FailingDisk(self)
        cluster = self.cluster(3, *FLAGS)
        load = Workload(cluster)
        for leads in (False, True):
            self.progress(load)
            victim = cluster.followers()[0]
            victim.kill()
            victim.env = disk.env
            victim.start()
            cluster.wait_ready()
            if leads:
                cluster.make_leader(victim)
            disk.begin("sync")
            fatal = victim.next_event()
            self.assertEqual((fatal["event"], fatal["code"]), ("fatal", 12))
            self.assertIn("sync", fatal["error"])
            self.assertEqual(victim.process.wait(60), 12)
            self.progress(load)
            disk.end("sync")
            victim.env = {}
            victim.start()
            cluster.wait_ready()
        self.check(load, cluster)


if __name__ == "__main__":
    main()
