#!/usr/bin/env python3
"""Runs disks/file_system_scenario.py on Debian's OpenZFS, on an emulated host (README.md).

The module is compiled natively when the host's image is built, and stays in the cache with that image.
"""
import pathlib
import shutil
import sys
import tempfile
import unittest

from emulated_host import EmulatedHost
from kvm_test import ROOT, package  # adds lib/ to sys.path
from debian_root import dependencies_of
from suite import SEED, main

PACKAGES = ["binutils", "linux-headers-amd64", "python3", "zfs-dkms", "zfsutils-linux"]


class ZfsCases:
    release = 0

    def test_snapshots_backups_verifications_and_moves_force_few_commits(self):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-host."))
        self.addCleanup(shutil.rmtree, directory)
        host = EmulatedHost(directory)
        self.addCleanup(host.cut_power)
        host.create(self.release, [*dependencies_of(package()), *PACKAGES])
        host.boot()
        shutil.copy(package(), host.share / "blixard.deb")
        for name in ("scripts", "tests/integration/disks", "tests/integration/host", "tests/integration/lib"):
            shutil.copytree(ROOT / name, host.share / name)
        host.check("dpkg --install /share/blixard.deb && cp -r /share/scripts /share/tests /opt")
        print(host.check(f"TEST_SEED={SEED} BLIXARD_BIN=/usr/bin/blixard "
                         "python3 /opt/tests/integration/host/zfs_cases.py", 1800), file=sys.stderr)


class Debian12(ZfsCases, unittest.TestCase):
    release = 12


class Debian13(ZfsCases, unittest.TestCase):
    release = 13


if __name__ == "__main__":
    main()
