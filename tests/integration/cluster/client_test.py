#!/usr/bin/env python3
"""Tests the guarantees for clients: one response per request, stable error codes, safe retries, and status that can be
read without a quorum or a running process.
"""
import contextlib
import json
import pathlib
import queue
import signal
import subprocess
import sys
import threading
import time
from collections import Counter

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import (  # noqa: E402
    BIN,
    TIMEOUT,
    Case,
    SharedCluster,
    environment,
    eventually,
    fetch,
    free_port,
    full, main,
    run,
    start_ticks,
)
from session import Session  # noqa: E402
from status_page import StatusPage  # noqa: E402


class JsonLines(SharedCluster):
    size = 3
    is_steady = True

    def test_256_requests_are_outstanding_at_once_and_each_is_answered_once(self):
        node = self.nodes.followers()[0]
        with Session([node]) as session:
            session.ask("kv put warm 1")
            node.suspend()
            try:
                pending = [session.send(["kv", "put", f"many/{i:03}", str(i)]) for i in range(256)]
            finally:
                node.resume()
            answers = [response_queue.get(timeout=TIMEOUT) for response_queue in pending]
            self.assertEqual({a["op"] for a in answers}, {"ok"}, answers[:3])
            self.assertEqual(len({a["result"]["version"] for a in answers}), 256)
            self.assertEqual(session.close(), 0)
            self.assertEqual(session.strays, [])
        self.assertEqual(len(node.ok("kv", "list", "many/")["items"]), 256)

    def test_a_slow_request_does_not_delay_other_responses(self):
        with Session([self.nodes[0]]) as session:
            index = self.nodes[0].ok("cluster", "status")["commit_index"]
            slow = session.send(["cluster", "digest", "--at", str(index + 20)])
            for i in range(10):
                self.assertEqual(session.ask(f"kv put order {i}")["op"], "ok")
                with self.assertRaises(queue.Empty):
                    slow.get_nowait()
            for i in range(20):
                session.ask(f"kv put order {i}")
            self.assertGreaterEqual(slow.get(timeout=TIMEOUT)["result"]["index"], index + 20)

    def test_a_request_that_cannot_finish_times_out(self):
        with Session([self.nodes[0]]) as session:
            index = self.nodes[0].ok("cluster", "status")["commit_index"]
            late = session.send(
                ["cluster", "digest", "--at", str(index + 1_000_000)], timeout_ms=500
            )
            self.assertEqual(late.get(timeout=10)["error"]["code"], "timeout")

    def test_the_end_of_input_waits_for_outstanding_requests(self):
        lines = "".join(
            json.dumps({"id": i, "cmd": f"kv put end/{i} x"}) + "\n" for i in range(200)
        )
        code, out, _ = run("ctl", "--connect", self.nodes[1].address, "--jsonl", stdin=lines)
        answers = [json.loads(line) for line in out.splitlines()]
        self.assertEqual((code, sorted(a["id"] for a in answers)), (0, list(range(200))))
        self.assertEqual({a["op"] for a in answers}, {"ok"})

    def test_cluster_status_under_writes_shows_the_commit_index_on_a_majority(self):
        node = self.nodes[0]
        with Session([node]) as session, Session([node]) as writer:
            for _ in range(20):
                pending = [writer.send("kv put busy v") for _ in range(100)]
                pending[50].get(timeout=TIMEOUT)
                status = session.ask("cluster status")["result"]
                for response_queue in pending[:50] + pending[51:]:
                    response_queue.get(timeout=TIMEOUT)
                match_indexes = sorted(n["match_index"] for n in status["nodes"])
                self.assertGreaterEqual(match_indexes[1], status["commit_index"], status)
                self.assertGreaterEqual(status["commit_index"], status["applied_index"], status)

    def test_a_read_sees_every_write_that_was_acknowledged_through_another_node(self):
        sessions = [Session([n]) for n in self.nodes]
        try:
            for i in range(60):
                wrote = sessions[i % 3].ask(f"kv put ryw {i}")
                read = sessions[(i + 1) % 3].ask("kv get ryw")
                self.assertEqual((wrote["op"], read["result"]["value"]), ("ok", str(i)))
                self.assertGreaterEqual(read["index"], wrote["index"])
                stale = sessions[(i + 2) % 3].ask("kv get ryw --stale")
                if stale["op"] == "ok":
                    self.assertLessEqual(int(stale["result"]["value"]), i)
                    self.assertEqual(stale["index"] >= wrote["index"], stale["result"]["value"] == str(i))
        finally:
            for session in sessions:
                session.close()


class ExitCodes(SharedCluster):
    def test_each_outcome_has_its_exit_code_and_its_stable_error_code(self):
        node = self.nodes[0]
        node.ok("kv", "put", "there", "1")
        node.ok("vm", "create", "there", "--command", "sleep 1000", "--memory", "16M")
        for words, code, error in (
            (["kv", "get", "there"], 0, None),
            (["kv", "put", "k" * 1025, "v"], 1, "too_large"),
            (["kv", "put", "only-a-key"], 2, "invalid_argument"),
            (["no", "such"], 2, "invalid_argument"),
            (["kv", "get", "nowhere"], 3, "not_found"),
            (["kv", "delete", "nowhere"], 3, "not_found"),
            (["vm", "show", "nobody"], 3, "not_found"),
            (["vm", "stop", "nobody"], 3, "not_found"),
            (["node", "show", "77"], 3, "not_found"),
            (["cluster", "remove", "77"], 3, "not_found"),
            (["kv", "cas", "there", "0", "2"], 6, "conflict"),
            (["kv", "put", "there", "2", "--if-version", "0"], 6, "conflict"),
            (["vm", "create", "there"], 6, "already_exists"),
            (["vm", "resume", "there", "--timeout", "0.000001"], 2, "invalid_argument"),
            (["cluster", "digest", "--at", "99999999", "--timeout", "0.3"], 7, "timeout"),
            (["vm", "create", "vast", "--memory", "60T"], 8, "unplaceable"),
        ):
            with self.subTest(words):
                got, answer = node.ctl(*words)
                self.assertEqual((got, answer.get("error", {}).get("code")), (code, error), answer)
                self.assertEqual(answer["op"], {0: "ok", 7: "info"}.get(code, "fail"))
                if error in ("not_found", "conflict", "already_exists") and words[0] in (
                    "kv",
                    "vm",
                ):
                    self.assertGreater(answer["index"], 0, "a response that read the state must have an index")
        self.assertEqual(node.ctl("kv", "get", "there")[1]["result"]["value"], "1")

    def test_an_unreachable_node_is_exit_5_and_a_definite_failure(self):
        code, out, _ = run(
            "ctl", "--connect", f"127.0.0.1:{free_port()}", "-o", "json", "kv", "put", "a", "b"
        )
        self.assertEqual((code, json.loads(out)["op"]), (5, "fail"))

    def test_no_leader_is_exit_5_and_a_definite_failure(self):
        node = self.node_without_quorum()
        for timeout in (0.5, 1, 3, 30):
            # The node answers as little as 50 ms before the deadline, which a busy machine can miss.
            for _ in range(4):
                code, answer = node.ctl("kv", "put", "a", "b", timeout=timeout)
                if answer["error"]["code"] not in ("timeout", "unavailable"):
                    break
            outcome = (code, answer["op"], answer["error"]["code"])
            self.assertEqual(outcome, (5, "fail", "no_leader"), f"--timeout {timeout}")

    def node_without_quorum(self):
        """Returns a restarted node that has no quorum and therefore no leader."""
        cluster = self.cluster(2)
        for node in cluster:
            node.kill()
        return cluster[0].start()


class Retries(Case):
    def ask(self, nodes, command, seq, client="c1"):
        line = json.dumps({"id": 1, "cmd": command, "client": client, "seq": seq})
        code, out, err = run(
            "ctl", "--connect", ",".join(n.address for n in nodes), "--jsonl", stdin=line + "\n"
        )
        self.assertEqual(code, 0, err)
        return json.loads(out)

    def test_a_repeated_command_gets_its_first_answer_after_failover_restart_and_snapshot(self):
        cluster = self.cluster(3)
        commands = {
            1: "kv put once x --if-version 0",
            2: "kv cas once x y",
            3: "kv cas once x z",
            4: "kv delete nothing",
            5: "kv delete once",
            6: "vm create web --stopped --memory 16M --command true",
            7: "vm create web --stopped --memory 16M --command true",
        }
        first = {seq: self.ask(cluster, command, seq) for seq, command in commands.items()}
        self.assertEqual(
            [first[s]["op"] for s in first], ["ok", "ok", "fail", "fail", "ok", "ok", "fail"]
        )

        def assert_same_responses(when):
            for seq, command in commands.items():
                again = self.ask(cluster.running(), command, seq)
                for key in ("op", "result"):
                    self.assertEqual(again.get(key), first[seq].get(key), f"{when}: {command}")
                self.assertEqual(
                    again.get("error", {}).get("code"), first[seq].get("error", {}).get("code")
                )

        assert_same_responses("immediately")
        dead = cluster.leader()
        dead.kill()
        cluster.leader()
        assert_same_responses("after a failover")
        dead.start()
        for node in cluster:
            node.kill()
        for node in cluster:
            node.start()
        cluster.wait_ready()
        assert_same_responses("after a restart of all")
        cluster.ok("cluster", "snapshot")
        for node in cluster:
            node.kill()
        for node in cluster:
            node.start()
        cluster.wait_ready()
        assert_same_responses("after a restart from a snapshot")
        self.assertEqual(
            self.ask(cluster, "kv put once x --if-version 0", 1, "c2")["op"],
            "ok",
            "another client's command is another command",
        )

    @full
    def test_a_counter_is_exact_when_its_client_retries_unknown_outcomes(self):
        cluster = self.cluster(3)
        cluster.ok("kv", "put", "counter", "0")
        unknown, done, errors = [0], [0], []
        enough = threading.Event()

        def count():
            with Session(cluster) as session:
                while not enough.is_set():
                    i = done[0]
                    while True:
                        answer = session.ask(
                            f"kv cas counter {i} {i + 1}",
                            client="counter",
                            seq=i + 1,
                            timeout_ms=1000,
                        )
                        if answer["op"] == "ok":
                            break
                        unknown[0] += answer["op"] == "info"
                        if answer["error"]["code"] == "conflict":
                            errors.append(answer)
                            return
                    done[0] = i + 1

        counting = threading.Thread(target=count, daemon=True)
        counting.start()
        for _ in range(3):
            eventually("the counter advances", lambda n=done[0]: done[0] >= n + 100 or errors)
            victim = cluster.leader()
            victim.kill()
            eventually("writes succeed again", lambda n=done[0]: done[0] > n + 10 or errors)
            victim.start()
            cluster.wait_ready()
        enough.set()
        counting.join(TIMEOUT)
        self.assertEqual((counting.is_alive(), errors), (False, []))
        self.assertEqual(cluster.ok("kv", "get", "counter")["value"], str(done[0]))


class Credits(Case):
    """A connection may have 256 requests outstanding. A request's credit is returned no later than its deadline."""

    def all_at_once(self, session, command, timeout_ms):
        """Sends `command` 256 times concurrently and counts the outcomes."""
        pending = [session.send(command, timeout_ms=timeout_ms) for _ in range(256)]
        answers = [response_queue.get(timeout=TIMEOUT) for response_queue in pending]
        return Counter(a.get("error", {}).get("code", a["op"]) for a in answers)

    @full
    def test_a_connection_keeps_its_credits_when_the_leader_hangs_past_the_deadlines(self):
        cluster = self.cluster(3)
        leader = cluster.leader()
        with Session(cluster.followers()[:1]) as session:
            self.assertEqual(self.all_at_once(session, "kv put k v", 20_000), {"ok": 256})
            leader.suspend()
            self.all_at_once(session, "kv put k v", 100)
            end = time.monotonic() + 3  # regression check: responses more than a second late must still return credit
            while time.monotonic() < end:
                session.ask("kv put k v", timeout_ms=500)
            leader.resume()
            eventually("writes succeed again", lambda: session.ask("kv put k v")["op"] == "ok")
            self.assertEqual(self.all_at_once(session, "kv put k v", 20_000), {"ok": 256})

    def test_puts_that_timed_out_do_not_block_stale_reads(self):
        cluster = self.cluster(3)
        leader, others = cluster.leader(), cluster.followers()
        with Session([leader]) as session:
            session.ask("kv put k v")
            for node in others:
                node.suspend()
            for _ in range(3):
                codes = self.all_at_once(session, "kv put k v", 300)
                self.assertLessEqual(set(codes), {"timeout", "no_leader", "overloaded"})
            eventually("a stale read succeeds", lambda: session.ask("kv get k --stale")["op"] == "ok")
            self.assertEqual(self.all_at_once(session, "kv get k --stale", 20_000), {"ok": 256})
            for node in others:
                node.resume()
            eventually("writes succeed again", lambda: session.ask("kv put k v")["op"] == "ok")
            self.assertEqual(self.all_at_once(session, "kv put k v", 20_000), {"ok": 256})


class HungNodes(Case):
    def test_a_client_with_several_addresses_leaves_a_node_that_hangs(self):
        cluster = self.cluster(3)
        hung, other = cluster.followers()
        with Session([hung, other, cluster.leader()]) as session:
            session.ask("kv put k v")
            self.assertEqual(session.ask("kv list --stale")["node"], hung.number)
            hung.suspend()
            late = session.send("cluster digest", timeout_ms=20_000)
            self.assertEqual(session.ask("kv list --stale", timeout_ms=500)["op"], "info")
            for i in range(20):
                self.assertEqual(session.ask(f"kv put k {i}", timeout_ms=20_000)["op"], "ok")
                self.assertEqual(session.ask("kv list --stale")["node"], other.number)
            hung.resume()
            self.assertEqual(late.get(timeout=TIMEOUT)["node"], hung.number,
                             "the pending request must stay with the hung node")
            self.assertEqual(session.ask("kv list --stale")["node"], other.number)

    def test_plain_writes_keep_their_order_when_a_hung_leader_resumes(self):
        cluster = self.cluster(3)
        hung, (asked, other) = cluster.leader(), cluster.followers()
        with subprocess.Popen(
            [BIN, "ctl", "--connect", asked.address, "--jsonl"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=environment(),
        ) as lines:

            def put(value):
                lines.stdin.write(f"kv put ord {value}\n")
                lines.stdin.flush()

            put("before")
            self.assertEqual(json.loads(lines.stdout.readline())["op"], "ok")
            hung.suspend()
            put("first")
            others = {asked.number, other.number}
            eventually(
                "another node is the leader",
                lambda: asked.ctl("cluster", "status", "--stale")[1]["result"]["leader"] in others,
            )
            put("second")
            hung.resume()
            answers = [json.loads(line) for line in lines.communicate(timeout=TIMEOUT)[0].splitlines()]
        self.assertEqual([a["op"] for a in answers][1:], ["ok"], answers)
        self.assertEqual(cluster.ok("kv", "get", "ord")["value"], "second", answers)

    def test_a_hung_leader_does_not_block_a_client_with_other_addresses(self):
        cluster = self.cluster(3)
        hung = cluster.leader()
        # The client's own timeout is longer than the test waits.
        with Session([hung, *cluster.followers()], timeout=10 * TIMEOUT) as session:
            session.ask("kv put k v")
            hung.suspend()
            write, read = session.send("kv put k w"), session.send("kv get k")
            self.assertEqual(write.get(timeout=TIMEOUT)["error"]["code"], "leadership_lost")
            self.assertEqual(read.get(timeout=TIMEOUT)["op"], "ok")
            self.assertEqual(session.ask("kv put k x")["op"], "ok")
            hung.resume()

    def test_with_one_address_a_client_waits_for_the_node_that_hangs(self):
        cluster = self.cluster(1)
        with Session(cluster) as session:
            session.ask("kv put k v")
            cluster[0].suspend()
            for _ in range(2):
                self.assertEqual(session.ask("kv get k", timeout_ms=200)["op"], "info")
            cluster[0].resume()
            self.assertEqual(session.ask("kv get k")["op"], "ok")


class Status(Case):
    def test_stale_reads_work_without_a_quorum_and_report_their_index(self):
        cluster = self.cluster(3)
        version = cluster.ok("kv", "put", "k", "old")["version"]
        last = cluster.followers()[0]
        eventually("the follower has applied the write", lambda: last.ctl("kv", "get", "k", "--stale")[0] == 0)
        for node in cluster:
            if node is not last:
                node.suspend()
        code, answer = last.ctl("kv", "get", "k", "--stale")
        self.assertEqual((code, answer["result"]["value"], answer["node"]), (0, "old", last.number))
        self.assertGreaterEqual(answer["index"], version)
        for words in (["kv", "list"], ["vm", "list"], ["node", "list"], ["cluster", "status"]):
            self.assertEqual(last.ctl(*words, "--stale")[0], 0, words)
        self.assertNotEqual(last.ctl("kv", "get", "k", timeout=1)[0], 0)

    def test_the_status_page_is_correct_while_the_process_is_stopped(self):
        cluster = self.steady_cluster(3)
        for i in range(5):
            cluster.ok("kv", "put", f"k{i}", "v")
        cluster.ok("vm", "create", "web", "--memory", "16M", "--command", "sleep 1000")
        cluster.ok("wait", "vm", "web", "--for=running")
        cluster.digests()
        status = cluster.ok("cluster", "status")
        for node in cluster:
            with StatusPage(node) as page:
                eventually("the file has caught up", lambda: page.read().applied >= status["applied_index"])
        for node in cluster:  # stop all first, or the running nodes would notice that the leader is silent
            node.process.send_signal(signal.SIGSTOP)
        for node in cluster:
            node.suspend()
        for node in cluster:
            with StatusPage(node) as page:
                self.assertEqual(
                    (page.node, page.pid, page.start_ticks),
                    (node.number, node.pid, start_ticks(node.pid)),
                )
                self.assertEqual(page.cluster, status["cluster_id"])
                leads = node.number == status["leader"]
                self.assertEqual(page.flags, (int(leads), 1, status["leader"], status["term"], 3))
                status_values = page.read()
                self.assertEqual(
                    (status_values.term, status_values.leader, status_values.role, status_values.cluster_size),
                    (status["term"], status["leader"], "leader" if leads else "follower", 3),
                )
                self.assertEqual((status_values.keys, status_values.initialized), (5, 1))
                self.assertEqual(status_values.vms_by_phase[3], 1, "one VM is running")
                self.assertGreaterEqual(status_values.commit, status_values.applied)
                self.assertGreaterEqual(status_values.applied, status["applied_index"])
                self.assertGreaterEqual(status_values.last, status_values.commit)
            code, out, _ = run("status", str(node.data), "--json")
            shown = json.loads(out)
            self.assertEqual((code, shown["pid"], shown["is_leader"], shown["leader"]),
                             (0, node.pid, leads, status["leader"]))
        leader = cluster.node(status["leader"])
        leader.kill()
        code, out, _ = run("status", str(leader.data))
        self.assertEqual(code, 5)
        self.assertRegex(out, r"running:? +false\nis_leader:? +false\n")
        self.assertIn("No such file", run("status", str(self.directory / "nowhere"))[2])

    def test_the_status_page_is_never_torn_and_survives_a_restart(self):
        cluster = self.cluster(1)
        node = cluster[0]
        with StatusPage(node) as page, Session([node]) as session:
            pending = [session.send(["kv", "put", f"k{i}", "v"]) for i in range(200)]
            seen = []

            def read():
                # The reader gives up after milliseconds, but the node may be descheduled in a write for longer.
                with contextlib.suppress(AssertionError):
                    return page.read()

            while not seen or seen[-1].keys < 200:
                status_values = eventually("the node finishes writing the page", read)
                self.assertLessEqual(status_values.applied, status_values.commit)
                self.assertLessEqual(status_values.commit, status_values.last)
                seen.append(status_values)
            for name in ("term", "commit", "applied", "keys"):
                values = [getattr(f, name) for f in seen]
                self.assertEqual(values, sorted(values), f"{name} decreased")
            self.assertTrue(all(b.get(timeout=TIMEOUT)["op"] == "ok" for b in pending))
            old = page.pid
            node.kill()
            self.assertEqual(page.pid, old)
            self.assertIsNone(start_ticks(old))
            node.start()
            eventually(
                "the same mapping shows the new process",
                lambda: page.pid == node.pid and page.read().keys == 200,
            )

    def test_readyz_is_200_on_a_ready_node_and_otherwise_gives_reasons(self):
        cluster = self.cluster(3)
        for node in cluster:
            self.assertEqual(fetch(node.metrics, "/livez")[0], 200)
            status, body = fetch(node.metrics, "/readyz")
            self.assertEqual((status, json.loads(body)), (200, {"ready": True, "reasons": []}))
        self.assertEqual(fetch(cluster[0].metrics, "/nothing")[0], 404)
        last, *others = cluster
        for node in others:
            node.suspend()
        eventually("the node is not ready", lambda: fetch(last.metrics, "/readyz")[0] == 503)
        answer = json.loads(fetch(last.metrics, "/readyz")[1])
        self.assertIs(answer["ready"], False)
        self.assertTrue(any("leader" in reason for reason in answer["reasons"]), answer)
        self.assertEqual(fetch(last.metrics, "/livez")[0], 200)
        for node in others:
            node.resume()
        cluster.wait_ready()

    def test_a_node_that_waits_for_its_cluster_is_live_and_not_ready(self):
        cluster = self.cluster(2)
        for node in cluster:
            node.kill()
        cluster[1].start()
        self.assertEqual(fetch(cluster[1].metrics, "/livez")[0], 200)
        self.assertEqual(fetch(cluster[1].metrics, "/readyz")[0], 503)


if __name__ == "__main__":
    main()
