#!/usr/bin/env python3
"""Roles between real processes: what people of one tenant can do and see, by way of any node, and when that ends."""
import hashlib
import json
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import wire  # noqa: E402
from api import connect, tls_context  # noqa: E402
from harness import BIN, TIMEOUT, Case, environment, eventually, main, run  # noqa: E402
from tls_test import TlsCase  # noqa: E402

NOT_FOUND, NOT_ALLOWED, NO_NODE, CONFLICT = 3, 4, 5, 6
PERMISSION_DENIED = 13  # on the wire
CHATTY = ("--memory", "32M", "--command", "sh -c 'while echo hello; do sleep 0.2; done'")


class Person:
    """Somebody with these variables."""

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
        """The error."""
        code, answer = self.ctl(line, *more, at=at)
        self.test.assertEqual(code, expected, (line, answer))
        return answer["error"]


class Locked(TlsCase):
    """`*` has nothing; the client's certificate is called admin and has no row."""

    def locked(self, size):
        self.nodes = self.tls_cluster(size)
        eventually("all know rights", lambda: self.nodes.ok("cluster", "status")["level"] >= 2)
        self.anybody = Person(self, self.nodes, self.certs.env("client"))
        self.root = Person(self, self.nodes, self.certs.env("node-1"))
        self.anybody.ok("access revoke *")
        self.nodes.client_env.update(self.root.env)
        return self.nodes

    def person(self, name, *grants):
        for grant in grants:
            self.root.ok(f"access grant {name} {grant}")
        [word] = set(re.findall("blx1[a-z0-9]+", json.dumps(self.root.ok(f"token create {name}"))))
        return Person(self, self.nodes, {"BLIXARD_TOKEN": word})

    def line_to(self, node, name="client"):
        return wire.Wire(node, wire.hello(), tls=tls_context(*self.certs.files(name)))

    def test_people_of_a_tenant_do_and_see_what_is_theirs_by_way_of_any_node(self):
        nodes = self.locked(3)
        self.root.ok("vm create db --tenant crm --node 2 --env PASSWORD=hush", *CHATTY)
        self.root.ok("vm create ledger --tenant bank --node 3", *CHATTY)
        self.root.ok("wait vm db --tenant crm")
        alice = self.person("alice", "operator --tenant shop", "viewer --tenant crm")
        for node in nodes:
            with self.subTest(node.number):
                alice.ok(f"vm create web{node.number} --tenant shop --memory 32M", at=node)
                error = alice.fails(NOT_ALLOWED, "vm delete db --tenant crm", at=node)
                self.assertEqual(
                    (error["code"], error["message"], error["hint"]),
                    ("permission_denied", "alice is viewer in crm, and `vm delete` takes an operator",
                     "an admin of crm can: access grant alice operator --tenant crm"))
                eventually("she sees the console",
                           lambda: "hello" in json.dumps(alice.ok("vm logs db --tenant crm", at=node)))
                for line in ("vm list", "vm list --stale", "vm show db --tenant crm", "node list", "cluster status"):
                    self.assertNotRegex(json.dumps(alice.ok(line, at=node)), "ledger|bank|hush", line)
                for line in ("vm show {} --tenant bank", "vm logs {} --tenant bank", "vm explain {} --tenant bank"):
                    there, absent = (alice.fails(NOT_FOUND, line.format(n), at=node) for n in ("ledger", "absent"))
                    self.assertEqual(json.dumps(there).replace("ledger", "absent"), json.dumps(absent))
                for line in ("kv put k v", "kv get k", "cluster remove 3", "node cordon 1", "quota set shop --vms 9",
                             f"cluster backup {self.directory}/backup", "vm create x --tenant shop --command id",
                             "access grant alice admin --tenant shop"):
                    alice.fails(NOT_ALLOWED, line, at=node)
                self.anybody.fails(NOT_ALLOWED, "vm list", at=node)
        self.assertIn("hush", json.dumps(self.root.ok("vm show db --tenant crm")))

        # The nodes' own work goes on.
        alice.ok("wait vm web1 --tenant shop")
        on = alice.ok("vm show web1 --tenant shop")["node"]
        for name, tenant in (("db", "crm"), ("ledger", "bank")):
            self.root.ok(f"vm delete {name} --tenant {tenant} --force")
        self.root.ok(f"node drain {on}")
        self.assertNotEqual(alice.ok("vm show web1 --tenant shop")["node"], on)
        self.assertEqual(len(set(nodes.digests())), 1)

        # A member that replays its log knows the same; without a majority it shows by that.
        nodes[0].terminate()
        nodes[0].start()
        nodes.wait_ready()
        self.assertEqual(len(set(nodes.digests())), 1)
        for node in nodes[1:]:
            node.kill()
        eventually("nobody leads", lambda: nodes[0].ok("cluster", "status", "--stale")["leader"] == 0)
        self.assertIn("web1", json.dumps(alice.ok("vm list --stale")))
        self.anybody.fails(NOT_ALLOWED, "vm list --stale")
        self.root.fails(NO_NODE, "access grant alice admin --tenant crm")

    def test_rights_end_under_what_is_open_and_files_are_their_tenants(self):
        [node] = self.locked(1)
        self.root.ok("vm create db --tenant crm", *CHATTY)
        self.root.ok("wait vm db --tenant crm")
        bob = self.person("bob", "operator --tenant crm")
        file = self.directory / "gold.raw"
        file.write_bytes(b"\1" * 4096)
        self.assertIn("without --tenant", bob.fails(NOT_ALLOWED, f"image add gold {file}")["message"])
        self.assertEqual(list(node.data.glob("images/upload-*")), [], "he heard it before the upload")
        bob.fails(NOT_ALLOWED, f"image add gold --on-node {file} --tenant crm")
        bob.ok(f"image add gold {file} --tenant crm")

        self.root.ok("access grant admin operator --tenant shop")
        self.assertNotIn("gold", json.dumps(self.anybody.ok("image list")))
        self.anybody.fails(NOT_FOUND, "vm create copy --tenant shop --image gold")
        piece = wire.field(92, wire.field(1, hashlib.sha256(file.read_bytes()).digest()) + wire.field(3, 100))
        typing = wire.field(97, wire.field(1, b"crm") + wire.field(2, b"db") + wire.field(3, b"x"))
        with self.line_to(node) as line:
            def code(query):
                line.send(wire.frame(wire.LOCAL, query))
                return line.receive()[2].get(1, 0)
            self.assertEqual(code(piece), PERMISSION_DENIED, "who knows the hash does not have the file")
            self.assertEqual(code(piece + wire.field(130, wire.field(2, 1))), PERMISSION_DENIED)
            self.root.ok("access grant admin viewer --tenant crm")
            self.assertEqual((code(piece), code(typing)), (PERMISSION_DENIED, PERMISSION_DENIED))
            self.root.ok("access grant admin operator --tenant crm")
            self.assertEqual((code(piece), code(typing)), (0, PERMISSION_DENIED), "db is a process of the host")
            self.root.ok("access revoke admin --tenant crm")
            self.assertEqual(code(piece), PERMISSION_DENIED)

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

    def test_a_task_says_who_began_it_and_is_seen_and_cancelled_by_its_tenant_alone(self):
        nodes = self.locked(2)
        alice, bob = self.person("alice", "operator --tenant shop"), self.person("bob", "viewer --tenant shop")
        eve = self.person("eve", "operator --tenant crm")
        with connect(nodes[1].url, tls_context(self.certs.files("client")[0])) as line:
            line.sendall(b"PUT /v1/image/add?image=half&tenant=shop HTTP/1.1\r\nContent-Length: 1000000\r\n"
                         b"Authorization: Bearer " + alice.env["BLIXARD_TOKEN"].encode() + b"\r\n\r\n")

            def after_more(holds):
                line.sendall(bytes(range(256)) * 2)  # it is not silent, and does not end
                return holds()
            [task] = eventually("it is a task", lambda: after_more(lambda: bob.ok("task list", at=nodes[0])["tasks"]))
            self.assertEqual((task["by"], task["tenant"]), ("alice", "shop"))
            self.assertEqual(eve.ok("task list")["tasks"], [])
            eve.fails(NOT_FOUND, f"task cancel {task['id']}")
            bob.fails(NOT_ALLOWED, f"task cancel {task['id']}")
            alice.ok(f"task cancel {task['id']}", at=nodes[0])
            eventually("it has ended", lambda: not bob.ok("task list")["tasks"])
            line.sendall(bytes(1))
            self.assertIn("was cancelled", line.makefile().read())

    def test_a_refused_client_that_asks_without_end_leaves_next_to_nothing_in_the_log(self):
        [node] = self.locked(1)
        delete = wire.frame(wire.COMMAND, wire.field(21, wire.field(2, b"db") + wire.field(3, 5)))
        before = self.root.ok("cluster digest")["index"]
        with self.line_to(node) as line:
            for _ in range(30):
                line.send(delete * 100)
                self.assertTrue(all(line.receive()[2].get(1) for _ in range(100)))
        self.assertLess(self.root.ok("cluster digest")["index"] - before, 200, "of 3,000")
        self.root.ok("kv put others go-on")

    def test_a_witness_serves_nobody_and_a_removed_node_is_nobody(self):
        self.certs.make(4)
        nodes = self.locked(3)
        witness = nodes.add("--witness", *self.certs.flags("node-4"))
        eventually("it passes nothing on", lambda: "witness" in json.dumps(self.anybody.ctl("kv put k v", at=witness)))
        self.root.fails(NOT_FOUND, "kv get k", at=nodes[0])
        third = Person(self, nodes, self.certs.env("node-3"))
        third.ok("kv put k v", at=nodes[0])
        self.root.ok("cluster remove 3", at=nodes[0])
        eventually("node 1 has applied it", lambda: third.ctl("kv get k", at=nodes[0])[0] == NOT_ALLOWED)
        for line in ("vm list", "cluster remove 2", "access grant eve admin --tenant *"):
            self.assertIn("not a member", third.fails(NOT_ALLOWED, line, at=nodes[0])["message"])


class Plain(Case):
    def test_without_tls_nobody_has_a_name(self):
        cluster = self.cluster(1)
        eventually("all know rights", lambda: cluster.ok("cluster", "status")["level"] >= 2)
        code, answer = cluster.ctl("access", "revoke", "*")
        self.assertEqual(code, CONFLICT, answer)
        self.assertIn("does not use TLS", answer["error"]["message"])
        cluster.ok("kv", "put", "k", "v")


if __name__ == "__main__":
    main()
