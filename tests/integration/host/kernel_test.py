#!/usr/bin/env python3
"""Runs the network tests with Debian's kernels, on an emulated host (README.md). Unlike the kernels of many build
machines, these have VLANs and connection tracking on bridges, so no case may be skipped. Namespaces stand in for
guests.
"""
import os
import pathlib
import shutil
import sys
import tempfile
import unittest

from emulated_host import EmulatedHost

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

BUILD = pathlib.Path(os.environ["BLIXARD_BIN"]).parents[1]
PROGRAM = BUILD / "tests/unit/combined/networks/lan_test"
PACKAGES = ["busybox-static", "iproute2", "nftables"]
CASES = "on_a_lan.*:random_rules.on_routed_networks_a_lan_and_a_vlan"


class KernelCases:
    release = 0

    def test_the_firewall_and_services_work_on_bridges_and_vlans(self):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-host."))
        self.addCleanup(shutil.rmtree, directory)
        host = EmulatedHost(directory)
        self.addCleanup(host.cut_power)
        host.create(self.release, PACKAGES)
        host.boot()
        command = host.copy_program(PROGRAM)
        seed = os.environ.get("TEST_SEED", "52")
        output = host.check(f"modprobe br_netfilter && TEST_SEED={seed} {command} --gtest_filter='{CASES}'", 1200)
        self.assertIn("OK ] random_rules", output)
        self.assertNotIn("SKIPPED", output)


class Debian12(KernelCases, unittest.TestCase):
    release = 12


class Debian13(KernelCases, unittest.TestCase):
    release = 13


if __name__ == "__main__":
    main()
