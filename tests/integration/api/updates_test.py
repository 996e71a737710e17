#!/usr/bin/env python3
"""Tests what tools rely on when they change objects: revisions, round trips, and stacks over HTTP."""
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from api import Api, authorization, connect  # noqa: E402
from harness import SharedCluster, main  # noqa: E402

GUEST = {"backend": "qemu", "stopped": True}  # this node cannot run guests


class Updates(SharedCluster):
    def setUp(self):
        super().setUp()
        self.api = Api(self.nodes[0].url)
        self.addCleanup(self.api.close)

    def post_if(self, tag, path, **members):
        headers = {"Content-Type": "application/json", "If-Match": tag}
        return self.api.raw("POST", f"/v1/{path}", json.dumps(members), headers)

    def test_the_clusters_settings_change_only_with_the_present_etag(self):
        tag = self.api.get("cluster/status").headers["ETag"]
        self.assertEqual([self.post_if(tag, "cluster/set", max_migrations=n).status for n in (5, 6)], [200, 412])
        read = self.api.get("cluster/status")
        self.assertEqual(read.body["result"]["settings"]["max_migrations"], 5)
        self.assertEqual(self.post_if(read.headers["ETag"], "cluster/set", max_migrations=2).status, 200)

    def test_the_settings_of_show_are_sent_back_only_with_the_present_etag(self):
        self.api.ok("quota/set", tenant="limited", vms=3, memory="1G")
        cases = (
            ("vm", {"name": "one"}, {**GUEST, "disk": "4M", "label": ["a=1"], "publish": ["8001:80"], "user": "al",
                                     "watchdog": True, "health": "tcp:22", "require": ["!gpu"]}, {"vcpus": 2}),
            ("disk", {"disk": "data"}, {"size": "4M"}, {"size": "8M", "iops": 50}),
            ("network", {"name": "net"}, {"subnet": "10.9.0.0/24", "dns": ["9.9.9.9"]}, {"nat": "off"}),
            ("policy", {"name": "snap"}, {"do": "snapshot", "vm": ["one"], "zone": "UTC"}, {"at": "03:00"}),
            ("quota", {"tenant": "limited"}, None, {"vms": 4}))
        for kind, name, created, change in cases:
            with self.subTest(kind):
                if created:
                    self.api.ok(f"{kind}/create", **name, **created)
                read = self.api.get(f"{kind}/show", **name)
                old, settings = read.headers["ETag"], {**read.body["result"]["settings"], **change}
                self.assertEqual(old, f'"{read.body["result"]["revision"]}"')
                sent = self.post_if(f"W/{old}", f"{kind}/set", **name, **settings)
                self.assertEqual(sent.status, 200, sent.body)
                for stale in (old, '"other"'):
                    refused = self.post_if(stale, f"{kind}/delete", **name)
                    self.assertEqual((refused.status, refused.body["error"]["code"]), (412, "conflict"))
                self.assertEqual(self.api.ok(f"{kind}/show", **name)["settings"], settings)

    def test_a_revision_survives_a_restart_and_a_rule_is_replaced_by_it(self):
        made = self.api.post("vm/create", name="busy", command="sleep 600", memory="32M", wait="running")
        self.api.ok("vm/restart", name="busy", wait="running")
        settings = self.api.ok("vm/show", name="busy")["settings"]
        self.assertEqual(self.post_if(made.headers["ETag"], "vm/set", name="busy", **settings).status, 200)
        self.assertEqual(self.api.ok("vm/show", name="busy")["revision"], made.body["result"]["revision"])
        self.assertEqual(self.post_if('"1"', "vm/stop", name=["busy", "other"]).status, 400)
        self.assertEqual(self.post_if('"1"', "node/cordon", node=1).status, 400)
        tag = self.api.post("rule/create", name="in", port=[80]).headers["ETag"]
        self.assertEqual([self.post_if(tag, "rule/create", name="in", port=[81]).status for _ in "12"], [200, 412])
        self.assertEqual([rule["ports"][0]["first"] for rule in self.api.ok("rule/list")["rules"]], [81])

    def test_false_switches_off_and_a_list_can_be_replaced(self):
        def after(name, created, changed):
            self.api.ok("vm/create", name=name, stopped=True, **created)
            self.api.ok("vm/set", name=name, **changed)
            settings = self.api.ok("vm/show", name=name)["settings"]
            return [settings.get(key) for key in created]
        self.assertEqual(after("devices", {"watchdog": True, "tpm": True, "publish": ["8002:80", "8003:22"]},
                               {"watchdog": False, "tpm": False, "no_tpm": True, "ssh_password": False,
                                "publish": ["8003:22"], "no_published_ports": True}), [None, None, ["8003:22"]])
        self.assertEqual(after("placed", {"require": ["!a", "!b"]}, {"require": ["!c"], "no_requirements": True}),
                         [["!c"]])

    def test_a_download_over_http_1_0_has_no_chunks(self):
        with connect(self.nodes[0].url) as link:
            link.sendall(b"GET /v1/cluster/backup HTTP/1.0\r\n%s\r\n" % authorization(self.api.url))
            head, _, body = link.makefile("rb").read().partition(b"\r\n\r\n")
        self.assertNotIn(b"chunked", head)
        self.assertEqual(body[:8], self.api.raw("GET", "/v1/cluster/backup").body[:8])

    def test_vm_set_takes_several_names_or_a_label(self):
        self.api.ok("vm/create", name="n{1..3}", tenant="many", stopped=True)
        self.api.ok("vm/set", name=["many/n1", "many/n2"], label=["tier=web"])
        self.assertEqual(self.api.post("vm/set", name=None, tenant="many", label=["tier=web"], vcpus=2).status, 400)
        self.api.ok("vm/set", tenant="many", label=["tier=web"], priority=7)
        self.assertEqual(self.api.ok("vm/list", tenant="many", fields="priority,name")["vms"],
                         [{"name": f"n{n}", "priority": 500 if n == 3 else 7} for n in (1, 2, 3)])
        self.assertIn("available fields", self.api.get("vm/list", fields="name,nmae").body["error"]["hint"])

    def test_diff_and_apply_take_a_text_or_an_object_and_read_nothing_on_the_node(self):
        document = {"stack": "web", "tenant": "docs", "vms": {"w{1..2}": {"command": "sleep 600", "memory": "32M"}}}
        changes = self.api.ok("diff", document=document)["changes"]
        self.assertEqual([(c["action"], c["name"], c["node"]) for c in changes],
                         [("create", "w1", 1), ("create", "w2", 1)])
        self.assertTrue(self.api.ok("apply", document=document)["applied"])
        self.assertEqual(self.api.ok("vm/show", name="docs/w2")["phase"], "running")
        exported = self.api.ok("export", stack="docs/web")["text"]
        self.assertEqual(self.api.ok("diff", document=exported, prune=True)["changes"], [])
        for setting in ({"user_data": __file__}, {"append": "${PATH}"}):
            refused = self.api.post("diff", document={"vms": {"a": setting}})
            self.assertEqual(refused.status, 400)
            self.assertIn("only the command line", refused.body["error"]["message"])


if __name__ == "__main__":
    main()
