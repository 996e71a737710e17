#!/usr/bin/env python3
"""Measures the HTTP API: call latency, the effect of event streams on puts, and the memory of idle streams.

    http_api.py --bin BLIXARD [--smoke] [--json FILE]

Calls are sent one at a time to the leader of three nodes, alternating between a persistent HTTP connection and one
`ctl --jsonl` process; both return the same JSON. The results are medians. Puts come from `bench kv` with 64 clients,
with and without 100 event streams that are being read. Memory is the growth of a node with TLS from 1,000 idle
streams, and from 100 unread consoles of a VM that prints continuously.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import contextlib
import json
import pathlib
import re
import resource
import ssl
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from compare import Failed, Report
from on_cluster import bench, parser_of, result_of, run
from with_qemu import Metric, print_metrics

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

CALLS = {"kv put k v": ("kv/put", '{"key":"k","value":"v"}'), "kv get k": ("kv/get?key=k", ""),
         "vm show v0": ("vm/show?name=v0", ""), "vm list": ("vm/list", "")}


def microseconds(call: Callable[[], bytes], times: int) -> float:
    took = []
    for _ in range(times):
        began = time.perf_counter()
        answer = call()
        took.append(time.perf_counter() - began)
        if not answer.startswith(b'{"op":"ok"'):
            raise Failed(answer[:300].decode())
    return statistics.median(took) * 1e6


def calls(node: Node, options: argparse.Namespace) -> list[Metric]:
    import api
    results = []
    words = [options.bin, "ctl", "--connect", node.address, "--jsonl"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as ctl, \
            api.connect(node.url) as line, line.makefile("rb") as answers:
        def native(command: str) -> bytes:
            assert ctl.stdin and ctl.stdout
            ctl.stdin.write(command.encode() + b"\n")
            ctl.stdin.flush()
            return ctl.stdout.readline()

        def by_http(request: bytes) -> bytes:
            line.sendall(request)
            while answers.readline() != b"\r\n":
                pass
            return bytes(answers.readline())
        for i in range(100):
            microseconds(lambda: native(f"vm create v{i} --stopped --memory 32M"), 1)
        for command, (path, body) in CALLS.items():
            request = (f"{'POST' if body else 'GET'} /v1/{path} HTTP/1.1\r\nContent-Type: application/json\r\n"
                       f"Content-Length: {len(body)}\r\n\r\n{body}").encode()
            rounds = [(microseconds(lambda: by_http(request), options.calls),
                       microseconds(lambda: native(command), options.calls)) for _ in range(options.rounds)]
            http_us, native_us = (statistics.median(side) for side in zip(*rounds))
            results.append(Metric(f"`{command}`, vs. the native protocol", "us", http_us, native_us, "<= 1.3 x"))
    return results


def puts(node: Node, options: argparse.Namespace) -> list[Metric]:
    import api

    def rate(streams: int) -> float:
        with contextlib.ExitStack() as stack:
            opened = [stack.enter_context(contextlib.closing(api.Events(api.Api(node.url)))) for _ in range(streams)]
            load = bench(options.bin, [node], 64, options.seconds)
            while opened and load.poll() is None:
                for stream in opened:
                    stream.skip_to_pulse()
        return float(result_of(load)["ops_per_second"])
    rate(0)  # creates the keys and warms up the log
    ratios = []
    for number in range(options.rounds):
        rates = {streams: rate(streams) for streams in (0, options.streams // 10)[:: -1 if number % 2 else 1]}
        ratios.append(rates[options.streams // 10] / rates[0])
    return [Metric(f"puts with {options.streams // 10} streams / without", "", statistics.median(ratios), None,
                   ">= 0.95")]


def memory(directory: pathlib.Path, options: argparse.Namespace) -> list[Metric]:
    import api
    import certificates
    import harness
    certs = certificates.Certificates(directory / "certs", 9)
    node = harness.Node(directory, 9, ["--backend", "process", *certs.flags("node-9")])
    node.client_env = certs.env("node-9")

    def megabytes() -> float:
        return int(re.findall(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[0]) / 1000
    with contextlib.ExitStack() as stack:
        stack.callback(node.end)
        node.start("--bootstrap")
        node.ok("vm", "create", "loud", "--memory", "32M", "--command", "yes")
        node.ok("wait", "vm", "loud")
        tls = ssl.create_default_context(cafile=certs.files("client")[0])
        tls.set_ecdh_curve("X25519")  # as browsers and curl do; some builds of Python offer only P-256
        client = api.Api(node.url, node.ok("token", "create", "alice")["token"], tls)
        before = megabytes()
        streams = [stack.enter_context(contextlib.closing(api.Events(client, tenant="quiet")))
                   for _ in range(options.streams)]
        if refused := [one.body for one in streams if one.status != 200]:
            raise Failed(json.dumps(refused[0]))
        for stream in 2 * streams:
            stream.skip_to_pulse()
        with_streams = megabytes()
        for _ in range(options.streams // 10):
            stack.enter_context(contextlib.closing(api.Console(client, name="loud")))
        time.sleep(options.seconds)
        with_consoles = megabytes()
    return [Metric(f"memory of {options.streams:,} idle streams with TLS", "MB", with_streams - before, None, "<= 20"),
            Metric(f"memory of {options.streams // 10} consoles that are not read", "MB", with_consoles - with_streams,
                   None, "<= 20")]


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    node = cluster.leader()
    return {"results": calls(node, options) + puts(node, options) + memory(pathlib.Path(cluster.directory), options)}


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    options = parser_of(__doc__, "one short round with 20 streams").parse_args(arguments)
    options.rounds, options.calls, options.seconds, options.streams = (
        (1, 5, 1, 20) if options.smoke else (5, 300, 4, 1000))
    return options


if __name__ == "__main__":
    sys.exit(run("http_api.py", options_of(sys.argv[1:]), measure, print_metrics))
