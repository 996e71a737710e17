"""A container for testing the package. It runs a real systemd on a minimal Debian root that has only the package's
dependencies: no compiler and no network.

    with Machine(needs=["iproute2", "qemu-utils"], release=13) as machine:
        machine.run("systemctl", "is-system-running")

Building the root takes a minute or two. It is cached for all checkouts in ~/.cache/blixard/machine ($XDG_CACHE_HOME)
until the list of packages changes. Each machine writes to its own overlay. Requires root and Debian's mmdebstrap and
systemd-container packages.
"""
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import debian_root  # noqa: E402

BOOT_SECONDS = 120
CACHE = debian_root.CACHE / "machine"
# A minimal installation, without documentation.
OPTIONS = ("--variant=apt", "--aptopt=Acquire::Languages \"none\"", "--dpkgopt=path-exclude=/usr/share/doc/*",
           "--dpkgopt=path-exclude=/usr/share/man/*", "--dpkgopt=path-exclude=/usr/share/locale/*",
           "--dpkgopt=force-unsafe-io")


class NoMachine(Exception):
    """This host cannot run the container. The message gives the reason."""


def clean_root(needs, release):
    """Returns a root directory of a Debian release with systemd and these packages, building it on the first call."""
    packages = ["systemd-sysv", *sorted(needs)]
    root = CACHE / hashlib.sha256(repr((release, packages, OPTIONS)).encode()).hexdigest()[:16]
    unfinished = root.with_suffix(".new")
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if root.exists():
            os.utime(root)
            return root
        for old in CACHE.iterdir():  # delete unfinished roots, and those unused for a week
            if old.is_dir() and (old.suffix or time.time() - old.stat().st_mtime > 7 * 86400):
                shutil.rmtree(old)
        debian_root.install(release, packages, unfinished, *OPTIONS)
        unfinished.rename(root)
        return root


class Machine:
    def __init__(self, needs, release):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-machine."))
        self.needs, self.release = needs, release
        self.root = self.directory / "root"
        self.log = None
        self.process = None
        self.leader = 0

    def __enter__(self):
        try:
            self._mount_overlay(clean_root(self.needs, self.release))
            self._boot()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _mount_overlay(self, below):
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755,size=4g", "tmpfs", self.directory], check=True)
        for name in ("over", "work", "root"):
            (self.directory / name).mkdir()
        layers = f"lowerdir={below},upperdir={self.directory}/over,workdir={self.directory}/work"
        subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", self.root], check=True)
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost machine\n")
        (self.root / "etc/hostname").write_text("machine\n")
        (self.root / "etc/machine-id").write_text("b11a" * 8 + "\n")  # skip systemd's first-boot setup

    def _container(self):
        return ["systemd-nspawn", "--quiet", f"--directory={self.root}", "--register=no", "--keep-unit",
                "--private-network", "--console=pipe", "--boot"]

    def _command(self):
        return [*self._container(), "--bind=/dev/net/tun"]

    def _boot(self):
        self._start()
        self._wait_for_boot()

    def _start(self):
        self.log = self.log or open(self.directory / "boot.log", "wb")
        self.process = subprocess.Popen(self._command(), stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)

    def _wait_for_boot(self):
        end = time.monotonic() + BOOT_SECONDS
        while self.run("systemctl", "is-system-running", check=False).stdout.strip() not in (
                "running", "degraded"):
            if time.monotonic() > end or self.process.poll() is not None:
                raise NoMachine((self.directory / "boot.log").read_text(errors="replace")[-3000:])
            time.sleep(0.2)
        # Give /dev/null its usual mode, whatever its mode is on the outer host.
        self.run("chmod", "666", "/dev/null")

    def _find_leader(self):
        """Finds the container's init process, as a pid in the host's namespace."""
        children = pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        self.leader = int((children.read_text().split() or [0])[0])

    def run(self, *words, check=True, **more):
        """Runs a command in the container as root and returns the CompletedProcess."""
        self._find_leader()
        inside = ["nsenter", "--all", f"--target={self.leader}", "--", *map(str, words)]
        done = subprocess.run(
            inside, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root"}, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False, **more)
        if check and done.returncode != 0:
            raise AssertionError(f"{' '.join(map(str, words))} exited with {done.returncode}:\n{done.stdout}")
        return done

    def __exit__(self, *_):
        if self.process and self.process.poll() is None:
            self.process.terminate()  # an orderly shutdown
            try:
                self.process.wait(timeout=60)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        if self.log:
            self.log.close()
        subprocess.run(["umount", "--quiet", "--lazy", self.root], check=False)
        subprocess.run(["umount", "--quiet", "--lazy", self.directory], check=False)
        self.directory.rmdir()
