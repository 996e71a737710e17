#!/usr/bin/env python3
"""Runs the collection in apps/ansible with the newest ansible-core and with Debian's, against nodes with TLS."""
import http.server
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import sysconfig
import threading

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests/integration/lib"), str(ROOT / "tests/integration/cluster")]
import caching_guest  # noqa: E402
from harness import BIN, Case, Cluster, environment, eventually, free_port, full, main  # noqa: E402
from join_test import Host  # noqa: E402

PAGE = (ROOT / "apps/manual/how-to/ansible.md").read_text()
HALTS = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector
SLEEPS = {"command": "sleep 600", "memory": "32M"}
SECRET = "correct-horse"


class QemuHost(Host):
    def setup_flags(self):
        return ["qemu" if word == "process" else word for word in super().setup_flags()]


class AnsibleCase(Case):
    host_type = Host
    programs = sysconfig.get_path("scripts")  # of tests/requirements.txt

    def setUp(self):
        super().setUp()
        self.hosts = Cluster(self.directory, [])
        self.clusters.append(self.hosts)
        self.host = self.host_type(self.directory, 1)
        self.hosts.nodes.append(self.host)
        self.host.setup("init")
        self.host.start()
        self.hosts.wait_ready()
        self.host.ok("access", "grant", "alice", "operator", "--tenant", "shop")
        self.token = self.host.ok("token", "create", "alice")["token"]
        (self.directory / "ca.pem").write_text(self.host.tls("ca.pem"))
        self.env = {"HOME": str(self.directory), "ANSIBLE_REMOTE_TMP": str(self.directory), "LC_ALL": "C.UTF-8",
                    "ANSIBLE_COLLECTIONS_PATH": str(self.directory / "collections"), "no_proxy": "*",
                    "PATH": f"{self.programs}:{os.environ['PATH']}"}
        self.assertTrue(pathlib.Path(self.programs, "ansible").exists(), "run `scripts/deps integration`")
        self.tool("bash", "-ec", self.blocks("sh")[0], cwd=ROOT)

    @staticmethod
    def blocks(language):
        return re.findall(rf"(?s)```{language}\n(.*?)```", PAGE)

    def tool(self, *words, code=0, cwd=None, **env):
        """Runs a program, and returns its output. What it has printed as errors is in `self.errors`."""
        done = subprocess.run(words, cwd=cwd or self.directory, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=300, check=False, env=environment(**self.env, **env))
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.errors = done.stderr
        return done.stdout

    def connection(self, **more):
        return {"endpoints": [self.host.url], "token": self.token, "ca": "ca.pem", **more}

    def vms(self):
        return {vm["name"]: vm for vm in self.host.ok("vm", "list")["vms"]}


class Manual(AnsibleCase):
    host_type = QemuHost

    def test_the_examples_run_as_written(self):
        (self.directory / "disk.raw").write_bytes(HALTS.ljust(1 << 20, b"\0"))
        self.host.ok("image", "add", "debian13", str(self.directory / "disk.raw"))
        (self.directory / "token").write_text(self.token + "\n")
        for text in self.blocks("yaml"):
            (self.directory / text.split()[1]).write_text(text)
        _, connect, play, inventory = self.blocks("sh")
        connect = connect.replace("10.0.0.1:7080", f"127.0.0.1:{free_port()}")  # this node is down
        connect = connect.replace("https://10.0.0.2:7080", self.host.url)
        check, apply = play.splitlines()

        self.assertRegex(self.tool("bash", "-ec", connect + check), r"(?s)\+vm shop/web-2 \(create\).*changed=1")
        self.assertEqual(self.vms(), {})
        self.assertIn("changed=1", self.tool("bash", "-ec", connect + apply))
        self.assertIn("changed=0", self.tool("bash", "-ec", connect + apply))
        self.assertEqual(sorted(self.tool("bash", "-ec", connect + inventory).split()[2:]),
                         ["web-1.shop", "web-2.shop"])
        found = json.loads(self.tool("bash", "-ec", connect + "ansible-inventory -i blixard.yml --list"))
        self.assertEqual([found[group]["hosts"] for group in ("shop_front", "app_shop")],
                         [["web-1.shop", "web-2.shop"]] * 2)
        self.assertIn("debian", str(found["_meta"]["hostvars"]["web-1.shop"]["ansible_user"]))

        self.host.ok("vm", "set", "shop/web-1", "--stop-timeout", "1")  # this guest does not shut down
        self.assertIn("changed=2", self.tool("bash", "-ec", connect + "ansible-playbook pause.yml"))
        self.assertEqual([vm["phase"] for vm in self.vms().values()], ["stopped", "running"])
        self.assertIn("before-update", str(self.host.ok("snapshot", "list")))


@full
class ManualWithDebiansAnsible(Manual):
    programs = "/usr/bin"


@full
class Stack(AnsibleCase):
    def setUp(self):
        super().setUp()
        self.host.ok("access", "grant", "carol", "admin", "--tenant", "*")  # process VMs require that
        self.tenants_token, self.token = self.token, self.host.ok("token", "create", "carol")["token"]

    def play(self, *tasks, check=False):
        """Runs a module once with each set of options, and returns the results. The output is in `self.output`."""
        steps = []
        for options in tasks:
            module = "blixard.cluster.command" if "command" in options else "blixard.cluster.stack"
            steps += [{module: self.connection(**options), "register": "one", "ignore_errors": True},
                      {"set_fact": {"results": "{{ results | default([]) + [one] }}"}}]
        steps.append({"copy": {"content": "{{ results | to_json }}", "dest": "results.json"}, "check_mode": False})
        (self.directory / "play.json").write_text(
            json.dumps([{"hosts": "localhost", "gather_facts": False, "tasks": steps}]))
        self.output = self.tool("ansible-playbook", "play.json", "--diff", "-vvv", *["--check"] * check) + self.errors
        self.assertNotIn(self.token, self.output)
        return json.loads((self.directory / "results.json").read_text())

    @staticmethod
    def stack(vms, **options):
        return {"document": {"stack": "web", "tenant": "shop", "vms": vms}, **options}

    def assert_outcomes(self, results, *expected):
        """Each outcome is "ok", "changed", or a pattern for the message of a failure that has changed nothing."""
        self.assertEqual(len(results), len(expected))
        for result, outcome in zip(results, expected):
            self.assertEqual((result["failed"], result["changed"]),
                             (outcome not in ("ok", "changed"), outcome == "changed"), (outcome, result))
            if result["failed"]:
                self.assertRegex(result["msg"], outcome)

    def test_a_diff_has_old_and_new_values_and_no_output_has_a_secret(self):
        def web(memory, secret):
            return self.stack({"web": {**SLEEPS, "memory": memory, "env": {"PASSWORD": secret}}})
        as_text = {"document": "stack: web\ntenant: shop\n"
                               f"vms:\n  web: {{command: sleep 600, memory: 32768K, env: [A={SECRET}]}}"}
        broken = {"document": f"vms:\n  web: {{env: [A={SECRET}}}"}
        wrong = self.stack({"db": {"password_hash": SECRET + "\n"}})
        self.assert_outcomes(self.play(as_text, as_text, broken, wrong, {**web("32M", SECRET), "prun": True}),
                             "changed", "ok", "document:2", "password", "Unsupported parameters")
        self.assertNotIn(SECRET, self.output)
        before = self.vms()["web"]["revision"]
        self.assert_outcomes(self.play(web("48M", SECRET + "2"), check=True), "changed")
        for line in ("-  memory: 32M", "+  memory: 48M", "+  env: (secret)", "+vm shop/web (change)"):
            self.assertIn("\n" + line, self.output)
        self.assertNotIn(SECRET, self.output)
        self.assertEqual(self.vms()["web"]["revision"], before)

    def test_each_flag_allows_what_is_refused_or_left_alone_without_it(self):
        self.host.ok("vm", "create", "shop/web", "--command", "sleep 600", "--memory", "32M")
        self.host.ok("wait", "vm", "shop/web")
        first = self.vms()["web"]
        longer = {"web": {**SLEEPS, "command": "sleep 601"}}
        other = {"document": {"stack": "other", "tenant": "shop", "vms": longer}}
        results = self.play(other, {**other, "adopt": True}, self.stack(longer),
                            self.stack(longer, adopt_from="shop/other"), self.stack(longer),
                            self.stack(longer, restart=True))
        self.assert_outcomes(results, r"hint: .*--adopt", "changed", "--adopt-from", "changed", "ok", "changed")
        self.assertTrue(results[-1]["plan"]["changes"][0]["restarts"])

        guest = {"web": {"backend": "qemu", "state": "stopped"}}
        with_disk = {"document": {**self.stack(guest)["document"], "disks": {"data": {"size": "1M"}}}}
        self.assert_outcomes(
            self.play(self.stack(guest), self.stack(guest, replace=["web"]), with_disk, self.stack(guest),
                      self.stack(guest, prune=True), self.stack(guest, prune=True, delete_data=True)),
            "--replace", "changed", "changed", "ok", "--delete-data", "changed")
        self.assertNotEqual(self.vms()["web"]["id"], first["id"])
        self.assertIn("\n-disk shop/data", self.output)

    def test_a_document_without_a_name_resets_nothing(self):
        self.host.ok("vm", "create", "shop/web", "--command", "sleep 600", "--memory", "32M", "--label", "a=b")
        partial = {"tenant": "shop", "vms": {"web": {"command": "sleep 600", "state": "stopped"}}}
        refusal = "vm shop/web would lose its memory, label, which the document omits"
        self.assert_outcomes(self.play({"document": partial}, check=True), refusal)
        whole = {"tenant": "shop", "vms": {"web": {**SLEEPS, "label": {"a": "c"}}}}
        self.assert_outcomes(self.play({"document": partial}, {"document": json.dumps(partial)}, {"document": whole}),
                             refusal, refusal, "changed")
        self.assertEqual([self.vms()["web"][key] for key in ("memory_bytes", "labels")], [32 << 20, {"a": "c"}])

    def test_a_command_changes_one_thing_and_only_outside_of_check_mode(self):
        def command(words, **parameters):
            return {"command": words, "parameters": parameters}
        self.host.ok("vm", "create", "shop/web", "--command", "sleep 600", "--memory", "32M")
        self.host.ok("wait", "vm", "shop/web")
        stop, start = command("vm stop", name="shop/web", wait="stopped"), command("vm start", name="shop/web")
        label = command("vm set", name="web", tenant="shop", label=["a=b"])
        tasks = [start, stop, label, command("kv put", key="k", value=SECRET),
                 command("vm list", tenant="shop", phase="running", stale=False)]
        before = self.vms()
        results = self.play(*tasks, command("vm stop", name="shop/nobody"), command("snapshot create", name="web"),
                            command("snapshot create"), command("vm stop web"), command("vm screen", name="web"),
                            command("apply", document={}), check=True)
        self.assert_outcomes(results, "ok", "changed", "changed", "changed", "ok", "nobody", "no parameter 'name'",
                             "needs the parameter 'vm'", "give only its name", "a file or a stream", "cluster.stack")
        self.assertEqual([vm["name"] for vm in results[4]["result"]["vms"]], ["web"])
        self.assertTrue(results[1]["consequences"])
        self.assertEqual((self.vms(), self.host.ok("kv", "list")["items"]), (before, []))

        self.assert_outcomes(self.play(*tasks, stop, label), "ok", "changed", "changed", "changed", "ok", "ok", "ok")
        self.assertNotIn(SECRET, self.output)
        self.assertEqual([self.vms()["web"][key] for key in ("phase", "memory_bytes", "labels")],
                         ["stopped", 32 << 20, {"a": "b"}])

    def test_a_partly_failed_apply_counts_as_changed(self):
        [result] = self.play(self.stack({"good": SLEEPS, "bad": {**SLEEPS, "command": "/nonexistent"}}, timeout=20))
        self.assertEqual((result["failed"], result["changed"]), (True, True))
        self.assertEqual({change["name"]: change["outcome"] for change in result["plan"]["changes"]},
                         {"good": "done", "bad": "failed"})
        self.assertIn("bad", result["msg"])

    def test_a_refusal_says_why_and_changes_nothing(self):
        web = self.stack({"web": SLEEPS})
        revoked = self.host.ok("token", "create", "bob")["token"]
        self.host.ok("token", "revoke", "bob")
        self.assert_outcomes(
            self.play(self.stack({"bank/web": {}}, token=self.tenants_token),
                      {**web, "token": revoked}, {**web, "token": "a\nb"},
                      {**web, "ca": None}, {**web, "ca": "missing.pem"}, {**web, "endpoints": ["127.0.0.1"]},
                      {**web, "endpoints": [self.host.url.replace("https", "http")]},
                      {**web, "endpoints": [f"http://{self.host.metrics}"]}),
            "bank", "token", "line break", "CERTIFICATE_VERIFY_FAILED", "missing.pem", "is not a URL",
            r"hint: .*https://", "not from Blixard's API")
        self.assertEqual(self.vms(), {})

    def test_nodes_that_hang_or_have_no_leader_are_skipped(self):
        for number in (2, 3):
            self.hosts.nodes.append(Host(self.directory, number))
            self.hosts[-1].join_and_start(self.host.invite())
        self.hosts.wait_voters()
        hangs = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        web = self.stack({"web": SLEEPS}, endpoints=[f"https://127.0.0.1:{hangs.getsockname()[1]}", self.hosts[1].url])
        self.assert_outcomes(self.play(web), "changed")
        self.hosts[0].kill()
        self.hosts[2].kill()
        eventually("the last node has no leader", lambda: not self.hosts[1].is_ready())
        self.assert_outcomes(self.play(web), r"no endpoint works: .*timed out.*; https://.*leader")

    def test_a_lost_answer_counts_as_changed_and_plain_http_gets_no_token(self):
        headers = []

        class Dies(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"op": "ok"}')

            def do_POST(self):
                headers.append(self.headers["Authorization"])
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Dies))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        [result] = self.play(self.stack({}, endpoints=[f"http://127.0.0.1:{server.server_port}"]))
        self.assertEqual((result["failed"], result["changed"], headers), (True, True, [None]))
        self.assertIn("run the task again", result["msg"])

    def test_ansible_doc_shows_the_options(self):
        for kind, name, own in (("module", "stack", "delete_data"), ("module", "command", "parameters"),
                                ("inventory", "vms", "keyed_groups")):
            shown = json.loads(self.tool("ansible-doc", "--json", "-t", kind, f"blixard.cluster.{name}"))
            self.assertLessEqual({"endpoints", "token", "ca", own},
                                 set(shown[f"blixard.cluster.{name}"]["doc"]["options"]))


@full
class StackWithDebiansAnsible(Stack):
    programs = "/usr/bin"


@full
class Deletion(AnsibleCase):
    host_type = QemuHost
    play = Stack.play

    def test_a_pruned_guest_shuts_down_and_its_disk_has_the_data(self):
        self.host.ok("image", "add", "guest", caching_guest.image_file(self.directory))
        kept = {"stack": "web", "tenant": "shop", "disks": {"data": {"size": "4M"}}}
        self.play({"document": {**kept, "vms": {"db": {"image": "guest", "memory": "32M"}},
                                "disks": {"data": {"size": "4M", "vm": "db"}}}})
        caching_guest.wait_until_ready(self.hosts, "shop/db")
        self.play({"document": kept, "prune": True})
        self.assertEqual((self.vms(), caching_guest.marked_replicas(self.hosts, "shop/data")), ({}, [True]))


@full
class Inventory(AnsibleCase):
    def listed(self, token):
        """Returns the plug-in's inventory, which must equal the script's."""
        (self.directory / "blixard.yml").write_text(
            json.dumps({"plugin": "blixard.cluster.vms", **self.connection(token=token)}))
        ours, scripts = (
            json.loads(self.tool("ansible-inventory", "-i", source, "--list", **env),
                       object_hook=lambda value: value.get("__ansible_unsafe", value))
            for source, env in (("blixard.yml", {}), (str(ROOT / "apps/package/ansible-inventory"),
                                                      {"BLIXARD_BIN": BIN, "BLIXARD_TOKEN": token})))
        for found in (ours, scripts):
            found["all"]["children"].sort()
        self.assertEqual(ours, scripts)
        return ours

    def test_it_equals_the_scripts_has_all_pages_and_evaluates_no_label(self):
        self.host.ok("vm", "create", "shop/idle-{1..1000}", "--stopped", timeout=240)  # fills the first page
        for name in ("shop/web", "plain"):
            self.host.ok("vm", "create", name, "--command", "sleep 600", "--memory", "32M", "--label", "app.tier=web",
                         "--label", "note={{ 6 * 7 }}")
            self.host.ok("wait", "vm", name)
        self.host.ok("access", "grant", "bob", "viewer", "--tenant", "*")
        of_all = self.listed(self.host.ok("token", "create", "bob")["token"])
        self.assertEqual([of_all[group]["hosts"] for group in ("label_app_tier_web", "tenant_shop_label_app_tier_web")],
                         [["plain"], ["web.shop"]])
        self.assertEqual(self.listed(self.token)["label_app_tier_web"]["hosts"], ["web.shop"])
        self.assertIn("{{ 6 * 7 }}", self.tool("ansible", "-i", "blixard.yml", "web.shop", "-m", "debug", "-a",
                                               "msg={{ blixard_labels.note }}"))

    def test_a_composed_variable_evaluates_no_label_and_a_mistake_is_an_error(self):
        self.host.ok("vm", "create", "shop/web", "--command", "sleep 600", "--memory", "32M",
                     "--label", "note={{ 6 * 7 }}")
        self.host.ok("wait", "vm", "shop/web")

        def run_with(*words, code=0, **keys):
            (self.directory / "blixard.yml").write_text(
                json.dumps({"plugin": "blixard.cluster.vms", **self.connection(), **keys}))
            out = self.tool(*words, "-i", "blixard.yml", code=code, ANSIBLE_INVENTORY_UNPARSED_FAILED="1")
            return out + " ".join(self.errors.split())
        self.assertIn("is {{ 6 * 7 }}", run_with("ansible", "noted", "-m", "debug", "-a", "msg={{ note }}",
                                                 compose={"note": "'is ' ~ blixard_labels.note"},
                                                 groups={"noted": "note is defined"}))
        for keys, error in (({"group": {}}, "unknown key 'group'"),
                            ({"keyed_groups": [{"key": "blixard_node", "prefx": "n"}]}, "unknown key 'prefx'"),
                            ({"groups": {"a": "missing == 1"}, "strict": True}, "missing")):
            self.assertIn(error, run_with("ansible-inventory", "--list", code=1, **keys))

    def test_an_error_of_the_cluster_is_shown(self):
        (self.directory / "blixard.yml").write_text(json.dumps({"plugin": "blixard.cluster.vms", **self.connection()}))
        self.host.ok("token", "revoke", "alice")
        self.tool("ansible-inventory", "-i", "blixard.yml", "--list", code=1, ANSIBLE_INVENTORY_UNPARSED_FAILED="1")
        self.assertRegex(" ".join(self.errors.split()), "auto'? plugin: [^[]*token")


@full
class InventoryWithDebiansAnsible(Inventory):
    programs = "/usr/bin"


if __name__ == "__main__":
    main()
