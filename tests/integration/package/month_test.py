#!/usr/bin/env python3
"""Takes the installed package through an operator's month, with the manual's commands.

    client ──► floating address ──► VM db: Debian, SQLite ──► pool ssd on the hosts a, b and c ──► NAS

The hosts are containers with systemd, on a bridged LAN. The client commits numbered transactions all the time. Each
test is one step, and continues where the previous one ended; after a failure the rest is skipped. After each step:

- the database passes its integrity check, and has every commit that was ever acknowledged (after the loss of the
  site: before its last backup);
- the guest has not booted again, unless the step took its host away;
- the nodes are ready, the replicas are in sync, and there is no problem that the operator has not silenced.

The outages are printed and not asserted, because the guest is emulated and the machine may be busy. Under KVM, the
target for a live migration or a moved address is under 2 s.
"""
import contextlib
import json
import mmap
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest

import debian_guest  # adds lib/ to sys.path
import guests
import lan
import nas
import released
import repack
from debian_root import dependencies_of, this_release
from disk import frozen
from harness import eventually
from lan_host import COMMAND_SECONDS, DATA, POOL, LanHost
from ledger_client import LedgerClient
from ledger_server import DATABASE, PORT
from machine import NoMachine, clean_root
from package_test import package
from suite import full, main

RELEASE, LEVEL = "8cf9d70", 6  # the release that is updated, and the feature level afterwards
GUEST, FLOATING = f"{lan.PREFIX}20", f"{lan.PREFIX}50"
KERNEL = "linux-image-test"  # upgrading a package with such a name makes the example hook request a reboot
SECONDS = 600
INVALID_USAGE = 2
SHORTEST_OUTAGE_SECONDS = 1
AFTER_MAX_MS = 290_000  # a little less than the time for which `--after` waits

SET_UP_GUEST = f"""
printf '[Match]\\nMACAddress=%s\\n[Network]\\nAddress={GUEST}/24\\nGateway={lan.TEST}\\n' \
  $(cat /sys/class/net/eth0/address) >/etc/systemd/network/10-lan.network
networkctl reload
printf '[Service]\\nExecStart=python3 /srv/ledger_server.py serve\\n' >/etc/systemd/system/ledger.service
systemctl add-wants multi-user.target ledger.service
systemctl start ledger
echo 'the only copy' >/srv/contract.txt
"""
GROW = "echo , + | sfdisk --force --no-reread -N 1 /dev/vda; partx --update /dev/vda; resize2fs /dev/vda1"
BACKUP = "/dev/disk/by-id/virtio-backup-part1"
# What the stack adds to the export. On a busy machine, the emulated guest is slow to boot and to shut down.
ADDED_TO_DB = f"    health: tcp:{PORT}\n    health_boot: {SECONDS}\n    stop_timeout: {SECONDS // 2}\n"
WEB = "  web: {memory: 128M, disk: 16M, pool: ssd, after: [db]}\n"


class Site:
    """The hosts, the NAS and the client, and what the steps have to remember."""

    def __init__(self, stack):
        self.stack = stack
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="blixard-month.")))
        self.package = pathlib.Path(shutil.copy(package(), self.directory / "new.deb"))
        self.needs = [*dependencies_of(self.package), "xfsprogs"]
        # These need a Debian mirror, which the LAN does not have.
        self.image, self.default_guest = debian_guest.image(), guests.make(agent=True)
        clean_root(self.needs, this_release())
        lan.enter()
        self.target, self.secrets = stack.enter_context(nas.serve(self.directory / "nas"))
        self.hosts = {}  # by node id
        self.every_host = []
        self.client = stack.enter_context(LedgerClient(FLOATING, PORT))
        self.guest_boot = None
        self.in_backup = set()  # the commits that were acknowledged before the last backup began
        self.given_up = set()  # the commits that a site restore may have lost
        self.known_problems = []  # the kinds that are expected between steps
        self.outages = []  # (step, seconds of each outage)
        self.has_failed = False

    def new_host(self, name, number):
        host = self.stack.enter_context(LanHost(self.needs, this_release(), name, number, self.directory))
        self.every_host.append(host)
        # Otherwise the node sees the boot id of the machine that runs the test.
        host.write("/etc/systemd/system/blixard.service.d/container.conf", "[Service]\nProtectKernelTunables=no\n")
        shutil.copytree(self.default_guest, host.root / "var/cache/blixard/guest")
        return host


@full
@released.needs(RELEASE)
class Month(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        lan.require("systemd-nspawn", "mmdebstrap", "mkfs.xfs", "tc", "sshd")
        cls.site = Site(cls.enterClassContext(contextlib.ExitStack()))
        cls.addClassCleanup(cls.print_outages)
        try:
            cls.site.hosts = {number: cls.site.new_host(name, number) for number, name in enumerate("abc", 1)}
        except NoMachine as reason:
            raise unittest.SkipTest(f"no systemd can run here: {reason}") from reason

    @classmethod
    def print_outages(cls):
        print(f"\n{'step':<40}{'longest outage':>16}   all of {SHORTEST_OUTAGE_SECONDS} s or more", file=sys.stderr)
        for step, gaps in cls.site.outages:
            long = ", ".join(f"{gap:.1f}" for gap in gaps if gap >= SHORTEST_OUTAGE_SECONDS)
            print(f"{step:<40}{gaps[0]:>14.1f} s   {long}", file=sys.stderr)
        print(f"{len(cls.site.client.acknowledged())} commits were acknowledged", file=sys.stderr)

    def setUp(self):
        if self.site.has_failed:
            self.skipTest("an earlier step has failed")
        self.hosts = self.site.hosts

    # Commands

    def any_host(self):
        return next(host for host in self.hosts.values() if host.is_on())

    def blixard(self, command, *words, on=None):
        """Runs a command as `sudo blixard` does, and returns its text."""
        return (on or self.any_host()).run("blixard", *command.split(), *words, timeout=3 * SECONDS).stdout

    def query(self, command, on=None):
        """Returns the result of a command that only reads. Waits for a leader."""
        answer = {}

        def is_answered():
            done = (on or self.any_host()).run("blixard", *command.split(), "-o", "json", check=False, timeout=60)
            output = done.stdout
            self.assertNotEqual(done.returncode, INVALID_USAGE, output)
            answer.update(json.loads(output) if output.startswith("{") else {"error": output})
            return answer.get("op") == "ok"

        eventually(lambda: f"`{command}` is answered: {answer}", is_answered, SECONDS)
        return answer["result"]

    def in_guest(self, script, vm="db"):
        return self.blixard(f"vm exec {vm} --timeout {COMMAND_SECONDS} -- sh -ec", script).strip()

    def wait_for_agent(self, vm):
        eventually(f"the agent of {vm} responds", lambda: self.any_host().run(
            "blixard", "vm", "exec", vm, "--timeout", 30, "--", "true", check=False).returncode == 0, SECONDS)

    def install(self, host, deb):
        shutil.copy(deb, host.root / "root/blixard.deb")
        host.shell("apt-get install --yes /root/blixard.deb")

    def node_of_db(self):
        return self.query("vm show db")["node"]

    def holders(self):
        """Returns the nodes whose hosts have the floating address."""
        return [number for number, host in self.hosts.items() if host.shell(f"ip address show to {FLOATING}")]

    def write_file(self, name, mebibytes):
        self.in_guest(f"head -c {mebibytes}M /dev/urandom >/srv/{name}; md5sum /srv/{name} >>/srv/sums; sync")

    # Checks

    @contextlib.contextmanager
    def step(self, name, reboots=False):
        """Measures the outages of the enclosed commands, and checks the cluster and the data after them."""
        self.site.has_failed = True
        began = time.monotonic()
        try:
            yield
            self.wait_for_commit()
            self.wait_until_healthy()
            self.site.outages.append((name, self.site.client.outages(began)))
            self.check_guest(reboots)
        except Exception:
            self.print_diagnosis()
            raise
        self.site.has_failed = False

    def print_diagnosis(self):
        for host in self.site.every_host:
            print(f"--- {host.name}\n{host.journal('--unit=blixard*', '--lines=60')}", file=sys.stderr)
        for host in [host for host in self.hosts.values() if host.is_on()][:1]:
            for command in ("cluster status", "vm show db", "disk list", "event list"):
                print(host.run("blixard", *command.split(), check=False).stdout, file=sys.stderr)

    def wait_for_commit(self):
        last = max(self.site.client.acknowledged(), default=0)
        eventually("a commit is acknowledged", lambda: max(self.site.client.acknowledged(), default=0) > last, SECONDS)

    def faults(self):
        """Returns what is wrong according to the lists of nodes, VMs and disks."""
        nodes = {node["id"]: node["state"] for node in self.query("node list")["nodes"] if node["state"] != "left"}
        found = [] if nodes == dict.fromkeys(self.hosts, "ready") else [nodes]
        found += [(vm["name"], vm["phase"], vm["health"]) for vm in self.query("vm list")["vms"]
                  if vm["phase"] != "running" or (vm["health"] and vm["health"]["state"] != "well")]
        found += [(disk["name"], disk["copies"]) for disk in self.query("disk list")["disks"]
                  if disk["name"] in ("db", "web") and [copy["state"] for copy in disk["copies"]] != ["sync"] * 2]
        return found

    def problems(self):
        return [problem for problem in self.query("problem list")["problems"] if not problem["silence"]]

    def wait_until_healthy(self):
        eventually(lambda: f"the cluster is healthy: {self.faults()}", lambda: not self.faults(), SECONDS)
        self.wait_for_problems(*self.site.known_problems)
        self.assertEqual(self.holders(), [self.query("service show ledger")["node"]])

    def wait_for_problems(self, *expected):
        """Waits until the list has exactly these kinds of problems, and returns it."""
        seen = []

        def is_as_expected():
            seen[:] = self.problems()
            return {problem["kind"] for problem in seen} == set(expected)

        eventually(lambda: f"the problems are {expected}, and not {seen}", is_as_expected, 120)
        return seen

    def check_database(self, acknowledged, vm="db", path=DATABASE):
        """Drops the guest's cache first, because that could hide what the disk has lost."""
        audit = json.loads(self.in_guest(
            f"sync; echo 1 >/proc/sys/vm/drop_caches; python3 /srv/ledger_server.py audit {path}", vm))
        self.assertEqual(audit["integrity"], ["ok"])
        self.assertTrue(acknowledged)
        self.assertEqual(sorted(acknowledged - set(audit["numbers"])), [], "acknowledged commits are missing")

    def check_files(self, vm="db"):
        self.in_guest("echo 1 >/proc/sys/vm/drop_caches; md5sum --check /srv/sums\n"
                      "test $(cat /sys/fs/ext4/vda1/errors_count) = 0", vm)

    def check_guest(self, reboots):
        self.check_database(self.site.client.acknowledged() - self.site.given_up)
        before, self.site.guest_boot = self.site.guest_boot, self.in_guest("cat /proc/sys/kernel/random/boot_id")
        self.assertEqual(self.site.guest_boot != before, reboots, "whether the guest has booted again")

    def check_replicas(self):
        self.blixard("disk verify db")
        self.assertTrue(self.query("disk show db")["verified"]["ok"])

    # Steps

    def test_01_set_up_the_released_version(self):
        self.site.has_failed = True
        old = repack.released(self.site.package, RELEASE, pathlib.Path(released.program(RELEASE)),
                              self.site.directory / "old.deb")
        for number, host in self.hosts.items():
            self.install(host, old)
            if number == 1:
                self.blixard("init --name", host.name)
            else:
                self.join(host)
            host.shell(f"chown blixard {POOL}")
        self.blixard(f"pool add ssd {POOL}")
        self.blixard(f"network create lan --bridge br0 --subnet {lan.PREFIX}0/24 --gateway {lan.TEST}")
        self.blixard(f"network set lan --floating {FLOATING}-{FLOATING}")
        self.create_db()
        self.blixard(f"service create ledger --select app=ledger --publish {PORT}:{PORT} --network lan")
        self.wait_for_commit()
        self.check_guest(reboots=True)
        self.site.has_failed = False

    def join(self, host, *flags):
        token = re.search(r"blx1\w+", self.blixard("node invite", *flags))[0]
        self.blixard("join", token, "--name", host.name, on=host)

    def create_db(self):
        first = self.any_host()
        lan.sh("cp", self.site.image, pathlib.Path(__file__).with_name("ledger_server.py"), first.root / "root")
        self.blixard(f"image add debian /root/{self.site.image.name}")
        (first.root / "root" / self.site.image.name).unlink()
        self.blixard(f"vm create db --image debian --memory 384M --pool ssd --network lan --ip {GUEST}",
                     "--label", "app=ledger")
        self.wait_for_agent("db")
        self.blixard("vm copy /root/ledger_server.py db:/srv/")
        self.in_guest(SET_UP_GUEST)
        self.write_file("archive", 350)
        self.assertGreater(int(self.in_guest("df --output=pcent / | tr -cd 0-9")), 75)

    def test_02_update(self):
        with self.step(f"update from {RELEASE}"):
            for number, host in self.hosts.items():
                self.install(host, self.site.package)
                eventually("the node is ready with the new version",
                           lambda: [self.query(f"node show {number}")[key] for key in ("state", "version")] ==
                           ["ready", repack.version_of(self.site.package)], SECONDS)
            eventually("the feature level is raised", lambda: self.query("cluster status")["level"] >= LEVEL, SECONDS)

    def test_03_apply_a_stack(self):
        with self.step("apply a stack"):
            exported = self.blixard("export --tenant default")
            stack = exported.replace("\n  db:\n", "\n  db:\n" + ADDED_TO_DB).replace("\nvms:\n", "\nvms:\n" + WEB)
            self.any_host().write("/root/shop.yaml", "stack: shop\n" + stack)
            self.blixard("diff /root/shop.yaml --adopt")
            self.blixard("apply /root/shop.yaml --adopt")
            self.blixard("diff /root/shop.yaml --exit-code")
            db, web = self.query("vm show db"), self.query("vm show web")
            self.assertEqual((db["stack"], db["health"]["check"], web["after"]), (web["stack"], f"tcp:{PORT}", ["db"]))

    def test_04_move_the_vm_and_the_address(self):
        source = self.node_of_db()
        with self.step("migrate live"):
            self.blixard("vm migrate db --live --until-done")
            self.assertNotEqual(self.node_of_db(), source)
        [holder], since = self.holders(), f"--since=@{int(time.time())}"
        with self.step("move the address" + (" and the VM" if holder == self.node_of_db() else "")):
            self.blixard(f"node drain {holder} --keep-replicas")
            eventually("another host has the address", lambda: self.holders() not in ([], [holder]), SECONDS)
            self.wait_for_commit()
            self.blixard(f"node undrain {holder}")
            log = "".join(host.journal("--unit=blixard", since) for host in self.hosts.values())
            self.assertIn("holds the floating address", log)
            self.assertNotIn("cannot announce", log, "the unit must allow packet sockets")

    def test_05_grow_the_disk(self):
        with self.step("grow the disk"):
            self.blixard("disk set db --size 1300M")
            eventually("the guest sees the new size",
                       lambda: int(self.in_guest("blockdev --getsize64 /dev/vda")) == 1300 << 20, SECONDS)
            self.in_guest(GROW)
            self.write_file("second-archive", 200)  # more than was free before

    def back_up(self):
        self.site.in_backup = self.site.client.acknowledged()
        [run] = json.loads(self.blixard("backup run db -o json"))["result"]["runs"]
        return run

    def test_06_back_up_to_a_slow_target(self):
        with self.step("back up"):
            self.any_host().write("/root/secrets", self.site.secrets)
            at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
            self.blixard(f"policy create nightly --all --at {at} --zone UTC --keep 7d,4w,6m --test off",
                         "--to", self.site.target, "--secrets", "/root/secrets", "--local-target", "on")
            first = self.back_up()
        with self.step("back up the changes"):
            second = self.back_up()
            self.assertEqual(second["why_full"], "")
            self.assertLess(second["read_bytes"], first["read_bytes"] / 2)
            self.assertEqual([(backup["good"], backup["suspect"], backup["consistency"])
                              for backup in self.query("backup list db")["backups"]],
                             [(True, False, "application")] * 2)

    def test_07_restore_a_file(self):
        with self.step("restore a file"):
            self.in_guest("rm /srv/contract.txt")
            self.blixard("backup attach db")
            self.in_guest(f"until [ -e {BACKUP} ]; do sleep 1; done; mount -o ro,noload {BACKUP} /mnt\n"
                          f"cp -a /mnt/srv/contract.txt /srv/; cp /mnt{DATABASE}* /tmp/; umount /mnt")
            self.blixard("backup detach db")
            self.assertEqual(self.in_guest("cat /srv/contract.txt"), "the only copy")
            self.check_database(self.site.in_backup, path="/tmp/ledger.db")
            self.in_guest("rm /tmp/ledger.db*")

    def test_08_restore_the_vm(self):
        # If the copy got some of the client's connections, their commits would be missing from the original.
        with self.step("restore the VM beside the original"):
            self.blixard("backup restore --vm db --as db-old")
            self.wait_for_agent("db-old")
            self.check_database(self.site.in_backup, "db-old")
            self.check_files("db-old")
            self.blixard("vm delete db-old --now")
            self.blixard(f"wait vm db-old --for deleted --timeout {SECONDS}")

    def publish_upgrades(self):
        """Gives each host a repository with a newer Blixard and a newer kernel. Returns that Blixard's version."""
        repository = self.site.directory / "apt"
        repository.mkdir()
        self.site.package = repack.newer(self.site.package, repository / "blixard.deb")
        repack.empty(KERNEL, "2", repository / "kernel.deb")
        repack.index(repository)
        old_kernel = repack.empty(KERNEL, "1", self.site.directory / "kernel.deb")
        for host in self.hosts.values():
            self.install(host, old_kernel)
            shutil.copytree(repository, host.root / "srv/apt")
            host.shell("rm -f /etc/apt/sources.list.d/*")
            host.write("/etc/apt/sources.list", "deb [trusted=yes] file:/srv/apt ./\n")
        return repack.version_of(self.site.package)

    def from_laptop(self, command):
        """Runs a command with a token, outside the hosts, so that it outlives their reboots."""
        self.blixard("access grant alice admin --tenant *")
        token = re.search(r"blx\S+", self.blixard("token create alice"))[0]
        laptop = self.site.directory / "laptop"
        lan.sh("dpkg-deb", "--extract", self.site.package, laptop)
        done = subprocess.run([laptop / "usr/bin/blixard", *command.split()], env={"BLIXARD_TOKEN": token},
                              capture_output=True, text=True, timeout=3 * SECONDS, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_09_patch_all_hosts(self):
        with self.step("patch all hosts"):
            version, home = self.publish_upgrades(), self.node_of_db()
            boots = {host.boot_id() for host in self.hosts.values()}
            for host in self.hosts.values():
                host.shell("install -m 755 /usr/share/blixard/maintenance-hook /etc/blixard/maintenance-hook")
            eventually("the nodes have noticed their hooks",
                       lambda: all(node["has_maintenance_hook"] for node in self.query("node list")["nodes"]), SECONDS)
            self.from_laptop("cluster maintain")
            self.assertEqual(self.query("cluster status")["maintenance"]["status"], "done")
            for host in self.hosts.values():
                self.assertNotIn(host.boot_id(), boots)
                self.assertEqual(host.shell("dpkg-query --show --showformat='${Version}' blixard"), version)
            self.assertEqual(self.node_of_db(), home)

    def test_10_lose_a_drive(self):
        number = self.node_of_db()
        host = self.hosts[number]
        with self.step("lose the drive under the VM"):
            host.fail_drive(POOL)
            eventually("the VM has left", lambda: self.node_of_db() != number, SECONDS)
            problems = self.wait_for_problems("pool.unavailable", "disk.redundancy_lost")
            self.assertEqual([problem["node"] for problem in problems if problem["kind"] == "pool.unavailable"],
                             [number])
            self.wait_for_commit()
            host.shell(f"umount --lazy {POOL}")
            eventually("the node has closed its files, including those of the idle VM",
                       lambda: host.run("mkfs.xfs", "-q", "-f", "/drives/ssd", check=False).returncode == 0, 60)
            host.shell(f"mount /drives/ssd {POOL}; chown blixard {POOL}")
            self.blixard(f"pool add ssd {POOL} --node {number} --replace")
        self.check_replicas()

    def rot_archive(self, host):
        """Flips a bit in the middle of the guest's archive, in the replica on this host."""
        wanted = bytes.fromhex(self.in_guest("od -An -tx1 -j 100M -N 32 /srv/archive"))
        [replica] = host.outside_path(POOL).glob(f"**/{self.query('disk show db')['id']}/data")
        with open(replica, "r+b") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
            os.pwrite(file.fileno(), bytes([wanted[0] ^ 1]), content.find(wanted))
            os.fsync(file.fileno())

    def test_11_repair_the_replica_that_the_guest_reads(self):
        number = self.node_of_db()
        with self.step("repair a replica"):
            self.rot_archive(self.hosts[number])
            self.assertRaisesRegex(AssertionError, "archive: FAILED", self.check_files)
            self.blixard("disk verify db")
            self.check_files()
            [problem] = self.wait_for_problems("disk.damaged")  # it stays for a day
            self.assertIn("check the drive", problem["fix"])
            self.blixard("problem silence", problem["key"], "--for", "1d")
        self.check_replicas()

    def test_12_move_the_disk_to_another_pool_and_back(self):
        for pool, directory in (("default", DATA), ("ssd", POOL)):
            with self.step(f"move the disk to the pool {pool}"):
                self.blixard(f"disk move db --pool {pool} --live --wait --timeout {2 * SECONDS}")
                shown = self.query("disk show db")
                for copy in shown["copies"]:
                    files = self.hosts[copy["node"]].outside_path(directory)
                    self.assertTrue(any(files.glob(f"**/{shown['id']}/data")))
        self.check_files()

    def fail_over_from(self, number):
        """Waits until another host answers the client, and checks that the old guest is frozen by then."""
        other = next(host for each, host in self.hosts.items() if each != number)
        eventually("the VM fails over", lambda: self.query("vm show db", other)["node"] != number, SECONDS)
        before = self.guest_cpu_time(self.hosts[number])
        self.wait_for_commit()
        self.assertLessEqual(self.guest_cpu_time(self.hosts[number]), before)

    @staticmethod
    def guest_cpu_time(host):
        """Returns the clock ticks that the host's QEMU processes have used."""
        return int(host.shell("awk '$2 ~ /^.qemu/ { sum += $14 } END { print sum + 0 }' /proc/[0-9]*/stat || true"))

    def test_13_hang_the_system_drive(self):
        number = self.node_of_db()
        with self.step("hang the system drive of the VM's host", reboots=True):
            with frozen(self.hosts[number].outside_path(DATA)):
                other = next(host for each, host in self.hosts.items() if each != number)
                eventually("the drive is a problem", lambda: ("node.drive_slow", number) in [
                    (problem["kind"], problem["node"]) for problem in self.query("problem list", other)["problems"]])
                self.wait_for_commit()
                self.fail_over_from(number)
        self.check_replicas()

    def test_14_pull_a_cable(self):
        number = self.node_of_db()
        with self.step("pull the cable of the VM's host", reboots=True):
            self.hosts[number].unplug()
            self.fail_over_from(number)
            self.hosts[number].plug_in()
        self.check_replicas()

    def test_15_lose_and_replace_a_host(self):
        number = self.node_of_db()
        with self.step("lose the VM's host and replace it", reboots=True):
            self.hosts[number].cut_power()
            eventually("the VM fails over", lambda: self.node_of_db() != number, SECONDS)
            self.wait_for_commit()
            problems = self.wait_for_problems("node.down", "disk.redundancy_lost")
            self.assertEqual([problem["node"] for problem in problems if problem["kind"] == "node.down"], [number])
            new = self.site.new_host("d", number)
            self.install(new, self.site.package)
            self.join(new, "--id", number)
            self.hosts[number] = new
            self.wait_for_problems("pool.unavailable", "disk.redundancy_lost")
            new.shell(f"chown blixard {POOL}")
            self.blixard(f"pool add ssd {POOL} --node {number} --replace")
        self.check_replicas()

    def power_on(self):
        for host in self.hosts.values():
            host.power_on()
        for host in self.hosts.values():
            host.wait_for_boot()

    def shut_down(self):
        began = time.monotonic()
        for host in self.hosts.values():
            host.begin_shutdown()
        for host in self.hosts.values():
            host.wait_until_off()
        print(f"the hosts shut down in {time.monotonic() - began:.0f} s", file=sys.stderr)

    def was_shut_down_cleanly(self):
        """After any other end of the guest, fsck or the kernel reports that it has recovered the journal."""
        return self.in_guest("cat /run/initramfs/fsck.log; dmesg | grep EXT4").count("recover") == 0

    def check_clean_shutdown(self):
        self.assertTrue(self.was_shut_down_cleanly(),
                        "".join(host.journal("--unit=blixard", "--lines=150") for host in self.hosts.values()))

    def check_start_order(self):
        db, web = self.query("vm show db"), self.query("vm show web")
        due_ms = min(db["health"]["since_ms"], db["phase_ms"] + AFTER_MAX_MS)
        self.assertGreaterEqual(web["phase_ms"], due_ms,
                                "web has started before db was healthy\n" + self.blixard("event list -n 60"))

    def prepare_power_off(self):
        self.blixard("cluster power-off")
        self.assertEqual({vm["phase"] for vm in self.query("vm list")["vms"]}, {"stopped"})
        events = self.query("event list --kind vm.stop --kind vm.stopped")["events"]
        stops = [(event["name"], event["kind"]) for event in events]
        self.assertEqual(stops[-4:], [(vm, kind) for vm in ("web", "db") for kind in ("vm.stop", "vm.stopped")])

    def test_16_power_off_as_planned(self):
        with self.step("prepare a power-off and cancel it", reboots=True):
            self.prepare_power_off()
            self.blixard("cluster power-off --cancel")
        with self.step("power off as planned", reboots=True):
            self.prepare_power_off()
            self.shut_down()
            self.power_on()
        self.check_clean_shutdown()
        self.check_start_order()

    def test_17_shut_all_hosts_down_without_preparation(self):
        with self.step("shut all hosts down, as a UPS does", reboots=True):
            self.shut_down()
            self.power_on()
        self.check_clean_shutdown()
        self.check_start_order()

    def test_18_cut_the_power_of_all_hosts(self):
        with self.step("cut the power of all hosts", reboots=True):
            for host in self.hosts.values():
                host.unplug()
            for host in self.hosts.values():
                host.cut_power()
            self.power_on()
        self.assertFalse(self.was_shut_down_cleanly())
        self.check_replicas()
        self.check_files()
        self.check_start_order()

    def test_19_lose_the_site_and_restore_it(self):
        source = f"--from {self.site.target} --secrets /root/secrets --others-are-off"
        with self.step("lose all hosts and restore the site", reboots=True):
            self.site.in_backup = self.site.client.acknowledged()
            self.blixard(f"policy run nightly --wait --timeout {2 * SECONDS}")
            for host in self.hosts.values():
                host.cut_power()
            self.site.given_up = self.site.client.acknowledged() - self.site.in_backup
            self.hosts.clear()
            for number, name in enumerate("efg", 101):
                host = self.site.new_host(name, number)
                self.install(host, self.site.package)
                host.shell(f"chown blixard {POOL}")
                if self.hosts:
                    self.join(host)
                else:
                    host.write("/root/secrets", self.site.secrets)
                    self.blixard(f"restore {source} --id {number} --data-dir {DATA}", on=host)
                    self.blixard("init", on=host)
                self.hosts[number] = host
            self.blixard(f"pool add ssd {POOL}")
            left_to_do = self.blixard(f"backup restore --all --replace --accept-loss {source}")
            self.assertIn("`policy set nightly --secrets FILE`", left_to_do)
            self.blixard("policy set nightly --secrets /root/secrets")
            self.assertIn("`image delete debian`", left_to_do)
            self.blixard("image delete debian")
        self.check_files()
        self.check_replicas()


if __name__ == "__main__":
    main()
