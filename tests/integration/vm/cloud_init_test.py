#!/usr/bin/env python3
"""Tests the real cloud-init and guest agent in a Debian guest. The guest gets the configured identity, admits the
configured user, freezes its file systems for a snapshot, and uses a hot-plugged vCPU. Clones started from its memory
snapshot each get their own identity.

Under emulation this takes minutes, mostly waiting for the guest. mmdebstrap builds the image once from Debian
packages, and it is cached in ~/.cache/blixard/debian ($XDG_CACHE_HOME).
"""
import fcntl
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import debian_root  # noqa: E402
import lan  # noqa: E402
from console_test import Client  # noqa: E402
from harness import Case, eventually, main  # noqa: E402
from identity_test import RANDOM, wait_for_ping, wait_until_started, guest_exec  # noqa: E402

IMAGE = debian_root.CACHE / "debian"
PACKAGES = ["cloud-init", "linux-image-cloud-amd64", "initramfs-tools", "systemd-sysv", "udev", "openssh-server",
            "sudo", "qemu-guest-agent"]
BOOT_SECONDS = 900  # the guest is emulated, and the machine may be busy
ANSWER_SECONDS = 20
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me"

# Prints one line each: the host name, machine-id, the key that sshd offers at $0, the key on disk, the addresses, and
# random bytes.
IDENTITY = f"""hostname; cat /etc/machine-id
ssh-keyscan -T {BOOT_SECONDS} -t ed25519 $0 | cut -d' ' -f3; cut -d' ' -f2 /etc/ssh/ssh_host_ed25519_key.pub
echo $(ip -4 -o addr show eth0 | awk -F'[ /]+' '{{print $4}}'); {RANDOM}"""
HAS_LEASE = "until grep -qsx ADDRESS=$0 /run/systemd/netif/leases/*; do sleep 0.5; done"

# Disable the search for other clouds' data sources, and other steps that take a minute under emulation.
SETTINGS = "datasource_list: [NoCloud]\nssh_genkeytypes: [ed25519]\nlocale: false\n"
SYSTEMD_TIMEOUTS = "[Manager]\nDefaultDeviceTimeoutSec=1h\nDefaultTimeoutStartSec=1h\n"  # the console appears late
DRIVERS = "virtio_pci\nvirtio_blk\next4\n"
UNUSED = ("apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer",
          "e2scrub_reap.service", "fstrim.timer", "systemd-pstore.service")


def make_root(root):
    """Installs Debian in the directory `root`, ready for its first boot."""
    customize = [
        f"printf '%s' '{DRIVERS}' > \"$1/etc/initramfs-tools/modules\"",
        "echo MODULES=list > \"$1/etc/initramfs-tools/conf.d/here\"",
        "chroot \"$1\" update-initramfs -u",
        f"chroot \"$1\" systemctl mask {' '.join(UNUSED)}",
        f"printf '%s' '{SETTINGS}' > \"$1/etc/cloud/cloud.cfg.d/90_here.cfg\"",
        f"printf '%s' '{SYSTEMD_TIMEOUTS}' > \"$1/etc/systemd/system.conf\"",
    ]
    debian_root.install(12, PACKAGES, root, "--variant=minbase", *(f"--customize-hook={line}" for line in customize))


def make_image():
    """Builds vmlinuz, initrd.img and root.img in IMAGE, unless they were already built from the same recipe."""
    recipe = hashlib.sha256(repr((PACKAGES, SETTINGS, SYSTEMD_TIMEOUTS, DRIVERS, UNUSED)).encode()).hexdigest()
    IMAGE.mkdir(parents=True, exist_ok=True)
    with open(IMAGE / "lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stamp = IMAGE / "recipe"
        if stamp.exists() and stamp.read_text() == recipe:
            return
        if shutil.which("mmdebstrap") is None or os.geteuid() != 0:
            raise unittest.SkipTest("the image takes mmdebstrap and root")
        stamp.unlink(missing_ok=True)
        root = IMAGE / "root"
        shutil.rmtree(root, ignore_errors=True)
        make_root(root)
        for name in ("vmlinuz", "initrd.img"):
            shutil.copy(next((root / "boot").glob(f"{name}-*")), IMAGE / name)
        with open(IMAGE / "root.img", "wb") as file:
            file.truncate(2 << 30)
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", root, IMAGE / "root.img"], check=True)
        shutil.rmtree(root)
        stamp.write_text(recipe)


def setUpModule():
    lan.require("nft", "busybox")
    make_image()  # first, because it needs Internet access
    lan.enter()


class GuestConsole(Client):
    def type_until(self, text, answer):
        """Types `text` until the output matches `answer`, and returns the new output. It repeats because `login`
        discards input that arrives before it is ready.
        """
        begin = len(self.seen)

        def answered():
            self.type(text)
            end = time.monotonic() + ANSWER_SECONDS
            while time.monotonic() < end:
                if re.search(answer, self.seen[begin:]):
                    return self.seen[begin:].decode(errors="replace")
                time.sleep(0.1)
            return None

        return eventually(lambda: f"{answer} in {self.seen[begin:]}", answered, BOOT_SECONDS)


class CloudInit(Case):
    def logs(self, cluster):
        return "\n".join(cluster.ok("vm", "logs", "web", "-n", "3000")["lines"])

    def wait_for_boot(self, cluster, times):
        eventually(
            lambda: f"the guest has booted: {self.logs(cluster)[-3000:]}",
            lambda: self.logs(cluster).count("finished at") >= times,
            BOOT_SECONDS,
        )

    def test_a_guest_is_configured_once_and_its_user_can_log_in(self):
        secret = subprocess.run(
            ["openssl", "passwd", "-6", "open sesame"], capture_output=True, text=True, check=True
        ).stdout.strip()
        key = self.directory / "me.pub"
        key.write_text(KEY + "\n")
        cluster = self.cluster(1, "--backend", "qemu", "--network", "routed")
        cluster.ok("image", "add", "debian", "--on-node", str(IMAGE / "root.img"))
        cluster.ok(
            "vm", "create", "web", "--memory", "512M", "--kernel", str(IMAGE / "vmlinuz"),
            "--initrd", str(IMAGE / "initrd.img"), "--append", "root=/dev/vda rw",
            "--image", "debian", "--hostname", "www", "--user", "alice",
            "--ssh-key", str(key), "--password-hash", secret,
        )  # fmt: skip
        self.wait_for_boot(cluster, 1)
        self.assertIn("DataSourceNoCloud", self.logs(cluster))
        guest = GuestConsole(cluster[0], "web")
        self.addCleanup(guest.end)
        self.log_in(guest)
        seen = guest.type_until(
            "cat .ssh/authorized_keys /var/lib/cloud/data/instance-id; sudo id -u; echo en''d\n",
            rb"\nend\r",
        )
        self.assertIn(KEY, seen)
        uuid = cluster.ok("vm", "show", "web")["uuid"]
        self.assertIn(uuid, seen)
        self.assertTrue(cluster.ok("snapshot", "create", "web", "before")["frozen"])
        self.check_clones_have_own_identity(cluster)
        self.assertIsNone(cluster.ok("vm", "set", "web", "--vcpus", "2")["runs_as"])
        guest.type_until("echo now $(nproc)\n", rb"\nnow 2\r|\rnow 2\r")
        cluster.ok("vm", "restart", "web")
        self.wait_for_boot(cluster, 2)
        self.log_in(guest)
        seen = guest.type_until("ls /var/lib/cloud/instances; echo on''ce\n", rb"\nonce\r")
        self.assertEqual(re.findall(r"[0-9a-f]{8}-[0-9a-f-]{27}", seen), [uuid])

    def check_clones_have_own_identity(self, cluster):
        guest_exec(cluster, "web", "systemctl start systemd-networkd")
        address = cluster.ok("vm", "show", "web")["nics"][0]["address"]
        wait_for_ping(address)
        known = [guest_exec(cluster, "web", IDENTITY, address).splitlines()]
        cluster.ok("snapshot", "create", "web@warm", "--memory", timeout=BOOT_SECONDS)
        for name in ("one", "two"):
            cluster.ok("vm", "create", name, "--image", "web@warm", timeout=BOOT_SECONDS)
            shown = wait_until_started(cluster, name)
            self.assertEqual(shown["warm"]["state"], "warm", shown["warm"])
            address = shown["nics"][0]["address"]
            wait_for_ping(address)
            guest_exec(cluster, name, HAS_LEASE, address)
            known.append(guest_exec(cluster, name, IDENTITY, address).splitlines())
            host, _, offered, key, addresses, _ = known[-1]
            self.assertEqual((host, offered, addresses), (name, key, address))
            cluster.ok("vm", "delete", name, "--force", timeout=BOOT_SECONDS)
        for values in zip(*known, strict=True):
            self.assertEqual(len(set(values)), 3, values)

    def log_in(self, guest):
        guest.type_until("alice\n", rb"Password:")
        guest.type_until("open sesame\n", rb"alice@www:~\$")


if __name__ == "__main__":
    main()
