#!/usr/bin/env python3
"""Imports VMs in the web UI, as an admin and as a tenant's operator."""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import vmware_export  # noqa: E402
from browser import BACKSPACE  # noqa: E402
from harness import main  # noqa: E402
from task_case import EmptyCluster, TaskCase  # noqa: E402


class ClusterWithNetworks(EmptyCluster):
    def __init__(self, directory):
        super().__init__(directory)
        self.nodes.flags[self.nodes.flags.index("--network") + 1] = "nat"


class ImportVm(TaskCase):
    cluster_class = ClusterWithNetworks

    def disk(self, name):
        (self.directory / name).write_bytes(counting_disk.image() + os.urandom(3 << 20))
        return self.directory / name

    def assert_imported(self, name, disk, below):
        self.b.sees("imported.*shut down the source VM", "dialog")
        self.assertNotIn("OUTCOME", self.b.text("dialog"))
        vm = self.demo.vm(name)
        replicas = below.glob(f"**/{vm['disks'][0]['id']}/data")
        self.assertTrue(disk.read_bytes() in map(pathlib.Path.read_bytes, replicas))
        return vm

    def test_an_ova_goes_to_the_chosen_network_and_pool(self):
        b, pool = self.b, self.directory / "fast"
        pool.mkdir()
        self.blixard(f"pool add fast {pool} --node host-2")
        for n, tenant in enumerate(self.both_users()):
            self.blixard(f"network create lab{n} --subnet 10.7{n}.0.0/24 --tenant {tenant}")
            disk = self.disk("server.raw")
            self.open("vms")
            self.look("vms")
            b.click("Import a VM")
            self.look("import-files")
            b.choose_file("Files", vmware_export.ova_of(disk))
            b.click("Next")
            b.choose("Network of NIC 1", f"lab{n}")
            b.choose("Storage pool", "fast")
            b.sees(f"VmxNet3 on VM Network → on lab{n}.*will be uploaded.*vm import FILE server.*--pool fast", "dialog")
            self.look("settings")
            b.click("Import", "dialog .primary")
            self.assertEqual(self.assert_imported(f"{tenant}/server", disk, pool)["nics"][0]["network"], f"lab{n}")
            self.look("imported")

    def test_one_of_several_descriptors_is_imported_once_its_loss_is_accepted(self):
        b, disk = self.b, self.disk("vm-1-disk-0.raw")
        files = [self.directory / "1.conf", self.directory / "2.conf", disk]
        for file, name in zip(files, ("mail", "wiki")):
            file.write_text(f"name: {name}\nscsi0: local:vm-{file.stem}-disk-0\nusb0: host=0529:0001\n")
        b.keys(":")
        b.click("vm import (upload)", ".palette code")
        b.choose_file("Files", "\n".join(map(str, files)))
        b.click("Next")
        b.sees(r"1.conf \(mail\), 2.conf \(wiki\)", "dialog [role=alert]")
        b.fill("VM", "wiki")
        b.click("Next")
        b.sees("vm-2-disk-0' is not in the upload", "dialog [role=alert]")
        self.look("problems")
        b.click("Back", "dialog button")
        b.fill("VM", "mail")
        b.click("Next")
        b.click("Import anyway")
        b.fill("Memory", "many")
        b.sees("This is not possible yet: “Memory”.*many", ".dry-run")
        b.fill("Memory", "48M")
        b.sees("48M", "dialog .report")
        b.fill("Memory", BACKSPACE)
        b.sees("^(?!.*48M).*none → a disconnected NIC", "dialog .report")
        self.assertNotIn("48M", b.run("return document.getElementById('field-memory').placeholder"))
        b.sees("Lost.*usb0.*will be uploaded", "dialog")
        b.run("document.querySelector('dialog .report').scrollIntoView()")
        self.look("report")
        b.click("Import", "dialog .primary")
        self.assertEqual(self.assert_imported("mail", disk, self.directory)["disconnected"], ["default"])
        b.click("Open the VM")
        self.check_clone("mail")

    def check_clone(self, vm):
        """An imported VM has no image from which others could be made."""
        self.b.click("More")
        self.b.click("Clone")
        self.b.sees(f"A snapshot of {vm} is taken first", ".dry-run")
        self.delete_later(f"{vm}-clone")
        self.submit("Create")
        self.assertEqual(self.counts(f"{vm}-clone")[0], 1)


if __name__ == "__main__":
    main()
