"""Simulates hosts on a private LAN. Each host is a network namespace with one link to a bridge, to which the test
process is also attached. A test can cut a link and count the bytes sent over it.
"""
import concurrent.futures
import ctypes
import json
import os
import pathlib
import shutil
import subprocess
import unittest

from harness import BIN, Node

ROOT = pathlib.Path(__file__).resolve().parents[3]
PREFIX = "10.99.0."
TEST = PREFIX + "254"  # the address of the test process, and the hosts' default gateway
CLONE_NEWNET = 0x40000000


def sh(*words, **more):
    return subprocess.run(words, check=True, capture_output=True, text=True, **more).stdout


def require(*programs):
    """Skips the module if one of the programs is missing or the user is not root."""
    missing = [p for p in ("ip", "nsenter", *programs) if shutil.which(p) is None]
    if missing or os.geteuid() != 0:
        raise unittest.SkipTest(f"{missing or 'root'} is needed")


def enter():
    """Moves this process into a new network namespace, which is deleted when it exits. Call it before starting any
    thread. Skips the module if that is not permitted.
    """
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise unittest.SkipTest(f"unshare: {os.strerror(ctypes.get_errno())}")
    sh("ip", "-batch", "-", input="link set lo up\nlink add lan type bridge\nlink set lan up\n"
       f"addr add {TEST}/24 dev lan\n")


def serve_dhcp(case, addresses):
    """Runs a DHCP server, as a router would, until the test ends. `addresses` maps MAC addresses to IP addresses."""
    settings, leases = case.directory / "udhcpd.conf", case.directory / "leases"
    leases.touch()
    settings.write_text(f"interface lan\nstart {min(addresses.values())}\nend {max(addresses.values())}\n"
                        f"lease_file {leases}\npidfile {case.directory}/udhcpd.pid\noption subnet 255.255.255.0\n"
                        + "".join(f"static_lease {mac} {address}\n" for mac, address in addresses.items()))
    server = subprocess.Popen(["busybox", "udhcpd", "-f", settings], stderr=subprocess.DEVNULL)
    case.addCleanup(server.wait)
    case.addCleanup(server.kill)


def namespace(number):
    return f"blixard-{os.getpid()}-{number}"


def on_host(number, what):
    """Calls `what` in the host's network namespace and returns its result. Sockets that it opens stay on that host."""

    def there():
        with open(f"/run/netns/{namespace(number)}", "rb") as space:
            if ctypes.CDLL(None, use_errno=True).setns(space.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")
        return what()

    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(there).result()


def add_host(case, number, binary=BIN):
    """Creates a host with the address PREFIX + number and returns a wrapper script that runs Blixard on it."""
    name = namespace(number)
    sh("ip", "netns", "add", name)
    case.addCleanup(sh, "ip", "netns", "del", name)
    sh("ip", "-batch", "-", input=f"link add p{number} type veth peer name eth0 netns {name}\n"
       f"link set p{number} master lan up\n")
    # The kernel removes the link of a deleted namespace only later, when the next test may want its name.
    case.addCleanup(subprocess.run, ["ip", "link", "del", f"p{number}"], capture_output=True, check=False)
    sh("ip", "-n", name, "-batch", "-", input="link set lo up\nlink set eth0 up\n"
       f"addr add {PREFIX}{number}/24 dev eth0\nroute add default via {TEST}\n")
    program = case.directory / f"blixard{number}"
    program.write_text(f'#!/bin/sh\nexec nsenter --net=/run/netns/{name} "{binary}" "$@"\n')
    program.chmod(0o755)
    return str(program)


def add_node(case, cluster, *flags, has_real_packets=False, has_bridge=False):
    """Starts another node on a new host. The first call creates the cluster."""
    number = len(cluster.nodes) + 1
    node = Node(cluster.directory, number, [*cluster.flags, *flags], cluster.env)
    node.client_env = cluster.client_env
    node.program = add_host(case, number, cluster.program)
    if has_real_packets:  # no larger than the MTU, and with Debian's congestion control
        sh("ip", "-n", namespace(number), "-batch", "-", input="link set eth0 gso_max_segs 1\n"
           f"route replace {PREFIX}0/24 dev eth0 congctl cubic\n")
    if has_bridge:
        sh("ip", "-n", namespace(number), "-batch", "-", input="link add br0 up type bridge\naddr flush dev eth0\n"
           f"link set eth0 master br0\naddr add {PREFIX}{number}/24 dev br0\nroute add default via {TEST}\n")
    node.address, node.metrics = f"{PREFIX}{number}:7001", f"{PREFIX}{number}:9464"
    cluster.nodes.append(node)
    return node.start(*(["--join", f"{PREFIX}1:7001"] if number > 1 else ["--bootstrap"]))


def cut(number):
    """Silently drops all traffic to and from the host."""
    sh("ip", "link", "set", f"p{number}", "nomaster")


def heal(number):
    sh("ip", "link", "set", f"p{number}", "master", "lan")


def bytes_sent_to(number):
    link = json.loads(sh("ip", "-statistics", "-json", "link", "show", f"p{number}"))[0]
    return link["stats64"]["tx"]["bytes"]
