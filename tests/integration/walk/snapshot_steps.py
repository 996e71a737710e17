"""The operations of the walk that take and use snapshots. See steps.py."""
import dataclasses

import checks
from expected import UNKNOWN, Copy, Slot, Vm
from rig import Mismatch
from step import ALLOWED, Refused
from steps import forget_vm, operation, revive_all


def take_snapshot(s, *flags):
    if s.vm and s.slot in s.world.snapshots and s.vm.state in ALLOWED[" ".join(("snapshot create", *flags))]:
        s.settle()
        snapshot_delete(s)
    growing = {disk["name"] for disk in s.shown()["disks"] if disk["guest_bytes"]} if s.vm else ()
    s.hurry_guest()
    image = s.attempt("snapshot", "create", *s.slot.snapshot_words, *flags, row=" ".join(("snapshot create", *flags)),
                      may=[s.slot in s.world.snapshots and "already"])
    snapshot = s.world.snapshots[s.slot] = Copy.made_of(s.vm, s.vm.memory if flags else None)
    for file in image["files"]:
        if file["disk"] in growing:  # a snapshot has the size that the guest sees
            snapshot.disks[file["disk"]][1].megabytes = file["disk_bytes"] >> 20


@operation
def snapshot_create(s):
    take_snapshot(s)


@operation
def snapshot_with_memory(s):
    take_snapshot(s, "--memory")


@operation
def snapshot_delete(s):
    # troubleshooting.md: "a VM or disk has yet to be created from it"
    s.attempt("snapshot", "delete", *s.slot.snapshot_words, must=[s.slot not in s.world.snapshots and "there is no"],
              may=["to start from it", "yet to be created from it"])
    del s.world.snapshots[s.slot]


def roll_back(s, copy):
    for name in s.vm.disks.keys() & copy.disks.keys():
        disk, saved = s.vm.disks[name], copy.disks[name][1]
        disk.markers, disk.flushed = saved.markers, saved.flushed
        disk.origin, disk.is_in_rounds = saved.origin, saved.is_in_rounds
    shown = s.shown()
    s.vm.state = "stopped" if shown["node"] or any(disk["copies"] for disk in shown["disks"]) else "new"


def kept_states(s):
    return [one for one in s.rig.read("snapshot", "list")["snapshots"] if one["expires_ms"] and not one["vm_deleted"]
            and (one["tenant"], one["snapshot_of"]) == (s.slot.tenant, s.slot.name)]


def check_kept_state(s, earlier, replaced):
    """The state that a rollback has replaced must be the VM's only kept one. `earlier` are those from before."""
    kept = kept_states(s)
    if len(kept) != 1 or kept[0]["name"] in [one["name"] for one in earlier]:
        raise Mismatch("a rollback has not kept the state that it replaced", kept)
    paths = {file["disk"]: checks.image_path(s.rig, file["nodes"][0], file) for file in kept[0]["files"]}
    checks.wait_until_equal(lambda: checks.of_copy(f"the kept state of {s.slot.key}", replaced, paths))


@operation
def snapshot_restore(s):
    snapshot = s.world.snapshots.get(s.slot)
    disks = s.vm.disks if s.vm and snapshot else {}
    saved = {name: snapshot.disks[name][0] for name in disks if name in snapshot.disks}
    flags = ["--discard"] if s.random.random() < 0.25 else []
    must_keep = disks and not flags and any(disk["format"] for disk in s.shown()["disks"])
    earlier = kept_states(s) if must_keep else []
    # troubleshooting.md: "a snapshot is restored only while a node with its files is up"
    s.attempt("snapshot", "restore", *s.slot.snapshot_words, "--cold", *flags, row="snapshot restore",
              must=[not snapshot and "there is no", disks and snapshot.of is not s.vm and "earlier",
                    len(saved) < len(disks) and "does not contain disk",
                    any(disks[name] is not disk for name, disk in saved.items()) and "earlier"],
              may=[s.rig.down() and "is up", s.rig.down() and not flags and "could not take snapshot"])
    if must_keep:
        check_kept_state(s, earlier, Copy.made_of(s.vm))
    roll_back(s, snapshot)


def usable_snapshot(s):
    revive_all(s)
    snapshot = s.world.snapshots.get(s.slot)
    if not snapshot or snapshot.of is not s.vm or any(
            snapshot.disks[name][0] is not disk for name, disk in s.vm.disks.items() if name in snapshot.disks):
        raise Refused
    return snapshot


@operation
def snapshot_restore_and_restart(s):
    """Disks that are newer than the snapshot stay as they are."""
    snapshot = usable_snapshot(s)
    ran = s.vm.state not in ("new", "stopped")
    s.attempt("snapshot", "restore", *s.slot.snapshot_words, "--cold", "--restart", "--yes", row="vm stop")
    roll_back(s, snapshot)
    for name in s.vm.disks.keys() - snapshot.disks.keys():
        s.vm.disks[name].is_in_rounds = False
    if ran:
        s.enter("running", "starting", boots=True)


def check_copy(s, copy, *command, pools=None):
    """Creates a temporary VM from a snapshot or backup, compares its disks and their pools, and deletes it."""
    s.attempt(*command, *s.slot.of_tenant, must=[not copy and "no "],
              may=[copy and copy.of.network == "lab" and "network 'lab'", copy and copy.group and "no node can"])
    check_and_delete(s, copy, Slot("clone", "clone", s.slot.tenant, ()), pools)


def check_and_delete(s, copy, clone, pools=None):
    shown = s.shown(clone)
    names = [disk["name"] for disk in shown["disks"]]
    if len(names) != len(copy.disks):
        raise Mismatch("a copy has the wrong disks", f"{names} instead of {sorted(copy.disks)}")
    disks = {name: dataclasses.replace(copy.disks[name.split("-")[0]][1]) for name in names}
    if pools and pools != {disk["name"].split("-")[0]: disk["pool"] for disk in shown["disks"]}:
        raise Mismatch("a copy is in the wrong pools", f"{shown['disks']} instead of {pools}")
    s.world.vms[clone] = Vm("running", disks.pop(""), shown["copies"], shown["placement"]["anti_affinity"] or "",
                            attached=disks, memory=UNKNOWN)
    if shown["desired"] == "stopped":
        s.rig.ok("vm", "start", *clone.words)
    s.settle()
    s.write_marker(clone)
    s.settle()
    s.rig.ok("vm", "delete", *clone.words, "--now")
    forget_vm(s, clone)
    s.settle()
    for name in disks:
        s.rig.ok("disk", "delete", name, *s.slot.of_tenant)
        del s.world.detached[name]


@operation
def snapshot_clone(s):
    revive_all(s)
    check_copy(s, s.world.snapshots.get(s.slot), "vm", "create", "clone", "--image", f"{s.slot.name}@s", "--cold",
               "--memory", "32M", "--nic-name", "ens192")
