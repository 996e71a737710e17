"""The operations in which the network between the nodes is half broken. Nothing may be lost.

The nodes share the loopback interface of the walk's own namespace. Each runs with its own group id (rig.py), by which
nftables marks the connections that it and its guards open.
"""
import contextlib
import time

import checks
import switches
from drive_steps import RETRY_SECONDS_MAX
from lan import sh
from rig import FIRST_GROUP, SECONDS
from step import Refused
from steps import lose_memory_on, migrate, node_of_vm, operation

MARKS = ", ".join(f"{FIRST_GROUP + number}: {number}" for number in range(1, 100))
# Every SYN resets the mark. Otherwise a client that reuses the port of a node's failed connection inherits its mark.
TABLE = f"""table ip walk {{
    chain opened {{
        type filter hook output priority 0
        tcp flags & (syn | ack) == syn ct mark set 0 ct mark set meta skgid map {{ {MARKS} }}
    }}
    chain faults {{ type filter hook input priority 0; }}
}}"""


def prepare(rig):
    """Call it before the nodes start."""
    if rig.has_own_network:
        sh("nft", "-f", "-", input=f"add table ip walk\ndelete table ip walk\n{TABLE}\n")


@contextlib.contextmanager
def dropping(rig, pairs, match=""):
    """Drops the matching packets from the first node of each pair to the second."""
    port = {node.number: node.address.rpartition(":")[2] for node in rig.members()}
    ways = [way for a, b in pairs for way in (f"{a} tcp dport {port[b]}", f"{b} tcp sport {port[a]}")]
    rig.script.append(f"# drop packets on the paths {pairs} {match}")
    sh("nft", "; ".join(f"add rule ip walk faults ct mark {way} {match} drop" for way in ways))
    try:
        yield
    finally:
        sh("nft", "flush chain ip walk faults")


def begin(s):
    """Returns the node that gets the fault."""
    if not s.rig.has_own_network:
        raise Refused
    node = node_of_vm(s)
    s.settle()
    s.hurry_guest()
    s.settle()  # lagging replicas get what the model has
    return node


def suffer(s, fault, node, state):
    """Keeps the fault until a path of the node has that state, and for longer than a lease."""
    def is_unnoticed():
        paths = s.rig.cluster.node(node).ok("cluster", "network", "--node", str(node))["paths"]
        if all(path["state"] not in state for path in paths):
            yield "a faulty path is not noticed", paths

    with fault:
        time.sleep(s.random.uniform(9, 25))
        checks.wait_until_equal(is_unnoticed)
    s.rig.script.append("# the network works again")
    time.sleep(2)  # the node may have just been declared down
    s.rig.wait_for_node(node, "ready")
    s.settle(RETRY_SECONDS_MAX + SECONDS)


@operation
def break_path(s):
    """One path fails, in one direction or both. Guests keep their memory, if the other paths are sound."""
    node = begin(s)
    other = s.random.choice(sorted(s.rig.up() - {node}))
    pairs = s.random.sample([(node, other), (other, node)], s.random.choice((1, 2)))
    # links.md: no handover "to a voter whose own path to the cut-off node is `failing` or `mtu`", or flaps at first
    for path in s.rig.read("cluster", "network", "--faults")["paths"]:
        ends = {path["from"], path["to"]} & {node, other}
        if path["state"] in ("failing", "mtu", "flapping") and len(ends) == 1:
            lose_memory_on(s, ends.pop())
            s.world.excused.add("vm.interrupted")
    suffer(s, dropping(s.rig, pairs), node, ["down"])


@operation
def spoil_link(s):
    """A host's link flaps, loses packets or drops the large ones. Only its own VMs may fail over."""
    node = begin(s)
    pairs = [pair for other in sorted(s.rig.up() - {node}) for pair in ((node, other), (other, node))]
    lose_memory_on(s, node)
    fault, states = s.random.choice((
        (switches.flapping(lambda: dropping(s.rig, pairs), s.random.uniform(2, 5), 2), ["flapping"]),
        (dropping(s.rig, pairs, f"numgen random mod 100 < {s.random.choice((5, 20))}"),
         ["lossy", "failing", "flapping"]),
        (dropping(s.rig, pairs, "meta length > 1100"), ["mtu"])))
    suffer(s, fault, node, states)


@operation
def migrate_on_slow_network(s):
    begin(s)
    s.rig.script.append("# all nodes share 20 Mbit/s")
    sh("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "20mbit", "burst", "32k", "latency", "50ms")
    try:
        migrate(s)
        s.settle()
    finally:
        sh("tc", "qdisc", "del", "dev", "lo", "root")
