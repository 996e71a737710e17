#!/usr/bin/env python3
"""Backs the cluster state up during a walk, continues the walk, kills all hosts, and restores that state.

With all hosts back, every VM must start from its newest data or wait with a reason, and no disk may have lost a write.
The VMs that the old state does not know must come back with `disk recover`.
"""
import contextlib
import pathlib
import random
import sys
import tempfile
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import checks  # noqa: E402
import pattern  # noqa: E402
import steps  # noqa: E402
import walk  # noqa: E402
from expected import SLOTS, Disk, World  # noqa: E402
from harness import eventually, run  # noqa: E402
from marker_guest import markers_in  # noqa: E402
from rig import Mismatch, Rig  # noqa: E402
from step import Step  # noqa: E402
from suite import SEED, full, main  # noqa: E402
from walk_test import setUpModule  # noqa: E402,F401

# Each command that changes a disk, after the steps that it needs.
CHANGES = {
    "snapshot_restore": "create snapshot_create power_off",
    "migrate": "create",
    "system_disk_grow": "create",
    "start": "create_stopped",
    "backup_replace": "create backup_run power_off",
    "disk_move": "create power_off",
    "set_replicas": "create",
    "migrate_cold": "create",
    "create": "",
    "disk_attach": "create disk_create",
    "delete": "create",
    "suspend": "create",
    "disk_detach": "create disk_create disk_attach restart",
    "undelete": "create delete",
    "delete_now": "create",
    "disk_grow": "create disk_create disk_attach restart",
    "rename_and_back": "create",
    "purge": "create delete",
    "disk_delete": "create disk_create disk_attach restart disk_detach",
    "delete_keeping_disk": "create",
    "drain": "create",
    "disk_create disk_attach restart": "create",
    "delete undelete": "create disk_create disk_attach restart",
    "power_off delete": "create disk_create disk_attach restart",
}
# After these, the old state gives the VM a disk that is gone, or is elsewhere.
REMOVALS = {"disk_detach", "delete_now", "purge", "disk_delete", "delete_keeping_disk"}


class Episode:
    def __init__(self, rig, chance):
        self.rig, self.chance, self.world = rig, chance, World()
        self.last_shown = {}  # by VM id
        self.newest = {}  # by disk id: the Disk that its newest replica holds
        self.current = {}  # by (VM id, disk name): the id of the disk that it had last
        rig.start()
        steps.prepare(rig)

    def step(self, operation, slot):
        is_done = walk.make_move(self.rig, self.world, walk.Move(operation, slot, self.chance.randrange(1000)))
        self.last_shown.update({vm["id"]: vm for vm in self.rig.vms().values()})
        return is_done

    def back_up(self):
        self.rig.script.append("blixard cluster backup state.blx")
        self.rig.cluster.ok("cluster", "backup", str(self.rig.directory / "state.blx"))

    def lose_cluster(self):
        rig = self.rig
        steps.revive_all(Step(rig, self.world, None, self.chance))
        vms = [*rig.vms().values(), *(self.last_shown[vm["id"]] for vm in rig.read("trash", "list")["vms"]
                                      if vm["id"] in self.last_shown)]
        disks = [(disk, None) for disk in checks.detached_disks(rig)] + [(d, vm) for vm in vms for d in vm["disks"]]
        rig.script.append("# kill all hosts")
        rig.cluster.end()
        for disk, vm in disks:
            files = [checks.replica_path(rig, node.number, disk) for node in rig.members()
                     if node.number in checks.in_sync(disk)]
            data = max(map(checks.content_of, files), key=lambda one: pattern.progress_of(one).writes, default=b"")
            if data and pattern.progress_of(data).writes:
                is_system_disk = data[510:512] == b"\x55\xaa"
                self.newest[disk["id"]] = Disk(is_system_disk, markers_in(data), pattern.progress_of(data).flushed(),
                                               megabytes=len(data) >> 20)
                self.current[vm and vm["id"], disk["name"]] = disk["id"]

    def restore(self):
        first, *others = self.chance.sample(self.rig.members(), len(self.rig.members()))
        self.rig.script.append(f"# restore state.blx on node {first.number}, and let the others join it")
        code, _, error = run("restore", str(self.rig.directory / "state.blx"), "--data-dir", str(first.data),
                             "--others-are-off")
        assert code == 0, error
        eventually("the restored node is ready", first.start_restored().is_ready)
        for node in others:
            node.start("--join", first.address, "--rejoin")
        self.rig.reconnect()
        for node in self.rig.members():
            self.rig.wait_for_node(node.number, "ready")

    def start_all(self):
        """Returns the VMs once each of them runs, or has waited for the same reason for a while."""
        for tenant, name in self.rig.vms():
            for command in ("resume", "start"):
                self.rig.run("vm", command, name, "--tenant", tenant)
        vms, last, since = {}, None, 0

        def are_settled():
            nonlocal vms, last, since
            vms = self.rig.vms()
            now = {key: (vm["phase"], vm["reason"]) for key, vm in vms.items() if vm["phase"] != "running"}
            if now != last or any(not why or "up to a minute" in why for _, why in now.values()):
                last, since = now, time.monotonic()
            return not now or time.monotonic() > since + 6

        eventually(lambda: f"each VM runs, or waits with a reason: {last}", are_settled, 120)
        return vms

    def of_running_vm(self, vm):
        for disk in vm["disks"]:
            what = f"disk '{disk['name']}' of {vm['name']}"
            if newest := self.newest.get(disk["id"]):
                file = checks.replica_path(self.rig, vm["node"], disk)
                yield from checks.of_content(what, checks.content_of(file), newest)
                if disk["bytes"] < newest.megabytes << 20:
                    yield "wrong disk size", f"{what} has {disk['bytes']} bytes instead of {newest.megabytes}M"
            elif (vm["id"], disk["name"]) in self.current:
                yield "a VM runs from a disk that was replaced", what

    def of_files(self):
        files = [file for node in self.rig.members() for file in node.data.glob("disks/*/data")]
        for id, disk in self.newest.items():
            if not any(next(checks.of_content("", checks.content_of(file), disk), None) is None for file in files):
                yield "a disk has lost writes", id

    def check(self):
        """Returns the names of the VMs that wait, with their reasons."""
        vms = self.start_all()
        for vm in vms.values():
            checks.require_equal(self.of_running_vm(vm) if vm["phase"] == "running" else iter(()))
        checks.wait_until_equal(self.of_files, 5)
        return {name: vm["reason"] for (_, name), vm in vms.items() if vm["phase"] != "running"}

    def recover_the_rest(self):
        """Afterwards the cluster must know every disk."""
        def known():
            return {disk["id"] for disk in self.rig.read("disk", "list")["disks"]
                    if any(replica["state"] != "set aside" for replica in disk["copies"])}

        for vm in self.rig.read("trash", "list")["vms"]:
            self.rig.run("vm", "undelete", vm["name"], "--tenant", vm["tenant"], "--id", str(vm["id"]),
                         "--as", f"undeleted{vm['id']}", "--force")
        deadline, number = time.monotonic() + 30, 0
        while missing := self.newest.keys() - known():
            if time.monotonic() > deadline:
                raise Mismatch("disks cannot be recovered", f"{missing}: {self.rig.read('disk', 'recover')}")
            for found in self.rig.read("disk", "recover")["found"]:
                number += 1
                self.rig.run("disk", "recover", found["id"], "--as", f"found{number}", "--network", "default", "--yes")
            time.sleep(0.5)
        self.check()


class Restore(unittest.TestCase):
    @contextlib.contextmanager
    def episode(self, seed):
        with tempfile.TemporaryDirectory(prefix="blixard-walk.") as directory, \
                contextlib.closing(Rig(directory)) as rig:
            try:
                yield Episode(rig, random.Random(seed))
            except AssertionError:
                print(*rig.script, *rig.diagnostics(), sep="\n", file=sys.stderr)
                raise

    def check_changes(self, changes, is_before_backup):
        """Gives each of three VMs one of the changes. Each guest writes again afterwards."""
        slots = dict(zip(SLOTS, changes))
        with self.subTest(changes=changes, is_before_backup=is_before_backup), self.episode(1) as episode:
            def insist(operation, slot):
                self.assertTrue(any(episode.step(operation, slot) for _ in range(3)), f"{operation} was refused")

            for slot, change in slots.items():
                for operation in CHANGES[change].split():
                    insist(operation, slot)
            if not is_before_backup:
                episode.back_up()
            for slot, change in slots.items():
                for operation in change.split():
                    insist(operation, slot)
            if is_before_backup:
                episode.back_up()
            for operation in ("start", "migrate"):
                for slot in slots:
                    episode.step(operation, slot)
            episode.lose_cluster()
            episode.restore()
            may_wait = {SLOTS[slot].name for slot, change in slots.items() if change in REMOVALS}
            waiting = episode.check()
            self.assertLessEqual(waiting.keys(), set() if is_before_backup else may_wait, waiting)
            episode.recover_the_rest()

    def check_groups(self, numbers):
        for number in numbers:
            for is_before_backup in (True, False):
                self.check_changes(list(CHANGES)[3 * number:3 * number + 3], is_before_backup)

    def check_walk(self, seed, count):
        with self.episode(seed) as episode:
            backup_at = episode.chance.randrange(count)
            for number in range(count):
                if number == backup_at:
                    episode.back_up()
                slot = episode.chance.choice(list(SLOTS))
                operations = [*" ".join(CHANGES).split() * 2, "snapshot_create", "fail_host"]
                episode.step(episode.chance.choice(operations) if SLOTS[slot] in episode.world.vms
                             else episode.chance.choice(("create", "create_with_disk", "undelete")), slot)
            episode.lose_cluster()
            episode.restore()
            episode.check()
            episode.recover_the_rest()

    def test_a_rollback_a_migration_and_a_growth_just_before_and_after_the_backup(self):
        self.check_groups([0])

    @full
    def test_every_other_change_of_a_disk_just_before_and_after_the_backup(self):
        self.check_groups(range(1, len(CHANGES) // 3))

    @full
    def test_a_backup_at_a_random_step_of_a_known_walk(self):
        self.check_walk(1, 30)

    @full
    def test_a_backup_at_a_random_step_of_new_walks(self):
        for seed in range(SEED, SEED + 5):
            with self.subTest(seed=seed):
                self.check_walk(seed, 50)


if __name__ == "__main__":
    main()
