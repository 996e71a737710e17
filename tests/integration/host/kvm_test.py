#!/usr/bin/env python3
"""Tests the package with guests under KVM, on an emulated host with each Debian release (README.md).

The cases of a release share one host and run in the order of their names. All timeouts are on the host's clock.
"""
import functools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest

from emulated_host import EmulatedHost

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import stand_in  # noqa: E402
from debian_root import dependencies_of  # noqa: E402
from suite import main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
SMALL_GUEST = "--memory 128M --disk 16M --append quiet"
# Starts a second cluster, with two nodes in network namespaces. Only the first node may open /dev/vhost-net.
TWO_NODES = """
set -e
blixard certs /srv/certs 1 2
ip netns add n1; ip netns add n2
ip link add eth0 netns n1 type veth peer name eth0 netns n2
for n in 1 2; do
  ip -n n$n address add 10.1.0.$n/24 dev eth0; ip -n n$n link set eth0 up; ip -n n$n link set lo up
done
start() {
  systemd-run --quiet --unit node$1 -p Type=notify -p Delegate=yes -p NetworkNamespacePath=/run/netns/n$1 $2 \\
    -E BLIXARD_GUEST_DIR=/var/cache/blixard/guest \\
    blixard node --id $1 --data-dir /srv/node$1 --bind 10.1.0.$1:7001 $3 \\
    --tls-ca /srv/certs/ca.pem --tls-cert /srv/certs/node-$1.pem --tls-key /srv/certs/node-$1.key ||
    { journalctl --unit node$1; exit 1; }
}
start 1 "" --bootstrap
start 2 "-p InaccessiblePaths=/dev/vhost-net" "--join 10.1.0.1:7001"
"""
SECOND_CLUSTER = ("ip netns exec n1 blixard ctl --connect 10.1.0.1:7001 --tls-ca /srv/certs/ca.pem "
                  "--tls-cert /srv/certs/client.pem --tls-key /srv/certs/client.key")


@functools.cache
def package():
    """Returns the file that BLIXARD_PACKAGE names, or else packages the build of BLIXARD_BIN."""
    if given := os.environ.get("BLIXARD_PACKAGE"):
        return pathlib.Path(given).resolve()
    profile = pathlib.Path(os.environ["BLIXARD_BIN"]).parents[1].name
    return pathlib.Path(subprocess.check_output([ROOT / "scripts/package", profile], text=True).strip())


class HostCases:
    release = 0

    @classmethod
    def setUpClass(cls):
        subprocess.run([ROOT / "scripts/guest", "--agent"], check=True, stdout=subprocess.DEVNULL)
        cls.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-host."))
        cls.addClassCleanup(shutil.rmtree, cls.directory)
        cls.host = EmulatedHost(cls.directory)
        cls.addClassCleanup(cls.host.cut_power)
        cls.host.create(cls.release, dependencies_of(package()))
        cls.host.boot()
        cls.host.install(package())
        cls.host.check(f"blixard init && blixard vm create web {SMALL_GUEST} && blixard wait vm web --timeout 100")

    def sh(self, script):
        return self.host.check(script).strip()

    def until(self, condition):
        self.sh(f"until {condition}; do sleep 0.5; done")

    def show(self, vm="web", client="blixard"):
        answer = json.loads(self.sh(f"{client} vm show {vm} -o json"))
        return answer.get("result", answer)

    def qemu_arguments(self, vm="web", client="blixard"):
        return self.sh(f"tr '\\0' ' ' </proc/{self.show(vm, client)['pid']}/cmdline")

    def boot_id(self, vm="web", client="blixard"):
        """Waits until the guest's agent responds, and returns the id of the guest's current boot."""
        command = f"{client} vm exec {vm} -- cat /proc/sys/kernel/random/boot_id"
        return self.sh(f"until {command} 2>/dev/null; do sleep 0.5; done")

    def wait_for_correct_clock(self):
        self.until("now=$(date +%s) && guest=$(blixard vm exec web -- date +%s) && [ $((now - guest)) -le 1 ]")

    def test_1_the_guest_runs_under_kvm_with_a_named_cpu_model_and_vhost_net(self):
        arguments = self.qemu_arguments()
        self.assertIn("-accel kvm", arguments)
        self.assertRegex(arguments, r"-cpu \S+-v\d+,enforce")
        self.assertIn("vhost=on", arguments)
        address = self.show()["nics"][0]["address"]
        self.assertEqual(self.sh(f"curl -sS --retry 5 --retry-all-errors http://{address}/"), "blixard guest")
        self.sh("ip link show bx1 type wireguard | grep bx1")

    def test_2_the_guest_survives_a_restart_and_an_upgrade_of_the_service(self):
        boot = self.boot_id()
        self.sh("systemctl restart blixard")
        self.assertEqual(self.boot_id(), boot)
        root, newer = self.directory / "newer", self.directory / "newer.deb"
        subprocess.run(["dpkg-deb", "--raw-extract", package(), root], check=True)
        control = root / "DEBIAN/control"
        control.write_text(re.sub(r"(?m)^(Version: .*)$", r"\1.1", control.read_text()))
        subprocess.run(["dpkg-deb", "--build", "-Znone", root, newer], stdout=subprocess.DEVNULL, check=True)
        main_pid = "systemctl show --property=MainPID --value blixard"
        node = self.sh(main_pid)
        self.host.install(newer)
        self.assertNotIn(self.sh(main_pid), (node, "0"))
        self.assertEqual(self.boot_id(), boot)

    def test_3_the_clock_is_corrected_after_a_pause(self):
        self.sh("blixard vm pause web && blixard wait vm web --for paused && sleep 5 && blixard vm resume web")
        self.wait_for_correct_clock()

    def test_3_an_expired_lease_freezes_the_cgroup_and_the_clock_is_corrected(self):
        qemu = self.show()["pid"]
        self.sh("systemctl kill --kill-whom=main --signal=STOP blixard")
        try:
            self.until("""grep -qs '"frozen":true' /var/lib/blixard/vms/*/state.json""")
            self.sh("sleep 5")
            frozen = self.sh(f"cat /sys/fs/cgroup$(cut -d: -f3 /proc/{qemu}/cgroup)/cgroup.freeze")
        finally:
            self.sh("systemctl kill --kill-whom=main --signal=CONT blixard")
        self.assertEqual(frozen, "1", "the guard fell back to SIGSTOP")
        self.wait_for_correct_clock()
        self.assertEqual(self.show()["pid"], qemu)

    def test_4_snapshots_leave_the_guest_running(self):
        # The emulator kills the clone tool during a memory snapshot (README.md), so this also tests the recovery.
        self.sh("blixard snapshot create web@memory --memory --timeout 60")
        self.sh("blixard snapshot create web@disks --timeout 60")
        self.assertEqual(self.sh(f"curl -sS -m 20 http://{self.show()['nics'][0]['address']}/"), "blixard guest")

    def test_5_a_suspended_guest_resumes(self):
        boot = self.boot_id()
        self.sh("blixard vm suspend web && blixard wait vm web --for suspended && sleep 5 && blixard vm resume web")
        self.assertEqual(self.boot_id(), boot)
        self.wait_for_correct_clock()

    def test_6_the_vm_starts_again_after_a_reboot(self):
        boot = self.boot_id()
        self.host.reboot()
        self.assertEqual(json.loads(self.sh("blixard node show 1 -o json"))["result"]["accelerator"], "kvm")
        self.assertNotEqual(self.boot_id(), boot)
        self.assertIn("powers off", self.sh("cat /var/lib/blixard/vms/*/console.log"))

    def test_6_under_the_packaged_unit_qemu_and_swtpm_are_confined_and_die_with_their_guard(self):
        def ctl(*words):
            answer = json.loads(self.sh(f"blixard {shlex.join(words)} -o json"))
            return answer["result"]

        stand_in.build(self.host.share / "stand-in")
        self.sh("cp -r /share/stand-in /opt && chmod -R a+rX /opt/stand-in && "
                "mkdir -p /run/systemd/system/blixard.service.d && "
                "printf '[Service]\\nEnvironment=PATH=/opt/stand-in:/usr/sbin:/usr/bin\\n' "
                ">/run/systemd/system/blixard.service.d/stand-in.conf && "
                "systemctl daemon-reload && systemctl restart blixard")
        probe = stand_in.Probe(self.sh, ctl, "/var/lib/blixard", 600)
        orders = probe.orders("/var/lib/blixard/tls/node.key", 7001)
        self.assertTrue([order for order in orders if order.endswith("/memory.max")])
        self.assertEqual(probe.attempt(orders), stand_in.outcomes(orders, "refused"))
        guard = probe.state(probe.own)["guard_pid"]
        children = self.sh(f"pgrep -P {guard}").split()
        self.assertEqual(len(children), 2)
        self.sh(f"kill -KILL {guard}")
        self.until(f"! ps -p {','.join(children)} >/dev/null")
        self.sh("blixard vm delete probe neighbour --now --yes && rm -r /run/systemd/system/blixard.service.d && "
                "systemctl daemon-reload && systemctl restart blixard")

    def test_7_a_guest_migrates_live_between_nodes_with_and_without_vhost_net(self):
        self.sh("blixard vm stop web --force")  # the host has only one processor
        self.sh(TWO_NODES)
        self.until(f"[ $({SECOND_CLUSTER} node list | grep -c ready) = 2 ]")
        self.until(f"{SECOND_CLUSTER} vm create app {SMALL_GUEST} --replicas 2")
        boot = self.boot_id("app", SECOND_CLUSTER)
        for flags in ("--max-downtime 5s", "--verify"):
            target = 3 - self.show("app", SECOND_CLUSTER)["node"]
            self.sh(f"{SECOND_CLUSTER} vm migrate app --to {target} {flags} --until-done")
            vm = self.show("app", SECOND_CLUSTER)
            self.assertEqual((vm["node"], vm["last_move"]["verified"]), (target, flags == "--verify"))
            self.assertEqual(self.boot_id("app", SECOND_CLUSTER), boot)
            self.assertEqual("vhost=on" in self.qemu_arguments("app", SECOND_CLUSTER), target == 1)
            page = self.sh(f"ip netns exec n1 curl -sS -m 20 http://{vm['nics'][0]['address']}/")
            self.assertEqual(page, "blixard guest")


class Debian12(HostCases, unittest.TestCase):
    release = 12


class Debian13(HostCases, unittest.TestCase):
    release = 13

    def test_8_the_selftest_passes(self):
        self.sh(f"{SECOND_CLUSTER} vm delete app --now")
        report = self.host.run(f"{SECOND_CLUSTER} cluster selftest --node 1 --timeout 30 -o json").output
        checks = json.loads(report)["result"]["checks"]
        self.assertEqual([check["name"] for check in checks if check["outcome"] == "passed"],
                         ["boot", "kvm", "dns", "replica", "snapshot", "resume", "migration", "fsync", "clock"], report)


if __name__ == "__main__":
    main()
