"""One scenario for any file system: a snapshot, a backup, a verification and a pool move of a guest that writes.

The data directories and the pool are on that file system. The disk has 64 GiB, of which 37 MiB are data in many
extents, so a step that read all holes would time out. Each step prints its duration and the commits that it has forced.
"""
import contextlib
import os
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from harness import BACKGROUND_TIMEOUT, TIMEOUT, Case, Cluster, eventually  # noqa: E402
from restic import Restic  # noqa: E402

MIB = 1 << 20
DISK_BYTES = 64 << 30
FILE_SYSTEM_MIB = 80 << 10  # a node takes no image that is larger than its file system
PIECE_BYTES = 128 << 10  # a record of ZFS
PIECES = [*range(40 * MIB, 72 * MIB, PIECE_BYTES), *range(80 * MIB, 112 * MIB, MIB),
          *range(DISK_BYTES - MIB, DISK_BYTES, PIECE_BYTES)]
COMMITS_MAX = 8  # for one step, on all nodes together


def pieces_of(path):
    """Returns the pieces behind the guest's records that are not zero, by offset."""
    found, at = {}, -(-recording_disk.BYTES // PIECE_BYTES) * PIECE_BYTES
    with open(path, "rb", buffering=0) as file:
        while True:
            try:
                at = file.seek(at, os.SEEK_DATA) // PIECE_BYTES * PIECE_BYTES
            except OSError:  # the rest is a hole
                return found
            if (piece := os.pread(file.fileno(), PIECE_BYTES, at)) != bytes(PIECE_BYTES):
                found[at] = piece
            at += PIECE_BYTES


class Scenario(Case):
    env = {}
    ticks = 1  # between two records of the guest

    def mount(self):
        """Returns a directory on the file system."""
        raise NotImplementedError

    def forced_commits(self):
        """Returns how often the file system has had to commit everything, and to wait for that."""
        return 0

    @contextlib.contextmanager
    def step(self, name):
        began, before = time.monotonic(), self.forced_commits()
        yield
        commits = self.forced_commits() - before
        print(f"\n  {name}: {time.monotonic() - began:.1f} s, {commits} forced commits", end="", file=sys.stderr)
        with self.subTest(name):
            self.assertLessEqual(commits, COMMITS_MAX)

    def ok(self, *words):
        return self.nodes.ok(*map(str, words), timeout=BACKGROUND_TIMEOUT)

    def start(self, size):
        root = self.mount()
        self.addCleanup(self._end_all)  # before the file system is unmounted
        self.restic = Restic(self.directory)
        self.nodes = Cluster(root, ["--backend", "qemu", "--disk", "1T", "--memory", "4G"], self.restic.env | self.env)
        self.clusters.append(self.nodes)
        for _ in range(size):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.ok("cluster", "set", "--verify-every", "0")
        self.pool = root / "tank"
        self.pool.mkdir(exist_ok=True)
        self.ok("pool", "add", "tank", self.pool)
        self.pieces = {at: self.random.randbytes(PIECE_BYTES) for at in PIECES}
        with open(self.directory / "disk.raw", "wb") as image:
            image.write(recording_disk.image(ticks=self.ticks).rstrip(b"\0"))
            for at, piece in self.pieces.items():
                image.seek(at)
                image.write(piece)
        with self.step("new image"):
            self.ok("image", "add", "records", self.directory / "disk.raw")
        (self.directory / "backups").mkdir()

    def wait_for_writes(self, name):
        """Waits for five more records, and returns the guest's last one and the one that it found at its first boot."""
        records = recording_disk.Records(self.nodes, {name: self.ok("vm", "show", name)["id"]})
        self.assertEqual(records.check(), [])
        goal = records.done(name) + 5

        def has_written():
            self.assertEqual(records.check(), [])
            runs = records.runs[name]
            return runs and max(at for at in runs.values()) >= max(goal, *(found + 5 for _, found in runs))

        eventually(lambda: f"{name} writes: {self.ok('vm', 'show', name)}", has_written, 2 * TIMEOUT)
        return records.done(name), min(found for _, found in records.runs[name])

    def wait_for_replicas(self, name, count):
        """Returns their files, when all are in sync and in the disk's pool."""
        def settled():
            disk = self.ok("disk", "show", name)
            return [(c["state"], "move" in c) for c in disk["copies"]] == [("sync", False)] * count and disk

        disk = eventually(lambda: f"the replicas settle: {self.ok('disk', 'show', name)}", settled, 2 * TIMEOUT)
        return [(self.nodes.node(c["node"]).data / "disks" / disk["id"] / "data").resolve() for c in disk["copies"]]

    def stop_and_check(self, name, replicas):
        """Returns the record that the guest found at its first boot."""
        self.wait_for_replicas(name, replicas)
        done, found = self.wait_for_writes(name)
        self.ok("vm", "stop", name, "--force", "--wait")
        for file in self.wait_for_replicas(name, replicas):
            self.assertEqual(recording_disk.missing(file, done), [], file)
            self.assertTrue(pieces_of(file) == self.pieces, file)
            self.assertLess(file.stat().st_blocks * 512, 100 * MIB, "the holes are kept")
        return found

    def verify(self, step, replicas):
        if replicas > 1:  # a disk that QEMU writes itself has nothing to be compared with
            with self.step(step):
                self.assertTrue(self.ok("disk", "verify", "db")["verified"]["ok"])

    def run_scenario(self, replicas):
        self.start(replicas)
        with self.step("first start"):
            self.ok("vm", "create", "db", "--image", "records", "--memory", "32M", "--replicas", replicas, "--wait")
            self.wait_for_replicas("db", replicas)
        self.ok("policy", "create", "nightly", "--vm", "db", "--to", self.directory / "backups",
                "--secrets", self.restic.secrets, "--test", "off", "--cluster-state", "off")
        before_snapshot, _ = self.wait_for_writes("db")
        with self.step("snapshot"):
            self.ok("snapshot", "create", "db@busy")
        before_backup, _ = self.wait_for_writes("db")
        with self.step("backup"):
            self.ok("backup", "run", "db")
        after_backup, _ = self.wait_for_writes("db")
        self.verify("verification", replicas)
        self.stop_and_check("db", replicas)
        self.verify("verification of the stopped VM", replicas)
        for pool in ("tank", "default"):
            with self.step(f"move to {pool}"):
                self.ok("disk", "move", "db", "--pool", pool, "--wait")
            for file in self.wait_for_replicas("db", replicas):
                self.assertEqual(file.is_relative_to(self.pool), pool == "tank", file)
            self.ok("vm", "start", "db", "--wait")
            self.stop_and_check("db", replicas)

        self.ok("vm", "create", "from-snapshot", "--image", "db@busy", "--replicas", replicas, "--wait")
        self.assertIn(self.stop_and_check("from-snapshot", replicas), range(before_snapshot, before_backup))
        self.ok("backup", "restore", "--vm", "db", "--as", "from-backup")
        self.assertIn(self.stop_and_check("from-backup", replicas), range(before_backup, after_backup))
