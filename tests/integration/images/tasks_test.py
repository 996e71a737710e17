#!/usr/bin/env python3
"""Tests tasks: a long operation is visible from every node, outlives its client, and can be cancelled."""
import base64
import contextlib
import hashlib
import http.server
import os
import pathlib
import pty
import re
import shutil
import signal
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, TIMEOUT, SharedCluster, environment, eventually, main  # noqa: E402
from partition import Link  # noqa: E402

DISK = bytes(range(1, 256)) * 8192


class HalfWay(http.server.BaseHTTPRequestHandler):
    """Sends the first half of the disk, and the rest once the test sets `server.rest`."""

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", str(len(DISK)))
        self.end_headers()
        self.wfile.write(DISK[: len(DISK) // 2])
        self.server.rest.wait(TIMEOUT)
        try:
            self.wfile.write(DISK[len(DISK) // 2 :])
        except OSError:
            pass  # the download was cancelled

    def log_message(self, *_):
        pass


class Tasks(SharedCluster):
    size = 3

    def setUp(self):
        super().setUp()
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), HalfWay)
        self.server.rest = threading.Event()
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.addCleanup(self.server.server_close)
        self.addCleanup(self.server.shutdown)
        self.addCleanup(self.server.rest.set)

    def client(self, node, *words, stderr=subprocess.PIPE):
        client = subprocess.Popen([BIN, "ctl", "--connect", node.address, *words], text=True,
                                  env=environment(**self.nodes.client_env),
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr)
        self.addCleanup(client.communicate)
        self.addCleanup(client.kill)
        return client

    def download(self, node, name, **streams):
        url = f"http://127.0.0.1:{self.server.server_port}/disk.raw"
        return self.client(node, "image", "add", name, url, "--sha256", hashlib.sha256(DISK).hexdigest(), **streams)

    def tasks(self, *filters):
        code, answer = self.nodes.ctl("task", "list", *filters)
        return answer["result"]["tasks"] if code == 0 else None

    def wait_for_task(self, condition, *filters):
        return eventually(lambda: f"a matching task exists: {self.tasks()}",
                          lambda: next((t for t in self.tasks(*filters) or [] if condition(t)), None))

    def half_way(self):
        return self.wait_for_task(lambda t: (t["percent"] or 0) >= 40)

    def assert_ended(self, task, how):
        eventually(lambda: f"no tasks: {self.tasks()}", lambda: self.tasks() == [])
        events = self.nodes.ok("event", "list", "--from", str(task["id"]))["events"]
        texts = [e["text"] for e in events if task["what"] in e["text"]]
        self.assertIn("has started", texts[0])
        self.assertIn(how, texts[-1])

    def cancel_while_it_hangs(self, kind, *words):
        """Stalls the client after 200 kB and cancels its task. The task must end, and the client must get the reason.
        """
        link = Link()
        self.addCleanup(link.close)
        link.target, link.bytes_left = self.nodes.leader().address, 200_000
        client = self.client(link, "--timeout", str(TIMEOUT), *words)
        task = self.wait_for_task(lambda t: t["kind"] == kind and not link.is_open.is_set())
        self.nodes.ok("task", "cancel", str(task["id"]))
        self.assert_ended(task, "was cancelled")
        link.heal()
        self.assertNotEqual(client.wait(TIMEOUT), 0)
        self.assertIn(f"task {task['id']} was cancelled", client.stderr.read())
        return task

    def terminal(self):
        """Returns a terminal for a client's standard error, and a function that returns all output so far."""
        screen, terminal = pty.openpty()
        self.addCleanup(os.close, screen)
        self.addCleanup(os.close, terminal)
        os.set_blocking(screen, False)
        output = bytearray()

        def shown():
            with contextlib.suppress(BlockingIOError):
                while True:
                    output.extend(os.read(screen, 4096))
            return output.decode()

        return terminal, shown

    def interrupt(self, client, shown, task):
        """Interrupts a client, which must already have learned the task's id."""
        client.send_signal(signal.SIGINT)
        self.assertEqual(client.wait(TIMEOUT), -signal.SIGINT)
        self.assertEqual(re.findall(r"`task show (\d+)`", shown()), [str(task["id"])])

    def test_a_download_outlives_its_client_and_the_leader(self):
        leader = self.nodes.leader()
        worker = next(node for node in self.nodes if node is not leader)
        terminal, shown = self.terminal()
        client = self.download(worker, "kept", stderr=terminal)
        task = self.half_way()
        self.assertEqual((task["kind"], task["name"], task["node"], task["step"], task["total_bytes"]),
                         ("image", "kept", worker.number, "downloading", len(DISK)))
        # The client learns the task's id from a poll, and redraws its progress after each. The next redraw may still
        # be for a poll from before the task existed.
        redraws = shown().count("downloading")
        eventually("the client has polled again", lambda: shown().count("downloading") >= redraws + 2)
        self.interrupt(client, shown, task)
        leader.kill()
        self.server.rest.set()
        self.assert_ended(task, "is done")
        self.assertEqual(self.nodes.ok("image", "show", "kept")["files"][0]["bytes"], len(DISK))
        leader.start()
        self.nodes.wait_ready()

    def test_a_download_that_is_cancelled_leaves_nothing(self):
        worker = self.nodes[1]
        client = self.download(worker, "unwanted")
        task = self.half_way()
        self.nodes[2].ok("task", "cancel", str(task["id"]))
        self.assertNotEqual(client.wait(TIMEOUT), 0)
        self.assertIn(f"task {task['id']} was cancelled", client.stderr.read())
        self.assert_ended(task, "was cancelled")
        self.assertEqual(list((worker.data / "images").glob("job-*")), [])
        self.assertEqual(self.nodes.ctl("image", "show", "unwanted")[1]["error"]["code"], "not_found")

    def test_a_download_that_fails_keeps_its_url_out_of_the_events(self):
        self.server.rest.set()
        url = f"http://127.0.0.1:{self.server.server_port}/disk.raw?key=secret"
        self.assertIn(url, self.nodes.ctl("image", "add", "other", url, "--sha256", "0" * 64)[1]["error"]["message"])
        failed = eventually("the task has failed", lambda: [
            e["text"] for e in self.nodes.ok("event", "list", "--kind", "task.failed")["events"]
            if "image add other" in e["text"]])
        self.assertIn("has failed: the download has the sha256", failed[0])
        self.assertNotIn("secret", failed[0])

    def test_a_download_fails_when_its_node_dies(self):
        worker = self.nodes.followers()[0]
        self.download(worker, "lost")
        task = self.half_way()
        worker.kill()
        worker.start()
        self.assert_ended(task, f"has failed: node {worker.number} ")
        self.nodes.wait_ready()

    def test_an_upload_with_its_import_and_a_backup_of_the_cluster_are_one_task_each(self):
        before = str(self.nodes.ok("cluster", "digest")["index"])
        (self.directory / "disk.raw").write_bytes(DISK)
        self.nodes.ok("image", "add", "uploaded", str(self.directory / "disk.raw"))
        for key in range(24):  # make the backup larger than one chunk, even when compressed
            self.nodes.ok("kv", "put", f"large{key}", base64.b64encode(self.random.randbytes(90_000)).decode())
        self.nodes.ok("cluster", "backup", str(self.directory / "backup"))

        def texts():
            events = self.nodes.ok("event", "list", "--after", before, "--kind", "task")["events"]
            return [e["text"].partition(": ")[2] for e in events]

        eventually(texts, lambda: texts() == ["image add uploaded has started", "image add uploaded is done",
                                              "cluster backup has started", "cluster backup is done"])
        former = (self.directory / "backup").read_bytes()
        self.cancel_while_it_hangs("cluster-backup", "cluster", "backup", str(self.directory / "backup"))
        self.assertEqual([f.read_bytes() == former for f in self.directory.glob("backup*")], [True])

    def test_a_restore_that_is_cancelled_creates_no_vm_and_can_be_repeated(self):
        if shutil.which("qemu-system-x86_64") is None:
            self.skipTest("qemu-system-x86_64 is not installed")
        self.nodes = self.cluster(1, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        (self.directory / "disk.raw").write_bytes(DISK)
        file = str(self.directory / "web.qcow2")
        self.nodes.ok("image", "add", "base", str(self.directory / "disk.raw"))
        self.nodes.ok("vm", "create", "web", "--image", "base", "--memory", "32M", "--stopped")
        self.nodes.ok("backup", "create", "web", file)
        task = self.cancel_while_it_hangs("restore", "backup", "restore", file, "back")
        self.assertEqual((task["what"], task["vm"], task["step"]), ("restore of back", "back", "uploading"))
        self.assertEqual(self.nodes.ctl("vm", "show", "back")[1]["error"]["code"], "not_found")
        self.assertEqual([f for node in self.nodes for f in (node.data / "images").glob("upload-*")], [])
        self.assertEqual(self.nodes.ok("backup", "restore", file, "back")["name"], "back")

    def test_a_drain_outlives_its_client_and_cancelling_it_cancels_its_migrations(self):
        ignores_sigterm = """sh -c 'trap "" TERM; echo deaf; exec sleep 1000'"""
        self.nodes.ok("vm", "create", "slow", "--memory", "32M", "--stop-timeout", "300", "--command", ignores_sigterm)
        eventually("the VM ignores SIGTERM",
                   lambda: "deaf" in self.nodes.ctl("vm", "logs", "slow")[1].get("result", {}).get("lines", []))
        number = self.nodes.ok("vm", "show", "slow")["node"]
        terminal, shown = self.terminal()
        client = self.client(self.nodes[0], "node", "drain", str(number), "--leave", stderr=terminal)
        migration = self.wait_for_task(lambda t: t["kind"] == "move")
        drain = self.nodes.ok("task", "show", str(migration["part_of"]))
        eventually("the client waits for the drain", lambda: "still on node" in shown())
        self.interrupt(client, shown, drain)
        refused = self.nodes.ctl("task", "cancel", str(migration["id"]))[1]["error"]
        self.assertIn(f"`task cancel {drain['id']}`", refused["hint"])
        self.nodes.ok("task", "cancel", str(drain["id"]))
        self.assert_ended(drain, "was cancelled")
        self.assertEqual(self.nodes.ok("vm", "show", "slow")["node"], number)
        self.nodes.ok("vm", "delete", "slow", "--force", "--yes")
        eventually("the VM is deleted", lambda: self.nodes.ctl("vm", "show", "slow")[0] == 3)

    def test_a_drain_reports_what_it_waits_for_and_can_be_cancelled(self):
        self.nodes.ok("vm", "create", "pinned", "--node", "3", "--memory", "32M", "--command", "sleep 1000")
        self.nodes.ok("node", "drain", "3", "--leave")
        task = self.wait_for_task(lambda t: t["kind"] == "drain", "--node", "3")
        self.assertEqual([(w["code"], w["vm"]) for w in self.nodes.ok("task", "show", str(task["id"]))["waits"]],
                         [("is_bound", "pinned")])
        self.nodes.ok("task", "cancel", str(task["id"]))
        self.assert_ended(task, "was cancelled")
        self.assertEqual(self.nodes.ok("node", "show", "3")["state"], "ready")


if __name__ == "__main__":
    main()
