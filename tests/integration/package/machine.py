"""A machine with a real systemd and nothing else than what a package needs, to install it on: a container
whose root is made of Debian's packages, without a compiler, and without a network.

    with Machine(needs=["iproute2", "qemu-utils"]) as machine:
        machine.run("systemctl", "is-system-running")

The root takes a minute or two to make. It is kept in ~/.cache/blixard/machine ($XDG_CACHE_HOME), for all
checkouts, until other packages are needed; each machine writes into a layer of its own over it. Needs root,
and Debian's mmdebstrap and systemd-container.
"""
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import tempfile
import time

BOOT_SECONDS = 120
KEPT = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "blixard/machine"
# What a minimal installation has beside systemd: nothing. Documents are not installed.
OPTIONS = ("--variant=apt", "--aptopt=Acquire::Languages \"none\"", "--dpkgopt=path-exclude=/usr/share/doc/*",
           "--dpkgopt=path-exclude=/usr/share/man/*", "--dpkgopt=path-exclude=/usr/share/locale/*",
           "--dpkgopt=force-unsafe-io")


class NoMachine(Exception):
    """This host cannot have one; why."""


def clean_root(needs):
    """A folder with Debian, systemd and these packages, made at the first call."""
    packages = ",".join(["systemd-sysv", *sorted(needs)])
    root = KEPT / hashlib.sha256(" ".join([packages, *OPTIONS]).encode()).hexdigest()[:16]
    unfinished = root.with_suffix(".new")
    KEPT.mkdir(parents=True, exist_ok=True)
    with open(KEPT / "lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if root.exists():
            os.utime(root)
            return root
        for old in KEPT.iterdir():  # what no checkout has used for a week, or was not finished
            if old.is_dir() and (old.suffix or time.time() - old.stat().st_mtime > 7 * 86400):
                shutil.rmtree(old)
        # In a mount namespace of its own: whatever becomes of it, no /dev of this host stays mounted there.
        made = subprocess.run(
            ["unshare", "--mount", "mmdebstrap", *OPTIONS, f"--include={packages}", "bookworm", unfinished],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if made.returncode != 0:
            raise AssertionError(f"no clean root could be made:\n{made.stdout[-3000:]}")
        unfinished.rename(root)
        return root


class Machine:
    def __init__(self, needs):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-machine."))
        self.needs = needs
        self.root = self.directory / "root"
        self.log = None
        self.process = None
        self.leader = 0

    def __enter__(self):
        try:
            self._lay(clean_root(self.needs))
            self._boot()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _lay(self, below):
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755,size=4g", "tmpfs", self.directory], check=True)
        for name in ("over", "work", "root"):
            (self.directory / name).mkdir()
        layers = f"lowerdir={below},upperdir={self.directory}/over,workdir={self.directory}/work"
        subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", self.root], check=True)
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost machine\n")
        (self.root / "etc/hostname").write_text("machine\n")
        (self.root / "etc/machine-id").write_text("b11a" * 8 + "\n")  # not its first boot

    def _boot(self):
        self.log = open(self.directory / "boot.log", "wb")
        self.process = subprocess.Popen(
            ["systemd-nspawn", "--quiet", f"--directory={self.root}", "--register=no", "--keep-unit",
             "--private-network", "--bind=/dev/net/tun", "--console=pipe", "--boot"],
            stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)
        end = time.monotonic() + BOOT_SECONDS
        while self.run("systemctl", "is-system-running", check=False).stdout.strip() not in (
                "running", "degraded"):
            if time.monotonic() > end or self.process.poll() is not None:
                raise NoMachine((self.directory / "boot.log").read_text(errors="replace")[-3000:])
            time.sleep(0.2)
        # As on any host, whatever the one is like that it runs on.
        self.run("chmod", "666", "/dev/null")

    def _find_leader(self):
        """Its first process, as this host counts them."""
        children = pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        self.leader = int((children.read_text().split() or [0])[0])

    def run(self, *words, check=True, **more):
        """Runs a command there, as root, and returns what came of it."""
        self._find_leader()
        inside = ["nsenter", "--all", f"--target={self.leader}", "--", *map(str, words)]
        done = subprocess.run(
            inside, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root"}, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False, **more)
        if check and done.returncode != 0:
            raise AssertionError(f"{' '.join(map(str, words))} ended with {done.returncode}:\n{done.stdout}")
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
