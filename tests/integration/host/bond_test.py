#!/usr/bin/env python3
"""Sets up the manual's bond and bridge on an emulated host (README.md), and pulls each cable in turn.

The switch and a second node are in a network namespace. The cluster needs both nodes for a majority, so the VM would
freeze if the bond did not carry on.
"""
import os
import pathlib
import re
import shutil
import sys
import tempfile
import unittest

from emulated_host import EmulatedHost

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

PAGE = pathlib.Path(__file__).resolve().parents[3] / "apps/manual/how-to/planning.md"
PACKAGES = ["bridge-utils", "ifenslave", "ifupdown", "iproute2"]
NETWORK = """set -e
systemctl stop systemd-networkd.socket systemd-networkd; ip link del lan
ip netns add other; ip -n other link set lo up
ip -n other link add switch up type bridge; ip -n other addr add 192.168.1.1/24 dev switch
for port in eno1 eno2; do
  ip link add $port type veth peer name $port netns other; ip -n other link set $port master switch up
done
cp /share/interfaces /etc/network/interfaces; ifup -a
"""
CLUSTER = """set -e
node() { echo --config /root/$1.toml --data-dir /root/$1 --address $2 --backend process --network off; }
blixard init $(node a 192.168.1.11) >/root/init.txt
setsid blixard node --config /root/a.toml >/root/a.log 2>&1 &
until blixard node invite >/root/token; do sleep 1; done
other="nsenter --net=/run/netns/other blixard"
$other join $(grep -om1 'blx1[a-z0-9]*' /root/token) $(node b 192.168.1.1)
setsid $other node --config /root/b.toml >/root/b.log 2>&1 &
until blixard cluster status | grep -q follower; do sleep 1; done
blixard vm create sleeper --backend process --node 1 --memory 32M --command 'sleep 9999' --wait
"""
EXPIRED = "lease has expired"


class Bond(unittest.TestCase):
    def test_no_vm_freezes_until_both_cables_are_pulled(self):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-host."))
        self.addCleanup(shutil.rmtree, directory)
        host = EmulatedHost(directory)
        self.addCleanup(host.cut_power)
        host.create(12, PACKAGES)
        host.boot()
        (host.share / "interfaces").write_text(re.search(r"auto bond0[^`]*", PAGE.read_text())[0])
        host.check(NETWORK)
        host.copy_program(pathlib.Path(os.environ["BLIXARD_BIN"]))
        # A node starts its own program as a guard, so it cannot run through the loader.
        host.check("cp -n /opt/blixard/lib* /usr/lib/x86_64-linux-gnu/; cp /opt/blixard/blixard /usr/bin/; "
                   "echo export BLIXARD_CONFIG=/root/a.toml >/etc/profile.d/blixard.sh")
        host.check(CLUSTER)
        pulled = set()
        for _ in range(2):
            port = host.check("cat /sys/class/net/bond0/bonding/active_slave").strip()
            pulled.add(port)
            host.check(f"ip -n other link set {port} down && sleep 10 && blixard kv put pulled {port} && "
                       f"ip -n other link set {port} up && sleep 2")
        self.assertEqual(pulled, {"eno1", "eno2"})
        self.assertNotIn(EXPIRED, host.check("cat /root/a.log"))
        self.assertIn(EXPIRED, host.check("ip -n other link set eno1 down; ip -n other link set eno2 down; sleep 10; "
                                          "cat /root/a.log"))


if __name__ == "__main__":
    main()
