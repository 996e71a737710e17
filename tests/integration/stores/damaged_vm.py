"""A modelled VM whose replicas the tests damage. `own` is the file on the VM's node, and `other` the second one."""
import mmap
import os

from modelled_vm import ModelledVm, blocks_of
from harness import TIMEOUT, eventually

CONFLICT = 6
RANGE = 64 << 10  # what verification calls a block


class DamagedVm(ModelledVm):
    EXTENTS_MIB = (0, 20)
    DISK_MIB = 64

    def begin(self, file_system="ext4", nodes=2):
        self.start_on(file_system, nodes, 4, 1024)
        own = self.nodes.ok("vm", "show", "web")["node"]
        self.own, self.other = sorted(self.replica_files(), key=lambda file: self.node_of(file) != own)

    def node_of(self, file):
        return next(node.number for node in self.nodes.nodes if node.data in file.parents)

    def verify(self, *flags, name="web"):
        code, answer = self.nodes.ctl("disk", "verify", name, *flags)
        self.assertIn("result", answer, answer)
        return code, answer["result"]

    def damaged_nodes(self, shown):
        return [copy["node"] for copy in shown["copies"] if copy.get("problem") == "damaged"]

    def assert_intact(self):
        for file in (self.own, self.other):
            self.assert_content(file, self.model, "a replica")

    def make_unreadable(self, file, content):
        """Damages the block with this content in the image of the file system. Other files have that content too."""
        with open(f"{self.mount}.img", "r+b") as image, mmap.mmap(image.fileno(), 0) as device, open(file) as cached:
            at = -1
            while (at := device.find(content, at + 1)) >= 0:
                device[at] ^= 1
                os.posix_fadvise(cached.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                try:
                    blocks_of(file)
                except OSError:
                    return
                device[at] ^= 1
        self.fail(f"{file} is still readable")

    def wait_for_three_replicas(self, in_sync=3):
        eventually("the replicas are in sync", lambda: [
            c["state"] for c in self.nodes.ok("disk", "show", "web")["copies"]].count("sync") == in_sync, 2 * TIMEOUT)
