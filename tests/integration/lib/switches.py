"""Gives the hosts of a test LAN (lan.py) a second network, and breaks either network in various ways.

A fault is a context manager. It affects only the traffic between hosts, unless it unplugs a cable.
"""
import contextlib
import threading

import lan
from lan import sh

PREFIXES = (lan.PREFIX, "10.98.0.")  # by network
PORTS = ("p", "q")


def enter():
    lan.require("nft", "tc")
    lan.enter()
    sh("ip", "-batch", "-", input=f"link add lan2 up type bridge\naddr add {PREFIXES[1]}254/24 dev lan2\n")
    sh("nft", "add table bridge faults; add chain bridge faults between { type filter hook forward priority 0; }")


def plug_into_second(case, number):
    name = lan.namespace(number)
    sh("ip", "-batch", "-", input=f"link add q{number} type veth peer name eth1 gso_max_segs 1 netns {name}\n"
       f"link set q{number} master lan2 up\n")
    case.addCleanup(sh, "ip", "link", "del", f"q{number}")
    sh("ip", "-n", name, "-batch", "-", input=f"link set eth1 up\naddr add {PREFIXES[1]}{number}/24 dev eth1\n")


@contextlib.contextmanager
def dropping(*matches):
    sh("nft", "; ".join(f"add rule bridge faults between {match} drop" for match in matches))
    try:
        yield
    finally:
        sh("nft", "flush chain bridge faults between")


def bad_link(number, match="", network=0):
    """Drops those packets from and to the host that match an nftables expression."""
    return dropping(*(f"{way} {PORTS[network]}{number} {match}" for way in ("iifname", "oifname")))


def cut_one_way(sender, receiver):
    return dropping(f"iifname p{sender} oifname p{receiver}")


def hung_switch(network):
    """The hosts still see a carrier."""
    return dropping(f'iifname "{PORTS[network]}*"')


@contextlib.contextmanager
def unplugged(network, *numbers):
    for number in numbers:
        sh("ip", "link", "set", f"{PORTS[network]}{number}", "down")
    try:
        yield
    finally:
        for number in numbers:
            sh("ip", "link", "set", f"{PORTS[network]}{number}", "up")


@contextlib.contextmanager
def flapping(fault, down_seconds, up_seconds):
    """Calls `fault` again and again."""
    def flap():
        while not has_ended.is_set():
            with fault():
                has_ended.wait(down_seconds)
            has_ended.wait(up_seconds)

    has_ended, thread = threading.Event(), threading.Thread(target=flap)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def limit_speed(number, megabits, queue_ms):
    """Slows the host's first link down, in both directions."""
    shape = f"root tbf rate {megabits}mbit burst 32k latency {queue_ms}ms".split()
    sh("tc", "qdisc", "replace", "dev", f"p{number}", *shape)
    sh("tc", "-n", lan.namespace(number), "qdisc", "replace", "dev", "eth0", *shape)
