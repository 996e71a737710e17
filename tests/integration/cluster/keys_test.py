#!/usr/bin/env python3
"""Which peers count (runtime/net/README.md): removed hosts, certificates that somebody has signed
himself, and members whose keys have changed while a node was away."""
import pathlib
import shutil
import ssl
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import wire  # noqa: E402
from harness import PATIENCE, Case, eventually, main  # noqa: E402
from tls_test import Certificates  # noqa: E402

REMOVED = 13  # a node's exit code
REMOVED_NOTICE = 11  # a kind of frame
HIGH_TERM = 1_000_000


def status_of(node):
    return node.ok("cluster", "status", "--stale")


def claim_to_lead(target, cluster_id, number, files):
    """A connection that has said: node `number` leads, in a high term."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False  # certificates of nodes name their ids
    tls.load_verify_locations(files[0])
    tls.load_cert_chain(*files[1:])
    heartbeat = b"".join(
        wire.field(n, value) for n, value in ((1, 6), (2, number), (3, target.number), (4, HIGH_TERM))
    )
    said = wire.frame(wire.RAFT, heartbeat, cls=wire.CRITICAL, target=target.number)
    greeting = wire.hello(wire.PEER, wire.MAIN, int(cluster_id, 16), number)
    return wire.Wire(target, greeting + said, tls=tls)


class KeysCase(Case):
    def assert_not_followed(self, target, cluster_id, number, files):
        """By a node that lets it connect."""
        with claim_to_lead(target, cluster_id, number, files) as w:
            w.send(wire.frame(wire.COMMAND, wire.kv_put(b"k", b"v")))
            while (answer := w.receive())[0] != wire.ANSWER:
                self.assertEqual(answer[0], REMOVED_NOTICE)
            self.assertIn(b"is not a member", answer[2][2])
        self.assertLess(status_of(target)["term"], HIGH_TERM)

    def lead(self, cluster, node):
        eventually(
            f"node {node.number} leads",
            lambda: cluster.ctl("cluster", "transfer", str(node.number))[0] == 0
            and cluster.leader() is node,
        )


class OwnCertificates(KeysCase):
    def test_a_removed_node_is_not_followed_until_it_has_joined_again(self):
        certs = Certificates(self.folder / "certs", 1, 2, 3, 4)
        cluster = self.cluster(
            4, each=[certs.flags(f"node-{i}") for i in (1, 2, 3, 4)], client_env=certs.env("client")
        )
        cluster_id = status_of(cluster[0])["cluster_id"]
        gone = cluster.leader()
        away, *others = cluster.followers()
        cluster.ok("cluster", "remove", str(gone.number))
        self.assertEqual(gone.process.wait(PATIENCE), REMOVED)
        cluster.digests()
        for node in (away, *others):
            self.assert_not_followed(node, cluster_id, gone.number, certs.files(f"node-{gone.number}"))

        away.kill()
        shutil.rmtree(gone.data)
        gone.start("--join", others[0].address)
        self.lead(cluster, gone)
        away.start()
        self.assertIs(cluster.leader(), gone)
        self.assertEqual(len(set(cluster.digests())), 1)


if __name__ == "__main__":
    main()
