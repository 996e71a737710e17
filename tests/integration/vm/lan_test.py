#!/usr/bin/env python3
"""Tests a Debian guest with the real cloud-init on a LAN. It gets its static addresses, keeps them through a live
migration and a failover, and takes a new address, host name and SSH key without repeating its first boot.

Under emulation this takes minutes. cloud_init_test.py builds the image.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import hosts  # noqa: E402
import lan  # noqa: E402
from cloud_init_test import BOOT_SECONDS, IMAGE, KEY, make_image  # noqa: E402
from harness import Case, environment, eventually, main  # noqa: E402
from identity_test import guest_exec  # noqa: E402
from lan import PREFIX, TEST  # noqa: E402

NEW_KEY = KEY.replace("HR4f me", "HR4g you")
USER_DATA = """#cloud-config
system_info: {default_user: {name: alice}}
runcmd: ['echo once >> /root/first-boots', 'systemctl enable --now systemd-networkd']
"""
GATEWAYS = TEST + " fd99::254"
# Prints one line each.
STATE = """hostname; echo $(cat /home/alice/.ssh/authorized_keys); echo $(cat /root/first-boots)
echo $(ip -o address show scope global | awk '{print $4}')
echo $( (ip route show default; ip -6 route show default) | cut -d' ' -f3)
cat /etc/ssh/ssh_host_ed25519_key.pub"""


def setUpModule():
    lan.require(*hosts.TOOLS)
    make_image()  # first, because it needs Internet access
    hosts.enter()
    lan.sh("ip", "address", "add", "fd99::254/64", "dev", "lan", "nodad")


def answers(address):
    return "1 packets received" in hosts.output_of("busybox", "ping", "-c", "1", "-W", "2", address)


class Lan(Case):
    def start(self, count):
        cluster = hosts.Hosts(self.directory)
        self.clusters.append(cluster)
        cluster.start(count)
        cluster.ok("image", "add", "debian", "--on-node", str(IMAGE / "root.img"), timeout=BOOT_SECONDS)
        (self.directory / "user-data").write_text(USER_DATA)
        return cluster

    def create(self, cluster, *flags):
        cluster.ok("vm", "create", "web", "--memory", "384M", "--kernel", str(IMAGE / "vmlinuz"),
                   "--initrd", str(IMAGE / "initrd.img"), "--append", "root=/dev/vda rw", "--image", "debian",
                   "--network", "lan", "--ssh-key", KEY, "--user-data", str(self.directory / "user-data"), *flags)

    def wait_for_boot(self, cluster, previous=""):
        """Waits until cloud-init has finished a boot other than `previous`, and returns that boot's id."""
        def finished():
            code, answer = cluster.ctl("vm", "exec", "web", "--", "sh", "-c",
                                       "test -e /run/cloud-init/result.json && cat /proc/sys/kernel/random/boot_id")
            boot = answer["result"]["stdout"].strip() if code == 0 else ""
            return boot != previous and boot

        return eventually("the guest has booted", finished, BOOT_SECONDS)

    def restart(self, cluster, boot):
        cluster.ok("vm", "restart", "web", timeout=BOOT_SECONDS)
        return self.wait_for_boot(cluster, boot)

    def test_a_guest_gets_its_addresses_keeps_them_and_takes_changes(self):
        cluster = self.start(3)
        cluster.ok("network", "create", "lan", "--bridge", "br0", "--subnet", PREFIX + "0/24", "--gateway", TEST,
                   "--range", f"{PREFIX}100-{PREFIX}109", "--subnet6", "fd99::/64", "--gateway6", "fd99::254",
                   "--range", "fd99::100-fd99::109", "--dns", TEST)
        self.create(cluster)
        boot = self.wait_for_boot(cluster)
        for address in (PREFIX + "100", "fd99::100"):
            eventually(f"{address} answers", lambda address=address: answers(address))
        *state, host_key = guest_exec(cluster, "web", STATE).splitlines()
        self.assertEqual(state, ["web", KEY, "once", f"{PREFIX}100/24 fd99::100/64", GATEWAYS])
        eventually("the agent reports", lambda: cluster.ok("vm", "show", "web")["reported_addresses"]
                   == [PREFIX + "100", "fd99::100"], BOOT_SECONDS)

        cluster.ok("vm", "set", "web", "--ip", PREFIX + "7/24", "--hostname", "www", "--ssh-key", NEW_KEY)
        boot = self.restart(cluster, boot)
        self.assertEqual(guest_exec(cluster, "web", STATE).splitlines(),
                         ["www", NEW_KEY, "once", f"{PREFIX}7/24 fd99::100/64", GATEWAYS, host_key])
        eventually("the new address answers", lambda: answers(PREFIX + "7"))

        first = cluster.ok("vm", "show", "web")["node"]
        cluster.ok("vm", "migrate", "web", "--live", timeout=BOOT_SECONDS)
        second = eventually("the migration ends", lambda: (vm := cluster.ok("vm", "show", "web"))["move"] is None
                            and vm["node"] != first and vm["node"], BOOT_SECONDS)
        eventually("the guest answers on its new host", lambda: answers(PREFIX + "7"))
        self.assertEqual(self.wait_for_boot(cluster), boot)

        eventually("the replicas are in sync", lambda: ["sync", "sync"] == [
            copy["state"] for copy in cluster.ok("vm", "show", "web")["disks"][0]["copies"]], BOOT_SECONDS)
        cluster.node(second).kill()
        lan.cut(second)
        self.wait_for_boot(cluster, boot)
        eventually("the guest answers after the failover", lambda: answers(PREFIX + "7") and answers("fd99::100"))

    def test_a_guest_that_used_dhcp_gets_an_address_and_then_its_own_configuration(self):
        cluster = self.start(1)
        cluster.ok("network", "create", "lan", "--bridge", "br0")
        lan.serve_dhcp(self, {"52:54:00:00:00:01": PREFIX + "150"})
        self.create(cluster, "--mac", "52:54:00:00:00:01")
        boot = self.wait_for_boot(cluster)
        eventually("the reported address is listed", lambda: PREFIX + "150 (reported)" in hosts.output_of(
            cluster[0].program, "ctl", "--connect", cluster[0].address, "vm", "list",
            env=environment()),
            BOOT_SECONDS)

        cluster.ok("network", "set", "lan", "--subnet", PREFIX + "0/24", "--gateway", TEST)
        cluster.ok("vm", "set", "web", "--ip", PREFIX + "7")
        for _ in range(2):  # as the command says
            boot = self.restart(cluster, boot)
        eventually("the assigned address answers", lambda: answers(PREFIX + "7"))

        own = self.directory / "network.yaml"
        own.write_text('version: 2\nethernets:\n  enp0s3:\n    match: {macaddress: "52:54:00:00:00:01"}\n'
                       "    set-name: enp0s3\n    addresses: [10.99.0.7/16]\n", encoding="utf-8-sig", newline="\r\n")
        cluster.ok("vm", "set", "web", "--network-config", str(own))
        self.restart(cluster, boot)
        self.assertEqual(guest_exec(cluster, "web", STATE).splitlines()[2:5], ["once", PREFIX + "7/16", ""])


if __name__ == "__main__":
    main()
