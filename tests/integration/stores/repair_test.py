#!/usr/bin/env python3
"""Tests that a repair follows the evidence and can be undone, and that no copy of a disk spreads its damage."""
import concurrent.futures
import threading

from damaged_vm import CONFLICT, RANGE, DamagedVm
from modelled_vm import BLOCK, blocks_of, damage
import released
from harness import BIN, TIMEOUT, eventually, full, main


class Repairs(DamagedVm):
    def assert_all_have(self, model):
        for file in self.replica_files():
            self.assert_content(file, model, "a replica")

    def wait_for_count(self, count):
        def states():
            return [c["state"] for c in self.nodes.ok("disk", "show", "web")["copies"]]

        eventually(lambda: f"{count} replicas are left: {states()}", lambda: states() == ["sync"] * count, 2 * TIMEOUT)

    def problem(self):
        return eventually("the damage is a problem", lambda: next(
            (p for p in self.nodes.ok("problem", "list")["problems"] if "differ or cannot" in p["text"]), None))


class Evidence(Repairs):
    def test_a_repair_without_evidence_says_so_and_can_be_undone(self):
        self.begin()
        damage(self.own, 5 * RANGE)
        damaged = blocks_of(self.own)
        self.assertEqual(self.verify("--repair")[1]["verified"]["blocks_by_default"], 1)
        self.wait_for_replicas()
        self.assert_all_have(damaged)
        (saved,) = eventually("the block is listed", lambda: self.nodes.ok("disk", "show", "web")["saved"])
        self.assertEqual((saved["node"], saved["blocks"]), (self.node_of(self.other), 1))
        self.assertIn("vm stop web", self.nodes.ctl("disk", "undo", "web", "before")[1]["error"]["hint"])
        self.stop()
        self.nodes.ok("disk", "undo", "web", "before")
        eventually("the copy is complete", lambda: not self.nodes.ok("disk", "show", "before")["copying"])
        self.wait_for_replicas("before")
        self.nodes.ok("disk", "attach", "before", "web")
        self.boot()
        for file in self.replica_files("before"):
            self.assert_content(file, self.model, "the new disk")
        self.assert_all_have(damaged)

    def test_the_majority_overwrites_the_guests_replica_only_while_the_vm_is_stopped(self):
        self.replicas = 3
        self.start_on("ext4", 3, 4, 1024, ("--replicas", "3"))
        node = self.nodes.ok("vm", "show", "web")["node"]
        (own,) = (file for file in self.replica_files() if self.node_of(file) == node)
        damage(own, 5 * RANGE)
        before = [blocks_of(file) for file in self.replica_files()]
        code, shown = self.verify("--repair")
        self.assertEqual((code, shown["verified"]["blocks_needing_stop"]), (CONFLICT, 1))
        self.assertTrue(before == [blocks_of(file) for file in self.replica_files()])
        for step in self.problem()["advice"][0]["steps"]:
            self.nodes.ok(*step["command"], timeout=TIMEOUT)
        self.wait_for_guest()
        self.assert_all_have(self.model)

    @full
    def test_a_replica_and_its_copy_are_no_majority(self):
        self.begin(nodes=3)
        damage(self.own, 5 * RANGE)
        self.nodes.ok("vm", "set", "web", "--replicas", "3")
        self.wait_for_three_replicas()
        self.stop()
        code, shown = self.verify("--repair")
        self.assertEqual((code, shown["verified"]["blocks_needing_choice"]), (CONFLICT, 1))
        self.assertEqual(self.verify("--repair", "--from", str(self.node_of(self.other)))[0], 0)
        self.assert_all_have(self.model)

    @full
    def test_a_verdict_survives_growth_and_keeps_the_vm_from_the_damaged_replica(self):
        self.replicas = 3
        self.start_on("ext4", 3, 4, 1024, ("--replicas", "3"))
        node = self.nodes.ok("vm", "show", "web")["node"]
        damaged, sound = (file for file in self.replica_files() if self.node_of(file) != node)
        damage(damaged, 5 * RANGE)
        self.assertEqual(self.verify()[0], CONFLICT)
        self.nodes.ok("vm", "set", "web", "--disk", "128M")
        eventually("the disk has grown", lambda: damaged.stat().st_size == 128 << 20)
        self.wait_for_guest()
        self.assertIn("has a damaged replica",
                      self.refusal(self.nodes, "vm", "migrate", "web", "--to", str(self.node_of(damaged))))
        self.migrate()
        self.assertEqual(self.nodes.ok("vm", "show", "web")["node"], self.node_of(sound))
        self.fail_over()
        self.assertEqual(self.nodes.ok("vm", "show", "web")["node"], node)
        self.assertEqual(self.verify("--repair")[0], 0)
        self.wait_for_replicas()
        self.assert_all_have(self.model)


class Copies(Repairs):
    def test_backups_snapshots_and_new_replicas_get_the_good_version(self):
        self.begin(nodes=3)
        self.nodes.ok(*self.policy())
        self.assertEqual(self.verify()[0], 0)
        damage(self.own, 5 * RANGE)
        self.back_up(self.nodes)
        self.assert_backup(self.backups()[0], self.model)
        eventually("the replica is repaired", lambda: blocks_of(self.own) == self.model)
        damage(self.own, 6 * RANGE)
        self.nodes.ok("snapshot", "create", "web@s")
        self.assert_content(self.snapshot_files("web@s")[0], self.model, "the snapshot")
        damage(self.own, 7 * RANGE)
        self.nodes.ok("vm", "set", "web", "--replicas", "3")
        self.wait_for_three_replicas()
        self.assert_all_have(self.model)
        damage(self.own, 8 * RANGE)
        self.nodes.ok("vm", "set", "web", "--replicas", "1")
        self.wait_for_count(1)
        self.assert_all_have(self.model)

    @full
    def test_old_checksums_undo_no_write_of_a_busy_guest_while_damage_is_repaired(self):
        self.begin(nodes=3)
        self.assertEqual(self.verify()[0], 0)
        done = threading.Event()

        def write_elsewhere():
            while not done.is_set():
                self.write(*((self.random.randrange(8 * RANGE // BLOCK, 512), 2) for _ in range(8)))

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(write_elsewhere)
            try:
                damage(self.own, 5 * RANGE)
                self.nodes.ok("vm", "set", "web", "--replicas", "3")
                self.wait_for_three_replicas()
                for number, file in enumerate((self.own, self.other), 6):
                    damage(file, number * RANGE)
                    self.assertEqual(self.verify("--repair")[0], 0)
            finally:
                done.set()
            writer.result()
        self.assert_all_have(self.model)
        repairs = self.nodes.ok("event", "list", "--kind", "disk.repaired")["events"]
        events = [(event["time_ms"], event["text"]) for event in repairs]
        self.assertEqual(sorted(events), sorted(set(events)))

    @full
    def test_a_move_to_another_pool_and_a_rollback_leave_the_damage_behind(self):
        self.begin("xfs")
        self.stop()
        self.nodes.ok("snapshot", "create", "web@s")
        self.assertEqual(self.verify()[0], 0)
        damage(self.own, 5 * RANGE)
        self.nodes.ok("disk", "move", "web", "--pool", "default")
        eventually("the replicas have moved", lambda: self.mount not in (*self.own.resolve().parents,
                                                                         *self.other.resolve().parents))
        self.assert_intact()
        eventually("the damage is a problem", lambda: "disk.damaged" in [
            problem["kind"] for problem in self.nodes.ctl("problem", "list")[1]["result"]["problems"]])
        self.assertIn(self.node_of(self.own), [event["node"] for event in self.nodes.ok("event", "list")["events"]
                                               if event["kind"] in ("disk.damaged", "disk.repaired")])
        damage(self.own, 6 * RANGE)
        self.nodes.ok("snapshot", "restore", "web@s")
        self.boot()
        self.assert_all_have(self.model)  # the disk is new if a verification has found the first damage

    @full
    def test_a_single_replica_is_verified_after_its_rollback(self):
        self.replicas = 1
        self.start_on("ext4", 1, 4, 1024, ("--replicas", "1", "--track-changes"))
        self.stop()
        self.nodes.ok("snapshot", "create", "web@s")
        self.nodes.ok("snapshot", "restore", "web@s")
        self.assertIn("before its next start", self.refusal(self.nodes, "disk", "verify", "web"))
        self.boot()
        self.assertEqual(self.verify()[0], 0)

    @full
    def test_a_block_without_a_good_version_is_reported_and_stops_nothing(self):
        self.replicas = 1
        self.start_on("btrfs", 2, 4, 1024, ("--replicas", "1", "--track-changes"))
        (own,), lost = self.replica_files(), 5 * RANGE // BLOCK
        self.nodes.ok(*self.policy())
        self.write((lost, 1))
        self.make_unreadable(own, self.model.pop(lost))
        self.back_up(self.nodes)
        self.assert_backup(self.backups()[0], self.model)
        self.problem()
        self.nodes.ok("vm", "set", "web", "--replicas", "2")
        self.wait_for_count(2)
        (other,) = set(self.replica_files()) - {own}
        self.model |= {n: block for n, block in blocks_of(other).items() if n == lost}  # it may come from the image
        self.assert_content(other, self.model, "the new replica")
        self.assertEqual(self.verify("--repair")[1]["verified"]["lost_blocks"], 1)
        self.assertEqual(self.verify("--repair", "--from", str(self.node_of(other)))[0], 0)
        self.assert_all_have(self.model)


@released.needs_release
class Upgrade(Repairs):
    program = released.RELEASED

    def update(self, file):
        node = self.nodes.node(self.node_of(file))
        node.terminate()
        node.program = BIN
        node.start()
        self.nodes.wait_ready()
        self.wait_for_guest()

    def repair_each(self):
        self.assertEqual(self.verify()[0], 0)
        for number, file in enumerate((self.own, self.other), 5):
            damage(file, number * RANGE)
        self.assertEqual(self.verify("--repair")[0], 0)
        self.assert_intact()

    def test_an_old_guard_repairs_beside_a_new_node(self):
        self.begin()
        self.update(self.other)
        self.repair_each()
        self.update(self.own)
        self.repair_each()

    @full
    def test_a_new_node_and_guard_repair_beside_an_old_node(self):
        self.begin()
        self.update(self.own)
        self.stop()
        self.repair_each()
        self.boot()
        self.repair_each()


if __name__ == "__main__":
    main()
