#!/usr/bin/env python3
"""Tests nodes that crash or lose frames at a named fault point (BLIXARD_FAULTS).

Every profile except release has fault points. If a node dies while it is starting a VM, the VM runs exactly once
afterwards. Lost frames do not change any outcome.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Cluster, Exited, Node, eventually, fetch, full, is_alive, main  # noqa: E402
from heartbeats import Heartbeats  # noqa: E402
from status_page import StatusPage  # noqa: E402
from workload import Workload  # noqa: E402

CRASHED = 137


class FaultPoints(Case):
    def arm(self, node, faults):
        """Restarts the node with these faults. An empty string means none."""
        if node.is_running():
            node.kill()
        node.env = {"BLIXARD_FAULTS": faults} if faults else {}
        return node.start()

    def test_the_ready_line_reports_that_fault_points_exist(self):
        self.assertIs(self.cluster(1)[0].ready["fault_points"], True)

    def test_an_invalid_fault_is_a_configuration_error(self):
        node = Node(self.directory, 1, [], {"BLIXARD_FAULTS": "wal.sync=explode"})
        with self.assertRaises(Exited) as refused:
            node.start("--bootstrap")
        self.assertEqual(refused.exception.code, 3)
        self.assertIn("wal.sync=explode", refused.exception.fatal["error"])

    def crash_around_the_start(self, point):
        cluster = self.cluster(1)
        node = cluster[0]
        self.arm(node, f"{point}=crash@1")
        cluster.wait_ready()
        beats = Heartbeats(self.directory, "web")
        cluster.ctl("vm", "create", "web", "--memory", "32M", "--command", beats.command)
        self.assertEqual(node.process.wait(30), CRASHED)
        self.arm(node, "")
        cluster.wait_ready()
        vm = cluster.ok("wait", "vm", "web", "--timeout", "60")
        before = beats.count()
        eventually("the VM writes heartbeats", lambda: beats.count() > before + 2)
        self.assertEqual([r.pid for r in beats.runs()], [vm["pid"]], "the VM must run exactly once")
        self.assertEqual(cluster.ok("vm", "show", "web")["crashes"], 0)
        cluster.ok("vm", "delete", "web")
        cluster.ok("wait", "vm", "web", "--for=deleted", "--timeout", "60")
        self.assertFalse(is_alive(vm["pid"]))

    def test_a_vm_whose_node_crashes_just_before_its_start_is_started_once(self):
        self.crash_around_the_start("vm.before_start")

    def test_a_vm_whose_node_crashes_just_after_its_start_is_adopted(self):
        self.crash_around_the_start("vm.after_start")

    def test_a_start_that_fails_is_tried_again(self):
        cluster = self.cluster(1)
        self.arm(cluster[0], "vm.before_start=error:EAGAIN@1")
        cluster.wait_ready()
        words = ("--memory", "32M", "--command", "sleep 100000", "--backoff", "1")
        cluster.ok("vm", "create", "web", *words)
        cluster.ok("wait", "vm", "web", "--timeout", "60")
        texts = [e["text"] for e in cluster.ok("vm", "show", "web")["events"]]
        self.assertTrue(
            any("Resource temporarily unavailable (restart 1 of 3" in t for t in texts), texts
        )

    def test_status_page_metrics_and_health_stay_correct_while_the_actors_hang(self):
        """An apply that never returns blocks the loop that runs the router, raft and node-state actors."""
        stuck = self.node_whose_log_hangs()
        cluster = self.cluster(1)
        node = self.arm(cluster[0], "apply.before=sleep:600000@60") and cluster[0]
        cluster.wait_ready()
        done = 0
        for _ in range(100):
            if node.ctl("kv", "put", f"k{done}", "v", timeout=2)[0] == 0:
                done += 1
            elif node.ctl("kv", "list", "--stale", timeout=1)[0] != 0:
                break
            else:  # only the disk was slow; a read waits for it and shows whether the write was applied
                code, answer = node.ctl("kv", "list", "k")
                done = len(answer["result"]["items"]) if code == 0 else done
        else:
            self.fail("the node must be hung")
        self.assertGreater(done, 0)
        # Another process can still map the status page. The hung entry is committed but not applied, and a put is
        # answered before it is applied.
        with StatusPage(node) as page:
            seen = page.read()
            self.assertEqual((page.flags[0], seen.role), (1, "leader"))
            self.assertIn(seen.keys, (done - 1, done))
            self.assertEqual(seen.commit, seen.applied + 1)
        # The metrics server has its own thread and reports the same values.
        status, text = fetch(node.metrics, "/metrics")
        self.assertEqual(status, 200)
        for name, value in (
            ("is_leader", 1),
            ("term", seen.term),
            ("commit_index", seen.commit),
            ("applied_index", seen.applied),
        ):
            self.assertIn(f"\nblixard_raft_{name} {value}\n", text)
        eventually(
            "/readyz reports the hang",
            lambda: "no message from the leader" in fetch(node.metrics, "/readyz")[1],
        )
        eventually(
            "/livez fails when the main loop is stuck",
            lambda: fetch(node.metrics, "/livez")[0] == 503,
        )
        self.assertIn("main loop has been stuck", fetch(node.metrics, "/livez")[1])
        node.kill()
        eventually("/livez fails when the log is stuck", lambda: fetch(stuck.metrics, "/livez")[0] == 503)
        self.assertIn("WAL loop has been stuck", fetch(stuck.metrics, "/livez")[1])

    def node_whose_log_hangs(self):
        """Returns the only node of a separate cluster, blocked in a log sync."""
        directory = self.directory / "other"
        directory.mkdir()
        env = {"BLIXARD_FAULTS": "wal.sync=sleep:600000@60"}
        self.clusters.append(Cluster(directory, ["--backend", "process"], env))
        node = self.clusters[-1].add()
        while node.ctl("kv", "put", "k", "v", timeout=2)[0] == 0:
            pass
        return node

    def test_a_node_exits_and_names_the_actor_when_an_actor_dies(self):
        cluster = self.cluster(1)
        node = self.arm(cluster[0], "apply.before=throw@60")
        node.is_expected_to_crash = True
        cluster.wait_ready()
        while node.is_running():
            node.ctl("kv", "put", "k", "v", timeout=2)
        self.assertEqual(node.process.wait(), 15)
        fatal = node.next_event()
        self.assertEqual((fatal["event"], fatal["code"]), ("fatal", 15))
        self.assertIn("the node-state actor died: fault point apply.before", fatal["error"])

    @full
    def test_frames_that_get_lost_change_no_outcome(self):
        kinds = ("raft", "command", "query", "answer", "lease", "lease_grant")
        faults = ",".join(
            f"net.{way}.{kind}=error:ECONNRESET%5" for kind in kinds for way in ("send", "recv")
        )
        cluster = self.cluster(3, env={"BLIXARD_FAULTS": faults})
        load = Workload(cluster, timeout_ms=1000)
        eventually("writes succeed", lambda: load.succeeded() > 500)
        cluster.leader().kill()
        before = load.succeeded()
        eventually("writes succeed without the old leader", lambda: load.succeeded() > before + 200)
        for node in cluster:
            self.arm(node, "")
        cluster.wait_ready()
        self.assertEqual(load.stop().problems(cluster)[:10], [])
        digests = cluster.digests()
        self.assertEqual((len(digests), len(set(digests))), (3, 1), digests)

    def test_delayed_applies_and_frames_change_no_outcome(self):
        faults = "apply.before=sleep:20%10,net.recv.raft=sleep:20%5"
        cluster = self.cluster(3, env={"BLIXARD_FAULTS": faults})
        for i in range(50):
            cluster.ok("kv", "put", f"k{i}", str(i))
        self.assertEqual(cluster.ok("kv", "get", "k49")["value"], "49")
        digests = cluster.digests()
        self.assertEqual((len(digests), len(set(digests))), (3, 1), digests)


if __name__ == "__main__":
    main()
