"""The operations of the walk that export, apply and rename. See steps.py."""
import collections
import contextlib
import json

from expected import Disk, Vm
from rig import Mismatch
from step import Refused
from steps import forget_vm, operation

NEW_VM = {"image": "guest", "memory": "32M", "stop_timeout": 1, "replicas": 2, "state": "stopped", "nic_name": "ens192"}


def exported(s, *flags):
    file = s.rig.directory / "stack.yaml"
    file.write_text(s.rig.read("export", *flags)["text"])
    return str(file)


@operation
def export_and_diff(s):
    """Whatever has happened to the VMs, their export describes them."""
    s.settle()
    exists = s.vm and s.world.state_of(s.slot) != "in trash"
    for flags in [(), ("--vm", *s.slot.words)] if exists else [()]:
        if changes := s.attempt("diff", exported(s, *flags))["changes"]:
            raise Mismatch("an export differs from its cluster", json.dumps(changes))
    check_search(s)
    check_stacks(s)


def check_stacks(s):
    """Between two steps, the stacks have only VMs."""
    expected = collections.Counter(vm["stack"] for vm in s.rig.vms().values() if vm["stack"])
    if (listed := {one["name"]: one["objects"] for one in s.rig.read("stack", "list")["stacks"]}) != expected:
        raise Mismatch("`stack list` differs from `vm list`", f"{listed}; {dict(expected)}")


def check_search(s):
    """`vm search` finds and counts the VMs of `vm list`, in whatever state they are."""
    before, found, after = set(s.rig.vms()), s.rig.read("vm", "search"), set(s.rig.vms())
    names = {(vm["tenant"], vm["name"]) for vm in found["vms"]}
    counts = {found["matching"], sum(state["count"] for state in found["states"])}
    if before == after and (names != before or counts != {len(before)}):
        raise Mismatch("`vm search` differs from `vm list`", f"{sorted(names)}, {counts}; {sorted(before)}")
    placed = placements(found)
    by_node = {(tenant, name, node) for node in {node for _, _, node in placed}
               for tenant, name, _ in placements(s.rig.read("vm", "search", f"node:{node}"))}
    if by_node != placed and placed == placements(s.rig.read("vm", "search")):
        raise Mismatch("`vm search node:ID` differs from `vm search`", f"{sorted(by_node)}; {sorted(placed)}")


def placements(found):
    return {(vm["tenant"], vm["name"], vm["node"]) for vm in found["vms"] if vm["node"]}


def declaration(s):
    """Returns the VM as `vm show` describes it, in the keys of a stack file."""
    if not s.vm or s.world.state_of(s.slot) == "in trash":
        raise Refused
    s.settle()
    shown = s.shown()
    return {**shown["settings"], "state": "any", **({"image": shown["base_image"]} if shown["base_image"] else {})}


def apply(s, objects, *flags, **reasons):
    """Each VM has a stack of its own."""
    file = s.rig.directory / "stack.json"
    file.write_text(json.dumps({"stack": s.slot.key, "tenant": s.slot.tenant, **objects}))
    return s.attempt("apply", str(file), *flags, *(() if "--create-only" in flags else ("--adopt",)), **reasons)


@operation
def apply_label(s):
    declared, label = declaration(s), [f"n={s.random.randrange(100)}"]
    before = s.shown()["settings"]
    apply(s, {"vms": {s.slot.name: {**declared, "label": label}}}, row="vm set")
    if (after := s.shown()["settings"]) != {**before, "label": label}:
        raise Mismatch("`apply` has changed other settings", f"{before} became {after}")
    check_stacks(s)


@operation
def apply_restart(s):
    declared = declaration(s)
    apply(s, {"vms": {s.slot.name: {**declared, "watchdog": not declared.get("watchdog")}}}, "--restart", row="vm set")
    if s.vm.state == "running":
        s.enter("running", boots=True)
        if waiting := s.shown()["next_start"]:
            raise Mismatch("`apply --restart` has left changes", json.dumps(waiting))


@operation
def apply_replace(s):
    """Another UUID needs a new VM."""
    declared = declaration(s)
    if s.vm.attached:
        raise Refused
    uuid = f"4c4c4544-0042-3510-8054-{s.random.getrandbits(48):012x}"
    apply(s, {"vms": {s.slot.name: {**NEW_VM, "uuid": uuid}}}, "--replace", s.slot.name, may=["which the file omits"])
    s.world.trash[s.slot] = forget_vm(s, s.slot)
    s.world.vms[s.slot] = Vm("new", Disk(is_system_disk=True))
    if s.shown()["settings"].get("label") and declared.get("label"):
        raise Mismatch("a replaced VM has kept its labels", json.dumps(s.shown()["settings"]))


@operation
def apply_create_only(s):
    """A VM in the trash does not hold its name."""
    s.settle()
    apply(s, {"vms": {s.slot.name: NEW_VM}}, "--create-only", must=[s.vm and "exists already"])
    s.world.vms[s.slot] = Vm("new", Disk(is_system_disk=True))


@operation
def apply_service_and_prune(s):
    """Prunes the service, and in half of the cases the VM. The quota keeps the file from being empty."""
    vms, rest = {s.slot.name: declaration(s)}, {"quotas": {s.slot.key: {"vms": 9}}}
    service = {"select": f"service={s.slot.key}", "publish": "18080:80"}
    apply(s, {"vms": vms, "services": {"front": service}, **rest}, may=["has no firewall or services"])
    # create-vms.md: "the deletion is therefore refused, also in a stack"
    keeps_vm = s.random.random() < 0.5 or (s.vm.state == "suspended" and bool(s.vm.attached))
    apply(s, {"vms": vms if keeps_vm else {}, **rest}, "--prune")
    s.rig.ok("quota", "delete", s.slot.key)
    if not keeps_vm:
        s.world.trash[s.slot] = forget_vm(s, s.slot)
    if services := s.rig.read("service", "list")["services"]:
        raise Mismatch("`apply --prune` has left a service", json.dumps(services))


@operation
def protect(s):
    """Whatever the VM's state, nothing destroys it while it is protected."""
    s.act("vm set", "--protection", "on")
    for words in (("vm", "delete"), ("vm", "delete", "--now"), ("vm", "start", "--accept-loss"),
                  ("vm", "set", "--ttl", "1s")):
        with contextlib.suppress(Refused):
            s.attempt(*words[:2], *s.slot.words, *words[2:], must=["is protected"], may=["is paused"])
    s.act("vm set", "--protection", "off")


@operation
def rename_and_back_quickly(s):
    s.act("vm rename", "renamed", may=["task in progress"])
    s.attempt("vm", "rename", "renamed", s.slot.name, "--tenant", s.slot.tenant)
