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

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / name) for name in ("lib", "package")]
import debian_guest  # noqa: E402
import stand_in  # noqa: E402
import writing_guest  # noqa: E402
from debian_root import dependencies_of  # noqa: E402
from suite import main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
SMALL_GUEST = "--memory 128M --disk 16M --append quiet"
WRITING_GUEST = "--memory 128M --disk 64M --append quiet"
SERVICE_GROUP = "/sys/fs/cgroup/system.slice/blixard.service"
# The emulator runs instructions that do nothing much faster than a shell's loop, so the host's clock keeps its pace.
BUSY_LOOP = r'''int main(void) { for (;;) __asm__ volatile(".rept 200\nnop\n.endr"); }'''
# Starts a second cluster in network namespaces: two nodes and a witness. Only the first node may open /dev/vhost-net.
THREE_NODES = """
set -e
blixard certs /srv/certs 1 2 3
ip netns add switch; ip -n switch link add br0 up type bridge
for n in 1 2 3; do
  ip netns add n$n; ip link add eth0 netns n$n type veth peer name port$n netns switch
  ip -n switch link set port$n master br0 up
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
start 3 "" "--join 10.1.0.1:7001 --witness"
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
    has_second_cluster = False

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

    def create(self, vm, flags, client="blixard"):
        """Creates a VM that is deleted after the case, and waits until its agent responds."""
        self.sh(f"{client} vm create {vm} {flags}")
        return self.adopt(vm, client)

    def adopt(self, vm, client="blixard"):
        self.addCleanup(self.sh, f"{client} vm delete {vm} --now --yes")
        self.sh(f"{client} wait vm {vm} --timeout 100")
        return self.boot_id(vm, client)

    def in_guest(self, vm, script, client="blixard"):
        return self.sh(f"{client} vm exec {vm} -- sh -c {shlex.quote(script)}")

    def start_writer(self, vm, client="blixard"):
        self.in_guest(vm, f"echo {shlex.quote(writing_guest.WRITER)} >/tmp/writer; "
                          "setsid sh /tmp/writer </dev/null >/dev/ttyS0 2>&1 &", client)
        return self.wait_for_writes(vm, client)

    def last_write(self, vm, client="blixard"):
        """Returns the number of the last record that the guest has reported as durable."""
        console = self.sh(f"{client} vm logs {vm} -n 5000")
        self.assertNotRegex(console, r"(?m)^failed \d+")
        return writing_guest.last(console, "done")

    def wait_for_writes(self, vm, client="blixard"):
        """Waits until the guest has written ten more records, and returns the tenth's number."""
        wanted = self.last_write(vm, client) + 10
        self.until(f"{client} vm logs {vm} | awk '/^done / && $2 + 0 >= {wanted} {{ok = 1}} END {{exit !ok}}'")
        return wanted

    def records_on_disk(self, vm, client="blixard"):
        """Asserts that the disk holds one instant of the writer, and returns the number of its last complete record."""
        def numbers(mebibytes):
            read = f"dd if=/dev/vda bs=1M count={mebibytes} iflag=direct status=none | tr -cs 0-9 ' '"
            return [int(word) for word in self.in_guest(vm, read, client).split()]

        last, *records = numbers((numbers(1)[0] * writing_guest.BLOCK >> 20) + 2)
        self.assertIn(records, (list(range(1, last + 1)), list(range(1, last + 2))))
        return last

    def require_second_cluster(self):
        self.assertTrue(self.has_second_cluster, "the case that starts it has failed, or was not run")

    def cgroup_of(self, pid):
        return "/sys/fs/cgroup" + self.sh(f"cut -d: -f3 /proc/{pid}/cgroup")

    def number_in(self, file):
        return int(self.sh(f"cat {file}"))

    def test_1_the_guest_runs_under_kvm_with_a_named_cpu_model_and_vhost_net(self):
        arguments = self.qemu_arguments()
        self.assertIn("-accel kvm", arguments)
        self.assertRegex(arguments, r"-cpu \S+-v\d+,enforce")
        self.assertIn("vhost=on", arguments)
        address = self.show()["nics"][0]["address"]
        self.assertEqual(self.sh(f"curl -sS --retry 5 --retry-all-errors http://{address}/"), "blixard guest")
        self.sh("ip link show bx1 type wireguard | grep bx1")

    def test_1_the_package_raises_the_limits_of_the_kernel(self):
        self.assertEqual(self.sh("sysctl -n fs.inotify.max_user_instances net.ipv4.neigh.default.gc_thresh3").split(),
                         ["4096", "32768"])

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

    def test_7_a_guest_uses_two_vcpus(self):
        self.create("pair", f"{SMALL_GUEST} --vcpus 2")
        self.assertIn("-accel kvm", self.qemu_arguments("pair"))
        used = self.in_guest("pair", "for mask in 1 2; do taskset $mask cut -d' ' -f39 /proc/self/stat; done")
        self.assertEqual(used.split(), ["0", "1"])

    def test_7_a_snapshot_and_a_backup_of_a_writing_guest_hold_one_instant(self):
        self.sh("install -d -o blixard /srv/backups && echo RESTIC_PASSWORD=correct-horse-battery >/root/secrets")
        boot = self.create("db", WRITING_GUEST)
        self.sh("blixard policy create nightly --vm db --to /srv/backups --secrets /root/secrets --test off "
                "--cluster-state off")
        self.addCleanup(self.sh, "blixard policy delete nightly")
        before_snapshot = self.start_writer("db")
        self.sh("blixard snapshot create db@busy --timeout 60")
        before_backup = self.wait_for_writes("db")
        groups = self.sh("blixard backup run db --timeout 100 >&2 & while kill -0 $! 2>/dev/null; do sleep 0.5; "
                         "ps -ww -C restic -o cgroup=; done; wait $!")
        after_backup = self.wait_for_writes("db")
        self.assertEqual(self.boot_id("db"), boot)
        self.sh("blixard vm stop db --force")

        self.create("from-snapshot", "--image db@busy")
        self.assertIn(self.records_on_disk("from-snapshot"), range(before_snapshot, before_backup))
        self.sh("blixard backup restore --vm db --as from-backup --timeout 100")
        self.adopt("from-backup")
        self.assertIn(self.records_on_disk("from-backup"), range(before_backup, after_backup))
        self.assertIn("blixard.service/blixard-background", groups, "restic must run with a low CPU weight")

    def test_7_uefi_measures_the_boot_into_a_tpm_whose_state_survives_a_stop(self):
        def tpm(command):
            """Sends a command without its header's tag and size, and returns the response's parameters."""
            tag, body = bytes.fromhex(command[:4]), bytes.fromhex(command[4:])
            octal = "".join(f"\\{byte:03o}" for byte in tag + (len(body) + 6).to_bytes(4, "big") + body)
            answer = bytes.fromhex(self.in_guest(
                "efi", f"printf '{octal}' >/tmp/command; exec 3<>/dev/tpm0; dd if=/tmp/command status=none >&3; "
                       "dd bs=4096 count=1 status=none <&3 | xxd -p"))
            self.assertEqual(answer[6:10], bytes(4), "the TPM's response code")
            return answer[10:]

        self.create("efi", "--memory 192M --append quiet --firmware uefi --tpm")
        self.assertIn("-accel kvm", self.qemu_arguments("efi"))
        self.assertEqual(self.in_guest("efi", "cat /sys/firmware/efi/fw_platform_size"), "64")
        self.assertRegex(self.in_guest("efi", "cat /sys/class/tpm/tpm0/pcr-sha256/0"), r"^(?!0+$)[0-9A-F]{64}$")
        # TPM2_NV_DefineSpace, TPM2_NV_Write and TPM2_NV_Read of four bytes, as the owner with an empty password.
        owner, index, password, secret = "40000001", "01000001", "00000009 40000009 0000 00 0000", b"kept"
        tpm(f"8002 0000012a {owner} {password} 0000 000e {index} 000b 00020002 0000 0004")
        tpm(f"8002 00000137 {owner} {index} {password} 0004 {secret.hex()} 0000")
        self.sh("blixard vm stop efi && blixard wait vm efi --for stopped && blixard vm start efi && "
                "blixard wait vm efi --timeout 100")
        self.assertIn(secret, tpm(f"8002 0000014e {owner} {index} {password} 0004 0000"))

    def test_7_the_node_and_the_guards_get_cpu_and_memory_before_the_vms(self):
        node = self.sh("systemctl show --property=MainPID --value blixard")
        qemu = self.show()["pid"]
        guard = self.sh(f"ps -o ppid= -p {qemu}")
        for pid in (node, guard):
            self.assertEqual(self.cgroup_of(pid), f"{SERVICE_GROUP}/blixard-node")
            self.assertLess(self.number_in(f"/proc/{pid}/oom_score_adj"), 0)
        self.assertEqual(self.number_in(f"/proc/{qemu}/oom_score_adj"), 0)
        self.assertEqual(self.number_in(f"{SERVICE_GROUP}/blixard-node/cpu.weight"), 10000)
        for group in ("blixard-node", ".", ".."):  # a group is protected only as far as its ancestors are
            self.assertGreater(self.number_in(f"{SERVICE_GROUP}/{group}/memory.min"), 0, group)

        self.sh("blixard vm create three --backend process --vcpus 3 --memory 16M --command 'sleep infinity'")
        self.addCleanup(self.sh, "blixard vm delete three --now --yes")
        self.sh("blixard wait vm three")
        groups = [self.cgroup_of(pid) for pid in (qemu, self.show("three")["pid"])]
        one, three = (self.number_in(f"{group}/cpu.weight") for group in groups)
        self.assertEqual(three, 3 * one)
        self.assertLess(self.number_in(f"{SERVICE_GROUP}/blixard-background/cpu.weight"), one)
        self.sh("systemctl restart blixard")  # the kernel forgets the weights while no node runs
        self.until(f"grep -qx {one} {groups[0]}/cpu.weight && grep -qx {three} {groups[1]}/cpu.weight")
        self.assertEqual(self.number_in(f"{SERVICE_GROUP}/blixard-node/cpu.weight"), 10000)

    def test_7_with_eight_busy_vms_per_core_the_node_keeps_its_lease(self):
        subprocess.run(["cc", "-xc", "-static", "-o", self.host.share / "busy", "-"], input=BUSY_LOOP, text=True,
                       check=True)
        self.sh("install /share/busy /opt/busy && echo 'vcpus = 16' >>/etc/blixard/node.toml && "
                "systemctl restart blixard")
        flags = "--backend process --memory 16M --command /opt/busy"
        vms = [f"busy-{number}" for number in range(1, 9)]
        self.addCleanup(self.host.run, f"blixard vm delete {' '.join(vms)} --now --yes")
        self.sh(f"blixard vm create {' '.join(vms[:-1])} {flags} && blixard vm create {vms[-1]} --vcpus 2 {flags}")
        self.sh(f"for vm in {' '.join(vms)}; do blixard wait vm $vm || exit; done")
        pids = [self.show(vm)["pid"] for vm in vms]
        usage = f"awk '/^usage_usec/ {{print $2}}' {' '.join(f'{self.cgroup_of(pid)}/cpu.stat' for pid in pids)}"
        lease = "curl -sS http://127.0.0.1:9464/metrics | awk '/^blixard_vm_lease_remaining_seconds/ {print $2}'"
        self.until(f"[ $({lease} | cut -d. -f1) -le 5 ]")  # the restart has left a lease of 60 s

        before = self.sh(usage).split()
        remaining = self.sh(f"for second in $(seq 30); do sleep 1; {lease}; done").split()
        *small, large = (int(now) - int(then) for now, then in zip(self.sh(usage).split(), before))
        self.assertEqual(len(remaining), 30)
        self.assertGreater(min(map(float, remaining)), 4, "a lease of 6 s is renewed every second")
        self.assertNotIn("frozen", self.sh(f"for vm in {' '.join(vms)}; do blixard vm logs $vm; done"))
        self.assertEqual([self.show(vm)["pid"] for vm in vms], pids)
        self.assertGreater(sum(small) + large, 25e6, "the VMs did not keep the processor busy")
        for used in small:
            self.assertAlmostEqual(large / used, 2, delta=0.3)

    def test_8a_a_guest_migrates_live_between_nodes_with_and_without_vhost_net(self):
        self.sh("blixard vm stop web --force")  # the host has only one processor
        self.sh(THREE_NODES)
        self.until(f"[ $({SECOND_CLUSTER} node list | grep -c ready) = 3 ]")
        self.until(f"{SECOND_CLUSTER} vm create app {WRITING_GUEST} --replicas 2")
        self.sh(f"{SECOND_CLUSTER} wait vm app --timeout 100")
        type(self).has_second_cluster = True
        for flags in ("--max-downtime 5s", "--verify"):
            self.migrate(flags)

    def migrate(self, flags):
        """Migrates `app` to the other node, and checks that the same boot of the guest responds there."""
        boot = self.boot_id("app", SECOND_CLUSTER)
        target = 3 - self.show("app", SECOND_CLUSTER)["node"]
        self.sh(f"{SECOND_CLUSTER} vm migrate app --to {target} --live {flags} --until-done")
        vm = self.show("app", SECOND_CLUSTER)
        self.assertEqual((vm["node"], vm["last_move"]["verified"]), (target, flags == "--verify"))
        self.assertEqual(self.boot_id("app", SECOND_CLUSTER), boot)
        self.assertEqual("vhost=on" in self.qemu_arguments("app", SECOND_CLUSTER), target == 1)
        page = self.sh(f"ip netns exec n1 curl -sS -m 20 http://{vm['nics'][0]['address']}/")
        self.assertEqual(page, "blixard guest")

    def test_8b_a_writing_guest_migrates_live_and_loses_no_write(self):
        self.require_second_cluster()
        self.start_writer("app", SECOND_CLUSTER)
        for flags in ("", "--verify"):
            self.migrate(flags)
            written = self.wait_for_writes("app", SECOND_CLUSTER)
        self.in_guest("app", "kill $(ps | awk '/sh .tmp.write[r]/ {print $1}'); sleep 1", SECOND_CLUSTER)
        self.assertGreaterEqual(self.records_on_disk("app", SECOND_CLUSTER), written)

    def test_8c_a_writing_guest_fails_over_and_loses_no_acknowledged_write(self):
        self.require_second_cluster()
        if self.show("app", SECOND_CLUSTER)["node"] == 1:  # the client connects to node 1
            self.migrate("")
        boot, vm = self.boot_id("app", SECOND_CLUSTER), self.show("app", SECOND_CLUSTER)
        written = self.start_writer("app", SECOND_CLUSTER)
        self.sh("ip -n switch link set port2 nomaster")
        try:
            self.until(f"{SECOND_CLUSTER} vm show app | grep -E '^node +1'")
            self.assertEqual(self.number_in(f"{self.cgroup_of(vm['pid'])}/cgroup.freeze"), 1)
            acknowledged = writing_guest.last(self.sh(f"cat /srv/node2/vms/{vm['id']}/console.log"), "done")
            self.sh(f"{SECOND_CLUSTER} wait vm app --timeout 100")
        finally:
            self.sh("ip -n switch link set port2 master br0")
        self.assertNotEqual(self.boot_id("app", SECOND_CLUSTER), boot)
        self.assertIn("-accel kvm", self.qemu_arguments("app", SECOND_CLUSTER))
        self.assertGreaterEqual(acknowledged, written)
        self.assertGreaterEqual(self.records_on_disk("app", SECOND_CLUSTER), acknowledged)
        self.until(f"! kill -0 {vm['pid']}")


class Debian12(HostCases, unittest.TestCase):
    release = 12


class Debian13(HostCases, unittest.TestCase):
    release = 13

    def test_7_a_debian_disk_image_boots_and_keeps_its_data_across_a_shutdown(self):
        subprocess.run(["cp", "--sparse=always", debian_guest.image(), self.host.share / "debian.raw"], check=True)
        self.host.check("blixard image add debian /share/debian.raw", 600)
        boot = self.create("debian", "--image debian --memory 512M")
        self.assertIn("-accel kvm", self.qemu_arguments("debian"))
        self.assertEqual(self.in_guest("debian", "systemd-detect-virt; systemctl is-system-running --wait").split(),
                         ["kvm", "running"])
        self.until(f"busybox ping -c 1 -W 1 {self.show('debian')['nics'][0]['address']}")
        self.in_guest("debian", "echo kept >/root/note")  # only a clean shutdown writes this to the disk in time
        self.sh("blixard vm stop debian && blixard wait vm debian --for stopped --timeout 100")
        self.assertIn("reboot: Power down", self.sh("blixard vm logs debian"))
        self.sh("blixard vm start debian && blixard wait vm debian --timeout 100")
        self.assertNotEqual(self.boot_id("debian"), boot)
        self.assertEqual(self.in_guest("debian", "cat /root/note"), "kept")

    def test_9_the_selftest_passes(self):
        self.require_second_cluster()
        self.sh(f"{SECOND_CLUSTER} vm delete app --now")
        report = self.host.run(f"{SECOND_CLUSTER} cluster selftest --node 1 --timeout 30 -o json").output
        checks = json.loads(report)["result"]["checks"]
        self.assertEqual([check["name"] for check in checks
                          if check["outcome"] == "passed" and check["name"] != "link"],
                         ["boot", "kvm", "cpu", "dns", "replica", "snapshot", "resume", "migration", "fsync", "clock"],
                         report)


if __name__ == "__main__":
    main()
