#!/usr/bin/env python3
"""A seeded random walk over the commands, on real nodes, checked against a model. See README.md.

    walk.py [--seed N] [--steps N] [--coverage FILE] [--shrink N] [--keep-going]
    walk.py --replay 'create:web:1 stop:web:2 ...'
"""
import argparse
import collections
import contextlib
import fcntl
import itertools
import json
import pathlib
import random
import sys
import tempfile
import typing

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import access_steps  # noqa: E402,F401  (registers its operations)
import backup_steps  # noqa: E402,F401
import cluster_steps  # noqa: E402,F401
import drive_steps  # noqa: E402,F401
import link_steps  # noqa: E402
import move_steps  # noqa: E402,F401
import snapshot_steps  # noqa: E402,F401
import stack_steps  # noqa: E402,F401
import standby_steps  # noqa: E402,F401
import steps  # noqa: E402
import task_steps  # noqa: E402,F401
from expected import SLOTS, World  # noqa: E402
from rig import Mismatch, Rig  # noqa: E402
from step import Refused, Step  # noqa: E402
from suite import SEED  # noqa: E402

EPISODE_STEPS = 200  # then everything is deleted, and the walk continues on a new cluster
NAMES = list(steps.OPERATIONS)
SLOW = {"fail_host": 0.1, "replace_host": 0.05, "backup_run": 0.3, "backup_restore_from_target": 0.3,
        "backup_delete_all": 0.3, "backup_replace": 0.3, "backup_attach": 0.3, "backup_protect": 0.2,
        "fail_slow_host": 0.05, "stall_log": 0.05, "break_path": 0.05, "spoil_link": 0.1,
        "migrate_on_slow_network": 0.2, "backup_restore_disk": 0.3, "disk_move_live": 0.3, "fail_live_move": 0.1,
        "backup_files": 0.05, "standby_refresh": 0.3, "rollback_with_fault": 0.3, "replacement_with_fault": 0.3,
        "site_restore_with_fault": 0.2, "rebalance_with_fault": 0.2, "removal_with_fault": 0.05,
        "power_off_with_fault": 0.3}
# Random steps rarely lead to the state that these operations need, so in half of the cases these steps come first.
LEAD_UP = {name: before.split() for before, names in {
    "create start": "fail_live_move disk_move_live fail_drive rot_block rot_before_copy migrate_on_slow_network "
                    "site_restore_with_fault rebalance_with_fault",
    "create start power_off": "undo_repair lose_file accept_needless_loss",
    "create delete": "undelete undelete_renamed purge",
    "create snapshot_create": "snapshot_clone snapshot_delete snapshot_restore_and_restart rollback_with_fault",
    "create snapshot_create power_off": "snapshot_restore",
    "create backup_create": "backup_restore import_disk",
    "create backup_run": "backup_attach backup_protect backup_restore_disk backup_restore_from_target "
                         "replacement_with_fault",
    "create backup_run power_off": "backup_replace",
    "create disk_create": "disk_attach leave_disk_out",
}.items() for name in names.split()}
# problems.md: a link counts as flapping for 10 minutes
BAD_LINKS = {"node.link_bad", "cluster.path_bad"}
# problems.md: three outages "in a row", and "damage was repaired within the last day"
AFTERMATH = {"fail_host": {"vm.interrupted"}, "replace_host": {"vm.interrupted"}, "rot_block": {"disk.damaged"},
             "fail_drive": {"vm.interrupted", "disk.damaged"}, "fail_slow_host": {"vm.interrupted"},
             "rot_before_copy": {"disk.damaged"}, "undo_repair": {"disk.damaged"}, "break_path": BAD_LINKS,
             "spoil_link": {"vm.interrupted", *BAD_LINKS}, "migrate_on_slow_network": BAD_LINKS,
             "fail_live_move": {"vm.interrupted"},
             "drain_keeping_replicas": {"cluster.no_reserve"}}  # misplaced replicas stay on that node for a minute


class Move(typing.NamedTuple):
    operation: str
    slot: str
    seed: int  # for the step's own choices

    def __str__(self):
        return ":".join(map(str, self))

    @classmethod
    def parse(cls, text):
        operation, slot, seed = text.split(":")
        return cls(operation, slot, int(seed))


class Failure(typing.NamedTuple):
    kind: str
    text: str
    moves: list
    script: list

    def report(self):
        return "\n".join([*self.script, f"FAILED: {self.text}",
                          f"again: walk.py --replay '{' '.join(map(str, self.moves))}'"])


class Coverage:
    """Counts pairs: an operation that was carried out, and the next one tried on the same VM."""

    def __init__(self):
        self.tried, self.done, self.steps = collections.Counter(), collections.Counter(), 0

    def add(self, previous, operation, is_done):
        self.steps += 1
        if previous:
            self.tried[f"{previous} {operation}"] += 1
            self.done[f"{previous} {operation}"] += is_done

    def weight(self, previous, operation):
        """Prefers pairs that were never tried, and then those that were always refused."""
        pair = f"{previous} {operation}"
        if previous and not self.tried[pair]:
            return 100
        leads_to_untried = sum(not self.tried[f"{operation} {following}"] for following in NAMES)
        usual = SLOW.get(operation, 1) * (1 + leads_to_untried / 2)
        return usual * (1 if self.done[pair] else 2 / (1 + self.tried[pair]))

    def merge_with(self, path, new):
        """Adds the counts of `new` to a file that several walks share, and adopts the file's totals."""
        with open(path, "a+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            stored = json.loads(file.read() or "{}")
            self.tried = collections.Counter(stored.get("tried")) + new.tried
            self.done = collections.Counter(stored.get("done")) + new.done
            self.steps = stored.get("steps", 0) + new.steps
            file.truncate(0)
            json.dump(vars(self), file)

    def __str__(self):
        pairs, done = len(NAMES) ** 2, sum(map(bool, self.done.values()))
        tried = sum(map(bool, self.tried.values()))
        return (f"{self.steps} steps; {tried} of {pairs} pairs tried ({100 * tried / pairs:.1f} %), "
                f"{done} with both operations carried out")


def make_move(rig, world, move):
    """Runs one step and checks the cluster afterwards. Returns true if the operation was carried out."""
    step = Step(rig, world, SLOTS[move.slot], random.Random(move.seed))
    was_down = rig.down()
    world.forget_origins()
    world.excused |= AFTERMATH.get(move.operation, set())
    if any(vm.passing for slot, vm in world.vms.items() if slot != step.slot):
        step.settle()
    if was_down and (move.operation not in steps.WITH_A_NODE_DOWN or steps.needs_down_node(step)):
        steps.revive_all(step)
    try:
        steps.OPERATIONS[move.operation](step)
    except Refused:
        return False
    if step.vm and step.vm.passing and not rig.down() and step.random.random() < 0.3:
        return True  # the next step meets the VM in transition
    if was_down & rig.down():
        step.settle()
        steps.revive_all(step)
    step.settle()
    if step.is_guest_running():
        step.write_marker()
        step.settle()
    return True


def run(moves, on_step=lambda move, is_done: None):
    """Runs the moves on a new cluster, then deletes everything. Returns a Failure or None.

    `moves` is called with the model and returns an iterable.
    """
    made = []
    with tempfile.TemporaryDirectory(prefix="blixard-walk.") as directory, contextlib.closing(Rig(directory)) as rig:
        world = World()
        try:
            link_steps.prepare(rig)
            rig.start()
            steps.prepare(rig)
            for move in moves(world):
                made.append(move)
                on_step(move, make_move(rig, world, move))
            steps.delete_everything(Step(rig, world, None, None))
        except AssertionError as failed:
            kind = failed.kind if isinstance(failed, Mismatch) else type(failed).__name__
            return Failure(kind, str(failed), made, [*rig.script, *rig.diagnostics()])
    return None


def explore(chance, count, coverage, operations=NAMES):
    """Runs one episode of `count` random steps. Returns a Failure or None, and the episode's own coverage."""
    previous, own = {}, Coverage()

    def moves(world):
        slot = None
        while True:
            in_transition = slot and getattr(world.vms.get(SLOTS[slot]), "passing", ())
            slot = slot if in_transition or (slot and chance.random() < 0.7) else chance.choice(list(SLOTS))
            weights = [coverage.weight(previous.get(slot), name) for name in operations]
            has_vm = SLOTS[slot] in world.vms
            if not has_vm and max(weights) < 100 and chance.random() < 0.7:
                name = chance.choice(["create", "create_with_disk", "create_stopped", "undelete"])
            else:
                (name,) = chance.choices(operations, weights)
            for one in (*(LEAD_UP.get(name, ()) if chance.random() < 0.5 else ()), name):
                yield Move(one, slot, chance.randrange(1000))

    def on_step(move, is_done):
        for counts in (coverage, own):
            counts.add(previous.get(move.slot), move.operation, is_done)
        if is_done:
            previous[move.slot] = move.operation

    return run(lambda world: itertools.islice(moves(world), count), on_step), own


def shrink(failure, runs_max, replay=lambda moves: run(lambda world: moves)):
    """Removes steps as long as the same kind of failure remains, with at most `runs_max` replays."""
    size = len(failure.moves) // 2
    slot = failure.moves[-1].slot if failure.moves else None
    first_try = [[move for move in failure.moves if move.slot == slot]]
    at = 0
    for _ in range(runs_max):
        if at >= len(failure.moves):
            size, at = size // 2, 0
        if size == 0:
            break
        is_first = bool(first_try)
        shorter = replay(first_try.pop() if is_first else failure.moves[:at] + failure.moves[at + size:])
        if shorter and shorter.kind == failure.kind:
            failure = shorter
            size = min(size, max(1, len(failure.moves) // 2))
        elif not is_first:
            at += size
    return failure


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seed", type=int, default=SEED)
    parser.add_argument("--steps", type=int, default=1000)
    parser.add_argument("--coverage", help="add to the counts in this file, which parallel walks can share")
    parser.add_argument("--shrink", type=int, default=40, help="the number of replays to shrink a failure [40]")
    parser.add_argument("--keep-going", action="store_true", help="continue on a new cluster after a failure")
    parser.add_argument("--replay", help="run these steps instead")
    args = parser.parse_args()
    if args.replay:
        failure = run(lambda world: map(Move.parse, args.replay.split()))
        print(shrink(failure, args.shrink).report() if failure else "passed")
        return 1 if failure else 0
    chance, coverage, left, failures = random.Random(args.seed), Coverage(), args.steps, 0
    if args.coverage:
        coverage.merge_with(args.coverage, Coverage())
    while left > 0 and (args.keep_going or not failures):
        failure, own = explore(chance, min(left, EPISODE_STEPS), coverage)
        left -= max(own.steps, 1)
        if args.coverage:
            coverage.merge_with(args.coverage, own)
        if failure:
            failures += 1
            print(shrink(failure, args.shrink).report())
        print(f"seed {args.seed}, {args.steps - left} steps, {failures} failures; in all: {coverage}", flush=True)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
