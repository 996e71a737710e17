"""The operations of the walk in which a task with several steps meets a fault. See task_faults.py and steps.py."""
import checks
from backup_steps import backup_run, own_backup
from expected import UNKNOWN
from marker_guest import NO_MARKER
from rig import Mismatch
from snapshot_steps import check_and_delete, roll_back, usable_snapshot
from step import Refused
from steps import delete_now, has_only_copies_on, lose_memory_on, node_of_vm, operation, revive_all
from task_faults import FAULTS, TaskRun


def run_with_fault(s, kind, *words, node=None):
    """Returns the TaskRun once all members are ready again. `node` is the one that the task is about."""
    name = s.random.choice(sorted(FAULTS))
    s.rig.script.append(f"blixard {' '.join(words)}  # killed, and then meets the fault `{name}`")
    task = TaskRun(s.rig.cluster, kind, words, node or (s.vm and s.shown()["node"]) or min(s.rig.up()))
    task.meet(FAULTS[name], s.random)
    s.rig.script.append(f"# {task.refusal or task.end}")
    if task.refusal:
        raise Mismatch(f"`{' '.join(words[:2])}` failed", task.refusal)
    if "remove" in task.steps_in("done"):
        s.rig.forget(node)
    s.rig.reconnect()
    for member in s.rig.members():
        s.rig.wait_for_node(member.number, "ready", "cordoned", "draining")
    if task.has_killed_node:
        s.world.excused.add("vm.interrupted")
    if task.has_lost_host or (task.has_met_fault and name == "host"):
        for member in s.rig.members():  # a VM may have been on its way to or from the lost host
            lose_memory_on(s, member.number)
    return task


def prepare(s):
    revive_all(s)
    checks.wait_until_equal(lambda: checks.of_world(s.rig, s.world))  # lagging replicas get what the model has


def needs_running_vm(s):
    prepare(s)
    if not s.vm or s.vm.state != "running":
        raise Refused


def expect_restart(s, task):
    if "stop" in task.steps_in("done", "cancelled"):
        s.enter("running", "starting", "stopping", boots=True)
    if s.shown()["desired"] != "running":
        raise Mismatch("a task has left a VM stopped", s.shown())


@operation
def rollback_with_fault(s):
    snapshot = usable_snapshot(s)
    needs_running_vm(s)
    task = run_with_fault(s, "rollback", "snapshot", "restore", *s.slot.snapshot_words, "--cold", "--restart")
    if "roll" in task.steps_in("done"):
        roll_back(s, snapshot)
    for name in s.vm.disks.keys() - snapshot.disks.keys():
        s.vm.disks[name].is_in_rounds = False
    expect_restart(s, task)


@operation
def replacement_with_fault(s):
    backup = own_backup(s)
    needs_running_vm(s)
    if any(name not in backup.disks or backup.disks[name][1].megabytes > disk.megabytes
           for name, disk in s.vm.disks.items()):
        raise Refused  # backup_replace checks these refusals
    task = run_with_fault(s, "replace", "backup", "restore", "--vm", *s.slot.words, "--replace", "--restart")
    if "restore" in task.steps_in("done"):
        roll_back(s, backup)
    expect_restart(s, task)
    for old in s.rig.read("snapshot", "list")["snapshots"]:
        if "@before-restore-" in old["name"]:
            s.rig.ok("snapshot", "delete", old["name"])


@operation
def site_restore_with_fault(s):
    """Loses the VM and its disks. If the task has not brought them back, the same command must."""
    needs_running_vm(s)
    label, attached = f"site={s.random.getrandbits(32)}", list(s.vm.attached)
    s.rig.ok("vm", "set", *s.slot.words, "--label", label)
    backup_run(s)
    delete_now(s)
    prepare(s)
    for name in attached:
        s.rig.ok("disk", "delete", name, *s.slot.of_tenant)
        del s.world.detached[name]
    words = ("backup", "restore", "--label", label, "--tenant", s.slot.tenant)
    if run_with_fault(s, "site-restore", *words).end["state"] != "done":
        s.rig.ok(*words)
    check_and_delete(s, s.world.backups[s.slot], s.slot)


@operation
def rebalance_with_fault(s):
    """A large VM that is pinned to this VM's node makes the others leave."""
    needs_running_vm(s)
    node = s.shown()["node"]
    s.rig.ok("vm", "create", "ballast", "--image", "guest", "--memory", "2G", "--replicas", "1", "--node", str(node),
             "--wait")
    run_with_fault(s, "rebalance", "cluster", "rebalance", "--apply")
    s.rig.ok("vm", "delete", "ballast", "--now", "--force", "--wait")


@operation
def removal_with_fault(s):
    """A fourth node joins first. If the task has not removed the node, the same command must."""
    node = node_of_vm(s)
    if has_only_copies_on(s, node):
        raise Refused
    prepare(s)
    s.rig.join()
    lose_memory_on(s, node)  # a drain falls back to a cold migration
    words = ("cluster", "remove", str(node))
    task = run_with_fault(s, "removal", *words, node=node)
    if node not in s.rig.removed:
        if task.end["state"] == "cancelled":
            s.rig.wait_for_node(node, "ready")
        s.rig.ok(*words)
        s.rig.forget(node)


@operation
def power_off_with_fault(s):
    """One restarted node is no power cycle, so no VM starts before `--cancel`."""
    prepare(s)
    before = {key for key, vm in s.rig.vms().items() if vm["pid"]}
    task = run_with_fault(s, "power-off", "cluster", "power-off")
    after = s.rig.vms()
    if task.end["state"] == "done" and any(vm["pid"] for vm in after.values()):
        raise Mismatch("`cluster power-off` has not stopped all guests", after)
    s.rig.ok("cluster", "power-off", "--cancel")
    for slot, vm in s.world.vms.items():
        if (key := (slot.tenant, slot.name)) in before and after[key]["desired"] == "stopped":
            vm.memory, vm.passing = UNKNOWN if after[key]["pid"] else NO_MARKER, ("starting", "stopping")
