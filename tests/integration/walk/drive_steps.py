"""The operations in which a drive fails, is slow or corrupts data. Nothing may be lost."""
import contextlib
import os
import shutil
import time

import checks
import pattern
from backup_steps import backup_create, backup_run
from expected import UNKNOWN
from rig import SECONDS
from snapshot_steps import snapshot_create, snapshot_restore
from step import Refused
from steps import kill_host, migrate, node_of_vm, operation, resume, revive_all, start, verify_disk

RETRY_SECONDS_MAX = 60  # until a replica is tried again, if it has failed often, or its node was down just before


def replicated_vm(s):
    """Returns the VM and one of its replicas' nodes, which is usually its own, after all nodes are up."""
    revive_all(s)
    shown = s.vm and s.shown()
    if not shown or not all(disk["format"] and len(checks.in_sync(disk)) > 1 for disk in shown["disks"]):
        raise Refused
    nodes = sorted(checks.in_sync(shown["disks"][0]))
    return shown, shown["node"] if shown["node"] in nodes and s.random.random() < 0.7 else s.random.choice(nodes)


def system_disk_file(s, shown, node):
    return checks.replica_path(s.rig, node, next(disk for disk in shown["disks"] if not disk["name"]))


def drive_of(s, node, file):
    """Returns the pool of the file if nothing is only there, and otherwise the file's own directory."""
    pool = (s.rig.cluster.node(node).data / "pools/ssd").resolve()
    is_needed = any(checks.in_sync(disk) == {node} for disk in s.rig.read("disk", "list")["disks"] if "copies" in disk)
    return pool if pool in file.resolve().parents and not is_needed else file.parent


@operation
def fail_drive(s):
    """All I/O fails until the VM runs without that replica. Then the drive works again."""
    shown, node = replicated_vm(s)
    if not s.rig.has_fault_points() or s.has_partner():  # the partner may have the only other node
        raise Refused
    if shown["copy_lag_seconds"] and s.vm.state != "running":  # it waits, because the others may lack writes
        raise Refused
    s.hurry_guest()
    for slot, vm in s.world.vms.items():
        if vm.state != "stopped" and s.shown(slot)["node"] == node:
            vm.memory = UNKNOWN  # a VM that cannot continue without its drive in time fails over

    def uses_drive():
        vm = s.shown()
        if vm["phase"] != "running" or vm["node"] == node or node in checks.in_sync(vm["disks"][0]):
            yield "a VM does not leave a failed drive", f"{vm['phase']} on node {vm['node']}: {vm['reason']}"

    with s.rig.failing.below(drive := drive_of(s, node, system_disk_file(s, shown, node))):
        s.rig.script.append(f"# all I/O fails below {drive}")
        if s.vm.state != "running":
            (resume if s.vm.state == "paused" else start)(s)
        checks.wait_until_equal(uses_drive)
    s.rig.script.append("# the drive works again")
    s.settle(RETRY_SECONDS_MAX + SECONDS)


@operation
def stall_log(s):
    """A node's log stalls for longer than a lease. That is a problem, but its guests run on."""
    node = node_of_vm(s)
    if not s.rig.has_fault_points():
        raise Refused
    s.settle()

    def is_unnoticed():
        s.rig.ask("kv", "put", "stall", "1")
        problems = s.rig.ask("problem", "list").get("result", {}).get("problems", [])
        if ("node.drive_slow", node) not in [(p["kind"], p["node"]) for p in problems]:
            yield "a stalled log is not listed", problems

    with s.rig.failing.below(s.rig.cluster.node(node).data, ["stalled_log"]):
        s.rig.script.append(f"# the log of node {node} stalls")
        checks.wait_until_equal(is_unnoticed)
    s.settle()
    s.rig.wait_for_node(node, "ready")


@operation
def fail_slow_host(s):
    """A host dies while every sync of the others' logs outlasts the election timeout. Leaves the node down."""
    node = node_of_vm(s)
    with s.rig.failing.below(s.rig.directory, ["slow_log"]):
        s.rig.script.append("# all logs are slow during the failover")
        kill_host(s, node)


@operation
def lose_file(s, *flags):
    """The replica of a stopped VM is deleted or shortened, and then the VM starts."""
    shown, node = replicated_vm(s)
    if s.vm.state != "stopped" or s.has_partner():
        raise Refused
    file = system_disk_file(s, shown, node)
    if s.random.random() < 0.5:
        s.rig.script.append(f"rm -r {file.parent}")
        shutil.rmtree(file.parent.resolve())
    else:
        s.rig.script.append(f"truncate -s 1M {file}")
        os.truncate(file, 1 << 20)
    start(s, *flags)


@operation
def accept_needless_loss(s):
    """--accept-loss changes nothing while a complete replica is left."""
    lose_file(s, "--accept-loss")


def rot_after_verification(s):
    """Damages a block that never changes. Returns the nodes of the intact replicas."""
    shown, node = replicated_vm(s)
    verify_disk(s)
    file, offset = system_disk_file(s, shown, node), 2 * s.random.randrange(1, pattern.LEVELS) * pattern.CLUSTER
    s.rig.script.append(f"# damage byte {offset + pattern.SECTOR} of {file}")
    times = file.stat()
    with open(file, "r+b", buffering=0) as data:
        os.pwrite(data.fileno(), b"rot", offset + pattern.SECTOR)
        os.fsync(data.fileno())
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
    return checks.in_sync(shown["disks"][0]) - {node}


@operation
def rot_block(s):
    """Every verification follows the checksums, or the user's choice of an intact replica."""
    intact = rot_after_verification(s)
    s.hurry_guest()
    chooses = s.vm.state == "stopped" and s.random.random() < 0.5
    verify_disk(s, *(("--repair", "--from", str(min(intact))) if chooses else s.random.choice(((), ("--repair",)))))


def blocks_that_differ(a, b):
    return {at // pattern.CLUSTER for at in range(0, max(len(a), len(b)), pattern.CLUSTER)
            if a[at:at + pattern.CLUSTER] != b[at:at + pattern.CLUSTER]}


@operation
def undo_repair(s):
    """`disk undo` makes a new disk with what the repair has overwritten, and leaves the VM's disk alone."""
    if not s.vm or s.vm.state != "stopped":
        raise Refused
    intact = rot_after_verification(s)
    before_ms = time.time() * 1000 - 20  # a file's time comes from a coarse clock
    (node,) = checks.in_sync(s.shown()["disks"][0]) - intact
    damaged = system_disk_file(s, s.shown(), node).read_bytes()
    verify_disk(s, "--repair")
    s.settle()
    repaired = blocks_that_differ(damaged, system_disk_file(s, s.shown(), node).read_bytes())
    copy = ("undone", "--tenant", s.slot.tenant)

    def is_unsaved():
        sets = s.rig.read("disk", "show", *s.slot.words).get("saved")
        if not sets or sets[0]["time_ms"] < before_ms:
            yield "a repair saves nothing", sets

    def differs():
        disk = s.rig.read("disk", "show", *copy)
        if disk["copying"] or not checks.in_sync(disk):
            yield "`disk undo` does not end", disk
        for one in checks.in_sync(disk):
            found = checks.replica_path(s.rig, one, disk).read_bytes()
            # verify-and-undelete.md: "Blocks that are overwritten within ten minutes of each other form one set"
            earlier = s.rig.read("disk", "show", *s.slot.words)["saved"][0]["blocks"] - 1
            if len(blocks_that_differ(found, damaged)) > earlier or repaired & blocks_that_differ(found, damaged):
                yield "`disk undo` does not bring the blocks back", f"node {one}: {blocks_that_differ(found, damaged)}"

    checks.wait_until_equal(is_unsaved)
    s.rig.ok("disk", "undo", s.slot.name, *copy)
    checks.wait_until_equal(differs)
    s.rig.ok("disk", "delete", *copy)


def add_replica(s):
    s.act("vm set", "--replicas", "3")
    s.vm.replicas = 3


def keep_one_replica(s):
    s.act("vm set", "--replicas", "1", "--replica-lag", "0")
    s.vm.replicas = 1
    s.settle()


def restore_and_start(s):
    snapshot_restore(s)
    start(s)


@operation
def rot_before_copy(s):
    """The damage is unknown when the disk is copied, rolled back or loses replicas. The copy must be intact, and a
    repair must still find a good version.
    """
    def is_busy():
        vm = s.shown()
        states = [copy["state"] for copy in vm["disks"][0]["copies"]]
        if vm["move_to"] or vm["phase"] != s.vm.state or states != ["sync"] * s.vm.replicas:
            yield "a VM with a damaged replica does not settle", vm

    revive_all(s)
    if s.slot in s.world.snapshots and s.vm and s.vm.state == "stopped":
        copy = restore_and_start
    else:
        # verify-and-undelete.md: a reflinked snapshot is "checked only before a rollback or a restore"
        shares = s.vm and s.rig.has_reflinks and any(
            "ssd" in (disk["pool"], *(one.get("move", {}).get("from") for one in disk["copies"]))
            for disk in s.shown()["disks"] if not disk["name"])
        copy = s.random.choice((backup_create, backup_run, add_replica, keep_one_replica, migrate,
                                *(() if shares or s.slot in s.world.snapshots else (snapshot_create,))))
    rot_after_verification(s)
    with contextlib.suppress(Refused):
        copy(s)
    checks.wait_until_equal(is_busy)
    s.vm.passing = ()
    if s.vm.replicas > 1:
        verify_disk(s, "--repair")
