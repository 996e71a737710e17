"""Bootable raw disks with Debian, for tests that need a real operating system in a guest.

    cluster.ok("image", "add", "debian", str(debian_guest.image()))

GRUB boots them with BIOS or UEFI, without Secure Boot. They log to the serial console and obey the power button.

`image` has Debian 12 with the guest agent, Python and SQLite. Root needs no password on the console. It asks for an
address by DHCP but does not wait for one. It has no cloud-init, which is slow under emulation.

`cloud_image` stands in for the vendor's image of Debian 13, which tests cannot download. Like that image, it has no
user, host keys, network configuration or guest agent, and cloud-init sets it up.

    sector 0      1           2048                  ROOT_SECTOR
           | MBR  | GRUB core | partition 2: EFI    | partition 1: ext4 root, last so that it can grow |

Building one takes a few minutes and needs root, mmdebstrap, e2fsprogs and mtools. It is cached for all checkouts in
~/.cache/blixard/debian-guest ($XDG_CACHE_HOME) until this file changes.
"""
import fcntl
import hashlib
import os
import pathlib
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import debian_root  # noqa: E402

CACHE = debian_root.CACHE / "debian-guest"
DISK_BYTES = 1 << 30
SECTOR_BYTES = 512
EFI_SECTOR, ROOT_SECTOR = 2048, 16384
PACKAGES = ["linux-image-cloud-amd64", "initramfs-tools", "systemd-sysv", "udev", "dbus", "iproute2", "e2fsprogs",
            "fdisk", "grub-pc-bin", "grub-efi-amd64-bin"]
OPTIONS = ("--variant=minbase", "--dpkgopt=force-unsafe-io",
           *(f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "man", "locale")))
UNUSED = ("apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer", "fstrim.timer",
          "e2scrub_reap.service", "systemd-pstore.service", "systemd-networkd-wait-online.service", "getty.target")
# The root is named by its device, because an attached backup has the same UUID and label.
FILES = {
    "boot/grub/grub.cfg": "linux /vmlinuz root=/dev/vda1 ro console=ttyS0 net.ifnames=0 no_timer_check\n"
                          "initrd /initrd.img\nboot\n",
    "etc/fstab": "/dev/vda1 / ext4 defaults 0 1\n",
    "etc/hostname": "debian\n",
    "etc/hosts": "127.0.0.1 localhost debian\n",
    "etc/resolv.conf": "",
    "etc/initramfs-tools/conf.d/small": "MODULES=list\nFSTYPE=ext4\n",
    "etc/initramfs-tools/modules": "virtio_pci\nvirtio_blk\next4\n",
    # An emulated guest on a busy host exceeds the usual timeouts.
    "etc/systemd/system.conf": "[Manager]\nDefaultDeviceTimeoutSec=1h\nDefaultTimeoutStartSec=1h\n",
}


def _run(*words: object) -> None:
    subprocess.run([str(word) for word in words], check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)


def _install(root: pathlib.Path, release: int, *packages: str) -> None:
    debian_root.install(release, [*PACKAGES, *packages], root, *OPTIONS)
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    _run("chroot", root, "update-initramfs", "-u")
    _run("systemctl", "--quiet", f"--root={root}", "mask", *UNUSED)
    _run("systemctl", "--quiet", f"--root={root}", "enable", "systemd-networkd")
    _run("systemctl", "--quiet", f"--root={root}", "add-wants", "multi-user.target", "serial-getty@ttyS0.service")


def _install_plain(root: pathlib.Path) -> None:
    _install(root, 12, "qemu-guest-agent", "python3", "sqlite3")
    (root / "etc/systemd/network/90-dhcp.network").write_text("[Match]\nName=eth*\n[Network]\nDHCP=ipv4\n")
    _run("chroot", root, "passwd", "--delete", "root")


def _install_cloud(root: pathlib.Path) -> None:
    _install(root, 13, "cloud-init", "cloud-guest-utils", "netplan.io", "openssh-server", "sudo")
    for key in root.glob("etc/ssh/ssh_host_*"):
        key.unlink()


def _grub(root: pathlib.Path, platform: str, *modules: str) -> pathlib.Path:
    """Builds a GRUB that finds its configuration on the first partition of the disk that it was loaded from."""
    _run("chroot", root, "grub-mkimage", f"--format={platform}", "--prefix=(,msdos1)/boot/grub",
         f"--output=/boot/grub/{platform}.img", "part_msdos", "ext2", "normal", "linux", "boot", *modules)
    return root / f"boot/grub/{platform}.img"


def _boot_sectors(root: pathlib.Path) -> bytes:
    """Returns the MBR and GRUB's core, which the MBR's code expects in the sectors that follow it."""
    table = struct.pack("<B3xB3xII", 0x80, 0x83, ROOT_SECTOR, DISK_BYTES // SECTOR_BYTES - ROOT_SECTOR)
    table += struct.pack("<B3xB3xII", 0, 0xEF, EFI_SECTOR, ROOT_SECTOR - EFI_SECTOR)
    code = (root / "usr/lib/grub/i386-pc/boot.img").read_bytes()[:440]
    record = (code + b"debi\0\0" + table).ljust(510, b"\0") + b"\x55\xaa"
    return record + _grub(root, "i386-pc", "biosdisk").read_bytes()


def _write_disk(root: pathlib.Path, disk: pathlib.Path) -> None:
    disk.write_bytes(_boot_sectors(root))
    os.truncate(disk, DISK_BYTES)
    efi = ("-i", f"{disk}@@{EFI_SECTOR * SECTOR_BYTES}")
    _run("mformat", *efi, "-T", ROOT_SECTOR - EFI_SECTOR, "-h", 64, "-s", 32, "::")
    _run("mmd", *efi, "::/EFI", "::/EFI/BOOT")
    _run("mcopy", *efi, _grub(root, "x86_64-efi"), "::/EFI/BOOT/BOOTX64.EFI")
    offset = ROOT_SECTOR * SECTOR_BYTES
    _run("mke2fs", "-q", "-F", "-t", "ext4", "-E", f"offset={offset}", "-d", root, disk,
         f"{(DISK_BYTES - offset) // 1024}k")


def _cached(name: str, install: Callable[[pathlib.Path], None]) -> pathlib.Path:
    """Returns the disk, which callers must not write to. The first call builds it, and needs a Debian mirror."""
    disk = CACHE / f"{name}-{hashlib.sha256(pathlib.Path(__file__).read_bytes()).hexdigest()[:16]}.raw"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not disk.exists():
            root, unfinished = CACHE / "root", CACHE / "unfinished"
            shutil.rmtree(root, ignore_errors=True)
            install(root)
            _write_disk(root, unfinished)
            unfinished.rename(disk)
            shutil.rmtree(root)
        os.utime(disk)
        for old in CACHE.glob("*.raw"):
            if time.time() - old.stat().st_mtime > 7 * 86400:
                old.unlink()
    return disk


def image() -> pathlib.Path:
    return _cached("plain", _install_plain)


def cloud_image() -> pathlib.Path:
    return _cached("cloud", _install_cloud)
