#!/usr/bin/env python3
"""Measures the memory and CPU time that long lists take, and how long other requests wait for them.

    long_lists.py --bin BLIXARD [--smoke] [--json FILE]

One node has 10,000 stopped VMs. It is restarted before each list whose memory is measured, so that the list cannot
reuse what another has freed. Memory is the growth of the peak resident size, and CPU time that of all the node's
threads. Meanwhile, a second connection repeats `vm show`. The results are medians.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import re
import statistics
import subprocess
import sys
import time
from typing import TYPE_CHECKING

from compare import Failed, Report
from on_cluster import parser_of, run
from with_qemu import Metric, print_metrics

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

LISTS = {"`vm list`": "vm/list", "`vm list --sort`": "vm/list?sort=memory", "`disk list`": "disk/list",
         "`event list`": "event/list?n=10000"}


def mebibytes(pid: int, key: str) -> float:
    return int(re.findall(rf"{key}:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def cpu_seconds(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def fetch(link: http.client.HTTPConnection, path: str) -> None:
    link.request("GET", f"/v1/{path}")
    response = link.getresponse()
    if response.status != 200:
        raise Failed(f"{path}: {response.read(300)!r}")
    while response.read(1 << 20):
        pass


def fetch_once(node: Node, path: str) -> None:
    with contextlib.closing(http.client.HTTPConnection(node.http, timeout=300)) as link:
        fetch(link, path)


def growth(cluster: Cluster, path: str, clients: int) -> float:
    node = cluster[0]
    node.kill()
    node.start()
    cluster.wait_ready()
    fetch_once(node, "vm/list?limit=1")
    pathlib.Path(f"/proc/{node.pid}/clear_refs").write_text("5")
    before = mebibytes(node.pid, "VmRSS")
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        list(pool.map(lambda _: fetch_once(node, path), range(clients)))
    return mebibytes(node.pid, "VmHWM") - before


def cpu_of_list(node: Node) -> float:
    before = cpu_seconds(node.pid)
    fetch_once(node, "vm/list")
    return cpu_seconds(node.pid) - before


def longest_wait_ms(node: Node) -> float:
    longest = 0.0
    with contextlib.closing(http.client.HTTPConnection(node.http, timeout=300)) as link, \
            concurrent.futures.ThreadPoolExecutor(1) as pool:
        listing = pool.submit(fetch_once, node, "vm/list")
        while not listing.done():
            began = time.perf_counter()
            fetch(link, "vm/show?name=vm-1")
            longest = max(longest, time.perf_counter() - began)
        listing.result()
    return longest * 1000


def peak_of_client(node: Node, program: str, *words: str) -> float:
    """Reads the peak while the client waits for its last output to be read, because rusage includes this process."""
    peak = 0.0
    with subprocess.Popen([program, "ctl", "--connect", node.address, "-o", "json", *words],
                          stdout=subprocess.PIPE) as client:
        assert client.stdout
        while os.read(client.stdout.fileno(), 1 << 16):
            with contextlib.suppress(IndexError):  # it has exited
                peak = mebibytes(client.pid, "VmHWM")
    if client.returncode != 0:
        raise Failed(f"{words}: exit {client.returncode}")
    return peak


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    node, rounds, vms = cluster[0], range(options.rounds), f"{options.vms:,} VMs"
    for first in range(1, options.vms, 1000):
        node.ok("vm", "create", f"vm-{{{first}..{min(first + 999, options.vms)}}}", "--backend", "process", "--command",
                "true", "--stopped", "--label", "env=prod", timeout=120)
    results = [Metric(f"memory for {name} of {vms}", "MiB", growth(cluster, path, 1), None, "<= 20")
               for name, path in LISTS.items()]
    results += [
        Metric("CPU time for `vm list`", "s", statistics.median(cpu_of_list(node) for _ in rounds), None, "<= 0.5"),
        Metric("longest `vm show` during it", "ms", statistics.median(longest_wait_ms(node) for _ in rounds), None,
               "<= 50"),
        Metric("peak memory of `ctl -o json vm list`", "MiB", peak_of_client(node, options.bin, "vm", "list"), None,
               None)]
    with contextlib.suppress(http.client.HTTPException, ConnectionError):  # 0.10.0 cuts them off
        results.append(Metric("memory for four `vm list` at once", "MiB", growth(cluster, "vm/list", 4), None, "<= 80"))
    return {"results": results}


def options_of(arguments: list[str]) -> argparse.Namespace:
    options = parser_of(__doc__, "one round with 300 VMs").parse_args(arguments)
    options.rounds, options.vms = (1, 300) if options.smoke else (5, 10_000)
    return options


if __name__ == "__main__":
    sys.exit(run("long_lists.py", options_of(sys.argv[1:]), measure, print_metrics, nodes=1))
