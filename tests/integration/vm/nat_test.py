#!/usr/bin/env python3
"""Tests `--network nat` as scripts/run uses it, with several nodes on one host. Guests have the addresses that Blixard
shows, can reach the outside but not the host's loopback interface, and respond on published ports on whichever node
they run.
"""
import collections
import contextlib
import ctypes
import hashlib
import http.server
import itertools
import pathlib
import re
import select
import socket
import socketserver
import sys
import tempfile
import threading
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
import guests  # noqa: E402
import lan  # noqa: E402
import packets  # noqa: E402
from harness import BIN, Case, Cluster, eventually, fetch, full, main, run  # noqa: E402
from released import needs, program  # noqa: E402

BOOT_SECONDS = 400
CLONE_NEWNS = 0x20000
TCP, UDP = socket.IPPROTO_TCP, socket.IPPROTO_UDP
SERVER_PORT, CLIENT_PORT = 9000, 61000  # the latter is above the ports that the kernel assigns


def setUpModule():
    lan.require("qemu-system-x86_64", "cc")
    guests.make(agent=True)
    lan.enter()  # a private network isolates the ports and everything that a guest can reach
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise unittest.SkipTest("a mount namespace is needed")
    lan.sh("mount", "--make-rprivate", "/")
    with tempfile.TemporaryDirectory() as directory:
        pathlib.Path(directory, "resolv.conf").write_text("nameserver 127.0.0.53\n")
        lan.sh("mount", "--bind", f"{directory}/resolv.conf", "/etc/resolv.conf")
        unittest.addModuleCleanup(lan.sh, "umount", "--lazy", "/etc/resolv.conf")
        lan.sh("cc", "-static", "-s", "-o", f"{directory}/probe", HERE / "nat_probe.c")
        Outside.probe = pathlib.Path(directory, "probe").read_bytes()
    for server in http.server.HTTPServer((lan.TEST, 80), Outside), socketserver.UDPServer(("127.0.0.53", 53), Resolver):
        threading.Thread(target=server.serve_forever, daemon=True).start()


class Outside(http.server.BaseHTTPRequestHandler):
    probe = b""

    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + self.probe)


class Resolver(socketserver.BaseRequestHandler):
    """Resolves every name to the address of Outside."""

    def handle(self):
        query, server = self.request
        question = query[12:query.index(b"\0", 12) + 5]
        answer = b"\xc0\x0c\0\x01\0\x01\0\0\0\x05\0\x04" + socket.inet_aton(lan.TEST)
        server.sendto(query[:2] + b"\x81\x80\0\x01\0\x01\0\0\0\0" + question + answer, self.client_address)


def listen(protocol, port):
    """Listens on all addresses of the private network, including every loopback address."""
    listener = socket.socket(socket.AF_INET6, socket.SOCK_STREAM if protocol == TCP else socket.SOCK_DGRAM)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("::", port))
    if protocol == TCP:
        listener.listen()
    return listener


def is_readable(listener, seconds=0):
    return bool(select.select([listener], [], [], seconds)[0])


def echoes(port, data):
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.sendto(data, ("127.0.0.1", port))
        return is_readable(client, 1) and client.recv(len(data) + 1) == data


class Nat(Case):
    def begin(self, size, network):
        env = {"BLIXARD_GUEST_DIR": str(guests.directory(agent=True)), "BLIXARD_NETWORK": network}
        self.nodes = self.cluster(size, "--backend", "qemu", env=env)

    def ok(self, *words):
        return self.nodes.ok(*words, timeout=BOOT_SECONDS)

    def wait_until_running(self, name):
        return self.ok("wait", "vm", name, "--timeout", str(BOOT_SECONDS))

    def shell(self, name, script):
        return self.ok("vm", "exec", name, "--timeout", str(BOOT_SECONDS), "--", "sh", "-ec", script)["stdout"].strip()

    def wait_for_page(self, port, text="blixard guest\n"):
        eventually(f"port {port} answers {text!r}", lambda: fetch(f"127.0.0.1:{port}", "/") == (200, text),
                   BOOT_SECONDS)

    def check_addresses(self, name, count):
        """Asserts that the guest has `count` addresses, and that `vm list`, `vm show` and the JSON show the same ones.
        """
        addresses = re.findall(r"inet6? (\S+)/", self.shell(name, "ip addr show scope global"))
        self.assertEqual(len(addresses), count)
        for words in (("vm", "list"), ("vm", "show", name)):
            text = run("ctl", "--connect", self.nodes.running()[0].address, *words)[1]
            text = "\n".join(line for line in text.splitlines() if words[1] == "show" or line.startswith(name))
            self.assertEqual(re.findall(r"\b10\.(?:77|88)\.[\d.]+|\bfd\w\w:[\w:]+", text), addresses, text)
        nics = self.ok("vm", "show", name)["nics"]
        self.assertEqual([nic[key] for nic in nics for key in ("address", "address6") if nic[f"has_{key}"]], addresses)

    def install_probe(self, name):
        """Also checks that the guest reaches the host's resolver and the outside."""
        self.assertIn(f"Address: {lan.TEST}", self.shell(name, "nslookup -type=a outside.example."))
        digest = self.shell(name, f"wget -qO /probe http://{lan.TEST}/; chmod +x /probe; md5sum </probe")
        self.assertEqual(digest.split()[0], hashlib.md5(Outside.probe).hexdigest())

    def ways_to_loopback(self, name, first_port=SERVER_PORT):
        """Tries every way on every NIC. Returns those that work, as (link, destination, protocol, form)."""
        ways, frames, ports = {}, collections.defaultdict(list), itertools.count(first_port)
        with contextlib.ExitStack() as listeners:
            def send(link, source, destination, protocol, form="plain"):
                port = next(ports)
                frames[link] += [frame.hex() for frame in packets.build(source, destination, protocol, port, form)]
                return listeners.enter_context(listen(protocol, port))

            controls = []
            for number, nic in enumerate(self.ok("vm", "show", name)["nics"]):
                link, source = f"eth{number}", nic["address"]
                subnet = source.rsplit(".", 2)[0]
                gateway = f"{subnet}.0.{2 if source.endswith('.0.1') else 1}"
                targets = [(to, "plain") for to in (gateway, f"{subnet}.255.254", f"{subnet}.255.255", "127.0.0.1",
                                                    "127.1.2.3", "0.0.0.0", "255.255.255.255", "::1", "fec0::2")]
                targets += itertools.product((gateway, "127.0.0.1"), ("fragments", "options", "vlan"))
                for (to, form), protocol in itertools.product(targets, (TCP, UDP)):
                    ways[link, to, protocol, form] = send(link, "fec0::15" if ":" in to else source, to, protocol, form)
                # These come last, so their arrival shows that the others have been dealt with.
                controls += [send(link, source, lan.TEST, protocol, form)
                             for protocol in (TCP, UDP) for form in ("plain", "fragments", "options")]
            self.shell(name, "\n".join(" ".join(["/probe", link, *frames[link]]) for link in frames))
            eventually("the packets to the outside arrive", lambda: all(map(is_readable, controls)))
            return {way for way, listener in ways.items() if is_readable(listener)}

    def restart_with(self, network):
        node = self.nodes[0]
        node.terminate()
        node.env = {**node.env, "BLIXARD_NETWORK": network}
        node.start()
        self.nodes.wait_ready()

    def test_a_published_port_follows_its_vm_through_a_migration_and_a_failover(self):
        self.begin(3, "nat")
        self.assertEqual(self.ok("node", "show", "1")["network"], "nat")
        self.ok("vm", "create", "web", "--publish", "8080:80")
        first = self.wait_until_running("web")["node"]
        self.wait_for_page(8080)
        self.check_addresses("web", 1)
        self.install_probe("web")

        self.shell("web", "echo remembered >/tmp/www/index.html")
        second = first % 3 + 1
        self.ok("vm", "migrate", "web", "--to", str(second), "--live")
        eventually("the migration ends", lambda: self.wait_until_running("web")["node"] == second, BOOT_SECONDS)
        self.wait_for_page(8080, "remembered\n")
        self.assertEqual(self.ways_to_loopback("web"), set())

        self.nodes.node(second).kill()
        self.wait_for_page(8080)
        self.assertNotEqual(self.wait_until_running("web")["node"], second)

    def test_ports_change_at_runtime_and_a_port_in_use_is_reported_and_opened_later(self):
        self.begin(1, "nat")
        with socket.create_server(("127.0.0.1", 8080)):
            self.ok("vm", "create", "web", "--publish", "8080:80", "--port", "8081:80", "--health", "http:80/")
            eventually("the VM's reason reports the port",
                       lambda: "port 8080 of 127.0.0.1 cannot be opened" in self.wait_until_running("web")["reason"])
        self.wait_for_page(8080)
        eventually("the reason is gone", lambda: not self.wait_until_running("web")["reason"])
        self.ok("vm", "set", "web", "--publish", "8082:80", "--no-publish", "8080")
        self.wait_for_page(8082)
        eventually("the former port is closed", lambda: fetch("127.0.0.1:8080", "/")[0] == 0)

        self.restart_with("nat")
        self.wait_for_page(8082)
        self.shell("web", "killall httpd")
        eventually("the port of the unhealthy VM is closed", lambda: "refused" in fetch("127.0.0.1:8082", "/")[1])

    @full
    def test_a_disconnected_nic_has_no_link(self):
        self.begin(1, "nat")
        self.ok("vm", "create", "web", "--publish", "8080:80", "--disconnect", "default")
        self.wait_until_running("web")

        def carrier():
            return self.shell("web", "ip link set eth0 up; cat /sys/class/net/eth0/carrier")
        self.assertEqual(carrier(), "0")
        self.ok("vm", "set", "web", "--no-disconnect")
        eventually("the link is up", lambda: carrier() == "1")

    def test_no_nic_reaches_loopback_except_with_the_answers_of_a_published_udp_port(self):
        self.begin(1, "nat")
        self.ok("network", "create", "lab", "--subnet", "10.88.0.0/24")
        self.ok("vm", "create", "web", "--network", "default", "--network", "lab")
        self.wait_until_running("web")
        self.check_addresses("web", 2)
        self.install_probe("web")
        self.assertEqual(self.ways_to_loopback("web"), set())
        self.assertEqual(self.ways_to_loopback("web", CLIENT_PORT), set())

        self.shell("web", "/probe 7")
        self.ok("vm", "set", "web", "--publish", "8007:7/udp")
        eventually("the UDP port answers", lambda: echoes(8007, self.random.randbytes(1472)))
        self.assertEqual(self.ways_to_loopback("web"), set())
        self.assertEqual(self.ways_to_loopback("web", CLIENT_PORT), {("eth0", "10.77.0.1", UDP, "plain")})
        self.ok("vm", "set", "web", "--no-publish", "8007/udp")
        eventually("the exception has ended", lambda: not self.ways_to_loopback("web", CLIENT_PORT))

    @full
    @needs("8cf9d70")
    def test_a_guest_of_0_10_0_is_a_problem_until_it_migrates_or_resumes(self):
        def update(node):
            node.terminate()
            node.program = BIN
            node.start()
            self.nodes.wait_ready()

        def migrate(name, to):
            self.ok("vm", "migrate", name, "--to", str(to), "--live", "--until-done")

        def reported():
            problems = self.ok("cluster", "status")["problems"]
            return [p["text"].split()[1] for p in problems if "loopback interface" in p["text"]]

        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--network", "nat"],
                             {"BLIXARD_GUEST_DIR": str(guests.directory(agent=True))})
        self.clusters.append(self.nodes)
        self.nodes.program = program("8cf9d70")
        self.nodes.add()
        self.nodes.wait_ready()
        self.ok("network", "create", "lab", "--subnet", "10.88.0.0/24")
        ports = {"early": 8080, "late": 8081, "saved": 8082}
        for name, port in ports.items():
            self.ok("vm", "create", name, "--network", "default", "--network", "lab", "--publish", f"{port}:80")
            self.wait_until_running(name)
            self.install_probe(name)
            self.shell(name, f"echo {name} >/tmp/www/index.html")
        self.ok("vm", "suspend", "saved", "--wait")
        self.nodes.add()
        self.nodes.wait_ready()

        update(self.nodes[1])
        migrate("early", 2)
        update(self.nodes[0])
        self.ok("vm", "resume", "saved", "--wait")
        eventually("the guest with the old guard is reported", lambda: reported() == ["late"])
        self.assertIn(("eth0", "10.77.0.1", TCP, "plain"), self.ways_to_loopback("late"))
        migrate("late", 2)
        eventually("the problem has ended", lambda: not reported())
        for name, port in ports.items():
            self.wait_for_page(port, name + "\n")
            self.assertEqual(self.ways_to_loopback(name), set(), name)

    @full
    def test_a_warm_clone_has_its_own_address_and_port(self):
        self.begin(1, "nat")
        self.ok("vm", "create", "base", "--disk", "16M")
        self.wait_until_running("base")
        self.ok("snapshot", "create", "base", "warm", "--memory")
        self.ok("vm", "create", "clone", "--image", "base@warm", "--ip", "10.77.3.9", "--publish", "8080:80")
        self.assertEqual(self.wait_until_running("clone")["warm"]["state"], "warm")
        self.wait_for_page(8080)
        self.check_addresses("clone", 1)

    @full
    def test_saved_memory_keeps_its_hardware_until_a_cold_boot(self):
        def suspend_and_resume_with(network):
            self.shell("web", "echo remembered >/tmp/mark")
            self.ok("vm", "suspend", "web")
            self.restart_with(network)
            self.ok("vm", "resume", "web")
            self.wait_until_running("web")
            self.assertEqual(self.shell("web", "cat /tmp/mark"), "remembered")

        self.begin(1, "auto")
        self.ok("vm", "create", "web", "--publish", "8080:80")
        self.wait_until_running("web")
        self.check_addresses("web", 0)
        suspend_and_resume_with("nat")
        self.check_addresses("web", 0)
        self.ok("vm", "restart", "web")
        self.wait_for_page(8080)
        self.wait_until_running("web")
        self.check_addresses("web", 1)
        suspend_and_resume_with("auto")
        self.check_addresses("web", 1)


if __name__ == "__main__":
    main()
