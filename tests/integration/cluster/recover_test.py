#!/usr/bin/env python3
"""Tests recovery after a majority is permanently lost. The survivor forms a new cluster, members of the old one are
kept out until they rejoin, and nothing changes without confirmation.
"""
import concurrent.futures
import hashlib
import json
import os
import pathlib
import pty
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import (  # noqa: E402
    BIN, TIMEOUT, Case, Exited, environment, eventually, full, is_executing, main, run, without_init)
from vm_watch import VmWatch, overlap_detecting_command  # noqa: E402
from wire import ClientFlood  # noqa: E402

WRITER = "sh -c 'echo $BLIXARD_VM >> data; exec sleep 100000'"


def content(directory):
    """Returns {path: (size, modification time, SHA-256)} for every file below `directory`."""
    found = {}
    for path in sorted(directory.rglob("*")):
        if path.is_file():
            info = path.stat()
            digest = hashlib.sha256(path.read_bytes()).hexdigest()
            found[str(path.relative_to(directory))] = (info.st_size, info.st_mtime_ns, digest)
    return found


class Recover(Case):
    def recover(self, node, *flags):
        return run("recover", "--data-dir", str(node.data), "--others-are-off", *flags)

    def recover_in_a_terminal(self, node, answer):
        """Runs `recover` on a terminal and types `answer`. Returns the exit code and the terminal's output."""
        ours, theirs = pty.openpty()
        with os.fdopen(ours, "r+b", buffering=0) as terminal:
            process = subprocess.Popen(
                [BIN, "recover", "--data-dir", str(node.data)],
                stdin=theirs, stderr=theirs, stdout=subprocess.DEVNULL, env=environment(),
            )  # fmt: skip
            os.close(theirs)
            text = b""
            while not text.endswith(b"to continue: "):
                text += terminal.read(1)
            terminal.write(answer.encode() + b"\n")
            try:
                while more := terminal.read(1000):
                    text += more
            except OSError:  # the process has closed the terminal
                pass
            return process.wait(TIMEOUT), text.decode()

    def refused(self, node, code, text, *flags):
        """Asserts that `recover` fails with this exit code and message, and changes no file."""
        before = content(node.data)
        got, out, err = self.recover(node, *flags)
        self.assertEqual(got, code, (out, err))
        self.assertIn(text, err)
        self.assertEqual(content(node.data), before)

    def wait_for_vm(self, asked, name, **wanted):
        def check():
            vm = asked.ok("vm", "show", name)
            return vm if all(vm[k] == v for k, v in wanted.items()) else None

        return eventually(lambda: f"{wanted}: {asked.ok('vm', 'show', name)}", check)

    def create(self, cluster, name, where, *more):
        """Creates a VM that is placed on node `where` but is not pinned to it. Only one with a disk writes a file,
        because that binds a process to its node.
        """
        others = [str(n.number) for n in cluster if n.number != where]
        for node in others:
            cluster.ok("node", "cordon", node)
        cluster.ok("vm", "create", name, "--memory", "32M", "--command", WRITER if more else "sleep 100000", *more)
        vm = cluster.ok("wait", "vm", name, "--timeout", "60")
        self.assertEqual(vm["node"], where)
        for node in others:
            cluster.ok("node", "uncordon", node)

    def put_once(self, node, key, seq):
        """Sends a put with a fixed operation id and returns the response."""
        line = json.dumps({"cmd": ["kv", "put", key, "v"], "client": "me", "seq": seq})
        code, out, err = run("ctl", "--connect", node.address, "--jsonl", stdin=line + "\n")
        self.assertEqual(code, 0, err)
        return json.loads(out)

    def restart_old_members(self, *nodes):
        """Starts members of the old cluster in parallel, with their old data."""

        def start(node):
            try:
                node.start()
            except Exited:
                pass  # it met the new cluster before it became ready

        with concurrent.futures.ThreadPoolExecutor() as threads:
            list(threads.map(start, nodes))

    def assert_old_members_exit(self, old, *nodes):
        """Asserts that members of the old cluster exit after meeting the new one, and log what to do."""
        for node in nodes:
            self.assertEqual(node.process.wait(TIMEOUT), 6)
            last = node.log().splitlines()[-1]
            for text in ("has been replaced", f"not accept members of cluster {old}", "--join HOST:PORT"):
                self.assertIn(text, last)

    # ------------------------------------------------------------------ recovery

    def test_the_survivor_of_three_nodes_recovers_everything_that_it_has(self):
        cluster = self.cluster(3, "--vcpus", "8")
        first, second, third = cluster
        self.create(cluster, "here", 1, "--disk", "1M")
        self.create(cluster, "web", 2)
        self.create(cluster, "db", 3, "--disk", "1M")
        cluster.ok("kv", "put", "colour", "blue")
        once = self.put_once(first, "once", 1)
        old = cluster.ok("cluster", "status")["cluster_id"]
        index = cluster.ok("cluster", "digest")["index"]
        eventually(
            "the survivor has applied every entry", lambda: first.ok("cluster", "digest")["index"] >= index
        )
        eventually("the survivor has stored every entry",
                   lambda: first.ok("cluster", "status")["nodes"][0]["match_index"] >= index)

        def starts():
            """Returns how many starts each disk of the VM `here` has recorded."""
            written = [p.read_text() for p in first.data.glob("**/data") if p.is_file()]
            return [text.count("here\n") for text in written if text.startswith("here\n")]

        eventually("the VM has written to its disk", starts)
        for node in cluster:
            node.end()
        shutil.rmtree(third.data)

        before = content(first.data)
        code, out, err = self.recover(first, "--dry-run")
        self.assertEqual(code, 0, err)
        self.assertEqual(content(first.data), before, "a dry run changes nothing")
        for expected in (old, "3 VMs should be running: 2 would run here, 1 would wait",
                         "db: its disk is on node 3, which was removed", "--accept-loss", " ago\n",
                         second.address, third.address):  # fmt: skip
            self.assertIn(expected, out)
        self.refused(first, 2, "--cluster-id is missing")
        self.refused(first, 1, "that is not the cluster's id", "--cluster-id", old[::-1])
        code, out, err = self.recover(first, "--cluster-id", old)
        self.assertEqual(code, 0, err)
        self.assertIn("cut off", err, "recover must warn about partitioned nodes")

        first.start()
        status = first.ok("cluster", "status")
        self.assertNotEqual(status["cluster_id"], old)
        self.assertIn(status["cluster_id"], out)
        self.assertEqual(first.ok("kv", "get", "colour")["value"], "blue")
        self.assertEqual(self.put_once(first, "once", 1)["index"], once["index"])
        self.wait_for_vm(first, "here", phase="running", node=1)
        self.wait_for_vm(first, "web", phase="running", node=1)
        self.wait_for_vm(
            first, "db", phase="pending", reason="its disk is on node 3, which was removed"
        )
        eventually("the VM appends to the disk that it had before", lambda: max(starts(), default=0) > 1)
        self.assertEqual(len(starts()), 1)

        self.restart_old_members(second)
        self.assert_old_members_exit(old, second)
        with self.assertRaises(Exited) as wrong:
            second.start("--join", first.address)
        self.assertEqual(wrong.exception.code, 6)
        self.assertIn("--join HOST:PORT --rejoin", str(wrong.exception))
        second.start("--join", first.address, "--rejoin")

        def voters():
            nodes = first.ok("cluster", "status")["nodes"]
            return [n["id"] for n in nodes if n["role"] in ("leader", "follower")]

        eventually("node 2 is a voter again", lambda: sorted(voters()) == [1, 2])
        first.ok("vm", "start", "db", "--accept-loss")
        self.wait_for_vm(first, "db", phase="running")

    @full
    def test_a_returning_majority_exits_when_it_meets_the_new_cluster(self):
        cluster = self.cluster(3)
        first, *others = cluster
        watch = VmWatch(self.directory)
        self.addCleanup(watch.stop)
        words = ("--memory", "32M", "--command", overlap_detecting_command(self.directory))
        cluster.ok("vm", "create", "web", *words)
        vm = cluster.ok("wait", "vm", "web", "--timeout", "60")["id"]
        old = cluster.ok("cluster", "status")["cluster_id"]
        for node in cluster:
            node.end()

        def runs_on():
            return [node for node, pid in watch.alive().get(vm, ()) if is_executing(pid)]

        eventually("the VM's lease has expired", lambda: runs_on() == [])
        self.assertEqual(self.recover(first, "--cluster-id", old)[0], 0)
        first.start()
        eventually("the VM runs on the survivor", lambda: runs_on() == [1])
        self.restart_old_members(*others)
        self.assert_old_members_exit(old, *others)
        self.assertEqual(runs_on(), [1])
        self.assertEqual(watch.overlaps(), [])

        # If the old members cannot reach the new cluster, nothing stops them.
        first.end()
        self.restart_old_members(*others)
        eventually("the old members accept a write", lambda: others[0].ctl("kv", "put", "k", "v", timeout=2)[0] == 0)
        eventually("the old members run the VM", lambda: set(runs_on()) & {2, 3})
        first.start()
        self.assert_old_members_exit(old, *others)
        eventually("the VM runs on the survivor again", lambda: runs_on() == [1])
        eventually("no frozen VM remains on the old members", lambda: [node for node, _ in watch.alive()[vm]] == [1])

    @without_init("with a new CA, the two clusters could not even connect")
    @full
    def test_a_test_restore_does_not_stop_members_of_the_original_cluster(self):
        cluster = self.cluster(2)
        first, second = cluster
        file = self.directory / "backup"
        cluster.ok("cluster", "backup", str(file))
        first.end()
        shutil.rmtree(first.data)
        code, _, err = run("restore", str(file), "--data-dir", str(first.data), "--id", "1")
        self.assertEqual(code, 0, err)
        first.start()
        eventually("the old member is rejected", lambda: "not accept members of cluster" in second.log())
        self.assertTrue(second.is_running())

    @full
    def test_a_recovery_that_was_interrupted_is_finished_by_the_next_one(self):
        cluster = self.cluster(3)
        survivor = cluster.node(1)
        cluster.ok("kv", "put", "k", "v")
        old = cluster.ok("cluster", "status")["cluster_id"]
        for node in cluster:
            node.end()
        owner = (survivor.data / "node.json").read_text()
        code, text = self.recover_in_a_terminal(survivor, "yes")
        self.assertEqual((code, "nothing was changed" in text), (1, True), text)
        code, text = self.recover_in_a_terminal(survivor, old)
        self.assertEqual(code, 0, text)
        (survivor.data / "node.json").write_text(owner)  # recovery writes this file last
        with self.assertRaises(Exited) as half:
            survivor.start()
        self.assertEqual(half.exception.code, 6)
        self.refused(survivor, 1, "was interrupted", "--dry-run")
        self.assertEqual(self.recover(survivor)[0], 0)
        survivor.start()
        self.assertEqual(survivor.ok("kv", "get", "k")["value"], "v")

    @unittest.skipIf(os.geteuid() != 0, "needs root")
    def test_root_recovers_and_restores_as_the_owner_of_the_directory(self):
        cluster = self.cluster(3)
        backup, restored, nobody = self.directory / "state.blx", self.directory / "restored", 65534
        cluster_id = cluster.ok("cluster", "status")["cluster_id"]
        cluster.ok("cluster", "backup", str(backup))
        for node in cluster:
            node.end()
        restored.mkdir()
        backup.chmod(0o600)
        self.directory.chmod(0o755)
        subprocess.run(["chown", "-R", f"{nobody}:{nobody}", cluster[0].data, restored], check=True)
        self.assertEqual(self.recover(cluster[0], "--cluster-id", cluster_id)[0], 0)
        self.assertEqual(run("restore", str(backup), "--data-dir", str(restored))[0], 0)
        for directory in (cluster[0].data, restored):
            self.assertEqual({path.lstat().st_uid for path in directory.rglob("*")}, {nobody})

    # ------------------------------------------------------------------ rejected recoveries

    def test_recovery_is_refused_while_another_member_responds(self):
        cluster = self.cluster(3)
        first, second, third = cluster
        id_flag = ("--cluster-id", cluster.ok("cluster", "status")["cluster_id"])
        self.assertEqual(self.recover(first, *id_flag)[0], 1)
        self.assertIn("another node runs on this data directory", self.recover(first, "--dry-run")[2])
        first.end()
        second.end()
        self.refused(first, 1, f"node 3 at {third.address} is not lost: it responds", *id_flag)
        with ClientFlood(third, self.directory):
            self.refused(first, 1, "is not lost: it responds", *id_flag)
        third.suspend()
        code, out, err = self.recover(first, "--dry-run")
        self.assertEqual(code, 0, err)
        self.assertIn("in doubt: no answer in time", out)

    def test_a_single_node_cluster_needs_no_recovery(self):
        node = self.cluster(1)[0]
        node.end()
        self.refused(node, 1, "is the only voter of its cluster: just start it")

    def test_each_kind_of_bad_input_gets_its_own_error(self):
        none = self.directory / "none"
        for flags, code, text in (
            ((), 2, "--data-dir is missing"),
            (("--data-dir", str(none)), 1, "No such file"),
            (("--data-dir", str(self.directory)), 1, "No such file"),
            (("--data-dir", str(none), "--dry-rum"), 2, "did you mean --dry-run"),
            (("--data-dir", str(none), "now"), 2, "unexpected argument"),
        ):
            got, out, err = run("recover", *flags)
            self.assertEqual((got, out), (code, ""), err)
            self.assertIn(text, err)
        self.assertFalse(none.exists())
        self.assertEqual(list(self.directory.iterdir()), [])


if __name__ == "__main__":
    main()
