#!/usr/bin/env python3
"""Tests UEFI VMs: firmware variables follow the VM's disks, and a VM that cannot boot reports why.

Emulated OVMF takes 4 s to start a loader, and longer with a TPM, so each boot here checks several things.
"""
import contextlib
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import efi_guest  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

NODE = ("--backend", "qemu", "--disk", "10G", "--memory", "4G")
BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy
FIRMWARE_DISK_BYTES = 4 << 20


def setUpModule():
    efi_guest.require()


class Firmware(Case):
    def begin(self, nodes):
        self.nodes = self.cluster(nodes, *NODE)
        disk = efi_guest.disk(self.directory / "disk.raw", efi_guest.loader(self.directory))
        return self.nodes[0].ok("image", "add", "system", str(disk))

    def vm(self, name):
        return self.nodes.ok("vm", "show", name)

    def printed(self, name):
        code, answer = self.nodes.ctl("vm", "logs", name, "-n", "100000")
        return efi_guest.printed_numbers(answer["result"]["lines"]) if code == 0 else []

    def wait_for_count(self, name, beyond=0):
        return eventually(lambda: f"{name} counts: {self.vm(name)}",
                          lambda: max(numbers := self.printed(name), default=0) > beyond and numbers, BOOT_SECONDS)

    def wait_for_reason(self, name, reason):
        eventually(lambda: f"{name} has the expected reason: {self.vm(name)}",
                   lambda: reason in self.vm(name)["reason"], BOOT_SECONDS)

    def wait_until_in_sync(self, name):
        eventually(lambda: f"both replicas are in sync: {self.vm(name)}",
                   lambda: [c["state"] for c in self.vm(name)["disks"][0]["copies"]] == ["sync", "sync"])

    def stop(self, name):
        self.nodes.ok("vm", "stop", name, "--force")
        self.nodes.ok("wait", "vm", name, "--for=stopped")

    def refused(self, *words):
        code, answer = self.nodes.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        return answer["error"]

    def firmware_disks(self):
        while True:
            with contextlib.suppress(FileNotFoundError):  # a disk was deleted during the search
                return [file for node in self.nodes for file in node.data.glob("disks/*/data")
                        if file.stat().st_size == FIRMWARE_DISK_BYTES]

    def test_variables_follow_the_vm_and_secure_boot_reports_a_rejected_loader(self):
        self.assertEqual(self.begin(2)["firmware"], "uefi")
        self.assertEqual(self.refused("vm", "create", "web", "--image", "system", "--firmware", "bios")["message"],
                         "image 'system' boots only with UEFI")
        tpm = "--tpm" if shutil.which("swtpm") else "--no-tpm"
        on_sata = ("--os", "windows", tpm, "--vcpus", "1", "--memory", "128M")
        self.assertEqual(self.nodes.ok("vm", "create", "web", "--image", "system", *on_sata)["firmware"], "uefi")
        self.assertEqual(self.wait_for_count("web")[0], 1)
        self.wait_until_in_sync("web")
        self.assertEqual([d["name"] for d in self.nodes.ok("disk", "list")["disks"]], ["web"])
        self.assertIn("is running, so its firmware cannot be changed",
                      self.refused("vm", "set", "web", "--firmware", "secure")["message"])

        self.nodes.ok("vm", "migrate", "web", "--to", str(3 - self.vm("web")["node"]), "--live")
        migration = eventually("the migration ends", lambda: (vm := self.vm("web"))["move"] is None and vm["last_move"])
        self.assertEqual(migration["outcome"], "arrived")
        self.wait_for_count("web", max(self.printed("web"), default=0))
        self.wait_until_in_sync("web")

        before = self.printed("web")[-1]
        self.nodes.ok("snapshot", "create", "web", "good")
        self.nodes.ok("backup", "create", "web", str(self.directory / "web.qcow2"))
        self.stop("web")

        self.nodes.ok("vm", "set", "web", "--firmware", "secure", "--no-tpm", "--hardware", "virtio")
        self.nodes.ok("vm", "start", "web")
        self.wait_for_reason("web", "secure boot rejects its boot loader")
        self.wait_until_in_sync("web")
        self.stop("web")
        here, there = (file.read_bytes() for file in self.firmware_disks())
        self.assertTrue(here == there, "the node's writes before the start must be replicated")
        self.assertIn(b"Windows UEFI CA 2023", here)
        self.nodes.ok("vm", "delete", "web", "--keep-disk", "--yes")
        eventually("the firmware disks are deleted with the VM", lambda: not self.firmware_disks())

        self.nodes.ok("vm", "create", "clone", "--image", "good", "--replicas", "1")
        self.nodes.ok("wait", "vm", "clone")
        self.stop("clone")
        [variables] = self.firmware_disks()
        self.assertGreaterEqual(efi_guest.stored(variables.read_bytes()), before)

        self.nodes.ok("backup", "restore", str(self.directory / "web.qcow2"), "again")
        self.assertGreater(self.wait_for_count("again")[0], before)
        if tpm == "--tpm":
            eventually("the TPM state is stored", lambda: self.vm("again")["tpm"] == "kept")

    def test_a_node_without_ovmf_gets_no_uefi_vm_and_its_replica_only_with_a_warning(self):
        self.begin(1)
        self.nodes.env = {"BLIXARD_OVMF_DIR": str(self.directory)}
        self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.assertEqual([self.nodes.ok("node", "show", n)["qemu"]["firmware"] for n in "12"],
                         [["bios", "uefi", "secure"], ["bios"]])
        self.assertIn("has no UEFI firmware for VMs",
                      str(self.nodes.ctl("vm", "create", "web", "--image", "system", "--node", "2")))
        self.nodes.ok("vm", "create", "web", "--image", "system")
        self.nodes.ok("wait", "vm", "web")
        [misplaced] = eventually("the disk has its second replica", lambda: self.vm("web")["misplaced_replicas"])
        self.assertEqual(misplaced["node"], 2)
        self.assertIn("has no UEFI firmware for VMs", str(misplaced["reasons"]))


if __name__ == "__main__":
    main()
