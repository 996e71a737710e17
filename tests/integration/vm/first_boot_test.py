#!/usr/bin/env python3
"""Tests a QEMU guest through its console: the configuration that it finds at first boot, and the changes that `vm set`
applies immediately or at the next start. It boots the guest from scripts/guest under emulation.
"""
import base64
import gzip
import itertools
import json
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import unittest
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from api import Api  # noqa: E402
from harness import BIN, Case, environment, eventually, free_port, full, main  # noqa: E402

BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy
QUIET = ("--append", "quiet")  # kernel messages would be mixed into the output of console commands
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")
    guests.make()


class UserData(Case):
    def test_only_new_data_is_checked_and_it_reaches_the_seed_unchanged(self):
        cluster = self.cluster(1, "--backend", "qemu")
        packed, talos = gzip.compress(b"#cloud-config\npackages: [jq]\n"), b"version: v1alpha1\r\nmachine: {}\r\n"
        for name, data in (("packed", packed), ("talos", talos), ("other", talos + b"debug: true\n"),
                           ("halts", b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa")):
            (self.directory / name).write_bytes(data)
        cluster.ok("image", "add", "halts", str(self.directory / "halts"))
        small = {"image": "halts", "memory": "32M"}

        def hint(verb, file, *flags):
            answer = cluster.ctl("vm", verb, "talos", "--user-data", str(self.directory / file), *flags)[1]
            return answer.get("error", {}).get("hint", "accepted")
        flags = ("--image", "halts", "--memory", "32M", "--stopped")
        for more in ((), ("--if-missing",)):
            self.assertIn("--skip-cloud-init-check", hint("create", "talos", *flags, *more))
        self.assertEqual([hint("create", "talos", *flags, "--skip-cloud-init-check"), hint("set", "talos"),
                          hint("create", "talos", *flags, "--if-missing")], ["accepted"] * 3)
        self.assertIn("--skip-cloud-init-check", hint("set", "other"))
        cluster.ok("vm", "create", "copy", "--like", "talos")

        api = Api(cluster[0].url)
        self.addCleanup(api.close)
        self.assertEqual(api.post("vm/create", name="http", user_data="#cloud-config\na: *b\n", **small).status, 400)
        for is_tried in (True, False):
            api.ok("vm/create", name="http", user_data=base64.b64encode(packed).decode(), dry_run=is_tried, **small)
        stack = self.directory / "stack.json"
        for file, state in (("talos", "stopped"), ("packed", "running"), ("packed", "running")):
            stack.write_text(json.dumps({"vms": {"stack": {**small, "user_data": file, "state": state,
                                                           "skip_cloud_init_check": file == "talos"}}}))
            changes = cluster.ok("apply", str(stack), "--yes")["changes"]
        self.assertEqual(changes, [])

        for name, data in (("copy", talos), ("http", packed), ("stack", packed)):
            seed = cluster[0].data / f"vms/{cluster.ok('wait', 'vm', name)['id']}/seed.iso"
            self.assertIn(b"\0" + data + b"\0", seed.read_bytes(), name)


class FirstBoot(Case):
    command_numbers = itertools.count()

    def wait_for_boot(self, cluster, times):
        """Waits until the guest has booted `times` times on its current node."""
        def lines():
            text = "\n".join(cluster.ok("vm", "logs", "web", "-n", "1000")["lines"])
            return text.rpartition("---- above: on node")[2].splitlines()

        eventually(
            lambda: f"web boots: {lines()[-20:]}",
            lambda: sum("blixard guest ready" in line for line in lines()) >= times,
            BOOT_SECONDS,
        )

    def run_on_console(self, cluster, command):
        """Types a command on the guest's console and returns its output.

        The client's input stays open until the output is complete, because the client would otherwise exit once a slow
        guest has been silent for a second. The marks are numbered, because the console also shows earlier output.
        """
        number, screen = next(self.command_numbers), self.directory / "screen"
        answer = re.compile(rf"^begin{number}\n(.*?)^end{number}\n", re.S | re.M)

        def seen():
            return screen.read_bytes().decode(errors="replace").replace("\r", "")

        with screen.open("wb") as output, subprocess.Popen(
            [BIN, "ctl", "--connect", cluster[0].address, "vm", "console", "web"],
            stdin=subprocess.PIPE, stdout=output, bufsize=0, env=environment(),
        ) as client:  # fmt: skip
            try:
                client.stdin.write(f"echo beg''in{number}; {command}; echo en''d{number}\n".encode())
                return eventually(lambda: f"the guest answers `{command}`: {seen()[-2000:]}",
                                  lambda: answer.search(seen()), BOOT_SECONDS)[1]
            finally:
                client.kill()

    def read_config_drive(self, cluster):
        """Reads the guest's first-boot configuration drive. Returns its parsed metadata and its full text."""
        text = self.run_on_console(cluster, r"tr -cd '\n -~' </dev/vda")
        metadata = json.loads(re.search(r"\{.*?^\}", text, re.S | re.M).group())
        return metadata, text

    def test_a_guest_finds_its_identity_and_gets_changed_settings(self):
        cluster = self.cluster(2, "--backend", "qemu", "--memory", "4G")
        keys = self.directory / "keys.pub"
        keys.write_bytes(f"\ufeff# mine\r\n{KEY} me\r\n".encode())
        cluster.ok(
            "vm", "create", "web", "--memory", "160M", "--hostname", "www", "--user", "alice",
            "--password-hash", "$6$salt$hash", "--ssh-key", str(keys), *QUIET,
        )  # fmt: skip
        self.wait_for_boot(cluster, 1)
        metadata, text = self.read_config_drive(cluster)
        vm = cluster.ok("vm", "show", "web")
        self.assertEqual(
            metadata,
            {"instance-id": vm["uuid"], "local-hostname": "www", "public-keys": [f"{KEY} me"]},
        )
        self.assertIn('"name": "alice"', text)
        memory = int(self.run_on_console(cluster, "grep MemTotal /proc/meminfo").split()[1])

        changed = cluster.ok("vm", "set", "web", "--memory", "256M", "--label", "tier=web")
        self.assertEqual(changed["runs_as"]["memory_bytes"], 160 << 20)
        self.assertEqual(changed["labels"], {"tier": "web"})
        cluster.ok("vm", "restart", "web")
        self.wait_for_boot(cluster, 2)
        self.assertIsNone(cluster.ok("vm", "show", "web")["runs_as"])
        self.assertGreater(
            int(self.run_on_console(cluster, "grep MemTotal /proc/meminfo").split()[1]), memory + 80_000
        )
        self.assertEqual(self.read_config_drive(cluster)[0], metadata)
        was_on = cluster.ok("vm", "migrate", "web", "--cold")["node"]

        def runs_elsewhere():
            vm = cluster.ok("vm", "show", "web")
            return vm["node"] != was_on and vm["phase"] == "running"

        eventually("the VM is on another node", runs_elsewhere, BOOT_SECONDS)
        self.wait_for_boot(cluster, 1)
        self.assertEqual(self.read_config_drive(cluster)[0], metadata, "the metadata must be the same on another node")

    @full
    def test_a_guest_keeps_printing_although_a_client_never_reads(self):
        cluster = self.cluster(1, "--backend", "qemu")
        cluster.ok("vm", "create", "web", "--memory", "160M", *QUIET)
        self.wait_for_boot(cluster, 1)
        stuck = subprocess.Popen(
            [BIN, "ctl", "--connect", cluster[0].address, "vm", "console", "web"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment(),
        )  # fmt: skip
        self.addCleanup(stuck.stdout.close)
        self.addCleanup(stuck.stdin.close)
        self.addCleanup(stuck.wait)
        self.addCleanup(stuck.kill)
        # Print more than the pipe and the sockets in between can buffer.
        seen = self.run_on_console(
            cluster, "i=0; while [ $i -lt 40000 ]; do i=$((i+1)); echo \"line $i\"; done"
        )
        self.assertEqual(seen.split("\n")[:-1], [f"line {i}" for i in range(1, 40_001)])
        self.assertIsNone(stuck.poll())

    def test_a_running_guest_gets_more_vcpus_and_memory_and_new_ports(self):
        cluster = self.cluster(1, "--backend", "qemu", "--network", "off", "--memory", "8G")
        old, new = free_port(), free_port()
        cluster.ok("vm", "create", "web", "--memory", "3G", "--port", f"{old}:80", *QUIET)
        self.wait_for_boot(cluster, 1)
        pid = cluster.ok("vm", "show", "web")["pid"]
        # Recent kernels accept new vCPUs only under a hypervisor that they know, which the emulator is not.
        is_accepted = "plus 0 hotplug CPUs" not in self.run_on_console(cluster, "dmesg | grep 'CPU topo'")
        has_new_vcpu = "[ $(nproc) = 2 ]" if is_accepted else "dmesg | grep -q 'Unable to map lapic'"
        changed = cluster.ok(
            "vm", "set", "web", "--vcpus", "2", "--memory", "4G", "--no-ports", "--port", f"{new}:80"
        )
        self.assertIsNone(changed["runs_as"], "no change may be pending")
        eventually(
            lambda: "the guest has the new vCPU and uses all memory",
            lambda: self.run_on_console(cluster, f"{has_new_vcpu}; echo $?").strip() == "0"
            and int(self.run_on_console(cluster, "grep MemTotal /proc/meminfo").split()[1]) > 3_500_000,
        )
        with urllib.request.urlopen(f"http://127.0.0.1:{new}/", timeout=30) as page:
            self.assertEqual(page.read(), b"blixard guest\n")
        with self.assertRaises(OSError, msg="the former port is closed"):
            socket.create_connection(("127.0.0.1", old), timeout=5).close()

        # Reductions wait for the next start, even after the node has restarted.
        cluster[0].terminate()
        cluster[0].start()
        reduced = cluster.ok("vm", "set", "web", "--vcpus", "1", "--memory", "2G")
        self.assertEqual((reduced["runs_as"]["vcpus"], reduced["runs_as"]["memory_bytes"]), (2, 4 << 30))
        self.assertEqual(reduced["pid"], pid, "the VM must not have restarted")
        cluster.ok("vm", "restart", "web")
        self.wait_for_boot(cluster, 2)
        self.assertEqual(self.run_on_console(cluster, "nproc").strip(), "1")


if __name__ == "__main__":
    main()
