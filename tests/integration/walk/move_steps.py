"""The operations that move a disk of a running VM to the other pool, with and without the loss of a host."""
import time

import checks
from expected import UNKNOWN
from rig import SECONDS, Mismatch
from step import Refused
from steps import POOLS, operation


def begin_move(s):
    """Returns the command, and the VM before it."""
    s.settle()
    if not s.is_guest_running():
        raise Refused
    s.hurry_guest()
    s.settle()  # lagging replicas get what the model has
    before = s.shown()
    disk = s.random.choice(before["disks"])
    (pool,) = set(POOLS) - {disk["copies"][0].get("move", {}).get("from", disk["pool"])}
    command = ("disk", "move", disk["name"] or s.slot.name, "--pool", pool, "--live", *s.slot.of_tenant)
    if s.vm.replicas == 3:
        command += ("--in-place",)
    has_bad_path = any(problem["kind"] in ("cluster.path_bad", "node.link_bad")
                       for problem in s.rig.read("problem", "list")["problems"])
    # storage.md: "It needs a spare node ... with a working path", and "The VM must be able to migrate live"
    s.attempt(*command, may=[(s.has_partner() or has_bad_path) and "needs a spare node",
                             (s.vm.replicas == 1 or before["next_start"]) and "cannot migrate live"])
    return command, before


def finish_move(s, command):
    def unfinished():
        disk = s.rig.read("disk", "show", command[2], *s.slot.of_tenant)
        if disk["live_move"] or any("move" in copy for copy in disk["copies"]):
            yield "a live move does not end", disk

    checks.wait_until_equal(unfinished, 3 * SECONDS)


@operation
def disk_move_live(s):
    finish_move(s, begin_move(s)[0])


def stage_of(vm, before):
    """Counts the steps that have begun: a copy, its end, the migration, its end, and the second copy.

    In place, they are the removal of each of two replicas, the migration, its end, and the last removal.
    """
    old = checks.in_sync(before["disks"][0])
    copies = vm["disks"][0]["copies"]
    if not any(disk["live_move"] for disk in vm["disks"]):
        return 6
    if len(old) == 3:
        removed = 3 - min(sum("move" in copy for copy in disk["copies"]) for disk in vm["disks"] if disk["live_move"])
        return 2 + removed if vm["node"] != before["node"] else removed + bool(vm["move_to"])
    if vm["node"] != before["node"]:
        return 5 if len(copies) > len(old) > 1 else 4
    if checks.in_sync(vm["disks"][0]) - old:
        return 3 if vm["move_to"] else 2
    return int(len(copies) > len(old))


def losses(replicas):
    """Returns the stages, and the hosts whose loss the VM must survive there."""
    if replicas == 1:
        return [(stage, "target") for stage in (1, 3, 4)]
    return [(stage, role) for stage in range(1, 6) for role in ("target", "source", "other")]


def lose_host_during_move(s, stage, role):
    command, before = begin_move(s)
    old = checks.in_sync(before["disks"][0])
    deadline = time.monotonic() + 3 * SECONDS
    while stage_of(seen := s.shown(), before) < stage:
        if time.monotonic() > deadline:
            raise Mismatch("a live move does not end", seen["disks"])
        time.sleep(0.005)
    new = {copy["node"] for copy in seen["disks"][0]["copies"]} - old
    other = old - {before["node"]}
    if len(old) == 3:  # the target is the host whose replica is being rebuilt, or was the first
        new = old - checks.in_sync(seen["disks"][0]) - {before["node"]} or {min(other)}
        other -= new
    node = min({"target": new, "source": {before["node"]}, "other": other}[role] or old)
    s.rig.script.append(f"# the move is at stage {stage_of(seen, before)}")
    s.rig.cluster.node(node).end()
    s.rig.reconnect()
    last = s.rig.vms()
    s.rig.kill_host(node)
    for slot, vm in s.world.vms.items():
        if vm.state in ("running", "paused") and last[slot.tenant, slot.name]["node"] in (node, 0):
            vm.memory = UNKNOWN
    checks.note_flushed(s.rig, s.world,
                        {key: vm for key, vm in last.items() if vm["node"] == node and not vm["copy_lag_seconds"]})
    now = s.shown()
    if checks.is_stranded(s.rig, now) and (s.vm.replicas > 1 or any(disk["live_move"] for disk in now["disks"])):
        raise Mismatch("a live move has lost the redundancy", now["disks"])
    s.settle()
    if s.is_guest_running():
        s.write_marker()
    s.rig.revive(node)
    finish_move(s, command)
    s.settle()


@operation
def fail_live_move(s):
    lose_host_during_move(s, *s.random.choice(losses(s.vm.replicas if s.vm else 1)))
