#!/usr/bin/env python3
"""Tests that `vm set` changes the settings of `vm create`, immediately or at the next start, and tests `--like`."""
import pathlib
import shutil
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from harness import Case, eventually, main, run  # noqa: E402


def command_line(vm):
    return pathlib.Path(f"/proc/{vm['pid']}/cmdline").read_text(encoding="utf-8").split("\0")[:-1]


class Change(Case):
    def show(self, name):
        return self.nodes.ok("vm", "show", name)

    def restart(self, name):
        """Restarts the VM and returns it once it is running again."""
        before = self.show(name)["pid"]
        self.nodes.ok("vm", "restart", name)
        eventually(f"{name} has restarted", lambda: self.show(name)["pid"] not in (0, before), 180)
        return self.nodes.ok("wait", "vm", name)

    def test_a_new_command_and_a_new_node_take_effect_at_the_next_start(self):
        self.nodes = self.cluster(2)
        vm = self.nodes.ok("vm", "create", "Job", "--command", "sleep 1000", "--env", "A=1", "--node", "1")
        self.assertEqual(vm["name"], "job")
        self.nodes.ok("wait", "vm", "JOB")

        vm = self.nodes.ok("vm", "set", "job", "--command", "sleep 2000", "--no-env", "A")
        self.assertEqual((vm["command"], vm["next_start"]["command"]), (["sleep", "1000"], ["sleep", "2000"]))
        self.assertEqual(command_line(self.show("job")), ["sleep", "1000"])
        vm = self.restart("job")
        self.assertEqual(command_line(vm), ["sleep", "2000"])
        self.assertEqual((vm["command"], vm["env"], vm["next_start"]), (["sleep", "2000"], {}, None))

        text = run("ctl", "--connect", self.nodes[0].address, "vm", "set", "job", "--node", "2")[1]
        self.assertIn("on another node: 'vm restart job' migrates the VM", text)
        self.assertEqual(self.show("job")["node"], 1)
        self.nodes.ok("vm", "restart", "job")
        eventually("the VM is on node 2", lambda: self.show("job")["node"] == 2)
        self.nodes.ok("wait", "vm", "job")

    def test_create_with_like_and_if_missing_is_idempotent(self):
        self.nodes = self.cluster(1)
        self.nodes.ok(
            "vm", "create", "web1", "--command", "sleep 1000", "--label", "tier=web", "--priority", "7",
            "--memory", "64M", "--tenant", "acme",
        )  # fmt: skip
        again = ("vm", "create", "web9", "--like", "web1", "--memory", "96M", "--if-missing", "--tenant", "acme")
        first = self.nodes.ok(*again)
        self.assertEqual(
            (first["command"], first["labels"], first["priority"], first["memory_bytes"]),
            (["sleep", "1000"], {"tier": "web"}, 7, 96 << 20),
        )
        self.assertEqual(self.nodes.ok(*again)["id"], first["id"])
        self.assertEqual(self.nodes.ctl("vm", "create", "web9", "--tenant", "acme")[0], 6,
                         "without --if-missing it must fail")
        self.nodes.ok("vm", "set", "web9", "--memory", "128M", "--tenant", "acme")
        code, answer = self.nodes.ctl(*again)
        self.assertEqual((code, answer["error"]["code"]), (6, "already_exists"))
        self.assertEqual(answer["error"]["hint"], "`vm set web9 --tenant acme --memory 96M` changes the VM to match")

    @unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "QEMU is not installed")
    def test_a_new_network_and_kernel_arguments_take_effect_at_the_next_start(self):
        guests.make()
        self.nodes = self.cluster(1, "--backend", "qemu")
        self.nodes.ok("network", "create", "lab", "--subnet", "10.88.0.0/24")
        self.nodes.ok("vm", "create", "web", "--memory", "160M", "--ip", "10.77.3.3", "--stopped")
        self.assertEqual(
            self.nodes.ok("vm", "set", "web", "--hostname", "alpha")["first_boot"]["hostname"], "alpha"
        )
        self.nodes.ok("vm", "start", "web")
        before = self.nodes.ok("wait", "vm", "web", "--timeout", "180", timeout=200)
        vm = self.nodes.ok(
            "vm", "set", "web", "--network", "lab", "--append", "quiet", "--publish", "8443:443"
        )
        self.assertEqual([n["address"] for n in vm["nics"]], ["10.77.3.3"])
        self.assertEqual([n["network"] for n in vm["next_start"]["nics"]], ["lab"])
        self.assertEqual(vm["publish"], [{"host": 8443, "guest": 443, "protocol": "tcp"}],
                         "published ports must change immediately")
        self.assertEqual(vm["pid"], before["pid"])
        vm = self.restart("web")
        self.assertIsNone(vm["next_start"])
        self.assertEqual(vm["nics"][0]["network"], "lab")
        words = command_line(vm)
        self.assertTrue(words[words.index("-append") + 1].endswith(" quiet"))


if __name__ == "__main__":
    main()
