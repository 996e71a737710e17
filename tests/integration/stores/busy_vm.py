"""Shared setup for the tests that copy the VM `web` while its guest writes (scattering_disk.py)."""
import mmap
import subprocess

from backed_up import BackedUp
import scattering_disk
from harness import BIN, TIMEOUT, Cluster, eventually


class BusyVm(BackedUp):
    def start_nodes(self, count, program=BIN, directory=None):
        flags = ["--backend", "qemu", "--disk", "10G", "--memory", "4G"]
        self.nodes = Cluster(directory or self.directory, flags, self.restic.env)
        self.clusters.append(self.nodes)
        self.nodes.program = program
        for _ in range(count):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        eventually("the cluster has its feature level", lambda: self.nodes.ok("cluster", "status")["level"] >= 3)
        (self.directory / "disk.raw").write_bytes(scattering_disk.image())
        self.nodes.ok("image", "add", "busy", str(self.directory / "disk.raw"), timeout=TIMEOUT)

    def start_vm(self, *flags):
        self.nodes.ok("vm", "create", "web", "--image", "busy", "--memory", "32M", "--node", "1", *flags)
        self.nodes.ok("wait", "vm", "web", timeout=TIMEOUT)
        disk = self.nodes.ok("vm", "show", "web")["disks"][0]["id"]
        self.replica = self.nodes[0].data / "disks" / disk / "data"
        eventually("the guest has written all over its disk", lambda: self.writes() > scattering_disk.SLOTS)

    def writes(self):
        with open(self.replica, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as disk:
            return scattering_disk.writes_in(disk)

    def stop_vm(self):
        self.nodes.ok("vm", "stop", "web", "--force")
        self.nodes.ok("wait", "vm", "web", "--for=stopped", timeout=TIMEOUT)

    def disk_in_file(self, file):
        raw = self.directory / "converted.raw"
        subprocess.run(["qemu-img", "convert", "-O", "raw", file, raw], check=True)
        return raw.read_bytes()

    def disk_of(self, stopped_vm):
        file = self.directory / "read.qcow2"
        self.nodes.ok("backup", "create", stopped_vm, str(file), timeout=TIMEOUT)
        return self.disk_in_file(file)
