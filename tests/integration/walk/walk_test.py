#!/usr/bin/env python3
"""A short random walk, and tests that the walk notices lost data and shrinks a failure."""
import pathlib
import random
import shutil
import sys
import unittest
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import marker_guest  # noqa: E402
import restic  # noqa: E402
import steps  # noqa: E402
import walk  # noqa: E402
from expected import read_table  # noqa: E402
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

    def test_a_marker_that_one_replica_has_lost_is_noticed(self):
        def lose_marker(s):
            disk = s.shown()["disks"][0]
            path = s.rig.cluster.node(disk["copies"][-1]["node"]).data / "disks" / disk["id"] / "data"
            path.write_bytes(marker_guest.image())
            s.settle(seconds=0)

        with unittest.mock.patch.dict(steps.OPERATIONS, lose_marker=lose_marker):
            moves = "create:web:1 set_label:web:1 lose_marker:web:1".split()
            failure = walk.run(lambda world: map(walk.Move.parse, moves))
        self.assertEqual(failure.kind, "wrong markers")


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
