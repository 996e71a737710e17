"""The operations of the walk that concern the whole cluster. See steps.py."""
import contextlib

import checks
from harness import eventually
from marker_guest import NO_MARKER
from rig import Mismatch
from step import Refused
from steps import operation


@operation
def power_off_and_cancel(s):
    """The VMs that ran or were paused boot again, and the others stay as they are."""
    s.settle()
    up = [vm for vm in s.world.vms.values() if vm.state in ("running", "paused")]
    stopped = s.rig.ok("cluster", "power-off")["stopped"]
    if stopped != len(up) or any(vm["pid"] for vm in s.rig.vms().values()):
        raise Mismatch("`cluster power-off` has not stopped all guests", f"{stopped} of {len(up)}")
    s.rig.ok("cluster", "power-off", "--cancel")
    for vm in up:
        vm.memory, vm.passing = NO_MARKER, ("starting",)


@operation
def step_clocks(s):
    """One clock jumps beyond the time of the trash, or all jump by less than it takes for a policy to be due."""
    s.settle()
    members = [node.number for node in s.rig.members()]
    wrong, hours = (members, 5) if s.random.random() < 0.3 else ([s.random.choice(members)], 25)

    def steps():
        return len(s.rig.read("event", "list", "--kind", "cluster.clock")["events"])

    def reported():
        return [p["key"] for p in s.rig.read("problem", "list")["problems"] if p["kind"] == "node.clock_wrong"]

    def deadlines():
        deleted = s.rig.read("trash", "list")["vms"]
        return {vm["id"]: vm["kept_until_ms"] / 3_600_000 for vm in deleted if vm["kept_until_ms"]}

    before = deadlines()
    s.rig.script.append(f"# the clocks of nodes {wrong} are {hours} hours ahead for a while")
    for ahead in (hours, 0):
        known_steps = steps()
        for number in wrong:
            s.rig.clocks[number].set_ahead(ahead)
        if wrong == members:
            eventually("the cluster follows its clocks", lambda known=known_steps: steps() > known)
        else:
            keys = [f"node/{wrong[0]}/clock"] if ahead else []
            eventually("exactly the wrong clock is reported", lambda expected=keys: reported() == expected)
        moved = {key: round(hour - before[key]) for key, hour in deadlines().items()}
        if moved != dict.fromkeys(before, ahead if wrong == members else 0):
            raise Mismatch("a step of the clocks has changed the time that the trash has left", str(moved))


@operation
def silence_and_report(s):
    s.rig.ok("problem", "silence", "node.down", "--for", "1m")
    s.rig.ok("problem", "unsilence", "node.down")
    if "## event list" not in s.rig.read("cluster", "report")["text"]:
        raise Mismatch("the report lacks the events", "")


@operation
def pool_remove(s):
    """A pool that has a disk is not removed, and an empty one comes back."""
    s.settle()
    is_used = any(disk["pool"] == "ssd" and disk["copies"] for disk in s.rig.read("disk", "list")["disks"])
    with contextlib.suppress(Refused):
        # troubleshooting.md: "you cannot remove or replace a pool that is available and still holds disks"
        s.attempt("pool", "remove", "ssd", must=[is_used and "pool 'ssd'"], may=["pool 'ssd'"])
        s.rig.add_pool()


@operation
def restore_all(s):
    """With its VM in place, a backup is not restored over it."""
    if not s.world.backups or not s.world.backups.keys() <= s.world.vms.keys():
        raise Refused
    s.settle()
    before = {key: vm["id"] for key, vm in s.rig.vms().items()}
    s.rig.run("backup", "restore", "--all", "--tenant", s.slot.tenant)
    if (after := {key: vm["id"] for key, vm in s.rig.vms().items()}) != before:
        raise Mismatch("`backup restore --all` has changed existing VMs", f"{before} became {after}")
    for disk in checks.detached_disks(s.rig):
        if disk["name"] not in s.world.detached:  # it was deleted after its backup
            s.rig.ok("disk", "delete", disk["name"], "--tenant", disk["tenant"])
