#!/usr/bin/env python3
"""Tests a service with real nodes and guests, on hosts that are network namespaces. Its floating address survives the
loss of its node and is never on two hosts, and a client notices nothing of a drain.
"""
import collections
import http.client
import os
import pathlib
import signal
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import hosts  # noqa: E402
import lan  # noqa: E402
from harness import Case, eventually, main  # noqa: E402
from lan import PREFIX, TEST  # noqa: E402

ADDRESS = PREFIX + "50"


def setUpModule():
    hosts.enter()


def get(address=ADDRESS, port=80, seconds=2):
    """Returns the name of the VM that answers a new connection, or the error."""
    connection = http.client.HTTPConnection(address, port, timeout=seconds)
    try:
        connection.request("GET", "/name")
        return connection.getresponse().read().decode().strip()
    except (OSError, http.client.HTTPException) as error:
        return f"failed: {error!r}"
    finally:
        connection.close()


def holders():
    """Returns the hosts whose kernel has the address."""
    return [number for number in (1, 2, 3)
            if f" {ADDRESS}/" in lan.sh("ip", "-n", lan.namespace(number), "-o", "address", "show", "br0")]


class Repeater(threading.Thread):
    """Calls a function until the `with` block ends, and counts its results."""

    def __init__(self, function):
        super().__init__(daemon=True)
        self.function, self.results, self.done = function, collections.Counter(), threading.Event()

    def run(self):
        while not self.done.wait(0.02):
            self.results[self.function()] += 1

    def __enter__(self):
        self.start()
        return self.results

    def __exit__(self, *_):
        self.done.set()
        self.join()


class Service(Case):
    def start(self, *vms):
        cluster = hosts.Hosts(self.directory)
        self.clusters.append(cluster)
        cluster.start(3)
        cluster.ok("network", "create", "lan", "--bridge", "br0", "--subnet", PREFIX + "0/24", "--gateway", TEST,
                   "--floating", ADDRESS)
        for name, number in vms:
            cluster.ok("vm", "create", name, "--memory", "128M", "--node", str(number), "--label", "app=web",
                       *hosts.guest(self.directory), "--health", "http:80/name", "--health-interval", "1",
                       "--health-timeout", "20", "--health-boot", str(hosts.BOOT_SECONDS))
        for name, number in vms:
            address = cluster.ok("vm", "show", name)["nics"][0]["address"]
            hosts.wait_for_guest(cluster.node(number), address)
            hosts.run_in_guest(cluster.node(number), address, f"echo {name} > /tmp/www/name")
        cluster.ok("service", "create", "web", "--select", "app=web", "--publish", "80:80", "--network", "lan")
        self.wait_for_answers({name for name, _ in vms})
        return cluster

    def wait_for_answers(self, names, *where):
        eventually(f"{names} answer", lambda: {get(*where) for _ in range(4)} == names, hosts.BOOT_SECONDS)

    def test_a_drain_moves_the_address_and_the_vm_without_a_failed_connection(self):
        cluster = self.start(("a", 1), ("b", 2))
        self.assertEqual(holders(), [1])
        _, refused = cluster.ctl("cluster", "join", "4", f"{ADDRESS}:7001")
        self.assertIn("floating address of a service", refused["error"]["message"])
        cluster.ok("vm", "set", "a", "--node", "any")
        with Repeater(lambda: get(seconds=30)) as answers, Repeater(lambda: len(holders())) as counts:
            cluster.ok("node", "drain", "1", timeout=hosts.BOOT_SECONDS)
            self.wait_for_answers({"a", "b"})
        self.assertEqual(set(answers), {"a", "b"}, answers)
        self.assertEqual(max(counts), 1)
        self.assertEqual(cluster.ok("vm", "show", "a")["last_move"]["outcome"], "arrived")
        self.assertEqual(holders(), [cluster.ok("service", "show", "web")["node"]])
        self.assertNotIn(1, holders())

        # A rule about the client holds on every host, and an unhealthy VM gets no connections.
        cluster.ok("service", "create", "ports", "--select", "app=web", "--publish", "8080:80")
        entries = [(ADDRESS, 80), *((PREFIX + number, 8080) for number in "123")]
        cluster.ok("rule", "create", "keep-out", "--deny", "--from-address", TEST)
        for entry in entries:
            eventually(f"{entry} refuses", lambda entry=entry: all("No route" in get(*entry) for _ in "ab"))
        cluster.ok("rule", "delete", "keep-out")
        hosts.run_in_guest(cluster.node(2), cluster.ok("vm", "show", "b")["nics"][0]["address"], "rm /tmp/www/name")
        for entry in entries:
            self.wait_for_answers({"a"}, *entry)

    def test_the_address_leaves_a_node_that_is_killed_stopped_or_cut_off(self):
        cluster = self.start(("a", 3))
        cluster.ok("node", "cordon", "3")  # the address prefers the other two

        def restart(node):
            node.start()

        def stop(node):
            os.kill(node.process.pid, signal.SIGSTOP)

        def resume(node):
            os.kill(node.process.pid, signal.SIGCONT)

        faults = {"SIGKILL": (lambda node: node.kill(), restart), "SIGSTOP": (stop, resume),
                  "partition": (lambda node: lan.cut(node.number), lambda node: lan.heal(node.number))}
        for name, (begin, end) in faults.items():
            with self.subTest(name), Repeater(lambda: len(holders())) as counts:
                (before,) = holders()
                other = 3 - before
                since = time.monotonic()
                begin(cluster.node(before))
                eventually("another host has the address", lambda other=other: holders() == [other])
                eventually("the service answers", lambda: get(seconds=0.5) == "a")
                print(f"{name}: the service answers after {time.monotonic() - since:.1f} s", file=sys.stderr)
                end(cluster.node(before))
                cluster.wait_ready()
                eventually("the node is back", lambda before=before: cluster.ok(
                    "node", "show", str(before))["state"] == "ready")
                self.assertEqual(holders(), [other])
                self.assertEqual(max(counts), 1)
                self.assertIn(0, counts, "the old address expires before the new one is added")


if __name__ == "__main__":
    main()
