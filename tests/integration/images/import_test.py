#!/usr/bin/env python3
"""Tests `vm import`. Disks of every format are imported byte for byte, the VM keeps its identity and starts, and
problems are reported before anything is copied. The tests create all sources with qemu-img and swtpm.
"""
import hashlib
import json
import pathlib
import random
import shutil
import socket
import subprocess
import sys
import tarfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import disk  # noqa: E402
import efi_guest  # noqa: E402
from harness import Case, Cluster, SharedCluster, eventually, full, main, run  # noqa: E402

MIB = 1 << 20
BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy
MAC, UUID = "00:50:56:aa:01:02", "564d0102-0304-0506-0708-090a0b0c0d0e"
OVF = f"""<Envelope>
 <References><File id="a" href="data.vmdk"/><File id="b" href="system.vmdk"/></References>
 <DiskSection><Disk diskId="a" fileRef="a" capacity="{2 * MIB}"/><Disk diskId="b" fileRef="b" capacity="{MIB}"/>
 </DiskSection>
 <VirtualSystem><Name>Web Server</Name><VirtualHardwareSection>
  <Item><ResourceType>3</ResourceType><VirtualQuantity>1</VirtualQuantity></Item>
  <Item><ResourceType>4</ResourceType><VirtualQuantity>32</VirtualQuantity></Item>
  <Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/a</HostResource></Item>
  <Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/b</HostResource></Item>
  <Item><ResourceType>10</ResourceType><Address>{MAC}</Address><Connection>VM Network</Connection></Item>
  <Item><ResourceType>35</ResourceType><ElementName>Sound</ElementName></Item>
  <Config key="uuid" value="{UUID}"/>
 </VirtualHardwareSection></VirtualSystem>
</Envelope>"""


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def make_tpm(volume):
    """Writes a TPM state to `volume` in the format that Proxmox uses."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.sendall(b"\0\0\0\3")  # swtpm's shutdown command
        subprocess.run(["swtpm", "socket", "--tpm2", "--ctrl", f"type=unixio,clientfd={theirs.fileno()}", "--flags",
                        "not-need-init,startup-clear", "--tpmstate", f"backend-uri=file://{volume}"],
                       pass_fds=[theirs.fileno()], check=True)


class Import(SharedCluster):
    flags = ("--backend", "qemu", "--disk", "10G", "--memory", "4G", "--vcpus", "8")

    def setUp(self):
        super().setUp()

    def shell(self, commands):
        subprocess.run(["sh", "-ec", commands], cwd=self.directory, check=True, stdout=subprocess.DEVNULL)

    def imported(self, file, *words):
        return self.nodes.ok("vm", "import", str(self.directory / file), *words)

    def refused(self, file, *words):
        code, answer = self.nodes.ctl("vm", "import", str(self.directory / file), *words)
        self.assertNotEqual(code, 0, answer)
        return answer["error"]["message"]

    def files_of(self, vm):
        """Returns the files of the VM's disks, including the one for its firmware, which `vm show` omits."""
        listed = [disk["id"] for disk in vm["disks"]]
        owned = [record.parent for record in self.nodes[0].data.glob("disks/*/vm.json")
                 if vm["uuid"] in record.read_text()]
        return [directory / "data" for directory in sorted(owned, key=lambda one: one.name not in listed)]

    def first_number(self, name, guest):
        self.nodes.ok("vm", "start", name)
        self.addCleanup(self.nodes.ok, "vm", "delete", name, "--force", "--now")

        def printed():
            code, answer = self.nodes.ctl("vm", "logs", name, "-n", "10000")
            return code == 0 and guest.printed_numbers(answer["result"]["lines"])
        return eventually(lambda: f"{name} counts: {self.nodes.ctl('vm', 'show', name)}", printed, BOOT_SECONDS)[0]

    def stop(self, name):
        self.nodes.ok("vm", "stop", name, "--force")
        self.nodes.ok("wait", "vm", name, "--for=stopped")

    def test_each_format_is_imported_byte_for_byte(self):
        disk = counting_disk.image() + bytes(MIB) + self.random.randbytes(2 * MIB)
        (self.directory / "disk.raw").write_bytes(disk)
        (self.directory / "first.raw").write_bytes(disk[:MIB])
        (self.directory / "last.raw").write_bytes(disk[2 * MIB:])
        (self.directory / "parts.vmdk").write_text('createType="custom"\nRW 2048 SPARSE "first-s001.vmdk"\n'
                                                   'RW 2048 ZERO\n'
                                                   'RW 2048 FLAT "disk.raw" 4096\nRW 2048 FLAT "last.raw" 2048\n')
        self.shell("""
            make() { qemu-img convert -f raw -O "$@"; }
            make vmdk disk.raw sparse.vmdk; make vmdk -o subformat=streamOptimized disk.raw stream.vmdk
            make vmdk -o subformat=monolithicFlat disk.raw esxi.vmdk
            make vmdk -o subformat=twoGbMaxExtentSparse first.raw first.vmdk
            make vhdx -o block_size=1M disk.raw hyperv.vhdx; make vdi disk.raw box.vdi
            make vpc -o force_size disk.raw dynamic.vhd; make vpc -o force_size,subformat=fixed disk.raw fixed.vhd
            make qcow2 -c first.raw base.qcow2; make qcow2 -B base.qcow2 -F qcow2 disk.raw chain.qcow2""")

        def sources():
            return {file.name: file.stat().st_ctime_ns for file in self.directory.glob("*.[vqr]*")}

        before = sources()
        for file in ("sparse.vmdk", "stream.vmdk", "esxi.vmdk", "parts.vmdk", "hyperv.vhdx", "box.vdi", "dynamic.vhd",
                     "fixed.vhd", "chain.qcow2"):
            with self.subTest(file):
                vm = self.imported(file)
                self.assertEqual((vm["name"], vm["desired"]), (file.split(".")[0], "stopped"))
                self.assertEqual([sha256(file.read_bytes()) for file in self.files_of(vm)], [sha256(disk)])
        self.assertIn("base.qcow2", before)
        self.assertEqual(sources(), before, "an import only reads its source")

    def test_the_holes_of_a_small_disk_take_no_room(self):
        (self.directory / "thin.raw").write_bytes(counting_disk.image())
        self.shell("truncate -s 64M thin.raw; qemu-img convert -f raw -O qcow2 thin.raw thin.qcow2")
        (file,) = self.files_of(self.imported("thin.qcow2"))
        self.assertEqual(file.stat().st_size, 64 * MIB)
        self.assertLessEqual(file.stat().st_blocks * 512, MIB)

    def test_a_dmg_file_is_refused_as_by_image_add(self):
        path = self.directory / "mac.dmg"
        path.write_bytes(bytes(MIB) + b"koly" + bytes(508))
        self.assertIn("is a macOS disk (dmg)", self.refused(path.name))
        _, answer = self.nodes.ctl("image", "add", "mac", str(path))
        self.assertIn("is a macOS disk (dmg)", answer["error"]["message"])

    def test_a_disconnected_nic_stays_so_and_the_report_warns_of_an_unknown_guest(self):
        (self.directory / "disk.raw").write_bytes(counting_disk.image())
        (self.directory / "1.conf").write_text("name: spare\nmemory: 32\nscsi0: local:disk.raw\n"
                                               "net0: virtio=BC:24:11:00:00:01,bridge=vmbr0,link_down=1\n")
        rows = self.imported("1.conf", "--check", "--network", "default")["rows"]
        self.assertIn({"fate": "taken", "what": "link of NIC 1", "was": "disconnected", "becomes": "disconnected"},
                      rows)
        self.assertIn("add --os windows", str(rows))
        self.imported("1.conf", "--network", "default")
        self.assertEqual(self.nodes.ok("vm", "show", "spare")["disconnected"], ["default"])

    def pack(self, name, checksum):
        (self.directory / "web.mf").write_text(f"SHA256(system.vmdk)= {checksum}\r\n")
        with tarfile.open(self.directory / name, "w") as archive:
            for member in ("web.ovf", "web.mf", "data.vmdk", "system.vmdk"):
                archive.add(self.directory / member, member)
        return (self.directory / name).read_bytes()

    def test_an_ova_is_checked_first_and_then_starts_with_its_original_identity(self):
        (self.directory / "web.ovf").write_text(OVF, encoding="utf-16")
        (self.directory / "system.raw").write_bytes(counting_disk.image(100))
        self.shell("qemu-img convert -O vmdk -o subformat=streamOptimized system.raw system.vmdk\n"
                   "qemu-img create -f vmdk data.vmdk 2M")
        self.pack("damaged.ova", sha256(b"another"))
        source = self.pack("web.ova", sha256((self.directory / "system.vmdk").read_bytes()))
        before = self.nodes.ok("image", "list"), sorted((self.nodes[0].data / "images").glob("*-*"))

        code, out, err = run("ctl", "--connect", self.nodes[0].address, "vm", "import", self.directory / "web.ova",
                             "--check")
        self.assertEqual(code, 1, err)
        self.assertRegex(out, f"(?s)kept +MAC of NIC 1 +{MAC}.*lost +Sound.*problem: no network is specified")
        report = self.imported("web.ova", "--check", "--network", "default", "--memory", "64M")
        self.assertIn({"fate": "translated", "what": "memory", "was": "32M", "becomes": "64M"}, report["rows"])
        self.assertIn("no network 'lab'", self.refused("web.ova", "--network", "lab"))
        self.assertIn("no node can take", self.refused("web.ova", "--network", "default", "--memory", "1T"))
        self.assertIn("system.vmdk does not match the checksum", self.refused("damaged.ova", "--network", "default"))
        self.assertEqual((self.nodes.ok("image", "list"), sorted((self.nodes[0].data / "images").glob("*-*"))), before)

        vm = self.imported("web.ova", "--network", "default")
        self.assertEqual((vm["name"], vm["uuid"], vm["nics"][0]["mac"]), ("web-server", UUID, MAC))
        self.assertEqual([(d["name"], d["bytes"]) for d in vm["disks"]][1], ("web-server-disk2", 2 * MIB))
        self.assertIn(f"has the MAC address {MAC}", self.refused("web.ova", "twin", "--network", "default"))
        twin = self.imported("web.ova", "twin", "--network", "default", "--new-identity")
        self.assertNotIn(MAC, str(twin))
        self.assertEqual(self.first_number("web-server", counting_disk), 101)
        pid = eventually("the VM is running", lambda: self.nodes.ok("vm", "show", "web-server")["pid"])
        self.assertIn(f"-uuid\0{UUID}\0", pathlib.Path(f"/proc/{pid}/cmdline").read_text())
        self.assertEqual((self.directory / "web.ova").read_bytes(), source)

    @full
    def test_a_loader_outside_the_default_path_gets_a_boot_entry_that_a_variable_reset_removes(self):
        efi_guest.require()
        efi_guest.disk(self.directory / "disk.raw", efi_guest.loader(self.directory), "/EFI/debian/grubx64.efi")
        self.shell("qemu-img convert -O vhdx -o block_size=1M disk.raw installed.vhdx")
        self.imported("installed.vhdx", "--memory", "128M", "--vcpus", "1")
        self.assertEqual(self.first_number("installed", efi_guest), 1)
        self.stop("installed")
        self.nodes.ok("vm", "set", "installed", "--reset-variables")
        self.nodes.ok("vm", "start", "installed")
        eventually("the VM's reason reports the missing loader",
                   lambda: "UEFI finds no boot loader" in self.nodes.ok("vm", "show", "installed")["reason"],
                   BOOT_SECONDS)

    def test_variables_and_tpm_state_are_imported_from_proxmox(self):
        efi_guest.require()
        if shutil.which("swtpm") is None:
            self.skipTest("swtpm is not installed")
        (self.directory / "pve").mkdir()
        (self.directory / "pve/vm-1-disk-0").write_bytes(counting_disk.image())
        self.shell("cd pve; cp /usr/share/OVMF/OVMF_VARS_4M.ms.fd vm-1-disk-1; truncate -s 4M vm-1-disk-1 vm-1-disk-2")
        make_tpm(self.directory / "pve/vm-1-disk-2")
        (self.directory / "1.conf").write_text(
            "name: mail\nbios: ovmf\nscsi0: lvm:vm-1-disk-0,iops=200\nusb0: host=0529:0001\n"
            "efidisk0: lvm:vm-1-disk-1,efitype=4m,pre-enrolled-keys=1\ntpmstate0: lvm:vm-1-disk-2,version=v2.0\n")
        volumes = ("--files", str(self.directory / "pve"))
        self.assertIn("host device cannot be imported", self.refused("1.conf", *volumes))
        self.assertIn("was not found next to", self.refused("1.conf", "--accept-loss"))
        _, firmware = (file.read_bytes() for file in self.files_of(self.imported("1.conf", *volumes, "--accept-loss")))
        self.assertIn(b"Microsoft Corporation UEFI CA 2011", firmware[:MIB])
        length = int.from_bytes(firmware[MIB + 16:MIB + 20], "little")
        self.assertGreater(length, 1000)
        self.assertIn(firmware[MIB + 24:][:length], (self.directory / "pve/vm-1-disk-2").read_bytes())

        self.assertNotIn(b"Windows UEFI CA 2023", firmware)
        self.nodes.ok("vm", "set", "mail", "--renew-keys")
        self.nodes.ok("vm", "start", "mail")
        vm = self.nodes.ok("wait", "vm", "mail")
        self.stop("mail")
        plan = json.loads((self.nodes[0].data / "vms" / str(vm["id"]) / "spec.json").read_text())
        renewed = pathlib.Path(plan["tpm"]["disk"]).read_bytes()[:MIB // 2]
        for key in (b"Microsoft Corporation UEFI CA 2011", b"Windows UEFI CA 2023"):
            self.assertIn(key, renewed)


class SmallSystemDrive(Case):
    def test_an_import_a_restore_and_an_image_need_room_only_in_the_pool(self):
        pool, source = self.directory / "pool", self.directory / "100.conf"
        pool.mkdir()
        boot_sector = b"\xfa\xf4".ljust(510, b"\0") + b"\x55\xaa"  # halts
        content = boot_sector + random.Random(1).randbytes(120 * MIB - 512)
        (self.directory / "vm-100-disk-0.raw").write_bytes(content)
        source.write_text("name: wiki\nmemory: 32\nprotection: 1\nscsi0: local:100/vm-100-disk-0.raw\n")
        self.clusters.append(Cluster(disk.mount(self, "100M"), ["--backend", "qemu", "--network", "off",
                                                                "--segment-bytes", "1M"]))
        node = self.clusters[-1].add()
        node.ok("pool", "add", "big", str(pool))
        self.assertNotEqual(node.ctl("vm", "import", str(source))[0], 0)
        vm = node.ok("vm", "import", str(source), "--pool", "big", "--hostname", "wiki2")
        self.assertEqual((vm["protected"], vm["first_boot"]["hostname"]), (True, "wiki2"))
        node.ok("backup", "create", "wiki", str(self.directory / "wiki.tar"))
        node.ok("backup", "restore", str(self.directory / "wiki.tar"), "copy", "--stopped")
        node.ok("image", "add", "base", str(self.directory / "vm-100-disk-0.raw"), "--pool", "big")
        node.ok("vm", "create", "clone", "--image", "base", "--pool", "big", "--memory", "32M", "--stopped")
        for name in ("wiki", "copy", "clone"):
            node.ok("vm", "start", name)
            disk_id = node.ok("wait", "vm", name, "--timeout", "120", timeout=120)["disks"][0]["id"]
            self.assertEqual([sha256(file.read_bytes()) for file in pool.glob(f"**/{disk_id}/data")], [sha256(content)])

        node.ok("quota", "set", "shop", "--disk", "50M")
        _, refused = node.ctl("image", "add", "own", str(self.directory / "vm-100-disk-0.raw"), "--tenant", "shop")
        self.assertIn("disk quota of 50M", refused["error"]["message"])


if __name__ == "__main__":
    main()
