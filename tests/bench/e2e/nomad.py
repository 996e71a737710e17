#!/usr/bin/env python3
"""Compares Blixard with Nomad as a scheduler of processes: placement rate, time from submit to running, and memory.

    nomad.py --bin BLIXARD [--nomad NOMAD] [--quick] [--smoke] [--json FILE]

The systems run one after the other, in alternating order, and the results are the medians of the rounds. Each runs
without privileges in its own user, PID and network namespaces, which have only loopback. Nomad's update check, its
cloud, Consul and Vault fingerprints, and all drivers but raw_exec are off.

The same for both:
- Three nodes. Each is a Raft voter and runs workloads, and syncs its log to the same file system. Nomad runs as a
  server and a client in one agent, not in its development mode. Neither uses TLS or control groups.
- The workload: a shell that writes a line to a pipe and then sleeps, with 16M of memory and its output captured. It
  counts as running when the line arrives, so neither system's reporting delay is measured.
- Workloads are spread: Nomad uses its `spread` algorithm, and the run fails unless each node has half of its share.
- The client: this program, with four persistent HTTP connections to the leader, and one request per workload.
- A placement counts once it is committed and the client knows it. Workloads start meanwhile, and compete for the CPU.
- Memory is that of all processes but the workloads: Blixard's nodes and guards; Nomad's agents, executors and log
  monitors. Anonymous memory (Pss) is divided by three. A mapped file counts once, because each host needs its own.

What still differs:
- Blixard places in the entry that creates the VM. Nomad commits the job, then its plan, then its evaluation, and the
  client reads the placements with a blocking query.
- Nomad is made for many instances of one job, which it places with one plan. The row "one request" shows that case.
- Nomad prepares a directory tree and starts two helpers for each workload, and offers more there, such as templates
  and artifacts. Blixard's process backend is a stand-in for a VM. Nothing here measures a VM's boot.
- Blixard's shared libraries count in full, although a host's other programs use some of them too.
- All nodes share one host's cores and drive, which is harder on the system that needs more CPU time for a start.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if Nomad or the namespaces are
not available. `scripts/deps bench` installs Nomad from conda-forge if micromamba is installed.
"""
from __future__ import annotations

import argparse
import collections
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import re
import select
import shlex
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from typing import Any

from compare import LIMIT, SKIPPED, Blixard, Failed, Report, eprint, wait_for
from on_cluster import absolute, parser_of

NODES, CLIENTS = 3, 4
# The host's control groups are hidden, and the inner namespace drops root.
ISOLATED = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child",
            "sh", "-ec", "ip link set lo up; mount -t tmpfs -o ro none /sys/fs/cgroup; "
            'exec unshare --user --map-user=1000 --map-group=1000 "$@"', "sh"]
MAPPING = re.compile(r"^\S+ \S+ \S+ \S+ \d+ +(/(?!memfd:|dev/)\S+).*?^Rss: +(\d+).*?^Anonymous: +(\d+)", re.M | re.S)
FIGURES = {"placed": "placements per second", "batch": "placements per second, one request",
           "started": "starts per second", "latency": "submit to running (ms)", "idle": "memory per idle node (MiB)",
           "anonymous": "memory per idle node, without mapped files (MiB)",
           "memory": "memory per node with workloads (MiB)"}
TARGETS = {"placed": ">= 10", "latency": "<= 0.2", "idle": LIMIT, "memory": "<= 0.2"}


class Client(threading.local):
    """Each thread has its own connection."""

    def __init__(self, address: str) -> None:
        self.link = http.client.HTTPConnection(address, timeout=300)

    def call(self, path: str, body: Report | None = None) -> Any:
        self.link.request("GET" if body is None else "POST", path, json.dumps(body).encode() if body else None,
                          {"Content-Type": "application/json"})
        self.link.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        response = self.link.getresponse()
        text = response.read()
        if response.status != 200:
            raise Failed(f"{path}: {response.status} {text.decode()}")
        self.index = response.getheader("X-Nomad-Index")
        return json.loads(text)


class BlixardScheduler:
    def __init__(self, directory: pathlib.Path, options: argparse.Namespace) -> None:
        system = Blixard(directory, options.bin)
        system.cluster.flags += ["--backend", "process", "--network", "off", "--vcpus", "1000", "--memory", "16G"]
        system.cluster.start_steady(NODES)  # Nomad's election timeout is 1 s, and Blixard's would be 150 ms
        self.client = Client(system.cluster.leader().url.split("//")[1])

    def submit(self, name: str, command: list[str], count: int = 1) -> None:
        self.client.call("/v1/vm/create", {"name": name if count == 1 else f"{name}-{{1..{count}}}",
                                           "command": shlex.join(command), "memory": "16M"})

    def wait_until_placed(self, prefix: str, count: int) -> None:
        """The responses have named the nodes."""

    def nodes_of_workloads(self) -> list[str]:
        return [vm["node"] for vm in self.client.call("/v1/vm/list?fields=node")["result"]["vms"]]


class NomadScheduler:
    def __init__(self, directory: pathlib.Path, options: argparse.Namespace) -> None:
        for n in range(NODES):
            path = directory / f"nomad{n}.json"
            path.write_text(json.dumps(self.settings(directory, n)))
            with open(directory / f"nomad{n}.log", "wb") as log:  # the agents end with the PID namespace
                subprocess.Popen([options.nomad, "agent", "-config", path], stdin=subprocess.DEVNULL, stdout=log,
                                 stderr=log, env={"PATH": os.environ["PATH"], "CHECKPOINT_DISABLE": "1"})
        self.client = Client(wait_for("Nomad has three voters and three ready clients", self.leader, 120))

    @staticmethod
    def settings(directory: pathlib.Path, n: int) -> Report:
        ports = {"http": 4000 + n, "rpc": 4100 + n, "serf": 4200 + n}
        return {
            "name": f"n{n}", "data_dir": str(directory / f"nomad{n}"), "bind_addr": "127.0.0.1", "ports": ports,
            "advertise": {name: f"127.0.0.1:{port}" for name, port in ports.items()},
            "disable_update_check": True,
            "consul": {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False},
            "server": {"enabled": True, "bootstrap_expect": NODES,
                       "server_join": {"retry_join": ["127.0.0.1:4200"], "retry_interval": "1s"},
                       "default_scheduler_config": {"scheduler_algorithm": "spread"}},
            "client": {"enabled": True, "network_interface": "lo", "cpu_total_compute": 100_000,
                       "memory_total_mb": 16_384, "gc_max_allocs": 1000, "gc_disk_usage_threshold": 100,
                       "options": {"driver.allowlist": "raw_exec",
                                   "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"}},
            "plugin": [{"raw_exec": [{"config": [{"enabled": True}]}]}]}

    @staticmethod
    def leader() -> str | None:
        first = Client("127.0.0.1:4000")
        with contextlib.suppress(OSError, Failed), contextlib.closing(first.link):
            voters = [server for server in first.call("/v1/operator/raft/configuration")["Servers"] if server["Voter"]]
            ready = [node for node in first.call("/v1/nodes") if node["Status"] == "ready"]
            if len(voters) == len(ready) == NODES:
                return str(first.call("/v1/status/leader")).replace(":41", ":40")
        return None

    def submit(self, name: str, command: list[str], count: int = 1) -> None:
        task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": command[0], "args": command[1:]},
                "Resources": {"CPU": 100, "MemoryMB": 16}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}
        group = {"Name": "main", "Count": count, "Tasks": [task], "EphemeralDisk": {"SizeMB": 10},
                 "Update": {"MaxParallel": 0}}  # no deployment, which Blixard does not have either
        self.client.call("/v1/jobs", {"Job": {"ID": name, "Type": "service", "TaskGroups": [group]}})

    def wait_until_placed(self, prefix: str, count: int) -> None:
        index = "0"
        while sum(one["JobID"].startswith(prefix) for one in self.allocations(index)) < count:
            index = self.client.index or "0"

    def allocations(self, index: str = "0") -> Any:
        return self.client.call(f"/v1/allocations?task_states=false&index={index}&wait=5s")

    def nodes_of_workloads(self) -> list[str]:
        return [one["NodeName"] for one in self.allocations()]


SYSTEMS: dict[str, type[BlixardScheduler | NomadScheduler]] = {"blixard": BlixardScheduler, "nomad": NomadScheduler}


def memory_per_node_mib() -> tuple[float, float]:
    """Returns the anonymous memory and the mapped files. A file's Pss would depend on the host's other processes."""
    anonymous = 0
    files: collections.Counter[str] = collections.Counter()
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if int(process.name) == os.getpid() or (process / "comm").read_text() == "sleep\n":
                continue
            totals = (process / "smaps_rollup").read_text()
            anonymous += sum(map(int, re.findall(r"Pss_(?:Anon|Shmem): +(\d+)", totals)))
            own: collections.Counter[str] = collections.Counter()
            for path, resident, private in MAPPING.findall((process / "smaps").read_text()):
                own[re.sub(r"/(node|nomad)\d/", "/", path)] += int(resident) - int(private)
            files |= own  # the maximum
    return anonymous / NODES / 1024, files.total() / 1024


def measure(name: str, directory: pathlib.Path, options: argparse.Namespace) -> Report:
    """Runs inside the namespaces."""
    if [interface for _, interface in socket.if_nameindex()] != ["lo"] or os.getpid() != 1:
        raise Failed("this is not an isolated namespace")
    singles, count = (2, 24) if options.smoke else (9, 45)
    os.mkfifo(directory / "started")
    pipe = os.open(directory / "started", os.O_RDWR)
    command = ["/bin/sh", "-c", f"echo > {shlex.quote(str(directory / 'started'))}; exec sleep 3600"]

    def wait_until_running(left: int) -> None:
        while left > 0:
            if not select.select([pipe], [], [], 120)[0]:
                raise Failed(f"{left} workloads of {name} have not started")
            left -= len(os.read(pipe, left))

    system = SYSTEMS[name](directory, options)
    time.sleep(2)  # here and below: until the work that follows a start has ended
    anonymous, files = memory_per_node_mib()
    out: Report = {"idle": anonymous + files, "anonymous": anonymous}
    latencies = []
    for n in range(singles):
        began = time.perf_counter()
        system.submit(f"single{n}", command)
        wait_until_running(1)
        latencies.append((time.perf_counter() - began) * 1000)
        time.sleep(0.5)
    out["latency"] = statistics.median(latencies)

    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        began = time.perf_counter()
        list(pool.map(lambda n: system.submit(f"many{n}", command), range(count)))
    system.wait_until_placed("many", count)
    out["placed"] = count / (time.perf_counter() - began)
    wait_until_running(count)
    out["started"] = count / (time.perf_counter() - began)
    time.sleep(2)
    out["memory"] = sum(memory_per_node_mib())
    out["spread"] = sorted(collections.Counter(system.nodes_of_workloads()).values())
    if len(out["spread"]) != NODES or out["spread"][0] < (singles + count) / NODES / 2:
        raise Failed(f"{name} has not spread the workloads: {out['spread']}")

    began = time.perf_counter()
    system.submit("batch", command, count)
    system.wait_until_placed("batch", count)
    out["batch"] = count / (time.perf_counter() - began)
    return out


def measure_isolated(name: str, options: argparse.Namespace) -> Report:
    with tempfile.TemporaryDirectory(prefix="blixard-bench.", dir=options.dir) as directory:
        load = os.getloadavg()[0]
        done = subprocess.run([*ISOLATED, sys.executable, __file__, *sys.argv[1:], "--inside", name, directory],
                              stdout=subprocess.PIPE, timeout=900, check=False)
        if done.returncode != 0:
            for log in sorted(pathlib.Path(directory).glob("*.log")):
                eprint(f"{log.name}:", *log.read_text(errors="replace").splitlines()[-10:], sep="\n  ")
            raise Failed(f"the run of {name} has failed")
    return {**json.loads(done.stdout), "load": load}


def compare(options: argparse.Namespace) -> Report:
    runs: dict[str, list[Report]] = {name: [] for name in SYSTEMS}
    for number in range(1 if options.smoke or options.quick else 3):
        for name in sorted(SYSTEMS, reverse=number % 2 == 1):
            runs[name].append(run := measure_isolated(name, options))
            print(f"{name:8}", *(f"{key} {run[key]:7.1f}" for key in (*FIGURES, "load")), f"on nodes {run['spread']}")
    results = []
    for key, title in FIGURES.items():
        ours, theirs = (statistics.median(run[key] for run in runs[name]) for name in SYSTEMS)
        results.append((f"{title.split(' (')[0]} / Nomad's", ours / theirs, TARGETS.get(key)))
        print(f"{title}: {ours:.1f} / {theirs:.1f} = {ours / theirs:.2f} (target {TARGETS.get(key, 'none')})")
    return {"runs": runs, "results": results}


def main() -> int:
    parser = parser_of(__doc__, "one round with 26 workloads", "one round instead of three")
    parser.add_argument("--nomad", type=absolute, default=str(pathlib.Path.home() / ".cache/blixard/nomad/bin/nomad"),
                        help="the program nomad [%(default)s]")
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not os.access(options.nomad, os.X_OK):
        eprint(f"nomad: there is no {options.nomad}; `scripts/deps bench` installs it with micromamba")
        return SKIPPED
    try:
        if options.inside:
            print(json.dumps(measure(options.inside[0], pathlib.Path(options.inside[1]), options)))
            return 0
        if (probe := subprocess.run([*ISOLATED, "true"], capture_output=True, text=True, check=False)).returncode != 0:
            eprint(f"nomad: cannot create the namespaces: {probe.stderr.strip()}")
            return SKIPPED
        report = compare(options)
    except (AssertionError, Failed, subprocess.TimeoutExpired) as failed:
        eprint(f"nomad: {failed}")
        return 1
    if options.json:
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps(report, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
