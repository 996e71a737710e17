#!/usr/bin/env python3
"""Tests that a node that cannot start reports why, exits with the matching code, and leaves other data untouched."""
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from disk import fill, mount  # noqa: E402
from harness import Case, Cluster, Exited, Node, eventually, fetch, full, main, run, without_init  # noqa: E402

USAGE, CONFIGURATION, BIND, LOCKED, FOREIGN, TOO_NEW, CORRUPT, NO_SPACE, WRITE = (
    2,
    3,
    4,
    5,
    6,
    7,
    10,
    11,
    12,
)


def check(data, *flags, number="1", bind="127.0.0.1:0"):
    """Runs `node --check` and returns its exit code and standard error."""
    got, _, err = run(
        "node", "--check", "--id", number, "--data-dir", str(data), "--bind", bind,
        "--metrics", "127.0.0.1:0", *flags,
    )
    return got, err


@without_init("`init` would refuse these faults before the node could")
class Start(Case):
    def refused(self, code, node, *flags):
        """Asserts that the node exits with `code`, which its fatal event must also carry. Returns the error message."""
        with self.assertRaises(Exited) as exited:
            node.start(*flags)
        self.assertEqual(
            (exited.exception.code, exited.exception.fatal.get("code")),
            (code, code),
            exited.exception.fatal,
        )
        self.assertTrue(exited.exception.fatal["error"])
        return exited.exception.fatal["error"]

    def running_node(self):
        """Returns a running node with one key stored."""
        node = self.cluster(1)[0]
        node.ok("kv", "put", "k", "v")
        return node

    def assert_serves(self, node):
        self.assertTrue(node.is_running())
        self.assertEqual(node.ok("kv", "get", "k")["value"], "v")
        node.ok("kv", "put", "again", "v")

    def restart_and_assert_serves(self, node):
        node.start()
        eventually("the node is the leader", node.is_ready)
        self.assert_serves(node)

    def test_a_file_in_place_of_a_directory_exits_3_and_is_named(self):
        for name in ("snap", "wal", "vms"):
            with self.subTest(name):
                flags = ["--bootstrap", "--backend", "process"]
                node = Node(self.directory / f"of-{name}", 1, flags)
                node.data.mkdir(parents=True)
                (node.data / name).write_text("mine")
                self.assertIn(str(node.data / name), self.refused(CONFIGURATION, node))
                self.assertEqual((node.data / name).read_text(), "mine")

    def test_check_detects_the_owner_of_the_data_and_changes_nothing(self):
        node = self.running_node()
        for number, code in (("1", 0), ("2", FOREIGN)):
            got, err = check(node.data, "--bootstrap", number=number)
            self.assertEqual(got, code, err)
        self.assertIn("holds the data of node 1, not of node 2", err)
        self.assert_serves(node)

    def test_check_rejects_what_a_start_rejects_except_resources_of_the_running_node(self):
        node = self.running_node()
        self.assertEqual(check(node.data, bind=node.address), (0, ""))
        with socket.create_server(("127.0.0.1", 0)) as other:
            taken = f"127.0.0.1:{other.getsockname()[1]}"
            got, err = check(node.data, bind=taken)
        self.assertEqual(got, BIND, err)
        self.assertIn(taken, err)
        got, err = check(self.directory / "typo")
        self.assertEqual(got, CONFIGURATION, err)
        self.assertIn("holds no cluster yet", err)
        self.assertFalse((self.directory / "typo").exists())
        self.assertEqual(check(self.directory / "new", "--bootstrap"), (0, ""))
        self.assert_serves(node)

    def test_a_port_in_use_is_exit_4_and_names_the_address(self):
        node = self.running_node()
        for taken in ("address", "metrics"):
            for number, how in ((9, ["--bootstrap"]), (8, ["--join", node.address])):
                other = Node(self.directory, number, [*how, "--backend", "process"])
                self.addCleanup(other.end)
                setattr(other, taken, getattr(node, taken))
                self.assertIn(getattr(node, taken), self.refused(BIND, other))
            self.assert_serves(node)
        members = node.ok("cluster", "status")["nodes"]
        self.assertEqual([m["id"] for m in members], [1], "a node that cannot start must not be admitted")

    def test_a_data_directory_in_use_is_exit_5_and_names_it(self):
        node = self.running_node()
        twin = Node(self.directory, 1, ["--backend", "process"])
        self.assertIn(str(node.data), self.refused(LOCKED, twin))
        self.assert_serves(node)

    def test_data_of_another_node_is_exit_6(self):
        node = self.running_node()
        node.kill()
        other = Node(self.directory, 2, ["--backend", "process"])
        other.data = node.data
        self.assertIn("node 1", self.refused(FOREIGN, other))
        self.restart_and_assert_serves(node)

    def test_data_that_was_mixed_from_two_nodes_is_not_used(self):
        cluster = self.cluster(2)
        cluster.ok("kv", "put", "k", "v")
        for node in cluster:
            node.kill()
        first, second = cluster
        kept = self.directory / "kept"
        shutil.move(first.data / "wal", kept)
        shutil.copytree(second.data / "wal", first.data / "wal")
        with self.assertRaises(Exited) as exited:
            first.start()
        self.assertIn(exited.exception.code, (FOREIGN, CORRUPT))
        shutil.rmtree(first.data / "wal")
        shutil.move(kept, first.data / "wal")
        for node in cluster:
            node.start()
        cluster.wait_ready()
        self.assert_serves(first)

    def other_cluster(self):
        """Returns the stopped node (id 1) of another single-node cluster."""
        (self.directory / "other").mkdir()
        theirs = Cluster(self.directory / "other", ["--backend", "process"])
        self.clusters.append(theirs)
        theirs.add()
        theirs.wait_ready()
        theirs[0].ok("kv", "put", "k", "theirs")
        theirs[0].kill()
        return theirs[0]

    def test_data_that_was_mixed_from_two_clusters_is_exit_6(self):
        ours, theirs = self.running_node(), self.other_cluster()
        ours.kill()
        owner = theirs.data / "node.json"
        good = owner.read_text()
        owner.write_text((ours.data / "node.json").read_text())
        self.assertIn("cluster", self.refused(FOREIGN, theirs))
        owner.write_text(good)
        theirs.start()
        eventually("the node is the leader", theirs.is_ready)
        self.assertEqual(theirs.ok("kv", "get", "k")["value"], "theirs")

    def test_joining_with_data_of_another_cluster_exits_6_and_keeps_the_data(self):
        ours, theirs = self.running_node(), self.other_cluster()
        self.assertIn("--join", self.refused(FOREIGN, theirs, "--join", ours.address))
        self.assert_serves(ours)
        theirs.start()
        eventually("the node is the leader", theirs.is_ready)
        self.assertEqual(theirs.ok("kv", "get", "k")["value"], "theirs")

    @full
    def test_a_node_of_another_cluster_is_rejected_and_logs_it(self):
        ours = self.running_node()
        directory = self.directory / "other"
        directory.mkdir()
        theirs = Cluster(directory, ["--backend", "process"])
        self.clusters.append(theirs)
        theirs.add()
        theirs.add()
        theirs.wait_ready().wait_voters()
        for node in theirs:
            node.kill()
        lost = theirs[1]
        # Make the foreign node dial our node as if it were node 1 of its cluster.
        lost.start("--dial", f"1={ours.address}")
        eventually("the foreign node logs the rejection", lambda: "refused the connection" in lost.log())
        self.assertFalse(lost.is_ready())
        # Our cluster may be the one that was created by mistake, so it must not accept writes from clients.
        _, answer = ours.ctl("kv", "get", "k")
        self.assertIn("only member of a different cluster", answer["error"]["message"])
        lost.kill()
        eventually("our node serves requests again", lambda: ours.ctl("kv", "get", "k")[0] == 0)
        self.assert_serves(ours)
        self.assertEqual(len(ours.ok("cluster", "status")["nodes"]), 1)

    def test_a_newer_format_exits_7_and_is_left_unchanged(self):
        node = self.running_node()
        node.kill()
        path = node.data / "node.json"
        good = path.read_text()
        newer = json.dumps({**json.loads(good), "format": 3, "new": {"things": 1}})
        path.write_text(newer)
        self.assertIn("newer", self.refused(TOO_NEW, node))
        self.assertEqual(path.read_text(), newer)
        path.write_text(good)
        self.restart_and_assert_serves(node)

    def test_a_damaged_owner_file_is_an_error_and_not_a_new_node(self):
        node = self.running_node()
        node.kill()
        path = node.data / "node.json"
        good = path.read_text()
        for text in ("", "{", "[]", "null", good[:-5], "\0" * 50, '{"format": "one"}'):
            path.write_text(text)
            self.assertIn("node.json", self.refused(CORRUPT, node))
            self.refused(CORRUPT, node, "--bootstrap")
        path.write_text(good)
        self.restart_and_assert_serves(node)

    def test_bootstrap_and_join_flags_are_harmless_on_a_restart(self):
        node = self.running_node()
        cluster = node.ok("cluster", "status")["cluster_id"]
        for flags in (["--bootstrap"], ["--join", node.address]):
            node.kill()
            node.start(*flags)
            eventually("the node is the leader", node.is_ready)
            self.assertEqual(node.ok("cluster", "status")["cluster_id"], cluster)
            self.assert_serves(node)
        self.assertEqual(node.log().count("--bootstrap is ignored"), 1)

    def test_a_new_node_requires_bootstrap_or_join(self):
        message = self.refused(CONFIGURATION, Node(self.directory, 1, ["--backend", "process"]))
        self.assertIn("--bootstrap", message)
        self.assertIn("--join", message)

    def test_a_file_where_the_data_directory_should_be_is_an_error_that_names_it(self):
        for path in (self.directory / "file", self.directory / "file" / "below"):
            (self.directory / "file").write_text("in the way")
            node = Node(self.directory, 1, ["--bootstrap", "--backend", "process"])
            node.data = path
            self.assertIn("file", self.refused(CONFIGURATION, node))
        self.assertEqual((self.directory / "file").read_text(), "in the way")

    def test_stray_files_in_the_data_directory_are_left_alone(self):
        node = self.running_node()
        node.kill()
        strays = [
            node.data / "notes.txt",
            node.data / "wal" / "readme",
            node.data / "snap" / "x.snap.old",
        ]
        for path in strays:
            path.write_text("mine")
        (node.data / "snap" / f"{99:016x}-{1:016x}.snap.tmp").write_text("half a snapshot")
        self.restart_and_assert_serves(node)
        self.assertEqual([p.read_text() for p in strays], ["mine"] * 3)

    def test_invalid_flag_values_exit_2_and_name_the_flag(self):
        for flag, value in (
            ("--bind", "127.0.0.1"),
            ("--bind", "127.0.0.1:99999"),
            ("--bind", ":"),
            ("--bind", "127.0.0.1:-1"),
            ("--bind", "no such host:1"),
            ("--metrics", "x"),
            ("--join", "127.0.0.1:0"),
            ("--join", "a,b"),
            ("--advertise", "127.0.0.1:0"),
            ("--dial", "127.0.0.1:1"),
            ("--dial", "x=127.0.0.1:1"),
            ("--id", "0"),
            ("--id", "-1"),
            ("--id", "two"),
            ("--memory", "1Q"),
            ("--memory", "-1G"),
            ("--vcpus", "1.5"),
            ("--disk", "lots"),
            ("--label", "nokey"),
            ("--backend", "xen"),
            ("--log-level", "loud"),
            ("--name", "Not_A_Name"),
            ("--segment-bytes", "x"),
            ("--tick-ms", ""),
        ):
            with self.subTest(f"{flag} {value}"):
                flags = {
                    "--id": "1",
                    "--data-dir": str(self.directory / "d"),
                    "--bind": "127.0.0.1:0",
                    "--metrics": "127.0.0.1:0",
                    flag: value,
                }
                code, out, err = run("node", *(word for pair in flags.items() for word in pair))
                self.assertEqual((code, out), (USAGE, ""), err)
                self.assertIn(flag.removeprefix("--"), err)
        self.assertFalse((self.directory / "d").exists())

    def test_inconsistent_settings_exit_3_and_name_the_key(self):
        for word, flags in (
            ("heartbeat", ["--heartbeat-ms", "5"]),
            ("election", ["--election-min-ms", "60"]),
            ("election", ["--election-max-ms", "100"]),
            ("segment", ["--segment-bytes", "1"]),
            ("frame", ["--max-frame-bytes", "1"]),
            ("memory-cap", ["--memory-cap", "1"]),
            ("loopback", ["--bind", "0.0.0.0:0"]),
            ("loopback", ["--bind", "[::]:0"]),
        ):
            with self.subTest(flags):
                code, out, err = run(
                    "node",
                    "--id",
                    "1",
                    "--data-dir",
                    str(self.directory / "d"),
                    "--bootstrap",
                    *(["--bind", "127.0.0.1:0"] if "--bind" not in flags else []),
                    *flags,
                )
                self.assertEqual((code, json.loads(out)["code"]), (CONFIGURATION,) * 2, err)
                self.assertIn(word, err)
        self.assertFalse((self.directory / "d").exists())


@without_init("`init` would refuse these faults before the node could")
class FileSystems(Case):
    """Tests on small dedicated file systems. They are skipped if mounting is not permitted."""

    def node(self, path, *flags):
        cluster = Cluster(path, ["--backend", "process", "--segment-bytes", "64K", *flags])
        self.clusters.append(cluster)
        return cluster

    def test_a_read_only_data_directory_is_refused_and_named_and_not_harmed(self):
        path = mount(self, "64m")
        cluster = self.node(path)
        node = cluster.add()
        eventually("the node is the leader", node.is_ready)
        node.ok("kv", "put", "k", "v")
        node.kill()
        subprocess.run(["mount", "-o", "remount,ro", path], check=True)
        node.log_path = self.directory / "node1.log"
        with self.assertRaises(Exited) as exited:
            node.start()
        self.assertEqual((exited.exception.code, exited.exception.fatal["code"]), (12, 12))
        self.assertIn(str(node.data), exited.exception.fatal["error"])
        subprocess.run(["mount", "-o", "remount,rw", path], check=True)
        node.start()
        eventually("the node is the leader", node.is_ready)
        self.assertEqual(node.ok("kv", "get", "k")["value"], "v")

    def test_check_detects_a_full_disk(self):
        path = mount(self, "64m")
        node = self.node(path).add()
        eventually("the node is the leader", node.is_ready)
        ballast = fill(path)
        got, err = check(node.data)
        self.assertEqual(got, 11, err)
        ballast.unlink()
        self.assertEqual(check(node.data), (0, ""))

    def test_a_full_data_directory_is_refused_at_start_with_exit_11(self):
        path = mount(self, "1m")
        ballast = fill(path)
        cluster = self.node(path)
        node = Node(path, 1, ["--bootstrap", *cluster.flags])
        node.log_path = self.directory / "node1.log"
        cluster.nodes.append(node)
        with self.assertRaises(Exited) as exited:
            node.start()
        self.assertEqual((exited.exception.code, exited.exception.fatal["code"]), (11, 11))
        self.assertIn("space", exited.exception.fatal["error"])
        ballast.unlink()
        subprocess.run(["mount", "-o", "remount,size=64m", path], check=True)
        node.start()
        eventually("the node is the leader", node.is_ready)

    def test_a_full_disk_rejects_writes_loses_nothing_and_recovers_when_space_is_freed(
        self,
    ):
        path = mount(self, "24m")
        node = self.node(path).add()
        eventually("the node is the leader", node.is_ready)
        outcomes = {}

        def put(i):
            _, answer = node.ctl("kv", "put", f"k{i:03}", "v" * 20_000, timeout=3)
            outcomes[f"k{i:03}"] = answer["op"]
            return answer

        for i in range(5):
            self.assertEqual(put(i)["op"], "ok")
        ballast = fill(path)
        seen = []
        for i in range(5, 60):
            seen.append(put(i).get("error", {}).get("code"))
            if seen[-3:] == ["disk_full"] * 3:
                break
        self.assertIn("disk_full", seen, f"never refused for lack of space: {seen}")
        self.assertTrue(node.is_running())
        self.assertEqual(node.ok("kv", "get", "k000", "--stale")["value"], "v" * 20_000)
        self.assertEqual(fetch(node.metrics, "/livez")[0], 200)
        status, body = fetch(node.metrics, "/readyz")
        self.assertEqual(status, 503, body)
        self.assertIn("written", body)
        os.truncate(ballast, 0)
        eventually("the node accepts writes again", lambda: put(99)["op"] == "ok")
        eventually("the node is ready again", node.is_ready)
        node.kill()
        node.start()
        eventually("the node is the leader", node.is_ready)
        present = {i["key"] for i in node.ok("kv", "list", "k")["items"]}
        self.assertEqual({k for k, op in outcomes.items() if op == "ok"} - present, set())
        self.assertEqual({k for k, op in outcomes.items() if op == "fail"} & present, set())


if __name__ == "__main__":
    main()
