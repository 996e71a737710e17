#!/usr/bin/env python3
"""Measures the CPU time of each changing command in an empty cluster, beside 1,000 VMs and beside 10,000.

    many_vms.py --bin BLIXARD [--smoke] [--json FILE]

One node with TLS and routed networking runs in a network namespace of its own, which requires root. A second one serves
migrations and drains, and is not measured. The cluster has 20 rules, 10 services with 5 VMs each, two policies, one
running VM and a notification target. The other VMs are stopped, and have labels that the rules select; `network_bench`
covers running VMs on other hosts. All commands share one connection. A command's cost is the CPU time of the node from
its start until 0.1 s after its end, when the host's network has been updated; `kv get` shows how much of that any
command costs. `apply` is also measured with its client, which does half of the work. The results are medians, and the
idle node's CPU use is reported beside them.

Exits with 0 if the benchmark ran (even if it missed a target), 1 on an error, and 77 if it cannot run on this host.
"""
from __future__ import annotations

import argparse
import collections
import ctypes
import http.server
import pathlib
import statistics
import subprocess
import sys
import threading
import time
from typing import TYPE_CHECKING

from compare import Failed, Report, eprint
from on_cluster import parser_of, run
from with_qemu import Metric

if TYPE_CHECKING:
    from harness import Cluster, Node

CLONE_NEWNET = 0x40000000
WITH_CLIENT = "apply, with its client"
TARGETS = {"vm create": "<= 1.5 x", "apply": "<= 2 x", WITH_CLIENT: "<= 2 x"}
OTHER_TARGET = "<= 2 x"
WORST_LISTED = 5
# Each round leaves the cluster as it found it. DIR has a stack with one VM, an image and the directory of a pool.
ROUND = """
vm create one --stopped --backend qemu --memory 128M --disk 16M --label team=1
vm set one --label team=2
vm stop --label app=web2
vm rename one two
vm start two --wait
vm pause two
vm resume two
vm suspend two
vm stop two --force --wait
vm delete two --now --yes
apply DIR/stack.yaml
vm delete stacked --now --yes
disk create data --size 1M
disk set data --size 2M
disk attach data seed
disk detach data
disk delete data
image add picture DIR/image.raw
image delete picture
vm import DIR/image.raw imported
vm delete imported --yes
trash delete imported --yes
snapshot create seed@now
snapshot restore seed now
vm start seed --wait
vm stop seed --force --wait
snapshot delete seed@now
backup create seed DIR/backups/
backup run seed
policy run offsite --wait
backup protect seed
backup unprotect seed
vm start seed --wait
backup attach seed
backup detach seed
vm stop seed --force --wait
backup restore --vm seed --as restored --stopped
vm delete restored --now --yes
backup delete seed --all --yes
vm delete seed --yes
vm undelete seed
pool add spare DIR/pool --node 1
disk move seed --pool spare
disk move seed --pool default
pool add spare DIR/pool --node 1 --replace
pool remove spare
disk verify pair
vm migrate roamer --to 2 --until-done
node drain 2 --force
node undrain 2 --back
vm restart roamer --wait
vm migrate roamer --to 1 --until-done
access grant alice operator --tenant shop
token create alice
token revoke ID
access revoke alice --tenant shop
access delete alice
sso set --issuer https://127.0.0.1:1 --client-id blixard --no-check
sso delete
notify create extra --webhook http://127.0.0.1:1/ --kind backup
notify delete extra
notify test hook
network create lab --subnet 10.88.0.0/24
network set lab --inbound deny
network delete lab
rule create extra --to app=web0 --from team=extra --port 22
rule delete extra
service create extra --select app=web0 --publish 7999:80
service set extra --select app=web1
service delete extra
policy create extra --label app=web1 --do stop --at 03:00
policy set extra --at 04:00
policy delete extra
policy create second --label app=web1 --to DIR/second --secrets DIR/secrets --cluster-state off
policy delete second
policy forget DIR/second --yes
quota set shop --vms 5
quota delete shop
node cordon 1
node uncordon 1
cluster set --keep-deleted 2d
cluster set --keep-deleted 1d
cluster rebalance --apply
cluster transfer 2
cluster transfer 1
problem silence node.no_kvm --for 1h
problem unsilence node.no_kvm
kv put key value
kv get key
kv cas key value other
kv delete key
""".strip().splitlines()


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def cpu_ms(pid: int) -> float:
    return 1000 * time.clock_gettime((~pid << 3) | 2)  # what clock_getcpuclockid() returns


class Shell:
    """A `blixard repl` that runs one command at a time. It exits at the first error."""

    def __init__(self, program: str, node: Node) -> None:
        import harness
        self.last_line = harness.run("ctl", "help", "quit")[1].splitlines(keepends=True)[-1]
        self.process = subprocess.Popen([program, "repl", "--connect", node.address], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                        env=harness.environment(**node.client_env))

    def __call__(self, line: str) -> None:
        assert self.process.stdin and self.process.stdout
        print(f"{line} --timeout 120\nhelp quit", file=self.process.stdin, flush=True)  # the help marks the end
        output = ""
        for answer in self.process.stdout:
            if answer == self.last_line:
                return
            output += answer
        raise Failed(f"{line}: {output}")


def furnish(ctl: Shell, directory: pathlib.Path) -> None:
    receiver = http.server.HTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    ctl(f"notify create hook --webhook http://127.0.0.1:{receiver.server_port}/")
    ctl("policy create nightly --label app=web0 --do snapshot")
    ctl("vm create running --label app=web0")
    ctl("vm create roamer --backend process --command 'sleep infinity' --memory 16M")
    ctl("vm create seed --backend qemu --memory 128M --disk 16M --replicas 1 --wait")
    ctl("vm stop seed --force --wait")
    (directory / "secrets").write_text("RESTIC_PASSWORD=of a benchmark\n")
    ctl(f"policy create offsite --vm seed --to {directory}/target --secrets {directory}/secrets --test off "
        f"--cluster-state off --at {time.strftime('%H:%M', time.gmtime(time.time() + 12 * 3600))} --zone UTC")
    ctl("backup run seed")
    for n in range(10):
        ctl(f"vm create web{n}-{{1..5}} --stopped --label app=web{n}")
        ctl(f"service create web{n} --select app=web{n} --publish {8000 + n}:80")
    for n in range(20):
        ctl(f"rule create r{n} --to app=web{n % 10} --from team={n} --port 80")


def name_of(line: str) -> str:
    """Returns the command's name. If the round has it several times, the later ones are numbered."""
    name = "apply" if line.startswith("apply") else " ".join(line.split()[:2])
    number = sum(other.startswith(name + " ") for other in ROUND[:ROUND.index(line)])
    return f"{name} ({number + 1})" if number else name


def costs(node: Node, ctl: Shell, directory: pathlib.Path, rounds: int) -> dict[str, float]:
    found: dict[str, list[float]] = collections.defaultdict(list)
    for _ in range(rounds):
        for line in ROUND:
            name = name_of(line)
            if line.endswith(" ID"):
                line = line.replace("ID", node.ok("token", "list")["tokens"][0]["id"])
            before, client_before = cpu_ms(node.pid), cpu_ms(ctl.process.pid)
            ctl(line.replace("DIR", str(directory)))
            time.sleep(0.1)
            found[name].append(cpu_ms(node.pid) - before)
            if name == "apply":
                found[WITH_CLIENT].append(found[name][-1] + cpu_ms(ctl.process.pid) - client_before)
    total = sum(sum(all_ms) for name, all_ms in found.items() if name != WITH_CLIENT)
    return {name: statistics.median(all_ms) for name, all_ms in found.items()} | {"all commands": total / rounds}


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    from certificates import Certificates
    certs = Certificates(cluster.directory / "certs", 1, 2)
    cluster.client_env = certs.env("client")
    node = cluster.add("--network", "routed", *certs.flags("node-1"))
    directory = cluster.directory
    (directory / "stack.yaml").write_text("stack: one\nvms:\n  stacked: {state: stopped, label: {team: 1}}\n")
    (directory / "image.raw").write_bytes(bytes(range(256)) * 4096)
    for name in ("pool", "backups", "target", "second"):
        (directory / name).mkdir()
    ctl = Shell(options.bin, node)
    furnish(ctl, directory)
    cluster.add("--network", "off", *certs.flags("node-2"))
    ctl("vm create pair --backend qemu --memory 128M --disk 16M --replicas 2 --wait")
    ctl("vm stop pair --force --wait")
    batch, rounds = (1, 1) if options.smoke else (500, 5)
    sizes, idle, made = {}, {}, 0
    for batches in (0, 2, 20):
        for team in range(made, batches):
            ctl(f"vm create x{team}-{{1..{batch}}} --stopped --label team={team}")
        made = batches
        time.sleep(rounds / 2)
        before = cpu_ms(node.pid)
        time.sleep(rounds)
        idle[batch * batches] = (cpu_ms(node.pid) - before) / rounds / 10
        sizes[batch * batches] = costs(node, ctl, directory, rounds)
    ctl.process.communicate()
    empty, *_, full = sizes.values()
    others = sorted(empty.keys() - TARGETS, key=lambda name: empty[name] / full[name])
    return {"ms": sizes, "idle_percent": idle, "results": [
        Metric(name, "ms", full[name], empty[name], TARGETS.get(name, OTHER_TARGET))
        for name in (*TARGETS, *others[:WORST_LISTED])]}


def print_report(report: Report) -> None:
    sizes = report["ms"]
    print(f"{'ms beside VMs:':24}", *(f"{size:7}" for size in sizes), "  ratio")
    for name in sizes[0]:
        times = [of[name] for of in sizes.values()]
        print(f"{name:24}", *(f"{ms:7.1f}" for ms in times), f"{times[-1] / times[0]:7.2f}")
    print(f"{'idle, % of a core':24}", *(f"{percent:7.1f}" for percent in report["idle_percent"].values()))


def main() -> int:
    options = parser_of(__doc__, "20 VMs").parse_args()
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        eprint("many_vms: needs root, and network namespaces")
        return 77
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return run("many_vms", options, measure, print_report, nodes=0)


if __name__ == "__main__":
    sys.exit(main())
