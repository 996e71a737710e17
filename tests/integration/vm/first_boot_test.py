#!/usr/bin/env python3
"""A guest of QEMU that is talked to on its console: what it finds at its first boot, and what `vm
set` gives it at once or with its next start. Emulated; the guest is that of scripts/guest."""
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
from harness import BIN, Case, environment, eventually, free_port, full, main  # noqa: E402

BOOT_SECONDS = 180  # emulated, on a machine that does other things too
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")
    guests.make()


class FirstBoot(Case):
    def boots(self, cluster, times):
        def lines():
            return cluster.ok("vm", "logs", "web", "-n", "1000")["lines"]

        eventually(
            lambda: f"web boots: {lines()[-20:]}",
            lambda: sum("blixard guest ready" in line for line in lines()) >= times,
            BOOT_SECONDS,
        )

    def types(self, cluster, command):
        """What the guest's shell answers to a command that is typed on its console."""
        done = subprocess.run(
            [BIN, "ctl", "--connect", cluster[0].address, "vm", "console", "web"],
            input=f"echo beg''in; {command}; echo en''d\n", capture_output=True, text=True,
            env=environment(), timeout=BOOT_SECONDS, check=True,
        )  # fmt: skip
        answers = re.findall(r"^begin\r*\n(.*?)^end\r*$", done.stdout, re.S | re.M)
        self.assertTrue(answers, done.stdout[-2000:])
        return answers[-1].replace("\r", "")

    def finds(self, cluster):
        """The files of the drive that the guest has beside its disks."""
        text = self.types(cluster, r"tr -cd '\n -~' </dev/vda")
        about = json.loads(re.search(r"\{.*?^\}", text, re.S | re.M).group())
        return about, text

    def test_a_guest_finds_who_it_is_and_gets_what_was_set(self):
        cluster = self.cluster(2, "--backend", "qemu", "--memory", "4G")
        keys = self.directory / "keys.pub"
        keys.write_bytes(f"\ufeff# mine\r\n{KEY} me\r\n".encode())
        cluster.ok(
            "vm", "create", "web", "--memory", "160M", "--hostname", "www", "--user", "alice",
            "--password-hash", "$6$salt$hash", "--ssh-key", str(keys),
        )  # fmt: skip
        self.boots(cluster, 1)
        about, text = self.finds(cluster)
        vm = cluster.ok("vm", "show", "web")
        self.assertEqual(
            about,
            {"instance-id": vm["uuid"], "local-hostname": "www", "public-keys": [f"{KEY} me"]},
        )
        self.assertIn('"name": "alice"', text)
        memory = int(self.types(cluster, "grep MemTotal /proc/meminfo").split()[1])

        set_ = cluster.ok("vm", "set", "web", "--memory", "256M", "--label", "tier=web")
        self.assertEqual(set_["runs_as"]["memory_bytes"], 160 << 20)
        self.assertEqual(set_["labels"], {"tier": "web"})
        cluster.ok("vm", "restart", "web")
        self.boots(cluster, 2)
        self.assertIsNone(cluster.ok("vm", "show", "web")["runs_as"])
        self.assertGreater(
            int(self.types(cluster, "grep MemTotal /proc/meminfo").split()[1]), memory + 80_000
        )
        self.assertEqual(self.finds(cluster)[0], about)
        was_on = cluster.ok("vm", "move", "web", "--cold")["node"]

        def runs_elsewhere():
            vm = cluster.ok("vm", "show", "web")
            return vm["node"] != was_on and vm["phase"] == "running"

        eventually("it moves", runs_elsewhere, BOOT_SECONDS)
        self.boots(cluster, 1)  # of what it has printed there and, before that, on its former host
        self.assertEqual(self.finds(cluster)[0], about, "also on another node")

    @full
    def test_a_guest_prints_on_though_somebody_never_reads(self):
        cluster = self.cluster(1, "--backend", "qemu")
        cluster.ok("vm", "create", "web", "--memory", "160M")
        self.boots(cluster, 1)
        stuck = subprocess.Popen(
            [BIN, "ctl", "--connect", cluster[0].address, "vm", "console", "web"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment(),
        )  # fmt: skip
        self.addCleanup(stuck.stdout.close)
        self.addCleanup(stuck.stdin.close)
        self.addCleanup(stuck.wait)
        self.addCleanup(stuck.kill)
        # More than what a pipe and the sockets on the way keep.
        seen = self.types(
            cluster, "i=0; while [ $i -lt 40000 ]; do i=$((i+1)); echo \"line $i\"; done"
        )
        self.assertEqual(seen.split("\n")[:-1], [f"line {i}" for i in range(1, 40_001)])
        self.assertIsNone(stuck.poll())

    def test_a_guest_that_runs_gets_what_its_machine_can_take(self):
        cluster = self.cluster(1, "--backend", "qemu", "--network", "off", "--memory", "8G")
        old, new = free_port(), free_port()
        cluster.ok("vm", "create", "web", "--memory", "3G", "--port", f"{old}:80")
        self.boots(cluster, 1)
        pid = cluster.ok("vm", "show", "web")["pid"]
        set_ = cluster.ok(
            "vm", "set", "web", "--vcpus", "2", "--memory", "4G", "--no-ports", "--port", f"{new}:80"
        )
        self.assertIsNone(set_["runs_as"], "nothing waits for a start")
        eventually(
            lambda: "the guest uses both processors and all memory",
            lambda: self.types(cluster, "nproc").strip() == "2"
            and int(self.types(cluster, "grep MemTotal /proc/meminfo").split()[1]) > 3_500_000,
        )
        with urllib.request.urlopen(f"http://127.0.0.1:{new}/", timeout=30) as page:
            self.assertEqual(page.read(), b"blixard guest\n")
        with self.assertRaises(OSError, msg="the former port is closed"):
            socket.create_connection(("127.0.0.1", old), timeout=5).close()

        # Less of anything waits, also for a node that was started in between.
        cluster[0].terminate()
        cluster[0].start()
        less = cluster.ok("vm", "set", "web", "--vcpus", "1", "--memory", "2G")
        self.assertEqual((less["runs_as"]["vcpus"], less["runs_as"]["memory_bytes"]), (2, 4 << 30))
        self.assertEqual(less["pid"], pid, "it has run all the while")
        cluster.ok("vm", "restart", "web")
        self.boots(cluster, 2)
        self.assertEqual(self.types(cluster, "nproc").strip(), "1")


if __name__ == "__main__":
    main()
