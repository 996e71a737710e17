#!/usr/bin/env python3
"""Tests VM networking across three hosts, which are network namespaces on a LAN that the test is also attached to. VMs
reach each other by name across hosts, reach the outside, can be reached from it, and keep their addresses when they
migrate.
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


class DnsHandler(socketserver.BaseRequestHandler):
    """A DNS server that resolves every name to the same address."""

    def handle(self):
        data, sock = self.request
        end = data.index(b"\0", 12) + 5
        answer = b"\xc0\x0c\0\x01\0\x01\0\0\0\x05\0\x04\x0a\x63\0\xfe"
        count = b"\0\x01" if data[end - 4:end - 2] == b"\0\x01" else b"\0\0"
        sock.sendto(data[:2] + b"\x81\x80\0\x01" + count + b"\0\0\0\0" + data[12:end]
                    + (answer if count[1] else b""), self.client_address)


class AddressEcho(http.server.BaseHTTPRequestHandler):
    """Responds with the client's address."""

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.client_address[0].encode())

    def log_message(self, *_):
        pass


class Sniffer(threading.Thread):
    """Sniffs the LAN and records the pairs of hosts between which `marker` was sent in clear text."""

    def __init__(self, marker):
        super().__init__(daemon=True)
        self.marker, self.host_pairs = marker, set()
        every_protocol = 3
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(every_protocol))
        self.start()

    def run(self):
        while True:
            packet = self.socket.recv(65536)
            if self.marker in packet:
                self.host_pairs.add(frozenset(packet[i + 3] for i in (12, 16)))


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
        """Creates a VM and returns its first NIC."""
        created = cluster.ok("vm", "create", name, "--memory", "128M", *hosts.guest(self.directory), *flags)
        return created["nics"][0]

    def wait_for_ping(self, node, vm, target):
        """Waits until `vm` can ping `target`. IPv6 may come up slightly later than IPv4."""
        eventually(f"{vm} reaches {target}",
                   lambda: "1 packets received" in run_in_guest(node, vm, f"ping -c 1 -W 5 {target}"))

    def migrate_live(self, cluster, name, destination):
        cluster.ok("vm", "set", name, "--node", "any")
        cluster.ok("vm", "migrate", name, "--to", str(destination), "--live")
        migration = eventually("the migration ends", lambda: (vm := cluster.ok("vm", "show", name))["move"] is None
                               and vm["last_move"], hosts.BOOT_SECONDS)
        self.assertEqual((migration["outcome"], migration["reason"]), ("arrived", ""))

    def check_protection_of_hosts(self, cluster, web):
        """`web` is on the first host. The kernel may lack NFS, so that host's node gets a made-up list of mounts."""
        first, second, _ = cluster
        run_on_host(second, "ip", "address", "add", f"{PREFIX}22/24", "dev", "eth0")
        for number in (1, 2):
            self.serve(lan.on_host(number, lambda: http.server.ThreadingHTTPServer(("", 22), AddressEcho)))
        self.serve(http.server.ThreadingHTTPServer((TEST, 2049), AddressEcho))
        mounts, pid = self.directory / "mounts", first.process.pid
        mounts.write_text(f"nas:/backups /mnt nfs4 rw,vers=4.2,addr={TEST} 0 0\n")
        lan.sh("nsenter", f"--mount=/proc/{pid}/ns/mnt", "mount", "--bind", mounts, f"/proc/{pid}/mounts")
        targets = (f"{PREFIX}1:22", "10.77.0.1:22", f"{PREFIX}2:22", f"{PREFIX}22:22", f"{TEST}:2049")

        def answered():
            script = "; ".join(f"wget -qO- http://{target}/ >/dev/null 2>&1 && echo {target}" for target in targets)
            return tuple(run_in_guest(first, web, script).split())
        eventually("nothing answers", lambda: not answered())
        self.assertIn("--host-access", str(cluster.ok("vm", "explain", "web", "--reach", f"{TEST}:2049")["lines"]))
        eventually("the attempts are counted",
                   lambda: cluster.ok("node", "top", "--node", "1")["nodes"][0]["blocked_host_access"] >= len(targets))
        self.assertRegex(output_of("curl", "-s", f"http://{first.metrics}/metrics"),
                         r"\nblixard_vm_host_access_blocked_total [1-9]")
        cluster.ok("rule", "create", "hosts", "--outbound", "--host-access", "--port", "22,2049")
        eventually("all answer", lambda: answered() == targets)

    def test_vms_reach_each_other_across_hosts_and_keep_their_addresses(self):
        self.serve(socketserver.ThreadingUDPServer((TEST, 53), DnsHandler))
        self.serve(http.server.ThreadingHTTPServer((TEST, 80), AddressEcho))
        cluster = self.hosts(3, without_wireguard=(3,))
        first, second, third = cluster
        cluster.ok("network", "set", "default", "--dns", TEST)
        shown = [first.ok("node", "show", str(n.number)) for n in cluster]
        self.assertEqual([n["network"] for n in shown], ["routed"] * 3)
        self.assertIn("WireGuard between hosts, encrypted", shown[0]["network_reason"])
        self.assertIn("not encrypted: wg is not installed", shown[2]["network_reason"])
        ports = ("--publish", "8080:80", "--port", "8081:80")
        web = self.create(cluster, "web", "--node", "1", *ports)["address"]
        db = self.create(cluster, "db", "--node", "2", "--mac", "52:54:00:0a:0b:0c")["address"]
        other = self.create(cluster, "db", "--tenant", "shop", "--node", "3")["address"]
        self.assertEqual(len({web, db, other}), 3)
        for address in (web, db, other):
            wait_for_guest(second, address)

        with self.subTest("names resolve, and unknown names do not"):
            self.wait_for_ping(third, web, "db")
            self.wait_for_ping(third, db, "web")
            self.assertIn("NXDOMAIN", run_in_guest(first, web, "nslookup nobody.vm.internal"))
        with self.subTest("another tenant's name resolves only by a rule of that tenant"):
            self.assertEqual(run_in_guest(first, web, "nslookup -type=a db.shop.vm.internal"),
                             run_in_guest(first, web, "nslookup -type=a no.shop.vm.internal").replace("no.", "db."))
            self.assertNotIn("shop", run_in_guest(first, web, f"nslookup {other}"))
            cluster.ok("rule", "create", "in", "--tenant", "shop", "--from-tenant", "default", "--port", "5432")
            eventually("it resolves", lambda: other in run_in_guest(first, web, "nslookup db.shop.vm.internal"))
        with self.subTest("vm explain reports whether a port is reachable"):
            def explain_reach(target):
                return "\n".join(cluster.ok("vm", "explain", "web", "--reach", target)["lines"])
            self.assertIn("the port is open", explain_reach("db:80"))
            self.assertIn("no program in the VM listens", explain_reach("db:81"))
            self.assertIn("no rule allows traffic", explain_reach("shop/db:80"))
        with self.subTest("IPv6 works too"):
            six = cluster.ok("vm", "show", "db")["nics"][0]["address6"]
            self.assertIn(six, run_in_guest(third, web, "nslookup db.vm.internal"))
            self.wait_for_ping(third, web, six)
        with self.subTest("traffic is encrypted if both hosts have WireGuard"):
            sniffer = Sniffer(b"a word in passing")
            for address in (web, other):
                run_on_host(second, "curl", "-sm", "8", "-d", "a word in passing", f"http://{address}/")
            eventually("clear text is seen to the host without WireGuard", lambda: sniffer.host_pairs)
            self.assertEqual(sniffer.host_pairs, {frozenset((2, 3))})
        with self.subTest("outgoing traffic uses the host's address"):
            self.assertEqual(run_in_guest(first, web, "wget -qO- http://some.where/"), f"{PREFIX}1")
        with self.subTest("other tenants and the cluster's own ports are unreachable"):
            self.assertIn("0 packets received", run_in_guest(first, web, f"ping -c 1 -W 1 {other}"))
            for address in (PREFIX + "1", PREFIX + "2", "10.77.255.1"):
                self.assertIn("refused", run_in_guest(first, web, f"nc {address} 7001 </dev/null"))
            self.assertIn("No route to host", run_in_guest(first, web, "nc 10.77.255.2 7001 </dev/null"))
        with self.subTest("the hosts and their NFS server are unreachable without a rule"):
            self.check_protection_of_hosts(cluster, web)
        with self.subTest("a published port answers on every host"):
            for number in (1, 2, 3):
                page = output_of("curl", "-sm", "8", f"http://{PREFIX}{number}:8080/")
                self.assertEqual(page, "blixard guest\n")
            self.assertEqual(run_on_host(first, "curl", "-sm", "8", "http://127.0.0.1:8081/"),
                             "blixard guest\n")
        with self.subTest("::1 refuses immediately, so localhost falls back to 127.0.0.1"):
            for node in (first, second):
                tried = run_on_host(node, "curl", "-sm", "8", "-w", "%{exitcode}", "http://[::1]:8080/")
                self.assertEqual(tried, "7")  # curl: 7 is connection refused, 28 a timeout
                self.assertEqual(run_on_host(node, "curl", "-sm", "8", "http://localhost:8080/"),
                                 "blixard guest\n")

        with self.subTest("a disconnected NIC loses its link, and gets it back"):
            def link_losses():
                return run_in_guest(third, other, "cat /sys/class/net/eth0/carrier_down_count", 2).strip()
            before = int(eventually("the guest answers", link_losses))
            cluster.ok("vm", "set", "shop/db", "--disconnect", "default")
            eventually("the guest does not answer", lambda: not link_losses())
            cluster.ok("vm", "set", "shop/db", "--no-disconnect")
            self.assertEqual(int(eventually("the guest answers again", link_losses)), before + 1)

        with self.subTest("a bridged VM is on the hosts' LAN"):
            mac = "00:50:56:0a:0b:0c"
            self.create(cluster, "printer", "--node", "2", "--network", "bridge:br0", "--mac", mac)
            lan.serve_dhcp(self, {mac: PREFIX + "99"})
            eventually("the VM responds on the LAN", lambda: output_of("curl", "-sm", "2", f"http://{PREFIX}99/"),
                       hosts.BOOT_SECONDS)

        with self.subTest("explicit MAC addresses work after a live migration"):
            for destination in (1, 2):
                self.migrate_live(cluster, "db", destination)
                self.wait_for_ping(first, web, "db")
            self.migrate_live(cluster, "printer", 1)
            eventually("the VM responds on the LAN", lambda: output_of("curl", "-sm", "2", f"http://{PREFIX}99/"))
            run_in_guest(first, PREFIX + "99", "poweroff")
            reason = lambda: cluster.ok("vm", "show", "printer")["reason"]  # noqa: E731
            eventually(reason, lambda: "the guest powered off" in reason())

        with self.subTest("the network works while the node is down and after its restart"):
            home = cluster.ok("vm", "show", "db")["node"]
            away = next(n for n in cluster if n.number == home)
            away.kill()
            self.assertIn("up", run_in_guest(first, db, "echo up"))
            self.assertIn(f"node {home}, which runs the VM, does not respond", explain_reach("db:80"))
            away.start()
            cluster.wait_ready()
            self.wait_for_ping(first, web, "db")
        with self.subTest("a cold migration keeps the address"):
            home = cluster.ok("vm", "show", "db")["node"]
            destination = next(n for n in cluster if n.number not in (home, 1))
            cluster.ok("vm", "migrate", "db", "--to", str(destination.number), "--cold")
            eventually("the VM has migrated",
                       lambda: cluster.ok("vm", "show", "db")["node"] == destination.number)
            wait_for_guest(first, db)
            self.assertEqual(cluster.ok("vm", "show", "db")["nics"][0]["address"], db)
            self.wait_for_ping(first, web, "db")
        with self.subTest("a node restarted with --network off cleans up its host"):
            self.assertIn("bx1", run_on_host(second, "ip", "link"))
            second.kill()
            second.start("--network", "off")
            self.assertNotIn("bx", run_on_host(second, "ip", "link"))
            self.assertNotIn("blixard", run_on_host(second, "nft", "list", "tables"))

    def test_a_guest_reaches_none_of_a_witness_s_addresses(self):
        cluster = self.hosts(2)
        witness = cluster.add("--witness")
        web = self.create(cluster, "web", "--node", "1")["address"]
        self.serve(lan.on_host(3, lambda: http.server.ThreadingHTTPServer(("", 22), AddressEcho)))
        wait_for_guest(cluster[0], web)

        def is_reached(address):
            return run_in_guest(cluster[0], web, f"wget -qO- http://{address}:22/ 2>/dev/null") == f"{PREFIX}1"
        addresses = (f"{PREFIX}3", f"{PREFIX}33")
        run_on_host(witness, "ip", "address", "add", f"{addresses[1]}/24", "dev", "br0")
        eventually("nothing answers", lambda: not any(map(is_reached, addresses)))
        cluster[0].ok("rule", "create", "hosts", "--outbound", "--host-access", "--port", "22")
        eventually("all answer", lambda: all(map(is_reached, addresses)))


if __name__ == "__main__":
    main()
