#!/usr/bin/env python3
"""Tests authentication and authorization in the HTTP API of a TLS cluster: tokens, cookies and client certificates."""
import pathlib
import ssl
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests/integration/lib"), str(ROOT / "tests/integration/cluster")]
from api import KEY_HEADER, Api, Console, Events  # noqa: E402
from certificates import Certificates  # noqa: E402
from harness import Case, Cluster, eventually, main, without_init  # noqa: E402
from join_test import JOIN_COMMAND, Host  # noqa: E402

CLIENT_ADDRESS = "127.0.0.77"  # a client address that differs from every node's
# from the authenticator, or from the state machine if a query was already waiting
REVOKED_CODES = ("unauthenticated", "permission_denied")


class Secured(Case):
    def close_later(self, what):
        self.addCleanup(what.close)
        return what

    def three_hosts(self):
        hosts = Cluster(self.directory, [])
        self.clusters.append(hosts)
        hosts.nodes += [Host(self.directory, number) for number in (1, 2, 3)]
        join_token = JOIN_COMMAND.search(hosts[0].setup("init", "--http-name", "cloud.example"))[1]
        hosts[0].start()
        hosts[1].join_and_start(join_token)
        hosts[2].join_and_start(hosts[0].invite())
        return hosts.wait_voters()

    def test_a_token_has_its_permissions_on_every_node_until_it_is_revoked(self):
        hosts = self.three_hosts()
        root = hosts[0]
        root.ok("access", "grant", "alice", "operator", "--tenant", "shop")
        root.ok("access", "grant", "alice", "viewer", "--tenant", "crm")
        root.ok("access", "grant", "*", "admin", "--tenant", "*")
        root.ok("vm", "create", "db", "--tenant", "crm", "--node", "1", "--memory", "32M",
                "--command", "sh -c 'echo ready; cat'")
        root.ok("vm", "create", "ledger", "--tenant", "bank", "--stopped")
        root.ok("wait", "vm", "db", "--tenant", "crm")
        token = root.ok("token", "create", "alice")
        tls = ssl.create_default_context(cadata=root.tls("ca.pem"))  # also verifies the host name
        alices = [self.close_later(Api(host.url, token["token"], tls, CLIENT_ADDRESS)) for host in hosts]
        alice, anonymous = alices[0], self.close_later(Api(root.url, tls=tls))

        # Requests without a token are rejected, regardless of the permissions of `*`.
        self.assertEqual(anonymous.raw("GET", "/").status, 200)
        self.assertIn(("DNS", "cloud.example"), anonymous.connection.sock.getpeercert()["subjectAltName"])
        for header in ({}, {"Authorization": "Bearer blx1"}, {"Authorization": "Basic YTpi"}):
            for path in ("/v1/vm/list", "/v1/openapi.json", "/v1/event/follow"):
                got = anonymous.raw("GET", path, headers=header)
                self.assertEqual((got.status, got.headers["WWW-Authenticate"]), (401, "Bearer"))
        for tenant, vm in (("crm", "db"), ("bank", "ledger")):  # only an operator sees the files in a backup
            taken = "2026-12-24 02:00:00Z"
            self.assertEqual(alice.post("backup/files", vm=vm, tenant=tenant, taken=taken).status, 403)
            self.assertEqual(alice.get("backup/get", vm=vm, tenant=tenant, taken=taken, path="a/b").status, 403)
        plain = self.close_later(Api(root.url))
        self.assertIn("https://", plain.raw("GET", "/").body["error"]["hint"])

        for client in alices:
            self.assertEqual(client.ok("whoami")["name"], "alice")
            self.assertEqual(client.ok("vm/list", fields="name")["vms"], [{"name": "db"}])
        for dry_run in (True, False):
            got = alices[2].post("vm/delete", name="db", tenant="crm", dry_run=dry_run)
            self.assertEqual((got.status, got.body["error"]["message"]),
                             (403, "alice is viewer in crm, and `vm delete` requires the operator role"))
        self.assertEqual([alice.post("kv/put", key="k", value="v").status, alice.post("cluster/snapshot").status,
                          alice.get("vm/show", name="ledger", tenant="bank").status], [403, 403, 404])
        self.assertEqual(alice.get("cluster/backup").status, 403)
        self.assertEqual([alices[1].raw("PUT", "/v1/image/add?image=hers" + whose, bytes(range(256)) * 16).status
                          for whose in ("", "&tenant=crm", "&tenant=shop")], [403, 403, 200])
        own = [alice.post("vm/stop", "hers", tenant="shop", label="a=b") for _ in range(2)]
        self.assertEqual(own[0].body, own[1].body)
        [refusal] = eventually("the refusal is recorded",  # the dry run left no event
                               lambda: root.ok("event", "list", "--kind", "vm.delete")["events"])
        self.assertEqual((refusal["who"], refusal["from"].partition(":")[0], refusal["token"]),
                         ("alice", CLIENT_ADDRESS, token["id"]))

        # In a browser, one login is valid on all nodes, and a viewer's console input is discarded.
        login = anonymous.post("login", token=f" {token['token']}\n")
        cookie = login.headers["Set-Cookie"]
        self.assertEqual(login.body["result"], alice.ok("whoami"))
        self.assertRegex(cookie, "^__Host-blixard=.*; HttpOnly; Secure; SameSite=Strict$")
        browser = self.close_later(Api(hosts[1].url, tls=tls))
        browser.headers = {"Cookie": "other=1; " + cookie.partition(";")[0], "Origin": hosts[1].url}
        self.assertIn(KEY_HEADER, browser.raw("GET", "/v1/whoami").body["error"]["message"])
        browser.headers[KEY_HEADER] = login.headers[KEY_HEADER]
        console = self.close_later(Console(browser, name="db", tenant="crm"))
        console.next(Console.TEXT)
        console.wait_for_output(b"ready")
        console.send(b"x\n")
        self.assertRegex(console.next(Console.TEXT)["note"], "^your input was not delivered: alice is viewer in crm")
        self.assertEqual(browser.raw("GET", "/v1/whoami", headers={"Origin": root.url}).status, 403)

        # Signing out on one node ends the session's console on another, but neither the token nor its other sessions.
        other_session = anonymous.sign_in(token["token"])
        signed_out = anonymous.raw("POST", "/v1/logout", "{}", {
            **browser.headers, "Origin": root.url, "Content-Type": "application/json"})
        self.assertIn("Max-Age=0", signed_out.headers["Set-Cookie"])
        while "error" not in (last := console.next(Console.TEXT)):
            pass
        self.assertEqual(last["error"]["message"], "the session has ended")
        self.assertEqual(browser.get("vm/list").status, 401)
        browser.headers.update(other_session)
        console = self.close_later(Console(browser, name="db", tenant="crm"))
        console.wait_for_output(b"ready")

        # Several callers share one connection, as they do behind a proxy.
        bob = root.ok("token", "create", "bob")
        self.assertEqual([alice.raw("GET", "/v1/whoami", headers=header).body["result"]["name"]
                          for header in ({"Authorization": "Bearer " + bob["token"]}, {})], ["bob", "alice"])
        as_bob = self.close_later(Api(root.url, bob["token"], tls))
        created = [as_bob.post("token/create", "once", name="bob").body["result"] for _ in range(2)]
        self.assertEqual(created[0], created[1])
        as_bob.ok("access/grant", name="carol", role="viewer", tenant="shop")
        as_bob.ok("access/list")
        for host in hosts:  # the leader creates the backup, whichever node gets the request
            self.assertEqual(self.close_later(Api(host.url, bob["token"], tls)).raw("GET", "/v1/cluster/backup").status,
                             200)
        as_bob.ok("token/list")
        as_bob.ok("node/invite")
        self.assertEqual([n["id"] for n in as_bob.ok("node/drain", node=3, wait="empty")["nodes"]], [3])

        root.ok("token", "revoke", token["id"])
        while "error" not in (last := console.next(Console.TEXT)):
            pass
        self.assertIn(last["error"]["code"], REVOKED_CODES)
        eventually("the node has applied the revocation", lambda: alice.get("vm/list").status == 401)
        self.assertEqual(alice.post("vm/stop", "hers", tenant="shop", label="a=b").status, 401)
        self.assertEqual(anonymous.post("login", token=token["token"]).status, 401)
        self.assertNotIn(token["token"], "".join(host.log() for host in hosts))
        self.check_leader_failover(hosts, bob, tls)

    def check_leader_failover(self, hosts, token, tls):
        leader = hosts.leader()
        other = next(host for host in hosts if host is not leader)
        at_leader, at_follower = (self.close_later(Api(host.url, token["token"], tls)) for host in (leader, other))
        stream = self.close_later(Events(at_leader, tenant="t"))
        first = at_leader.post("vm/create", "a key", name="one", tenant="t", stopped=True)
        stream.until(lambda event: event["name"] == "one")
        stream.skip_to_pulse()
        leader.kill()

        def once(key, name):
            got = at_follower.post("vm/create", key, name=name, tenant="t", stopped=True)
            return got.status not in (503, 504) and got.body
        again = eventually("another node answers", lambda: once("a key", "one"))
        self.assertEqual(again["result"], first.body["result"])
        eventually("the other node accepts commands", lambda: once("another key", "two"))
        resumed = self.close_later(Events(at_follower, stream.last_id, tenant="t"))
        self.assertEqual([event["name"] for event in resumed.until(lambda event: True)], ["two"])
        at_follower.ok("token/revoke", id=token["id"])
        while (last := resumed.next())[0] != "failure":
            self.assertIsNotNone(last[0])
        self.assertIn(last[1]["error"]["code"], REVOKED_CODES)
        self.assertEqual(resumed.next(), (None, None))
        eventually("the node has applied the revocation", lambda: at_follower.get("vm/list").status == 401)
        # The revoked token is refused before the body has been sent.
        refused = at_follower.raw("POST", "/v1/vm/create",
                                  headers={"Content-Type": "application/json", "Content-Length": "1000000"})
        self.assertEqual(refused.status, 401)

    @without_init("it tests the user's own certificates")
    def test_accepts_a_client_certificate_and_serves_and_reloads_a_custom_server_certificate(self):
        certs, web = Certificates(self.directory / "certs", 1), (self.directory / "web.pem", self.directory / "web.key")

        def new_certificate(name):
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                            "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1", "-out", web[0],
                            "-keyout", web[1]], check=True, capture_output=True)
            tls = ssl.create_default_context(cafile=web[0])
            tls.load_cert_chain(*certs.files("client")[1:])
            return tls

        def who(tls):
            try:
                return self.close_later(Api(node.url, tls=tls)).ok("whoami")["name"]
            except ssl.SSLCertVerificationError:
                return None
        first = new_certificate("first")
        node = self.cluster(1, *certs.flags("node-1"), "--http-cert", str(web[0]), "--http-key", str(web[1]),
                            client_env=certs.env("node-1"))[0]
        self.assertEqual(who(first), "admin")
        second = new_certificate("second")
        eventually("the node serves the new certificate", lambda: who(second) == "admin")
        foreign = ssl.create_default_context(cafile=web[0])
        foreign.load_cert_chain(*Certificates(self.directory / "foreign").files("client")[1:])
        with self.assertRaises(OSError):
            who(foreign)


if __name__ == "__main__":
    main()
