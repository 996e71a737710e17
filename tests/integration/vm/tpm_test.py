#!/usr/bin/env python3
"""Tests that a guest's TPM counter (tpm_guest.s) is preserved wherever the guest runs next. Also tests the virtual
hardware of `--os windows`, as far as that is possible without Windows.
"""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
import guests  # noqa: E402
import small_cd  # noqa: E402
from harness import Case, eventually, free_port, full, is_alive, main, run  # noqa: E402

MIB = 1 << 20
SLOTS = (MIB, MIB + MIB // 2)


def setUpModule():
    for tool in ("qemu-system-x86_64", "swtpm", "as", "objcopy"):
        if not shutil.which(tool):
            raise unittest.SkipTest(f"there is no {tool}")


class Guests(Case):
    def start(self, size):
        self.nodes = self.cluster(size, "--backend", "qemu", "--network", "off", "--memory", "8G")

    def add_counter(self):
        code, disk = self.directory / "guest.o", self.directory / "guest.raw"
        subprocess.run(["as", "--32", "-o", code, HERE / "tpm_guest.s"], check=True)
        subprocess.run(["objcopy", "-O", "binary", code, disk], check=True)
        os.truncate(disk, MIB)
        self.nodes.ok("image", "add", "counter", str(disk))

    def vm(self, name="pc"):
        return eventually("the cluster answers", lambda: self.nodes.ctl("vm", "show", name)[1].get("result"))

    def until(self, condition, name="pc"):
        return eventually(lambda: f"the VM reaches the expected state: {self.vm(name)}",
                          lambda: (lambda vm: condition(vm) and vm)(self.vm(name)))

    def wait_for_phase(self, phase, name="pc"):
        return self.until(lambda vm: vm["phase"] == phase, name)

    def file(self, file, name="pc"):
        vm = self.vm(name)
        return self.nodes.node(vm["node"]).data / "vms" / str(vm["id"]) / file

    def plan(self, name="pc"):
        return json.loads(self.file("spec.json", name).read_text())

    def assert_count(self, count, name="pc"):
        """Waits until the current run has printed `count`, and asserts that it is the last number printed."""
        self.wait_for_phase("running", name)
        log = self.file("console.log", name)
        printed = lambda: re.findall(r"count (\w{4})\n", log.read_text().rpartition("start of")[2])  # noqa: E731
        self.assertEqual(eventually("the guest counts", lambda: [n for n in printed() if int(n, 16) >= count]
                                    and printed()),
                         printed()[:-1] + [f"{count:04X}"])

    def type(self, text):
        self.file("console.in").write_text(text)

    def stop(self):
        self.nodes.ok("vm", "stop", "pc", "--force")
        self.wait_for_phase("stopped")


class Tpm(Guests):
    def disks(self):
        """Returns the files of the VM's `firmware` disk on all nodes."""
        path = pathlib.Path(self.plan()["tpm"]["disk"]).parts[-3:]
        return [file for node in self.nodes if (file := node.data.joinpath(*path)).exists()]

    def wait_until_stored(self):
        def everywhere():
            state = self.file("tpm/tpm2-00.permall").read_bytes()
            return all(disk.read_bytes().count(state) == 2 for disk in self.disks())
        eventually("both slots of all replicas have the TPM state", everywhere)

    def swtpm(self):
        guard = json.loads(self.file("state.json").read_text())["guard_pid"]
        children = pathlib.Path(f"/proc/{guard}/task/{guard}/children").read_text().split()
        return next(int(pid) for pid in children if pathlib.Path(f"/proc/{pid}/comm").read_text() == "swtpm\n")

    def holders(self, image):
        return self.nodes.ok("image", "show", image)["files"][0]["nodes"]

    def add_cds(self, *names):
        """Adds CD images, and returns the one node of three that does not store the first."""
        for name in names:
            (self.directory / name).write_bytes(small_cd.image(name))
            self.nodes.ok("image", "add", name, str(self.directory / name))
        eventually("two nodes have each CD", lambda: all(len(self.holders(name)) == 2 for name in names))
        return ({1, 2, 3} - set(self.holders(names[0]))).pop()

    def test_the_tpm_follows_its_vm_through_migration_suspend_and_failover(self):
        self.start(3)
        self.add_counter()
        lacking = self.add_cds("tools", "drivers")
        self.nodes.ok("vm", "create", "pc", "--image", "counter", "--tpm", "--memory", "32M", "--replicas", "2",
                      "--cdrom", "none", "--node", str(lacking))
        self.assert_count(1)
        self.until(lambda vm: vm["tpm"] == "kept")
        self.stop()
        # While the start waits for its CD, the previous run must not be mistaken for the run with the new TPM.
        self.nodes.ok("vm", "set", "pc", "--new-tpm", "--cdrom", "tools")
        self.nodes.ok("vm", "start", "pc")
        self.assert_count(1)
        self.nodes.ok("vm", "set", "pc", "--node", "any")
        vm = self.until(lambda vm: vm["tpm"] == "kept" and [c["state"] for c in vm["disks"][0]["copies"]]
                        == ["sync"] * 2)
        other = next(c["node"] for c in vm["disks"][0]["copies"] if c["node"] != vm["node"])
        self.nodes.ok("vm", "migrate", "pc", "--to", str(other), "--live")
        self.assertEqual(self.until(lambda vm: vm["move"] is None)["last_move"]["outcome"], "arrived")
        self.type("\n")
        self.assert_count(2)
        self.nodes.ok("vm", "suspend", "pc")
        self.wait_for_phase("suspended")
        self.nodes.ok("vm", "resume", "pc")
        self.wait_for_phase("running")
        self.type("\n")
        self.assert_count(3)
        self.wait_until_stored()
        self.assertEqual(len(self.disks()), 2)
        self.nodes.ok("vm", "set", "pc", "--cdrom", "drivers")  # the failover node has to fetch this CD

        guard, swtpm = json.loads(self.file("state.json").read_text())["guard_pid"], self.swtpm()
        self.nodes.node(other).kill()
        os.kill(guard, signal.SIGKILL)
        eventually("swtpm dies with its guard", lambda: not is_alive(swtpm))
        self.until(lambda now: now["node"] == vm["node"])
        self.assert_count(4)
        cd = self.nodes.ok("image", "show", "drivers")["files"][0]["sha256"]
        self.assertIn(cd, str(self.plan()["argv"]))

    def import_twin(self):
        """Imports a libvirt VM whose TPM has the current state of the TPM of `pc`."""
        uuid = "564d0102-0304-0506-0708-090a0b0c0d0e"
        (state := self.directory / "libvirt/swtpm" / uuid / "tpm2").mkdir(parents=True)
        shutil.copy(self.file("tpm/tpm2-00.permall"), state)
        (self.directory / "twin.xml").write_text(f"""<domain type='kvm'>
          <name>twin</name><uuid>{uuid}</uuid><memory unit='MiB'>32</memory><vcpu>1</vcpu>
          <devices><disk device='disk'><driver type='raw'/><source file='guest.raw'/><target dev='vda'/></disk>
            <tpm><backend type='emulator' version='2.0'/></tpm></devices></domain>""")
        self.nodes.ok("vm", "import", str(self.directory / "twin.xml"), "--files", str(self.directory / "libvirt"))
        self.nodes.ok("vm", "start", "twin")

    @full
    def test_the_tpm_keeps_its_last_change_is_in_snapshots_and_is_only_reset_on_request(self):
        self.start(1)
        self.add_counter()
        self.nodes.ok("vm", "create", "pc", "--image", "counter", "--memory", "32M", "--restart", "never")
        self.assert_count(0)
        self.stop()
        self.nodes.ok("vm", "set", "pc", "--tpm")
        self.nodes.ok("vm", "start", "pc")
        self.assert_count(1)
        self.wait_until_stored()
        self.nodes.ok("snapshot", "create", "pc", "one")
        self.assertIn("is running, so its TPM", self.nodes.ctl("vm", "set", "pc", "--new-tpm")[1]["error"]["message"])
        self.type("o")  # increments the counter and powers off
        self.assertIn("the guest powered off", self.wait_for_phase("stopped")["reason"])
        self.assertFalse(self.file("tpm").exists())
        self.nodes.ok("vm", "start", "pc")
        self.assert_count(3)
        self.type("r")  # reboots
        self.assert_count(4)

        self.wait_until_stored()
        self.import_twin()
        self.assert_count(5, "twin")
        os.kill(self.swtpm(), signal.SIGKILL)
        self.until(lambda vm: "its TPM has failed: swtpm was killed by signal 9" in vm["reason"])
        self.stop()
        self.nodes.ok("vm", "create", "clone", "--image", "one", "--memory", "32M")
        self.assert_count(2, "clone")

        for byte, word in ((b"x", "damaged"), (b"\0", "missing")):
            with self.disks()[0].open("r+b") as disk:
                for slot in SLOTS:
                    disk.seek(slot)
                    disk.write(byte * 8192)
            self.nodes.ctl("vm", "start", "pc")
            self.until(lambda vm, word=word: f"the state of its TPM is {word}" in vm["reason"])
            self.stop()
        self.assertEqual(self.nodes.ok("vm", "set", "pc", "--new-tpm")["tpm"], "new")
        self.nodes.ok("vm", "start", "pc")
        self.assert_count(1)
        self.until(lambda vm: vm["tpm"] == "kept")
        self.stop()
        self.nodes.ok("vm", "set", "pc", "--new-tpm")  # the restore undoes this
        self.nodes.ok("snapshot", "restore", "pc", "one")
        self.nodes.ok("vm", "start", "pc")
        self.assert_count(2)


class Windows(Guests):
    def generation_id(self, name="pc"):
        return next(word for word in self.plan(name)["argv"] if word.startswith("vmgenid"))

    def test_a_guest_boots_from_sata_and_from_virtio_and_its_clone_is_another_generation(self):
        self.start(1)
        self.add_counter()
        self.nodes.ok("vm", "create", "pc", "--os", "windows", "--image", "counter", "--memory", "32M",
                      "--port", f"{free_port()}:22")
        self.assert_count(1)
        vm = self.until(lambda vm: vm["tpm"] == "kept")
        self.assertEqual((vm["windows"]["disk"], vm["windows"]["links"], vm["stop_timeout_seconds"], vm["vcpus"]),
                         ("sata", "e1000e", 600, 2))
        first = self.generation_id()
        self.nodes.ok("snapshot", "create", "pc", "one")
        windows = self.nodes.ok("vm", "set", "pc", "--hardware", "virtio")["windows"]
        self.assertEqual((windows["disk"], windows["next_disk"], windows["next_links"]), ("sata", "virtio", "virtio"))
        self.stop()
        self.nodes.ok("vm", "start", "pc")
        self.assert_count(2)
        self.assertNotIn("ide-hd", str(self.plan()["argv"]))
        self.assertEqual(self.generation_id(), first)
        self.nodes.ok("vm", "create", "clone", "--image", "one", "--memory", "32M")
        self.assert_count(2, "clone")
        self.assertEqual(self.vm("clone")["windows"]["disk"], "sata")
        self.assertNotEqual(self.generation_id("clone"), first)

    def test_an_installer_on_a_cd_gets_its_key_press(self):
        if not shutil.which("xorriso"):
            self.skipTest("there is no xorriso")
        self.start(1)
        (cd := self.directory / "cd").mkdir()
        # A boot image that prints each key that it gets from the BIOS on its own line.
        (cd / "boot").write_bytes(bytes.fromhex("31c0 cd16 baf803 88e0 0430 ee b00a ee ebef").ljust(2048, b"\0"))
        subprocess.run(["xorriso", "-as", "mkisofs", "-quiet", "-b", "boot", "-no-emul-boot", "-eltorito-alt-boot",
                        "-e", "boot", "-no-emul-boot", "-o", self.directory / "setup.iso", cd],
                       check=True, capture_output=True)
        self.nodes.ok("image", "add", "setup", str(self.directory / "setup.iso"))
        self.nodes.ok("vm", "create", "pc", "--os", "windows", "--cdrom", "setup", "--firmware", "bios",
                      "--memory", "32M", "--disk", "1M", "--iops", "500")
        self.wait_for_phase("running")
        eventually("Enter is pressed", lambda: f"\n{chr(0x1C + 0x30)}\n" in self.file("console.log").read_text())
        self.assertEqual(self.vm()["devices"]["reason"], "", "QEMU must accept the limit for a SATA disk")
        self.assertIn("installing Windows 11 requires --memory 4G --disk 64G --firmware secure",
                      run("ctl", "--connect", self.nodes[0].address, "vm", "show", "pc")[1])
        if os.path.exists("/usr/share/OVMF/OVMF_CODE_4M.secboot.fd"):
            self.nodes.ok("vm", "create", "usual", "--os", "windows", "--cdrom", "setup", "--disk", "1M")
            vm = self.until(lambda vm: vm["tpm"] == "kept" and vm["phase"] == "running", "usual")
            self.assertEqual((vm["vcpus"], vm["memory_bytes"]), (2, 4096 * MIB))
            self.assertIn("secboot", str(self.plan("usual")["argv"]))

    @full
    def test_driver_and_clock_offset_are_detected_through_the_agent_which_also_shuts_down(self):
        guest = guests.with_agent()
        self.start(1)
        self.nodes.ok("vm", "create", "pc", "--os", "windows", "--firmware", "bios", "--no-tpm", "--vcpus", "1",
                      "--memory", "160M", "--disk", "1M", "--health", "agent", "--health-interval", "1", *guest)
        self.until(lambda vm: (vm["health"] or {}).get("state") == "well")
        self.nodes.ok("vm", "exec", "pc", "--", "sh", "-c", """
            date -s @$(($(date +%s) + 19800)); hwclock -w -u
            mkdir -p /sbin; printf '#!/bin/sh\necho by its agent >/dev/console; poweroff -f' >/sbin/shutdown
            chmod +x /sbin/shutdown; rmmod button""")
        self.nodes.ok("vm", "pause", "pc")  # the node queries the agent on resume, otherwise every 10 s
        self.wait_for_phase("paused")
        self.nodes.ok("vm", "resume", "pc")
        vm = self.until(lambda vm: (vm["windows"]["next_disk"], vm["windows"]["clock_offset_seconds"])
                        == ("virtio", 19800))
        self.assertEqual((vm["windows"]["disk"], vm["windows"]["next_links"]), ("sata", "e1000e"))
        self.nodes.ok("vm", "stop", "pc")
        self.wait_for_phase("stopped")
        self.assertIn("by its agent", self.file("console.log").read_text())


if __name__ == "__main__":
    main()
