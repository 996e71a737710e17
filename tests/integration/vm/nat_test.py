#!/usr/bin/env python3
"""Tests `--network nat` as scripts/run uses it, with several nodes on one host. Guests have the addresses that Blixard
shows, can reach the outside, and respond on published ports on whichever node they run.
"""
import http.server
import pathlib
import re
import socket
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import lan  # noqa: E402
from harness import Case, eventually, fetch, full, main, run  # noqa: E402

BOOT_SECONDS = 400


def setUpModule():
    lan.require("qemu-system-x86_64")
    guests.make(agent=True)
    lan.enter()  # a private network isolates the ports and everything that a guest can reach


class Outside(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\noutside")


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
            self.assertEqual(re.findall(r"\b10\.77\.[\d.]+|\bfd\w\w:[\w:]+", text), addresses, text)
        nics = self.ok("vm", "show", name)["nics"]
        self.assertEqual([nic[key] for nic in nics for key in ("address", "address6") if nic[f"has_{key}"]], addresses)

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
        with http.server.HTTPServer((lan.TEST, 0), Outside) as server:
            threading.Thread(target=server.handle_request, daemon=True).start()
            self.assertEqual(self.shell("web", f"wget -qO- http://{lan.TEST}:{server.server_port}/"), "outside")

        self.shell("web", "echo remembered >/tmp/www/index.html")
        second = first % 3 + 1
        self.ok("vm", "migrate", "web", "--to", str(second), "--live")
        eventually("the migration ends", lambda: self.wait_until_running("web")["node"] == second, BOOT_SECONDS)
        self.wait_for_page(8080, "remembered\n")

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
