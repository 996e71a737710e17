#!/usr/bin/env python3
"""Tests that a real guest keeps a shell variable and its disk writes across suspend and resume, even if the node's
processes die in between.
"""
import itertools
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, fetch, is_alive, main  # noqa: E402
from session import Session  # noqa: E402

BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Suspend(Case):
    def setUp(self):
        super().setUp()
        systemctl = self.directory / "systemctl"  # makes the node treat SIGTERM as a host shutdown
        systemctl.write_text("#!/bin/sh\necho stopping\nexit 1\n")
        systemctl.chmod(0o755)
        self.nodes = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "4G",
                                  env={"PATH": f"{self.directory}:{os.environ['PATH']}"})
        self.nodes.ok("vm", "create", "db", "--memory", "128M", "--disk", "16M")
        vm = self.wait_for_phase("running")
        self.host = self.nodes.node(vm["node"])
        self.files = self.host.data / "vms" / str(vm["id"])
        self.memory = self.files / "memory"
        self.command_numbers = itertools.count()

    def vm(self, verb, *flags):
        return self.nodes.ok("vm", verb, "db", *flags, timeout=BOOT_SECONDS)

    def refusal(self, verb, *flags):
        return self.nodes.ctl("vm", verb, "db", *flags, timeout=BOOT_SECONDS)[1]["error"]

    def wait_for_phase(self, phase):
        return self.nodes.ok("wait", "vm", "db", f"--for={phase}", "--timeout", str(BOOT_SECONDS))

    def guard(self):
        return json.loads((self.files / "state.json").read_text())

    def shell(self, command):
        """Runs a command in the guest and returns its output, which must be a single word."""
        mark = f"reply{next(self.command_numbers)}"
        (self.files / "console.in").write_text(f'{command} >/tmp/o; echo {mark}""=$(cat /tmp/o).\n')
        return eventually(f"the guest answers `{command}`", lambda: re.search(
            rf"{mark}=(\S*)\.", (self.files / "console.log").read_text(errors="replace")), BOOT_SECONDS)[1]

    def flip(self, at):
        with self.memory.open("r+b") as file:
            byte = os.pread(file.fileno(), 1, at)
            os.pwrite(file.fileno(), bytes([byte[0] ^ 1]), at)

    def kinds(self):
        return [event["kind"] for event in self.nodes.ok("event", "list", "--vm", "db")["events"]]

    def test_a_guest_resumes_from_its_saved_memory_exactly_once(self):
        self.assertEqual(self.shell("x=remembered; echo $x"), "remembered")
        for step in (self.check_failed_save_keeps_running, self.check_survives_host_restart,
                     self.check_suspends_on_host_shutdown):
            step()
            self.assertEqual(self.shell("echo $x | dd of=/dev/vda conv=fsync; head -c 10 /dev/vda"), "remembered")
            self.assertEqual([path.name for path in self.files.glob("memory*")], [])
        self.assertNotIn("vm.memory_lost", self.kinds())
        self.check_damaged_file_is_rejected()

    def check_failed_save_keeps_running(self):
        guard = self.guard()["guard_pid"]
        before = resource.prlimit(guard, resource.RLIMIT_FSIZE)
        resource.prlimit(guard, resource.RLIMIT_FSIZE, (20 << 20, before[1]))
        self.assertIn("its memory could not be saved: cannot write", self.refusal("suspend")["message"])
        self.wait_for_phase("running")
        with Session(self.nodes) as program:
            self.assertIn("its memory could not be saved", program.ask("vm suspend db --wait")["error"]["message"])
        resource.prlimit(guard, resource.RLIMIT_FSIZE, before)
        self.wait_for_phase("running")
        eventually("the partial memory file is deleted", lambda: not any(self.files.glob("memory*")))

    def check_survives_host_restart(self):
        qemu = self.vm("show")["pid"]
        self.nodes.ok("disk", "set", "db", "--size", "32M")  # takes effect at the next boot
        self.shell("date -s 2001-01-01 >/dev/null; echo set")
        suspended = self.vm("suspend")
        noticeable = time.monotonic() + 3  # the guest's hardware clock counts whole seconds
        self.assertEqual((suspended["phase"], suspended["saved_memory"]["step"]), ("suspended", "saved"))
        self.assertFalse(is_alive(qemu))
        self.assertIn("blixard_vm_local_suspended 1", fetch(self.host.metrics, "/metrics")[1])
        self.assertIn("vm stop db --force", self.refusal("stop")["hint"])
        self.host.end()
        self.host.start()
        self.nodes.wait_ready()
        eventually("the VM has been suspended for 3 s", lambda: time.monotonic() > noticeable)
        self.assertEqual(self.vm("resume")["phase"], "running")
        eventually("the guest's clock is set", lambda: time.time() - int(self.shell("date +%s")) < 3600)

    def check_suspends_on_host_shutdown(self):
        self.vm("set", "--on-host-stop", "suspend")
        plan = self.files / "spec.json"
        eventually("the launch plan has the setting", lambda: json.loads(plan.read_text())["suspends_with_host"])
        self.host.process.send_signal(signal.SIGTERM)
        self.assertEqual(self.host.process.wait(BOOT_SECONDS), 0)
        eventually("the VM is waiting", lambda: "it resumes when that node is back" in self.vm("show")["reason"],
                   BOOT_SECONDS)
        saved = self.memory.rename(self.files / "saved")
        self.memory.symlink_to("memory")  # opening it fails, which says nothing about the file
        shortage, qemu = self.directory / "shortage", self.directory / "qemu-system-x86_64"
        shortage.touch()
        qemu.write_text(f'#!/bin/sh\ncase "$*" in *-incoming*) test ! -e {shortage} ||\n'
                        '  { echo "qemu: cannot open a file: Too many open files" >&2; exit 1; };; esac\n'
                        f'exec {shutil.which(qemu.name)} "$@"\n')
        qemu.chmod(0o755)
        self.host.start()
        eventually("the start waits", lambda: "waiting to load its saved memory" in self.vm("show")["reason"])
        saved.rename(self.memory)
        eventually(lambda: f"it also waits if QEMU lacks descriptors: {self.vm('show')['reason']}",
                   lambda: re.search("waiting to load.*Too many open files", self.vm("show")["reason"]))
        shortage.unlink()
        self.assertEqual(self.wait_for_phase("running")["node"], self.host.number)

    def check_damaged_file_is_rejected(self):
        self.vm("suspend")
        self.flip(10 << 20)
        self.assertIn("stays suspended: its memory file is damaged", self.refusal("resume")["message"])
        self.flip(10 << 20)
        os.utime(self.host.data / "disks" / self.host.ok("disk", "show", "db")["id"] / "data")
        for refused in (self.refusal("resume"), self.refusal("start", "--wait")):
            self.assertEqual(refused["code"], "invalid_state")
            self.assertIn("was changed after its memory was saved", refused["message"])
            self.assertIn("`vm start db --discard-memory`", refused["hint"])
        self.assertEqual(self.vm("show")["phase"], "suspended")
        self.vm("start", "--discard-memory")
        self.wait_for_phase("running")
        self.assertFalse(self.memory.exists())
        self.assertEqual(self.shell("echo new$x"), "new")
        self.assertEqual(self.shell("head -c 10 /dev/vda"), "remembered")


if __name__ == "__main__":
    main()
