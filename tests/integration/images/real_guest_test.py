#!/usr/bin/env python3
"""Logs in to a Debian guest that is built like the vendor's, on the test's LAN.

It boots with each firmware, and moves from a VMware export through the cluster to libvirt. Each boot takes minutes.
"""
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "package"))
import debian_guest  # noqa: E402 (adds lib/ to sys.path)
import lan  # noqa: E402
import libvirt_host  # noqa: E402
import vmware_export  # noqa: E402
from harness import STEADY, Case, Cluster, eventually, main  # noqa: E402

SECONDS = 1500
GUEST = lan.PREFIX + "50"
NETPLAN = f"network: {{version: 2, ethernets: {{ens192: {{addresses: [{GUEST}/24]}}}}}}\n"
# Each round has its own file, so no later write can hide a lost one.
FIO = ("fio --name=load --filename=/srv/load$round --size=16M --rw=randwrite --bs=16k --direct=1 --verify=crc32c "
       "--verify_fatal=1 --output=/srv/fio.log")
LOAD = f"until [ -e /srv/stop ]; do round=$((round + 1)); {FIO} --rate=,1M; done; echo $round >/srv/rounds"
IDENTITY = "cat /sys/class/dmi/id/product_uuid /etc/ssh/*.pub /sys/class/net/e*/address; ls /sys/class/net"


def setUpModule():
    libvirt_host.require()
    lan.require("mmdebstrap", "sgdisk", "ssh")
    debian_guest.cloud_image()  # needs a Debian mirror, which the LAN does not have
    lan.enter()


class RealGuest(Case):
    def start(self, size):
        self.key = self.directory / "key"
        lan.sh("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key)
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--network", "routed", *STEADY])
        self.clusters.append(self.nodes)
        for _ in range(size):
            lan.add_node(self, self.nodes, has_bridge=True)
        self.nodes.wait_ready().wait_voters()

    def ok(self, *words):
        return self.nodes.ok(*map(str, words), timeout=SECONDS)

    def ssh_command(self, script):
        return ["ssh", "-n", "-F", "none", "-i", self.key, "-oBatchMode=yes", "-oConnectTimeout=120",
                "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oLogLevel=error", f"root@{GUEST}",
                "set -e; " + script]

    def ssh(self, script):
        done = subprocess.run(self.ssh_command(script), capture_output=True, text=True, timeout=SECONDS, check=False)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout.strip()

    def wait_for_login(self):
        eventually("root can log in",
                   lambda: subprocess.run(self.ssh_command("true"), capture_output=True, check=False).returncode == 0,
                   SECONDS)
        self.ssh("systemctl is-system-running --wait || { systemctl --failed; false; }")

    def move_to_libvirt(self, vm):
        identity = self.ssh(IDENTITY)
        self.stop(vm)
        exported = self.ok("vm", "export", vm, self.directory / "export")
        self.assertNotIn("Secure Boot", str(exported["lost"]))
        host = libvirt_host.LibvirtHost(self)
        host.shell(exported["script"])
        host.start(vm, self.directory / "libvirt-console.log")
        self.wait_for_login()
        self.assertEqual(self.ssh(IDENTITY), identity)

    def stop(self, vm):
        self.ok("vm", "set", vm, "--stop-timeout", 600)
        self.ok("vm", "stop", vm, "--wait")


class Firmware(RealGuest):
    def boot(self, firmware):
        """The VM has the default sizes, which are the smallest in the manual."""
        self.start(1)
        self.ok("network", "create", "lan", "--bridge", "br0", "--subnet", lan.PREFIX + "0/24")
        self.ok("image", "add", "debian13", debian_guest.cloud_image())
        self.ok("vm", "create", "web", "--image", "debian13", "--firmware", firmware, "--network", "lan", "--ip", GUEST,
                "--user", "root", "--ssh-key", f"{self.key}.pub", "--wait")
        self.wait_for_login()
        self.assertEqual((self.ssh("hostname"), self.firmware()), ("web", firmware))

    def firmware(self):
        return self.ssh("if dmesg | grep -q 'Secure boot enabled'; then echo secure; "
                        "elif [ -d /sys/firmware/efi ]; then echo uefi; else echo bios; fi")

    def test_bios_and_the_import_of_an_export(self):
        self.boot("bios")
        before = self.ssh(IDENTITY).splitlines()
        self.stop("web")
        self.ok("vm", "export", "web", self.directory / "export")
        self.ok("vm", "delete", "web", "--wait")
        self.ok("vm", "import", self.directory / "export", "--network", "lan", "--ip", GUEST)
        self.ok("vm", "start", "web", "--wait")
        self.wait_for_login()
        self.assertEqual([line for line in self.ssh(IDENTITY).splitlines() if line in before],
                         [before[0], *before[-3:]], "the UUID and the NIC are kept, and the host keys are new")

    def test_uefi(self):
        self.boot("uefi")

    def test_secure_boot_in_the_cluster_and_in_libvirt(self):
        self.boot("secure")
        self.move_to_libvirt("web")
        self.assertEqual(self.firmware(), "secure")


class FromVmware(RealGuest):
    def installed_server(self):
        """Returns a disk with a static address on ens192, and without cloud-init."""
        disk, file = self.directory / "server.raw", self.directory / "file"
        lan.sh("cp", "--sparse=always", debian_guest.cloud_image(), disk)
        file.touch(0o600)
        public_key = self.key.with_suffix(".pub").read_text()
        for path, text in {"/etc/netplan/01-static.yaml": NETPLAN, "/etc/cloud/cloud-init.disabled": "",
                           "/etc/ssh/ssh_host_ed25519_key": self.key.read_text(),
                           "/etc/ssh/ssh_host_ed25519_key.pub": public_key,
                           "/root/.ssh/authorized_keys": public_key}.items():
            file.write_text(text)
            lan.sh("debugfs", "-w", "-R", f"write {file} {path}",
                   f"{disk}?offset={debian_guest.ROOT_SECTOR * debian_guest.SECTOR_BYTES}")
        return disk

    def move_under_load(self, vm):
        for node in self.nodes:
            (self.directory / f"ssd{node.number}").mkdir()
            self.ok("pool", "add", "ssd", self.directory / f"ssd{node.number}", "--node", node.number)
        eventually("two replicas are in sync", lambda: ["sync"] * 2 == [
            replica["state"] for replica in self.ok("vm", "show", vm)["disks"][0]["copies"]], SECONDS)
        load = self.enterContext(subprocess.Popen(self.ssh_command(LOAD)))
        self.addCleanup(load.kill)
        self.ssh("until [ -e /srv/fio.log ]; do sleep 1; done")
        self.ok("disk", "move", vm, "--pool", "ssd", "--live", "--wait")
        self.assertIsNone(load.poll(), "fio and its connection have survived")
        self.ssh("touch /srv/stop")
        self.assertEqual(load.wait(SECONDS), 0, self.ssh("cat /srv/fio.log"))
        pattern = f"**/disks/{self.ok('vm', 'show', vm)['disks'][0]['id']}/data"

        def pools():
            files = {path.resolve() for path in self.directory.glob(pattern)}  # a node links to its pools
            return [file.relative_to(self.directory).parts[0][:-1] for file in files]
        eventually(lambda: f"the replicas are only in the new pool: {pools()}", lambda: pools() == ["ssd"] * 2)

    def test_a_server_moves_in_around_and_out(self):
        self.start(3)
        self.ok("network", "create", "lan", "--bridge", "br0")
        self.ok("vm", "import", vmware_export.ova_of(self.installed_server()), "--network", "lan")
        self.ok("vm", "start", "server", "--wait")
        self.wait_for_login()
        devices = "readlink -f /sys/class/net/ens192/device/.. /sys/block/vda/device/.."
        addresses = self.ssh(f"{devices} | tee /srv/addresses")

        self.stop("server")
        self.ok("snapshot", "create", "server@stopped")
        self.ok("vm", "create", "clone", "--image", "server@stopped", "--memory", "512M", "--network", "lan", "--wait")
        self.wait_for_login()
        self.assertEqual((self.ssh(devices), self.ssh("cat /srv/addresses")), (addresses, addresses))

        self.move_under_load("clone")
        self.move_to_libvirt("clone")
        self.ssh(f"rounds=$(cat /srv/rounds); for round in $(seq $rounds); do {FIO} --verify_only; done")


if __name__ == "__main__":
    main()
