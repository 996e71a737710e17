#!/usr/bin/env python3
"""VMs that go by themselves: processes on three nodes, and one real guest with the real agent."""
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

GOES = ("--on-exit", "delete")
AGENT_SECONDS, BOOT_SECONDS = 120, 400
NOT_FOUND, CONFLICT = 3, 6


class Jobs(Case):
    def begin(self, size, *flags):
        self.nodes = self.cluster(size, *flags)
        eventually("all rules hold", lambda: self.nodes.ok("cluster", "status")["level"] >= 2)

    def typed(self, *words):
        """As a script runs it: exit code, standard output, standard error."""
        return run("ctl", "--connect", ",".join(n.address for n in self.nodes.running()), *words,
                   timeout=BOOT_SECONDS)

    def end_of(self, name):
        [event] = self.nodes.ok("event", "list", "--vm", name, "--kind", "vm.job_ended")["events"]
        return event

    def nothing_is_left(self):
        self.assertEqual(self.nodes.ok("vm", "list")["vms"], [])
        self.assertEqual(self.nodes.ok("trash", "list")["vms"], [])
        eventually("the files are gone", lambda: not [
            path for node in self.nodes for kind in ("vms", "disks", "work") for path in node.data.glob(f"{kind}/*")])


class Processes(Jobs):
    def test_they_go_with_their_disks_and_leave_exit_code_and_output(self):
        self.begin(3)
        ok = self.nodes.ok
        ok("quota", "set", "default", "--vms", "1")
        for _ in range(2):  # the name and the quota are free when the wait ends
            made = ok("vm", "create", "build", "--disk", "16M", "--ttl", "1h", *GOES,
                      "--command", "sh -c 'seq 100; exit 42'")
            self.assertEqual(made["job"]["expires_ms"], made["created_ms"] + 3_600_000)
            self.assertEqual(self.typed("wait", "job", "build")[:2], (42, "".join(f"{n}\n" for n in range(81, 101))))
        code, _, err = self.typed("wait", "vm", "build")
        self.assertEqual(code, NOT_FOUND)
        self.assertIn("build: ended with exit code 42; it is deleted", err)
        self.assertEqual(self.typed("wait", "vm", "build", "--for", "stopped")[0], 0)
        self.assertIn("| 100\n", self.typed("event", "list", "--vm", "build")[1])
        api = Api(self.nodes[0].url)
        self.addCleanup(api.close)
        self.assertEqual(api.ok("wait/job", name="build")["exit_code"], 42)
        self.assertIn(42, [event["exit_code"] for event in api.ok("event/list", vm="build")["events"]])

        ok("vm", "create", "typo", *GOES, "--command", "/no/such/program")
        code, _, err = self.typed("wait", "job", "typo")
        self.assertEqual(code, CONFLICT)
        self.assertIn("/no/such/program", err)
        self.nothing_is_left()

    def test_a_time_is_changed_lifted_not_inherited_and_outlasts_the_leader(self):
        self.begin(3)
        ok = self.nodes.ok
        leader, other = self.nodes.leader(), self.nodes.followers()[0]
        ok("vm", "create", "slow", "--ttl", "1h", "--node", str(other.number),
           "--command", "sh -c 'echo half way; sleep 1000'")
        self.assertIn("GOES", self.typed("vm", "list")[1])
        self.assertRegex(self.typed("vm", "show", "slow")[1], r"is deleted:? +at 20.*, for good")
        self.assertIsNone(ok("vm", "create", "twin", "--like", "slow", "--stopped")["job"])
        self.assertTrue(ok("vm", "set", "twin", "--ttl", "1h", *GOES)["job"]["to_trash"])
        self.assertIsNone(ok("vm", "set", "twin", "--ttl", "never", "--on-exit", "keep")["job"])
        eventually("it has printed", lambda: "half way" in ok("vm", "logs", "slow")["lines"])

        begun = time.monotonic()
        ok("vm", "set", "slow", "--ttl", "3s")
        leader.kill()
        eventually("it is gone", lambda: self.nodes.ctl("vm", "show", "slow")[0] == NOT_FOUND, 2 * TIMEOUT)
        self.assertGreaterEqual(time.monotonic() - begun, 3)
        end = self.end_of("slow")
        self.assertEqual((end["text"], end["exit_code"]), ("slow: had not ended when its time was up", None))
        # On a crowded machine its node may have lost its lease with the leader.
        if not ok("event", "list", "--vm", "slow", "--kind", "vm.lost_node")["events"]:
            self.assertEqual(end["output"], ["half way"])
        self.assertEqual([vm["name"] for vm in ok("vm", "list")["vms"]], ["twin"])


@unittest.skipUnless(shutil.which("qemu-system-x86_64"), "QEMU is not installed")
class Guests(Jobs):
    def first_command(self, *words):
        """`vm exec`; again only where a crowded machine has taken longer to boot than an agent is waited for."""
        done = self.typed("vm", "exec", *words)
        while "no agent runs" in done[2] and AGENT_SECONDS <= time.monotonic() - self.begun < BOOT_SECONDS:
            done = self.typed("vm", "exec", *words)
        return done

    def test_a_command_waits_for_the_guest_and_its_end_is_that_of_the_job(self):
        guest = (*guests.with_agent(), "--memory", "128M", "--disk", "16M")
        self.begin(1, "--backend", "qemu")
        self.begun = time.monotonic()
        for name in ("told", "alone"):
            self.nodes.ok("vm", "create", name, *guest, "--ttl", "1h", *GOES)
        self.assertEqual(self.first_command("told", "--last", "--", "sh", "-c", "echo 2 failed; exit 9"),
                         (9, "2 failed\n", ""))
        self.assertEqual(self.first_command("alone", "true")[0], 0)
        self.assertEqual(self.typed("wait", "job", "told")[:2], (9, "2 failed\n"))

        # Whether the end of this command is heard depends on how soon the guest is off.
        self.typed("vm", "exec", "alone", "--", "sh", "-c",
                   "printf '\\nall done\\nblixard-exit 5\\n' >/dev/ttyS0; stty -F /dev/ttyS0 sane; poweroff -f")
        code, out, _ = self.typed("wait", "job", "alone")
        self.assertEqual(code, 5)
        self.assertIn("all done", out)
        self.nothing_is_left()


if __name__ == "__main__":
    main()
