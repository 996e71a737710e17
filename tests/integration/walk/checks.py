"""Compares the cluster with the model. Each function yields (kind, detail) for every difference."""
import os
import pathlib
import subprocess
import tempfile
import time

import pattern
from marker_guest import markers_in, without_pattern
from rig import SECONDS, Mismatch

PHASES = {"new": "stopped"}  # all other settled states are named after their phase
POOL_DIRECTORIES = ("disks", "images", "trash", "copies")


def wait_until_equal(differences, seconds=SECONDS):
    """Polls until `differences()` yields nothing, because the nodes carry out a command after it is answered."""
    started = time.monotonic()
    while first := next(differences(), None):
        waited = time.monotonic() - started
        if waited > seconds:
            raise Mismatch(*first)
        time.sleep(min(max(0.03, waited / 8), 1))


def require_equal(differences):
    if first := next(differences, None):
        raise Mismatch(*first)


def in_sync(disk):
    return {copy["node"] for copy in disk["copies"] if copy["state"] == "sync"}


def detached_disks(rig):
    return rig.read("disk", "list", "--detached")["disks"]


def is_stranded(rig, shown):
    """Returns true if the VM cannot run until a node that is down returns."""
    if shown["saved_memory"] and shown["node"] in rig.down():
        return True
    return any(in_sync(disk) and not in_sync(disk) & rig.up() for disk in shown["disks"])


def replica_path(rig, node, shown):
    return rig.cluster.node(node).data / "disks" / shown["id"] / "data"


def image_path(rig, node, file):
    return rig.cluster.node(node).data / "images" / file["sha256"]


def content_of(path):
    """Returns one instant of a raw file that a guest may be writing to, or the disk in a qcow2 file.

    A missing file counts as an empty disk.
    """
    try:
        with open(path, "rb", buffering=0) as file:
            def counters():
                return [os.pread(file.fileno(), pattern.SECTOR, pattern.offset_of(n)) for n in range(pattern.LEVELS)]

            data = bytearray(max(os.fstat(file.fileno()).st_size, pattern.BYTES))
            file.readinto(data)
            if data.startswith(b"QFI\xfb"):
                with tempfile.NamedTemporaryFile() as raw:
                    subprocess.run(["qemu-img", "convert", "-U", "-f", "qcow2", "-O", "raw", path, raw.name],
                                   check=True)
                    return content_of(raw.name)
            while (sectors := counters()) != counters():  # they only grow, so two equal readings are one instant
                pass
    except FileNotFoundError:
        return bytes(pattern.BYTES)
    for level, sector in enumerate(sectors):
        data[pattern.offset_of(level):pattern.offset_of(level) + len(sector)] = sector
    return data


def progress_in(path):
    return pattern.progress_of(content_of(path))


def of_content(what, data, disk):
    if (found := markers_in(data)) != disk.markers:
        yield "wrong markers", f"{what} has {sorted(found)} instead of {sorted(disk.markers)}"
    progress = pattern.progress_of(data)
    for kind, detail in (*pattern.of_content(data, without_pattern(found, disk.is_system_disk)),
                         *pattern.of_age(progress, disk.flushed)):
        yield kind, f"{what}: {detail}"
    if disk.origin not in (None, progress.writes, progress.last.boot):
        yield "a disk differs from its origin", f"{what} has {progress}, but began with {disk.origin} writes"


def of_copy(what, copy, paths):
    """Checks the files of a snapshot or backup, which `paths` has by disk name.

    If they are right, the model learns how many writes they have, which a VM that is made from them must have too.
    """
    found = {}
    for name, (_, disk) in copy.disks.items():
        data = content_of(paths[name])
        yield from of_content(f"disk '{name}' in {what} ({paths[name]})", data, disk)
        found[name] = pattern.progress_of(data)
    attached = [found[name] for name, (_, disk) in copy.disks.items() if name and disk.is_in_rounds]
    for kind, detail in pattern.of_instant(found[""], attached):
        yield kind, f"{what}: {detail}"
    for name, (_, disk) in copy.disks.items():
        disk.flushed, disk.origin = found[name], found[name].writes


def note_flushed(rig, world, shown_vms):
    """Records how far the guests have got, from the replicas on the nodes of `shown_vms`."""
    for slot, vm in world.vms.items():
        shown = shown_vms.get((slot.tenant, slot.name), {"disks": []})
        for disk in shown["disks"]:
            if disk["format"] and shown["node"] in in_sync(disk) and (known := vm.disks.get(disk["name"])):
                flushed = progress_in(replica_path(rig, shown["node"], disk)).flushed()
                known.flushed = max(known.flushed, flushed, key=lambda progress: progress.writes)


def is_written_to(rig, shown, node):
    """Returns true if the replica is still in sync, and its VM is running."""
    return any(disk["id"] == shown["id"] and node in in_sync(disk)
               for vm in rig.vms().values() if vm["phase"] == "running" for disk in vm["disks"])


def of_disk(rig, what, shown, disk, replicas, is_in_use=False):
    if shown["bytes"] != disk.megabytes << 20:
        yield "wrong disk size", f"{what} has {shown['bytes']} bytes instead of {disk.megabytes}M"
    nodes = in_sync(shown)
    if nodes & rig.removed:
        yield "a removed node is in sync", f"{what}: {shown['copies']}"
    if not shown["format"]:  # see must_start_to_replicate()
        return
    if not rig.down() and replicas and not len(nodes) == len(shown["copies"]) == replicas:
        yield "wrong number of replicas", f"{what} should have {replicas}: {shown['copies']}"
    for node in nodes & rig.up():
        file = replica_path(rig, node, shown)
        for difference in of_content(f"{what} on node {node}", content_of(file), disk):
            if difference[0] == pattern.TORN and is_written_to(rig, shown, node):
                raise Mismatch(*difference)  # waiting would let the guest's next writes hide it
            yield difference
        move = next(copy.get("move") for copy in shown["copies"] if copy["node"] == node)
        pool = "ssd" if rig.directory.resolve() / "ssd" in file.resolve().parents else "default"
        if pool != (move["from"] if move else shown["pool"]):
            yield "wrong pool", f"{what} is in {pool} on node {node}: {shown}"
        if move and not is_in_use:
            yield "a replica does not move to its pool", f"{what}: {shown}"


def must_start_to_replicate(shown):
    """replication.md: if a disk has yet to be created or rolled back, it may be that "nothing is copied, migrated or
    verified before the VM starts".
    """
    return shown["phase"] == "stopped" and not all(disk["format"] for disk in shown["disks"])


def of_vm(rig, slot, vm, shown):
    if is_stranded(rig, shown):
        return
    is_waiting = shown["phase"] == "pending" and rig.down() and vm.group  # its partner may have the only other node
    is_moving = shown["move_to"] and not must_start_to_replicate(shown)
    if (shown["phase"] != PHASES.get(vm.state, vm.state) and not is_waiting) or is_moving:
        yield "wrong state", f"{slot.key} is {shown['phase']} ({shown['reason']}, {shown['move']}), not {vm.state}"
    if (names := [nic["name"] for nic in shown["nics"]]) != ["ens192"]:
        yield "renamed NIC", f"{slot.key} has the NICs {names}"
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
        for name in snapshot.disks:
            nodes = set(files[name]["nodes"])
            if not rig.down() and (len(nodes) < 2 or nodes & rig.removed):
                yield "a snapshot lacks replicas", f"disk '{name}' of {slot.key} is on {sorted(nodes)}"
        holders = {name: sorted(set(file["nodes"]) & rig.up()) for name, file in files.items()}
        for index in range(max(map(len, holders.values())) if all(holders.values()) else 0):
            yield from of_copy(f"the snapshot of {slot.key}", snapshot,
                               {name: image_path(rig, nodes[index % len(nodes)], files[name])
                                for name, nodes in holders.items()})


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
    if not rig.down() and len(nodes := set(rig.read("image", "show", "guest")["files"][0]["nodes"]) - rig.removed) < 2:
        yield "an image lacks replicas", nodes
    tasks = [] if rig.down() else rig.read("task", "list")["tasks"]
    waiting = {key for key, vm in shown.items() if must_start_to_replicate(vm)}
    if tasks := [t for t in tasks if t["kind"] not in ("copy", "move") or (t["tenant"], t["vm"]) not in waiting]:
        yield "a task does not end", tasks
    yield from of_problems(rig, world, shown)


def of_problems(rig, world, shown):
    """What the walk has broken must be listed, and nothing else."""
    must = {("node.down", "", number) for number in rig.down()}
    may = {("rule.no_effect", "ssh", 0)} if world.has_rule else set()
    for (_, name), vm in shown.items():
        if vm["phase"] == "pending":
            must.add(("vm.pending", name, 0))
        if vm["copies"] != 1 and any(in_sync(disk) & rig.down() and len(disk["copies"]) > 1 for disk in vm["disks"]):
            must.add(("disk.redundancy_lost", name, 0))
        # problems.md: "a disk has fewer usable replicas than it should"
        if rig.down() or must_start_to_replicate(vm):
            may.add(("disk.redundancy_lost", name, 0))
    may |= {("disk.redundancy_lost", disk["name"], 0) for disk in detached_disks(rig) if rig.down()}
    # A restored copy joins the anti-affinity group of its original, and three members need all nodes.
    # problems.md: "VMs would fit on no other node if their node failed"
    if sum(bool(vm["placement"]["anti_affinity"]) for vm in shown.values()) >= 3:
        may.add(("cluster.no_reserve", "", 0))
    # replication.md: "A replica can become misplaced later, for example through `vm set`, a migration or a new VM."
    if any(vm["placement"]["anti_affinity"] and rig.read("vm", "show", name, "--tenant", tenant)["misplaced_replicas"]
           for (tenant, name), vm in shown.items()):
        may.add(("cluster.no_reserve", "", 0))
    listed = {(p["kind"], p["name"], 0 if p["name"] else p["node"]): p["text"]
              for p in rig.read("problem", "list")["problems"] if p["kind"] not in world.excused}
    if missing := must - set(listed):
        yield "a problem is not listed", f"{missing} in {listed}"
    if false := [text for key, text in listed.items() if key not in must | may]:
        yield "a false alarm", false
    if "vm.interrupted" not in world.excused:
        if events := rig.read("event", "list", "--kind", "vm.interrupted")["events"]:
            yield "a false incident", events


def of_forecast(rig, forecast, before, is_exact):
    """Compares `cluster plan --fail` with the VMs after that failure. `before` has the VMs at the time of the plan."""
    predicted = {(vm["tenant"], vm["name"]): vm for vm in forecast["vms"]}
    for key, vm in rig.vms().items():
        if before[key]["desired"] not in ("running", "paused"):
            continue
        fate = predicted.get(key, {"fate": "starts", "to": before[key]["node"]})
        node = fate["to"] if fate["fate"] == "starts" else 0
        is_elsewhere = vm["node"] != node and (is_exact or key not in predicted or vm["node"] not in rig.up())
        if is_elsewhere or (node and vm["phase"] != vm["desired"]):
            yield "wrong forecast", f"{fate}, but {key} is {vm['phase']} on node {vm['node']}: {vm['reason']}"


def of_empty_cluster(rig):
    """Finds what remains after everything was deleted."""
    for resource, key in (("vm", "vms"), ("trash", "vms"), ("disk", "disks"), ("image", "images"), ("task", "tasks"),
                          ("snapshot", "snapshots"), ("rule", "rules")):
        if items := rig.read(resource, "list")[key]:
            yield f"`{resource} list` is not empty", items
    for node in rig.members():
        for directory in ("vms", "disks", "images", *(f"pools/ssd/{name}" for name in POOL_DIRECTORIES)):
            # Unlike rglob, os.walk skips a directory that the node has just deleted.
            # verify-and-undelete.md: without a replica, "the node keeps its sets even if the disk is deleted"
            paths = {os.path.join(at, name) for at, _, names in os.walk(node.data / directory) for name in names
                     if not name.startswith("overwritten.")}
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
