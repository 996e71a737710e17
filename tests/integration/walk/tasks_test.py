#!/usr/bin/env python3
"""Runs each task of the walk with each fault, until that fault has met it while it was running."""
import pathlib
import random
import sys
import unittest
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import steps  # noqa: E402
import walk  # noqa: E402
from expected import SLOTS, Disk, Vm  # noqa: E402
from suite import SEED, full, main  # noqa: E402
from task_faults import FAULTS, Fault  # noqa: E402
from walk_test import setUpModule  # noqa: E402,F401

ATTEMPTS = 8


def create(s):
    """Unlike the walk's own, this VM can always migrate live."""
    s.rig.ok("vm", "create", *s.slot.words, "--image", "guest", "--memory", "32M", "--stop-timeout", "1",
             "--replicas", "2", "--nic-name", "ens192")
    s.world.vms[s.slot] = Vm("running", Disk(is_system_disk=True))


@full
class Tasks(unittest.TestCase):
    def meet_each_fault(self, operation, setup=""):
        chance, faults, met, tasks = random.Random(SEED), dict(FAULTS), [], []

        def moves(world):
            for name, fault in faults.items():
                def inject(task, fault=fault):
                    tasks.append(task)
                    fault.inject(task)

                FAULTS.clear()
                FAULTS[name] = Fault(inject, fault.may_end)
                for _ in range(ATTEMPTS):
                    if SLOTS["db"] not in world.vms:
                        yield walk.Move("create", "db", 1)
                    if SLOTS["web"] not in world.vms:
                        for step in f"create disk_create disk_attach restart {setup}".split():
                            yield walk.Move(step, "web", 1)
                    yield walk.Move(operation, "web", chance.randrange(1000))
                    # A restart that was slow enough to lose the host excuses a failure, and so proves nothing.
                    if tasks and (not tasks.pop().has_lost_host or name == "host"):
                        met.append(name)
                        break

        with unittest.mock.patch.dict(FAULTS), unittest.mock.patch.dict(steps.OPERATIONS, create=create):
            if failure := walk.run(moves):
                self.fail(failure.report())
        self.assertEqual(met, list(faults))

    def test_a_rollback(self):
        self.meet_each_fault("rollback_with_fault", "snapshot_create")

    def test_a_replacement(self):
        self.meet_each_fault("replacement_with_fault", "backup_run")

    def test_a_site_restore(self):
        self.meet_each_fault("site_restore_with_fault")

    def test_a_rebalance(self):
        self.meet_each_fault("rebalance_with_fault")

    def test_a_removal(self):
        self.meet_each_fault("removal_with_fault")

    def test_a_power_off(self):
        self.meet_each_fault("power_off_with_fault")


if __name__ == "__main__":
    main()
