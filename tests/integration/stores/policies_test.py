#!/usr/bin/env python3
"""Tests policies on running nodes: scheduling by the leader's clock, the passphrase prompt, and that secrets do not
leak.
"""
import time

import pexpect
from backed_up import BackedUp
from clock import shifted_clock_env
from harness import BIN, TIMEOUT, environment, eventually, fetch, main, run
from restic import PASSPHRASE


class Policies(BackedUp):
    def test_runs_missed_while_the_node_was_down_are_made_up_once(self):
        cluster = self.cluster(1)
        cluster.ok("vm", "create", "desk", "--backend", "process", "--command", "sleep 600", "--label", "hours=day")
        at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        cluster.ok("policy", "create", "evening", "--do", "stop", "--label", "hours=day", "--at", at, "--zone", "UTC")
        eventually("the leader has scheduled the next run", lambda: cluster.ok("policy", "show", "evening")["next_ms"])
        self.assertEqual(cluster.ok("vm", "show", "desk")["desired"], "running")
        cluster[0].kill()
        cluster[0].env = shifted_clock_env(61, self.directory)
        cluster[0].start()
        cluster.wait_ready()
        eventually("the policy has stopped the VM", lambda: cluster.ok("vm", "show", "desk")["desired"] == "stopped")
        (due,) = cluster.ok("event", "list", "--kind", "policy.due")["events"]
        self.assertIn("after missing 2 scheduled dates", due["text"])
        self.assertIn("policy evening", [e["who"] for e in cluster.ok("vm", "show", "desk")["events"]])

    def test_a_typed_passphrase_never_leaks_and_the_policies_take_backups_and_snapshots(self):
        cluster = self.start()
        node = cluster[0]
        history = self.directory / "history"
        shell = pexpect.spawn(BIN, ["repl", "--connect", node.address], timeout=TIMEOUT, encoding="utf-8",
                              env=environment(BLIXARD_HISTORY=str(history), TERM="xterm"), dimensions=(24, 300))
        self.addCleanup(shell.close, force=True)
        seen = ""
        for prompt, line in (("> ", " ".join(self.policy(secrets="-"))), ("\\(hidden\\): ", PASSPHRASE),
                             ("repeat the passphrase: ", PASSPHRASE), ("keep a copy outside the cluster", "quit")):
            shell.expect(prompt)
            seen += shell.before
            shell.sendline(line)
        shell.expect(pexpect.EOF)
        self.assertIn("--secrets", history.read_text())

        cluster.ok("wait", "vm", "web")
        cluster.ok("policy", "run", "nightly")

        def is_done():
            policy = cluster.ok("policy", "show", "nightly")
            return policy["counts"]["good"] == 1 and policy["cluster_state"]["state"] == "good"

        eventually("the VM and the state have a good backup", is_done, 4 * TIMEOUT)
        (coverage,) = cluster.ok("vm", "show", "web")["policies"]
        self.assertEqual(self.listed(cluster), [(coverage["good_ms"], True)])
        series = 'blixard_vm_backup_good_timestamp_seconds{tenant="default",vm="web",policy="nightly"} '
        eventually("the metrics show the backup",
                   lambda: f"{series}{coverage['good_ms'] // 1000}\n" in fetch(node.metrics, "/metrics/vms")[1])
        self.assertIn('blixard_backup_vms{state="good"} 1', fetch(node.metrics, "/metrics")[1])

        cluster.ok("policy", "create", "rolling", "--do", "snapshot", "--all", "--keep", "1")
        taken = []
        for _ in range(2):
            cluster.ok("policy", "run", "rolling")
            taken += eventually("exactly one snapshot exists, and it is new", lambda: [
                s["name"] for all_ in [cluster.ok("snapshot", "list")["snapshots"]] for s in all_
                if len(all_) == 1 and s["name"] not in taken and
                not cluster.ok("policy", "show", "rolling")["counts"]["owed"]])
        self.assertRegex(taken[0], r"^web@rolling-\d{8}$")

        cluster.ok("cluster", "backup", str(self.directory / "state.blx"))
        seen += str(cluster.ok("event", "list")) + str(cluster.ok("policy", "list")) + history.read_text()
        node.terminate()
        code, log, _ = run("wal", "dump", str(node.data))
        self.assertEqual(code, 0)
        self.assertNotIn(PASSPHRASE, seen + log + node.log())
        self.assertNotIn(PASSPHRASE.encode(), (self.directory / "state.blx").read_bytes())


if __name__ == "__main__":
    main()
