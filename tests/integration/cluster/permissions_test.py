#!/usr/bin/env python3
"""Tests roles on real nodes: what a tenant's users can do and see through any node, and what revocation stops."""
import hashlib
import json
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import wire  # noqa: E402
from api import connect, tls_context  # noqa: E402
from harness import BIN, TIMEOUT, Case, environment, eventually, main, run, without_init  # noqa: E402
from tls_test import TlsCase  # noqa: E402

NOT_FOUND, NOT_ALLOWED, NO_NODE, CONFLICT = 3, 4, 5, 6
PERMISSION_DENIED = 13  # the error code in the wire protocol
CHATTY = ("--memory", "32M", "--command", "sh -c 'while echo hello; do sleep 0.2; done'")


class User:
    """A user who is authenticated by the environment variables in `env`."""

    def __init__(self, test, cluster, env):
        self.test, self.cluster, self.env = test, cluster, env

    def ctl(self, line, *more, at=None):
        nodes = [at] if at else self.cluster.running()
        code, out, err = run("ctl", "--connect", ",".join(n.address for n in nodes), "-o", "json", *line.split(), *more,
                             env=self.env)
        return code, json.loads(out or err)

    def ok(self, line, *more, at=None):
        code, answer = self.ctl(line, *more, at=at)
        self.test.assertEqual(code, 0, (line, answer))
        return answer["result"]

    def fails(self, expected, line, *more, at=None):
        """Asserts that the command fails with the exit code `expected`, and returns its error."""
        code, answer = self.ctl(line, *more, at=at)
        self.test.assertEqual(code, expected, (line, answer))
        return answer["error"]


class RolesCase(Case):
    def locked(self, size):
        """Starts a cluster in which `*` has no role."""
        self.nodes = self.cluster(size)
        self.root = User(self, self.nodes, self.nodes[0].root_env)
        return self.nodes

    def person(self, name, *grants):
        for grant in grants:
            self.root.ok(f"access grant {name} {grant}")
        [token] = set(re.findall("blx1[a-z0-9]+", json.dumps(self.root.ok(f"token create {name}"))))
        return User(self, self.nodes, {"BLIXARD_TOKEN": token})


class Roles(RolesCase):
    def test_users_can_only_use_and_see_their_tenants_through_any_node(self):
        nodes = self.locked(3)
        self.root.ok("vm create db --tenant crm --node 2 --env PASSWORD=hush", *CHATTY)
        self.root.ok("vm create ledger --tenant bank --node 3", *CHATTY)
        self.root.ok("wait vm db --tenant crm")
        alice = self.person("alice", "operator --tenant shop", "viewer --tenant crm")
        stranger = self.person("stranger")
        for node in nodes:
            with self.subTest(node.number):
                alice.ok(f"vm create web{node.number} --tenant shop --memory 32M", at=node)
                error = alice.fails(NOT_ALLOWED, "vm delete db --tenant crm", at=node)
                self.assertEqual(
                    (error["code"], error["message"], error["hint"]),
                    ("permission_denied", "alice is viewer in crm, and `vm delete` requires the operator role",
                     "an admin of crm can run: access grant alice operator --tenant crm"))
                eventually("alice sees the console",
                           lambda: "hello" in json.dumps(alice.ok("vm logs db --tenant crm", at=node)))
                for line in ("vm list", "vm list --stale", "vm show db --tenant crm", "node list", "cluster status"):
                    self.assertNotRegex(json.dumps(alice.ok(line, at=node)), "ledger|bank|hush", line)
                for line in ("vm show {} --tenant bank", "vm logs {} --tenant bank", "vm explain {} --tenant bank"):
                    hidden, absent = (alice.fails(NOT_FOUND, line.format(n), at=node) for n in ("ledger", "absent"))
                    self.assertEqual(json.dumps(hidden).replace("ledger", "absent"), json.dumps(absent))
                for line in ("kv put k v", "kv get k", "cluster remove 3", "node cordon 1", "quota set shop --vms 9",
                             f"cluster backup {self.directory}/backup", "vm create x --tenant shop --command id",
                             "access grant alice admin --tenant shop"):
                    alice.fails(NOT_ALLOWED, line, at=node)
                stranger.fails(NOT_ALLOWED, "vm list", at=node)
        self.assertIn("hush", json.dumps(self.root.ok("vm show db --tenant crm")))

        # The nodes' own operations are not restricted.
        alice.ok("wait vm web1 --tenant shop")
        on = alice.ok("vm show web1 --tenant shop")["node"]
        for name, tenant in (("db", "crm"), ("ledger", "bank")):
            self.root.ok(f"vm delete {name} --tenant {tenant} --force")
        self.root.ok(f"node drain {on}")
        self.assertNotEqual(alice.ok("vm show web1 --tenant shop")["node"], on)
        self.assertEqual(len(set(nodes.digests())), 1)

        # A node that replays its log has the same permissions, and enforces them on stale reads without a majority.
        nodes[0].terminate()
        nodes[0].start()
        nodes.wait_ready()
        self.assertEqual(len(set(nodes.digests())), 1)
        for node in nodes[1:]:
            node.kill()
        eventually("there is no leader", lambda: nodes[0].ok("cluster", "status", "--stale")["leader"] == 0)
        self.assertIn("web1", json.dumps(alice.ok("vm list --stale")))
        stranger.fails(NOT_ALLOWED, "vm list --stale")
        self.root.fails(NO_NODE, "access grant alice admin --tenant crm")

    def test_a_task_records_its_user_and_only_its_tenant_can_see_or_cancel_it(self):
        nodes = self.locked(2)
        alice, bob = self.person("alice", "operator --tenant shop"), self.person("bob", "viewer --tenant shop")
        eve = self.person("eve", "operator --tenant crm")
        with connect(nodes[1].url) as line:
            line.sendall(b"PUT /v1/image/add?image=half&tenant=shop HTTP/1.1\r\nContent-Length: 1000000\r\n"
                         b"Authorization: Bearer " + alice.env["BLIXARD_TOKEN"].encode() + b"\r\n\r\n")

            def after_more(condition):
                line.sendall(bytes(range(256)) * 2)  # keep the upload alive without finishing it
                return condition()
            [task] = eventually("the upload appears as a task",
                                lambda: after_more(lambda: bob.ok("task list", at=nodes[0])["tasks"]))
            self.assertEqual((task["by"], task["tenant"]), ("alice", "shop"))
            self.assertEqual(eve.ok("task list")["tasks"], [])
            eve.fails(NOT_FOUND, f"task cancel {task['id']}")
            bob.fails(NOT_ALLOWED, f"task cancel {task['id']}")
            alice.ok(f"task cancel {task['id']}", at=nodes[0])
            eventually("the task has ended", lambda: not bob.ok("task list")["tasks"])
            line.sendall(bytes(1))
            self.assertIn("was cancelled", line.makefile().read())


@without_init("it tests users who have a client certificate, which only an own CA can issue")
class CertificateUsers(TlsCase, RolesCase):
    """The client certificate is named admin, and has no role."""

    def locked(self, size):
        self.nodes = self.tls_cluster(size)
        self.cert_user = User(self, self.nodes, self.certs.env("client"))
        self.root = User(self, self.nodes, self.certs.env("node-1"))
        self.cert_user.ok("access revoke *")
        self.nodes.client_env.update(self.root.env)
        return self.nodes

    def connect_wire(self, node, name="client"):
        return wire.Wire(node, wire.hello(), tls=tls_context(*self.certs.files(name)))

    def test_revocation_applies_to_open_connections_and_images_belong_to_their_tenant(self):
        [node] = self.locked(1)
        self.root.ok("vm create db --tenant crm", *CHATTY)
        self.root.ok("wait vm db --tenant crm")
        bob = self.person("bob", "operator --tenant crm")
        file = self.directory / "gold.raw"
        file.write_bytes(b"\1" * 4096)
        bob.fails(NOT_ALLOWED, f"image add gold {file} --tenant shop")
        self.assertEqual(list(node.data.glob("images/upload-*")), [], "the request must be rejected before the upload")
        bob.fails(NOT_ALLOWED, f"image add gold --on-node {file} --tenant crm")
        self.assertEqual(bob.ok(f"image add gold {file}")["tenant"], "crm")  # his only tenant

        self.root.ok("access grant admin operator --tenant shop")
        self.assertNotIn("gold", json.dumps(self.cert_user.ok("image list")))
        self.cert_user.fails(NOT_FOUND, "vm create copy --tenant shop --image gold")
        chunk = wire.field(92, wire.field(1, hashlib.sha256(file.read_bytes()).digest()) + wire.field(3, 100))
        typing = wire.field(97, wire.field(1, b"crm") + wire.field(2, b"db") + wire.field(3, b"x"))
        with self.connect_wire(node) as line:
            def code(query):
                line.send(wire.frame(wire.LOCAL, query))
                return line.receive()[2].get(1, 0)
            self.assertEqual(code(chunk), PERMISSION_DENIED, "the hash alone must not give access")
            self.assertEqual(code(chunk + wire.field(130, wire.field(2, 1))), PERMISSION_DENIED)
            self.root.ok("access grant admin viewer --tenant crm")
            self.assertEqual((code(chunk), code(typing)), (PERMISSION_DENIED, PERMISSION_DENIED))
            self.root.ok("access grant admin operator --tenant crm")
            self.assertEqual((code(chunk), code(typing)), (0, PERMISSION_DENIED),
                             "operators must not type to a process VM")
            self.root.ok("access revoke admin --tenant crm")
            self.assertEqual(code(chunk), PERMISSION_DENIED)

        with subprocess.Popen([BIN, "ctl", "--connect", node.address, *"vm logs db --tenant crm --follow".split()],
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                              env=environment(**bob.env)) as following:
            try:
                self.assertIn("hello\n", following.stdout)
                self.root.ok("access revoke bob")
                _, err = following.communicate(timeout=TIMEOUT)
            finally:
                following.kill()
        self.assertEqual(following.returncode, NOT_ALLOWED, err)

    def test_a_flood_of_denied_requests_adds_few_log_entries(self):
        [node] = self.locked(1)
        delete = wire.frame(wire.COMMAND, wire.field(21, wire.field(2, b"db") + wire.field(3, 5)))
        before = self.root.ok("cluster digest")["index"]
        with self.connect_wire(node) as line:
            for _ in range(30):
                line.send(delete * 100)
                self.assertTrue(all(line.receive()[2].get(1) for _ in range(100)))
        self.assertLess(self.root.ok("cluster digest")["index"] - before, 200,
                        "most of the 3,000 rejections must not be logged")
        self.root.ok("kv put others go-on")

    def test_a_witness_does_not_bypass_permissions_and_a_removed_node_has_none(self):
        self.certs.make(4)
        nodes = self.locked(3)
        witness = nodes.add("--witness", *self.certs.flags("node-4"))
        eventually("the witness rejects the request",
                   lambda: "witness" in json.dumps(self.cert_user.ctl("kv put k v", at=witness)))
        self.root.fails(NOT_FOUND, "kv get k", at=nodes[0])
        third = User(self, nodes, self.certs.env("node-3"))
        third.ok("kv put k v", at=nodes[0])
        self.root.ok("cluster remove 3", at=nodes[0])
        eventually("node 1 has applied the removal", lambda: third.ctl("kv get k", at=nodes[0])[0] == NOT_ALLOWED)
        for line in ("vm list", "cluster remove 2", "access grant eve admin --tenant *"):
            self.assertRegex(third.fails(NOT_ALLOWED, line, at=nodes[0])["message"], "not a member|was removed")


@without_init("that is the subject")
class Plain(Case):
    def test_without_tls_access_cannot_be_restricted(self):
        cluster = self.cluster(1)
        code, answer = cluster.ctl("access", "revoke", "*")
        self.assertEqual(code, CONFLICT, answer)
        self.assertIn("does not use TLS", answer["error"]["message"])
        cluster.ok("kv", "put", "k", "v")


if __name__ == "__main__":
    main()
