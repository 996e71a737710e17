"""Hosts on a LAN of the test's (lan.py) for networks of VMs: each has its link on a bridge, and its own
WireGuard or none. Guests run what their web server is asked for.
"""
import gzip
import pathlib
import shutil
import subprocess
import urllib.parse

import guests
import lan
from harness import BIN, Cluster, Node, eventually
from lan import sh

ROOT = pathlib.Path(__file__).resolve().parents[3]
BOOT_SECONDS = 400
TOOLS = ("qemu-system-x86_64", "nft", "curl", "wg", "wireguard-go", "busybox")

# A page of the guest's web server that runs what it is asked for.
PAGE = r"""mkdir -p /tmp/www/cgi-bin
  printf '#!/bin/sh\necho; eval "$(httpd -d "$QUERY_STRING")" 2>&1\n' >/tmp/www/cgi-bin/run
  chmod 755 /tmp/www/cgi-bin/run
  """


def output_of(*words):
    """What a program says, whether it succeeds or not."""
    return subprocess.run(words, capture_output=True, text=True, check=False).stdout


def enter():
    """The test is on the LAN from here on; skips the module where that cannot be."""
    lan.require(*TOOLS)
    guests.make()  # which may need the outside
    lan.enter()


def file_of_archive(name, text, mode):
    """One file of a cpio archive (newc)."""
    def padded(data):
        return data + b"\0" * (-len(data) % 4)

    path, data = name.encode() + b"\0", text.encode()
    fields = [0, mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(path), 0]
    head = b"070701" + b"".join(b"%08x" % f for f in fields)
    return padded(head + path) + padded(data)


def guest(directory):
    """Flags for kernel and initrd of a guest that can be asked to run something."""
    made = guests.make()
    initrd = directory / "initrd.img"
    if not initrd.exists():
        init = sh("sh", "-c", f"zcat {made}/initrd.img | cpio -i --quiet --to-stdout init")
        init = init.replace("httpd -h", PAGE + "httpd -h")
        more = file_of_archive("init", init, 0o100755) + file_of_archive("TRAILER!!!", "", 0)
        initrd.write_bytes((made / "initrd.img").read_bytes() + gzip.compress(more))
    return "--kernel", str(made / "vmlinuz"), "--initrd", str(initrd)


def run_on_host(node, *words):
    """What a program says on that node's host."""
    return output_of("nsenter", f"--net=/run/netns/{lan.namespace(node.number)}", *words)


def run_in_guest(node, address, command, seconds=8):
    """What a command in the guest says, asked from a node's host."""
    return run_on_host(node, "curl", "-sm", str(seconds),
                       f"http://{address}/cgi-bin/run?" + urllib.parse.quote(command))


def wait_for_guest(node, address):
    eventually(f"{address} answers", lambda: "up" in run_in_guest(node, address, "echo up"), BOOT_SECONDS)


class Hosts(Cluster):
    """A cluster with TLS whose nodes are on hosts of their own, each with its link to the LAN on a bridge `br0`."""

    def __init__(self, directory, without_wireguard=(), env=None):
        super().__init__(directory, ["--backend", "qemu"], env)
        self.without_wireguard = without_wireguard
        self.certs = directory / "certs"
        self.client_env = {f"BLIXARD_TLS_{key.upper()}": str(self.certs / file) for key, file in
                           (("ca", "ca.pem"), ("cert", "client.pem"), ("key", "client.key"))}

    def start(self, count):
        sh(ROOT / "scripts/certs", self.certs, *(str(n + 1) for n in range(count)))
        for number in range(1, count + 1):
            how = ["--join", f"{lan.PREFIX}1:7001"] if number > 1 else ["--bootstrap"]
            tls = ["--tls-ca", self.certs / "ca.pem", "--tls-cert", self.certs / f"node-{number}.pem",
                   "--tls-key", self.certs / f"node-{number}.key"]
            node = Node(self.directory, number, [*self.flags, *map(str, tls)], self.env)
            node.client_env = self.client_env
            node.program = self._host(number)
            node.address, node.metrics = f"{lan.PREFIX}{number}:7001", f"{lan.PREFIX}{number}:9464"
            node.http = f"{lan.PREFIX}{number}:7080"
            self.nodes.append(node)
            node.start(*how)
        return self.wait_ready().wait_voters()

    def _host(self, number):
        """Makes it; returns a program that runs Blixard there."""
        name = lan.namespace(number)
        sh("ip", "netns", "add", name)
        sh("ip", "-batch", "-", input=f"link add p{number} type veth peer name eth0 netns {name}\n"
           f"link set p{number} master lan up\n")
        sh("ip", "-n", name, "-batch", "-", input="link set lo up\nlink add br0 type bridge\n"
           f"link set eth0 master br0 up\nlink set br0 up\naddr add {lan.PREFIX}{number}/24 dev br0\n"
           f"route add default via {lan.TEST}\n")
        # wireguard-go has a socket by the name of its link, which hosts would share.
        sockets, own = pathlib.Path("/run/wireguard"), self.directory / f"wireguard{number}"
        sockets.mkdir(exist_ok=True)
        own.mkdir()
        mounts = f"mount --bind {own} {sockets}"
        if number in self.without_wireguard:
            mounts += f" && mount --bind /dev/null {shutil.which('wg')}"
        program = self.directory / f"blixard{number}"
        program.write_text(f"#!/bin/sh\nexec nsenter --net=/run/netns/{name} unshare -m sh -c '{mounts}"
                           f""" && exec "$0" "$@"' "{BIN}" "$@"\n""")
        program.chmod(0o755)
        return str(program)

    def end(self):
        super().end()
        for node in self.nodes:
            # wireguard-go ends with its link.
            for link in ("bx1", "eth0"):
                subprocess.run(["ip", "-n", lan.namespace(node.number), "link", "del", link], check=False,
                               capture_output=True)
            subprocess.run(["ip", "netns", "del", lan.namespace(node.number)], check=False)
