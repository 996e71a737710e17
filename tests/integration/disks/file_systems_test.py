#!/usr/bin/env python3
"""Runs file_system_scenario.py on ext4, XFS and btrfs. host/zfs_test.py runs it on OpenZFS."""
import errno

from file_system_scenario import FILE_SYSTEM_MIB, Scenario  # adds lib/ to sys.path
from disk import mount_ext4, mount_image
from harness import full, main


class Cases:
    def mount(self):
        return mount_ext4(self, "ext4", FILE_SYSTEM_MIB)

    def test_a_disk_that_qemu_writes_itself(self):
        self.run_scenario(1)

    @full
    def test_a_replicated_disk(self):
        self.run_scenario(2)


@full
class Ext4(Cases, Scenario):
    pass


@full
class Xfs(Cases, Scenario):
    def mount(self):
        return mount_image(self, "xfs", FILE_SYSTEM_MIB)


@full
class Btrfs(Cases, Scenario):
    def mount(self):
        return mount_image(self, "btrfs", FILE_SYSTEM_MIB)


class Ext4TreatedAsZfs(Cases, Scenario):
    """Takes the code paths for ZFS 2.1 in builds with fault points, without the need for its kernel module."""

    env = {"BLIXARD_FAULTS": f"file.is_on_zfs=error:EIO,disks.exchange=error:{errno.EINVAL}"}


if __name__ == "__main__":
    main()
