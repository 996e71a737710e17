"""The operations of the walk. Each runs its commands, checks the answers against the model, and updates the model.

An operation must work in every situation: if the VM, disk or snapshot does not exist, it expects that error. So any
subsequence of a walk is a valid walk, which shrinking relies on. It raises Refused if it was rightly refused.
"""
import contextlib
import hashlib
import os
import signal
import time

import checks
import marker_guest
from expected import UNKNOWN, Disk, Vm
from rig import Mismatch
from step import Refused

OPERATIONS = {}
POOLS = ("default", "ssd")
# These also run while a node is down, unless the VM depends on that node. Before any other, the node is started again.
WITH_A_NODE_DOWN = {"create", "create_stopped", "delete", "delete_now", "undelete", "purge", "start", "stop",
                    "power_off", "restart", "pause", "resume", "suspend", "set_label", "set_size", "set_replicas",
                    "disk_grow", "system_disk_grow", "disk_move", "disk_delete", "snapshot_create", "snapshot_restore",
                    "snapshot_delete", "backup_create", "backup_run"}


def operation(function):
    assert function.__name__ not in OPERATIONS, f"two operations are called {function.__name__}"
    OPERATIONS[function.__name__] = function
    return function


# ---------------------------------------------------------------- creating and deleting VMs

def create_vm(s, state, *flags):
    vm = Vm(state, Disk(is_system_disk=True), s.random.choice((1, 2, 2, 3)), s.random.choice(("", "pair")))
    flags += ("--anti-affinity", vm.group) if vm.group else ()
    flags += ("--replica-lag", "1") if vm.replicas > 1 and s.random.random() < 0.3 else ()
    flags += ("--track-changes",) if vm.replicas == 1 and s.random.random() < 0.6 else ()
    flags += ("--pool", s.random.choice(POOLS), "--nic-name", "ens192")
    s.attempt("vm", "create", *s.slot.words, "--image", "guest", "--memory", "32M", "--stop-timeout", "1",
              "--replicas", str(vm.replicas), *flags, must=[s.vm and "exists"])
    s.world.vms[s.slot] = vm


@operation
def create(s):
    create_vm(s, "running")
    s.vm.passing = ("starting",)


@operation
def create_stopped(s):
    create_vm(s, "new", "--stopped")


def delete_vm(s, *flags):
    flags += s.random.choice(((), ("--force",)))
    # create-vms.md: "If its guest would have been shut down first, the deletion is therefore refused"
    loses_writes = s.vm and s.vm.state == "suspended" and "--force" not in flags and (
        s.vm.attached or "--keep-disk" in flags)
    s.act("vm delete", *flags, must=[loses_writes and "in its saved memory"])
    return forget_vm(s, s.slot)


def forget_vm(s, slot):
    vm = s.world.vms.pop(slot)
    s.world.trash.pop(slot, None)
    for name, disk in vm.attached.items():
        disk.replicas, disk.is_in_rounds = 0, False
        s.world.detached[name] = disk
    return vm


@operation
def delete(s):
    s.world.trash[s.slot] = delete_vm(s, *s.random.choice(((), ("--trash-only",))))


@operation
def delete_now(s):
    delete_vm(s, "--now")


@operation
def delete_keeping_disk(s):
    """The kept disk has the VM's name, so it is deleted before that name is used again."""
    s.world.detached[s.slot.name] = delete_vm(s, "--keep-disk").system
    s.world.detached[s.slot.name].replicas = 0
    s.settle()
    s.rig.ok("disk", "delete", *s.slot.words)
    del s.world.detached[s.slot.name]


def not_in_trash(s):
    return s.slot not in s.world.trash and "in the trash"


def undelete_to(s, slot, *flags):
    vm = s.world.trash.get(s.slot)
    lacks_disk = vm and any(s.world.detached.get(name) is not disk for name, disk in vm.attached.items())
    # verify-and-undelete.md: an attached disk "belongs to another VM, or is now on other nodes", "no node ... is up"
    s.attempt("vm", "undelete", *s.slot.words, *flags,
              must=[not_in_trash(s), vm and slot in s.world.vms and "another VM is called", lacks_disk and "had disk",
                    vm and vm.network == "lab" and not s.world.has_network and "network"],
              may=[vm and vm.attached and "had disk", s.rig.down() and "which is not up"])
    s.world.vms[slot] = s.world.trash.pop(s.slot)
    for name in vm.attached:
        del s.world.detached[name]
    vm.state, vm.memory, vm.passing = "stopped", marker_guest.NO_MARKER, ()
    if not any(disk["copies"] for disk in s.shown(slot)["disks"]):
        vm.state = "new"


@operation
def undelete(s):
    undelete_to(s, s.slot)


@operation
def purge(s):
    s.attempt("trash", "delete", *s.slot.words, "--yes", must=[not_in_trash(s)])
    del s.world.trash[s.slot]


# ---------------------------------------------------------------- starting and stopping

@operation
def start(s, *flags):
    s.act("vm start", *flags, may=[s.no_node()])
    s.enter("running", "starting", "suspending", "stalled", boots=s.vm.state in ("new", "stopped"))


@operation
def start_discarding_memory(s):
    s.act("vm start", "--discard-memory", may=[s.no_node()])
    if s.vm.state == "running" and "suspending" in s.vm.passing:
        s.vm.memory = UNKNOWN
    s.enter("running", "starting", boots=s.vm.state != "running")


@operation
def stop(s):
    s.act("vm stop")
    s.enter("new" if s.vm.state == "new" else "stopped", "stopping")


@operation
def power_off(s):
    s.act("vm stop", "--force", row="vm stop --force")
    s.enter("new" if s.vm.state == "new" else "stopped", "stopping")


@operation
def restart(s):
    s.act("vm restart")
    s.enter("running", "starting", boots=True)


@operation
def pause(s):
    s.act("vm pause")
    s.enter("paused")


@operation
def resume(s):
    s.act("vm resume")
    s.enter("running", "suspending", "stalled")


@operation
def suspend(s):
    # troubleshooting.md: "until an attachment or detachment ends, ... its VM cannot be suspended"
    s.act("vm suspend", may=[s.vm and s.vm.passing and "being attached or detached"])
    s.enter("suspended", "suspending")


def expect_phase(s, phase):
    if (found := s.shown()["phase"]) != phase:
        raise Mismatch("--wait has returned early", f"{s.slot.key} is {found} instead of {phase}")


@operation
def start_and_wait(s):
    s.settle()
    s.act("vm start", "--wait", may=[s.no_node()])
    expect_phase(s, "running")
    s.enter("running", boots=s.vm.state in ("new", "stopped"))


@operation
def stop_and_wait(s):
    s.act("vm stop", "--wait")
    expect_phase(s, "stopped")
    s.enter("new" if s.vm.state == "new" else "stopped")


@operation
def suspend_without_waiting(s):
    # troubleshooting.md: "until an attachment or detachment ends, ... its VM cannot be suspended"
    s.act("vm suspend", "--no-wait", may=[s.vm and s.vm.passing and "being attached or detached"])
    s.enter("suspended", "suspending")


def migrate_vm(s, *flags):
    """Starts a migration. Returns true if it may stop the guest."""
    stays = s.vm and s.vm.state == "stopped"
    if "--cold" in flags and s.vm and s.vm.passing:
        s.settle()
    lacks_file = stays and not all(disk["format"] for disk in s.shown()["disks"])
    s.hurry_guest()
    # replication.md: if a disk has yet to be created or rolled back, "nothing is copied, migrated or verified"
    answer = s.act("vm migrate", "--no-wait", *flags,
                   may=[s.has_partner() and "no other node can", stays and "is not on a node",
                        lacks_file and "no in-sync replica", lacks_file and "only on node"])
    if stays:
        s.vm.passing = (*s.vm.passing, "migrating")  # vm-states.md: "the VM is also in another state"
        return False
    may_be_cold = bool("--cold" in flags or s.vm.passing or s.vm.replicas == 1 or answer["next_start"])
    if may_be_cold:
        s.vm.memory = marker_guest.NO_MARKER if "--cold" in flags else UNKNOWN
    s.vm.passing = (*s.vm.passing, "migrating", "starting")
    return may_be_cold


@operation
def migrate(s):
    migrate_vm(s)


@operation
def migrate_cold(s):
    migrate_vm(s, "--cold")


@operation
def migrate_and_abort(s):
    # problems.md: an outage is a stop "that nobody requested". Without the migration, its stop counts as one.
    if migrate_vm(s):
        s.world.excused.add("vm.interrupted")
    s.attempt("vm", "migrate", *s.slot.words, "--abort", may=["not migrating", "can no longer"])


# ---------------------------------------------------------------- settings

@operation
def set_label(s):
    s.act("vm set", "--label", f"n={s.random.randrange(100)}")


@operation
def set_selected(s):
    """`vm set --select` changes the tenant's VMs that have the label, and no others."""
    s.settle()
    set_label(s)
    mark = str(s.random.getrandbits(32))
    s.attempt("vm", "set", "--select", "n", "--label", f"mark={mark}", *s.slot.of_tenant)
    for (tenant, name), vm in s.rig.vms().items():
        if (vm["labels"].get("mark") == mark) != (tenant == s.slot.tenant and "n" in vm["labels"]):
            raise Mismatch("`vm set --select` has chosen wrongly", f"{tenant}/{name} has {vm['labels']}")


@operation
def set_size(s):
    s.act("vm set", "--memory", s.random.choice(("32M", "48M")), "--vcpus", s.random.choice("12"))


@operation
def set_replicas(s):
    replicas = s.random.choice((1, 2, 3))
    lag = s.random.choice("01") if replicas > 1 else "0"
    s.act("vm set", "--replicas", str(replicas), "--replica-lag", lag,
          s.random.choice(("--track-changes", "--no-track-changes")))
    s.vm.replicas = replicas


@operation
def set_group(s):
    group = "" if s.vm and s.vm.group else "pair"
    s.act("vm set", *(("--anti-affinity", group) if group else ("--no-anti-affinity",)), may=[group and "may not stay"])
    s.vm.group = group


@operation
def pin_and_unpin(s):
    if s.vm:
        s.settle()
    node = s.shown()["node"] if s.vm else 0
    s.act("vm set", "--node", str(node or "any"))
    s.settle()
    s.act("vm set", "--node", "any")


@operation
def set_cd(s):
    has_drive = s.vm and (shown := s.shown())["devices"]["cdroms"]
    if s.vm and "cdroms" in (shown["next_start"] or {}):
        has_drive = shown["next_start"]["cdroms"]
    s.act("vm set", *(("--no-cdrom",) if has_drive else ("--cdrom", "none")), row="vm set --cdrom")


@operation
def set_firmware(s):
    s.act("vm set", "--firmware", "uefi", "--memory", "128M", row="vm set --firmware")
    s.act("vm set", "--firmware", "bios", "--memory", "32M", row="vm set --firmware")  # the guest needs a BIOS


@operation
def set_network(s):
    network = "default" if s.vm and s.vm.network != "default" else "lab"
    s.act("vm set", "--network", network, must=[network == "lab" and not s.world.has_network and "network 'lab'"])
    s.vm.network = network


@operation
def set_lan_address(s):
    """A deleted VM or a backup may return with an address that another VM has taken meanwhile."""
    s.act("vm set", "--network", "lan", "--ip", f"192.0.2.{s.random.randint(100, 102)}", may=["has 192.0.2."])
    s.vm.network = "lan"


# ---------------------------------------------------------------- disks

def a_disk(s, *preferred):
    """Returns one of the slot's disk names, from `preferred` if possible."""
    return s.random.choice([name for name in s.slot.disks if name in preferred] or s.slot.disks)


def disk_named(s, name):
    user = s.world.user_of(name)
    return s.world.vms[user].attached[name] if user else s.world.detached.get(name)


@operation
def disk_create(s):
    name = a_disk(s, *(name for name in s.slot.disks if not disk_named(s, name)))
    s.attempt("disk", "create", name, "--size", "2M", "--pool", s.random.choice(POOLS), *s.slot.of_tenant,
              must=[disk_named(s, name) and "there is a disk"])
    s.world.detached[name] = Disk()


@operation
def disk_attach(s):
    name = a_disk(s, *s.world.detached)
    is_stopped = s.vm and s.vm.state in ("new", "stopped")
    # troubleshooting.md: "only if one node has in-sync replicas of that disk and of all the VM's disks"
    s.attempt("disk", "attach", name, *s.slot.words, row="disk attach",
              must=[not disk_named(s, name) and "there is no disk", s.world.user_of(name) and "has disk"],
              may=[is_stopped and "has its disks on"])
    s.vm.attached[name] = s.world.detached.pop(name)
    if s.vm.state == "new" and any(disk["copies"] for disk in s.shown()["disks"]):
        s.vm.state = "stopped"


@operation
def create_with_disk(s):
    """The guest writes only to disks that it had at boot, which few VMs would have otherwise."""
    create_stopped(s)
    for change in (disk_create, disk_attach) * s.random.choice((1, 2)):
        with contextlib.suppress(Refused):
            change(s)
        s.settle()
    with contextlib.suppress(Refused):
        start(s)


@operation
def disk_detach(s):
    name = a_disk(s, *(s.vm.attached if s.vm else ()))
    user = s.world.user_of(name)
    s.attempt("disk", "detach", name, *s.slot.of_tenant, row=user and "disk detach", slot=user,
              must=[not disk_named(s, name) and "there is no disk"])
    if not user:
        return
    vm = s.world.vms[user]
    if vm.state == "paused":  # the guest must run to release the disk
        s.rig.ok("vm", "resume", *user.words)
        vm.state = "running"
    disk = s.world.detached[name] = vm.attached.pop(name)
    disk.replicas, disk.is_in_rounds = 0, False


def grow(s, name, disk, user):
    size = f"{disk.megabytes + 1 if disk else 2}M"
    s.attempt("disk", "set", name, "--size", size, *s.slot.of_tenant, row=user and "disk set --size", slot=user,
              must=[not disk and "there is no disk"])
    disk.megabytes += 1


@operation
def disk_grow(s):
    name = a_disk(s, *(s.vm.attached if s.vm else ()))
    grow(s, name, disk_named(s, name), s.world.user_of(name))


@operation
def disk_move(s):
    name = s.random.choice((s.slot.name, a_disk(s, *(s.vm.attached if s.vm else ()))))
    is_system_disk = name == s.slot.name
    user = s.vm and s.slot if is_system_disk else s.world.user_of(name)
    # troubleshooting.md: "until an attachment or detachment ends, the disk cannot move"
    s.attempt("disk", "move", name, "--pool", s.random.choice(POOLS), *s.slot.of_tenant, row=user and "disk move",
              slot=user, must=[not (s.vm if is_system_disk else disk_named(s, name)) and "there is no disk"],
              may=["is being attached"])


@operation
def system_disk_grow(s):
    s.act("vm set", "--disk", f"{s.vm.system.megabytes + 1 if s.vm else 2}M", row="vm set --disk")
    s.vm.system.megabytes += 1


@operation
def disk_delete(s):
    name = a_disk(s, *s.world.detached)
    s.attempt("disk", "delete", name, *s.slot.of_tenant,
              must=[not disk_named(s, name) and "there is no disk", s.world.user_of(name) and "has disk"])
    del s.world.detached[name]


def verify_disk(s, *flags):
    if s.vm and (s.vm.passing or s.rig.down()):
        revive_all(s)
    has_one = s.vm and len(s.shown()["disks"][0]["copies"]) < (1 if s.shown()["track_changes"] else 2)
    disk = s.attempt("disk", "verify", *s.slot.words, *flags, row=s.vm and " ".join(("disk verify", *flags[:1])),
                     must=[not s.vm and "there is no disk", has_one and "nothing to compare"],
                     may=[s.vm and checks.must_start_to_replicate(s.shown()) and "before its next start"])

    def differences():
        shown = s.rig.read("disk", "show", *s.slot.words)
        if shown["verifying"] or shown["verified"] == disk["verified"] or not shown["verified"]["ok"]:
            yield "a verification does not succeed", shown

    checks.wait_until_equal(differences)


@operation
def disk_verify(s):
    verify_disk(s)


@operation
def disk_repair(s):
    verify_disk(s, "--repair")


# ---------------------------------------------------------------- networks

@operation
def network_create(s):
    s.attempt("network", "create", "lab", "--subnet", "10.88.0.0/24", "--tenant", "*",
              must=[s.world.has_network and "exists"])
    s.world.has_network = True


@operation
def network_delete(s):
    def is_on_lab(vm):
        return any(nic["network"] == "lab" for nic in vm["nics"] + (vm["next_start"] or {}).get("nics", []))

    s.attempt("network", "delete", "lab",
              must=[not s.world.has_network and "there is no network", s.world.has_rule and "rule",
                    any(map(is_on_lab, s.rig.vms().values())) and "in use"])
    s.world.has_network = False


@operation
def network_set(s):
    s.attempt("network", "set", "lab", "--nat", s.random.choice(("on", "off")),
              must=[not s.world.has_network and "there is no network"])


@operation
def rule_create_or_delete(s):
    if s.world.has_rule:
        s.attempt("rule", "delete", "ssh")
    else:
        s.attempt("rule", "create", "ssh", "--network", "lab", "--port", "22",
                  must=[not s.world.has_network and "network 'lab'"])
    s.world.has_rule = not s.world.has_rule


# ---------------------------------------------------------------- nodes

def revive_all(s):
    for number in s.rig.down():
        s.rig.revive(number)
    s.settle()


def needs_down_node(s):
    return s.vm and (checks.is_stranded(s.rig, shown := s.shown()) or shown["phase"] == "pending")


def node_of_vm(s):
    """Returns the VM's node, or sometimes another one, after all nodes are up."""
    revive_all(s)
    node = s.shown()["node"] if s.vm and s.random.random() < 0.7 else 0
    return node or s.random.choice(sorted(s.rig.up()))


def lose_memory_on(s, node, memory=UNKNOWN):
    for slot, vm in s.world.vms.items():
        if vm.state in ("running", "paused") and s.shown(slot)["node"] == node:
            vm.memory = memory


@operation
def drain(s):
    node = node_of_vm(s)
    lose_memory_on(s, node)  # a drain falls back to a cold migration
    s.rig.ok("node", "drain", str(node), "--leave")

    def vms_left():
        for vm in s.rig.vms().values():
            can_leave = vm["desired"] in ("running", "paused") and not vm["placement"]["anti_affinity"]
            if vm["move_to"] or (vm["node"] == node and can_leave):
                yield "a drain does not end", f"{vm['name']} is {vm['phase']} on node {vm['node']}: {vm['move']}"

    checks.wait_until_equal(vms_left)
    s.rig.ok("node", "undrain", str(node), *s.random.choice(((), ("--back",))))


@operation
def drain_keeping_replicas(s):
    """Does what the plan says, and neither adds nor removes a replica."""
    def replicas():
        """`disk list` would also show the files of a deleted VM, until its nodes remove them."""
        disks = [disk for vm in s.rig.vms().values() for disk in vm["disks"]] + checks.detached_disks(s.rig)
        return {disk["id"]: sorted(copy["node"] for copy in disk["copies"]) for disk in disks if disk["copies"]}

    s.settle()
    node, before = node_of_vm(s), replicas()
    lose_memory_on(s, node)
    plan = s.rig.read("cluster", "plan", "--drain", str(node), "--keep-replicas")["vms"]
    leaving = {(vm["tenant"], vm["name"]) for vm in plan if vm["fate"] == "moves"}
    s.rig.ok("node", "drain", str(node), "--keep-replicas", "--leave")

    def vms_left():
        for vm in s.rig.vms().values():
            if vm["move_to"] or (vm["node"] == node and (vm["tenant"], vm["name"]) in leaving):
                yield "a drain does not end", f"{vm['name']} is {vm['phase']} on node {vm['node']}: {vm['move']}"

    checks.wait_until_equal(vms_left)
    after = replicas()
    s.rig.ok("node", "undrain", str(node), "--back")
    if after != before:
        raise Mismatch("a drain has moved replicas", f"from {before} to {after}")


@operation
def rebalance(s):
    s.settle()
    s.rig.ok("cluster", "rebalance", "--apply")


@operation
def restart_on_cordoned_node(s):
    """A cordon keeps new VMs away, but leaves the node's VMs and replicas alone."""
    node = str(node_of_vm(s))
    s.rig.ok("node", "cordon", node)
    try:
        restart(s)
        s.settle()
    finally:
        s.rig.ok("node", "uncordon", node)


@operation
def set_bandwidths(s):
    s.rig.ok("cluster", "set", "--resync-bandwidth", s.random.choice(("8M/s", "none")),
             "--migration-bandwidth", s.random.choice(("32M/s", "none")),
             "--node-bandwidth", s.random.choice(("16M/s", "none")))


@operation
def pool_remove_and_add(s):
    """Removes the pool from one node, if nothing is in it there. `--replace` must leave a working pool alone."""
    node = node_of_vm(s)
    root = s.rig.cluster.node(node).data / "pools/ssd"
    on_node = ("--node", str(node))
    with contextlib.suppress(Refused):
        # troubleshooting.md: "you cannot remove or replace a pool that is available and still holds disks"
        s.attempt("pool", "add", "ssd", str(s.rig.directory / "ssd"), *on_node, "--replace", may=["is available, and"])
        s.rig.add_pool(*on_node)
    is_used = any(disk.get("pool") == "ssd" and disk["format"] and node in checks.in_sync(disk)
                  for disk in s.rig.read("disk", "list")["disks"] if disk.get("copies"))
    # troubleshooting.md: "you cannot remove or replace a pool that is available and still holds disks"
    s.attempt("pool", "remove", "ssd", *on_node, must=[is_used and "uses pool"],
              may=["uses pool", s.world.has_standby and "keeps copies"])

    def remains():
        """A snapshot of a VM that never ran can bring the image into the pool, where it stays."""
        # Unlike glob, os.walk skips a directory that the node has just deleted.
        files = [name for at, _, names in os.walk(root) if at != str(root) for name in names]
        # verify-and-undelete.md: "Sets are kept for 30 days, even if their replica is removed"
        kept = ("overwritten.", hashlib.sha256(marker_guest.image()).hexdigest())
        if root.exists() and not (files and all(name.startswith(kept) for name in files)):
            yield "a removed pool remains", f"{root} has {files}"

    checks.wait_until_equal(remains)
    s.rig.add_pool(*on_node)


@operation
def transfer_leadership(s):
    revive_all(s)
    leader = s.rig.read("cluster", "status")["leader"]
    s.rig.ok("cluster", "transfer", str(s.random.choice(sorted(s.rig.up() - {leader}))))


@operation
def restart_node(s):
    """Does not use SIGTERM, after which a failure of that host would take a minute to be acted on."""
    s.rig.restart_process(node_of_vm(s), s.random.choice((signal.SIGKILL, signal.SIGINT)))


def kill_host(s, node):
    s.hurry_guest()
    checks.wait_until_equal(lambda: checks.of_world(s.rig, s.world))  # lagging replicas get what the model has
    forecast, before = s.rig.read("cluster", "plan", "--fail", str(node)), s.rig.vms()
    # failover.md: with a bad link, "the VMs may end up on other nodes than the forecast says"
    is_exact = all(problem["kind"] != "node.link_bad" for problem in s.rig.read("problem", "list")["problems"])
    lose_memory_on(s, node, marker_guest.NO_MARKER)
    s.rig.kill_host(node)
    # Without a lag, a failover keeps every write that had completed when the host died.
    checks.note_flushed(s.rig, s.world,
                        {key: vm for key, vm in before.items() if vm["node"] == node and not vm["copy_lag_seconds"]})
    checks.wait_until_equal(lambda: checks.of_forecast(s.rig, forecast, before, is_exact))


@operation
def fail_host(s):
    """Leaves the node down, for the next step."""
    kill_host(s, node_of_vm(s))


def has_only_copies_on(s, node):
    disks = [disk for disk in s.rig.read("disk", "list")["disks"] if disk.get("copies")]
    return (any(checks.in_sync(disk) == {node} for disk in disks)
            or any(vm["saved_memory"] and vm["node"] == node for vm in s.rig.vms().values())
            or any(vm["nodes"] == [node] for vm in s.rig.read("trash", "list")["vms"]))


@operation
def replace_host(s):
    """Replaces a node that has no data of which there is no other replica."""
    node = node_of_vm(s)
    if has_only_copies_on(s, node):
        raise Refused
    kill_host(s, node)
    s.rig.replace(node)


# ---------------------------------------------------------------- before and after the walk

def never_due():
    """Returns the flags of a policy that runs only on request."""
    later = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
    return "--every", "day", "--at", later, "--zone", "UTC", "--test", "off"


def prepare(rig):
    (rig.directory / "target").mkdir()
    for tenant in ("default", "shop"):
        rig.ok("policy", "create", f"nightly-{tenant}", "--all", "--tenant", tenant, "--keep", "2", *never_due(),
               "--cluster-state", "off", "--to", str(rig.directory / "target"), "--secrets", str(rig.restic.secrets),
               "--local-target", "on")


def delete_standby(s):
    s.rig.ok("policy", "clear", "near", "--yes")
    s.rig.ok("policy", "delete", "near")
    s.world.has_standby = False
    s.world.lost_backups.clear()


def delete_everything(s):
    revive_all(s)
    if s.world.has_standby:
        delete_standby(s)
    for slot in list(s.world.vms):
        s.rig.ok("vm", "delete", *slot.words, "--now", *["--force"] * (s.world.vms[slot].state == "suspended"))
        forget_vm(s, slot)
    s.settle()
    for vm in s.rig.read("trash", "list")["vms"]:
        s.rig.ok("trash", "delete", vm["name"], "--tenant", vm["tenant"], "--id", str(vm["id"]), "--yes")
    for disk in checks.detached_disks(s.rig):
        s.rig.ok("disk", "delete", disk["name"], "--tenant", disk["tenant"])
    # images.md: "The old files stay as leftovers until the VM runs on the new ones"
    for disk in s.rig.read("disk", "list")["disks"]:
        if disk["vm"] in s.world.unused_rollbacks and not disk["name"]:
            s.rig.run("disk", "delete", disk["id"])
    for slot in s.world.snapshots:
        s.rig.ok("snapshot", "delete", *slot.snapshot_words)
    for kept in s.rig.read("snapshot", "list")["snapshots"]:
        if kept["expires_ms"]:
            s.rig.ok("snapshot", "delete", kept["name"])
    s.rig.ok("image", "delete", "guest")
    if s.world.has_rule:
        s.rig.ok("rule", "delete", "ssh")
    if s.world.has_network:
        s.rig.ok("network", "delete", "lab")
    checks.wait_until_equal(lambda: checks.of_empty_cluster(s.rig), seconds=150)  # nodes delete with a delay
