#!/usr/bin/env python3
"""Tests the HTTP API of a node without TLS: commands, streams, the web UI's files, and invalid requests."""
import hashlib
import json
import os
import pathlib
import re
import socket
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
from api import Api, Console, Events, authorization, connect  # noqa: E402
from harness import (  # noqa: E402
    TIMEOUT, Case, Exited, Node, SharedCluster, environment, eventually, fetch, main, run, without_init)

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl alice"
SMALL = {"memory": "32M", "command": "sleep 1000"}


class OneNode(SharedCluster):
    flags = ("--name", "alpha", "--vcpus", "64", "--memory", "8G")

    def setUp(self):
        super().setUp()
        self.node = self.nodes[0]
        self.api = self.close_later(Api(self.node.url))

    def close_later(self, what):
        self.addCleanup(what.close)
        return what

    def assert_refused(self, got, status, code, message=""):
        self.assertEqual((got.status, got.body["error"]["code"]), (status, code), got.body)
        self.assertIn(message, got.body["error"]["message"] + " " + got.body["error"].get("hint", ""))

    def test_commands_respond_as_on_the_command_line_and_match_openapi(self):
        ok = self.api.ok
        vm = ok("vm/create", name="Full", label=["a=<b>ü\"", "c=d"], env="K=V", node="alpha", wait="running", **SMALL)
        self.assertEqual((vm["name"], vm["phase"], vm["node"], vm["labels"]),
                         ("full", "running", 1, {"a": "<b>ü\"", "c": "d"}))
        self.assertEqual(ok("vm/show", name="full"), self.node.ok("vm", "show", "full"))
        self.assertEqual(ok("vm/set", name="full", vcpus=2, env=["K=W"])["name"], "full")
        self.assertEqual(ok("vm/restart", name="full", wait="running")["restarts"], 1)
        self.assertEqual(ok("vm/pause", name="full", wait="paused")["phase"], "paused")
        ok("vm/resume", name="full")
        ok("wait/vm", name="full")
        ok("vm/create", name="job", memory="32M", command="true", ttl="1h", on_exit="delete")
        self.assertEqual(ok("wait/job", name="job")["exit_code"], 0)
        ok("network/create", name="net", subnet="10.88.0.0/24", dns=["9.9.9.9"])
        ok("network/set", name="net", nat="off")
        ok("rule/create", name="in", to="c=d", port="443")
        ok("service/create", name="full", select="c=d", publish="18080:80")
        ok("disk/create", disk="data", size="16M")
        ok("disk/set", disk="data", size="32M")
        ok("quota/set", tenant="acme", vms=5)
        image = self.directory / "tiny.raw"
        image.write_bytes(bytes(range(256)) * 256)
        sums = f"{hashlib.sha256(image.read_bytes()).hexdigest()}  tiny.raw\n"
        ok("image/add", image="tiny", on_node=str(image), sums=sums)
        ok("vm/create", name="guest", backend="qemu", image="tiny", network="net", stopped=True, ssh_key=[KEY + "\n"])
        ok("disk/attach", disk="data", vm="guest")
        ok("kv/put", key="-k", value="--v")
        ok("kv/cas", key="-k", old="--v", new="a b&c")
        self.assertEqual(ok("kv/get", key="-k")["value"], "a b&c")
        ok("cluster/plan", fail=["alpha"])
        ok("network/show", name="net")
        ok("node/cordon", node="alpha")
        ok("node/uncordon", node=1)
        ok("policy/create", name="full", vm=["guest"], at="02:00", do="snapshot", keep="3d")
        known = {"name": "full", "node": 1, "disk": "data", "image": "tiny", "key": "-k", "tenant": "acme"}
        for path, methods in self.api.description()["paths"].items():
            if "get" not in methods or path in Api.tried or path in ("/v1/event/follow", "/v1/vm/console",
                                                                     "/v1/cluster/backup", "/v1/backup/create",
                                                                     "/v1/backup/get", "/v1/vm/copy", "/v1/vm/screen"):
                continue
            with self.subTest(path):
                members = {p["name"]: known.get(p["name"], 1) for p in methods["get"]["parameters"]
                           if p["required"] or (path, p["name"]) == ("/v1/quota/show", "tenant")}
                got = self.api.get(path[4:], **members)
                self.assertIn(got.status, (200, 404) if path in ("/v1/task/show", "/v1/sso/show") else (200,), got.body)
        ok("vm/delete", name=["full", "guest"], wait="deleted")
        self.assertEqual(self.api.get("vm/show", name="full").status, 404)
        self.assertEqual(json.loads(run("texts", "openapi")[1]), self.api.description())

    def run_example(self, first_words):
        manual = (ROOT / "apps/manual/reference/api.md").read_text()
        [script] = [block for block in re.findall("```sh\n(.*?)```", manual, re.S) if block.startswith(first_words)]
        done = subprocess.run(["sh", "-ec", script], cwd=self.directory, capture_output=True, text=True, check=False,
                              timeout=TIMEOUT, env=environment(
                                  API=self.node.url, AUTH=f"Authorization: Bearer {self.node.login.token}",
                                  CURL_CA_BUNDLE=str(self.node.login.ca_file), no_proxy="*"))
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_the_examples_in_the_api_reference_work(self):
        created, listed, tried, stopped = map(json.loads, self.run_example("curl").splitlines())
        self.assertEqual(created["result"]["phase"], "running")
        self.assertEqual(listed["result"]["vms"], [{"name": "web", "node": 1}])
        self.assertTrue(tried["dry_run"])
        self.assertEqual([vm["result"]["phase"] for vm in stopped["result"]["vms"]], ["stopped"])
        self.assertEqual(json.loads((self.directory / "openapi.json").read_text())["openapi"], "3.0.3")

    def test_an_image_is_uploaded_and_a_backup_downloaded(self):
        data = os.urandom(3 * 2**20 + 512) * 2
        (self.directory / "debian.qcow2").write_bytes(data)
        for i in range(6):  # make the backup larger than one chunk
            self.api.ok("kv/put", key=f"large/{i}", value=os.urandom(250_000).hex())
        added = json.loads(self.run_example("# Upload"))["result"]
        self.assertEqual(added["files"][0]["sha256"], hashlib.sha256(data).hexdigest())
        backup = self.directory / "cluster.backup"
        self.assertGreater(backup.stat().st_size, 1_500_000)
        code, _, err = run("restore", str(backup), "--data-dir", str(self.directory / "restored"), "--others-are-off")
        self.assertEqual(code, 0, err)  # restore verifies a checksum over the whole file

        def put(query, body=data[:4096]):
            return self.api.raw("PUT", "/v1/image/add?" + query, body)
        self.assert_refused(put("image=debian12"), 409, "already_exists")
        self.assert_refused(put("image=other&sha256=" + 64 * "0"), 409, "conflict", "the body has the sha256")
        self.assert_refused(put("image=other&on_node=/a"), 400, "invalid_argument", "no parameter")
        self.assert_refused(put("image=other", b""), 411, "invalid_argument", "Content-Length")

        def uploads():
            return [task for task in self.api.ok("task/list")["tasks"] if "half" in json.dumps(task)]
        with connect(self.node.url) as connection:
            connection.sendall(b"PUT /v1/image/add?image=half HTTP/1.1\r\nContent-Length: 8192\r\n%s\r\n"
                               % authorization(self.node.url) + data[:4096])
            eventually("the upload appears as a task", uploads)
            eventually("a partial upload file exists", lambda: list((self.node.data / "images").glob("upload-*")))
        eventually("its task has ended", lambda: not uploads())
        eventually("the partial upload file is deleted", lambda: not list((self.node.data / "images").glob("upload-*")))
        self.assertEqual(put("image=half&tenant=shop").body["result"]["tenant"], "shop")

    def test_a_vm_is_restored_from_the_trash_under_another_name(self):
        mine = {"name": "gone", "tenant": "bin"}
        self.api.ok("vm/create", disk="16M", wait="running", **mine, **SMALL)
        self.api.ok("vm/delete", force=True, wait="deleted", **mine)
        eventually("its disk is in the trash",
                   lambda: any(vm["tenant"] == "bin" and vm["ready"] for vm in self.api.ok("trash/list")["vms"]))
        for dry_run in (True, False):
            back = self.api.ok("vm/undelete", wait="stopped", dry_run=dry_run, **mine, **{"as": "back"})
            self.assertEqual(back["name"], "back")

    def test_lists_have_filters_fields_and_pages(self):
        for i in range(5):
            self.api.ok("vm/create", name=f"p{i}", tenant="pages", label=f"odd={i % 2}", stopped=True, **SMALL)
        first = self.api.ok("vm/list", tenant="pages", label="odd=0", limit=2, fields="name,phase")
        self.assertEqual(first["vms"], [{"name": "p0", "phase": "stopped"}, {"name": "p2", "phase": "stopped"}])
        rest = self.api.ok("vm/list", tenant="pages", label="odd=0", after=first["next"], fields="name")
        self.assertEqual(rest, {"vms": [{"name": "p4"}], "truncated": False, "next": ""})
        self.assert_refused(self.api.get("vm/list", fields="nmae"), 400, "invalid_argument", " name, ")

    def test_a_long_list_is_sent_in_chunks_and_equals_its_pages(self):
        def pages(**members):
            page = self.api.ok("vm/list", limit=50, **members)
            return page["vms"] + (pages(**{**members, "after": page["next"]}) if page["next"] else [])

        names, own = [f"long-{i}" for i in range(400)], {"tenant": "long"}
        created = self.api.post("vm/create", name="long-{0..399}", stopped=True, **own, **SMALL)
        self.addCleanup(self.api.ok, "vm/delete", name=names, now=True, **own)
        self.assertEqual([one["result"]["name"] for one in created.body["result"]["vms"]], names)
        for members in (own, {**own, "sort": "name"}, {**own, "fields": "name,id"}):
            whole = self.api.get("vm/list", **members)
            self.assertEqual([one.headers["Transfer-Encoding"] for one in (created, whole)], ["chunked"] * 2)
            self.assertEqual(whole.body["result"], {"vms": pages(**members), "truncated": False, "next": ""})
        whole = self.api.ok("vm/list", **own)
        self.assertEqual(len(whole["vms"]), 400)
        self.assertEqual(self.node.ok("vm", "list", "--tenant", "long", timeout=TIMEOUT), whole)
        self.assert_refused(self.api.get("vm/list", fields="nmae", **own), 400, "invalid_argument", " name, ")
        self.assertEqual(self.api.raw("HEAD", "/v1/vm/list?tenant=long").body, b"")
        self.assertEqual(self.api.ok("vm/show", name="long-7", **own)["name"], "long-7")
        with connect(self.node.url) as old:
            old.sendall(b"GET /v1/vm/list?tenant=long HTTP/1.0\r\n%s\r\n" % authorization(self.node.url))
            self.assertEqual(json.loads(old.makefile("rb").read().partition(b"\r\n\r\n")[2])["result"], whole)

    def test_an_idempotency_key_makes_a_request_take_effect_once(self):
        post = self.api.post
        first = post("vm/create", "one", name="once", tenant="keys", label="k=1", **SMALL)
        again = post("vm/create", "one", name="once", tenant="keys", label=["k=1"], **SMALL)
        self.assertEqual((again.status, again.body), (200, first.body))
        self.assert_refused(post("vm/create", "one", name="other", **SMALL), 422, "conflict", "Idempotency-Key")
        self.assert_refused(post("vm/create", "two", name="once", tenant="keys", **SMALL), 409, "already_exists")
        several = [post("vm/restart", "three", tenant="keys", label="k=1") for _ in range(2)]
        self.assertEqual((several[1].status, several[1].body), (200, several[0].body))
        self.assertEqual(self.api.ok("vm/show", name="once", tenant="keys")["restarts"], 1)
        self.assert_refused(post("vm/stop", "three", tenant="keys", label="k=1"), 422, "conflict")

    def test_a_repeated_request_enlarges_a_disk_once(self):
        self.api.ok("disk/create", disk="grown", tenant="keys", size="1M")
        self.addCleanup(self.api.ok, "disk/delete", disk="grown", tenant="keys")
        for key, mebibytes in (("grow-1", 3), ("grow-1", 3), ("grow-2", 5)):
            self.assertEqual(self.api.post("disk/set", key, disk="grown", tenant="keys", size="+2M").status, 200)
            self.assertEqual(self.api.ok("disk/show", disk="grown", tenant="keys")["bytes"], mebibytes << 20)

    def test_a_dry_run_returns_the_real_response_and_changes_nothing(self):
        self.api.ok("quota/set", tenant="dry", vms=2)
        self.api.ok("vm/create", name="there", tenant="dry", stopped=True, **SMALL)

        def tried(path, **members):
            return self.api.post(path, tenant="dry", dry_run=True, **members)
        for _ in range(3):
            got = tried("vm/create", name="new", wait="running", **SMALL)
            self.assertEqual((got.status, got.body["dry_run"], got.body["result"]["node"]), (200, True, 1))
        self.assert_refused(tried("vm/create", name="there", **SMALL), 409, "already_exists")
        self.assert_refused(tried("vm/create", name="huge", memory="1T"), 422, "unplaceable")
        self.assertEqual(tried("vm/set", name="there", vcpus=3).body["result"]["vcpus"], 3)
        self.assertEqual([vm["op"] for vm in tried("vm/delete", name=["there", "not"]).body["result"]["vms"]],
                         ["ok", "fail"])
        self.assertEqual(self.api.ok("vm/list", tenant="dry", fields="name,vcpus")["vms"],
                         [{"name": "there", "vcpus": 1}])
        self.assertEqual(self.api.ok("event/list", tenant="dry", vm="new")["events"], [])
        self.api.ok("quota/set", tenant="dry", vms=1)
        self.assert_refused(tried("vm/create", name="new", **SMALL), 422, "quota_exceeded")

    def test_a_wait_that_times_out_reports_that_the_command_was_applied(self):
        got = self.api.post("vm/create", name="still", stopped=True, wait="running", timeout=2, **SMALL)
        self.assert_refused(got, 504, "timeout", "the command was applied, but still is not running")

    def test_a_request_cannot_name_a_file_on_the_node(self):
        secret = self.directory / "secret.pub"
        secret.write_text(KEY)
        guest = {"name": "x", "backend": "qemu", "stopped": True}
        self.assert_refused(self.api.post("vm/create", ssh_key=str(secret), **guest), 400, "invalid_argument",
                            "no complete public key")
        self.assert_refused(self.api.post("image/add", image="x", url=str(secret)), 400, "invalid_argument", "https://")
        self.assert_refused(self.api.get("backup/create", vm="x", file=str(self.directory / "made")), 400,
                            "invalid_argument")
        self.assert_refused(self.api.get("vm/copy", **{"from": str(secret)}), 400, "invalid_argument",
                            "one path in a VM")
        self.assert_refused(self.api.get("cluster/backup", file=str(self.directory / "made")), 400, "invalid_argument")
        self.assert_refused(self.api.post("source", file=str(secret)), 404, "not_found")
        self.assertEqual(list(self.directory.iterdir()), [secret])

    def test_invalid_requests_get_a_specific_error(self):
        as_json = {"Content-Type": "application/json"}
        for method, path, body, headers, status, message in (
                ("GET", "/v1/vm/lsit", None, {}, 404, "did you mean /v1/vm/list?"),
                ("GET", "/v1/vm/delete?name=a", None, {}, 405, "POST"),
                ("DELETE", "/v1/vm/list", None, {}, 405, "GET"),
                ("POST", "/v1/vm/stop", "name=a", {"Content-Type": "text/plain"}, 415, "application/json"),
                ("POST", "/v1/vm/stop", '{"name":', as_json, 400, "not JSON"),
                ("POST", "/v1/vm/stop", '{"name":"a","froce":true}', as_json, 400, "did you mean force?"),
                ("POST", "/v1/vm/create", json.dumps({"name": "<b>" + "ü" * 1000}), as_json, 400,
                 "is not a valid name"),
                ("POST", "/v1/kv/put", b" " * (4 * 2**20 + 1), as_json, 413, "4M"),
                ("GET", "/v1/vm/list", None, {"X-Long": "x" * 20000}, 431, "16K"),
                ("GET", "/v1/vm/list", None, {"Origin": "http://other.example"}, 403, "cross-origin"),
                ("GET", "/v1/vm/console?name=a", None, {}, 426, "WebSocket")):
            with self.subTest(status):
                got = self.api.raw(method, path, body, headers)
                self.assertEqual((got.status, got.body["op"]), (status, "fail"), got.body)
                self.assertIn(message, json.dumps(got.body["error"]))
                self.assertLess(len(json.dumps(got.body, ensure_ascii=False)), 500)
        chunks = iter([b'{"key":"ch', b'unks","value":"1"}'])
        self.assertEqual(self.api.raw("POST", "/v1/kv/put", chunks, as_json).status, 200)

    def test_an_event_stream_resumes_from_a_list_index_and_from_its_last_id(self):
        index = self.api.get("vm/list").body["index"]
        self.api.ok("vm/create", name="e1", tenant="seen", stopped=True, **SMALL)
        self.api.ok("vm/create", name="e1", tenant="unseen", stopped=True, **SMALL)
        stream = self.close_later(Events(self.api, after=index, tenant="seen"))
        self.assertEqual((stream.status, stream.headers["Content-Type"]), (200, "text/event-stream"))
        fresh = self.close_later(Events(self.api, tenant="seen"))
        kind, pulse = fresh.next()
        self.assertEqual((kind, pulse["node"], pulse["leader"]), ("pulse", 1, 1))
        self.api.ok("vm/create", name="e2", tenant="seen", stopped=True, **SMALL)
        got = stream.until(lambda e: e["name"] == "e2")
        stream.skip_to_pulse()
        self.assertEqual(fresh.until(lambda e: True), got[-1:])
        self.api.ok("vm/create", name="e3", tenant="seen", stopped=True, **SMALL)
        resumed = self.close_later(Events(self.api, stream.last_id, after=index, tenant="seen"))
        self.assertEqual([e["name"] for e in resumed.until(lambda e: True)], ["e3"])
        self.assertEqual(got[0], self.api.ok("event/list", tenant="seen")["events"][0])

    def test_a_coalescing_stream_reports_many_events_as_one_change(self):
        index = self.api.get("vm/list").body["index"]
        self.api.ok("vm/create", name="c{1..20}", tenant="quiet", stopped=True, **SMALL)
        stream = self.close_later(Events(self.api, after=index, tenant="quiet", coalesce="true"))
        self.assertEqual([stream.next()[0] for _ in range(3)], ["change", "pulse", "pulse"])
        self.api.ok("vm/set", name="c1", tenant="quiet", label=["a=b"])
        self.assertIn(("change", {}), (stream.next() for _ in range(TIMEOUT)))
        found = self.api.ok("vm/search", term=["quiet/c1"], sort="name", reverse="true", offset=1, limit=2)
        self.assertEqual(([vm["name"] for vm in found["vms"]], found["matching"]), (["c18", "c17"], 11))
        _, text, _ = run("vm", "search", "quiet/c1", "--offset", "11", "--connect", self.node.address)
        self.assertEqual(text, "no VMs at this offset; 11 in total\n")

    def test_a_console_shows_output_and_accepts_input(self):
        self.api.ok("vm/create", name="talk", memory="32M", wait="running",
                    command="sh -c 'echo ready; while read line; do echo got $line; done'")
        watcher, console = (self.close_later(Console(self.api, name="talk", read_only=only)) for only in (True, False))
        self.assertEqual((console.status, console.next(Console.TEXT)), (101, {"terminal": False}))
        watcher.wait_for_output(b"ready")
        watcher.send(b"unheard\n")
        watcher.send(b"still there?", Console.PING)
        self.assertEqual(watcher.next(Console.PONG), b"still there?")
        console.send("grüß".encode())
        console.send(b" dich\n", Console.TEXT)
        watcher.wait_for_output("got grüß dich".encode())
        self.assertNotIn(b"unheard", watcher.output)
        watcher.send(b"\x03\xe8", Console.CLOSE)
        self.assertEqual(watcher.next(Console.CLOSE), b"\x03\xe8")
        self.api.ok("vm/delete", name="talk", force=True)
        while "error" not in (last := console.next(Console.TEXT)):
            pass
        self.assertEqual((last["error"]["code"], console.next(Console.CLOSE)), ("not_found", b"\x03\xe8"))
        self.assertEqual(self.close_later(Console(self.api, name="talk")).status, 404)
        foreign = {"Origin": "http://other.example"}
        self.assertEqual(self.close_later(Console(self.api, foreign, name="talk")).status, 403)

    def test_the_web_ui_is_served_with_a_security_policy_and_an_etag(self):
        got = self.api.raw("GET", "/")
        self.assertEqual((got.status, got.body), (200, (ROOT / "apps/page/site/index.html").read_bytes()))
        self.assertRegex(got.headers["Content-Security-Policy"], "^default-src 'none';.* frame-ancestors 'none'$")
        self.assertNotIn("unsafe", got.headers["Content-Security-Policy"])
        self.assertEqual(self.api.raw("GET", "/", headers={"If-None-Match": got.headers["ETag"]}).status, 304)
        self.assertEqual(self.api.raw("HEAD", "/").headers["Content-Length"], str(len(got.body)))
        self.assertRegex(fetch(self.node.metrics, "/metrics")[1], r"(?m)^blixard_http_requests_total [1-9]")


class Settings(Case):
    @without_init("only a node without TLS checks the Host header, and TLS has no half-closed connections")
    def test_another_host_is_refused_and_pipelined_requests_are_answered_after_the_end_of_input(self):
        node = self.cluster(1)[0]
        node.ok("kv", "put", "k", "1")
        with connect(node.url) as connection:
            connection.sendall(b"GET /v1/kv/get?key=k HTTP/1.1\r\nHost: other.example\r\n\r\n"
                               + 2 * b"GET /v1/kv/get?key=k HTTP/1.1\r\n\r\n")
            connection.shutdown(socket.SHUT_WR)
            answers = connection.makefile("rb").read()
        self.assertRegex(answers, b"(?s)^HTTP/1.1 421 .*loopback")
        self.assertEqual(answers.count(b'"value":"1"'), 2)

    @without_init("a witness serves clients only while no roles are enforced")
    def test_a_witness_streams_the_events_of_the_leader(self):
        cluster = self.cluster(2, each=[["--name", "alpha"], ["--name", "beta"]])
        api = Api(cluster.add("--witness", "--name", "arbiter").url)
        self.addCleanup(api.close)
        eventually("the witness has a leader", lambda: api.get("vm/list").status == 200)
        stream = Events(api, tenant="t")
        self.addCleanup(stream.close)
        self.assertEqual(stream.status, 200, stream.body)
        self.assertEqual(stream.next()[1]["node"], 3)
        api.ok("vm/create", name="seen", tenant="t", node="alpha", stopped=True, **SMALL)
        self.assertEqual(stream.until(lambda event: True)[0]["name"], "seen")

    @without_init("it checks that only TLS allows --http on all addresses")
    def test_page_dir_overrides_the_web_ui_files_and_exposes_nothing_outside_it(self):
        (self.directory / "site").mkdir()
        (self.directory / "beside.html").write_text("secret")
        node = self.cluster(1, "--page-dir", str(self.directory / "site"))[0]
        api = Api(node.url)
        self.addCleanup(api.close)
        for text in ("one", "two"):
            (self.directory / "site/index.html").write_text(text)
            self.assertEqual(api.raw("GET", "/").body, text.encode())
        self.assertEqual([api.raw("GET", path).status for path in ("/xterm.js", "/../beside.html")], [200, 404])

        other = Node(self.directory, 2, ["--backend", "process", "--bootstrap"])
        self.addCleanup(other.end)
        with self.assertRaisesRegex(Exited, "exited with 4: .*http: cannot listen on"):
            other.start("--http", node.url.removeprefix("http://"))
        with self.assertRaisesRegex(Exited, "exited with 3"):
            other.start("--http", "0.0.0.0:0")
        self.assertEqual(other.start("--http", "off").url, "")


if __name__ == "__main__":
    main()
