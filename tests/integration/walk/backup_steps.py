"""The operations of the walk that take and use backups. See steps.py."""
import contextlib
import dataclasses
import time

import checks
import restic
from expected import SLOTS, Copy, Disk, Vm
from rig import Mismatch
from snapshot_steps import check_and_delete, check_copy, roll_back
from step import Refused
from steps import POOLS, a_disk, operation, power_off, restart, revive_all, undelete_to


def backup_file(s):
    return s.rig.directory / f"{s.slot.key}.qcow2"


def new_backup(s):
    return dataclasses.replace(Copy.made_of(s.vm), pools={disk["name"]: disk["pool"] for disk in s.shown()["disks"]})


def choose_pools(s, backup):
    """Returns `--pool` or no flags, and the pool that each disk must then get."""
    pool, pools = s.random.choice((None, None, *POOLS)), backup.pools if backup else {}
    return (("--pool", pool), dict.fromkeys(pools, pool)) if pool else ((), pools)


def check_restore(s, backup, *words):
    revive_all(s)
    flags, pools = choose_pools(s, backup)
    check_copy(s, backup, "backup", "restore", *words, *flags, pools=pools)


@operation
def backup_create(s):
    if s.vm:
        for old in s.rig.directory.glob(f"{s.slot.key}.*"):
            old.unlink()
    s.hurry_guest()
    s.act("backup create", str(backup_file(s)))
    copy = s.world.files[s.slot] = new_backup(s)
    paths = {name: next(s.rig.directory.glob(f"{s.slot.key}.{name}.*.qcow2")) for name in s.vm.attached}
    checks.require_equal(checks.of_copy("the backup", copy, {"": backup_file(s), **paths}))


@operation
def backup_restore(s):
    check_restore(s, s.world.files.get(s.slot), str(backup_file(s)), "clone")


@operation
def import_disk(s):
    """Imports the system disk of a backup as if it came from another hypervisor."""
    revive_all(s)
    backup = s.world.files.get(s.slot)
    if not backup:
        raise Refused
    copy = Copy(Vm("new", Disk()), {"": backup.disks[""]})
    check_copy(s, copy, "vm", "import", str(backup_file(s)), "clone", "--memory", "32M", "--nic-name", "ens192")


@operation
def backup_run(s):
    s.hurry_guest()
    # troubleshooting.md: "a disk has nothing to back up before its first guest starts"
    (run,) = s.act("backup run", *s.random.choice(((), (), (), ("--full",), ("--full-check",))),
                   may=[s.vm and not s.vm.system.markers and "has not used its disk"])["runs"]
    copy = s.world.backups[s.slot] = new_backup(s)
    with restic.unpacked(s.rig.directory / "target" / run["path"]) as directory:
        paths = {name: directory / (f"disk-{name}.raw" if name else "disk.raw") for name in copy.disks}
        checks.require_equal(checks.of_copy("the backup", copy, paths))


@operation
def backup_unattached_disk(s):
    revive_all(s)
    name = a_disk(s, *s.world.detached)
    if not (disk := s.world.detached.get(name)):
        raise Refused
    # troubleshooting.md: "a disk has nothing to back up before its first guest starts"
    (run,) = s.attempt("backup", "run", name, *s.slot.of_tenant, may=[not disk.markers and "has not been used"])["runs"]
    with restic.unpacked(s.rig.directory / "target" / run["path"]) as directory:
        copy = Copy.made_of(Vm("stopped", disk))
        checks.require_equal(checks.of_copy("the backup", copy, {"": directory / "disk.raw"}))


@operation
def leave_disk_out(s):
    """A detached disk with --backup off gets no backup. A later step must be able to back it up again."""
    name = a_disk(s, *s.world.detached)
    if name not in s.world.detached:
        raise Refused
    s.rig.ok("disk", "set", name, *s.slot.of_tenant, "--backup", "off")
    with contextlib.suppress(Refused):
        s.attempt("backup", "run", name, *s.slot.of_tenant, must=["is left out of backups"])
    s.rig.ok("disk", "set", name, *s.slot.of_tenant, "--backup", "on")


@operation
def rename_and_back(s):
    """The VM's backups follow it."""
    revive_all(s)
    backup = s.world.backups.get(s.slot)

    def lacks_backups():
        found = s.rig.read("backup", "list", "renamed", *s.slot.of_tenant)["backups"]
        if backup and backup.of is s.vm and not found:
            yield "a renamed VM has lost its backups", s.slot.key

    s.act("vm rename", "renamed")
    checks.wait_until_equal(lacks_backups, 10)  # releases.md: "for some seconds ... `backup list` [can miss] a rename"
    s.rig.ok("vm", "rename", "renamed", s.slot.name, *s.slot.of_tenant)


def note_deleted_backups(s):
    if s.world.has_standby:
        s.world.lost_backups.add(f"{s.slot.tenant}/{s.slot.name}".removeprefix("default/"))


@operation
def undelete_renamed(s):
    """The backups move to the new name. That could uncover those of earlier VMs, which the model has forgotten."""
    other = SLOTS[{"web": "db", "db": "web"}.get(s.slot.key, s.slot.key)]
    undelete_to(s, other, "--as", other.name)
    revive_all(s)
    backup_run(dataclasses.replace(s, slot=other))
    if other != s.slot and s.slot in s.world.backups and s.world.backups[s.slot].of is s.world.vms[other]:
        del s.world.backups[s.slot]
        with contextlib.suppress(Refused):
            s.attempt("backup", "delete", *s.slot.words, "--all", "--yes", "--from", str(s.rig.directory / "target"),
                      may=["no backup"])
            note_deleted_backups(s)


@operation
def backup_restore_from_target(s):
    check_restore(s, s.world.backups.get(s.slot), "--vm", s.slot.name, "--as", "clone")


def check_owners(s, owner):
    """The slot's snapshot and newest backup must be marked, unless they were taken of `owner`, which has its name."""
    listed = [(s.world.backups.get(s.slot), s.rig.read("backup", "list", *s.slot.words)["backups"][-1:]),
              (s.world.snapshots.get(s.slot), [one for one in s.rig.read("snapshot", "list")["snapshots"]
                                               if one["tenant"] == s.slot.tenant and one["snapshot_of"] == s.slot.name
                                               and one["name"].endswith(f"{s.slot.name}@s")])]
    for copy, found in listed:
        if copy and found and found[0]["earlier_vm"] != (copy.of is not owner):
            raise Mismatch("a snapshot or backup has the wrong owner", found)


@operation
def backup_restore_deleted(s):
    """A VM that returns under its own name has its backups and snapshots again, unlike a new VM with that name."""
    revive_all(s)
    if not (backup := s.world.backups.get(s.slot)):
        raise Refused
    if s.vm:
        check_owners(s, s.vm)
        return
    s.attempt("backup", "restore", "--vm", *s.slot.words,
              may=[backup.of.network == "lab" and "network 'lab'", backup.group and "no node can", "already exists"])
    check_owners(s, backup.of)
    check_and_delete(s, backup, s.slot)


@operation
def backup_restore_disk(s):
    """Restores one disk as a detached one, compares its replicas, and deletes it."""
    revive_all(s)
    if not (backup := s.world.backups.get(s.slot)):
        raise Refused
    name = s.random.choice(sorted(backup.disks))
    flags, pools = choose_pools(s, backup)
    shown = s.attempt("backup", "restore", "--vm", *s.slot.words, "--disk", name or s.slot.name, "--as", "part", *flags)
    if shown["pool"] != pools[name]:
        raise Mismatch("a copy is in the wrong pools", f"{shown} instead of {pools[name]}")
    s.world.detached["part"] = dataclasses.replace(backup.disks[name][1], replicas=0)
    s.settle()
    s.rig.ok("disk", "delete", "part", *s.slot.of_tenant)
    del s.world.detached["part"]


@operation
def backup_files(s):
    """The guest's disks have no file system, so each is listed as a volume with a problem."""
    revive_all(s)
    if not (backup := s.world.backups.get(s.slot)):
        raise Refused
    volumes = s.attempt("backup", "files", *s.slot.words)["files"]
    if len(volumes) != len(backup.disks) or not all(volume["problem"] for volume in volumes):
        raise Mismatch("a backup has the wrong volumes", f"{volumes} instead of {sorted(backup.disks)}")
    for task in s.rig.read("task", "list", "--kind", "browse")["tasks"]:
        s.rig.ok("task", "cancel", str(task["id"]))


def own_backup(s):
    """Returns the newest backup, if it is of the present VM."""
    revive_all(s)
    backup = s.world.backups.get(s.slot)
    if not backup or backup.of is not s.vm:
        raise Refused
    return backup


@operation
def backup_replace(s):
    backup = own_backup(s)
    if not s.shown()["disks"][0]["format"]:
        s.world.unused_rollbacks.add(s.slot.name)
    # troubleshooting.md: "a snapshot or backup is not restored onto a smaller disk"
    s.attempt("backup", "restore", "--vm", *s.slot.words, "--replace", "--stopped", row="snapshot restore",
              must=[s.vm.disks.keys() - backup.disks.keys() and "does not contain disk"],
              may=[any(saved.megabytes > s.vm.disks.get(name, saved).megabytes
                       for name, (_, saved) in backup.disks.items()) and "needs a disk of"])
    (old,) = [image for image in s.rig.read("snapshot", "list")["snapshots"] if "@before-restore-" in image["name"]]
    paths = {file["disk"]: checks.image_path(s.rig, file["nodes"][0], file) for file in old["files"]}
    checks.require_equal(checks.of_copy("the snapshot of the old disks", Copy.made_of(s.vm), paths))
    s.rig.ok("snapshot", "delete", old["name"])
    roll_back(s, backup)


@operation
def backup_attach(s):
    """The guest cannot release a disk, so even a detached backup stays plugged in until the guest is gone."""
    own_backup(s)
    s.attempt("backup", "attach", *s.slot.words, must=[s.vm.state != "running" and "is not a running"])
    backup_run(s)
    if s.random.random() < 0.5:
        s.rig.ok("backup", "detach", *s.slot.words)
    s.random.choice((restart, power_off))(s)


@operation
def backup_protect(s):
    """Protects the newest backup, which must then survive a newer one and `backup delete --all`."""
    own_backup(s)
    (protected,) = s.rig.ok("backup", "protect", *s.slot.words)["backups"]
    backup_run(s)
    with contextlib.suppress(Refused):
        backup_delete_all(s)
    if protected["id"] not in [backup["id"] for backup in s.rig.read("backup", "list", *s.slot.words)["backups"]]:
        raise Mismatch("a protected backup was deleted", protected)
    taken = time.strftime("%FT%T", time.gmtime(protected["taken_ms"] / 1000))
    s.rig.ok("backup", "unprotect", *s.slot.words, "--taken", taken)


@operation
def backup_delete_all(s):
    """The newest backup of an existing VM is kept."""
    revive_all(s)
    s.attempt("backup", "delete", *s.slot.words, "--all", "--yes",
              may=[s.slot not in s.world.backups and "no backup", s.vm and "protected",
                   s.vm and "is kept", s.vm and "earlier VM"])
    note_deleted_backups(s)
    if not s.vm:
        s.world.backups.pop(s.slot, None)
