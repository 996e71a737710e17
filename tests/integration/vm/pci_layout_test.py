#!/usr/bin/env python3
"""Tests that a guest finds its disks and NICs at the same PCI addresses after every operation, and after an update."""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import released  # noqa: E402
import small_cd  # noqa: E402
from harness import BIN, Case, Cluster, eventually, full, main  # noqa: E402

OLD = "69aca02"
NODE = ("--backend", "qemu", "--network", "nat", "--disk", "10G", "--memory", "4G", "--vcpus", "8")
# Prints "boot", and then again and again what the BIOS finds: "D" for a virtio disk, "N" for a NIC, and the address.
GUEST = r"""
    .code16
    .macro put char
        mov $\char, %al; mov $0x3f8, %dx; out %al, %dx
    .endm
    .macro list class, letter
        xor %si, %si
    1:  mov $0xb103, %ax; mov $\class, %ecx; int $0x1a; jc 3f
        put \letter; mov $4, %cx
    2:  rol $4, %bx; mov %bl, %al; and $15, %al; cmp $10, %al; sbb $0x69, %al; das; out %al, %dx; loop 2b
        put 32; inc %si; jmp 1b
    3:
    .endm
    xor %ax, %ax; mov %ax, %ss; mov $0x7c00, %sp; sti
    put 'b'; put 'o'; put 'o'; put 't'; put 10
again:
    list 0x010000, 'D'
    list 0x020000, 'N'
    put '.'; put 10; hlt; hlt; hlt; hlt; jmp again
    .org 510; .word 0xaa55
"""


class Layout(Case):
    def start(self, *programs):
        self.nodes = Cluster(self.directory, NODE)
        self.clusters.append(self.nodes)
        for program in programs:
            self.nodes.program = program
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.do("network create lab --subnet 10.88.0.0/24")
        self.disk = self.directory / "guest.raw"
        self.disk.write_bytes(small_cd.boot_image(self.directory, GUEST).ljust(1 << 20, b"\0"))

    def do(self, *lines):
        return [self.nodes.ok(*line.split()) for line in lines][-1]

    def console(self, name):
        code, answer = self.nodes.ctl("vm", "logs", name, "-n", "100000")
        return answer["result"]["lines"] if code == 0 else []

    def expect(self, name, devices):
        """Waits for a new line from the guest, which lists its devices as in "D0:1 N0:29.1"."""
        self.do(f"wait vm {name} --for=running")
        old = len(self.console(name))

        def seen():
            line = "".join([line for line in self.console(name)[old:] if line.endswith(".")][-1:])
            found = [(kind, int(address, 16)) for kind, address in re.findall(r"([DN])(\w{4}) ", line)]
            return " ".join(f"{kind}{at >> 8}:{at >> 3 & 31}.{at & 7}".removesuffix(".0") for kind, at in found)

        eventually(lambda: f"{name} has {devices}, and not {seen()}", lambda: seen() == devices)

    def change(self, name, *lines):
        self.do(f"vm stop {name} --force --wait", *lines, f"vm start {name}")

    def migrate(self, name):
        eventually("the replicas are in sync",
                   lambda: [copy["state"] for copy in self.do(f"disk show {name}")["copies"]] == ["sync"] * 2)
        self.do(f"vm migrate {name} --live --wait")

    def create(self, flags=""):
        self.do(f"vm import {self.disk} pc --memory 32M --vcpus 1 --network default --network lab {flags}",
                *(f"disk create {name} --size 1M" for name in "abc"), "disk attach a pc", "disk attach b pc",
                "vm start pc")

    def test_no_operation_moves_a_device(self):
        self.start(BIN, BIN)
        self.create("--nic-name ens192 --nic-name ens224")
        self.expect("pc", "D0:1 D1:0 D2:0 N0:2 N0:3")
        self.change("pc", "disk detach a", "vm set pc --hostname other", "vm set pc --network lab")
        with_gaps = "D0:1 D0:4 D2:0 N0:3"
        self.expect("pc", with_gaps)
        self.migrate("pc")
        self.do("vm suspend pc --wait", "vm resume pc")
        self.expect("pc", with_gaps)
        self.do("snapshot create pc@now", "vm create clone --image pc@now --memory 32M",
                f"backup create pc {self.directory}/pc.qcow2", f"backup restore {self.directory}/pc.qcow2 --as copy")
        for name in ("clone", "copy"):
            self.expect(name, with_gaps)
            self.assertEqual([nic["name"] for nic in self.do(f"vm show {name}")["nics"]], ["ens224"])
        self.do("disk attach c pc")
        self.expect("pc", "D0:1 D0:4 D1:0 D2:0 N0:3")
        self.change("pc", "disk detach b")
        self.expect("pc", "D0:1 D0:4 D1:0 N0:3")

    @full
    def test_a_restart_after_a_rollback_with_memory_moves_no_disk(self):
        self.start(BIN)
        self.create()
        self.change("pc", "disk detach a")
        saved = "D0:1 D2:0 N0:2 N0:3"
        self.expect("pc", saved)
        self.do("snapshot create pc@warm --memory")
        self.change("pc", "disk detach b", "disk attach b pc")
        self.expect("pc", "D0:1 D1:0 N0:2 N0:3")
        self.change("pc", "snapshot restore pc@warm")
        self.expect("pc", saved)
        self.change("pc")
        self.expect("pc", saved)

    @full
    def test_windows_finds_its_second_nic_without_the_first(self):
        self.start(BIN)
        self.create("--os windows --hardware virtio --firmware bios")
        self.expect("pc", "D0:30 D1:0 D2:0 N0:29 N0:29.1")
        self.change("pc", "vm set pc --network lab")
        self.expect("pc", "D0:30 D1:0 D2:0 N0:29.1")

    @full
    def test_linux_gets_the_slot_numbers_from_acpi(self):
        self.start(BIN)
        self.do("vm create pc --memory 256M --network default --network lab --nic-name ens192 --nic-name ens18 "
                + " ".join(map(str, guests.with_agent())))
        command = ("vm", "exec", "pc", "--", "cat", *(f"/sys/bus/pci/slots/{n}/address" for n in (192, 18)))
        eventually("the agent answers", lambda: self.nodes.ctl("vm", "exec", "pc", "--", "true")[0] == 0, 300)
        self.assertEqual(self.nodes.ok(*command)["stdout"].split(), ["0000:00:01", "0000:00:02"])

    @full
    @released.needs(OLD)
    def test_what_0_9_0_has_made_keeps_its_layout(self):
        self.start(released.program(OLD), released.program(OLD))
        self.create("--node 1")
        plain, seeded = "D0:1 D1:0 D2:0 N0:2 N0:3", "D0:1 D0:2 D1:0 D2:0 N0:3 N0:4"
        clone = "--image pc@old --memory 32M --network default --network lab"
        self.expect("pc", plain)
        self.do("snapshot create pc@old", f"vm create early {clone} --node 2")
        self.expect("early", seeded)
        self.do("vm set early --node any", "vm set pc --node any")
        self.do("vm suspend early --wait", "vm suspend pc --wait")
        for node in self.nodes:
            node.terminate()
            node.program = BIN
        for node in self.nodes:
            node.start()
        self.nodes.wait_ready()
        boots = self.console("early").count("boot")
        self.do("vm resume early", "vm resume pc", f"vm create late {clone}", "disk attach c pc")
        for name in ("early", "late"):
            self.expect(name, seeded)
        self.assertEqual(self.console("early").count("boot"), boots)
        self.expect("pc", "D0:1 D1:0 D2:0 D3:0 N0:2 N0:3")
        self.migrate("pc")
        self.change("pc", "disk detach a", "vm set pc --hostname other")
        self.expect("pc", "D0:1 D0:4 D2:0 D3:0 N0:2 N0:3")


if __name__ == "__main__":
    main()
