"""Simulated hosts on a test LAN (see lan.py), for tests of VM networking.

Each host has its network interface on a bridge, and optionally its own WireGuard. Guests run the commands that they
receive through their web server.
"""
import gzip
import pathlib
import shutil
import subprocess
import urllib.parse

import guests
import lan
from harness import BIN, TIMEOUT, Cluster, Node, eventually
from lan import sh

ROOT = pathlib.Path(__file__).resolve().parents[3]
BOOT_SECONDS = 400
TOOLS = ("qemu-system-x86_64", "nft", "curl", "wg", "wireguard-go", "busybox")

# A CGI script for the guest's web server that runs its query string as a shell command.
CGI_SETUP = r"""mkdir -p /tmp/www/cgi-bin
  printf '#!/bin/sh\necho; eval "$(httpd -d "$QUERY_STRING")" 2>&1\n' >/tmp/www/cgi-bin/run
  chmod 755 /tmp/www/cgi-bin/run
  """


def output_of(*words, env=None):
    """Returns the standard output of a program, regardless of its exit code."""
    return subprocess.run(words, capture_output=True, text=True, check=False, env=env).stdout


def enter():
    """Moves the test process onto the LAN. Skips the module if that is not possible."""
    lan.require(*TOOLS)
    guests.make()  # first, because it may need Internet access
    lan.enter()


def cpio_entry(name, text, mode):
    """Returns one file entry of a cpio archive in newc format."""
    def padded(data):
        return data + b"\0" * (-len(data) % 4)

    path, data = name.encode() + b"\0", text.encode()
    fields = [0, mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(path), 0]
    head = b"070701" + b"".join(b"%08x" % f for f in fields)
    return padded(head + path) + padded(data)


def guest(directory):
    """Returns the kernel and initrd flags for a guest that supports `run_in_guest`."""
    guest_dir = guests.make()
    initrd = directory / "initrd.img"
    if not initrd.exists():
        init = sh("sh", "-c", f"zcat {guest_dir}/initrd.img | cpio -i --quiet --to-stdout init")
        init = init.replace("httpd -h", CGI_SETUP + "httpd -h")
        more = cpio_entry("init", init, 0o100755) + cpio_entry("TRAILER!!!", "", 0)
        initrd.write_bytes((guest_dir / "initrd.img").read_bytes() + gzip.compress(more))
    return "--kernel", str(guest_dir / "vmlinuz"), "--initrd", str(initrd), "--append", guests.KERNEL_ARGUMENTS


def run_on_host(node, *words):
    """Runs a program on the node's host and returns its output."""
    return output_of("nsenter", f"--net=/run/netns/{lan.namespace(node.number)}", *words)


def run_in_guest(node, address, command, seconds=TIMEOUT):
    """Runs a command in the guest at `address`, connecting from the node's host, and returns its output."""
    return run_on_host(node, "curl", "-sm", str(seconds),
                       f"http://{address}/cgi-bin/run?" + urllib.parse.quote(command))


def wait_for_guest(node, address):
    eventually(f"{address} answers", lambda: "up" in run_in_guest(node, address, "echo up", 8), BOOT_SECONDS)


class Hosts(Cluster):
    """A cluster with each node on its own host. Each host's LAN interface is on a bridge named `br0`."""

    def __init__(self, directory, without_wireguard=(), env=None):
        super().__init__(directory, ["--backend", "qemu"], env)
        self.without_wireguard = without_wireguard

    def start(self, count):
        for _ in range(count):
            self.add()
        return self.wait_ready().wait_voters()

    def add(self, *flags):
        number = len(self.nodes) + 1
        node = Node(self.directory, number, [*flags] or self.flags, self.env)
        node.client_env = self.client_env
        node.program = self._host(number)
        node.address, node.metrics = f"{lan.PREFIX}{number}:7001", f"{lan.PREFIX}{number}:9464"
        node.http = f"{lan.PREFIX}{number}:7080"
        self.nodes.append(node)
        node.start(*(["--join", f"{lan.PREFIX}1:7001"] if number > 1 else ["--bootstrap"]))
        return node

    def _host(self, number):
        """Creates the host and returns a wrapper script that runs Blixard on it."""
        name = lan.namespace(number)
        sh("ip", "netns", "add", name)
        sh("ip", "-batch", "-", input=f"link add p{number} type veth peer name eth0 netns {name}\n"
           f"link set p{number} master lan up\n")
        # The bridge adopts the lowest MAC address of its ports. With this high one, a tap that changes it is noticed.
        sh("ip", "-n", name, "-batch", "-", input="link set lo up\nlink add br0 type bridge\n"
           f"link set eth0 address fe:ff:ff:ff:00:{number:02x}\n"
           f"link set eth0 master br0 up\nlink set br0 up\naddr add {lan.PREFIX}{number}/24 dev br0\n"
           f"route add default via {lan.TEST}\n")
        mounts = f"mount --bind /dev/null {shutil.which('wg')}" if number in self.without_wireguard else "true"
        program = self.directory / f"blixard{number}"
        program.write_text(f"#!/bin/sh\nexec nsenter --net=/run/netns/{name} unshare -m sh -c '{mounts}"
                           f""" && exec "$0" "$@"' "{BIN}" "$@"\n""")
        program.chmod(0o755)
        return str(program)

    def end(self):
        super().end()
        for node in self.nodes:
            # wireguard-go exits when its interface is deleted.
            for link in ("bx1", "eth0"):
                subprocess.run(["ip", "-n", lan.namespace(node.number), "link", "del", link], check=False,
                               capture_output=True)
            subprocess.run(["ip", "netns", "del", lan.namespace(node.number)], check=False)
