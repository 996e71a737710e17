#!/usr/bin/env python3
"""Upgrades three hosts from Debian 12 to 13, one at a time, and checks that no guest restarts.

Each node runs the package in a root directory of its release, with that release's QEMU, firmware, swtpm and restic.
"""
import pathlib
import shlex
import subprocess
import sys
import time
import unittest

from machine import clean_root
from package_test import package

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import efi_guest  # noqa: E402
import guests  # noqa: E402
from debian_root import dependencies_of, this_release  # noqa: E402
from harness import Case, Cluster, eventually, main  # noqa: E402

SECONDS = 300


def setUpModule():
    if this_release() != 12:
        raise unittest.SkipTest("only a package that is built on Debian 12 runs on both releases")
    efi_guest.require()


class Upgrade(Case):
    def program_on(self, release):
        """Returns a script that runs the package's program in a root of that release, with the test's directories."""
        base = self.directory / f"debian{release}"
        for name in ("root", "package"):
            (base / name).mkdir(parents=True)
        subprocess.run(["dpkg-deb", "--extract", package(), base / "package"], check=True)
        shared = ["/dev", "/proc", "/sys", str(self.directory), str(guests.make(agent=True))]
        for path in shared:
            (base / "package" / path[1:]).mkdir(parents=True, exist_ok=True)
        lower = f"{base}/package:{clean_root(dependencies_of(package()), release)}"
        steps = [f"mount -t overlay -o lowerdir={lower} overlay {base}/root", f"mount -t tmpfs tmpfs {base}/root/tmp",
                 *(f"mkdir -p {base}/root{path} && mount --rbind {path} {base}/root{path}" for path in shared),
                 f'exec chroot {base}/root env PATH=/usr/sbin:/usr/bin blixard "$@"']
        program = base / "blixard"
        program.write_text(f'#!/bin/sh\nexec unshare --mount sh -c {shlex.quote(" && ".join(steps))} sh "$@"\n')
        program.chmod(0o755)
        return str(program)

    def boot_id(self, vm):
        return self.nodes.ok("vm", "exec", vm, "--", "cat", "/proc/sys/kernel/random/boot_id")["stdout"]

    def create_vms(self):
        (self.directory / "bios.raw").write_bytes(counting_disk.image())
        efi_guest.disk(self.directory / "uefi.raw", efi_guest.loader(self.directory))
        for name in ("bios", "uefi"):
            self.nodes.ok("image", "add", name, str(self.directory / f"{name}.raw"))
        for name, *flags in (("bios", "--image", "bios", "--cdrom", "none"), ("uefi", "--image", "uefi", "--tpm"),
                             ("linux", "--disk", "16M", "--vcpus", "2"), ("asleep", "--disk", "16M")):
            self.nodes.ok("vm", "create", name, "--memory", "192M", *flags)
            self.nodes.ok("wait", "vm", name, timeout=SECONDS)

    def upgrade(self, node, program):
        self.nodes.ok("node", "drain", str(node.number), "--leave", timeout=SECONDS)
        node.terminate()
        node.program = program
        node.start()
        self.nodes.wait_ready()
        self.nodes.ok("node", "undrain", str(node.number))
        self.nodes.wait_voters()

    def test_no_guest_restarts_and_backups_continue(self):
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--network", "nat"],
                             {"BLIXARD_GUEST_DIR": str(guests.directory(agent=True))})
        self.clusters.append(self.nodes)
        self.nodes.program = self.program_on(12)
        for _ in range(3):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.create_vms()
        boots = {vm: self.boot_id(vm) for vm in ("linux", "asleep")}
        self.nodes.ok("vm", "suspend", "asleep")
        self.nodes.ok("wait", "vm", "asleep", "--for", "suspended")
        (self.directory / "target").mkdir()
        (self.directory / "secrets").write_text("RESTIC_PASSWORD=of a test\n")
        self.nodes.ok("policy", "create", "nightly", "--vm", "bios", "--vm", "linux", "--test", "off", "--keep", "1",
                      "--at", time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600)), "--zone", "UTC",
                      "--cluster-state", "off", "--to", str(self.directory / "target"),
                      "--secrets", str(self.directory / "secrets"))
        self.nodes.ok("backup", "run", "bios", timeout=SECONDS)

        debian13 = self.program_on(13)
        for node in self.nodes:
            self.upgrade(node, debian13)
        self.assertEqual({node["qemu"]["version"][:3] for node in self.nodes.ok("node", "list")["nodes"]}, {"10."})
        for name in ("bios", "uefi", "linux"):
            vm = self.nodes.ok("vm", "show", name)
            history = [event["text"] for event in vm["events"]]
            self.assertEqual((vm["phase"], vm["last_move"]["outcome"]), ("running", "arrived"), history)
            self.assertEqual([text for text in history if "cold" in text or "restart" in text], [])
        self.nodes.ok("vm", "resume", "asleep")
        self.assertEqual({vm: self.boot_id(vm) for vm in boots}, boots)

        for name in ("bios", "linux"):  # an existing repository and a new one
            self.nodes.ok("backup", "run", name, timeout=SECONDS)
            self.assertEqual([backup["good"] for backup in self.nodes.ok("backup", "list", name)["backups"]], [True])
        self.nodes.ok("backup", "restore", "--vm", "bios", "--as", "restored", timeout=SECONDS)
        eventually("the restored guest runs",
                   lambda: counting_disk.printed_numbers(self.nodes.ctl("vm", "logs", "restored")[1]
                                                         .get("result", {}).get("lines", [])))


if __name__ == "__main__":
    main()
