#!/usr/bin/env python3
"""Tests a node that does not run as root. Its VMs get the same networking, including to other hosts, inside the node's
own network namespace.
"""
import os
import pathlib
import shutil
import signal
import socket
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import hosts  # noqa: E402
from lan import PREFIX, on_host, require  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

USER = "1234"
AS_USER = f"setpriv --reuid {USER} --regid {USER} --clear-groups"


def setUpModule():
    require(*hosts.TOOLS, "slirp4netns")
    hosts.enter()


class Hosts(hosts.Hosts):
    """The first node runs as an unprivileged user who can open /dev/net/tun, as on most hosts."""

    def _host(self, number):
        program = pathlib.Path(super()._host(number))
        if number == 1:
            self.directory.chmod(0o755)
            data = self.directory / "node1"
            data.mkdir()
            os.chown(data, int(USER), int(USER))
            tun = self.directory / "tun"
            os.mknod(tun, 0o666 | 0o020000, os.makedev(10, 200))
            tun.chmod(0o666)
            program.write_text(program.read_text().replace(  # `init` runs as root, as with sudo
                "&& exec", f'&& [ $1 = node ] || exec "$0" "$@"; mount --bind {tun} /dev/net/tun && exec {AS_USER}'))
        return str(program)


def kill_leftovers(data: pathlib.Path) -> None:
    """Kills the network processes that outlive the node, in case the node cannot be restarted to stop them."""
    for name in ("network-uplink", "network-space"):
        try:
            pid, start = map(int, (data / name).read_text().split())
            stat = pathlib.Path(f"/proc/{pid}/stat").read_text()
            if int(stat.rpartition(")")[2].split()[19]) == start:
                os.kill(pid, signal.SIGKILL)
        except (FileNotFoundError, ProcessLookupError):
            pass


class Rootless(Case):
    def guest(self):
        """Returns the guest's boot flags, with the kernel copied to where the unprivileged user can read it."""
        flags = list(hosts.guest(self.directory))
        flags[1] = shutil.copy(flags[1], self.directory / "vmlinuz")
        return flags

    def test_vms_have_addresses_and_ports_without_root(self):
        cluster = Hosts(self.directory, without_wireguard=(1, 2))
        self.clusters.append(cluster)
        self.addCleanup(kill_leftovers, self.directory / "node1")
        cluster.start(2)
        self.addCleanup(self.remove_namespace, cluster[0])
        node, other = cluster
        shown = node.ok("node", "show", "1")
        self.assertEqual(shown["network"], "routed")
        self.assertIn("in a private network namespace", shown["network_reason"])
        created = cluster.ok("vm", "create", "web", "--node", "1", "--memory", "128M", *self.guest(),
                             "--publish", "8080:80", "--port", "8081:80")
        address = created["nics"][0]["address"]

        def page(where, url):
            return hosts.run_on_host(where, "curl", "-sm", "5", f"http://{url}/") == "blixard guest\n"

        def is_reached():
            return page(node, "127.0.0.1:8080") and page(node, "127.0.0.1:8081")
        eventually("the VM responds", is_reached, hosts.BOOT_SECONDS)
        with self.subTest("the VM is reachable from another host, by address and by published port"):
            eventually("the VM responds at its address", lambda: page(other, address))
            eventually("the VM responds on the published port", lambda: page(other, "127.0.0.1:8080")
                       or page(node, f"{PREFIX}2:8080"))
        with self.subTest("the guest reaches its host only by a rule"):
            def connects():
                return "open" in hosts.run_in_guest(other, address, f"nc {PREFIX}1 22 -e true && echo open")
            with on_host(1, lambda: socket.create_server((f"{PREFIX}1", 22))):
                self.assertFalse(connects())
                cluster.ok("rule", "create", "ssh", "--outbound", "--host-access", "--port", "22")
                eventually("the guest connects", connects)
        with self.subTest("its traffic is counted"):
            def traffic():
                return is_reached() and node.ok("vm", "stats", "web")["figures"]
            eventually(traffic, lambda: (traffic() or {}).get("network_out_bytes_per_second", 0) > 0)
        with self.subTest("the network works while the node is down and after its restart"):
            node.kill()
            self.assertTrue(is_reached())
            node.start()
            eventually("the VM responds again", is_reached)
            self.assertEqual(cluster.ok("vm", "show", "web")["restarts"], 0)
        with self.subTest("the uplink to the host is restarted"):
            pid = int((node.data / "network-uplink").read_text().split()[0])
            os.kill(pid, signal.SIGKILL)
            eventually("the VM responds again", is_reached)
            self.assertIn("slirp4netns has exited", node.log())
        with self.subTest("restarted as root, the node uses the host's network"):
            node.end()
            program = pathlib.Path(node.program)
            program.write_text(program.read_text().replace(AS_USER, ""))
            node.start()
            self.assertFalse((node.data / "network-space").exists())
            eventually("the link between the hosts is up",
                       lambda: ",UP" in hosts.run_on_host(node, "ip", "link", "show", "dev", "bx0"))

    def remove_namespace(self, node):
        """Restarts the node without networking, which removes the namespace that it left behind."""
        node.end()
        if (node.data / "network-space").exists():
            node.start("--network", "off")


if __name__ == "__main__":
    main()
