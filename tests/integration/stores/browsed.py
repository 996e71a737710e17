"""Shared setup for the tests of `backup files` and `backup get`: one node, and a backup of the stopped VM `web`."""
import gzip
import shutil
import subprocess

from backed_up import BackedUp  # adds lib/ to sys.path
import guests
from harness import BIN, Cluster, eventually

SLOW = 600  # the VM is emulated
HALTS = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"
WRITER_PRELUDE = """#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin DM_DISABLE_UDEV=1
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev; mkdir -p /run/lock
for module in $(cat /etc/modules); do insmod /lib/modules/$module.ko; done
set -e
"""


class Browsed(BackedUp):
    def start_node(self, program=BIN, guest=None):
        self.nodes = Cluster(self.directory, ("--backend", "qemu", "--network", "off", "--disk", "20G"),
                             {**self.restic.env, **(guest or guests.make_browser())})
        self.clusters.append(self.nodes)
        self.nodes.program = program
        self.node = self.nodes.add()
        self.nodes.wait_ready()

    def ok(self, *words):
        return self.nodes.ok(*map(str, words), timeout=SLOW)

    def shell(self, commands):
        subprocess.run(["sh", "-ec", commands], cwd=self.directory, check=True, stdout=subprocess.DEVNULL)

    def back_up_disk(self):
        """Backs up the stopped VM `web`, whose disk is disk.raw."""
        with (self.directory / "disk.raw").open("r+b") as disk:
            disk.write(HALTS[:446])  # the partition table stays
            disk.seek(510)
            disk.write(HALTS[510:])
        self.ok("image", "add", "base", self.directory / "disk.raw")
        self.ok("vm", "create", "web", "--image", "base", "--memory", "32M")
        self.ok("wait", "vm", "web")
        self.ok("vm", "stop", "web", "--force")
        self.ok("wait", "vm", "web", "--for=stopped")
        local = ("--local-target", "on") if self.node.program == BIN else ()  # earlier releases lack the flag
        self.ok(*self.policy("--cluster-state", "off", local=local))
        self.back_up(self.nodes)

    def files(self, *words):
        return {one["name"]: one for one in self.ok("backup", "files", "web", *words)["files"]}

    def get(self, path):
        file = self.directory / "fetched"
        file.unlink(missing_ok=True)
        self.ok("backup", "get", "web", path, file)
        return file.read_bytes()

    def writer_initrd(self, script):
        root = self.directory / "writer"
        (root / "bin").mkdir(parents=True)
        (root / "init").write_text(WRITER_PRELUDE + script + "echo written; poweroff -nf\n")
        (root / "init").chmod(0o755)
        for program in ("mkfs.xfs", "mkfs.btrfs"):
            shutil.copy(shutil.which(program), root / "bin")
        self.shell("cd writer; ldd bin/* | grep -o ' /[^ ]*' | sort -u | xargs cp -L --parents -t .; "
                   "find . | cpio --quiet -o -H newc >../more")
        (self.directory / "initrd").write_bytes((guests.directory(agent=True) / "browse/initrd.img").read_bytes()
                                                + gzip.compress((self.directory / "more").read_bytes(), 1))
        return self.directory / "initrd"

    def back_up_written_disks(self, script, attached, size):
        """Backs up the VM `web` after its guest, which has LVM, has run the script on disk.raw and on empty disks."""
        self.ok("image", "add", "base", self.directory / "disk.raw")
        self.ok("vm", "create", "web", "--image", "base", "--memory", "512M", "--stopped", "--restart", "never",
                "--kernel", guests.directory(agent=True) / "browse/vmlinuz", "--initrd", self.writer_initrd(script))
        for name in attached:
            self.ok("disk", "create", name, "--size", size)
            self.ok("disk", "attach", name, "web")
        self.ok("vm", "start", "web")
        eventually("the guest has ended", lambda: self.ok("vm", "show", "web")["phase"] in ("stopped", "failed"), SLOW)
        self.assertIn("written", self.ok("vm", "logs", "web", "-n", "50")["lines"])
        self.ok(*self.policy("--cluster-state", "off"))
        self.back_up(self.nodes)
