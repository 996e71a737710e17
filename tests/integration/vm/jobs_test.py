#!/usr/bin/env python3
"""Tests jobs, which are VMs that delete themselves. It uses process VMs on three nodes, and one real guest with the
agent.
"""
import pathlib
import shutil
import sys
import time
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from api import Api  # noqa: E402
from harness import TIMEOUT, Case, eventually, main, run  # noqa: E402

DELETE_ON_EXIT = ("--on-exit", "delete")
AGENT_SECONDS, BOOT_SECONDS = 120, 400
NOT_FOUND, CONFLICT = 3, 6


class Jobs(Case):
    def begin(self, size, *flags):
        self.nodes = self.cluster(size, *flags)

    def run_cli(self, *words):
        """Runs a command as a script would and returns (exit code, stdout, stderr)."""
        return run("ctl", "--connect", ",".join(n.address for n in self.nodes.running()), *words,
                   timeout=BOOT_SECONDS)

    def end_event(self, name):
        [event] = self.nodes.ok("event", "list", "--vm", name, "--kind", "vm.job_ended")["events"]
        return event

    def assert_nothing_left(self):
        self.assertEqual(self.nodes.ok("vm", "list")["vms"], [])
        self.assertEqual(self.nodes.ok("trash", "list")["vms"], [])
        eventually("the files are gone", lambda: not [
            path for node in self.nodes for kind in ("vms", "disks", "work") for path in node.data.glob(f"{kind}/*")])


class Processes(Jobs):
    def test_a_job_is_deleted_with_its_disks_and_leaves_its_exit_code_and_output(self):
        self.begin(3)
        ok = self.nodes.ok
        ok("quota", "set", "default", "--vms", "1")
        for _ in range(2):  # the name and the quota are free once the wait returns
            created = ok("vm", "create", "build", "--disk", "16M", "--ttl", "1h", *DELETE_ON_EXIT,
                         "--command", "sh -c 'seq 100; exit 42'")
            self.assertEqual(created["job"]["expires_ms"], created["created_ms"] + 3_600_000)
            self.assertEqual(self.run_cli("wait", "job", "build")[:2], (42, "".join(f"{n}\n" for n in range(81, 101))))
        code, _, err = self.run_cli("wait", "vm", "build")
        self.assertEqual(code, NOT_FOUND)
        self.assertIn("build: ended with exit code 42; the VM has been deleted", err)
        self.assertEqual(self.run_cli("wait", "vm", "build", "--for", "stopped")[0], 0)
        self.assertIn("| 100\n", self.run_cli("event", "list", "--vm", "build")[1])
        api = Api(self.nodes[0].url)
        self.addCleanup(api.close)
        self.assertEqual(api.ok("wait/job", name="build")["exit_code"], 42)
        self.assertIn(42, [event["exit_code"] for event in api.ok("event/list", vm="build")["events"]])

        ok("vm", "create", "typo", *DELETE_ON_EXIT, "--command", "/no/such/program")
        code, _, err = self.run_cli("wait", "job", "typo")
        self.assertEqual(code, CONFLICT)
        self.assertIn("/no/such/program", err)
        self.assert_nothing_left()

    def test_a_ttl_can_be_changed_and_removed_is_not_inherited_and_survives_the_leader(self):
        self.begin(3)
        ok = self.nodes.ok
        leader, other = self.nodes.leader(), self.nodes.followers()[0]
        ok("vm", "create", "slow", "--ttl", "1h", "--node", str(other.number),
           "--command", "sh -c 'echo half way; sleep 1000'")
        self.assertIn("EXPIRES", self.run_cli("vm", "list")[1])
        self.assertRegex(self.run_cli("vm", "show", "slow")[1], r"auto-delete:? +at 20.*, permanently")
        ok("vm", "set", "slow", "--label", "backup=none", "--label", "team=a")
        twin = ok("vm", "create", "twin", "--like", "slow", "--stopped")
        self.assertEqual((twin["job"], twin["labels"]), (None, {"team": "a"}))
        self.assertTrue(ok("vm", "set", "twin", "--ttl", "1h", *DELETE_ON_EXIT)["job"]["to_trash"])
        self.assertIsNone(ok("vm", "set", "twin", "--ttl", "never", "--on-exit", "keep")["job"])
        eventually("the VM has printed output", lambda: "half way" in ok("vm", "logs", "slow")["lines"])

        started = time.monotonic()
        ok("vm", "set", "slow", "--ttl", "3s")
        leader.kill()
        eventually("the VM is deleted", lambda: self.nodes.ctl("vm", "show", "slow")[0] == NOT_FOUND, 2 * TIMEOUT)
        self.assertGreaterEqual(time.monotonic() - started, 3)
        end = self.end_event("slow")
        self.assertEqual((end["text"], end["exit_code"]), ("slow: was still running when its TTL expired", None))
        # On a busy machine, the job's node may have lost its lease when the leader died.
        if not ok("event", "list", "--vm", "slow", "--kind", "vm.lost_node")["events"]:
            self.assertEqual(end["output"], ["half way"])
        self.assertEqual([vm["name"] for vm in ok("vm", "list")["vms"]], ["twin"])


@unittest.skipUnless(shutil.which("qemu-system-x86_64"), "QEMU is not installed")
class Guests(Jobs):
    def first_command(self, *words):
        """Runs `vm exec`. Retries only if a busy machine made the boot outlast the time that `vm exec` waits for an
        agent.
        """
        done = self.run_cli("vm", "exec", *words)
        while "no agent runs" in done[2] and AGENT_SECONDS <= time.monotonic() - self.started < BOOT_SECONDS:
            done = self.run_cli("vm", "exec", *words)
        return done

    def test_exec_waits_for_the_guest_and_with_last_its_exit_ends_the_job(self):
        guest = (*guests.with_agent(), "--memory", "128M", "--disk", "16M")
        self.begin(1, "--backend", "qemu")
        self.started = time.monotonic()
        for name in ("told", "alone"):
            self.nodes.ok("vm", "create", name, *guest, "--ttl", "1h", *DELETE_ON_EXIT)
        self.assertEqual(self.first_command("told", "--last", "--", "sh", "-c", "echo 2 failed; exit 9"),
                         (9, "2 failed\n", ""))
        self.assertEqual(self.first_command("alone", "true")[0], 0)
        self.assertEqual(self.run_cli("wait", "job", "told")[:2], (9, "2 failed\n"))

        # This command may or may not get a response, depending on how fast the guest powers off.
        self.run_cli("vm", "exec", "alone", "--", "sh", "-c",
                     "printf '\\nall done\\nblixard-exit 5\\n' >/dev/ttyS0; stty -F /dev/ttyS0 sane; poweroff -f")
        code, out, _ = self.run_cli("wait", "job", "alone")
        self.assertEqual(code, 5)
        self.assertIn("all done", out)
        self.assert_nothing_left()


if __name__ == "__main__":
    main()
