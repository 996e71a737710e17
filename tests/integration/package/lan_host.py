"""A host for tests that operate a cluster: a container with systemd, a bridge on the test's LAN, and two drives.

    the test's bridge `lan` ── host0 ── br0, lan.PREFIX + number
    /drives/data on /var/lib/blixard      /drives/ssd on /mnt/ssd      both XFS on loop devices

The host can reboot, shut down and lose its power. Each boot has a new network namespace and a new boot id. A power cut
discards what has not been synced to the two drives, but not to the root file system. Call `lan.enter()` first.
"""
import fcntl
import os
import pathlib
import signal
import struct
import subprocess

from machine import Machine, clean_root  # adds lib/ to sys.path
import lan
from harness import eventually

DATA, POOL = "/var/lib/blixard", "/mnt/ssd"
MOUNTS = {"data": DATA, "ssd": POOL}
DRIVE_BYTES = 16 << 30
COMMAND_SECONDS = 900
XFS_IOC_GOINGDOWN, XFS_NO_LOG_FLUSH = 0x8004587D, 2
# Joins the cgroups in $0 and runs the container. systemd-nspawn exits with 133 when the container reboots.
SUPERVISOR = """for group in $0; do echo $$ >"$group/cgroup.procs"; done
export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1
while ip link delete "$1" 2>/dev/null; (shift; exec "$@"); [ $? = 133 ]; do :; done"""


def own_cgroups() -> list[pathlib.Path]:
    """Returns this process's cgroups in the hierarchies that systemd tracks processes in."""
    top = pathlib.Path("/sys/fs/cgroup")
    paths = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    if "name=systemd" not in paths:
        return [top / paths[""][1:]]
    return [top / "unified" / paths[""][1:], top / "systemd" / paths["name=systemd"][1:]]


def children_of(pid: int) -> list[int]:
    try:
        return [int(word) for word in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
    except (FileNotFoundError, ProcessLookupError):
        return []


def fail_file_system(directory: int) -> None:
    """Shuts down the XFS of an open directory, as the kernel does when its drive fails. Unsynced data is lost."""
    fcntl.ioctl(directory, XFS_IOC_GOINGDOWN, struct.pack("I", XFS_NO_LOG_FLUSH))


class LanHost(Machine):
    def __init__(self, needs: list[str], release: int, name: str, number: int, store: pathlib.Path) -> None:
        """The drives are files in the directory `store`."""
        super().__init__(needs, release)
        self.name, self.address, self.store = name, f"{lan.PREFIX}{number}", store
        self.unique = f"blx{os.getpid()}{name}"
        self.cgroups = [parent / self.unique for parent in own_cgroups()]
        self.devices: dict[str, str] = {}

    def __enter__(self) -> "LanHost":
        try:
            self._mount_overlay(clean_root(self.needs, self.release))
            self._configure()
            for drive in MOUNTS:
                self._add_drive(drive)
            self.power_on()
            self.wait_for_boot()
        except BaseException:
            self.__exit__()
            raise
        return self

    def write(self, path: str, text: str) -> None:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def _configure(self) -> None:
        self.write("/etc/hostname", f"{self.name}\n")
        self.write("/etc/hosts", f"127.0.0.1 localhost {self.name}\n")
        self.write("/etc/machine-id", f"{os.urandom(16).hex()}\n")
        self.write("/etc/fstab", "".join(f"/drives/{drive} {path} xfs defaults\n" for drive, path in MOUNTS.items()))
        self.write("/etc/systemd/network/10-br0.netdev", "[NetDev]\nName=br0\nKind=bridge\n")
        self.write("/etc/systemd/network/10-host0.network", "[Match]\nName=host0\n[Network]\nBridge=br0\n")
        self.write("/etc/systemd/network/10-br0.network",
                   f"[Match]\nName=br0\n[Network]\nAddress={self.address}/24\nGateway={lan.TEST}\n"
                   "LinkLocalAddressing=no\nIPv6AcceptRA=no\n")
        # Debian does not load br_netfilter, but the kernel that runs the test may have it.
        self.write("/etc/sysctl.d/bridge.conf", "-net.bridge.bridge-nf-call-iptables = 0\n"
                   "-net.bridge.bridge-nf-call-ip6tables = 0\n")
        # The container's own device files get their usual modes, whatever those are on the outer host.
        self.write("/etc/tmpfiles.d/devices.conf", "z /dev/null 0666\nz /dev/net/tun 0666\n")
        lan.sh("systemctl", f"--root={self.root}", "enable", "systemd-networkd")

    def _add_drive(self, drive: str) -> None:
        file = self.store / f"{self.name}-{drive}.img"
        file.touch()
        os.truncate(file, DRIVE_BYTES)
        lan.sh("mkfs.xfs", "-q", file)
        self.devices[drive] = lan.sh("losetup", "--find", "--show", file).strip()
        file.unlink()  # the space is freed with the device

    def _command(self) -> list[str]:
        return ["sh", "-c", SUPERVISOR, " ".join(map(str, self.cgroups)), f"vb-{self.unique}", *self._container(),
                f"--machine={self.unique}", "--network-bridge=lan", "--resolv-conf=off",
                "--system-call-filter=landlock_create_ruleset landlock_add_rule landlock_restrict_self",
                *(f"--bind={device}:/drives/{drive}" for drive, device in self.devices.items())]

    def _find_leader(self) -> None:
        assert self.process
        self.leader = next((init for nspawn in children_of(self.process.pid) for init in children_of(nspawn)), 0)

    def is_on(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def power_on(self) -> None:
        for group in self.cgroups:
            group.mkdir(exist_ok=True)
        self._start()

    def wait_for_boot(self) -> None:
        self._wait_for_boot()

    def shell(self, script: str) -> str:
        return self.run("sh", "-ec", script, timeout=COMMAND_SECONDS).stdout.strip()

    def boot_id(self) -> str:
        return self.shell("cat /proc/sys/kernel/random/boot_id")

    def begin_shutdown(self) -> None:
        self.run("systemctl", "--no-block", "poweroff", check=False)

    def wait_until_off(self) -> None:
        assert self.process
        self.process.wait(timeout=COMMAND_SECONDS)

    def outside_path(self, path: str) -> pathlib.Path:
        """Returns the test's path for one of the running host, which may be on its drives."""
        self._find_leader()
        return pathlib.Path(f"/proc/{self.leader}/root{path}")

    def _open(self, path: str) -> int:
        return os.open(self.outside_path(path), os.O_RDONLY | os.O_DIRECTORY)

    def fail_drive(self, path: str) -> None:
        directory = self._open(path)
        fail_file_system(directory)
        os.close(directory)

    def unplug(self) -> None:
        lan.sh("ip", "link", "set", f"vb-{self.unique}", "nomaster")

    def plug_in(self) -> None:
        lan.sh("ip", "link", "set", f"vb-{self.unique}", "master", "lan")

    def cut_power(self) -> None:
        """The cable goes first, because the kernel would close the connections of the killed processes."""
        self.unplug()
        directories = [self._open(path) for path in MOUNTS.values()]  # prevents the unmount, which would sync
        os.kill(self.leader, signal.SIGKILL)
        self.wait_until_off()
        for directory in directories:
            fail_file_system(directory)
            os.close(directory)

    def journal(self, *filters: str) -> str:
        """Returns the journal of all boots. The host may be off."""
        return subprocess.run(["journalctl", f"--directory={self.root}/var/log/journal", "--output=short-precise",
                               *filters], capture_output=True, text=True, errors="replace", check=False).stdout

    def _is_killed(self) -> bool:
        if self.is_on():
            self._find_leader()
            if self.leader:
                os.kill(self.leader, signal.SIGKILL)
        return not self.is_on()

    def __exit__(self, *_: object) -> None:
        eventually(f"{self.name} is off", self._is_killed)
        for device in self.devices.values():
            lan.sh("losetup", "--detach", device)
        for group in self.cgroups:
            for path, *_entries in os.walk(group, topdown=False):
                os.rmdir(path)
        super().__exit__()
