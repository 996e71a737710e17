#!/usr/bin/env python3
"""Tests the event log on real nodes: events name their user, are the same on every node, and can be followed while
nodes fail.
"""
import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, environment, eventually, main, run  # noqa: E402
from permissions_test import NOT_ALLOWED, RolesCase, User  # noqa: E402


class Events(RolesCase):
    def follow(self, who: User, nodes, name):
        """Starts `event follow`. Returns the process and a function that returns the events printed so far."""
        path = self.directory / name
        with path.open("w") as out:
            process = subprocess.Popen(
                [BIN, "ctl", "--connect", ",".join(n.address for n in nodes), "-o", "json", "event", "follow",
                 "--from", "0"], stdout=out, stderr=subprocess.DEVNULL, env=environment(**who.env))
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process, lambda: [json.loads(line) for line in path.read_text().split("\n")[:-1]]

    def wait_for_events(self, flags):
        return eventually(f"an event of {flags}", lambda: self.root.ok(f"event list {flags}")["events"])

    def test_events_name_their_user_match_on_all_nodes_and_are_followed_across_a_node_failure(self):
        nodes = self.locked(3)
        nodes.wait_voters()
        alice, bob = self.person("alice", "operator --tenant shop"), self.person("bob", "viewer --tenant shop")
        carol = self.person("carol", "admin --tenant *")
        _, all_events = self.follow(carol, [nodes[2], nodes[0], nodes[1]], "all")
        bob_follow, bob_events = self.follow(bob, [nodes[0]], "bob")

        carol.ok("vm create web --tenant shop --memory 32M --node 1 --command cat")
        carol.ok("wait vm web --tenant shop")
        bob.fails(NOT_ALLOWED, "vm delete web --tenant shop", at=nodes[1])
        [refused] = alice.ok("event list --failed")["events"]
        self.assertEqual(
            [refused[key] for key in ("who", "kind", "tenant", "name", "error", "text")],
            ["bob", "vm.delete", "shop", "web", "permission_denied",
             "shop/web: refused to delete it: bob is viewer in shop, and that requires the operator role"])

        # Sensitive reads are recorded too, and so are requests that the authenticator rejects.
        run("ctl", "--connect", nodes[1].address, "vm", "console", "web", "--tenant", "shop", stdin="hush\n\x1d",
            env=carol.env)
        carol.ok(f"cluster backup {self.directory}/backup", at=nodes[1])
        alice.fails(NOT_ALLOWED, "cluster remove 3")
        self.assertEqual([(e["who"], e["node"]) for e in self.wait_for_events("--kind vm.console")], [("carol", 1)])
        self.assertEqual([e["who"] for e in self.wait_for_events("--kind cluster.backup")], ["carol"])
        [denial] = self.wait_for_events("--kind node.remove --by alice")
        self.assertRegex(denial["text"], "^node 3: refused to remove it: .*requires the admin role")
        bob.fails(NOT_ALLOWED, "snapshot create web@before --tenant shop")
        self.assertEqual([(e["who"], e["tenant"], e["text"]) for e in self.wait_for_events("--kind snapshot")],
                         [("bob", "shop", "snapshot shop/web@before: refused to create it from VM web: not allowed")])

        # A script can wait for events after the last one that it has seen.
        position = alice.ok("event list")["next"]
        self.assertEqual(alice.ok(f"event list --after {position} --wait 0.2 --kind vm.stop")["events"], [])
        alice.ok("vm stop web --tenant shop --force")
        [stopped] = alice.ok(f"event list --after {position} --wait 60 --kind vm.stopped", at=nodes[1])["events"]
        self.assertRegex(run("ctl", "--connect", nodes[0].address, "vm", "show", "web", "--tenant", "shop",
                             env=bob.env)[1], r"told to stop at once \(by alice\)")

        eventually("bob receives the event", lambda: stopped in bob_events())
        self.root.ok("access revoke bob")
        self.assertEqual(bob_follow.wait(60), NOT_ALLOWED)
        self.assertEqual({e["tenant"] for e in bob_events()[:-1]}, {"shop"})

        eventually("carol receives the event", lambda: any(e["kind"] == "access.revoke" and e["name"] == "bob"
                                                           for e in all_events()))
        nodes[2].kill()
        nodes.leader()
        eventually("node 3 is removed", lambda: carol.ctl("cluster remove 3")[0] in (0, 3))
        self.assertEqual(self.wait_for_events("--kind node.remove --by carol")[0]["text"],
                         "node 3: removed from the cluster")
        nodes[1].terminate()
        nodes[1].start()

        def lists():
            return [carol.ctl("event list --from 0 --stale", at=n)[1].get("result", {}).get("events")
                    for n in nodes.running()]
        eventually(lambda: f"all have {all_events()}, not {lists()}", lambda: lists() == [all_events()] * 2)
        self.assertNotIn("hush", json.dumps(all_events()))


if __name__ == "__main__":
    main()
