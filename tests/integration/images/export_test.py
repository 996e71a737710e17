#!/usr/bin/env python3
"""Exports VMs, boots them with libvirt, and imports them again. The guests count in their TPM or in a UEFI variable, so
each boot shows whether that state has come along. real_guest_test.py does the same with Debian.
"""
import os
import pathlib
import re
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
import efi_guest  # noqa: E402
import lan  # noqa: E402
import libvirt_host  # noqa: E402
from harness import BACKGROUND_TIMEOUT, Case, Cluster, eventually, full, main  # noqa: E402

MAC = "52:54:00:12:34:01"
BOOT_SECONDS = 300


def setUpModule():
    libvirt_host.require()
    lan.enter()


class Export(Case):
    def setUp(self):
        super().setUp()
        self.out = self.directory / "R&D's exports"

    def start(self):
        self.nodes = self.cluster(1, "--backend", "qemu", "--network", "routed")

    def ok(self, *words):
        return self.nodes.ok(*map(str, words), timeout=BACKGROUND_TIMEOUT)

    def refusal(self, vm="pc"):
        return self.nodes.ctl("vm", "export", vm, str(self.out))[1]["error"]["code"]

    def add_tpm_counter(self):
        code, disk = self.directory / "guest.o", self.directory / "guest.raw"
        subprocess.run(["as", "--32", "-o", code, HERE.parent / "vm/tpm_guest.s"], check=True)
        subprocess.run(["objcopy", "-O", "binary", code, disk], check=True)
        os.truncate(disk, 1 << 20)
        self.ok("image", "add", "counter", disk)

    def first_count(self, console):
        found = eventually("the guest counts", lambda: re.search(r"(?:count |n=)(\d+)[\r\n;]", console()), BOOT_SECONDS)
        return int(found[1])

    def count_in_cluster(self):
        self.ok("vm", "start", "pc", "--wait")
        count = self.first_count(lambda: "\n".join(self.ok("vm", "logs", "pc", "-n", 1000)["lines"]) + "\n")
        if self.ok("vm", "show", "pc")["settings"].get("tpm"):
            eventually("the TPM is stored", lambda: self.ok("vm", "show", "pc")["tpm"] == "kept")
        self.ok("vm", "stop", "pc", "--force", "--wait")
        return count

    def count_in_libvirt(self, exported):
        """Leaves the domain as libvirt has stored it in dumped.xml, and a copy of /var/lib/libvirt."""
        host, console = libvirt_host.LibvirtHost(self), self.directory / "console.log"
        host.shell(exported["script"].replace("virsh define", "virsh define --validate"))
        host.start("pc", console)
        count = self.first_count(lambda: console.read_text(errors="replace"))
        self.devices = host.shell("virsh qemu-monitor-command pc --hmp info qtree")
        host.shell(f"virsh destroy pc; cd {self.directory}; virsh dumpxml pc >dumped.xml; cp -r /var/lib/libvirt .")
        return count

    def test_a_vm_keeps_its_identity_and_tpm_on_the_way_out_and_back(self):
        self.start()
        self.add_tpm_counter()
        networks = ("--network", "bridge:lan", "--network", "default")
        self.ok("vm", "create", "pc", "--image", "counter", "--tpm", "--memory", "32M", "--stopped", *networks,
                "--mac", MAC, "--nic-name", "ens192", "--hostname", "inner", "--iops", "900", "--watchdog")
        self.ok("disk", "create", "data", "--size", "3M")
        self.ok("disk", "attach", "data", "pc")
        self.assertEqual(self.count_in_cluster(), 1)
        before = self.ok("vm", "show", "pc")

        self.assertEqual(self.refusal("other"), "not_found")
        self.assertFalse(self.out.exists())
        self.out.mkdir()
        (self.out / "pc.tpm").write_text("mine")
        self.assertEqual(self.refusal(), "conflict")
        self.assertEqual([file.read_text() for file in self.out.iterdir()], ["mine"])
        (self.out / "pc.tpm").unlink()

        exported = self.ok("vm", "export", "pc", self.out)
        self.assertEqual([item for item in exported["lost"] if item.startswith("the setting")],
                         ["the setting 'replicas'", "the setting 'iops'"])
        self.assertEqual({file.stat().st_mode & 0o777 for file in self.out.iterdir()}, {0o600})
        self.assertEqual((self.out / "pc.seed.iso").read_bytes(),
                         (self.nodes[0].data / f"vms/{before['id']}/seed.iso").read_bytes())
        self.ok("vm", "delete", "pc", "--wait")
        self.ok("disk", "delete", "data")
        rows = self.ok("vm", "import", self.out, *networks, "--check")["rows"]
        kept = {row["what"]: row["was"] for row in rows if row["fate"] == "taken"}
        self.assertEqual([kept.get(what) for what in ("name of NIC 1", "name of NIC 2", "TPM")],
                         ["ens192", "eth1", f"{self.out}/pc.tpm"], rows)

        self.assertEqual(self.count_in_libvirt(exported), 2)
        for text in ("slot = 192", 'serial = "data"', *(nic["mac"] for nic in before["nics"])):
            self.assertIn(text, self.devices)

        after = self.ok("vm", "import", self.directory / "dumped.xml", *networks, "--files", self.out,
                        "--files", self.directory)
        self.assertEqual(self.count_in_cluster(), 3)
        for key in ("uuid", "first_boot", "memory_bytes"):
            self.assertEqual(after[key], before[key], key)
        self.assertEqual(after["nics"][0], before["nics"][0])
        self.assertCountEqual(*([(disk["name"], disk["bytes"]) for disk in vm["disks"]] for vm in (before, after)))

    @full
    def test_a_windows_machine_keeps_its_devices_and_uefi_variables(self):
        efi_guest.require()
        self.start()
        self.ok("image", "add", "counter", efi_guest.disk(self.directory / "efi.raw", efi_guest.loader(self.directory)))
        self.ok("vm", "create", "pc", "--image", "counter", "--os", "windows", "--firmware", "uefi", "--no-tpm",
                "--memory", "128M", "--vcpus", "1", "--disk", "8M", "--stopped")
        self.assertEqual(self.count_in_cluster(), 1)
        exported = self.ok("vm", "export", "pc", self.out)
        self.assertNotIn("Secure Boot", str(exported["lost"]))
        count = self.count_in_libvirt(exported)
        self.assertGreater(count, 1)
        self.assertIn("dev: ide-hd", self.devices)
        self.assertRegex(self.devices, r"Ethernet controller, addr 00:1d\.0, pci id 8086:10d3")

        self.ok("vm", "set", "pc", "--firmware", "secure")
        self.assertIn("Secure Boot", str(self.ok("vm", "export", "pc", self.directory / "pending")["lost"]))
        self.ok("vm", "delete", "pc", "--wait")
        self.ok("vm", "import", self.out, "--network", "default")
        self.assertEqual(self.ok("vm", "show", "pc")["settings"]["os"], "windows")
        self.assertGreater(self.count_in_cluster(), count)

    @full
    def test_a_tenants_running_and_suspended_vm_is_exported(self):
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--network", "routed"])
        self.clusters.append(self.nodes)
        self.nodes.add()
        self.nodes.wait_ready()
        self.add_tpm_counter()
        self.ok("vm", "create", "shop/pc", "--image", "counter", "--tpm", "--memory", "32M", "--wait")
        self.first_count(lambda: "\n".join(self.ok("vm", "logs", "shop/pc")["lines"]) + "\n")
        self.addCleanup(os.umask, os.umask(0o077))
        self.assertIn("memory", str(self.ok("vm", "export", "shop/pc", self.directory / "new/running")["lost"]))
        self.assertEqual((self.directory / "new/running").stat().st_mode & 0o777, 0o711)
        os.umask(0o022)
        self.ok("vm", "suspend", "shop/pc")
        exported = self.ok("vm", "export", "shop/pc", self.out)
        self.assertIn("memory", str(exported["lost"]))
        self.assertEqual(self.count_in_libvirt(exported), 2)
        self.ok("backup", "restore", self.directory / "new/running/pc.qcow2", "copy")


if __name__ == "__main__":
    main()
