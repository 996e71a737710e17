#!/usr/bin/env python3
"""Tests that damage in a snapshot, a replica or a backup is never passed on silently."""
import time

from modelled_vm import BLOCK, ModelledVm, damage
from harness import TIMEOUT, eventually, full, main


class Damage(ModelledVm):
    def events(self, kind):
        return self.nodes.ok("event", "list", "--kind", kind)["events"]

    def node_of(self, file):
        return next(node.number for node in self.nodes.nodes if node.data in file.parents)

    def clone(self, name, node):
        self.nodes.ok("vm", "create", name, "--image", "web@good", "--memory", "192M", "--replicas", "1",
                      "--node", str(node), *self.pool)

    def wait_for_checksum(self):
        eventually("the snapshot has a checksum",
                   lambda: self.nodes.ok("image", "show", "web@good")["files"][0]["has_checksum"])

    def wait_until_intact(self, file, other):
        eventually(f"{file} is restored", lambda: file.read_bytes() == other.read_bytes(), 2 * TIMEOUT)


class Snapshots(Damage):
    EXTENTS_MIB = (0, 20)
    DISK_MIB = 64

    @full
    def test_a_clone_and_a_rollback_use_the_intact_copy_which_restores_the_other(self):
        self.start_on("ext4", 2, 4)
        self.nodes.ok("snapshot", "create", "web@good")
        good = dict(self.model)
        first, second = self.snapshot_files("web@good")

        damage(second)
        self.clone("clone", self.node_of(second))
        self.nodes.ok("wait", "vm", "clone", timeout=TIMEOUT)
        self.assert_content(self.replica_files("clone")[0], good, "the clone")
        self.assert_content(second, good, "the second copy")

        self.write((3, 1))
        self.stop()
        damage(first)
        self.nodes.ok("snapshot", "restore", "web@good")
        self.boot()
        for file in (first, *self.replica_files()):
            self.assert_content(file, good, "after the rollback")
        eventually("both are in the events", lambda: [e["node"] for e in self.events("image.damaged")] == [
            self.node_of(second), self.node_of(first)])

        # Without an intact copy, the disk stays as it is, and so do the damaged files.
        self.write((3, 1))
        self.stop()
        damage(first)
        damage(second, 5 * BLOCK)
        self.nodes.ok("snapshot", "restore", "web@good")
        self.nodes.ok("vm", "start", "web")
        eventually(lambda: f"the start fails: {self.nodes.ok('vm', 'show', 'web')['reason']}", lambda:
                   "is damaged, and no node has an intact copy" in self.nodes.ok("vm", "show", "web")["reason"])
        for file in self.replica_files():
            self.assert_content(file, self.model, "the disk that was not rolled back")
        self.assertTrue(first.exists() and second.exists())
        self.check_that_deleting_cancels_the_rollback()

    def check_that_deleting_cancels_the_rollback(self):
        eventually("the list shows the damage", lambda: all(
            file["damaged_on"] and sorted(file["damaged_on"]) == sorted(file["nodes"])
            for file in self.nodes.ok("image", "show", "web@good")["files"]))
        self.nodes.ok("snapshot", "delete", "web@good")
        self.wait_for_guest()
        for file in self.replica_files():
            self.assert_content(file, self.model, "after the cancelled rollback")

    @full
    def test_a_rollback_by_reflink_is_checked_first(self):
        self.start_on("xfs", 1, 4)
        self.nodes.ok("snapshot", "create", "web@good")
        (only,) = self.snapshot_files("web@good")
        self.wait_for_checksum()
        self.write((9, 1))
        self.stop()
        damage(only)
        self.nodes.ok("snapshot", "restore", "web@good")
        self.nodes.ok("vm", "start", "web")
        self.check_that_deleting_cancels_the_rollback()

    def test_a_snapshot_that_is_known_to_be_damaged_is_refused(self):
        self.start_on("ext4", 1, 4)
        self.nodes.ok("snapshot", "create", "web@good")
        damage(*self.snapshot_files("web@good"))
        self.clone("clone", 1)
        eventually("the damage has an event", lambda: self.events("image.damaged"))
        self.stop()
        self.assertIn("is damaged on every node", self.refusal(self.nodes, "snapshot", "restore", "web@good"))

    @full
    def test_a_node_that_sends_a_damaged_copy_restores_its_own(self):
        self.start_on("ext4", 3, 4)
        self.write((3, 1))  # otherwise the third node may have the same file, from the image
        self.nodes.ok("snapshot", "create", "web@good")
        first, second = self.snapshot_files("web@good")
        damage(first)
        self.clone("clone", 6 - self.node_of(first) - self.node_of(second))
        self.nodes.ok("wait", "vm", "clone", timeout=TIMEOUT)
        self.assert_content(self.replica_files("clone")[0], self.model, "the clone")
        self.wait_until_intact(first, second)
        self.assert_content(first, self.model, "the first copy")

    @full
    def test_a_reflink_clone_waits_for_an_intact_copy(self):
        self.start_on("xfs", 2, 4)
        self.nodes.ok("snapshot", "create", "web@good")
        first, second = self.snapshot_files("web@good")
        self.wait_for_checksum()
        damage(second)
        self.clone("clone", self.node_of(second))
        self.nodes.ok("wait", "vm", "clone", timeout=TIMEOUT)
        self.assert_content(self.replica_files("clone")[0], self.model, "the clone")
        events = eventually("the damage has an event", lambda: self.events("image.damaged"))
        self.assertEqual([event["node"] for event in events], [self.node_of(second)])
        self.assert_content(second, self.model, "the second copy")


class Replicas(Damage):
    EXTENTS_MIB = (0, 20)
    DISK_MIB = 64

    def own_and_other_replica(self):
        own = self.nodes.ok("vm", "show", "web")["node"]
        return sorted(self.replica_files(), key=lambda file: self.node_of(file) != own)

    @full
    def test_nothing_skips_the_blocks_in_which_the_replicas_have_differed(self):
        self.start_on("ext4", 2, 4)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.nodes.ok("snapshot", "create", "web@good")
        self.snapshot_files("web@good")
        own, other = self.own_and_other_replica()
        damage(own)
        self.back_up(self.nodes)
        self.assertNotEqual(self.nodes.ctl("disk", "verify", "web")[0], 0)
        self.assertIn("may include damaged blocks", self.back_up(self.nodes)["warning"])
        self.assertTrue(self.nodes.ok("snapshot", "create", "web@bad")["suspect"])

        self.nodes.ok("vm", "migrate", "web", "--to", str(self.node_of(other)), "--cold", "--until-done",
                      timeout=2 * TIMEOUT)
        self.wait_for_guest()
        self.nodes.ctl("disk", "verify", "web", "--repair")
        self.wait_for_replicas()
        self.assertNotEqual(self.back_up(self.nodes)["why_full"], "")
        self.assertEqual(self.back_up(self.nodes)["why_full"], "")
        self.assert_backup(self.backups()[-1], self.model)

        # A rollback also reaches a block that the guest has not written since the snapshot.
        damage(own)
        self.assertNotEqual(self.nodes.ctl("disk", "verify", "web")[0], 0)
        self.stop()
        self.nodes.ok("snapshot", "restore", "web@good")
        self.boot()
        for file in self.replica_files():
            self.assert_content(file, self.model, "after the rollback")

    @full
    def test_a_backup_of_replicas_that_differ_is_suspect_and_does_not_expire_a_good_one(self):
        self.start_on("ext4", 2, 4)
        self.nodes.ok(*self.policy("--cluster-state", "off", "--keep", "1", "--unattached-disks", "on"))
        self.back_up(self.nodes)
        damage(self.own_and_other_replica()[0])
        self.assertNotEqual(self.nodes.ctl("disk", "verify", "web")[0], 0)
        for _ in range(2):
            self.back_up(self.nodes)
        self.assertEqual([b["suspect"] for b in self.backups()], [False, True])
        self.assert_backup(self.backups()[0], self.model)

        # The difference stays with the disk.
        self.nodes.ok("vm", "delete", "web", "--now", "--keep-disk")
        self.nodes.ok("wait", "vm", "web", "--for=deleted", timeout=TIMEOUT)
        self.assertIn("may include damaged blocks", self.back_up(self.nodes)["warning"])

    @full
    def test_a_stopped_vm_is_backed_up_from_the_replica_that_can_be_read(self):
        self.start_on("ext4", 2, 4)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.write((7, 3))
        self.stop()
        own, other = self.own_and_other_replica()
        own.unlink()
        self.back_up(self.nodes)
        self.assert_backup(self.backups()[-1], self.model)
        self.assertNotIn(self.node_of(other), [e["node"] for e in self.events("backup.failed")])

    def test_a_missing_replica_is_not_backed_up_as_zeroes(self):
        self.start_on("ext4", 1, 4, flags=("--replicas", "1"))
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.stop()
        self.replica_files()[0].unlink()
        self.assertIn("whose file is missing", self.refusal(self.nodes))


class Backups(Damage):
    def largest_pack(self):
        return max((file for file in self.target.glob("default/web.*/data/*/*")), key=lambda file: file.stat().st_size)

    def states(self, cluster):
        return [(b["good"], b["store"]["path"].endswith("-2")) for b in cluster.ok("backup", "list", "web")["backups"]]

    def start_with_two_backups(self):
        cluster = self.stopped(more=self.random.randbytes(2 << 20))
        cluster.ok(*self.policy("--cluster-state", "off", "--keep", "10", "--every", "12h"))
        first = self.back_up(cluster)
        time.sleep(1)  # --taken has a resolution of one second
        self.back_up(cluster)
        return cluster, self.largest_pack(), time.strftime("%FT%T", time.gmtime(first["taken_ms"] / 1000))

    def test_a_restore_that_finds_damage_tells_the_target(self):
        cluster, pack, first = self.start_with_two_backups()
        damage(pack)
        self.assertIn("damaged", self.refusal(cluster, "backup", "restore", "--vm", "web", "--as", "copy",
                                              "--taken", first))
        self.assertEqual(self.states(cluster), [(False, False)] * 2)
        self.back_up(cluster)
        self.assertEqual(self.states(cluster), [(False, False)] * 3 + [(True, True)])  # one is unchecked
        cluster.ok("backup", "restore", "--vm", "web", "--as", "copy", "--stopped")

    @full
    def test_a_full_check_that_passes_clears_the_marks(self):
        cluster, pack, first = self.start_with_two_backups()
        damage(pack)
        self.refusal(cluster, "backup", "test", "web", "--taken", first)
        damage(pack)  # the target had only failed to deliver the file
        self.assertIn("could not be restored", self.back_up(cluster)["why_full"])
        self.assertEqual(self.states(cluster), [(True, False)] * 3)
        cluster.ok("backup", "restore", "--vm", "web", "--as", "copy", "--taken", first, "--stopped")
        self.assertEqual(self.back_up(cluster)["why_full"], "")

    @full
    def test_an_operator_can_force_a_full_backup_and_a_full_check(self):
        cluster, pack, _ = self.start_with_two_backups()
        damage(pack)
        self.assertEqual(self.back_up(cluster)["read_bytes"], 0)
        (run,) = cluster.ok("backup", "run", "web", "--full")["runs"]
        self.assertEqual(run["why_full"], "a full backup was requested")
        self.assertGreaterEqual(run["read_bytes"], 2 << 20)
        self.assertEqual(self.states(cluster), [(True, False)] * 4, "nothing has read the damaged file yet")
        cluster.ok("backup", "run", "web", "--full-check")
        self.assertEqual(self.states(cluster), [(False, False)] * 5 + [(True, True)])

        # The abandoned repository is repaired, and then damaged again. Its last backup stays unchecked.
        for is_sound in (True, False):
            damage(pack)
            cluster.ok("backup", "run", "web", "--full-check")
            self.assertEqual(self.states(cluster)[:6], [(is_sound, False)] * 4 + [(False, False), (True, True)])


if __name__ == "__main__":
    main()
