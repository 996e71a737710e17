"""The operations of the walk that export, apply and rename. See steps.py."""
import json

from rig import Mismatch
from step import Refused
from steps import operation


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


@operation
def apply_label(s):
    """Changes one label through a file that declares the VM as `vm show` describes it."""
    if not s.vm or s.world.state_of(s.slot) == "in trash":
        raise Refused
    s.settle()
    shown = s.shown()
    label = [f"n={s.random.randrange(100)}"]
    declared = {**shown["settings"], "label": label, "state": "any", "tenant": shown["tenant"]}
    declared.update({"image": shown["base_image"]} if shown["base_image"] else {})
    file = s.rig.directory / "stack.json"
    file.write_text(json.dumps({"vms": {shown["name"]: declared}}))
    s.attempt("apply", str(file), row="vm set")
    after = s.shown()["settings"]
    if after != {**shown["settings"], "label": label}:
        raise Mismatch("`apply` has changed other settings", f"{shown['settings']} became {after}")


@operation
def rename_and_back(s):
    s.act("vm rename", "renamed", may=["task in progress"])
    s.attempt("vm", "rename", "renamed", s.slot.name, "--tenant", s.slot.tenant)
