#!/usr/bin/env python3
"""Runs `cluster selftest` on two hosts, which are network namespaces. The unit tests break each check in turn."""
import json
import pathlib
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import hosts  # noqa: E402
from clock import shifted_clock_env  # noqa: E402
from harness import BIN, Case, environment, eventually, full, main  # noqa: E402

CHECKS = ["boot", "kvm", "network", "mtu", "dns", "speed", "replica", "snapshot", "resume", "migration", "clock"]


def setUpModule():
    guests.make(agent=True)
    hosts.enter()


class Selftest(Case):
    def setUp(self):
        super().setUp()
        self.nodes = hosts.Hosts(self.directory, env={"BLIXARD_GUEST_DIR": str(guests.directory(agent=True))})
        self.clusters.append(self.nodes)
        self.nodes.start(2)

    def start(self, *flags):
        client = self.enterContext(subprocess.Popen(
            [BIN, "ctl", "--connect", self.nodes[0].address, "cluster", "selftest", *flags],
            env=environment(**self.nodes.client_env), stdout=subprocess.PIPE, text=True))
        self.addCleanup(client.kill)
        return client

    def outcomes(self, *flags):
        """Returns {node: {check: outcome}}, without the checks whose outcome depends on this machine's speed."""
        client = self.start("-o", "json", "--timeout", str(hosts.BOOT_SECONDS), *flags)
        self.checks = json.load(client.stdout)["result"]["checks"]
        self.assertEqual(client.wait(), 6)
        self.assert_nothing_remains()
        return {node: {c["name"]: c["outcome"] for c in self.checks
                       if c["node"] == node and c["name"] not in ("fsync", "link")}
                for node in {check["node"] for check in self.checks}}

    def assert_nothing_remains(self):
        for resource, key in (("vm", "vms"), ("trash", "vms"), ("snapshot", "snapshots")):
            self.assertEqual(self.nodes.ok(resource, "list")[key], [])

    def test_healthy_hosts_pass_every_check_but_kvm(self):
        expected = {**dict.fromkeys(CHECKS, "passed"), "kvm": "failed", "cpu": "skipped"}
        self.assertEqual(self.outcomes(), {1: expected, 2: expected}, self.checks)
        measured = [check["value"] for check in self.checks if check["name"] in ("fsync", "link", "speed")]
        self.assertEqual([value > 0 for value in measured], [True] * 6)

    def test_an_interrupted_test_deletes_its_vms(self):
        client = self.start()
        eventually("the test has its VMs", lambda: len(self.nodes.ok("vm", "list")["vms"]) == 2)
        client.send_signal(signal.SIGINT)
        self.assertEqual(client.wait(), -signal.SIGINT)
        self.assert_nothing_remains()

    @full
    def test_real_faults_are_found(self):
        second = self.nodes[1]
        hosts.run_on_host(second, "nft", "add table inet test; add chain inet test in "
                          "{ type filter hook input priority -10; }; add rule inet test in udp length > 1000 drop")
        second.terminate()
        second.env = {**second.env, **shifted_clock_env(1, self.directory)}
        second.start()
        self.nodes.wait_ready().wait_voters().ok("quota", "set", "selftest", "--disk", "32M")
        expected = {**dict.fromkeys(CHECKS, "passed"), "speed": "skipped", "cpu": "skipped",
                    **dict.fromkeys(("kvm", "mtu", "dns", "snapshot"), "failed")}
        self.nodes.ok("network", "set", "default", "--dns", hosts.lan.TEST)  # no server listens there
        self.assertEqual(self.outcomes("--resolve", "outside.test"),
                         {1: expected, 2: {**expected, "clock": "failed"}}, self.checks)


if __name__ == "__main__":
    main()
