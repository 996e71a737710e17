#!/usr/bin/env python3
"""Tests CDs, the watchdog and disk I/O limits, using guests of a few hundred bytes."""
import pathlib
import shutil
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import small_cd  # noqa: E402
from harness import Case, eventually, main, run  # noqa: E402

NODE = ("--backend", "qemu", "--disk", "10G", "--memory", "4G")
SMALL = ("--memory", "32M", "--stop-timeout", "1")


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Devices(Case):
    def add(self, name, data):
        (self.directory / name).write_bytes(data)
        return self.nodes.ctl("image", "add", name, str(self.directory / name))[1]

    def refused(self, message, *words):
        code, answer = self.nodes.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        self.assertIn(message, str(answer))

    def vm(self, verb="show", *more):
        return self.nodes.ok("vm", verb, "pc", *more)

    def console(self):
        code, answer = self.nodes.ctl("vm", "logs", "pc", "-n", "100000")
        return answer["result"]["lines"] if code == 0 else []

    def wait_for_line(self, line):
        """Waits until `line` is the last line on the guest's console."""
        eventually(
            lambda: f"the guest prints {line}: {self.console()[-5:]} {self.vm()}",
            lambda: self.console()[-1:] == [line],
        )

    def test_a_vm_installs_from_a_cd_migrates_and_has_the_cd_changed_and_ejected(self):
        self.nodes = self.cluster(3, *NODE)
        code = small_cd.boot_image(self.directory)
        setup = small_cd.image("setup", code)
        image = self.add("setup", setup)["result"]
        self.assertEqual(image["files"][0]["format"], "iso")
        self.assertEqual(image["cd"], {"bios": True, "uefi": False, "disk_too": False})
        self.assertIn("is incomplete", str(self.add("cut", setup[:-4096])))
        self.refused("is a CD, not a disk", "vm", "create", "pc", "--image", "setup")
        self.add("rescue", small_cd.image("rescue", code))

        def holders():
            return self.nodes.ok("image", "show", "setup")["files"][0]["nodes"]

        eventually("two nodes have the image", lambda: len(holders()) == 2)
        lacking = ({1, 2, 3} - set(holders())).pop()
        home = str(holders()[0])
        self.vm("create", "--cdrom", "setup", "--disk", "1M", "--node", home, *SMALL)
        self.wait_for_line("setup")
        self.refused("is in a drive of VM 'pc'", "image", "delete", "setup")

        self.vm("set", "--node", "any", "--boot", "cdrom")
        first_pid = self.nodes.ok("wait", "vm", "pc")["pid"]
        self.vm("restart")
        eventually("the CD boots before the system", lambda: self.console().count("cd booted") == 2)
        # The guest can print before the cluster knows of the new run, and until then it cannot migrate live.
        eventually("the new run is reported",
                   lambda: (vm := self.vm())["phase"] == "running" and vm["pid"] != first_pid)
        self.vm("migrate", "--to", str(lacking), "--live")
        eventually(lambda: f"the VM has migrated: {self.vm()}",
                   lambda: (vm := self.vm())["node"] == lacking and vm["move"] is None)
        self.wait_for_line("setup")
        self.assertEqual(self.console().count("cd booted"), 2, "the guest must continue with the fetched CD")
        pid = self.vm("set", "--cdrom", "rescue")["pid"]
        self.wait_for_line("rescue")
        self.assertEqual(self.vm()["pid"], pid)
        self.nodes.ok("image", "delete", "setup")

        self.vm("suspend")
        eventually("the VM is suspended", lambda: self.vm()["phase"] == "suspended")
        self.refused("its CDs cannot be changed", "vm", "set", "pc", "--eject")
        self.vm("resume")
        eventually("the VM is running", lambda: self.vm()["phase"] == "running")
        self.nodes.ok("snapshot", "create", "pc@installed")
        self.assertEqual(self.console().count("cd booted"), 3)
        self.vm("set", "--eject")
        self.wait_for_line("disk booted")

        more = ("--cdrom", "rescue", "--boot", "disk", "--watchdog", "--return-memory")
        pending = self.vm("set", *more)["next_start"]
        self.assertEqual(pending, {"boot": "disk", "watchdog": True, "return_memory": True})
        self.vm("restart")
        eventually(
            lambda: f"its watchdog fires: {self.vm()}",
            lambda: any("reset by its watchdog" in e["text"] for e in self.vm()["events"]),
        )
        eventually("the installed system boots again", lambda: self.console().count("disk booted") > 2)

    def counts_per_second(self):
        """Returns the guest's counts per second. Each count is one read and one write; a busy machine only lowers it.
        """
        began = time.monotonic()
        first = max(counting_disk.printed_numbers(self.console()), default=0)
        last = eventually(
            lambda: f"the guest counts: {self.vm()}",
            lambda: (n := max(counting_disk.printed_numbers(self.console()), default=0)) > first + 3 and n,
        )
        return (last - first - 1) / (time.monotonic() - began)

    def test_limits_change_at_runtime_and_a_restore_drops_an_unavailable_cd_and_device(self):
        self.nodes = self.cluster(1, *NODE, "--device", "dongle=usb:ffff:fffe")
        self.add("counter", counting_disk.image())
        self.vm("create", "--image", "counter", "--device", "dongle", *SMALL)
        self.refused(
            "another VM uses its device", "vm", "create", "other", "--image", "counter",
            "--device", "dongle",
        )  # fmt: skip
        eventually("the disk is not throttled", lambda: self.counts_per_second() > 4)
        self.vm("set", "--iops", "4")
        eventually("the disk is throttled", lambda: self.counts_per_second() < 2.5)
        self.nodes.ok("disk", "set", "pc", "--iops", "1000")
        eventually("the disk's own limit overrides the VM's", lambda: self.counts_per_second() > 4)
        self.nodes.ok("disk", "set", "pc", "--iops", "0")
        eventually("the disk is throttled again", lambda: self.counts_per_second() < 2.5)
        self.vm("set", "--iops", "0")
        eventually("the disk is no longer throttled", lambda: self.counts_per_second() > 4)
        self.assertEqual(self.vm()["devices"]["reason"], "")
        self.refused("cannot be saved", "vm", "suspend", "pc")

        self.add("tools", small_cd.image("tools"))
        self.vm("stop", "--force")
        self.nodes.ok("wait", "vm", "pc", "--for=stopped")
        self.vm("set", "--cdrom", "tools")
        self.nodes.ok("backup", "create", "pc", str(self.directory / "pc.qcow2"))
        self.vm("set", "--eject")
        self.nodes.ok("image", "delete", "tools")
        code, _, err = run("ctl", "--connect", self.nodes[0].address, "backup", "restore", self.directory / "pc.qcow2",
                           "twin")
        self.assertEqual(code, 0, err)
        self.assertIn("without its CD tools: no node has that image; without its device dongle: not free", err)
        self.nodes.ok("wait", "vm", "twin")


if __name__ == "__main__":
    main()
