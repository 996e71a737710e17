"""A Linux guest whose disk the test changes through the guest agent, together with a model of that disk."""
import os

from backed_up import BackedUp  # adds lib/ to sys.path
import disk
import guests
import restic
from harness import BACKGROUND_TIMEOUT, BIN, TIMEOUT, Cluster, eventually

BLOCK = 4096
MIB = 1 << 20
LINE = 16  # the guest writes consecutive numbers of 15 digits, one per line


def blocks_of(path):
    """Returns the blocks of a file that are not zero, by number."""
    found = {}
    with open(path, "rb", buffering=0) as file:
        at, size = 0, os.fstat(file.fileno()).st_size
        while at < size:
            try:
                at = file.seek(at, os.SEEK_DATA)
            except OSError:  # the rest is a hole
                break
            if (block := file.read(BLOCK)).count(0) != len(block):
                found[at // BLOCK] = block
            at += BLOCK
    return found


def damage(path, offset=3 * BLOCK):
    """Inverts some bytes as a failing drive would, without a new modification time."""
    status = os.stat(path)
    os.chmod(path, status.st_mode | 0o200)
    with open(path, "r+b") as file:
        old = os.pread(file.fileno(), 16, offset)
        os.pwrite(file.fileno(), bytes(byte ^ 0xFF for byte in old), offset)
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


class ModelledVm(BackedUp):
    """`self.model` has the blocks of the VM `web`. Its data is in several pieces of a sparse disk."""

    EXTENTS_MIB = (0, 250, 700)
    DISK_MIB = 1024
    program = BIN
    replicas = 2

    def start_on(self, file_system, nodes, data_mib, size_mib=4096, flags=()):
        """An XFS file system becomes the VM's pool, and another one holds the data directories."""
        self.mount = disk.mount_image(self, file_system, size_mib)
        self.pool = ("--pool", "fast") if file_system == "xfs" else ()
        directory = self.directory if self.pool else self.mount
        self.addCleanup(self._end_all)  # before the logs are unmounted
        self.nodes = Cluster(directory, ["--backend", "qemu", "--disk", "20G", "--memory", "4G"], self.restic.env)
        self.nodes.program = self.program
        self.clusters.append(self.nodes)
        for _ in range(nodes):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.nodes.ok("cluster", "set", "--verify-every", "0")  # the tests decide when there are checksums
        if self.pool:
            self.nodes.ok("pool", "add", "fast", str(self.mount))
        self.disk_mib, self.next_number, self.data_bytes = self.DISK_MIB, 10 ** 14, data_mib * MIB
        image = self.directory / "image.raw"
        with open(image, "wb") as file:
            for begin in self.EXTENTS_MIB:
                file.seek(begin * MIB)
                size = self.data_bytes // len(self.EXTENTS_MIB)
                file.writelines(self.random.randbytes(min(MIB, size - at)) for at in range(0, size, MIB))
            file.truncate(self.disk_mib * MIB)
        self.model = blocks_of(image)
        self.nodes.ok("image", "add", "data", str(image), timeout=BACKGROUND_TIMEOUT)
        self.nodes.ok("vm", "create", "web", "--image", "data", "--memory", "192M", "--stop-timeout", "1",
                      *self.pool, *flags, *guests.with_agent())
        self.wait_for_guest()
        self.nodes.ok("image", "delete", "data")

    def shell(self, script, vm="web"):
        done = self.nodes.ok("vm", "exec", vm, "--", "sh", "-ec", script)
        self.assertEqual(done["exit_code"], 0, done)
        return done["stdout"]

    def device(self, serial):
        """Returns the guest's device with this serial number, or None."""
        found = self.shell(f"grep -lx {serial} /sys/block/vd*/serial || true").split("/")
        return f"/dev/{found[3]}" if len(found) > 1 else None

    def wait_for_guest(self, vm="web"):
        eventually("the guest agent responds", lambda: self.nodes.ctl("vm", "exec", vm, "--", "true")[0] == 0,
                   3 * TIMEOUT)
        self.wait_for_replicas(vm)

    def wait_for_replicas(self, vm="web"):
        def states():
            return [c["state"] for c in self.nodes.ok("disk", "show", vm)["copies"]]

        eventually(lambda: f"the replicas are in sync: {states()}",
                   lambda: states() == ["sync"] * min(self.replicas, len(self.nodes.nodes)), 2 * TIMEOUT)

    def write(self, *extents):
        """Writes new content to each (first block, count)."""
        script = ""
        for first, count in extents:
            lines = count * BLOCK // LINE
            data = b"".join(b"%d\n" % n for n in range(self.next_number, self.next_number + lines))
            script += (f"seq {self.next_number} {self.next_number + lines - 1} >/tmp/data;"
                       f"dd if=/tmp/data of=/dev/vda bs={BLOCK} seek={first} conv=notrunc,fsync 2>&-;")
            self.next_number += lines
            self.model.update({first + i: data[i * BLOCK:(i + 1) * BLOCK] for i in range(count)})
        self.shell(script)

    def trim(self, first, count):
        self.shell(f"blkdiscard -o {first * BLOCK} -l {count * BLOCK} /dev/vda")
        for number in range(first, first + count):
            self.model.pop(number, None)

    def stop(self):
        self.nodes.ok("vm", "stop", "web", "--force")
        self.nodes.ok("wait", "vm", "web", "--for=stopped", timeout=TIMEOUT)

    def boot(self):
        self.nodes.ok("vm", "start", "web")
        self.wait_for_guest()

    def migrate(self):
        self.nodes.ok("vm", "migrate", "web", "--until-done", timeout=2 * TIMEOUT)
        self.wait_for_guest()

    def fail_over(self):
        node = self.nodes.node(self.nodes.ok("vm", "show", "web")["node"])
        node.end()
        eventually("the VM runs on another node", lambda: (self.nodes.ctl("vm", "show", "web")[1].get("result") or {})
                   .get("node") not in (None, 0, node.number), 2 * TIMEOUT)
        node.start()
        self.nodes.wait_ready()
        self.wait_for_guest()

    def replica_files(self, vm="web"):
        shown = self.nodes.ok("disk", "show", vm)
        return [self.nodes.node(c["node"]).data / "disks" / shown["id"] / "data" for c in shown["copies"]]

    def snapshot_files(self, name):
        """Waits until the snapshot is on two nodes, and returns its files there."""
        def file_on_two_nodes():
            file = self.nodes.ok("image", "show", name)["files"][0]
            return len(file["nodes"]) >= min(2, len(self.nodes.nodes)) and file

        file = eventually("the snapshot is on two nodes", file_on_two_nodes, BACKGROUND_TIMEOUT)
        return [self.nodes.node(number).data / "images" / file["sha256"] for number in file["nodes"]]

    def assert_content(self, path, model, what):
        found = blocks_of(path)
        wrong = sorted(number for number in found.keys() | model.keys() if found.get(number) != model.get(number))
        self.assertEqual(wrong[:10], [], f"{what}: {len(wrong)} blocks differ in {path}")

    def assert_backup(self, backup, model):
        with restic.unpacked(self.target / backup["store"]["path"], backup["id"]) as directory:
            self.assert_content(directory / "disk.raw", model, f"the backup of {backup['taken_ms']}")

    def backups(self):
        return self.nodes.ok("backup", "list", "web")["backups"]
