#!/usr/bin/env python3
"""Networks of VMs on three hosts, which are network namespaces on a LAN that the test makes and is on
itself: VMs reach each other by name from host to host, the outside, and are reached, and they keep
their addresses when they move.
"""
import http.server
import pathlib
import socket
import socketserver
import sys
import threading

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import hosts  # noqa: E402
import lan  # noqa: E402
from harness import Case, eventually, main  # noqa: E402
from hosts import output_of, run_on_host, wait_for_guest, run_in_guest  # noqa: E402
from lan import PREFIX, TEST  # noqa: E402


def setUpModule():
    hosts.enter()


class Names(socketserver.BaseRequestHandler):
    """A DNS server that knows one address for every name."""

    def handle(self):
        data, sock = self.request
        end = data.index(b"\0", 12) + 5
        answer = b"\xc0\x0c\0\x01\0\x01\0\0\0\x05\0\x04\x0a\x63\0\xfe"
        count = b"\0\x01" if data[end - 4:end - 2] == b"\0\x01" else b"\0\0"
        sock.sendto(data[:2] + b"\x81\x80\0\x01" + count + b"\0\0\0\0" + data[12:end]
                    + (answer if count[1] else b""), self.client_address)


class Visitors(http.server.BaseHTTPRequestHandler):
    """Says from which address it is asked."""

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.client_address[0].encode())

    def log_message(self, *_):
        pass


class Listener(threading.Thread):
    """Hears everything on the LAN, and keeps between whom a word was said."""

    def __init__(self, word):
        super().__init__(daemon=True)
        self.word, self.heard = word, set()
        every_protocol = 3
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(every_protocol))
        self.start()

    def run(self):
        while True:
            packet = self.socket.recv(65536)
            if self.word in packet:
                self.heard.add(frozenset(packet[i + 3] for i in (12, 16)))


class Network(Case):
    def hosts(self, count, **how):
        cluster = hosts.Hosts(self.directory, **how)
        self.clusters.append(cluster)
        return cluster.start(count)

    def serve(self, server):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

    def create(self, cluster, name, *flags):
        """What it has of the network of its first link."""
        made = cluster.ok("vm", "create", name, "--memory", "128M", *hosts.guest(self.directory), *flags)
        return made["nics"][0]

    def reaches(self, node, vm, whom):
        """IPv6 may take a moment longer than the address by which the guest was heard."""
        eventually(f"{vm} reaches {whom}",
                   lambda: "1 packets received" in run_in_guest(node, vm, f"ping -c 1 -W 5 {whom}"))

    def moves_live(self, cluster, name, there):
        cluster.ok("vm", "set", name, "--node", "any")
        cluster.ok("vm", "move", name, "--to", str(there), "--live")
        moved = eventually("the move ends", lambda: (vm := cluster.ok("vm", "show", name))["move"] is None
                           and vm["last_move"], hosts.BOOT_SECONDS)
        self.assertEqual((moved["outcome"], moved["reason"]), ("arrived", ""))

    def test_vms_reach_each_other_over_hosts_and_keep_their_addresses(self):
        self.serve(socketserver.ThreadingUDPServer((TEST, 53), Names))
        self.serve(http.server.ThreadingHTTPServer((TEST, 80), Visitors))
        cluster = self.hosts(3, without_wireguard=(3,))
        first, second, third = cluster
        cluster.ok("network", "set", "default", "--dns", TEST)
        shown = [first.ok("node", "show", str(n.number)) for n in cluster]
        self.assertEqual([n["network"] for n in shown], ["routed"] * 3)
        self.assertIn("WireGuard, encrypted", shown[0]["network_reason"])
        self.assertIn("not encrypted: wg is not installed", shown[2]["network_reason"])
        ports = ("--publish", "8080:80", "--port", "8081:80")
        web = self.create(cluster, "web", "--node", "1", *ports)["address"]
        db = self.create(cluster, "db", "--node", "2", "--mac", "52:54:00:0a:0b:0c")["address"]
        other = self.create(cluster, "db", "--tenant", "shop", "--node", "3")["address"]
        self.assertEqual(len({web, db, other}), 3)
        for address in (web, db, other):
            wait_for_guest(second, address)

        with self.subTest("by name, and not by one that nobody has"):
            self.reaches(third, web, "db")
            self.reaches(third, db, "web")
            self.assertIn("NXDOMAIN", run_in_guest(first, web, "nslookup nobody.vm.internal"))
            self.assertIn(other, run_in_guest(first, web, "nslookup db.shop.vm.internal"))
        with self.subTest("or it is said why not"):
            def between(whom):
                return "\n".join(cluster.ok("vm", "explain", "web", "--reach", whom)["lines"])
            self.assertIn("something listens there", between("db:80"))
            self.assertIn("nothing listens there", between("db:81"))
            self.assertIn("no rule allows traffic", between("shop/db:80"))
        with self.subTest("by IPv6, too"):
            six = cluster.ok("vm", "show", "db")["nics"][0]["address6"]
            self.assertIn(six, run_in_guest(third, web, "nslookup db.vm.internal"))
            self.reaches(third, web, six)
        with self.subTest("encrypted, where both hosts can"):
            listener = Listener(b"a word in passing")
            for address in (web, other):
                run_on_host(second, "curl", "-sm", "8", "-d", "a word in passing", f"http://{address}/")
            eventually("it is heard from a host without", lambda: listener.heard)
            self.assertEqual(listener.heard, {frozenset((2, 3))})
        with self.subTest("the outside, by its host's address"):
            self.assertEqual(run_in_guest(first, web, "wget -qO- http://some.where/"), f"{PREFIX}1")
        with self.subTest("not another tenant's, nor the cluster itself"):
            self.assertIn("0 packets received", run_in_guest(first, web, f"ping -c 1 -W 1 {other}"))
            for address in (PREFIX + "1", PREFIX + "2", "10.77.255.1", "10.77.255.2"):
                self.assertIn("refused", run_in_guest(first, web, f"nc {address} 7001 </dev/null"))
        with self.subTest("a published port answers on every host"):
            for number in (1, 2, 3):
                page = output_of("curl", "-sm", "8", f"http://{PREFIX}{number}:8080/")
                self.assertEqual(page, "blixard guest\n")
            self.assertEqual(run_on_host(first, "curl", "-sm", "8", "http://127.0.0.1:8081/"),
                             "blixard guest\n")
        with self.subTest("not on ::1, which refuses at once: localhost goes on to 127.0.0.1"):
            for node in (first, second):
                tried = run_on_host(node, "curl", "-sm", "8", "-w", "%{exitcode}", "http://[::1]:8080/")
                self.assertEqual(tried, "7")  # no connection; 28: no answer
                self.assertEqual(run_on_host(node, "curl", "-sm", "8", "http://localhost:8080/"),
                                 "blixard guest\n")

        with self.subTest("on the hosts' own LAN"):
            mac = "00:50:56:0a:0b:0c"
            self.create(cluster, "printer", "--node", "2", "--network", "bridge:br0", "--mac", mac)
            lan.serve_dhcp(self, {mac: PREFIX + "99"})
            eventually("it answers there", lambda: output_of("curl", "-sm", "2", f"http://{PREFIX}99/"),
                       hosts.BOOT_SECONDS)

        with self.subTest("after a live move, with MAC addresses that were chosen"):
            for there in (1, 2):
                self.moves_live(cluster, "db", there)
                self.reaches(first, web, "db")
            self.moves_live(cluster, "printer", 1)
            eventually("it answers on the LAN", lambda: output_of("curl", "-sm", "2", f"http://{PREFIX}99/"))
            run_in_guest(first, PREFIX + "99", "poweroff")
            reason = lambda: cluster.ok("vm", "show", "printer")["reason"]  # noqa: E731
            eventually(reason, lambda: "the guest powered off" in reason())

        with self.subTest("while the daemon is away, and when it is back"):
            home = cluster.ok("vm", "show", "db")["node"]
            away = next(n for n in cluster if n.number == home)
            away.kill()
            self.assertIn("up", run_in_guest(first, db, "echo up"))
            self.assertIn(f"node {home}, where the VM is, does not answer", between("db:80"))
            away.start()
            cluster.wait_ready()
            self.reaches(first, web, "db")
        with self.subTest("from another host, with the same address"):
            home = cluster.ok("vm", "show", "db")["node"]
            there = next(n for n in cluster if n.number not in (home, 1))
            cluster.ok("vm", "move", "db", "--to", str(there.number), "--cold")
            eventually("it has moved",
                       lambda: cluster.ok("vm", "show", "db")["node"] == there.number)
            wait_for_guest(first, db)
            self.assertEqual(cluster.ok("vm", "show", "db")["nics"][0]["address"], db)
            self.reaches(first, web, "db")
        with self.subTest("a node that has no network any more leaves nothing of it on its host"):
            self.assertIn("bx1", run_on_host(second, "ip", "link"))
            second.kill()
            second.start("--network", "off")
            self.assertNotIn("bx", run_on_host(second, "ip", "link"))
            self.assertNotIn("blixard", run_on_host(second, "nft", "list", "tables"))


if __name__ == "__main__":
    main()
