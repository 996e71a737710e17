#!/usr/bin/env python3
"""Tests which peers a node trusts (runtime/net/README.md): removed nodes, forged certificates, and members whose keys
changed while the node was down.
"""
import contextlib
import pathlib
import shutil
import ssl
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import wire  # noqa: E402
from harness import TIMEOUT, Case, Cluster, Exited, eventually, full, main, without_init  # noqa: E402
from join_test import JOIN_COMMAND, Host  # noqa: E402
from tls_test import Certificates, tls_failures  # noqa: E402

REMOVED = 13  # a node's exit code
CONFLICT = 6  # a client's exit code
REMOVED_NOTICE = 11  # a frame kind
HIGH_TERM = 1_000_000


def status_of(node):
    return node.ok("cluster", "status", "--stale")


def claim_to_lead(target, cluster_id, number, files, channel=wire.MAIN):
    """Opens a connection and sends a heartbeat that claims that node `number` is the leader in a high term."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False  # node certificates contain node ids, not host names
    tls.load_verify_locations(files[0])
    tls.load_cert_chain(*files[1:])
    heartbeat = b"".join(
        wire.field(n, value) for n, value in ((1, 6), (2, number), (3, target.number), (4, HIGH_TERM))
    )
    output = wire.frame(wire.RAFT, heartbeat, cls=wire.CRITICAL, target=target.number)
    greeting = wire.hello(wire.PEER, channel, int(cluster_id, 16), number)
    return wire.Wire(target, greeting + output, tls=tls)


class KeysCase(Case):
    def assert_not_followed(self, target, cluster_id, number, files):
        """Asserts that `target` accepts the connection but ignores the claim and rejects commands from it."""
        with claim_to_lead(target, cluster_id, number, files) as w:
            w.send(wire.frame(wire.COMMAND, wire.kv_put(b"k", b"v")))
            while (answer := w.receive())[0] != wire.ANSWER:
                self.assertEqual(answer[0], REMOVED_NOTICE)
            self.assertIn(b"is not a member", answer[2][2])
        self.assertLess(status_of(target)["term"], HIGH_TERM)


@without_init("that is the subject")
class OwnCertificates(KeysCase):
    def test_a_removed_node_is_not_followed_until_it_has_joined_again(self):
        certs = Certificates(self.directory / "certs", 1, 2, 3, 4)
        cluster = self.cluster(
            4, each=[certs.flags(f"node-{i}") for i in (1, 2, 3, 4)], client_env=certs.env("client")
        )
        cluster_id = status_of(cluster[0])["cluster_id"]
        gone = cluster.leader()
        away, *others = cluster.followers()
        cluster.ok("cluster", "remove", str(gone.number))
        self.assertEqual(gone.process.wait(TIMEOUT), REMOVED)
        cluster.digests()
        for node in (away, *others):
            self.assert_not_followed(node, cluster_id, gone.number, certs.files(f"node-{gone.number}"))

        away.kill()
        shutil.rmtree(gone.data)
        gone.start("--join", others[0].address)
        cluster.make_leader(gone)
        away.start()
        self.assertIs(cluster.leader(), gone)
        self.assertEqual(len(set(cluster.digests())), 1)


class OwnAuthority(KeysCase):
    """Nodes 1 to 4 store data, and node 5 is a witness."""

    def setUp(self):
        super().setUp()
        self.all = Cluster(self.directory, [])
        self.clusters.append(self.all)
        self.all.nodes = [Host(self.directory, n) for n in range(1, 6)]
        first = self.all[0]
        token = JOIN_COMMAND.search(first.setup("init"))[1]
        first.start()
        self.all[1].join_and_start(token)
        self.all[2].join_and_start(first.invite())
        self.all[3].join_and_start(first.invite())
        self.all[4].join_and_start(first.invite(), "--witness")
        self.cluster_id = status_of(first)["cluster_id"]
        eventually(
            "all nodes are voters",
            lambda: [n["role"] in ("leader", "follower", "witness") for n in status_of(first)["nodes"]] == [True] * 5,
        )

    def signed_by(self, host, number):
        """Forges TLS files for node `number` with a new key, signed with the CA key found on `host`."""
        authority, own = host.data / "tls/authority.pem", self.directory / f"forged-{number}.pem"
        key = own.with_suffix(".key")
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc",
             "-keyout", key, "-out", own, "-CA", authority, "-CAkey", authority, "-subj", "/CN=forged",
             "-addext", f"subjectAltName=URI:blixard://node/{number}",
             "-addext", "basicConstraints=critical,CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth"],
            check=True, capture_output=True,
        )
        return [self.all[0].data / "tls/ca.pem", own, key]

    def copy_of_files(self, host):
        directory = shutil.copytree(host.data / "tls", self.directory / f"stolen-{host.number}")
        return [directory / name for name in ("ca.pem", "node.pem", "node.key")]

    def assert_refused(self, target, number, files):
        for channel in (wire.MAIN, wire.BULK, wire.DISK):
            with claim_to_lead(target, self.cluster_id, number, files, channel) as w:
                reason = w.greeting[2].get(9, b"").decode()
            self.assertEqual(reason, f"node {target.number} does not recognise the key of node {number}")
        self.assertLess(status_of(target)["term"], HIGH_TERM)

    @full
    def test_only_registered_keys_are_accepted_and_a_returning_node_learns_new_ones(self):
        one, two, three, four, witness = self.all

        with self.subTest("a peer with the CA key forges a certificate for a member or for a new id"):
            for number in (2, 9):
                forged = self.signed_by(three, number)
                for node in (one, four, witness):
                    self.assert_refused(node, number, forged)
            self.assertGreaterEqual(tls_failures(one, "wrong_identity"), 2)
            self.assertIn("node 1 does not recognise the key of node 2", one.log())

        with self.subTest("node 4 gets a new disk while node 2 is off, then it leads"):
            stolen = self.copy_of_files(four)
            token = one.invite("--id", "4")
            code, output = Host(self.directory, 6).try_setup("join", token)
            self.assertEqual((code, "node 4 is a member and is running" in output), (CONFLICT, True), output)
            two.kill()
            four.kill()
            shutil.rmtree(four.data)
            four.config.unlink()
            eventually("there is a leader", lambda: one.ctl("kv", "put", "k", "v")[0] == 0)
            four.join_and_start(token)
            self.all.make_leader(four)
            two.start()
            self.assertIs(self.all.leader(), four)
            self.assertRegex(two.log(), r"node \d has confirmed the key of node 4")
            self.assertEqual(two.ok("kv", "get", "k")["value"], "v")
            eventually("the witness has the new key too", lambda: "the key of node 4" in witness.log())
            for node in (one, two, witness):
                self.assert_refused(node, 4, stolen)

        with self.subTest("node 3 is removed while it is down"):
            three.kill()
            four.ok("cluster", "remove", "3")
            stolen = self.copy_of_files(three)
            with contextlib.suppress(Exited):
                three.start()
            self.assertEqual(three.process.wait(TIMEOUT), REMOVED)
            for node in (one, witness):
                self.assert_not_followed(node, self.cluster_id, 3, stolen)

        with self.subTest("node 3 forges node 4's certificate and claims to lead freshly started nodes"):
            forged = self.signed_by(three, 4)
            for node in self.all.running():
                node.kill()
            for node in (two, witness):
                node.start()
                self.assert_refused(node, 4, forged)
                self.assert_not_followed(node, self.cluster_id, 3, stolen)
                node.kill()


if __name__ == "__main__":
    main()
