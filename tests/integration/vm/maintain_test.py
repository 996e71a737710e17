#!/usr/bin/env python3
"""Tests `cluster maintain` and `cluster rebalance` with real nodes. Threads stand in for each host's systemd;
host/maintenance_test.py uses the real one.
"""
import pathlib
import shutil
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import hosts  # noqa: E402
import lan  # noqa: E402
import recording_disk  # noqa: E402
import writing_guest  # noqa: E402
from harness import BIN, Case, environment, eventually, full, main, run  # noqa: E402
from live_migration_test import ECHO  # noqa: E402
from rebooting_host import RebootingHost  # noqa: E402
from receiver import Receiver  # noqa: E402

SECONDS = 900
BLOCK = 65536
# Fills 64 MiB, which a full copy would have to transfer, and then writes new blocks.
WRITER = f"""
dd if=/dev/urandom of=/tmp/block bs={BLOCK} count=16
for i in $(seq 64); do cat /tmp/block; done | dd of=/dev/vda bs=1M conv=fsync
i=1024
while dd if=/tmp/block of=/dev/vda bs={BLOCK} count=1 seek=$i conv=fsync 2>/dev/null; do
  echo "done $i"; i=$((i + 1)); usleep 200000
done
"""


class MaintainCase(Case):
    def prepare(self, cluster):
        self.nodes, self.hosts = cluster, []
        for node in cluster:
            self.hosts.append(RebootingHost(node))
            self.addCleanup(self.hosts[-1].join)
            self.addCleanup(self.hosts[-1].ends.set)
            cluster.wait_ready().wait_voters()
        eventually("all nodes have reported their hook",
                   lambda: all(node["has_maintenance_hook"] for node in cluster.ok("node", "list")["nodes"]))

    def as_person(self, *words, code=0):
        """Returns everything that the command prints."""
        got, out, err = run(*words, "--connect", self.nodes[0].address, env=self.nodes.client_env, timeout=SECONDS)
        self.assertEqual(got, code, out + err)
        return out + err

    def create_on(self, node, name, *flags):
        self.nodes.ok("vm", "create", name, "--node", str(node), *flags)
        self.nodes.ok("wait", "vm", name, "--for=running", timeout=SECONDS)
        self.nodes.ok("vm", "set", name, "--node", "any")

    def wait_until_in_sync(self):
        eventually("all replicas are in sync", lambda: all(
            [copy["state"] for copy in disk["copies"]] == ["sync"] * 2
            for disk in self.nodes.ok("disk", "list")["disks"] if disk["name"]), SECONDS)  # leftovers have no name

    def problems(self):
        return {p["kind"] for p in self.nodes.ok("problem", "list")["problems"]} - {"pool.filling"}

    def layout(self):
        vms = [self.nodes.ok("vm", "show", vm["name"]) for vm in self.nodes.ok("vm", "list")["vms"]]
        return {vm["name"]: (vm["node"], vm["phase"], sorted(c["node"] for d in vm["disks"] for c in d["copies"]))
                for vm in vms}


class OnLoopback(MaintainCase):
    def test_it_asks_for_consent_outlives_its_client_and_resumes_after_a_failed_hook(self):
        self.prepare(self.cluster(3))
        self.create_on(1, "job", "--memory", "32M", "--command", "sleep 1000")
        self.assertRegex(self.as_person("cluster", "maintain", code=6), r"(?s)job \(it is a process.*--allow-restarts")

        self.hosts[1].set_hook("exit 7")
        with subprocess.Popen([BIN, "cluster", "maintain", "1", "2", "3", "--allow-restarts", "--connect",
                               self.nodes[0].address], stderr=subprocess.PIPE, env=environment()) as client:
            next(line for line in client.stderr if b"(1 of 3)" in line)
            client.kill()

        def stopped():
            status = self.nodes[2].ctl("cluster", "status")[1].get("result")
            return status and status["maintenance"]["status"] != "running" and status["maintenance"]

        self.assertIn("hook on node 2 exited with 7", eventually("the maintenance stops", stopped, SECONDS)["reason"])
        self.assertRegex(self.as_person("cluster", "status"), r"stopped at node 2 \(2 of 3\)")
        eventually("the failure is listed", lambda: "cluster.maintenance_failed" in self.problems())

        self.hosts[1].set_hook("true")
        self.nodes.make_leader(self.nodes[2])
        self.assertIn("maintained: 1, 2, 3; rebooted: 1, 3", self.as_person("cluster", "maintain", "--resume"))
        self.assertEqual([host.reboots for host in self.hosts], [1, 0, 1])
        self.assertEqual(self.layout(), {"job": (1, "running", [])})
        eventually(lambda: f"no problem is left: {self.problems()}", lambda: not self.problems())

    def test_a_planned_maintenance_raises_no_alarm(self):
        if not shutil.which("qemu-system-x86_64"):
            self.skipTest("qemu-system-x86_64 is not installed")
        self.prepare(self.cluster(3, "--backend", "qemu", "--network", "off", env={"no_proxy": "*"}))
        receiver = self.enterContext(Receiver())
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(disk))
        self.create_on(1, "db", "--image", "records", "--memory", "32M", "--stop-timeout", "1")
        self.wait_until_in_sync()
        self.nodes.ok("problem", "silence", "pool.filling")  # this machine's own disk
        self.nodes.ok("cluster", "set", "--notify-after", "1s")
        self.nodes.ok("notify", "create", "ops", "--webhook", receiver.url + "/json")
        self.as_person("cluster", "maintain")
        self.assertEqual([host.reboots for host in self.hosts], [1, 1, 1])
        self.nodes.ok("notify", "test", "ops")
        self.assertEqual([body for _, body in receiver.got("/json") if b"test" not in body], [])
        self.assertEqual(self.nodes.ok("event", "list", "--kind", "vm.interrupted")["events"], [])

    def test_a_drain_keeps_the_replicas_and_a_rebalance_moves_only_on_request(self):
        if not shutil.which("qemu-system-x86_64"):
            self.skipTest("qemu-system-x86_64 is not installed")
        self.nodes = self.cluster(2, "--backend", "qemu", "--disk", "200M", "--memory", "200M")
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(disk))
        for name in ("a", "b", "c"):
            self.create_on(1, name, "--image", "records", "--memory", "32M", "--disk", "50M", "--stop-timeout", "1")
        self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.wait_until_in_sync()
        self.nodes.ok("vm", "stop", "c", "--force")
        self.nodes.ok("wait", "vm", "c", "--for=stopped")
        self.wait_until_in_sync()
        before = self.layout()

        self.assertRegex(self.as_person("node", "drain", "1", "--keep-replicas"), "one in-sync replica: a, b, c")
        self.assertEqual(self.layout(), {**before, "a": (2, "running", [1, 2]), "b": (2, "running", [1, 2])})
        self.as_person("node", "undrain", "1", "--back")
        self.wait_until_in_sync()  # otherwise --apply, which plans again, could find other moves

        plan = self.nodes.ok("cluster", "rebalance")
        self.assertEqual(self.layout(), before)
        self.assertIn("all moves are complete", self.as_person("cluster", "rebalance", "--apply"))
        after = self.nodes.ok("cluster", "rebalance")
        self.assertEqual([(n["memory_percent_before"], n["disk_percent_before"]) for n in after["nodes"]],
                         [(n["memory_percent_after"], n["disk_percent_after"]) for n in plan["nodes"]])
        self.assertGreater(after["nodes"][2]["disk_percent_before"], 0)


@full
class WithGuests(MaintainCase):
    """Its name sorts last, because it moves this process to a LAN."""

    def console_of(self, vm):
        return "".join(log.read_text(errors="replace") for log in self.directory.glob(f"node*/vms/{vm}/console.log"))

    def test_no_guest_reboots_no_connection_breaks_and_no_disk_is_copied(self):
        guests.make()
        hosts.enter()
        self.clusters.append(hosts.Hosts(self.directory))
        self.clusters[-1].flags += ["--segment-bytes", "64K"]  # each start fills a new log segment
        self.prepare(self.clusters[-1].start(3))
        guest = writing_guest.flags(self.directory, {"writer": (ECHO + WRITER).encode()})
        self.nodes.ok("network", "create", "lan", "--bridge", "br0")
        lan.serve_dhcp(self, {f"52:54:00:00:00:0{n}": f"{lan.PREFIX}15{n}" for n in (1, 2, 3)})
        for n in (1, 2, 3):
            self.create_on(n, f"vm{n}", "--disk", "2G", "--network", "lan", "--mac", f"52:54:00:00:00:0{n}", *guest)

        def blocks():
            return [writing_guest.last(self.console_of(n), "done") for n in (1, 2, 3)]

        eventually("all guests write", lambda: all(blocks()), SECONDS)
        self.wait_until_in_sync()
        callers = [writing_guest.Caller(socket.create_connection((f"{lan.PREFIX}15{n}", 7))) for n in (1, 2, 3)]
        before, blocks_before, traffic_before = self.layout(), blocks(), sum(h.traffic() for h in self.hosts)

        print(self.as_person("cluster", "maintain"), file=sys.stderr)
        traffic = sum(host.traffic() for host in self.hosts) - traffic_before
        wrote = (sum(blocks()) - sum(blocks_before)) * BLOCK
        print(f"the guests wrote {wrote >> 20} MiB, and the nodes {traffic / wrote:.2f} times that", file=sys.stderr)
        self.assertEqual([host.reboots for host in self.hosts], [1, 1, 1])
        self.assertEqual(self.layout(), before)
        for n, caller in enumerate(callers, 1):
            answered = caller.last
            eventually("the guest answers", lambda c=caller, last=answered: c.last > last or c.broken, SECONDS)
            self.assertIsNone(caller.broken)
            caller.hang_up()
            self.assertTrue(self.nodes.ok("disk", "verify", f"vm{n}", timeout=SECONDS)["verified"]["ok"])
        self.assertLessEqual(traffic, 2 * wrote)
        self.assertEqual(self.nodes.ok("event", "list", "--kind", "vm.map_discarded")["events"], [])


if __name__ == "__main__":
    main()
