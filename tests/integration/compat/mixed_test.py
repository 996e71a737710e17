#!/usr/bin/env python3
"""Tests a cluster that is upgraded node by node, so that two versions apply the same log.

The nodes' states must stay equal throughout the upgrade, whichever version is the leader. Once all members run the
new version, the feature level rises and the released version is no longer admitted.
"""
import json
import os
import pathlib
import subprocess
import sys

os.environ.setdefault("BLIXARD_RELEASED", "d13cc1e")
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from certificates import Certificates  # noqa: E402
from harness import BIN, Case, Cluster, Exited, Node, environment, eventually, main, run  # noqa: E402
from released import RELEASED, RELEASES, WANTED, needs_release  # noqa: E402
from session import Session  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
CURRENT = BIN


@needs_release
class MixedVersions(Case):
    def start(self, *programs):
        cluster = Cluster(self.directory, ["--backend", "process", "--vcpus", "16"])
        self.clusters.append(cluster)
        for program in programs:
            cluster.program = program
            cluster.add()
        return cluster.wait_ready().wait_voters()

    def work(self, cluster, tag):
        """Runs every basic kind of command through every node."""
        sleeps = ("--memory", "32M", "--command", "sleep 600")
        for i, node in enumerate(cluster.running()):
            a, b, c = (f"{tag}-{x}{i}" for x in "abc")
            node.ok("kv", "put", a, "1")
            node.ok("kv", "cas", a, "1", "2")
            node.ctl("kv", "cas", a, "1", "3")
            node.ok("vm", "create", a, *sleeps, "--label", "x=y", "--anti-affinity", tag)
            node.ok("vm", "create", b, *sleeps, "--disk", "1M", "--node", str(node.number))
            node.ctl("vm", "create", c, *sleeps, "--vcpus", "64")  # too large for any node
            node.ctl("vm", "create", a, *sleeps)
            node.ok("vm", "create", c, "--memory", "32M", "--restarts", "0", "--command", "false")
            node.ok("wait", "vm", a)
            node.ok("vm", "stop", a, "--force")
            node.ok("vm", "restart", b)
            node.ok("wait", "vm", a, "--for=stopped")
            node.ok("vm", "delete", c)
        cluster.ok("node", "cordon", "3")
        cluster.ok("vm", "start", f"{tag}-a0")
        cluster.ok("node", "uncordon", "3")
        if self.level(cluster)[0] >= 1:
            self.work_of_level_1(cluster, tag)

    def work_of_level_1(self, cluster, tag):
        """Runs each command that feature level 1 added, with both successful and rejected cases. At that level
        rejections are part of the state, as the stored responses for clients that send a sequence number.
        """
        image = self.directory / "image.raw"
        image.write_bytes(b"\1" * 4096)
        with Session([cluster.node(2)]) as client:
            for expected, line in (
                ("ok", f"vm create {tag} --memory 32M --disk 1M --stopped"),
                ("ok", f"vm create {tag}-ends --memory 32M --command true"),
                ("ok", f"vm create {tag}-dies --memory 32M --command false --backoff 1"),
                ("ok", f"disk create {tag}-d --size 1M"),
                ("fail", f"disk create {tag}-d --size 1M"),
                ("ok", f"disk attach {tag}-d {tag}"),
                ("fail", f"disk attach {tag}-d {tag}-a1"),
                ("fail", f"disk delete {tag}-d"),
                ("ok", f"disk set {tag}-d --size 2M"),
                ("fail", f"disk set {tag}-d --size 1M"),
                ("ok", f"disk detach {tag}-d"),
                ("fail", "disk detach none"),
                ("ok", f"disk attach {tag}-d {tag}"),
                ("ok", f"network create {tag} --subnet 10.88.0.0/24"),
                ("fail", f"network create {tag}-2 --subnet 10.88.0.0/24"),
                ("ok", f"network set {tag} --nat off"),
                ("fail", "network set none --nat off"),
                ("ok", f"rule create {tag} --port 80 --network {tag}"),
                ("fail", f"rule create {tag}"),
                ("ok", f"rule delete {tag}"),
                ("fail", f"rule delete {tag}"),
                ("ok", f"network delete {tag}"),
                ("fail", "network delete default"),
                ("ok", f"quota set {tag} --vms 0"),
                ("fail", f"vm create x --tenant {tag} --command true"),
                ("ok", f"quota set {tag} --vms 5 --memory 16M"),  # these refusals have sizes
                ("fail", f"vm create x --tenant {tag} --memory 32M --command true"),
                ("fail", "vm create x --memory 900G --command true"),
                ("fail", "vm create x --memory 900T --command true"),
                ("fail", "disk create x --size 9P"),
                ("ok", f"quota delete {tag}"),
                ("fail", f"quota delete {tag}"),
                ("ok", f"vm set {tag} --memory 48M --label a=b"),
                ("fail", f"vm set {tag}-b0 --vcpus 64"),
                ("fail", f"vm move {tag}-b0 --to 2"),
                ("ok", f"vm create {tag}-moves --memory 32M --command 'sleep 600'"),
                ("ok", f"vm move {tag}-moves"),
                ("fail", "image delete none"),
                ("ok", "cluster set --voters 3"),
                ("fail", "cluster set --voters 4"),
                ("ok", "node drain 3 --force"),
                ("ok", "node undrain 3"),
                ("ok", f"vm delete {tag}"),
            ):
                answer = client.ask(line, client=tag, seq=client.next_id + 1)
                with self.subTest(line):
                    self.assertEqual(answer["op"], expected, answer.get("error"))
        cluster.ok("image", "add", tag, str(image))
        cluster.ok("image", "delete", tag)
        cluster.ok("wait", "vm", f"{tag}-ends", "--for=stopped")
        eventually("the VM has crashed three times", lambda: cluster.ok("vm", "show", f"{tag}-dies")["crashes"] >= 3)
        cluster.ok("vm", "delete", f"{tag}-dies")
        # Options that feature level 2 adds to these commands.
        is_supported = self.level(cluster)[0] >= 2
        for words in (
            ("cluster", "set", "--voters", "5", "--failover-after", "9s"),
            ("network", "create", f"{tag}-vlan", "--bridge", "br0", "--vlan", "20"),
            ("vm", "set", f"{tag}-a1", "--max-per-node", "2"),
        ):
            code, answer = cluster.ctl(*words)
            self.assertEqual(code == 0, is_supported, (words, answer))
        for line in (
            f"network create {tag}-lan --bridge br0 --subnet 192.0.2.0/24 --floating 192.0.2.9",
            f"rule create {tag}-out --outbound --deny --port 25",
            f"service create {tag} --select app=web --publish 80:80 --network {tag}-lan",
            f"service delete {tag}",
            f"network delete {tag}-lan",
        ):
            code, answer = cluster.ctl(*line.split())
            self.assertEqual(code == 0, self.level(cluster)[0] >= 3, (line, answer))
        # Feature level 4 adds settings, and records more about a rename.
        cluster.ok("vm", "create", f"{tag}-named", "--memory", "32M", "--disk", "1M", "--stopped")
        for line in (f"vm set {tag}-named --services off", f"vm set {tag}-named --track-changes"):
            code, answer = cluster.ctl(*line.split())
            self.assertEqual(code == 0, self.level(cluster)[0] >= 4, (line, answer))
        self.assertEqual(cluster.ctl("vm", "rename", f"{tag}-named", f"{tag}-renamed")[0] == 0,
                         self.level(cluster)[0] >= 3)

    def assert_same_state(self, cluster):
        found = {digest for _, digest in cluster.digests()}
        self.assertEqual(len(found), 1, "the states of the members have diverged")

    def update(self, cluster, number, program):
        node = cluster.node(number)
        code, _ = node.terminate()
        self.assertEqual(code, 0)
        node.program = program
        node.start()
        cluster.wait_ready()

    def level(self, cluster):
        status = cluster.node(1).ok("cluster", "status")
        return status["level"], status.get("behind", [])

    def test_permissions_are_enabled_once_all_members_support_them(self):
        certs = Certificates(self.directory / "certs", 1, 2, 3)
        cluster = Cluster(self.directory, ["--backend", "process"])
        cluster.client_env = certs.env("client")
        self.clusters.append(cluster)
        for number, program in enumerate((RELEASED, CURRENT, CURRENT), 1):
            cluster.program = program
            cluster.add(*certs.flags(f"node-{number}"))
        cluster.wait_ready().wait_voters()

        def create(node, seq):
            line = json.dumps({"id": 1, "cmd": f"vm create v{seq} --stopped", "client": "c", "seq": seq})
            out = run("ctl", "--connect", node.address, "--jsonl", stdin=line + "\n", env=cluster.client_env)[1]
            self.assertEqual(json.loads(out)["op"], "ok", out)

        for leader in (1, 2):
            cluster.make_leader(cluster.node(leader))
            for node in cluster:
                create(node, leader)
            self.assertEqual(cluster.node(2).ctl("access", "revoke", "*")[1]["error"]["code"], "unsupported")
            self.assert_same_state(cluster)
        self.update(cluster, 1, CURRENT)
        eventually("the feature level has risen", lambda: self.level(cluster)[0] >= 2)
        for node in cluster:
            create(node, 2)
            create(node, 3)
        cluster.ok("access", "grant", "admin", "viewer", "--tenant", "*")
        self.assertEqual(cluster.ctl("vm", "delete", "v3")[1]["error"]["code"], "permission_denied")
        self.assert_same_state(cluster)
        code = subprocess.run([RELEASED, "ctl", "--connect", cluster.node(1).address, "vm", "delete", "v3"],
                              env=environment(**cluster.client_env), stdin=subprocess.DEVNULL, capture_output=True,
                              check=False).returncode
        self.assertEqual(code, 4, "permissions must apply to a released client too")

    def test_states_stay_equal_until_all_are_upgraded_and_then_the_old_version_is_rejected(self):
        cluster = self.start(RELEASED, CURRENT, RELEASED)
        self.work(cluster, "one")
        self.assert_same_state(cluster)
        cluster.make_leader(cluster.node(2))
        self.work(cluster, "two")
        self.assert_same_state(cluster)

        self.update(cluster, 1, CURRENT)
        old, behind = self.level(cluster)
        current_level = cluster.node(1).ok("node", "show", "1")["level"]
        if WANTED == RELEASES[-1] and old == current_level:  # no feature level was added since that release
            self.assertEqual(behind, [])
            self.assert_same_state(cluster)
            return
        self.assertLess(old, current_level)
        self.assertEqual(behind, [3])
        cluster.node(3).terminate()
        self.assertEqual(self.level(cluster), (old, [3]), "a stopped node must hold the level back too")
        cluster.node(3).program = CURRENT
        cluster.node(3).start()
        eventually("the feature level has risen", lambda: self.level(cluster) == (current_level, []))
        self.work(cluster, "three")
        self.assert_same_state(cluster)

        cluster.node(3).terminate()
        cluster.node(3).program = RELEASED
        if old == 0:  # this release predates feature levels
            cluster.node(3).start()
            eventually(
                "the old version logs why it is rejected",
                lambda: "supports feature level 0" in cluster.node(3).log(),  # the peer's wording
            )
            self.assertFalse(cluster.node(3).is_ready())
        else:
            with self.assertRaises(Exited) as ended:
                cluster.node(3).start()
            self.assertIn(f"knows those up to {old}", str(ended.exception))
        cluster.node(1).ok("kv", "put", "and", "on")

        old_node = Node(self.directory, 9, ["--backend", "process"])
        old_node.program = RELEASED
        with self.assertRaises(Exited) as refused:
            old_node.start("--join", cluster.node(1).address)
        self.assertIn("is older than that of the members", str(refused.exception))


if __name__ == "__main__":
    main()
