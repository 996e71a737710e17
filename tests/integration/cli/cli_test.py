"""Tests ctl, JSON lines, scripts and the node's flags against a real node.

Needs BLIXARD_BIN. Time limits are generous: nothing here measures speed.
"""
import base64
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

from node import BIN, TIMEOUT, Node, run

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from ports import free_port  # noqa: E402
from suite import main  # noqa: E402


def wait_until_unread(address):
    """Waits until a connection to `address` holds bytes that the stopped node has not read."""
    port = int(address.rsplit(":", 1)[1])
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with open("/proc/net/tcp", encoding="ascii") as table:
            for row in list(table)[1:]:
                columns = row.split()
                local, queues = columns[1], columns[4]
                if int(local.split(":")[1], 16) == port and int(queues.split(":")[1], 16) > 0 \
                        and columns[3] == "01":
                    return
    raise AssertionError("the request never reached the node's socket")


class WithNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = Node()
        cls.connect = ["--connect", cls.node.address]

    @classmethod
    def tearDownClass(cls):
        assert cls.node.stop() == 0, "the node did not stop cleanly"

    def ctl(self, *words, **more):
        return run("ctl", *self.connect, *words, **more)

    def json(self, *words):
        code, out, _ = self.ctl("-o", "json", *words)
        self.assertEqual(out.count("\n"), 1, out)
        return code, json.loads(out)

    def lines(self, text, *flags):
        code, out, err = self.ctl("--jsonl", *flags, stdin=text)
        self.assertEqual(code, 0, err)
        return [json.loads(line) for line in out.splitlines()]


class Ctl(WithNode):
    def test_hotpaths_is_a_top_level_command(self):
        code, out, err = run("hotpaths", *self.connect, "-o", "json")
        self.assertEqual(code, 0, err)
        self.assertIn("hotpaths", json.loads(out)["result"])
        self.assertIn("AREA", run("hotpaths", *self.connect)[1])
        self.assertIn("what frequent operations cost", run("hotpaths", "--help")[1])
        self.assertIn("hotpaths", run("help")[1])
        self.assertEqual(run("hotpaths", *self.connect, "now")[0], 2)

    def test_a_command_needs_no_ctl_in_front(self):
        for words in (["vm", "list"], ["node", "list"], ["kv", "list", "none/"]):
            code, out, err = run(*words, env={"BLIXARD_CONNECT": self.node.address})
            self.assertEqual((code, err), (0, ""), words)
            self.assertTrue(out, words)
        code, out, err = run("metrics", *self.connect)
        self.assertEqual((code, err), (0, ""))
        self.assertIn("blixard_raft_term", out)
        code, out, err = run("help", "vm", "create")
        self.assertEqual((code, out, err), run("ctl", "help", "vm", "create"))
        self.assertIn("--memory", out)

    def test_a_mistyped_verb_is_explained_without_ctl_in_front_too(self):
        for words, message in ((["vm", "lsit"], "did you mean vm list?"),
                               (["node", "lsit"], "did you mean node list?"),
                               (["vm"], "vm needs a verb"), (["mv", "list"], "did you mean vm?")):
            code, out, err = run(*words)
            self.assertEqual((code, out), (2, ""), words)
            self.assertIn(message, err)
        self.assertIn("--data-dir", run("node", "--help")[1], "the help must list the node's flags")
        self.assertIn("vm explain", run("vm", "--help")[1])
        self.assertIn("--sort BY", run("vm", "list", "--help")[1])

    def test_a_name_that_is_not_utf8_is_a_usage_error(self):
        for words in (["cluster", "remove"], ["node", "show"], ["metrics"], ["vm", "show"]):
            done = subprocess.run([BIN, "ctl", *self.connect, *words, b"\xff"], timeout=TIMEOUT,
                                  capture_output=True)
            self.assertEqual(done.returncode, 2, (words, done.stderr))

    def test_a_list_continues_after_a_key_that_is_not_utf8(self):
        for key in (b"bytes/a\xff", b"bytes/b\xfe"):
            subprocess.run([BIN, "ctl", *self.connect, "kv", "put", key, "v"], check=True,
                           timeout=TIMEOUT, capture_output=True)
        first = self.json("kv", "list", "bytes/", "--limit", "1")[1]["result"]
        after = base64.b64decode(first["next_base64"])
        self.assertEqual(after, b"bytes/a\xff")
        rest = subprocess.run([BIN, "ctl", *self.connect, "-o", "json", "kv", "list", "bytes/",
                               "--after", after], timeout=TIMEOUT, capture_output=True, check=True)
        items = json.loads(rest.stdout)["result"]["items"]
        self.assertEqual([base64.b64decode(i["key_base64"]) for i in items], [b"bytes/b\xfe"])

    def test_logs_report_when_they_are_truncated(self):
        self.ctl("vm", "create", "chatty", "--memory", "16M", "--command",
                 "sh -c 'seq -f %050.0f 60000; echo done; sleep 600'")
        self.assertEqual(self.ctl("wait", "vm", "chatty")[0], 0)
        deadline = time.monotonic() + TIMEOUT
        while self.ctl("vm", "logs", "chatty", "-n", "1")[1] != "done\n":
            self.assertLess(time.monotonic(), deadline)
        logs = self.json("vm", "logs", "chatty", "-n", "100000")[1]["result"]
        self.assertTrue(logs["truncated"])
        self.assertLess(len(logs["lines"]), 60000)
        _, out, err = self.ctl("vm", "logs", "chatty", "-n", "100000")
        self.assertIn(f"only the last {out.count(chr(10))} lines", err)
        _, out, err = self.ctl("vm", "logs", "chatty", "-n", "1000")
        self.assertEqual((out.count("\n"), err), (1000, ""))
        self.ctl("vm", "delete", "chatty", "--force")

    def test_kv_answers_have_their_documented_shapes(self):
        code, put = self.json("kv", "put", "shape", "v 1")
        self.assertEqual((code, put["op"], put["node"]), (0, "ok", 1))
        self.assertGreater(put["index"], 0)
        self.assertGreater(put["term"], 0)
        version = put["result"]["version"]
        code, got = self.json("kv", "get", "shape")
        self.assertEqual(got["result"], {"key": "shape", "value": "v 1", "version": version})
        self.assertGreaterEqual(got["index"], put["index"])
        self.assertEqual(self.json("kv", "cas", "shape", "v 1", "v2")[1]["op"], "ok")
        code, lost = self.json("kv", "cas", "shape", "v 1", "v3")
        self.assertEqual((code, lost["op"], lost["error"]["code"]), (6, "fail", "conflict"))
        self.assertIn("index", lost)
        self.assertEqual(self.json("kv", "put", "shape", "x", "--if-version", "0")[0], 6)
        code, items = self.json("kv", "list", "sha")
        self.assertEqual([i["key"] for i in items["result"]["items"]], ["shape"])
        self.assertEqual(self.json("kv", "delete", "shape")[1]["result"], {})
        code, gone = self.json("kv", "get", "shape")
        self.assertEqual((code, gone["error"]["code"]), (3, "not_found"))
        self.assertIn("index", gone)

    def test_text_is_for_people_and_errors_go_to_stderr(self):
        self.ctl("kv", "put", "text", "the value")
        self.assertEqual(self.ctl("kv", "get", "text")[:2], (0, "the value\n"))
        code, out, err = self.ctl("kv", "get", "no such key")
        self.assertEqual((code, out), (3, ""))
        self.assertIn("not_found", err)
        self.assertNotIn("\x1b", err)

    def test_cluster_and_node_reads(self):
        _, status = self.json("cluster", "status")
        result = status["result"]
        self.assertEqual(result["leader"], 1)
        for key in ("cluster_id", "term", "commit_index", "applied_index"):
            self.assertIn(key, result)
        self.assertEqual({"id", "address", "role", "state", "match_index", "version"}
                         - result["nodes"][0].keys(), set())
        self.assertEqual(result["nodes"][0]["role"], "leader")
        self.assertIn("leader", self.ctl("cluster", "status")[1])
        digest = self.json("cluster", "digest")[1]["result"]
        again = self.json("cluster", "digest", "--at", str(digest["index"]))[1]["result"]
        self.assertTrue(digest["digest"])
        self.assertGreaterEqual(again["index"], digest["index"])
        self.assertIn("blixard", self.ctl("metrics", "raft")[1])
        self.assertIn(self.node.directory, self.ctl("cluster", "snapshot")[1],
                      "the output must name the snapshot's path")
        self.assertIn("caches", self.json("cache", "stats")[1]["result"])

    def test_a_vm_from_create_to_delete(self):
        code, created = self.json("vm", "create", "sleeper", "--memory", "16M", "--command", "sleep 600")
        self.assertEqual(code, 0, created)
        self.assertEqual(created["result"]["name"], "sleeper")
        code, running = self.json("wait", "vm", "sleeper", "--for=running", "--timeout", "60")
        self.assertEqual(code, 0, running)
        self.assertEqual(running["result"]["phase"], "running")
        self.assertEqual(running["result"]["node"], 1)
        self.assertGreater(running["result"]["pid"], 0)
        self.assertEqual(self.ctl("vm", "create", "sleeper")[0], 6)
        self.assertIn("sleeper", self.ctl("vm", "list")[1])
        explained = self.json("vm", "explain", "sleeper")[1]["result"]
        self.assertEqual(explained["name"], "sleeper")
        self.assertEqual(self.ctl("vm", "stop", "sleeper")[0], 0)
        self.assertEqual(self.ctl("wait", "vm", "sleeper", "--for=stopped")[0], 0)
        self.assertEqual(self.ctl("vm", "delete", "sleeper")[0], 0)
        self.assertEqual(self.ctl("wait", "vm", "sleeper", "--for=deleted")[0], 0)
        self.assertEqual(self.ctl("vm", "show", "sleeper")[0], 3)

    def test_several_vms_by_name_and_by_label(self):
        for name in ("many-a", "many-b", "other"):
            tier = "many" if name.startswith("many") else "other"
            self.assertEqual(self.ctl("vm", "create", name, "--stopped", "--command", "sleep 600",
                                      "--memory", "16M", "--label", f"tier={tier}")[0], 0)
        listed = self.json("vm", "list", "--label", "tier=many")[1]["result"]
        self.assertEqual([v["name"] for v in listed["vms"]], ["many-a", "many-b"])
        self.assertEqual((listed["truncated"], listed["next"]), (False, ""))
        first = self.json("vm", "list", "--limit", "1")[1]["result"]
        self.assertEqual((len(first["vms"]), first["truncated"]), (1, True))
        rest = self.json("vm", "list", "--after", first["next"])[1]["result"]
        self.assertNotIn(first["vms"][0]["name"], [v["name"] for v in rest["vms"]])
        code, out, err = self.ctl("vm", "stop", "many-a", "nobody", "many-b")
        self.assertEqual(code, 3)
        self.assertIn("many-b: stopped", out)
        self.assertIn("error: nobody: ", err)
        code, gone = self.json("vm", "delete", "--label", "tier=many")
        self.assertEqual(code, 0, gone)
        self.assertEqual([v["name"] for v in gone["result"]["vms"]], ["many-a", "many-b"])
        self.assertEqual(self.ctl("wait", "vm", "many-b", "--for=deleted")[0], 0)
        self.assertEqual(self.ctl("vm", "show", "other")[0], 0, "a VM with another label must remain")
        self.assertEqual(self.ctl("vm", "delete", "other")[0], 0)

    def test_following_logs_prints_every_line_even_if_all_are_identical(self):
        self.ctl("vm", "create", "beat", "--memory", "16M", "--command",
                 "sh -c 'for i in $(seq 30); do echo alive; sleep 0.02; done; sleep 600'")
        self.assertEqual(self.ctl("wait", "vm", "beat")[0], 0)
        with subprocess.Popen([BIN, "ctl", *self.connect, "vm", "logs", "beat", "-n", "2",
                               "--follow"], stdout=subprocess.PIPE, text=True) as follow:
            self.assertTrue(follow.stdout.readline())  # a client that starts later would skip all but two lines
            self.ctl("vm", "restart", "beat")  # prints 30 more lines
            alive = 0
            while alive < 30:  # if they never arrive, the test's time limit ends the loop
                alive += follow.stdout.readline() == "alive\n"
            follow.kill()
        self.ctl("vm", "delete", "beat", "--force")

    def test_non_ascii_text_is_preserved_in_every_locale(self):
        for locale in ("C", "de_XX.UTF-8"):
            run("ctl", *self.connect, "kv", "put", "name", "Müller", env={"LC_ALL": locale})
            self.assertEqual(self.ctl("kv", "get", "name")[1], "Müller\n", locale)

    def test_the_client_waits_its_full_timeout_for_a_paused_node(self):
        self.node.pause()
        try:
            with subprocess.Popen([BIN, "ctl", *self.connect, "--timeout", "60", "kv", "put",
                                   "late", "1"], stdout=subprocess.PIPE, text=True) as put:
                with self.assertRaises(subprocess.TimeoutExpired):
                    put.wait(2)  # regression check: the client must not give up after one second
                self.node.resume()
                self.assertEqual(put.wait(TIMEOUT), 0)
        finally:
            self.node.resume()

    def test_not_found_carries_the_log_index(self):
        for words in (["vm", "show"], ["vm", "logs"], ["vm", "explain"], ["vm", "stop"],
                      ["node", "show"], ["node", "cordon"], ["kv", "get"], ["kv", "delete"]):
            code, answer = self.json(*words, "77")
            self.assertEqual((code, answer["error"]["code"]), (3, "not_found"), words)
            self.assertGreater(answer["index"], 0, words)
            self.assertGreater(answer["term"], 0, words)
            if words[0] != "kv":
                self.assertEqual(answer["error"]["hint"], f"see `{words[0]} list`", words)

    def test_an_unplaceable_vm_is_rejected_with_the_reason(self):
        code, out = self.json("vm", "create", "giant", "--memory", "32T", "--command", "true")
        self.assertEqual((code, out["op"], out["error"]["code"]), (8, "fail", "unplaceable"), out)
        _, _, err = self.ctl("vm", "create", "giant", "--memory", "32T", "--command", "true")
        self.assertRegex(err, r"node 1: .*memory")

    def test_a_usage_error_is_json_if_json_output_was_requested(self):
        for words in (["-o", "json", "kv", "gte"], ["kv", "gte", "-o", "json"]):
            code, out, err = self.ctl(*words)
            self.assertEqual((code, err), (2, ""), words)
            self.assertEqual(json.loads(out)["error"]["hint"], "did you mean kv get?")
        code, out, err = self.ctl("-o", "json", "quit")
        self.assertEqual((code, err, json.loads(out)["op"]), (2, "", "fail"))

    def test_errors_in_client_flags_are_explained(self):
        for words, message in ((["--timeout", "1", "--timeout", "2", "vm", "list"],
                                "--timeout is given twice"),
                               (["--timeout"], "--timeout needs a value"),
                               (["--connect", "", "vm", "list"], "--connect"),
                               (["-x"], "unknown flag -x")):
            code, out, err = run("ctl", *words)
            self.assertEqual((code, out), (2, ""), words)
            self.assertIn(message, err)
        self.assertIn('unexpected argument "extra"', run("repl", "extra")[2])
        self.assertEqual(run("wal", "dump", "--help")[0], 0)

    def test_usage_errors_exit_2_and_name_the_nearest_word(self):
        for words, hint in ((["kv", "gte", "x"], "kv get"), (["vm", "list", "--stael"], "--stale"),
                            (["--timeot", "1", "vm", "list"], "--timeout")):
            code, out, err = self.ctl(*words)
            self.assertEqual((code, out), (2, ""), words)
            self.assertIn("did you mean " + hint, err)
        self.assertEqual(self.ctl("vm", "create", "Bad_Name")[0], 2)
        self.assertEqual(self.ctl("vm", "create", "x", "--memory", "12X")[0], 2)
        self.assertEqual(self.ctl()[0], 2)
        self.assertEqual(self.ctl("-o", "yaml", "vm", "list")[0], 2)
        code, out = self.json("kv", "gte", "x")
        self.assertEqual((code, out["op"], out["error"]["code"]), (2, "fail", "invalid_argument"))

    def test_the_next_address_is_used_when_a_node_is_gone(self):
        gone = f"127.0.0.1:{free_port()}"
        self.assertEqual(run("ctl", "--connect", gone, "kv", "list")[0], 5)
        code, out, _ = run("ctl", "--connect", gone, "-o", "json", "kv", "list")
        self.assertEqual(json.loads(out)["op"], "fail")
        self.assertEqual(run("ctl", "--connect", f"{gone},{self.node.address}", "kv", "list")[0], 0)
        self.assertEqual(run("ctl", "kv", "list", env={"BLIXARD_CONNECT": self.node.address})[0], 0)

    def test_a_value_of_one_mebibyte_is_accepted_and_one_byte_more_is_rejected(self):
        value = "v" * (1 << 20)
        request = json.dumps({"id": 1, "cmd": ["kv", "put", "large", value]})
        read = json.dumps({"id": 2, "cmd": ["kv", "get", "large"]})
        self.assertEqual(self.lines(request + "\n")[0]["op"], "ok")
        self.assertEqual(self.lines(read + "\n")[0]["result"]["value"], value)
        more = json.dumps({"id": 3, "cmd": ["kv", "put", "large", value + "v"]})
        self.assertEqual(self.lines(more + "\n")[0]["error"]["code"], "too_large")

    def test_the_hints_of_network_delete_remove_the_rules_that_are_in_the_way(self):
        self.assertEqual(self.ctl("network", "create", "dmz", "--subnet", "10.91.0.0/24")[0], 0)
        for rule in ("dmz-a", "dmz-b"):
            code, out, _ = self.ctl("rule", "create", rule, "--network", "dmz", "--from-tenant", "crm")
            self.assertEqual(code, 0)
            self.assertIn(f"warning: rule {rule}: no VM matches its destination yet", out)
        for _ in range(2):
            hint = self.json("network", "delete", "dmz")[1]["error"]["hint"]
            self.assertEqual(self.ctl(*hint.split("`")[1].split())[0], 0, hint)
        self.assertEqual(self.ctl("network", "delete", "dmz")[0], 0)


class JsonLines(WithNode):
    def test_plain_lines_are_answered_in_order_and_see_each_other(self):
        out = self.lines("kv put a 1\nkv get a\nkv cas a 1 2\nkv get a\nkv delete a\nkv get a\n")
        self.assertEqual([o["op"] for o in out], ["ok"] * 5 + ["fail"])
        self.assertEqual([out[1]["result"]["value"], out[3]["result"]["value"]], ["1", "2"])
        indexes = [o["index"] for o in out]
        self.assertEqual(indexes, sorted(indexes))

    def test_a_thousand_json_lines_are_each_answered_once(self):
        text = "".join(json.dumps({"id": i, "cmd": f"kv put many/{i % 50} {i}"}) + "\n"
                       for i in range(1000))
        out = self.lines(text)
        self.assertEqual(sorted(o["id"] for o in out), list(range(1000)))
        self.assertEqual({o["op"] for o in out}, {"ok"})
        self.assertEqual(len({o["result"]["version"] for o in out}), 1000, "two writes share a version")

    def test_a_repeated_operation_gets_its_first_answer(self):
        line = json.dumps({"id": 1, "cmd": "kv put once x --if-version 0", "client": "c1", "seq": 1})
        first, second = self.lines(line + "\n")[0], self.lines(line + "\n")[0]
        self.assertEqual(first["op"], "ok")
        self.assertEqual(second["op"], "ok", "the repeated command ran again")
        self.assertEqual(second["result"], first["result"])

    def test_bad_lines_are_answered_too(self):
        out = self.lines('\nbogus\n{"id":5}\n{"id":6,"cmd":"kv get \'x"}\nkv get never-put')
        self.assertEqual(len(out), 5)
        self.assertEqual({o["op"] for o in out}, {"fail"})
        self.assertEqual(out[-1]["error"]["code"], "not_found", "the last line needs no newline")

    def test_with_strict_the_exit_code_reports_a_failure(self):
        text = "kv put strict 1\nkv get not-there\nkv gte x\n"
        self.assertEqual(self.ctl("--jsonl", stdin=text)[0], 0)
        self.assertEqual(self.ctl("--jsonl", "--strict", stdin=text)[0], 3)
        self.assertEqual(self.ctl("--jsonl", "--strict", stdin="kv put strict 2")[0], 0)

    def test_pipelined_plain_writes_stay_in_order(self):
        text = "".join(f"kv put ahead/{i % 7} {i}\n" for i in range(2000)) + "kv list ahead/\n"
        out = self.lines(text)
        self.assertEqual([o["op"] for o in out], ["ok"] * 2001)
        indexes = [o["index"] for o in out[:-1]]
        self.assertEqual(indexes, sorted(indexes))
        values = {i["key"]: i["value"] for i in out[-1]["result"]["items"]}
        self.assertEqual(values, {f"ahead/{i % 7}": str(i) for i in range(1993, 2000)})

    def test_an_answer_comes_while_input_stays_open(self):
        with subprocess.Popen([BIN, "ctl", *self.connect, "--jsonl"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True, bufsize=1) as p:
            for i in range(3):
                p.stdin.write(f"kv put open {i}\n")
                self.assertEqual(json.loads(p.stdout.readline())["op"], "ok")
            p.stdin.close()
            self.assertEqual(p.wait(TIMEOUT), 0)

    def test_requests_to_a_hung_node_time_out_with_an_unknown_outcome(self):
        """Only the timeout of each request can end the wait."""
        with subprocess.Popen([BIN, "ctl", *self.connect, "--timeout", "1d", "--jsonl"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True, bufsize=1) as p:
            p.stdin.write("kv put warm 1\n")
            p.stdout.readline()
            self.node.pause()
            try:
                for i in range(10):
                    p.stdin.write(json.dumps({"id": i, "cmd": "kv put hang 1", "timeout_ms": 300}) + "\n")
                out = [json.loads(p.stdout.readline()) for _ in range(10)]
            finally:
                self.node.resume()
            self.assertEqual({(o["op"], o["error"]["code"]) for o in out}, {("info", "timeout")})
            self.assertEqual(sorted(o["id"] for o in out), list(range(10)))
            p.stdin.close()
            self.assertEqual(p.wait(TIMEOUT), 0)


class LostNode(unittest.TestCase):
    def test_a_node_that_dies_during_a_request_leaves_the_outcome_unknown(self):
        node = Node()
        try:
            with subprocess.Popen([BIN, "ctl", "--connect", node.address, "--jsonl"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                  bufsize=1) as p:
                p.stdin.write("kv put a 1\n")
                p.stdout.readline()
                node.pause()
                p.stdin.write("kv put a 2\n")
                wait_until_unread(node.address)
                node.process.kill()
                lost = json.loads(p.stdout.readline())
                self.assertEqual((lost["op"], lost["error"]["code"]), ("info", "connection_lost"))
                p.stdin.write("kv put a 3\n")
                self.assertEqual(json.loads(p.stdout.readline())["error"]["code"], "unavailable")
                p.stdin.close()
                self.assertEqual(p.wait(TIMEOUT), 0)
        finally:
            node.stop()


class Streams(WithNode):
    """Standard streams that are closed or full."""

    def with_closed(self, fd, *words):
        return subprocess.run([BIN, *words], preexec_fn=lambda: os.close(fd), timeout=TIMEOUT,
                              stdout=None if fd == 1 else subprocess.PIPE,
                              stderr=subprocess.PIPE, stdin=None, text=True)

    def test_closed_input_is_the_end_of_input(self):
        done = self.with_closed(0, "repl", *self.connect)
        self.assertEqual((done.returncode, done.stdout, done.stderr), (0, "", ""))
        self.assertEqual(self.with_closed(0, "ctl", *self.connect, "--jsonl").returncode, 0)

    def test_a_response_that_cannot_be_written_is_a_failure(self):
        put = ["kv", "put", "lost", "answer"]
        with open("/dev/full", "w", encoding="ascii") as full:
            for code, words in ((7, ["ctl", *self.connect, *put]), (7, ["repl", *self.connect]),
                                (7, ["ctl", *self.connect, "--jsonl"]), (1, ["--help"]),
                                (1, ["wal", "verify", os.path.join(self.node.directory, "data")])):
                done = subprocess.run([BIN, *words], input=" ".join(put) + "\n", stdout=full,
                                      text=True, stderr=subprocess.PIPE, timeout=TIMEOUT)
                self.assertEqual(done.returncode, code, words)
                self.assertIn("No space left on device", done.stderr, words)
        done = self.with_closed(1, "ctl", *self.connect, *put)
        self.assertEqual(done.returncode, 7)
        self.assertIn("standard output cannot be written", done.stderr)

    def test_closed_standard_streams_of_a_node_are_reopened_on_dev_null(self):
        node = Node(closed=(0, 2))
        try:
            for fd in (0, 2):
                self.assertEqual(os.readlink(f"/proc/{node.process.pid}/fd/{fd}"), "/dev/null")
        finally:
            self.assertEqual(node.stop(), 0)


class Script(WithNode):
    def repl(self, text):
        return run("repl", *self.connect, stdin=text)

    def test_a_script_stops_at_the_first_error_with_its_code(self):
        code, out, err = self.repl("kv put s 1\nkv get s\nkv get not-there\nkv put s 2\n")
        self.assertEqual(code, 3)
        self.assertTrue(out.endswith("\n1\n"), out)
        self.assertIn("not_found", err)
        self.assertEqual(self.repl("kv get s\n")[1], "1\n", "a line after the error was run")

    def test_no_prompt_and_no_escape_sequences_without_a_terminal(self):
        code, out, err = self.repl("help\nkv list\nquit\nnever run\n")
        self.assertEqual((code, err), (0, ""))
        self.assertNotIn("\x1b", out)
        self.assertNotIn("blixard n1", out)

    def test_scripts_may_have_a_bom_and_crlf_but_not_utf16(self):
        code, out, err = self.repl("\ufeffkv put saved 1\r\nkv get saved")
        self.assertEqual((code, err), (0, ""))
        self.assertTrue(out.endswith("\n1\n"), out)
        done = subprocess.run([BIN, "repl", *self.connect], input="kv get saved\n".encode("utf-16"),
                              capture_output=True, timeout=TIMEOUT)
        self.assertEqual(done.returncode, 2)
        self.assertIn(b"save it as UTF-8", done.stderr)
        self.assertIn(b"line 1 of the input", done.stderr)

    def test_a_script_run_by_node_repl_prints_only_json_on_stdout(self):
        with tempfile.TemporaryDirectory() as d:
            code, out, err = run(
                "node", "--id", "1", "--data-dir", os.path.join(d, "data"), "--bind", "127.0.0.1:0",
                "--metrics", "127.0.0.1:0", "--bootstrap", "--repl",
                stdin="kv put k v\nkv get k\ncluster status -o table\nkv get missing\nkv get k\n")
        lines = [json.loads(line) for line in out.splitlines()]
        self.assertEqual(code, 3, err)
        self.assertEqual(lines[0]["event"], "ready")
        self.assertEqual([line["op"] for line in lines[1:]], ["ok", "ok", "ok", "fail"])
        self.assertEqual(lines[2]["result"]["value"], "v")

    def test_leaving_node_repl_says_that_its_vm_keeps_running(self):
        with tempfile.TemporaryDirectory() as d:
            node = ("node", "--id", "1", "--data-dir", os.path.join(d, "data"), "--bind", "127.0.0.1:0",
                    "--metrics", "127.0.0.1:0", "--bootstrap", "--backend", "process", "--repl")
            left = run(*node, stdin="vm create web --memory 16M --command 'sleep 120' --wait\n")[2]
            stopped = run(*node, stdin="vm stop web --force --wait\n")[2]
        self.assertIn("1 VM keeps running on this host. To stop it,", left)
        self.assertNotIn("running on this host", stopped)

    def test_an_unreachable_node_exits_5(self):
        self.assertEqual(run("repl", "--connect", f"127.0.0.1:{free_port()}", stdin="kv list\n")[0], 5)


class Bench(WithNode):
    def bench(self, *flags, seconds="1"):
        code, out, err = run("bench", "kv", *self.connect, "--seconds", seconds, "-o", "json", *flags)
        self.assertEqual((code, err), (0, ""))
        return json.loads(out)

    def test_closed_and_open_loop_report_what_they_did(self):
        closed = self.bench("--clients", "8", "--reads", "0.5", "--keys", "100")
        for key in ("ops_per_second", "p50_us", "p90_us", "p99_us", "p999_us", "errors"):
            self.assertIn(key, closed)
        self.assertEqual(closed["errors"], 0)
        self.assertGreater(closed["puts"]["operations"], 0)
        self.assertGreater(closed["gets"]["operations"], 0)
        self.assertLessEqual(closed["p50_us"], closed["p99_us"])
        rated = self.bench("--rate", "200", "--stale", "--reads", "1", "--keys", "10")
        self.assertLessEqual(rated["operations"], 201)
        self.assertGreater(rated["operations"], 100)
        self.assertEqual(rated["puts"]["operations"], 0)

    def test_fill_puts_each_key_once_with_sizes_from_the_range(self):
        filled = self.bench("--fill", "--keys", "30", "--clients", "8", "--value-bytes", "20-21", seconds="50")
        self.assertEqual((filled["operations"], filled["errors"], filled["unfinished"]), (30, 0, 0))
        values = [self.json("kv", "get", f"bench/{n}")[1]["result"]["value"] for n in range(30)]
        self.assertEqual(set(map(len, values)), {20, 21})

    def reads_by_kind(self):
        with urllib.request.urlopen(f"http://{self.node.ready['metrics']}/metrics", timeout=10) as answer:
            text = answer.read().decode()
        return {kind: int(float(n)) for kind, n in
                re.findall(r'blixard_raft_reads_total\{kind="(\w+)"\} (\S+)', text)}

    def test_only_linearizable_gets_contact_a_quorum(self):
        for flags, kind, other in ((["--stale"], "stale", "read_index"), ([], "read_index", "stale")):
            before = self.reads_by_kind()
            got = self.bench("--reads", "1", "--keys", "10", *flags)
            after = self.reads_by_kind()
            self.assertEqual(got["stale"], kind == "stale")
            self.assertGreaterEqual(after[kind] - before[kind], got["operations"], kind)
            self.assertLess(after[other] - before[other], got["operations"], kind)

    def test_bad_flags_exit_2(self):
        for flags in (["--reads", "2"], ["--clients", "0"], ["--keyz", "1"], ["--rate", "x"],
                      ["--value-bytes", "2M"], ["--value-bytes", "1-2M"], ["--value-bytes", "9-8"],
                      ["--value-bytes", "8-"], ["--fill", "--reads", "1"], ["--fill", "--rate", "1"]):
            self.assertEqual(run("bench", "kv", *flags)[0], 2, flags)


class NodeFlags(unittest.TestCase):
    def node(self, *flags, env=None):
        with tempfile.TemporaryDirectory() as d:
            return run("node", "--id", "1", "--data-dir", os.path.join(d, "data"), "--bind",
                       "127.0.0.1:0", "--metrics", "127.0.0.1:0", *flags, env=env)

    def test_unknown_flag_and_bad_value_exit_2(self):
        code, out, err = self.node("--bootstrp")
        self.assertEqual((code, out), (2, ""))
        self.assertIn("did you mean --bootstrap?", err)
        code, _, err = self.node("--memory", "12X")
        self.assertEqual(code, 2)
        self.assertIn("--memory", err)

    def test_an_unknown_key_exits_3_and_names_its_line(self):
        with tempfile.NamedTemporaryFile("w", suffix=".toml") as f:
            f.write("vcpus = 1\n\nmemroy = '1G'\n")
            f.flush()
            code, out, err = self.node("--config", f.name)
        self.assertEqual(code, 3)
        self.assertIn(f"{f.name}:3: unknown key memroy", err)
        self.assertIn("did you mean memory?", err)
        event = json.loads(out)
        self.assertEqual((event["event"], event["code"]), ("fatal", 3))

    def test_a_bad_variable_exits_3_and_is_named(self):
        code, _, err = self.node(env={"BLIXARD_VCPUS": "many"})
        self.assertEqual(code, 3)
        self.assertIn("BLIXARD_VCPUS", err)

    def test_an_open_port_without_tls_is_refused(self):
        with tempfile.TemporaryDirectory() as d:
            code, out, err = run("node", "--id", "1", "--data-dir", d, "--bind", "0.0.0.0:0")
        self.assertEqual(code, 3)
        self.assertIn("loopback", err)
        self.assertEqual(json.loads(out)["event"], "fatal")

    def test_a_port_in_use_and_a_directory_in_use_have_distinct_exit_codes(self):
        node = Node()
        try:
            code, out, err = run(
                "node", "--id", "1", "--data-dir", tempfile.mkdtemp(dir=node.directory), "--bind",
                node.address, "--metrics", "127.0.0.1:0", "--bootstrap")
            self.assertEqual((code, json.loads(out)["code"]), (4, 4), err)
            code, out, err = run("node", "--id", "1", "--data-dir",
                                 os.path.join(node.directory, "data"), "--bind", "127.0.0.1:0",
                                 "--metrics", "127.0.0.1:0", "--bootstrap")
            self.assertEqual((code, json.loads(out)["code"]), (5, 5), err)
        finally:
            node.stop()

    def test_a_directory_as_config_file_and_a_non_utf8_path_are_errors(self):
        code, out, err = self.node("--config", "/tmp")
        self.assertEqual((code, json.loads(out)["code"]), (3, 3))
        self.assertIn("/tmp: Is a directory", err)
        code, out, _ = run("node", "--id", "1", "--data-dir", b"/proc/\xff", "--bind", "127.0.0.1:0",
                           "--metrics", "127.0.0.1:0", "--bootstrap")
        event = json.loads(out)
        self.assertEqual((code, event["event"], event["code"]), (12, "fatal", 12))
        self.assertIn("/proc/\ufffd", event["error"])

    def test_a_node_waiting_to_join_stops_on_a_signal(self):
        for number in (signal.SIGTERM, signal.SIGINT):
            with tempfile.TemporaryDirectory() as d, subprocess.Popen(
                    [BIN, "node", "--id", "2", "--data-dir", d, "--bind", "127.0.0.1:0", "--metrics",
                     "127.0.0.1:0", "--join", f"127.0.0.1:{free_port()}"],
                    stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
                for line in waiting.stderr:
                    if "not admitted yet" in line:
                        break
                waiting.send_signal(number)
                # Without the signal, the node would give up after a minute with exit code 3.
                self.assertEqual(waiting.wait(TIMEOUT), 0)
                self.assertEqual(waiting.stdout.read(), "")

    def test_help_and_version(self):
        for words in (["--help"], ["node", "--help"], ["ctl", "--help"], ["repl", "--help"],
                      ["bench", "kv", "--help"], ["wal", "--help"], ["ctl", "help", "vm", "create"]):
            code, out, err = run(*words)
            self.assertEqual((code, err), (0, ""), words)
            self.assertGreater(len(out), 40)
        profile = pathlib.Path(BIN).parents[1].name  # build/PROFILE/apps/blixard
        note = "" if profile == "release" else rf" \({profile} build\)"
        self.assertRegex(run("version")[1], rf"\Ablixard \d+\.\d+\.\d+\+\d{{8}}\.\d{{6}}[.\w]*{note}\n\Z")
        code, _, err = run("ndoe")
        self.assertEqual(code, 2)
        self.assertIn("did you mean node?", err)


if __name__ == "__main__":
    main()
