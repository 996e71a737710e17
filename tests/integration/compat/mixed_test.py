#!/usr/bin/env python3
"""Tests a cluster that is upgraded node by node, so that two versions apply the same log.

The nodes' states must stay equal throughout the upgrade, whichever version is the leader. Once all members run the
new version, the feature level rises and the released version is no longer admitted.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, Case, Cluster, Exited, Node, eventually, free_port, main, run  # noqa: E402
from released import LEVEL_MIN, RELEASED, needs_release  # noqa: E402
from session import Session  # noqa: E402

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
        self.work_with_resources(cluster, tag)

    def work_with_resources(self, cluster, tag):
        """Runs the commands of each resource, with both successful and rejected cases. The responses are part of the
        state, because this client sends sequence numbers.
        """
        image = self.directory / "image.raw"
        image.write_bytes(b"\1" * 4096)
        for _ in range(3):
            token = cluster.ok("token", "create", f"{tag}-user")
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
                ("ok" if tag == "three" else "fail", f"disk set {tag}-d --backup off"),
                ("ok" if tag == "three" else "fail", f"disk set {tag}-d --size +1M"),
                ("ok", f"notify create {tag} --webhook http://127.0.0.1:{free_port()}/hook"),
                ("ok" if tag == "three" else "fail", f"notify set {tag} --format slack"),
                ("ok", f"notify delete {tag}"),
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
                ("ok", f"rule create {tag} --tenant shop"),
                ("ok" if tag == "three" else "fail", f"rule create {tag} --tenant crm"),
                ("ok", f"rule delete {tag} --tenant shop"),
                ("ok" if tag == "three" else "fail", f"rule create {tag}-hosts --outbound --host-access"),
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
                ("fail", f"vm migrate {tag}-b0 --to 2"),
                ("ok", f"vm create {tag}-moves --memory 32M --command 'sleep 600'"),
                ("ok", f"vm migrate {tag}-moves"),
                ("fail", "image delete none"),
                ("ok", "cluster set --voters 3"),
                ("fail", "cluster set --voters 4"),
                ("ok", f"token revoke {token['id']}"),
                ("ok", f"token revoke {tag}-user"),
                ("fail", f"token revoke {tag}-user"),
                ("ok", f"access grant {tag}-user viewer --tenant shop"),
                ("ok", f"access offboard {tag}-user"),
                ("ok", "node drain 3 --force --leave"),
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
        for line in (
            "cluster set --voters 5 --failover-after 9s",
            f"network create {tag}-vlan --bridge br0 --vlan 20",
            f"vm set {tag}-a1 --max-per-node 2",
            f"network create {tag}-lan --bridge br0 --subnet 192.0.2.0/24 --floating 192.0.2.9",
            f"rule create {tag}-out --outbound --deny --port 25",
            f"service create {tag} --select app=web --publish 80:80 --network {tag}-lan",
            f"service delete {tag}",
            f"network delete {tag}-lan",
            f"vm create {tag}-named --memory 32M --disk 1M --stopped",
            f"vm set {tag}-named --services off --track-changes",
            f"vm rename {tag}-named {tag}-renamed",
        ):
            cluster.ok(*line.split())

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
        self.assertEqual(old, LEVEL_MIN)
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
        with self.assertRaises(Exited) as ended:
            cluster.node(3).start()
        self.assertIn(f"knows those up to {old}", str(ended.exception))
        cluster.node(1).ok("kv", "put", "and", "on")

        old_node = Node(self.directory, 9, ["--backend", "process"])
        old_node.program = RELEASED
        with self.assertRaises(Exited) as refused:
            old_node.start("--join", cluster.node(1).address)
        self.assertIn("is older than that of the members", str(refused.exception))

    def test_a_node_is_drained_and_a_dead_member_is_removed_during_the_update(self):
        cluster = self.start(RELEASED, CURRENT, CURRENT, CURRENT)

        def drain_with(program, number):
            """The drain is refused while a VM cannot leave, and then moves that VM."""
            vm = f"on-{number}"
            words = ("ctl", "--connect", cluster.node(2).address, "node", "drain", str(number))
            cluster.ok("vm", "create", vm, "--memory", "32M", "--command", "sleep 600", "--node", str(number), "--wait")
            code, _, err = run(*words, program=program)
            self.assertNotEqual(code, 0)
            self.assertIn(vm, err)
            self.assertEqual(cluster.ok("node", "show", str(number))["state"], "ready")
            cluster.ok("vm", "set", vm, "--node", "any")
            code, _, err = run(*words, program=program)
            self.assertEqual(code, 0, err)
            shown = cluster.ok("vm", "show", vm)
            self.assertEqual((shown["phase"], shown["node"] == number), ("running", False))
            cluster.ok("vm", "delete", vm, "--now", "--wait")
            cluster.ok("node", "undrain", str(number))

        for leader in (1, 2):
            cluster.make_leader(cluster.node(leader))
            drain_with(CURRENT, 3)
        self.assert_same_state(cluster)

        cluster.node(1).kill()
        code, answer = cluster.ctl("cluster", "remove", "1")
        self.assertNotEqual(code, 0)
        self.assertIn("--no-drain", answer["error"]["message"] + answer["error"]["hint"])
        cluster.ok("cluster", "remove", "1", "--no-drain")
        eventually("the feature level has risen", lambda: cluster.ok("cluster", "status")["level"] > LEVEL_MIN)

        drain_with(RELEASED, 4)
        drain_with(CURRENT, 3)
        members = cluster.ok("cluster", "remove", "4")["members"]
        self.assertEqual([member["node"] for member in members], [2, 3])


if __name__ == "__main__":
    main()
