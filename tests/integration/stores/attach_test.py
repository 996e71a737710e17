#!/usr/bin/env python3
"""Tests that a backup that is attached from a slow target does not disturb the guest."""
import hashlib
import sys

from modelled_vm import BLOCK, MIB, ModelledVm, damage
from harness import TIMEOUT, eventually, full, main


class Attach(ModelledVm):
    EXTENTS_MIB = (0, 300)

    def start_backed_up(self, nodes, data_mib, *flags):
        self.start_on("ext4", nodes, data_mib, flags=flags)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.back_up(self.nodes)

    def begin_read(self):
        """Reads 1 MiB of the second piece in the background, and returns the checksum that it must have."""
        device = eventually("the guest has the backup", lambda: self.device("backup"))
        self.shell(f"(dd if={device} bs=1M skip=300 count=1 | md5sum >/tmp/read) >/dev/null 2>&1 </dev/null &")
        first = 300 * MIB // BLOCK
        return hashlib.md5(b"".join(self.model[first + n] for n in range(MIB // BLOCK))).hexdigest()

    def finished_read(self):
        return self.shell("cat /tmp/read").partition(" ")[0]

    def resynchronise(self):
        own = self.nodes.ok("vm", "show", "web")["node"]
        other = next(c["node"] for c in self.nodes.ok("disk", "show", "web")["copies"] if c["node"] != own)
        self.nodes.node(other).end()
        self.write((9, 1))
        self.nodes.node(other).start()
        self.nodes.wait_ready()
        self.wait_for_replicas()

    def check_operations_during_a_read(self, *operations):
        self.nodes.ok("backup", "attach", "web")
        self.restic.hold("dump")
        expected = self.begin_read()
        self.restic.held()
        self.write((5, 1))
        self.nodes.ok("snapshot", "create", "web@during")
        self.assert_content(self.snapshot_files("web@during")[0], self.model, "the snapshot")
        for state, verb in (("paused", "pause"), ("running", "resume")):
            self.nodes.ok("vm", verb, "web")
            self.nodes.ok("wait", "vm", "web", f"--for={state}", timeout=TIMEOUT)
        for operation in operations:
            operation()
        self.write((6, 1))
        self.assertEqual(self.finished_read(), "")
        self.restic.release()
        self.assertEqual(eventually("the read ends", self.finished_read), expected)
        self.assertEqual(self.shell("dmesg | grep -c 'I/O error' || true"), "0\n")

    def test_a_read_that_waits_does_not_block_a_snapshot_a_pause_or_a_resynchronisation(self):
        self.start_backed_up(3, 4)
        self.check_operations_during_a_read(self.resynchronise)

    def test_a_read_follows_new_tags_and_marks_a_damaged_backup_at_once(self):
        self.EXTENTS_MIB = (0, 300, 600)
        self.start_backed_up(1, 6, "--replicas", "1")
        self.nodes.ok("backup", "attach", "web")
        self.nodes.ok("backup", "protect", "web")  # like a mark of damage, this gives the backup a new id
        expected = self.begin_read()
        self.assertEqual(eventually("the read ends", self.finished_read), expected)

        for pack in self.target.glob("default/web.*/data/*/*"):
            for offset in range(BLOCK, pack.stat().st_size - 2 * BLOCK, 200_000):
                damage(pack, offset)
        self.assertIn("Input/output error", self.shell(
            f"dd if={self.device('backup')} bs=4k skip={600 * MIB // BLOCK} count=1 2>&1 >/dev/null || true"))
        eventually("the backup is listed as damaged", lambda: not self.backups()[0]["good"])

    @full
    def test_a_read_that_waits_blocks_nothing_with_one_replica(self):
        self.start_backed_up(1, 4, "--replicas", "1")
        self.check_operations_during_a_read()

    @full
    def test_whole_pieces_come_from_a_target_with_50_mbit_per_second(self):
        self.start_backed_up(2, 512)
        self.restic.limit_download(50)
        self.shell("(while :; do cut -d' ' -f1 /proc/uptime; usleep 20000; done) >/tmp/ticks 2>&1 </dev/null &")
        attached = self.background.submit(self.nodes.ok, "backup", "attach", "web", timeout=6 * TIMEOUT)
        eventually("the task shows progress", lambda: any(
            0 < (task["percent"] or 0) < 100 for task in self.nodes.ok("task", "list", "--kind", "attach")["tasks"]))
        attached.result()
        expected = self.begin_read()
        self.nodes.ok("snapshot", "create", "web@during")
        self.assertEqual(self.finished_read(), "")
        self.assertEqual(eventually("the read ends", self.finished_read, 6 * TIMEOUT), expected)
        ticks = [float(line) for line in self.shell("cat /tmp/ticks").split()]
        print(f"longest gap in the guest: {max(b - a for a, b in zip(ticks, ticks[1:])):.2f} s", file=sys.stderr)

    @full
    def test_a_suspend_fails_if_the_guest_does_not_release_the_backup(self):
        self.start_backed_up(1, 4, "--replicas", "1")
        self.nodes.ok("backup", "attach", "web")
        eventually("the guest has the backup", lambda: self.device("backup"))
        self.nodes.ok("vm", "pause", "web")
        self.nodes.ok("wait", "vm", "web", "--for=paused", timeout=TIMEOUT)
        self.nodes.ctl("vm", "suspend", "web")
        eventually("the suspend has failed", lambda: "has not released its attached backup" in str(
            self.nodes.ok("vm", "show", "web")["events"]), 2 * TIMEOUT)
        self.nodes.ok("vm", "resume", "web")
        self.wait_for_guest()


if __name__ == "__main__":
    main()
