#!/usr/bin/env python3
"""Measures how the costs of a cluster grow with its numbers of nodes and VMs.

    cluster_size.py --bin BLIXARD [--sizes 5:500,10:1000,100:10000] [--quick] [--smoke] [--json FILE]

A size is NODES:VMS. Five nodes vote. Each node runs five VMs with the process backend, and the other VMs are stopped.

All nodes share this host, so the non-voting nodes get the lowest CPU priority and keep their data in memory
(/dev/shm). Every node applies every write, which means that the host's cores limit the write rate long before the
leader does. The benchmark therefore also reports the leader's CPU time per put, counted until the last node has
applied the last put. That time limits the write rate if each node has its own host.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from compare import Blixard, Failed, Report, eprint
from on_cluster import bench, parser_of, result_of

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

VOTERS = 5
RUNNING_PER_NODE = 5
CREATE_BATCH = 250  # VMs between two waits for the slowest node, so that no lease expires
WAIT_SECONDS = 600
APPLIED_INDEX_OFFSET = 200
NODE_FLAGS = ["--backend", "process", "--vcpus", "64", "--memory", "64G", "--log-level", "warn"]
LEARNER_FLAGS = ["--tick-ms", "50"]  # with the default, 100 idle nodes would fill two cores
COLUMNS = {
    "idle_node": "% of a core, idle non-leader",
    "idle_leader": "% of a core, idle leader",
    "node_mib": "MiB of memory, non-leader",
    "leader_mib": "MiB of memory, leader",
    "connections": "connections per node",
    "puts": "puts/s of 64 clients",
    "puts_applied": "puts/s until all nodes have applied them",
    "leader_us": "us of the leader's CPU per put",
    "vm_list_ms": "ms for vm list",
    "plan_ms": "ms for cluster plan --fail",
    "failover_seconds": "s until a dead node's VMs run again",
}


def wait(what: str, condition: Callable[[], object]) -> None:
    from harness import eventually
    eventually(what, condition, WAIT_SECONDS)


def cpu_seconds(node: Node) -> float:
    tasks = pathlib.Path(f"/proc/{node.pid}/task").glob("*/schedstat")
    return sum(int(task.read_text(encoding="ascii").split()[0]) for task in tasks) / 1e9


def private_mib(node: Node) -> float:
    """Returns the resident memory without the program's code, which all nodes on this host share."""
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text(encoding="ascii")
    return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def connections(node: Node) -> int:
    sockets = {line.split()[9] for line in pathlib.Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()
               if line.split()[3] == "01"}  # established
    count = 0
    for descriptor in pathlib.Path(f"/proc/{node.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += str(descriptor.readlink()).removeprefix("socket:[").removesuffix("]") in sockets
    return count


def start_nodes(cluster: Cluster, memory: pathlib.Path, count: int) -> None:
    cluster.flags += NODE_FLAGS
    for number in range(1, count + 1):
        if number > VOTERS:
            (memory / f"node{number}").mkdir()
            (cluster.directory / f"node{number}").symlink_to(memory / f"node{number}")
        node = cluster.add(*LEARNER_FLAGS * (number > VOTERS))
        if number == VOTERS:
            cluster.wait_voters()
        if number > VOTERS:
            for thread in pathlib.Path(f"/proc/{node.pid}/task").iterdir():
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setscheduler(int(thread.name), os.SCHED_IDLE, os.sched_param(0))
    cluster.wait_ready()


def running_vms(node: Node) -> list[Report]:
    code, answer = node.ctl("vm", "list", "--phase", "running")
    return answer["result"]["vms"] if code == 0 else []


def applied_index(node: Node) -> int:
    """Reads the index from the node's status page (runtime/base/README.md), which costs the node nothing."""
    page = (node.data / "status").read_bytes()
    return int.from_bytes(page[APPLIED_INDEX_OFFSET:APPLIED_INDEX_OFFSET + 8], "little")


def wait_until_applied(cluster: Cluster, index: int) -> None:
    waiting = list(cluster)

    def all_have_applied() -> bool:
        while waiting and applied_index(waiting[-1]) >= index:
            waiting.pop()
        return not waiting

    wait("all nodes have caught up", all_have_applied)


def create_vms(program: str, cluster: Cluster, count: int) -> None:
    running = RUNNING_PER_NODE * len(cluster.nodes)
    for first in range(0, count, CREATE_BATCH):
        lines = [f"vm create vm-{n} --memory 64M --label group={n % 50} --command 'sleep infinity' "
                 + ("--stopped" if n < count - running else "") for n in range(first, min(count, first + CREATE_BATCH))]
        subprocess.run([program, "ctl", "--jsonl", "--strict", "--connect", cluster[0].address], text=True, check=True,
                       input="\n".join(lines) + "\n", stdout=subprocess.DEVNULL, timeout=WAIT_SECONDS)
        wait_until_applied(cluster, applied_index(leader_of(cluster)))
    wait("the VMs run", lambda: len(running_vms(cluster[0])) == running)


def leader_of(cluster: Cluster) -> Node:
    return cluster.node(cluster[0].ok("cluster", "status")["leader"])


def measure_idle(cluster: Cluster, seconds: int) -> Report:
    leader = leader_of(cluster)
    others = [node for node in cluster if node is not leader]
    before = {node: cpu_seconds(node) for node in cluster}
    time.sleep(seconds)
    share = {node: 100 * (cpu_seconds(node) - before[node]) / seconds for node in cluster}
    return {"idle_node": statistics.median(share[node] for node in others), "idle_leader": share[leader],
            "node_mib": statistics.median(map(private_mib, others)), "leader_mib": private_mib(leader),
            "connections": connections(others[-1])}


def measure_puts(options: argparse.Namespace, cluster: Cluster, idle_leader: float) -> Report:
    leader = leader_of(cluster)
    began, cpu_before = time.monotonic(), cpu_seconds(leader)
    rate = result_of(bench(options.bin, [leader], 64, options.seconds))["ops_per_second"]
    wait_until_applied(cluster, applied_index(leader))
    elapsed = time.monotonic() - began
    cpu = cpu_seconds(leader) - cpu_before - (elapsed - options.seconds) * idle_leader / 100
    puts = rate * options.seconds
    return {"puts": rate, "puts_applied": puts / elapsed, "leader_us": 1e6 * cpu / puts}


def command_ms(options: argparse.Namespace, node: Node, *words: str) -> float:
    times = []
    for _ in range(options.rounds):
        began = time.monotonic()
        subprocess.run([options.bin, "ctl", "--connect", node.address, *words], stdout=subprocess.PIPE,
                       check=True, timeout=WAIT_SECONDS)
        times.append(1000 * (time.monotonic() - began))
    return statistics.median(times)


def failover_seconds(cluster: Cluster) -> float:
    """Kills a node and its VMs. The result includes the failover delay, which is the same for all sizes."""
    leader = leader_of(cluster)
    victim = next(node for node in reversed(cluster.nodes) if node is not leader)
    names = [vm["name"] for vm in running_vms(leader) if vm["node"] == victim.number]
    began = time.monotonic()
    victim.end()
    for name in names:
        def has_restarted(name: str = name) -> bool:
            vm = leader.ok("vm", "show", name)
            return bool(vm["phase"] == "running" and vm["node"] != victim.number)
        wait(f"{name} runs on another node", has_restarted)
    seconds = time.monotonic() - began
    victim.start()
    cluster.wait_ready()
    return seconds


def measure(options: argparse.Namespace, nodes: int, vms: int) -> Report:
    directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir))
    memory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-bench.", dir=options.dir if options.smoke else "/dev/shm"))
    system = Blixard(directory, options.bin)
    cluster = system.cluster
    try:
        start_nodes(cluster, memory, nodes)
        eprint(f"{nodes} nodes are ready")
        create_vms(options.bin, cluster, vms)
        eprint(f"{vms} VMs are created")
        report: Report = {"nodes": nodes, "vms": vms, **measure_idle(cluster, 2 * options.seconds)}
        leader = leader_of(cluster)
        report["vm_list_ms"] = command_ms(options, leader, "vm", "list")
        report["plan_ms"] = command_ms(options, leader, "cluster", "plan", "--fail", str(nodes))
        report["failover_seconds"] = failover_seconds(cluster)
        leader.ok("cluster", "set", "--failover-after", "10m")  # a node that waits for a core is not dead
        rounds = [measure_puts(options, cluster, report["idle_leader"]) for _ in range(options.rounds)]
        report.update({key: statistics.median(one[key] for one in rounds) for key in rounds[0]})
        eprint(json.dumps(report))
        return report
    finally:
        system.end()
        shutil.rmtree(directory, ignore_errors=True)
        shutil.rmtree(memory, ignore_errors=True)


def summary_of(sizes: list[Report]) -> list[tuple[str, float, float, float | None]]:
    """Returns (name, value, ratio to the first size, minimum ratio or None) for the last size. table.py shows these."""
    first, last = sizes[0], sizes[-1]
    rows = [(title, last[key], last[key] / max(first[key], 1e-9), None) for key, title in COLUMNS.items()]
    return [*rows, ("puts per second of the leader's CPU", 1e6 / last["leader_us"],
                    first["leader_us"] / last["leader_us"], None)]


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    parser = parser_of(__doc__, "six nodes with 100 VMs", quick="five and ten nodes")
    parser.add_argument("--sizes", default="5:500,10:1000,100:10000", help="NODES:VMS, separated by commas")
    parser.add_argument("--seconds", type=int, default=3, help="duration of each load")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args(arguments)
    if options.quick:
        options.sizes = "5:500,10:1000"
    if options.smoke:
        options.sizes, options.seconds, options.rounds = "6:100", 1, 1
    options.sizes = [tuple(map(int, size.split(":"))) for size in options.sizes.split(",")]
    return options


def main(arguments: Sequence[str]) -> int:
    options = options_of(arguments)
    try:
        sizes = [measure(options, nodes, vms) for nodes, vms in options.sizes]
    except (AssertionError, Failed, subprocess.SubprocessError) as failed:
        eprint(f"cluster_size.py: {failed}")
        return 1
    for key, title in {"nodes": "nodes", "vms": "VMs", **COLUMNS}.items():
        print(f"{title:44}" + "".join(f"{size[key]:12,.1f}" for size in sizes))
    if options.json:
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps({"sizes": sizes, "results": summary_of(sizes)}, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
