#!/usr/bin/env python3
"""Tests that snapshots and backups of a Linux guest that creates and removes files hold an intact ext4.

The guest syncs file N under a temporary name, renames it, removes file N - KEPT, and prints "done N" after another
sync. So at every instant the disk has a run of whole files, each with a content that follows from its number. They lie
behind a large file that never changes, which a copy takes a while to get past.
"""
import hashlib
import pathlib
import random
import subprocess
import tempfile

from busy_vm import BusyVm
import disk
import guests
import restic
import writing_guest
from harness import TIMEOUT, eventually, full, main

KEPT = 20
LINE_BYTES = 3000
BALLAST = random.Random(1).randbytes(40 << 20)
WRITER = f"""
mkdir /m && mount -t ext4 /dev/vda /m && cd /m || exit
i=0
while true; do
  i=$((i + 1))
  for line in $(seq $((i % 7 * 5 + 1))); do printf '%-{LINE_BYTES}s' "$i $line"; done >new &&
    sync new && mv new files/$i && rm -f files/$((i - {KEPT})) && sync && echo "done $i" || exit
done
"""


def content_of(number):
    return "".join(f"{number} {line + 1}".ljust(LINE_BYTES) for line in range(number % 7 * 5 + 1)).encode()


def checksum(data):
    return hashlib.sha256(data).hexdigest()


class FileSystem(BusyVm):
    def add_image(self):
        root, image = self.directory / "root", self.directory / "ext4.raw"
        (root / "files").mkdir(parents=True)
        (root / "ballast").write_bytes(BALLAST)
        image.write_bytes(b"\xa5" * (64 << 20))  # free blocks hold data too
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-E", "nodiscard,lazy_itable_init=0", "-d", root, image],
                       check=True)
        self.nodes.ok("image", "add", "ext4", str(image), timeout=TIMEOUT)

    def start_guest(self, replicas, has_agent):
        flags = ((*guests.with_agent(), "--memory", "160M") if has_agent
                 else writing_guest.flags(self.directory, {"writer": WRITER.encode()}))
        self.nodes.ok("vm", "create", "web", "--image", "ext4", "--replicas", str(replicas), *flags)
        if has_agent:
            eventually("the agent answers", lambda: self.nodes.ctl("vm", "exec", "web", "true")[0] == 0, 3 * TIMEOUT)
            self.nodes.ok("vm", "exec", "web", "--", "sh", "-c", f"({WRITER}) </dev/null >/dev/ttyS0 2>&1 &")
        self.wait_for_file(KEPT + 1)

    def wait_for_file(self, number):
        """Returns the number of the last file that the guest has synced, once that is at least `number`."""
        def synced():
            lines = self.nodes.ctl("vm", "logs", "web")[1].get("result", {}).get("lines", [])
            return (last := writing_guest.last("\n".join(lines), "done")) >= number and last

        return eventually(f"the guest has synced file {number}", synced, 3 * TIMEOUT)

    def assert_intact(self, copy, synced):
        with tempfile.TemporaryDirectory(dir=self.directory) as directory:
            image, root = pathlib.Path(directory) / "disk.raw", pathlib.Path(directory)
            image.write_bytes(copy)
            for flags in (("-p", "-E", "journal_only"), ("-f", "-n")):  # a mount would replay the journal too
                done = subprocess.run(["e2fsck", *flags, image], capture_output=True, text=True, check=False)
                self.assertEqual(done.returncode, 0, done.stdout[-1500:] + done.stderr)
            subprocess.run(["debugfs", "-R", f"rdump /files /ballast {root}", image], capture_output=True, check=True)
            self.assertEqual(checksum((root / "ballast").read_bytes()), checksum(BALLAST))
            found = {int(file.name): checksum(file.read_bytes()) for file in (root / "files").iterdir()}
        last = max(found)
        self.assertGreaterEqual(last, synced)
        self.assertIn(sorted(found), [list(range(last - KEPT + removed, last + 1)) for removed in (0, 1)])
        self.assertEqual([number for number in found if found[number] != checksum(content_of(number))], [])

    def check_copies(self, replicas, has_agent, host=None):
        self.start_nodes(replicas, directory=host and disk.mount_image(self, host, 8000))
        self.add_image()
        self.start_guest(replicas, has_agent)
        nodes, file = self.nodes, self.directory / "web.qcow2"
        nodes.ok(*self.policy("--cluster-state", "off"))
        synced, copies, last = {}, {}, 0
        for name, command in (("file", ("backup", "create", "web", str(file))),
                              ("first backup", ("backup", "run", "web")),
                              ("snapshot", ("snapshot", "create", "web@busy")),
                              ("second backup", ("backup", "run", "web"))):
            synced[name] = last = self.wait_for_file(last + 1)
            answer = nodes.ok(*command, timeout=2 * TIMEOUT)
            if command[1] == "run":
                copies[name] = restic.disk_in(self.target / answer["runs"][0]["path"])
        self.wait_for_file(self.wait_for_file(last) + 1)  # the guest has outlasted the copies
        self.stop_vm()
        self.assertEqual({backup["frozen"] for backup in nodes.ok("backup", "list", "web")["backups"]}, {has_agent})
        copies["file"] = self.disk_in_file(file)
        nodes.ok("vm", "create", "clone", "--image", "web@busy", "--stopped")
        copies["snapshot"] = self.disk_of("clone")
        for name, copy in copies.items():
            with self.subTest(name):
                self.assert_intact(copy, synced[name])

    # The quick tier uses the temporary directory's own file system, because it may not be permitted to mount one.
    def test_frozen_with_two_replicas(self):
        self.check_copies(2, has_agent=True)

    def test_not_frozen_with_one_replica(self):
        self.check_copies(1, has_agent=False)

    @full
    def test_frozen_with_one_replica_on_ext4(self):
        self.check_copies(1, has_agent=True, host="ext4")

    @full
    def test_not_frozen_with_two_replicas_on_ext4(self):
        self.check_copies(2, has_agent=False, host="ext4")

    @full
    def test_frozen_with_one_replica_on_xfs(self):
        self.check_copies(1, has_agent=True, host="xfs")

    @full
    def test_not_frozen_with_two_replicas_on_xfs(self):
        self.check_copies(2, has_agent=False, host="xfs")


if __name__ == "__main__":
    main()
