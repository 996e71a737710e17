"""Compares the cluster with the model. Each function yields (kind, detail) for every difference."""
import os
import pathlib
import time

from marker_guest import markers_in
from rig import SECONDS, Mismatch

PHASES = {"new": "stopped"}  # all other settled states are named after their phase


def wait_until_equal(differences, seconds=SECONDS):
    """Polls until `differences()` yields nothing, because the nodes carry out a command after it is answered."""
    started = time.monotonic()
    while first := next(differences(), None):
        waited = time.monotonic() - started
        if waited > seconds:
            raise Mismatch(*first)
        time.sleep(min(max(0.03, waited / 8), 1))


def in_sync(disk):
    return {copy["node"] for copy in disk["copies"] if copy["state"] == "sync"}


def detached_disks(rig):
    return rig.read("disk", "list", "--detached")["disks"]


def is_stranded(rig, shown):
    """Returns true if the VM cannot run until a node that is down returns."""
    if shown["saved_memory"] and shown["node"] in rig.down():
        return True
    return any(in_sync(disk) and not in_sync(disk) & rig.up() for disk in shown["disks"])


def of_markers(what, path, expected):
    try:
        found = markers_in(path)
    except FileNotFoundError:
        found = None
    if found != expected and (found is not None or expected):
        yield "wrong markers", f"{what} has {found and sorted(found)} instead of {sorted(expected)} in {path}"


def of_disk(rig, what, shown, disk, replicas, is_in_use=False):
    if shown["bytes"] != disk.megabytes << 20:
        yield "wrong disk size", f"{what} has {shown['bytes']} bytes instead of {disk.megabytes}M"
    nodes = in_sync(shown)
    if nodes & rig.removed:
        yield "a removed node is in sync", f"{what}: {shown['copies']}"
    if not shown["format"]:  # no guest has opened the disk, so it has no file yet
        return
    if not rig.down() and replicas and not len(nodes) == len(shown["copies"]) == replicas:
        yield "wrong number of replicas", f"{what} should have {replicas}: {shown['copies']}"
    for node in nodes & rig.up():
        file = rig.cluster.node(node).data / "disks" / shown["id"] / "data"
        yield from of_markers(f"{what} on node {node}", file, disk.markers)
        move = next(copy.get("move") for copy in shown["copies"] if copy["node"] == node)
        pool = "ssd" if rig.directory.resolve() / "ssd" in file.resolve().parents else "default"
        if pool != (move["from"] if move else shown["pool"]):
            yield "wrong pool", f"{what} is in {pool} on node {node}: {shown}"
        if move and not is_in_use:
            yield "a replica does not move to its pool", f"{what}: {shown}"


def of_vm(rig, slot, vm, shown):
    if is_stranded(rig, shown):
        return
    is_waiting = shown["phase"] == "pending" and rig.down() and vm.group  # its partner may have the only other node
    if (shown["phase"] != PHASES.get(vm.state, vm.state) and not is_waiting) or shown["move_to"]:
        yield "wrong state", f"{slot.key} is {shown['phase']} ({shown['reason']}, {shown['move']}), not {vm.state}"
    disks = {disk["name"]: disk for disk in shown["disks"] if not disk["leaving"]}
    if set(disks) != set(vm.disks) or len(disks) != len(shown["disks"]) or shown["joining"]:
        yield "wrong disks", f"{slot.key} has {shown['disks']} ({shown['disks_reason']}), not {sorted(vm.disks)}"
        return
    replicas = shown["copies"] if shown["next_start"] and "copies" in shown["next_start"] else vm.replicas
    if not all(disk["format"] for disk in disks.values()):
        replicas = 0  # a VM's disks are replicated together, so this waits for the next start
    for name, disk in vm.disks.items():
        yield from of_disk(rig, f"disk '{name}' of {slot.key}", disks[name], disk, replicas,
                           vm.state != "stopped")


def of_snapshots(rig, world):
    shown = {image["name"]: image for image in rig.read("snapshot", "list")["snapshots"]} if world.snapshots else {}
    for slot, snapshot in world.snapshots.items():
        image = next((image for name, image in shown.items() if name.endswith(f"{slot.name}@s")), None)
        files = {file["disk"]: file for file in image["files"] if file["disk"] in snapshot.disks} if image else {}
        if set(files) != set(snapshot.disks):
            yield "wrong snapshot", f"that of {slot.key} should have {sorted(snapshot.disks)}: {image}"
            continue
        for name, (_, disk) in snapshot.disks.items():
            nodes = set(files[name]["nodes"])
            if not rig.down() and (len(nodes) < 2 or nodes & rig.removed):
                yield "a snapshot lacks replicas", f"disk '{name}' of {slot.key} is on {sorted(nodes)}"
            for node in nodes & rig.up():
                path = rig.cluster.node(node).data / "images" / files[name]["sha256"]
                yield from of_markers(f"disk '{name}' in the snapshot of {slot.key}", path, disk.markers)


def of_world(rig, world):
    for node in rig.cluster:
        if crash := node.crash():
            raise Mismatch("crash", crash)
    shown = rig.vms()
    if set(shown) != {(slot.tenant, slot.name) for slot in world.vms}:
        yield "wrong VMs", f"{sorted(shown)} instead of {sorted(slot.key for slot in world.vms)}"
        return
    addresses = [nic["address"] for vm in shown.values() for nic in vm["nics"] if nic["address"]]
    if len(set(addresses)) != len(addresses):
        yield "two VMs have one address", f"{sorted(addresses)}"
    for slot, vm in world.vms.items():
        yield from of_vm(rig, slot, vm, shown[slot.tenant, slot.name])
    detached = {disk["name"]: disk for disk in detached_disks(rig)}
    if set(detached) != set(world.detached) or any(disk["waits_for"] for disk in detached.values()):
        yield "wrong detached disks", f"{list(detached.values())} instead of {sorted(world.detached)}"
        return
    for name, disk in world.detached.items():
        yield from of_disk(rig, f"detached disk '{name}'", detached[name], disk, disk.replicas)
    yield from of_snapshots(rig, world)
    if not rig.down() and (tasks := rig.read("task", "list")["tasks"]):
        yield "a task does not end", tasks


def of_forecast(rig, forecast, before):
    """Compares `cluster plan --fail` with the VMs after that failure. `before` has the VMs at the time of the plan."""
    predicted = {(vm["tenant"], vm["name"]): vm for vm in forecast["vms"]}
    for key, vm in rig.vms().items():
        if before[key]["desired"] not in ("running", "paused"):
            continue
        fate = predicted.get(key, {"fate": "starts", "to": before[key]["node"]})
        node = fate["to"] if fate["fate"] == "starts" else 0
        if vm["node"] != node or (node and vm["phase"] != vm["desired"]):
            yield "wrong forecast", f"{fate}, but {key} is {vm['phase']} on node {vm['node']}: {vm['reason']}"


def of_empty_cluster(rig):
    """Finds what remains after everything was deleted."""
    for resource, key in (("vm", "vms"), ("trash", "vms"), ("disk", "disks"), ("image", "images"), ("task", "tasks"),
                          ("snapshot", "snapshots"), ("rule", "rules")):
        if items := rig.read(resource, "list")[key]:
            yield f"`{resource} list` is not empty", items
    for node in rig.members():
        for directory in ("vms", "disks", "images", "pools/ssd/disks", "pools/ssd/images", "pools/ssd/trash"):
            # Unlike rglob, os.walk skips a directory that the node has just deleted.
            paths = {os.path.join(at, name) for at, _, names in os.walk(node.data / directory) for name in names}
            if files := sorted(paths - {str(node.data / "images/owner")}):
                yield "files remain", files
    nodes = {str(node.pid) for node in rig.cluster.running()}
    for pid in set(filter(str.isdigit, os.listdir("/proc"))) - nodes - {str(os.getpid())}:
        try:
            command = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
        except OSError:  # it has exited
            continue
        if bytes(rig.directory) + b"/" in command:
            yield "a process remains", command[:300]
