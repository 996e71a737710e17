#!/usr/bin/env python3
"""A node that is not root: its VMs have the same network, in a namespace of the node's own, also with other
hosts."""
import os
import pathlib
import shutil
import signal
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import hosts  # noqa: E402
from lan import PREFIX, require  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

USER = "1234"
AS_USER = f"setpriv --reuid {USER} --regid {USER} --clear-groups"


def setUpModule():
    require(*hosts.TOOLS, "slirp4netns")
    hosts.enter()


class Hosts(hosts.Hosts):
    """The first node is another user's, who may make links, as on most hosts."""

    def _host(self, number):
        program = pathlib.Path(super()._host(number))
        if number == 1:
            self.directory.chmod(0o755)
            data = self.directory / "node1"
            data.mkdir()
            for path in (data, self.certs, *self.certs.iterdir()):
                os.chown(path, int(USER), int(USER))
            tun = self.directory / "tun"
            os.mknod(tun, 0o666 | 0o020000, os.makedev(10, 200))
            tun.chmod(0o666)
            program.write_text(program.read_text().replace(
                "&& exec", f"&& mount --bind {tun} /dev/net/tun && exec {AS_USER}"))
        return str(program)


def end_what_is_left(data: pathlib.Path) -> None:
    """The processes that outlive the daemon, where it does not start to end them itself."""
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
        """Where that user can read it."""
        flags = list(hosts.guest(self.directory))
        flags[1] = shutil.copy(flags[1], self.directory / "vmlinuz")
        return flags

    def test_vms_have_addresses_and_ports_without_root(self):
        cluster = Hosts(self.directory, without_wireguard=(1, 2))
        self.clusters.append(cluster)
        self.addCleanup(end_what_is_left, self.directory / "node1")
        cluster.start(2)
        self.addCleanup(self.end_space, cluster[0])
        node, other = cluster
        shown = node.ok("node", "show", "1")
        self.assertEqual(shown["network"], "routed")
        self.assertIn("in a namespace of the node's own", shown["network_reason"])
        made = cluster.ok("vm", "create", "web", "--node", "1", "--memory", "128M", *self.guest(),
                          "--publish", "8080:80", "--port", "8081:80")
        address = made["nics"][0]["address"]

        def page(where, url):
            return hosts.run_on_host(where, "curl", "-sm", "5", f"http://{url}/") == "blixard guest\n"

        def is_reached():
            return page(node, "127.0.0.1:8080") and page(node, "127.0.0.1:8081")
        eventually("it answers", is_reached, hosts.BOOT_SECONDS)
        with self.subTest("from another host, and by a port there"):
            eventually("by its address", lambda: page(other, address))
            eventually("by that port", lambda: page(other, "127.0.0.1:8080") or page(node, f"{PREFIX}2:8080"))
        with self.subTest("its traffic is counted there"):
            def traffic():
                return is_reached() and node.ok("vm", "figures", "web")["figures"]
            eventually(traffic, lambda: (traffic() or {}).get("network_out_bytes_per_second", 0) > 0)
        with self.subTest("while the daemon is away, and when it is back"):
            node.kill()
            self.assertTrue(is_reached())
            node.start()
            eventually("it answers again", is_reached)
            self.assertEqual(cluster.ok("vm", "show", "web")["restarts"], 0)
        with self.subTest("its way to the host is made again"):
            pid = int((node.data / "network-uplink").read_text().split()[0])
            os.kill(pid, signal.SIGKILL)
            eventually("it answers again", is_reached)
            self.assertIn("slirp4netns has exited", node.log())
        with self.subTest("started by root it has its host's network, and the port for it"):
            node.end()
            program = pathlib.Path(node.program)
            program.write_text(program.read_text().replace(AS_USER, ""))
            node.start()
            self.assertFalse((node.data / "network-space").exists())
            eventually("the link between the hosts is up",
                       lambda: ",UP" in hosts.run_on_host(node, "ip", "link", "show", "dev", "bx0"))

    def end_space(self, node):
        """A next life without a network removes what the last one has left."""
        node.end()
        if (node.data / "network-space").exists():
            node.start("--network", "off")


if __name__ == "__main__":
    main()
