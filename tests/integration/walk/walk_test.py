#!/usr/bin/env python3
"""A short random walk, and tests that the walk notices lost or mixed data and shrinks a failure."""
import pathlib
import random
import shutil
import sys
import unittest
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import drive_steps  # noqa: E402
import marker_guest  # noqa: E402
import move_steps  # noqa: E402
import pattern  # noqa: E402
import restic  # noqa: E402
import steps  # noqa: E402
import walk  # noqa: E402
from expected import Disk, Vm, read_table  # noqa: E402
from suite import SEED, full, main  # noqa: E402


def setUpModule():
    if not restic.PROGRAM or not shutil.which("qemu-system-x86_64"):
        raise unittest.SkipTest("restic or QEMU is not installed")


class Walk(unittest.TestCase):
    def explore(self, count, seed):
        coverage = walk.Coverage()
        failure, _ = walk.explore(random.Random(seed), count, coverage)
        print(coverage, file=sys.stderr)
        if failure:
            self.fail(failure.report())
        self.assertEqual(coverage.steps, count)

    def test_a_short_walk_agrees_with_the_model(self):
        # Like the simulations, the quick tier repeats known seeds, so that a failure points at the change under test.
        self.explore(60, seed=1)

    @full
    def test_a_whole_episode_agrees_with_the_model(self):
        self.explore(walk.EPISODE_STEPS, SEED)

    def lose_hosts_during_moves(self, replicas):
        def create(s):
            s.rig.ok("vm", "create", "web", "--image", "guest", "--memory", "32M", "--track-changes",
                     "--replicas", str(replicas), "--nic-name", "ens192")
            s.world.vms[s.slot] = Vm("running", Disk(is_system_disk=True), replicas)

        def lose_each(s):
            for stage, role in move_steps.losses(replicas):
                s.world.excused.add("vm.interrupted")
                move_steps.lose_host_during_move(s, stage, role)
                done.append((stage, role))

        done = []
        with unittest.mock.patch.dict(steps.OPERATIONS, create=create, lose_each=lose_each):
            failure = walk.run(lambda world: map(walk.Move.parse, ["create:web:1", "lose_each:web:1"]))
        if failure:
            self.fail(failure.report())
        self.assertEqual(done, move_steps.losses(replicas))

    @full
    def test_a_live_move_with_one_replica_survives_the_loss_of_its_target(self):
        self.lose_hosts_during_moves(1)

    @full
    def test_a_live_move_with_two_replicas_survives_the_loss_of_any_host_at_each_step(self):
        self.lose_hosts_during_moves(2)

    @full
    def test_a_move_in_place_survives_the_loss_of_any_host_at_each_step(self):
        self.lose_hosts_during_moves(3)

    @full
    def test_the_state_that_a_rollback_keeps_has_the_good_version_of_a_damaged_block(self):
        moves = "create:web:1 snapshot_create:web:2 power_off:web:3 rot_before_copy:web:13".split()
        if failure := walk.run(lambda world: map(walk.Move.parse, moves)):
            self.fail(failure.report())

    @full
    def test_saved_blocks_do_not_draw_a_new_replica_into_the_old_pool(self):
        def add_replica(s):
            drive_steps.add_replica(s)
            s.settle()
            self.assertEqual(s.shown()["disks"][0]["copies"], [{"node": unittest.mock.ANY, "state": "sync"}] * 3)

        def damage_and_move(s):
            s.world.excused.add("disk.damaged")
            while len({one["node"] for one in s.rig.read("disk", "show", "web")["saved"]}) < 2:
                drive_steps.rot_block(s)
                s.settle()
            move_steps.disk_move_live(s)

        with unittest.mock.patch.dict(steps.OPERATIONS, add_replica=add_replica, damage_and_move=damage_and_move):
            moves = "create:web:345 damage_and_move:web:1 add_replica:web:1".split()
            if failure := walk.run(lambda world: map(walk.Move.parse, moves)):
                self.fail(failure.report())

    def test_a_marker_that_one_replica_has_lost_is_noticed(self):
        def lose_marker(s):
            disk = s.shown()["disks"][0]
            path = s.rig.cluster.node(disk["copies"][-1]["node"]).data / "disks" / disk["id"] / "data"
            with path.open("r+b") as file:  # a truncated replica could drop out of sync
                file.write(marker_guest.image())
            s.settle(seconds=0)

        with unittest.mock.patch.dict(steps.OPERATIONS, lose_marker=lose_marker):
            moves = "create:web:1 set_label:web:1 lose_marker:web:1".split()
            failure = walk.run(lambda world: map(walk.Move.parse, moves))
        self.assertEqual(failure.kind, "wrong markers")


def disks_after(rounds, count=1, start=None):
    """Returns `count` disks, the system disk first, as the guest leaves them. It boots from the disks `start`."""
    disks = [bytearray(disk) for disk in start or [pattern.FILLED] * count]
    boots = [pattern.progress_of(disk).writes for disk in disks]
    for done in range(1, rounds + 1):
        for index, (disk, boot) in enumerate(zip(disks, boots)):
            level = pattern.level_of(boot + done)
            record = (pattern.records_in(disk)[level].count + 1, boots[0] + done, boot, index + 1, len(disks))
            pattern.RECORD.pack_into(disk, pattern.offset_of(level), *record)
    return disks


class Pattern(unittest.TestCase):
    def faults(self, disks, flushed=0):
        system, *attached = map(pattern.progress_of, disks)
        found = [*pattern.of_age(system, pattern.progress_of(*disks_after(flushed + 1)).flushed()),
                 *pattern.of_instant(system, attached),
                 *(fault for disk in disks for fault in pattern.of_content(disk, pattern.FILLED))]
        return [kind for kind, _ in found]

    def test_every_prefix_of_the_writes_is_accepted(self):
        for rounds in range(9):
            before, after = disks_after(rounds, 3), disks_after(rounds + 1, 3)
            for behind in (1, 2, 3):
                self.assertEqual(self.faults(before[:behind] + after[behind:], flushed=rounds), [])

    def test_a_torn_copy_is_rejected_even_after_a_guest_has_run_on_it(self):
        (old,), (new,) = disks_after(20), disks_after(22)
        torn = new[:pattern.offset_of(0)] + old[pattern.offset_of(0):]
        self.assertEqual(self.faults([torn]), [pattern.TORN])
        self.assertEqual(self.faults(disks_after(100, start=[torn])), [pattern.TORN])

    def test_a_hole_in_the_data_is_rejected(self):
        (disk,) = disks_after(20)
        disk[:pattern.CLUSTER] = bytes(pattern.CLUSTER)
        self.assertEqual(self.faults([disk]), ["wrong data"])

    def test_disks_from_different_instants_are_rejected(self):
        for rounds in ((20, 19, 20), (20, 21, 22), (20, 21, 20)):
            disks = [disks_after(count, 3)[index] for index, count in enumerate(rounds)]
            self.assertEqual(self.faults(disks), ["disks are from different instants"], rounds)

    def test_a_copy_that_is_too_old_is_rejected_even_after_a_guest_has_run_on_it(self):
        for disks in (disks_after(19), disks_after(100, start=disks_after(19))):
            self.assertEqual(self.faults(disks, flushed=19), [])
            self.assertEqual(self.faults(disks, flushed=20), ["flushed writes are missing"])


class Shrinking(unittest.TestCase):
    def test_a_failure_is_reduced_to_the_steps_that_cause_it(self):
        needed = [walk.Move("create", "web", 1), walk.Move("disk_create", "db", 1), walk.Move("stop", "web", 1)]
        noise = [walk.Move("set_label", "web", n) for n in range(30)]

        def replay(moves):
            if needed[0] not in moves:
                return walk.Failure("another failure", "", moves, [])
            return walk.Failure("lost", "", moves, []) if all(move in moves for move in needed) else None

        long = replay([*noise[:5], needed[0], *noise[5:20], needed[1], *noise[20:], needed[2]])
        self.assertEqual(walk.shrink(long, 100, replay).moves, needed)
        self.assertEqual(walk.shrink(long, 0, replay), long)


class Table(unittest.TestCase):
    def test_the_model_reads_the_table_of_the_manual(self):
        self.assertEqual(read_table()["snapshot restore"], {"new", "stopped"})


if __name__ == "__main__":
    main()
