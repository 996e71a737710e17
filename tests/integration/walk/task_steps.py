"""The operations of the walk in which a task of several steps loses its client, and then meets a fault.

The task belongs to a user of its own, who can lose her role. Whatever happens, it must end, a VM that it has stopped
must run again, and a failure halfway must be a problem. See steps.py.
"""
import json
import signal
import time

from backup_steps import own_backup
from harness import run
from marker_guest import NO_MARKER
from rig import SECONDS, Mismatch
from snapshot_steps import roll_back, usable_snapshot
from step import Refused
from steps import lose_memory_on, node_of_vm, operation, revive_all

USER = "leaver"
HARMLESS = ("leader", "node", "repeat")


def start_task(s, env, *words):
    """Returns the id of the task, or None if the command has nothing to do. Raises Refused if it is refused."""
    s.rig.script.append(f"# as {USER}: blixard {' '.join(words)} --no-wait")
    answer = json.loads(run("ctl", "-o", "json", *words, "--no-wait", env=env, timeout=SECONDS)[1])
    if answer["op"] != "ok":
        raise Refused
    return answer["result"].get("task")


def inject(s, fault, task, start_again):
    shown = s.rig.read("task", "show", task)
    if fault == "leader":
        s.rig.restart_process(s.rig.cluster.leader().number, signal.SIGKILL)
    elif fault == "node":
        jobs = [one["node"] for one in s.rig.read("task", "list")["tasks"] if one["part_of"] == shown["id"]]
        if shown["kind"] != "removal":  # a removed node does not start again
            s.rig.restart_process(jobs[0] if jobs else node_of_vm_now(s), signal.SIGKILL)
    elif fault == "repeat" and shown["state"] == "running" and shown["kind"] == "power-off":
        start_again()
    elif fault == "cancel":
        s.rig.run("task", "cancel", task)
    elif fault == "revoke":
        s.rig.ok("access", "revoke", USER)


def node_of_vm_now(s):
    return (s.shown()["node"] if s.vm else 0) or min(s.rig.up())


def finished(s, task):
    deadline = time.monotonic() + 2 * SECONDS
    while time.monotonic() < deadline:
        shown = s.rig.ask("task", "show", task).get("result", {"state": "running"})
        if shown["state"] != "running":
            return shown
        time.sleep(0.1)
    raise Mismatch("a task does not end", json.dumps(shown))


def run_with_fault(s, *words, faults=(*HARMLESS, "cancel", "revoke")):
    """Returns the steps that were done, as their first words."""
    s.rig.ok("access", "grant", USER, "admin", "--tenant", "*")
    env = {"BLIXARD_TOKEN": s.rig.ok("token", "create", USER)["token"],
           "BLIXARD_CONNECT": ",".join(node.address for node in s.rig.cluster.running())}
    try:
        if not (task := start_task(s, env, *words)):
            return set()
        fault = s.random.choice(faults)
        time.sleep(s.random.random() / 2)
        inject(s, fault, str(task), lambda: start_task(s, env, *words))
        shown = finished(s, str(task))
        for other in s.rig.read("task", "list", "--kind", shown["kind"])["tasks"]:
            finished(s, str(other["id"]))
    finally:
        s.rig.ok("access", "delete", USER)
    if shown["state"] != {"cancel": "cancelled", "revoke": "failed"}.get(fault) and shown["state"] != "done":
        raise Mismatch(f"a task has not survived the fault `{fault}`", json.dumps(shown))
    done = {step["what"].split()[0] for step in shown["steps"] if step["state"] == "done"}
    if shown["state"] == "failed" and done:
        s.rig.ok("task", "cancel", str(task))  # is refused unless the task is a problem
    if any(vm["task"] for vm in s.rig.vms().values()):
        raise Mismatch("a finished task still locks a VM", json.dumps(shown))
    return done | {step["what"].split()[0] + "?" for step in shown["steps"] if step["state"] == "cancelled"}


def expect_restart(s, done):
    if done & {"stop", "stop?"}:
        s.enter("running", "starting", "stopping", boots=True)
    if s.shown()["desired"] != "running":
        raise Mismatch("a task has left a VM stopped", json.dumps(s.shown()))


def needs_running_vm(s):
    if not s.vm or s.vm.state != "running":
        raise Refused


@operation
def rollback_with_fault(s):
    snapshot = usable_snapshot(s)
    needs_running_vm(s)
    done = run_with_fault(s, "snapshot", "restore", *s.slot.snapshot_words, "--cold", "--restart")
    if "roll" in done:
        roll_back(s, snapshot)
    for name in s.vm.disks.keys() - snapshot.disks.keys():
        s.vm.disks[name].is_in_rounds = False
    expect_restart(s, done)


@operation
def replacement_with_fault(s):
    backup = own_backup(s)
    needs_running_vm(s)
    done = run_with_fault(s, "backup", "restore", "--vm", *s.slot.words, "--replace", "--restart")
    if "restore" in done:
        roll_back(s, backup)
    expect_restart(s, done)
    for old in s.rig.read("snapshot", "list")["snapshots"]:
        if "@before-restore-" in old["name"]:
            s.rig.ok("snapshot", "delete", old["name"])


@operation
def rebalance_with_fault(s):
    revive_all(s)
    run_with_fault(s, "cluster", "rebalance", "--apply", faults=("repeat", "cancel", "revoke"))


@operation
def power_off_with_fault(s):
    """A restart of a node counts as a power cycle of its host, so that is left to the simulation."""
    revive_all(s)
    before = {key: vm["pid"] for key, vm in s.rig.vms().items()}
    run_with_fault(s, "cluster", "power-off", faults=("repeat", "cancel", "revoke"))
    stopped = {key for key, vm in s.rig.vms().items() if before[key] and vm["desired"] == "stopped"}
    s.rig.ok("cluster", "power-off", "--cancel")
    for slot, vm in s.world.vms.items():
        if (slot.tenant, slot.name) in stopped:
            vm.memory, vm.passing = NO_MARKER, ("starting",)


@operation
def cancelled_removal(s):
    """The only replica of a stopped VM keeps the node in the cluster, whichever step the cancellation meets."""
    node = node_of_vm(s)
    lose_memory_on(s, node)
    s.rig.ok("vm", "create", "anchor", "--image", "guest", "--memory", "32M", "--replicas", "1", "--node", str(node),
             "--wait")
    s.rig.ok("vm", "stop", "anchor", "--force", "--wait")
    task = str(s.rig.ok("cluster", "remove", str(node), "--no-wait")["task"])
    time.sleep(s.random.random())
    s.rig.ok("task", "cancel", task)
    if finished(s, task)["state"] == "failed":  # and was dismissed
        s.rig.ok("node", "undrain", str(node))
    s.rig.ok("vm", "delete", "anchor", "--now", "--force", "--wait")
    s.rig.wait_for_node(node, "ready")
