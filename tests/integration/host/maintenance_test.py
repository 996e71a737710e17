#!/usr/bin/env python3
"""Tests `cluster maintain` with the package's units and a real reboot, on an emulated host (README.md).

Two further nodes on the same host provide the majority. They go down with it, so the maintenance must also survive the
restart of the whole cluster.
"""
import json
import pathlib
import shutil
import sys
import tempfile
import unittest

from emulated_host import EmulatedHost
from kvm_test import package

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from debian_root import dependencies_of  # noqa: E402
from suite import main  # noqa: E402

SETUP = """
set -e
blixard certs /srv/certs 1 2 3
install -o blixard -m 400 /srv/certs/{ca.pem,node-1.pem,node-1.key} /etc/blixard/
cat >/etc/blixard/node.toml <<END
id = 1
bind = "127.0.0.1:7001"
bootstrap = true
tls_ca = "/etc/blixard/ca.pem"
tls_cert = "/etc/blixard/node-1.pem"
tls_key = "/etc/blixard/node-1.key"
END
cat >/etc/systemd/system/peer@.service <<END
[Service]
Type=notify
Environment=BLIXARD_QEMU=none BLIXARD_MAINTENANCE_ROOT=/nonexistent BLIXARD_HTTP=127.0.0.1:708%i
ExecStart=blixard node --id %i --data-dir /srv/node%i --bind 127.0.0.1:700%i --metrics 127.0.0.1:946%i \\
  --backend process --join 127.0.0.1:7001 \\
  --tls-ca /srv/certs/ca.pem --tls-cert /srv/certs/node-%i.pem --tls-key /srv/certs/node-%i.key
[Install]
WantedBy=multi-user.target
END
echo '#!/bin/sh' >/etc/blixard/maintenance-hook
cat >>/etc/blixard/maintenance-hook <<END
id -un >>/root/hook
dpkg --install /share/blixard.deb
[ -e /root/repaired ] || exit 9
touch /run/reboot-required
END
chmod 755 /etc/blixard/maintenance-hook
systemctl enable --now blixard peer@2 peer@3
until [ "$(blixard cluster status | grep -cE '(leader|follower) .*ready')" = 3 ]; do sleep 1; done
until blixard node show 1 -o json | grep '"has_maintenance_hook":true'; do sleep 1; done
"""


class Maintenance(unittest.TestCase):
    def test_the_hook_reinstalls_the_package_and_the_host_reboots(self):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-host."))
        self.addCleanup(shutil.rmtree, directory)
        host = EmulatedHost(directory)
        self.addCleanup(host.cut_power)
        host.create(12, dependencies_of(package()))
        host.boot()
        host.install(package())
        host.check(SETUP, 300)

        self.assertIn("exited with 9", host.run("blixard cluster maintain 1").output)
        self.assertIn("Setting up blixard", host.check("journalctl -u blixard-maintenance"))
        host.reboot("touch /root/repaired && blixard cluster maintain --resume --no-wait")
        host.check("until blixard cluster status -o json | grep '\"status\":\"done\"'; do sleep 1; done")
        status = json.loads(host.check("blixard cluster status -o json"))["result"]
        self.assertEqual(status["maintenance"]["rebooted"], [1])
        self.assertEqual([node["state"] for node in status["nodes"]], ["ready"] * 3)
        self.assertEqual(host.check("cat /root/hook"), "root\nroot\n")


if __name__ == "__main__":
    main()
