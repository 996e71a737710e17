#!/usr/bin/env python3
"""Tests that only the node's user and root can use a cluster without TLS."""
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import wire  # noqa: E402
from harness import (  # noqa: E402
    BIN, TIMEOUT, Case, Cluster, Exited, Node, environment, eventually, main, without_init)

OWNER, OTHER, NOBODY = 61_001, 61_002, 65_534
NOT_ALLOWED = 4
REFUSAL = f"serves only its own user (uid {OWNER}) and root, but this connection belongs to uid {OTHER}"


def as_user(uid):
    return ["setpriv", "--reuid", str(uid), "--regid", str(uid), "--clear-groups"]


def socket_of(uid):
    """Returns a TCP socket that belongs to that user."""
    os.seteuid(uid)
    try:
        return socket.socket()
    finally:
        os.seteuid(0)


def endpoint(address):
    host, _, port = address.rpartition(":")
    return host, int(port)


@without_init("that is the subject")
@unittest.skipIf(os.getuid() != 0, "acting as other users needs root")
class Owner(Case):
    def setUp(self):
        super().setUp()
        self.directory.chmod(0o777)
        self.program = shutil.copy(BIN, self.directory)  # other users may be unable to enter the checkout

    def nodes_of(self, uid, *wrapper):
        program = self.directory / f"as-{uid}"
        program.write_text(f'#!/bin/sh\nexec {" ".join([*as_user(uid), *wrapper])} {self.program} "$@"\n')
        program.chmod(0o755)
        self.clusters.append(Cluster(self.directory, ["--backend", "process"]))
        self.clusters[-1].program = str(program)
        return self.clusters[-1]

    def run_as(self, uid, *words):
        done = subprocess.run([*as_user(uid), *words], capture_output=True, text=True, timeout=TIMEOUT, check=False,
                              env=environment(no_proxy="*"), cwd="/")
        return done.returncode, done.stdout + done.stderr

    def ctl_as(self, uid, node, *words):
        return self.run_as(uid, self.program, "ctl", "--connect", node.address, *words)

    def put_with_curl(self, uid, node, key):
        return self.run_as(uid, "curl", "-sw", " %{http_code}", "--json", json.dumps({"key": key, "value": "1"}),
                           f"{node.url}/v1/kv/put")[1]

    def keys(self, node):
        return [item["key"] for item in node.ok("kv", "list")["items"]]

    def test_the_owner_and_root_need_no_password_and_others_get_only_the_metrics(self):
        nodes = self.nodes_of(OWNER)
        node = nodes.add()
        nodes.add()
        nodes.wait_ready().wait_voters()
        for uid in (OWNER, 0):
            self.assertEqual(self.ctl_as(uid, node, "whoami"), (0, "owner: admin in all tenants\n"))
            self.assertRegex(self.put_with_curl(uid, node, f"by-{uid}"), " 200$")
        self.assertEqual(self.ctl_as(OWNER, nodes[1], "vm", "create", "mine", "--stopped")[0], 0)
        self.assertEqual([event["who"] for event in node.ok("event", "list", "--kind", "vm.create")["events"]],
                         ["owner"])

        code, said = self.ctl_as(OTHER, node, "vm", "create", "theirs", "--command", "true")
        self.assertEqual(code, NOT_ALLOWED, said)
        self.assertIn(REFUSAL, said)
        self.assertIn("hint: run the command as that user", said)
        for said in (self.put_with_curl(OTHER, node, "theirs"),
                     self.run_as(OTHER, "curl", "-sw", " %{http_code}", node.url)[1]):
            self.assertIn(REFUSAL, said)
            self.assertRegex(said, " 403$")
        self.assertIn("blixard_raft_term", self.run_as(OTHER, "curl", "-s", f"http://{node.metrics}/metrics")[1])
        with self.assertRaisesRegex(Exited, "serves only its own user"):
            stranger = Node(self.directory, 3, ["--backend", "process"])
            stranger.program = self.nodes_of(OTHER).program
            self.addCleanup(stranger.end)
            stranger.start("--join", node.address)
        self.assertEqual(self.keys(node), ["by-0", f"by-{OWNER}"])
        self.assertEqual([vm["name"] for vm in node.ok("vm", "list")["vms"]], ["mine"])

    def test_a_request_is_not_run_if_its_sender_has_closed_the_connection_before_the_check(self):
        """The kernel reports root as the owner of a closed socket."""
        node = self.nodes_of(OWNER).add()
        self.clusters[0].wait_ready()
        node.suspend()
        for uid in (OTHER, OWNER):
            body = json.dumps({"key": f"http-{uid}", "value": "1"}).encode()
            post = b"POST /v1/kv/put HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
            put = wire.hello() + wire.frame(wire.COMMAND, wire.kv_put(f"wire-{uid}".encode(), b"1"))
            for address, request in ((node.url.removeprefix("http://"), post % (len(body), body)), (node.address, put)):
                connection = socket_of(uid)
                connection.connect(endpoint(address))
                connection.sendall(request)
                if uid == OTHER:
                    connection.close()
                self.addCleanup(connection.close)
        node.resume()
        eventually("the requests on open connections have run", lambda: len(self.keys(node)) >= 2)
        self.assertEqual(self.keys(node), [f"http-{OWNER}", f"wire-{OWNER}"])

    def test_a_node_does_not_take_another_users_listener_for_its_peer(self):
        nodes = self.nodes_of(OWNER)
        first, second = nodes.add(), nodes.add()
        nodes.wait_ready().wait_voters()
        cluster = int(first.ok("cluster", "status")["cluster_id"], 16)
        second.kill()
        with socket_of(OTHER) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(endpoint(second.address))
            listener.listen()
            listener.settimeout(TIMEOUT)
            os.seteuid(OTHER)
            try:
                connection, _ = listener.accept()
            finally:
                os.seteuid(0)
            with connection:
                connection.sendall(wire.hello(wire.PEER, cluster=cluster, node=2))
                eventually("node 1 refuses the listener", lambda: REFUSAL in first.log())

    def test_in_a_user_namespace_the_owner_passes_unless_all_others_have_the_same_uid(self):
        if self.run_as(OWNER, "unshare", "--user", "true")[0] != 0:
            self.skipTest("users cannot create user namespaces")
        with self.assertRaisesRegex(Exited, "all other users have its uid.*blixard init"):
            self.nodes_of(OWNER, "unshare", "--user").add()
        for mapping in ("--map-current-user", "--map-root-user"):  # as with rootless podman and docker
            shutil.rmtree(self.directory / "node1", ignore_errors=True)
            node = self.nodes_of(OWNER, "unshare", mapping).add()
            self.assertEqual(self.ctl_as(OWNER, node, "kv", "put", "a", "1")[0], 0)
            code, said = self.ctl_as(OTHER, node, "kv", "put", "a", "2")
            self.assertEqual(code, NOT_ALLOWED, said)
            self.assertIn(f"belongs to uid {NOBODY}", said)
            node.end()


if __name__ == "__main__":
    main()
