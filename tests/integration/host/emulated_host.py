#!/usr/bin/env python3
"""An emulated Debian host with systemd, cgroup v2, kernel WireGuard, vhost-net and a working (slow) /dev/kvm.

Tests use it for whatever the kernel of the developer's machine lacks. README.md has its costs and limits. You can also
operate a host by hand. DIRECTORY holds the state of one host, so hosts with different directories are independent:

    emulated_host.py DIRECTORY create 12 build/package/blixard_*.deb
    emulated_host.py DIRECTORY boot
    emulated_host.py DIRECTORY install build/package/blixard_*.deb
    emulated_host.py DIRECTORY run 'blixard init && blixard vm create web && blixard wait vm web'
    emulated_host.py DIRECTORY cut-power

DIRECTORY/share is mounted at /share in the host, and DIRECTORY/console.log is the host's serial console. Requires root
and the packages of `scripts/deps integration`, but not KVM.
"""
import argparse
import base64
import fcntl
import hashlib
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import time
from dataclasses import dataclass
from typing import Any

import emulator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from debian_root import CACHE, RELEASES, dependencies_of, install  # noqa: E402

BASE_PACKAGES = ["systemd-sysv", "udev", "dbus", "kmod", "procps", "sudo", "linux-image-amd64", "qemu-guest-agent",
                 "python3-minimal", "socat"]
# QEMU can emulate only AMD's virtualization. Every CPU model that a node offers includes VME, which the emulator lacks
# and a 64-bit guest never uses. The host therefore claims VME. It also claims CmpLegacy, which every AMD
# processor with several cores has, and without which QEMU 10 starts no guest with several vCPUs.
CPU = ("EPYC,+svm,+npt,+vme,+cmp-legacy,x-force-features=on,check=off,"
       "-rdseed,-sha-ni,-fxsr-opt,-misalignsse,-3dnowprefetch,-osvw,-topoext,-nrip-save,-xsavec")
KERNEL_ARGUMENTS = ("root=/dev/vda rw console=ttyS0 quiet mitigations=off no_timer_check tsc=reliable "
                    "cryptomgr.notests kvm.halt_poll_ns=0")
REBOOT = "systemd-run --quiet --on-active=2 --timer-property=AccuracySec=1 systemctl reboot"
BOOT_SECONDS = 900
SLOWDOWN = 40  # at most this many real seconds pass per second of the host's clock
FILES = {
    "etc/hostname": "host\n",
    "etc/hosts": "127.0.0.1 localhost host\n",
    "etc/fstab": "/dev/vda / ext4 defaults 0 0\nshare /share 9p trans=virtio,msize=524288,nofail 0 0\n",
    "etc/initramfs-tools/conf.d/host": "MODULES=list\n",
    "etc/initramfs-tools/modules": "virtio_pci\nvirtio_blk\next4\n",
    # `blixard init` listens on the interface of the default route. The host has no NIC, so the route leads nowhere.
    "etc/systemd/network/lan.netdev": "[NetDev]\nName=lan\nKind=dummy\n",
    "etc/systemd/network/lan.network": "[Match]\nName=lan\n[Network]\nAddress=10.0.0.1/24\nGateway=10.0.0.254\n",
    # Without debug information, ZFS compiles faster. BTF would be generated from that information.
    "etc/dkms/zfs.conf": "MAKE[0]='make KCFLAGS=-g0 CONFIG_DEBUG_INFO_BTF_MODULES='\n",
    "share/.keep": "",
}
OPTIONS = ["--variant=apt", "--components=main,contrib", "--dpkgopt=force-unsafe-io", "--dpkgopt=force-confold",
           "--dpkgopt=path-exclude=/usr/share/doc/*", "--dpkgopt=path-exclude=/usr/share/locale/*",
           '--customize-hook=chroot "$1" systemctl enable systemd-networkd',
           '--customize-hook=chroot "$1" systemctl mask apt-daily.timer apt-daily-upgrade.timer zfs.target',
           '--customize-hook=: > "$1/etc/resolv.conf"']


@dataclass(frozen=True)
class Result:
    code: int
    output: str  # standard output and standard error


def build_image(release: int, packages: list[str], image: pathlib.Path) -> None:
    unfinished = image.with_suffix(".new")
    files, root = unfinished / "files", unfinished / "root"
    for name, text in FILES.items():
        (files / name).parent.mkdir(parents=True, exist_ok=True)
        (files / name).write_text(text)
    install(release, packages, root, *OPTIONS, f"--essential-hook=sync-in {files} /")
    for name in ("vmlinuz", "initrd.img"):
        shutil.copy(root / name, unfinished / name)
    subprocess.run(["mke2fs", "-qF", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", root, unfinished / "root.img",
                    "24G"], check=True, stdout=subprocess.DEVNULL)
    for directory in (files, root):
        shutil.rmtree(directory)
    (unfinished / "packages").write_text("\n".join(packages))
    unfinished.rename(image)


def cached_image(release: int, needs: list[str]) -> pathlib.Path:
    """Returns the directory of an image that has at least these packages, and builds one if the cache has none."""
    def digest(value: object) -> str:
        return hashlib.sha256(repr(value).encode()).hexdigest()[:8]

    packages = sorted({*BASE_PACKAGES, *needs})
    cache, recipe = CACHE / "host", f"debian{release}-{digest((FILES, OPTIONS))}"
    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / f"debian{release}.lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for old in cache.glob(f"debian{release}-*"):  # delete unfinished images, and those unused for a week
            if old.suffix or time.time() - old.stat().st_mtime > 7 * 86400:
                shutil.rmtree(old)
        for image in cache.glob(f"{recipe}-*"):
            if set(packages) <= set((image / "packages").read_text().split()):
                os.utime(image)
                return image
        image = cache / f"{recipe}-{digest(packages)}"
        build_image(release, packages, image)
        return image


class EmulatedHost:
    def __init__(self, directory: pathlib.Path) -> None:
        self.directory = directory.resolve()
        self.image = self.directory / "image"  # a link to the cached image, which is never written
        self.disk = self.directory / "disk.qcow2"  # the host's changes to the image
        self.share = self.directory / "share"
        self.pid_file = self.directory / "qemu.pid"
        self.agent = self.directory / "agent.sock"

    def create(self, release: int, needs: list[str]) -> None:
        """Gives the host a fresh installation of this Debian release with these packages."""
        image = cached_image(release, needs)
        self.share.mkdir(parents=True, exist_ok=True)
        self.image.unlink(missing_ok=True)
        self.image.symlink_to(image)
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", image / "root.img", self.disk],
                       check=True)

    def boot(self) -> None:
        """Returns when systemd has started all services. QEMU keeps running in the background."""
        if self.pid():
            raise RuntimeError("the host is already running")
        subprocess.run(
            [emulator.program(), *emulator.FIRMWARE, "-nodefaults", "-display", "none", "-nic", "none",
             "-machine", "q35", "-accel", "tcg", "-icount", "shift=0", "-cpu", CPU, "-smp", "1", "-m", "6G",
             "-kernel", self.image / "vmlinuz", "-initrd", self.image / "initrd.img", "-append", KERNEL_ARGUMENTS,
             "-drive", f"file={self.disk},if=virtio,cache=unsafe,discard=unmap", "-device", "virtio-rng-pci",
             "-virtfs", f"local,path={self.share},mount_tag=share,security_model=none",
             "-serial", f"file:{self.directory}/console.log", "-device", "virtio-serial-pci",
             "-chardev", f"socket,id=agent,path={self.agent},server=on,wait=off",
             "-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0",
             "-pidfile", self.pid_file, "-daemonize"],
            check=True)
        self._wait_for_boot(previous="")

    def install(self, package: pathlib.Path) -> str:
        """Installs or upgrades Blixard, and returns dpkg's output."""
        shutil.copy(package, self.share / "blixard.deb")
        # The host cannot reach a mirror to build the default guest, so it gets the guest of this machine.
        shutil.copytree(CACHE / "guest", self.share / "guest", dirs_exist_ok=True)
        return self.check("mkdir -p /var/cache/blixard && cp -rn /share/guest /var/cache/blixard/; "
                          "dpkg --install /share/blixard.deb")

    def copy_program(self, program: pathlib.Path) -> str:
        """Copies a program of this machine to the host, with its libraries. Returns the command that runs it there."""
        target = self.share / program.name
        target.mkdir(exist_ok=True)
        listing = subprocess.run(["ldd", program], check=True, capture_output=True, text=True).stdout
        libraries = [pathlib.Path(word) for word in listing.split() if word.startswith("/")]
        for file in (program, *libraries):
            shutil.copy(file, target)
        loader = next(file.name for file in libraries if file.name.startswith("ld-"))
        there = f"/opt/{program.name}"
        self.check(f"cp -r /share/{program.name} /opt/")
        return f"{there}/{loader} --library-path {there} {there}/{program.name}"

    def reboot(self, script: str = REBOOT) -> None:
        """Runs a script that leads to a reboot, and waits for the next boot."""
        previous = self._boot_id()
        self.check(script)
        self._wait_for_boot(previous)

    def cut_power(self) -> None:
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)
        while self.pid():
            time.sleep(0.1)

    def pid(self) -> int | None:
        """Returns the pid of the host's QEMU, or None if the host is not running."""
        try:
            pid = int(self.pid_file.read_text())
            return pid if bytes(self.pid_file) in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes() else None
        except (OSError, ValueError):
            return None

    def check(self, script: str, seconds: int = 120) -> str:
        """Like run(), but returns only the output, and raises AssertionError if the script fails."""
        result = self.run(script, seconds)
        if result.code != 0:
            raise AssertionError(f"`{script}` exited with {result.code}:\n{result.output}")
        return result.output

    def run(self, script: str, seconds: int = 120, reply_seconds: int = 300) -> Result:
        """Runs a bash script in the host as root. After `seconds` on the host's clock, it exits with code 124."""
        # Collect the output in a file. With a pipe, the agent would also wait for the script's background processes.
        wrapper = ('out=$(mktemp); timeout -k 5 "$1" bash -lc "$2" >"$out" 2>&1 </dev/null; '
                   'code=$?; cat "$out"; rm "$out"; exit $code')
        end = time.monotonic() + SLOWDOWN * (seconds + 5)
        with socket.socket(socket.AF_UNIX) as channel:
            channel.settimeout(reply_seconds)
            channel.connect(str(self.agent))
            replies = channel.makefile("rb")

            def call(command: str, arguments: dict[str, Any]) -> Any:
                number = random.SystemRandom().getrandbits(31)  # replies to an earlier connection may still arrive
                channel.sendall(json.dumps({"execute": command, "arguments": arguments, "id": number}).encode())
                for reply in map(json.loads, replies):
                    if reply.get("id") == number and "error" in reply:
                        raise RuntimeError(reply["error"]["desc"])
                    if reply.get("id") == number:
                        return reply["return"]
                raise RuntimeError("the host has stopped")

            started = call("guest-exec", {"path": "/bin/sh", "arg": ["-c", wrapper, "sh", str(seconds), script],
                                          "env": ["HOME=/root", "PATH=/usr/bin:/bin"], "capture-output": True})
            while not (status := call("guest-exec-status", started))["exited"]:
                if time.monotonic() > end:
                    raise TimeoutError(f"the host's clock has almost stopped during `{script}`")
                time.sleep(0.5)
        return Result(status.get("exitcode", 1), base64.b64decode(status.get("out-data", "")).decode(errors="replace"))

    def _boot_id(self) -> str:
        return self.run("cat /proc/sys/kernel/random/boot_id", reply_seconds=15).output

    def _wait_for_boot(self, previous: str) -> None:
        """Waits until a boot whose id is not `previous` has finished."""
        end = time.monotonic() + BOOT_SECONDS
        while self.pid() and time.monotonic() < end:
            try:
                if self._boot_id() != previous and "stopping" not in self.run(
                        "systemctl is-system-running --wait").output:
                    return
            except (OSError, RuntimeError, ValueError):  # the agent is not running, or stopped during a reply
                pass
            time.sleep(2)
        console = (self.directory / "console.log").read_text(errors="replace")
        raise RuntimeError(f"the host did not boot:\n{console[-3000:]}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=pathlib.Path)
    commands = parser.add_subparsers(dest="command", required=True)
    create = commands.add_parser("create", help="give the host a fresh Debian with the dependencies of a package")
    create.add_argument("release", type=int, choices=RELEASES)
    create.add_argument("package", type=pathlib.Path)
    commands.add_parser("boot", help="boot the host")
    commands.add_parser("install", help="install or upgrade Blixard").add_argument("package", type=pathlib.Path)
    run = commands.add_parser("run", help="run a bash script in the host")
    run.add_argument("script", nargs="?", help="default: standard input")
    run.add_argument("--seconds", type=int, default=120, help="the timeout, on the host's clock")
    commands.add_parser("reboot", help="reboot the host cleanly")
    commands.add_parser("cut-power", help="stop the host immediately")
    args = parser.parse_args()

    host = EmulatedHost(args.directory)
    if args.command == "run":
        result = host.run(args.script or sys.stdin.read(), args.seconds)
        print(result.output, end="")
        return result.code
    {"create": lambda: host.create(args.release, dependencies_of(args.package)), "boot": host.boot,
     "install": lambda: print(host.install(args.package), end=""), "reboot": host.reboot,
     "cut-power": host.cut_power}[args.command]()
    return 0


if __name__ == "__main__":
    sys.exit(main())
