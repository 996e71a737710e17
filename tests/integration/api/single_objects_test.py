#!/usr/bin/env python3
"""Tests what a tool needs to manage one object at a time: `diff --compare`, `apply --create-only`, `export --object`,
`vm delete --trash-only`, and the marks in the schema.
"""
import json
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
from api import Api  # noqa: E402
from harness import Case, main, run  # noqa: E402

STOPPED = {"state": "stopped", "memory": "32M"}
POLICY = {"do": "stop", "all": True, "at": "03:00", "zone": "UTC"}


class SingleObjects(Case):
    def start(self, size, *flags):
        """Starts the nodes, and returns an admin's client for each."""
        self.nodes = self.cluster(size, *flags)
        return self.clients_of("ann", "admin", "*")

    def clients_of(self, user, role, tenant):
        self.nodes.ok("access", "grant", user, role, "--tenant", tenant)
        token = self.nodes.ok("token", "create", user)["token"]
        clients = [Api(node.url, token) for node in self.nodes]
        for client in clients:
            self.addCleanup(client.close)
        return clients

    def differences(self, api, **document):
        return {change["name"]: (change["action"], {one["key"]: one["old"] for one in change["settings"]})
                for change in api.ok("diff", document=document, compare=True)["changes"]}

    def test_compare_lists_what_diff_refuses_and_never_calls_a_hidden_object_missing(self):
        [ann] = self.start(1)
        [vera], [olga] = self.clients_of("vera", "viewer", "shop"), self.clients_of("olga", "operator", "lab")
        stack = {"tenant": "shop", "vms": {"db": {**STOPPED, "disk": "8M"}}, "disks": {"data": {"size": "8M"}}}
        ann.ok("apply", document={"stack": "owner", **stack})
        self.assertEqual(self.differences(vera, **stack), {})
        self.assertEqual(vera.post("diff", document=stack).status, 403)

        ann.ok("disk/set", disk="data", tenant="shop", size="16M")
        ann.ok("vm/set", name="db", tenant="shop", priority=7)
        self.assertEqual(ann.post("diff", document=stack).status, 409)
        stack["vms"] = {"db": {**STOPPED, "state": "running"}, "new": {"memory": "9T"}}
        self.assertEqual(self.differences(vera, **stack), {
            "db": ("change", {"priority": ["7"], "state": ["stopped"]}), "new": ("create", {"memory": []}),
            "data": ("replace", {"size": ["16M"]})})

        for hidden in ({"vms": {"db": {}}}, {"disks": {"data": {"size": "8M"}}}, {"rules": {"r": {}}},
                       {"quotas": {"shop": {"vms": 1}}}, {"grants": {"vera": "viewer"}},
                       {"networks": {"n": {"subnet": "10.9.0.0/24"}}}, {"policies": {"p": POLICY}},
                       {"images": {"i": {"url": "http://127.0.0.1:9/i", "sha256": "a" * 64}}}):
            with self.subTest(hidden):
                got = olga.post("diff", document={"tenant": "shop", **hidden}, compare=True)
                self.assertEqual(got.status, 403, got.body)
        self.assertEqual(self.differences(olga, vms={"db": {}}), {"db": ("create", {})})
        self.nodes.ok("access", "revoke", "olga", "--tenant", "lab")
        self.assertIn(olga.post("diff", document={"tenant": "lab", "vms": {"db": {}}}, compare=True).status, (401, 403))

    def test_create_only_is_repeated_on_another_node_and_takes_over_nothing(self):
        first, second = self.start(2)
        objects = {"vms": {"a": STOPPED}, "disks": {"d": {"size": "8M"}}, "quotas": {"lab": {"vms": 3}},
                   "networks": {"n": {"subnet": "10.9.0.0/24"}}, "rules": {"r": {"port": 80}},
                   "grants": {"bob": "viewer"}, "services": {"s": {"select": "a=b", "publish": "8080:80"}},
                   "policies": {"p": POLICY}}
        created = first.post("apply", "key", document=objects, create_only=True)
        self.assertEqual(len(created.body["result"]["changes"]), len(objects), created.body)
        exported = first.ok("export")

        repeated = second.post("apply", "key", document=objects, create_only=True)
        self.assertEqual((repeated.status, repeated.body.get("result", {}).get("unchanged")), (200, len(objects)),
                         repeated.body)
        for section, one in objects.items():
            for key in (None, f"another key for {section}"):
                with self.subTest(section, key=key):
                    got = second.post("apply", key, document={"vms": {"b": STOPPED}, section: one}, create_only=True)
                    self.assertEqual((got.status, got.body["error"]["code"]), (409, "already_exists"))
        self.assertEqual(first.ok("export"), exported)

    def test_one_object_is_exported_with_the_types_of_the_schema(self):
        [api] = self.start(1)
        vm = {"vcpus": "2", "memory": "32M", "label": {"a": "b"}, "require": ["zone=a"], "no_preempt": True,
              "command": "echo $${HOME}"}
        api.ok("apply", document={"vms": {"shop/a": {**vm, "env": {"A": "secret"}, "state": "stopped"}, "a": STOPPED},
                                  "grants": {"bob": {"*": "viewer", "shop": "admin"}}})
        got = api.get("export", object="vm/a", tenant="shop", format="json").body
        document = json.loads(got["result"]["text"])
        self.assertEqual((document["tenant"], list(document["vms"])), ("shop", ["a"]))
        self.assertEqual({key: document["vms"]["a"][key] for key in vm}, vm)
        self.assertEqual((got["notes"], "env" in document["vms"]["a"]), (["Secrets are omitted: vm shop/a"], False))
        self.assertEqual(api.ok("diff", document=document)["changes"], [])
        self.assertEqual(json.loads(api.ok("export", object="grant/bob", tenant="*", format="json")["text"]),
                         {"grants": {"bob": {"*": "viewer"}}})
        self.assertEqual([api.get("export", object=name).status for name in ("disk/a", "vms/a")], [404, 400])

        sections = json.loads(run("texts", "schema")[1])["properties"]
        keys = sections["vms"]["additionalProperties"]["properties"]
        types = {"string": str, "boolean": bool, "list": list, "map": dict}
        self.assertEqual({key: types[keys[key]["x-type"]] for key in vm}, {key: type(vm[key]) for key in vm})
        self.assertEqual([key for key in keys if keys[key].get("x-secret")], ["env", "password_hash", "user_data"])
        self.assertEqual([keys[key].get("x-fixed") for key in ("image", "user", "pool")], [True, True, None])
        self.assertTrue(sections["grants"]["additionalProperties"]["x-keys"]["tenant"]["x-fixed"])

    def test_trash_only_refuses_to_lose_a_disk(self):
        [api] = self.start(1)
        api.ok("apply", document={"vms": {"{a,b}": {"command": "sleep 600", "memory": "32M", "disk": "8M"}}})
        for _ in range(2):
            self.assertEqual(api.post("vm/delete", "key", name="a", trash_only=True, wait="deleted").status, 200)
        self.assertEqual([vm["name"] for vm in api.ok("trash/list")["vms"]], ["a"])

        self.nodes.ok("cluster", "set", "--keep-deleted", "0")
        for more in ({}, {"dry_run": True}):
            got = api.post("vm/delete", name="b", trash_only=True, **more)
            self.assertEqual((got.status, got.body["error"]["code"]), (409, "invalid_state"), got.body)
        self.assertIn("would destroy its data",
                      self.nodes.ctl("vm", "delete", "b", "c", "--trash-only", "--yes")[1]["error"]["message"])
        self.assertEqual(api.ok("vm/show", name="b")["phase"], "running")

    def test_ip_auto_gives_a_vm_on_a_lan_an_address_once(self):
        [api] = self.start(1, "--backend", "qemu")
        self.nodes.ok("network", "create", "lan", "--bridge", "br0", "--subnet", "198.51.100.0/24",
                      "--range", "198.51.100.100-198.51.100.100")
        for ip, changes, address in (("dhcp", 1, ""), ("auto", 1, "198.51.100.100"), ("auto", 0, "198.51.100.100")):
            applied = api.ok("apply", document={"vms": {"a": {**STOPPED, "network": "lan", "ip": ip}}})
            self.assertEqual((len(applied["changes"]), api.ok("vm/show", name="a")["nics"][0].get("address", "")),
                             (changes, address))


if __name__ == "__main__":
    main()
