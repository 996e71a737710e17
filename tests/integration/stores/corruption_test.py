#!/usr/bin/env python3
"""Tests that corrupt, unreadable and lost replicas are found and repaired, and that the good one is never lost."""
import os
import shutil
import subprocess

from damaged_vm import CONFLICT, RANGE, DamagedVm
from modelled_vm import BLOCK, MIB, blocks_of, damage
from harness import TIMEOUT, eventually, full, main, run
from receiver import Receiver


class Corruption(DamagedVm):
    def check_repair(self, file, offset, name="web"):
        """Damages the file. A plain verification must repair it, and save what it overwrites."""
        damage(file, offset)
        damaged = blocks_of(file)
        code, shown = self.verify(name=name)
        self.assertEqual((code, self.damaged_nodes(shown)), (0, []), shown)
        self.assertEqual([copy["repaired"] for copy in shown["verified"]["copies"]], [True])
        self.assert_intact()
        self.assertEqual(blocks_of(file.with_name("overwritten.1"))[offset // BLOCK], damaged[offset // BLOCK])
        self.assertEqual(self.verify(name=name)[0], 0)

    def test_either_replica_is_repaired_while_the_vm_runs_is_stopped_or_is_gone(self):
        self.begin()
        self.assertEqual(self.verify()[0], 0)
        self.assertLess(self.own.with_name("checksums").stat().st_size, self.data_bytes / 1000)
        self.write((40, 3))
        self.check_repair(self.own, 5 * RANGE)
        self.check_repair(self.other, 6 * RANGE)
        self.stop()
        self.check_repair(self.own, 7 * RANGE)
        self.check_repair(self.other, 8 * RANGE)
        self.nodes.ok("vm", "delete", "web", "--keep-disk")
        self.nodes.ok("wait", "vm", "web", "--for=deleted", timeout=TIMEOUT)
        self.assertEqual(self.verify()[0], 0)
        self.check_repair(self.own, 9 * RANGE)
        self.check_repair(self.other, 10 * RANGE)

    @full
    def test_a_suspended_guest_resumes_after_its_replicas_were_repaired(self):
        self.begin()
        self.shell("echo remembered >/tmp/note")
        self.nodes.ok("vm", "suspend", "web")
        code, text, _ = run("ctl", "--connect", self.nodes[0].address, "disk", "verify", "web")
        self.assertEqual((code, "in use" in text), (0, False), text)
        for number, file in enumerate((self.own, self.other), 5):
            modified = file.stat().st_mtime_ns
            self.check_repair(file, number * RANGE)
            self.assertEqual(file.stat().st_mtime_ns, modified)
        self.nodes.ok("vm", "resume", "web")
        self.wait_for_guest()
        self.assertEqual(self.shell("cat /tmp/note"), "remembered\n")
        self.assertEqual(self.nodes.ok("event", "list", "--kind", "vm.map_discarded")["events"], [])

    @full
    def test_a_block_that_was_written_since_or_has_lost_its_checksum_is_only_reported(self):
        self.begin(nodes=3)
        self.assertEqual(self.verify()[0], 0)
        self.write((5 * RANGE // BLOCK, 1))
        damage(self.other, 5 * RANGE)
        damage(self.other, 6 * RANGE)
        damage(self.own.with_name("checksums"), 0)
        damaged = blocks_of(self.other)
        self.nodes.ok("cluster", "set", "--verify-every", "2s")
        eventually("the schedule finds the difference",
                   lambda: not (shown := self.nodes.ok("disk", "show", "web"))["verified"]["ok"] and shown)
        self.nodes.ok("cluster", "set", "--verify-every", "0")
        self.assertEqual(self.damaged_nodes(self.verify()[1]), [])

        # A crash makes the nodes compare these blocks, and still neither version is lost.
        self.fail_over()
        self.assert_content(self.own, self.model, "the good replica")
        self.assert_content(self.other, damaged, "the damaged replica")

    @full
    def test_copies_of_a_damaged_replica_never_outvote_the_good_one_that_was_away(self):
        self.begin(nodes=3)
        self.assertEqual(self.verify()[0], 0)
        good = self.nodes.node(self.node_of(self.other))
        good.end()
        damage(self.own, 5 * RANGE)
        self.nodes.leader()
        self.write((40, 1))
        self.nodes.ok("vm", "set", "web", "--replicas", "3")
        self.wait_for_three_replicas(in_sync=2)
        self.assertEqual(len(self.damaged_nodes(self.verify()[1])), 2)
        good.start()
        self.wait_for_three_replicas()
        self.assertNotIn(good.number, self.damaged_nodes(self.verify()[1]))
        self.assertEqual(self.verify("--repair")[0], 0)
        for file in self.replica_files():
            self.assert_content(file, self.model, "a replica")

    @full
    def test_a_stopped_vm_is_neither_copied_nor_started_from_its_damaged_replica(self):
        self.begin(nodes=3)
        self.stop()
        self.assertEqual(self.verify()[0], 0)
        damage(self.own, 6 * RANGE)
        self.replicas = 3
        self.nodes.ok("vm", "set", "web", "--replicas", "3")
        self.wait_for_three_replicas()
        self.assert_content(self.replica_files()[2], self.model, "the new replica")
        self.assertEqual(self.verify()[0], 0)

        # Only the majority speaks against a block that was written since, so it is not repaired.
        self.boot()
        self.write((5 * RANGE // BLOCK, 1))
        node = self.nodes.ok("vm", "show", "web")["node"]
        damage(next(file for file in self.replica_files() if self.node_of(file) == node), 5 * RANGE)
        self.assertEqual(self.verify()[0], CONFLICT)
        self.assertEqual(self.damaged_nodes(self.nodes.ok("disk", "list")["disks"][0]), [node])
        self.stop()
        self.assertNotEqual(self.nodes.ok("vm", "start", "web")["node"], node)

    @full
    def test_the_verification_of_a_stopped_vm_finds_and_replaces_a_lost_file(self):
        self.begin()
        self.stop()
        self.assertEqual(self.verify()[0], 0)
        self.other.unlink()
        self.assertEqual(self.verify()[0], 0)
        self.assert_intact()

    @full
    def test_the_schedule_repairs_replicas_and_snapshots_and_notifies(self):
        self.begin()
        self.nodes.ok("snapshot", "create", "web@good")
        snapshot = self.snapshot_files("web@good")[0]
        self.assertEqual(self.verify()[0], 0)
        with Receiver() as receiver:
            self.nodes.ok("notify", "create", "hook", "--webhook", f"{receiver.url}/json", "--format", "json")
            damage(self.own, 5 * RANGE)
            damage(snapshot)
            self.nodes.ok("cluster", "set", "--verify-every", "5s")
            eventually("the admin is notified", lambda: "disk.damaged" in [a[1] for a in receiver.alerts()],
                       2 * TIMEOUT)
        eventually("the snapshot is repaired", lambda: blocks_of(snapshot) == self.model, 2 * TIMEOUT)
        self.assert_intact()
        self.assertTrue(self.nodes.ok("event", "list", "--kind", "disk.repaired")["events"])

    def test_a_block_that_cannot_be_read_comes_from_the_other_replica_and_is_rewritten(self):
        """btrfs fails the read of a block that does not have its checksum."""
        self.begin("btrfs")
        first = 5 * RANGE // BLOCK
        self.write((first, 1))
        self.shell("echo 3 >/proc/sys/vm/drop_caches")
        self.make_unreadable(self.own, self.model[first])
        read = self.shell(f"dd if=/dev/vda bs={BLOCK} skip={first} count=1 2>&-")
        self.assertEqual(read.encode(), self.model[first])
        eventually("the block is rewritten", lambda: subprocess.call(["cmp", "-s", self.own, self.other]) == 0)
        self.assert_intact()

    def test_the_last_good_replica_stays_if_the_other_file_is_lost(self):
        self.begin()
        self.stop()
        shutil.rmtree(self.own.parent)
        self.nodes.ok("vm", "set", "web", "--replicas", "1")
        eventually("one replica is left", lambda: len(self.nodes.ok("disk", "show", "web")["copies"]) == 1)
        self.nodes.ok("vm", "start", "web")
        self.nodes.ok("wait", "vm", "web", timeout=TIMEOUT)
        self.assert_content(*self.replica_files(), self.model, "the remaining replica")

    @full
    def test_a_shortened_file_is_used_only_if_its_loss_is_accepted(self):
        self.begin()
        self.stop()
        shutil.rmtree(self.other.parent)
        os.truncate(self.own, 10 * MIB)
        self.nodes.ok("vm", "start", "web")
        eventually(lambda: f"the start fails: {self.nodes.ok('vm', 'show', 'web')}",
                   lambda: "--accept-loss" in str(self.nodes.ok("vm", "show", "web")["reason"]))
        self.nodes.ok("vm", "start", "web", "--accept-loss")
        self.wait_for_guest()
        self.model = {number: block for number, block in self.model.items() if number < 10 * MIB // BLOCK}
        self.assert_intact()


if __name__ == "__main__":
    main()
