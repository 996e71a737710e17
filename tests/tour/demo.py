#!/usr/bin/env python3
"""`scripts/run --demo`: a guest keeps its acknowledged writes through a live migration and the death of its host.

It prints each command and its result, and exits with 1 if a record is missing or a step fails. The three nodes use
free ports on loopback and a temporary directory, which is removed with all their processes, also after a signal.
"""
import contextlib
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "integration/lib"))
import guests  # noqa: E402
from descendants import adopt_descendants, kill_descendants  # noqa: E402
from harness import BIN, Cluster, Node, environment  # noqa: E402
from ledger import SLOW, WRITE, Ledger  # noqa: E402

# One machine runs all three hosts and an emulated guest, so a node that has to wait for a core must not lose its role.
SETTINGS = {"BLIXARD_BACKEND": "qemu", "BLIXARD_NETWORK": "off", "BLIXARD_MEMORY": "1G", "BLIXARD_DISK": "1G",
            "BLIXARD_ELECTION_MIN_MS": "2000", "BLIXARD_ELECTION_MAX_MS": "2500"}
RECORDS_PER_STEP = 10
LINES_MAX = 16
HOT_PATHS = "AREA|without a lock|status page|allocations per frame|per sync|peer: hit"


def say(text: str, style: str = "") -> None:
    is_styled = style and sys.stdout.isatty() and not os.environ.get("NO_COLOR")
    print(f"\033[{style}m{text}\033[0m" if is_styled else text, flush=True)


def heading(text: str) -> None:
    say(f"\n== {text}\n", "1")


def typed(line: str) -> None:
    say(f"$ {line.replace(shlex.quote(BIN), 'blixard').replace(os.getcwd() + '/', '')}", "36")


class Demo:
    def __init__(self) -> None:
        self.nodes = Cluster(pathlib.Path.cwd(), [], {**SETTINGS, "BLIXARD_GUEST_DIR": str(guests.make(agent=True))})
        self.ledger = Ledger(self.nodes, "db", self.blixard)
        self.connect = ""

    def shell(self, line: str) -> str:
        """Shows and runs a command line, which must succeed. Of a long output, only both ends are shown."""
        typed(line)
        done = subprocess.run(["bash", "-o", "pipefail", "-c", line], env=environment(BLIXARD_CONNECT=self.connect),
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=2 * SLOW, check=False)
        lines = done.stdout.splitlines()
        say("\n".join(lines if len(lines) <= LINES_MAX else [*lines[:3], "    ...", *lines[-2:]]))
        if done.returncode != 0:
            raise AssertionError(f"the command exited with {done.returncode}")
        return done.stdout

    def blixard(self, *words: str, grep: str = "") -> str:
        return self.shell(shlex.join([BIN, *words]) + (f" | grep -E {shlex.quote(grep)}" if grep else ""))

    def show_start(self, node: Node) -> None:
        assert node.process
        typed(shlex.join(node.process.args) + " &")

    def write_records(self) -> None:
        self.ledger.wait_for_records(RECORDS_PER_STEP)
        say(f"{len(self.ledger.acknowledged)} records are acknowledged so far.")

    def start(self) -> None:
        heading("1. Three nodes, and an emulated guest that writes to a replicated disk")
        typed("export " + " ".join(f"{name}={value}" for name, value in SETTINGS.items()))
        for _ in range(3):
            self.show_start(self.nodes.add())
        self.nodes.wait_ready().wait_voters()
        self.connect = ",".join(node.address for node in self.nodes)
        typed(f"export BLIXARD_CONNECT={self.connect}")
        self.blixard(*"vm create db --memory 192M --disk 16M --replicas 3 --append quiet".split())
        self.blixard("wait", "vm", "db", "--timeout", str(SLOW))
        self.nodes.ok("vm", "exec", "db", "--", "true", timeout=SLOW)
        self.ledger.wait_for_replicas(3)
        say("From now on a client runs this for N = 1, 2, 3 and so on, and notes each success:")
        typed(f'blixard vm exec db -- sh -c "{WRITE.format("$N")}"')

    def migrate_and_kill(self) -> tuple[Node, float]:
        """Returns the dead host, and the outage in seconds."""
        heading("2. The VM migrates live, and then its new host dies")
        host = next(node for node in self.nodes.followers() if node.number != self.ledger.vm()["node"])
        self.ledger.migrate(host)
        self.write_records()
        self.ledger.wait_for_replicas(3)
        typed(f"kill -KILL {' '.join(map(str, [host.pid, *host.guards()]))}"
              f"  # node {host.number} and the VM's guard; QEMU dies with its guard")
        say("The others wait until its lease has expired, and then boot the VM from a replica.")
        return host, self.ledger.fail_over(host)

    def check_records(self, outage_seconds: float) -> None:
        say("The guest reads its disk, and prints the offset and number of each record. The numbers skip any\n"
            "writes that failed during the outage, which were not acknowledged:")
        missing, count = self.ledger.missing(), len(self.ledger.acknowledged)
        say(f"acknowledged: {count} records\non the disk:  {count - len(missing)} of them\n"
            f"outage:       {outage_seconds:.1f} s, with the failover delay and the guest's boot", "1")
        if missing:
            raise AssertionError(f"acknowledged records are missing: {', '.join(map(str, missing))}")

    def bring_back(self, host: Node) -> None:
        say(f"\nNode {host.number} returns, and its replica catches up:")
        self.blixard("disk", "list")
        self.show_start(host.start())
        self.ledger.wait_for_replicas(3)
        self.blixard("disk", "list")
        self.blixard("disk", "verify", "db")

    def show_hot_paths(self) -> None:
        heading("4. The hot paths")
        say("All nodes share this machine with an emulated guest, and their counters include startup.\n"
            "./scripts/bench hotpaths measures each hot path by itself.")
        self.blixard("bench", "kv", "--clients", "64", "--seconds", "3")
        leader = self.nodes.leader()
        self.blixard("ctl", "--connect", leader.address, "hotpaths", grep=HOT_PATHS)
        say("The leader flag is an atomic in a mapped file, so any process can read it without asking the node:")
        flags = self.shell(f"for n in 1 2 3; do {shlex.quote(BIN)} status node$n --json | cut -d, -f1-4; done")
        if re.findall(r'"node":(\d),.*"is_leader":true', flags) != [str(leader.number)]:
            raise AssertionError(f"the flags do not show node {leader.number} as the leader")

    def run(self) -> None:
        self.start()
        with self.ledger:
            self.write_records()
            host, outage_seconds = self.migrate_and_kill()
            heading("3. The VM is back on another host")
            self.blixard("wait", "vm", "db")
            self.write_records()
        self.check_records(outage_seconds)
        self.bring_back(host)
        self.show_hot_paths()
        heading("No acknowledged write was lost. ./scripts/run gives you a cluster of your own.")


@contextlib.contextmanager
def temporary_workspace() -> Iterator[None]:
    adopt_descendants()
    with tempfile.TemporaryDirectory(prefix="blixard-demo.") as directory, contextlib.chdir(directory):
        tempfile.tempdir = os.environ["TMPDIR"] = directory
        try:
            yield
        finally:
            kill_descendants()
            for state in pathlib.Path().glob("node*/vms/*/state.json"):  # a killed guard leaves its VM's control group
                with contextlib.suppress(OSError, ValueError):
                    os.rmdir(json.loads(state.read_text()).get("cgroup", ""))


def main() -> None:
    with temporary_workspace():
        try:
            Demo().run()
        except (AssertionError, OSError, subprocess.SubprocessError) as failure:
            for node in Node.instances:
                print(f"--- the log of node {node.number}", *node.log().splitlines()[-5:], sep="\n", file=sys.stderr)
            sys.exit(f"the demo failed: {failure}")


if __name__ == "__main__":
    main()
