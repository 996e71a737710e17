"""Hosts on a LAN of their own: network namespaces with one link each to a bridge, which the test is
on, too. A link can be cut, and what went through it is counted."""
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
NODES_MAX = 5
PREFIX = "10.99.0."
TEST = PREFIX + "254"  # where the test is, and the way out
CLONE_NEWNET = 0x40000000


def sh(*words, **more):
    return subprocess.run(words, check=True, capture_output=True, text=True, **more).stdout


def require(*programs):
    """Skips the module where one of them is missing, or the user may make no networks."""
    missing = [p for p in ("ip", "nsenter", *programs) if shutil.which(p) is None]
    if missing or os.geteuid() != 0:
        raise unittest.SkipTest(f"{missing or 'root'} is needed")


def enter():
    """From here on this process is on a network of its own, which ends with it. To be called before
    any thread is started. Skips the module where that is forbidden."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise unittest.SkipTest(f"unshare: {os.strerror(ctypes.get_errno())}")
    sh("ip", "-batch", "-", input="link set lo up\nlink add lan type bridge\nlink set lan up\n"
       f"addr add {TEST}/24 dev lan\n")


def serve_dhcp(case, addresses):
    """By DHCP, as a router does, until the test ends. `addresses`: by hardware address."""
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
    """What a function gives that is called on that host: its sockets stay there."""

    def there():
        with open(f"/run/netns/{namespace(number)}", "rb") as space:
            if ctypes.CDLL(None, use_errno=True).setns(space.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")
        return what()

    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(there).result()


def add_host(case, number):
    """A host with the address PREFIX + number; returns a program that runs Blixard there."""
    name = namespace(number)
    sh("ip", "netns", "add", name)
    case.addCleanup(sh, "ip", "netns", "del", name)
    sh("ip", "-batch", "-", input=f"link add p{number} type veth peer name eth0 netns {name}\n"
       f"link set p{number} master lan up\n")
    sh("ip", "-n", name, "-batch", "-", input="link set lo up\nlink set eth0 up\n"
       f"addr add {PREFIX}{number}/24 dev eth0\nroute add default via {TEST}\n")
    program = case.directory / f"blixard{number}"
    program.write_text(f'#!/bin/sh\nexec nsenter --net=/run/netns/{name} "{BIN}" "$@"\n')
    program.chmod(0o755)
    return str(program)


def add_node(case, cluster, *flags):
    """One more node of that cluster, on a host of its own, with certificates; the first one makes them
    and the cluster."""
    number = len(cluster.nodes) + 1
    certs = cluster.directory / "certs"
    if number == 1:
        sh(ROOT / "scripts/certs", certs, *map(str, range(1, NODES_MAX + 1)))
        cluster.client_env = {"BLIXARD_TLS_CA": f"{certs}/ca.pem", "BLIXARD_TLS_CERT": f"{certs}/client.pem",
                              "BLIXARD_TLS_KEY": f"{certs}/client.key"}
    tls = ("--tls-ca", f"{certs}/ca.pem", "--tls-cert", f"{certs}/node-{number}.pem",
           "--tls-key", f"{certs}/node-{number}.key")
    node = Node(cluster.directory, number, [*cluster.flags, *tls, *flags], cluster.env)
    node.client_env = cluster.client_env
    node.program = add_host(case, number)
    node.address, node.metrics = f"{PREFIX}{number}:7001", f"{PREFIX}{number}:9464"
    cluster.nodes.append(node)
    return node.start(*(["--join", f"{PREFIX}1:7001"] if number > 1 else ["--bootstrap"]))


def cut(number):
    """Nothing gets through any more, and nobody is told."""
    sh("ip", "link", "set", f"p{number}", "nomaster")


def heal(number):
    sh("ip", "link", "set", f"p{number}", "master", "lan")


def bytes_sent_to(number):
    link = json.loads(sh("ip", "-statistics", "-json", "link", "show", f"p{number}"))[0]
    return link["stats64"]["tx"]["bytes"]
