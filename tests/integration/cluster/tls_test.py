#!/usr/bin/env python3
"""Tests mutual TLS between real processes: a working cluster, each kind of rejection and its message, certificate
renewal without a restart, and non-loopback addresses.
"""
import ctypes
import datetime
import json
import os
import pathlib
import random
import re
import shutil
import ssl
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import wire  # noqa: E402
from certificates import Certificates  # noqa: E402
from harness import SEED, Case, Cluster, Exited, Node, eventually, fetch, full, main, run, without_init  # noqa: E402

USAGE, CONFIGURATION, BIND, FOREIGN, TLS = 2, 3, 4, 6, 14  # exit codes of a node
NOT_AUTHORISED = 4  # exit code of a client


def tls_failures(node, reason):
    """Returns the node's count of connections that failed TLS for this reason."""
    text = fetch(node.ready["metrics"], "/metrics")[1]
    [value] = re.findall(rf'^blixard_net_tls_failures_total{{reason="{reason}"}} (\S+)$', text, re.M)
    return float(value)


@without_init("it tests clusters with the user's own certificates")
class TlsCase(Case):
    def setUp(self):
        super().setUp()
        self.certs = Certificates(self.directory / "certs", 1, 2, 3)

    def tls_cluster(self, size, *flags):
        return self.cluster(
            size,
            *flags,
            each=[self.certs.flags(f"node-{i + 1}") for i in range(size)],
            client_env=self.certs.env("client"),
        )

    def refused_start(self, code, *flags, messages, number=1):
        """Asserts that a node exits with `code`, and that its fatal event contains every string in `messages`."""
        node = Node(self.directory / "refused", number, ["--backend", "process", *flags])
        node.log_path.parent.mkdir(exist_ok=True)
        with self.assertRaises(Exited) as refused:
            node.start()
        self.assertEqual(refused.exception.code, code, refused.exception)
        self.assertEqual(refused.exception.fatal["code"], code)
        for words in messages:
            self.assertIn(words, refused.exception.fatal["error"])

    def refused_client(self, node, *flags, messages, env=None):
        code, out, err = run(
            "ctl", "--connect", node.address, "-o", "json", *flags, "kv", "get", "k", env=env
        )
        self.assertEqual(code, NOT_AUTHORISED, out + err)
        answer = json.loads(out)
        self.assertEqual((answer["op"], answer["error"]["code"]), ("fail", "unauthenticated"), answer)
        for words in messages:
            self.assertIn(words, answer["error"]["message"] + answer["error"].get("hint", ""))


class Works(TlsCase):
    def test_three_nodes_survive_the_death_of_their_leader(self):
        cluster = self.tls_cluster(3)
        cluster.ok("kv", "put", "k", "before")
        dead = cluster.leader()
        dead.kill()
        leader = cluster.leader()
        self.assertIsNot(leader, dead)
        leader.ok("kv", "put", "k", "after")
        dead.start()
        cluster.wait_ready().wait_voters()
        self.assertEqual(dead.ok("kv", "get", "k")["value"], "after")
        self.assertEqual(len(set(cluster.digests())), 1)
        for node in cluster:
            self.assertEqual(node.terminate()[0], 0)

    def test_every_client_accepts_the_tls_flags_and_a_node_certificate(self):
        cluster = self.tls_cluster(1)
        node = cluster[0]
        where = ("--connect", node.address)
        for name in ("client", "node-1", "node-2"):
            with self.subTest(name):
                flags = self.certs.flags(name)
                code, out, err = run("ctl", *where, *flags, "kv", "put", "k", name)
                self.assertEqual(code, 0, err)
                code, out, err = run("ctl", *where, "kv", "get", "k", *flags)  # flags after the command
                self.assertEqual((code, out), (0, name + "\n"), err)
        env = self.certs.env("client")
        code, out, err = run("repl", *where, stdin="kv get k\n", env=env)
        self.assertEqual((code, out), (0, "node-2\n"), err)
        code, out, err = run("ctl", *where, "--jsonl", stdin="kv get k\n", env=env)
        self.assertEqual((code, json.loads(out)["result"]["value"]), (0, "node-2"), err)
        code, out, err = run(
            "bench", "kv", *where, "--seconds", "1", "-o", "json", *self.certs.flags("client")
        )
        self.assertEqual((code, json.loads(out)["errors"]), (0, 0), err)

    @full
    def test_recover_detects_live_members_with_and_without_certificates(self):
        cluster = self.tls_cluster(3)
        first, second, third = cluster
        old = cluster.ok("cluster", "status")["cluster_id"]
        first.end()
        second.end()
        words = ("recover", "--data-dir", str(first.data), "--cluster-id", old)
        flags = self.certs.flags("client")
        for more in ((), flags):
            code, _, err = run(*words, *more)
            self.assertEqual(code, 1, err)
            self.assertIn(f"node 3 at {third.address} is not lost", err)
        third.end()
        code, _, err = run(*words, *flags)
        self.assertEqual(code, 0, err)
        first.start()
        self.assertEqual(first.ok("cluster", "status")["leader"], 1)

    def test_a_snapshot_reaches_a_new_node_over_the_bulk_connection(self):
        cluster = self.tls_cluster(1)
        rng = random.Random(SEED)
        for i in range(40):
            cluster.ok("kv", "put", f"large{i}", rng.randbytes(60_000).hex())
        cluster.ok("cluster", "snapshot")
        # The log keeps recent entries after a snapshot. Write more than that, so that a new node needs the snapshot.
        end = cluster.ok("cluster", "status")["commit_index"] + 11_000
        while cluster.ok("cluster", "status")["commit_index"] < end:
            code, out, err = run(
                "bench", "kv", "--connect", cluster[0].address, "--keys", "100", "--value-bytes",
                "64", "--seconds", "1", "-o", "json", env=cluster.client_env,
            )
            self.assertEqual((code, json.loads(out)["errors"]), (0, 0), err)
        cluster.ok("cluster", "snapshot")
        cluster.add(*self.certs.flags("node-2"))
        cluster.wait_ready().wait_voters()
        self.assertEqual(len(set(cluster.digests())), 1)
        sizes = [int(n) for n in re.findall(r"sending snapshot \d+ \((\d+) bytes\)", cluster[0].log())]
        self.assertGreater(max(sizes), 1_000_000)

    def test_status_shows_the_name_and_certificate_expiry_of_a_witness(self):
        cluster = self.tls_cluster(2)
        self.certs.make(3, days=5)
        witness = cluster.add("--witness", *self.certs.flags("node-3"))

        def expiring():
            nodes = cluster.ok("cluster", "status")["nodes"]
            return [n["name"] for n in nodes if n["certificate_ends"]]

        eventually("only the witness's certificate expires soon", lambda: expiring() == ["node-3"])
        witness.kill()
        witness.start("--name", "arbiter")
        eventually("the witness has its new name", lambda: expiring() == ["arbiter"])

    def test_new_certificates_are_used_without_a_restart(self):
        cluster = self.tls_cluster(3)
        first, _, third = cluster
        pids = [n.pid for n in cluster]
        third.kill()
        (self.certs.directory / "node-1.pem").write_text("nonsense")
        third.start()
        eventually("node 1 logs the bad file", lambda: "but cannot be used" in first.log())
        self.assertIn("node-1.pem contains no certificate", first.log())
        cluster.wait_ready()
        third.kill()
        self.certs.make(1, 2, 3, days=5)
        third.start()
        eventually(
            "node 1 loads the new file", lambda: "new TLS certificates were read" in first.log()
        )
        until = subprocess.run(
            ["openssl", "x509", "-enddate", "-noout", "-dateopt", "iso_8601",
             "-in", self.certs.directory / "node-1.pem"], capture_output=True, text=True, check=True,
        ).stdout.strip().removeprefix("notAfter=").replace("Z", "+00:00")  # fmt: skip
        expiry = f"{datetime.datetime.fromisoformat(until).timestamp():.0f}"
        eventually(
            f"the metrics show that the certificate expires at {expiry}",
            lambda: expiry in first.ok("metrics", "certificate_expires")["lines"][-1],
        )
        eventually(
            "cluster status shows the approaching expiry",
            lambda: str(third.ok("cluster", "status")["nodes"][0]["certificate_ends"]) == expiry,
        )
        cluster.wait_ready()
        cluster.ok("kv", "put", "k", "v")
        self.assertEqual([n.pid for n in cluster][:2], pids[:2])


class Refuses(TlsCase):
    def test_clients_without_a_valid_certificate_get_the_reason(self):
        cluster = self.tls_cluster(1)
        node = cluster[0]
        other = Certificates(self.directory / "other", 1)
        self.refused_client(node, messages=["node 1 requires TLS", "--tls-ca"])
        self.refused_client(node, *other.flags("client"), messages=["from a different CA", "tls-ca"])
        # A client that trusts this CA but has a certificate from the other one detects the problem itself.
        shutil.copy(self.certs.directory / "ca.pem", other.directory / "ca.pem")
        self.refused_client(node, *other.flags("client"), messages=["cannot be verified against the CA"])
        self.certs.make(7, days=-1)
        self.refused_client(node, *self.certs.flags("node-7"), messages=["expired on", "new certificate"])
        self.assertGreaterEqual(tls_failures(node, "plaintext"), 1)
        self.assertGreaterEqual(tls_failures(node, "refused"), 1)
        log = eventually("the node logs the rejected clients", lambda: "refused 127.0.0.1" in node.log() and node.log())
        self.assertIn("it does not use TLS", log)
        node.ok("kv", "put", "k", "the node is well")

    def test_tls_to_a_node_without_tls_is_reported_on_both_sides(self):
        node = self.cluster(1)[0]
        self.refused_client(
            node, *self.certs.flags("client"), messages=["it does not use TLS, but this side does"]
        )
        eventually("the node logs the reason", lambda: "it uses TLS, but this node does not" in node.log())

    def test_flags_that_are_not_complete_are_an_error(self):
        ca, cert, key = self.certs.flags("client")[1::2]
        for flags, missing in (
            (["--tls-ca", ca], "tls-cert"),
            (["--tls-cert", cert, "--tls-key", key], "tls-ca"),
            (["--tls-ca", ca, "--tls-cert", cert], "tls-key"),
        ):
            self.refused_start(CONFIGURATION, *flags, messages=[f"{missing} is missing"])
            for program in (["ctl", "kv", "get", "k"], ["repl"], ["bench", "kv"]):
                code, _, err = run(*program, *flags)
                self.assertEqual(code, USAGE, err)
                self.assertIn(f"--{missing} is missing", err)

    def test_a_node_with_wrong_files_does_not_start(self):
        ca, cert, key = self.certs.flags("node-1")[1::2]
        self.certs.make(5, days=-1)
        other = Certificates(self.directory / "other", 1)

        def flags(ca=ca, cert=cert, key=key):
            return ["--tls-ca", ca, "--tls-cert", cert, "--tls-key", key, "--bootstrap"]

        none = str(self.directory / "none.pem")
        other_key = self.certs.flags("node-2")[-1]
        for wrong, messages in (
            (flags(ca=none), ["tls-ca", none, "No such file"]),
            (flags(cert=none), ["tls-cert", none, "No such file"]),
            (flags(key=none), ["tls-key", none, "No such file"]),
            (flags(key=other_key), [other_key, "does not match the certificate in", cert]),
            (flags(cert=key), [key, "contains no certificate"]),
            (flags(key=cert), [cert, "contains no readable private key"]),
            (flags(ca=str(other.directory / "ca.pem")), [cert, "cannot be verified against the CA"]),
            (self.certs.flags("client") + ["--bootstrap"], ["client admin", "this is node 1"]),
            (self.certs.flags("node-2") + ["--bootstrap"], ["certificate of node 2", "node 1"]),
        ):
            with self.subTest(messages):
                self.refused_start(TLS, *wrong, messages=messages)
        self.refused_start(
            TLS, *self.certs.flags("node-5"), "--bootstrap", messages=["expired on"], number=5
        )
        self.assertFalse((self.directory / "refused/node1").exists(), "nothing may be created")

    def test_check_exits_with_the_same_code_as_a_start(self):
        first, node = self.tls_cluster(2)
        foreign_node = Node(self.directory / "outsider", 1, ["--backend", "process", "--bootstrap"])
        foreign_node.log_path.parent.mkdir()
        self.addCleanup(foreign_node.end)
        foreign_node.start(*self.certs.flags("node-1"))
        foreign = Certificates(self.directory / "foreign", 2)
        own = self.certs.flags("node-2")
        usual = {"--bind": node.address, "--metrics": node.metrics, **dict(zip(own[::2], own[1::2]))}
        ca, cert, key = foreign.files("node-2")
        rows = [
            (CONFIGURATION, {"--witness": "true"}),
            (FOREIGN, {"--join": foreign_node.address}),
            (BIND, {"--metrics": node.address}),
            (BIND, {"--bind": "192.0.2.1:7001"}),  # reserved for documentation, so no host has it
            (CONFIGURATION, {"--dial": "1=foo:7001"}),
            (CONFIGURATION, {"--memory": "2P"}),
            (TLS, {"--tls-cert": cert, "--tls-key": key}),
        ]

        def exit_code_with(changes, *check):
            flags = [f"{k}={v}" for k, v in {**usual, **changes}.items() if v]
            return run("node", *check, "--id=2", f"--data-dir={node.data}", "--backend=process", *flags)[0]

        self.assertEqual(exit_code_with({"--join": first.address}, "--check"), 0)
        self.assertEqual(exit_code_with({"--metrics": "127.1:0"}, "--check"), 0,
                         "the address must be resolved like a host name")
        checked = [exit_code_with(changes, "--check") for _, changes in rows]
        # With these settings the node would start but could not reach its peers.
        self.assertEqual(exit_code_with({"--tls-ca": ca, "--tls-cert": cert, "--tls-key": key}, "--check"), TLS)
        plain = dict.fromkeys(own[::2])
        self.assertEqual(exit_code_with(plain, "--check"), TLS)
        node.kill()
        for (code, changes), check_code in zip(rows, checked):
            with self.subTest(changes):
                self.assertEqual((check_code, exit_code_with(changes)), (code, code))
        first.kill()
        self.assertEqual(exit_code_with(plain, "--check"), 0, "with all nodes stopped TLS can be switched")

    def test_a_node_that_does_not_belong_is_not_admitted(self):
        first = self.tls_cluster(1)[0]
        other = Certificates(self.directory / "other", 2)
        join = ["--join", first.address]
        self.refused_start(TLS, *join, *other.flags("node-2"), messages=["a different CA"], number=2)
        self.refused_start(TLS, *join, messages=["node 1 requires TLS"], number=2)

    def test_the_certificate_of_a_removed_member_cannot_run_commands(self):
        cluster = self.tls_cluster(3)
        status = cluster.ok("cluster", "status")
        gone = cluster.followers()[0]
        gone.kill()
        cluster.ok("cluster", "remove", str(gone.number))
        ca, certificate, key = self.certs.files(f"node-{gone.number}")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False  # node certificates contain node ids, not host names
        tls.load_verify_locations(ca)
        tls.load_cert_chain(certificate, key)
        greeting = wire.hello(wire.PEER, wire.MAIN, int(status["cluster_id"], 16), gone.number)
        down = wire.field(3, 0) + wire.field(31, wire.field(1, status["leader"]))  # a node-only command
        for command in (wire.kv_put(b"k", b"v"), down):
            with wire.Wire(cluster.node(status["leader"]), greeting, tls=tls) as w:
                w.send(wire.frame(wire.COMMAND, command, request=42))
                while (answer := w.receive())[0] != wire.ANSWER:
                    pass  # skip the notice that the node was removed
                self.assertIn(b"is not a member of the cluster", answer[2][2])
        self.assertEqual(cluster.ctl("kv", "get", "k")[0], 3, "nothing was stored")

    def test_a_member_with_an_invalid_certificate_logs_the_reason(self):
        cluster = self.tls_cluster(3)
        follower = cluster.followers()[0]
        follower.kill()
        other = Certificates(self.directory / "other", 1, 2, 3)
        follower.flags += other.flags(f"node-{follower.number}")
        for flag in ("--tls-ca", "--tls-cert", "--tls-key"):
            at = follower.flags.index(flag)
            del follower.flags[at : at + 2]
        follower.start()
        eventually(
            "the node logs why it cannot connect",
            lambda: re.search(r"no connection to node \d: .*a different CA", follower.log()),
        )
        self.assertFalse(follower.is_ready())


class RealAddresses(TlsCase):
    """Runs in a private network namespace. Skipped if one cannot be created."""

    def setUp(self):
        super().setUp()
        ip = shutil.which("ip") or shutil.which("ip", path="/sbin:/usr/sbin")
        if ip is None:
            self.skipTest("there is no `ip` (iproute2)")
        libc = ctypes.CDLL(None, use_errno=True)
        home = os.open("/proc/self/ns/net", os.O_RDONLY)
        self.addCleanup(os.close, home)
        if libc.unshare(0x40000000) != 0:  # CLONE_NEWNET
            self.skipTest(f"no network namespace: {os.strerror(ctypes.get_errno())}")
        self.addCleanup(libc.setns, home, 0)
        subprocess.run([ip, "link", "set", "lo", "up"], check=True)
        for n in (1, 2, 3):
            subprocess.run([ip, "addr", "add", f"10.77.0.{n}/24", "dev", "lo"], check=True)

    def test_nodes_connect_on_non_loopback_addresses(self):
        cluster = Cluster(self.directory, [])
        cluster.client_env = self.certs.env("client")
        self.clusters.append(cluster)
        # Two nodes bind to one address each. The third binds to all addresses and advertises one.
        places = [("10.77.0.1:7001", []), ("10.77.0.2:7001", [])]
        places.append(("0.0.0.0:7003", ["--advertise", "10.77.0.3:7003"]))
        for number, (bind, more) in enumerate(places, 1):
            flags = ["--backend", "process", *self.certs.flags(f"node-{number}"), *more]
            node = Node(self.directory, number, flags)
            node.address, node.client_env = bind, cluster.client_env
            cluster.nodes.append(node)
            node.start(*(["--bootstrap"] if number == 1 else ["--join", "10.77.0.1:7001"]))
        cluster.wait_ready().wait_voters()
        cluster.ok("kv", "put", "k", "v")
        status = cluster[2].ok("cluster", "status")
        self.assertEqual(
            sorted(n["address"] for n in status["nodes"]),
            ["10.77.0.1:7001", "10.77.0.2:7001", "10.77.0.3:7003"],
        )

    def test_non_loopback_addresses_are_rejected_without_tls(self):
        node = Node(self.directory, 1, ["--bootstrap"])
        node.address = "10.77.0.1:7001"
        with self.assertRaises(Exited) as refused:
            node.start()
        self.assertEqual(refused.exception.code, CONFIGURATION)
        self.assertIn("TLS is not configured", refused.exception.fatal["error"])


if __name__ == "__main__":
    main()
