"""Wraps the real restic in a script that can block it before a chosen step.

restic spends half a second deriving its key on every run, and two seconds creating a store. So if the target is a
directory, `init` copies a prepared store whose key is cheap to derive. All other steps run restic unchanged.
"""
import base64
import contextlib
import functools
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

from harness import eventually

PASSPHRASE = "correct-horse-battery"
PROGRAM = shutil.which("restic")

SCRIPT = """#!/bin/sh
for step; do case $step in init|snapshots|backup|check|tag|forget|prune|dump|restore) break ;; esac; done
case "$step $*" in *.json) ;; dump*) [ -e {directory}/hold-download ] && step=download; esac
case $3 in */clusters/*) ;; *)
  [ -e {directory}/hold-$step ] && echo $$ >{directory}/held
  while [ -e {directory}/hold-$step ]; do sleep 0.05; done
esac
case $step$3 in init/*) mkdir -p "$3" && exec cp -r {directory}/empty/. "$3" ;; esac
if [ $step = check ] && [ -e {directory}/read-all ]; then set -- "$@" --read-data-subset=1/1; fi
if [ -e {directory}/download-kib ]; then set -- "$@" --limit-download "$(cat {directory}/download-kib)"; fi
exec {program} "$@"
"""


def run_restic(store, *words):
    """Runs restic directly, without Blixard, and returns its output."""
    return subprocess.run([PROGRAM, "--no-cache", "-r", store, *words], env={"RESTIC_PASSWORD": PASSPHRASE},
                          check=True, stdout=subprocess.PIPE).stdout


@contextlib.contextmanager
def unpacked(store, snapshot="latest"):
    """Restores a backup with restic and the script in it, and yields the directory with its raw disks."""
    with tempfile.TemporaryDirectory(prefix="blixard-test.") as directory:
        run_restic(store, "restore", "--no-lock", snapshot, "--target", directory)
        subprocess.run([sys.executable, f"{directory}/unpack.py"], check=True, stdout=subprocess.DEVNULL)
        yield pathlib.Path(directory)


def disk_in(store, snapshot="latest"):
    """Returns the content of a backup's system disk."""
    with unpacked(store, snapshot) as directory:
        return (directory / "disk.raw").read_bytes()


def seal(key, plain):
    """Encrypts with AES-256-CTR and Poly1305-AES, as specified in restic's design document."""

    def aes(mode, secret, data, *more):
        return subprocess.run(["openssl", "enc", mode, "-nopad", "-K", secret.hex(), *more], input=data, check=True,
                              stdout=subprocess.PIPE).stdout

    nonce = os.urandom(16)
    text = aes("-aes-256-ctr", key[:32], plain, "-iv", nonce.hex())
    r, mac = int.from_bytes(key[48:], "little") & 0x0FFFFFFC0FFFFFFC0FFFFFFC0FFFFFFF, 0
    for at in range(0, len(text), 16):
        mac = (mac + int.from_bytes(text[at:at + 16] + b"\1", "little")) * r % (2**130 - 5)
    mac += int.from_bytes(aes("-aes-128-ecb", key[32:48], nonce), "little")
    return nonce + text + (mac % 2**128).to_bytes(16, "little")


@functools.cache
def _empty_store():
    directory = tempfile.TemporaryDirectory(prefix="blixard-test.")
    run_restic(directory.name, "init")
    master = run_restic(directory.name, "cat", "masterkey")
    (costly,) = pathlib.Path(directory.name, "keys").iterdir()
    key = {**json.loads(costly.read_text()), "N": 2, "r": 1, "p": 1}
    derived = hashlib.scrypt(PASSPHRASE.encode(), salt=base64.b64decode(key["salt"]), n=2, r=1, p=1, dklen=64)
    text = json.dumps({**key, "data": base64.b64encode(seal(derived, master)).decode()}).encode()
    costly.with_name(hashlib.sha256(text).hexdigest()).write_bytes(text)
    costly.unlink()
    return directory


class Restic:
    """The wrapper for one test. Start nodes with `env`; `secrets` is a file that contains the passphrase."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory) / "restic"
        shutil.copytree(_empty_store().name, self.directory / "empty")
        (self.directory / "restic").write_text(SCRIPT.format(directory=self.directory, program=PROGRAM))
        (self.directory / "restic").chmod(0o755)
        self.env = {"PATH": f"{self.directory}:{os.environ['PATH']}"}
        self.secrets = self.directory / "secrets"
        self.secrets.write_text(f"RESTIC_PASSWORD={PASSPHRASE}\n")

    def read_all(self):
        """Makes every later check read the whole store, which normally takes 30 nightly checks."""
        (self.directory / "read-all").touch()

    def limit_download(self, megabits):
        """Limits the rate at which restic reads from the target, per second."""
        (self.directory / "download-kib").write_text(str(megabits * 10 ** 6 // 8 // 1024))

    def hold(self, step):
        """Blocks restic before it runs `step` on a VM's store, until `release` is called. The step "download" is
        a `dump` of anything but a manifest.
        """
        (self.directory / "held").write_text("")
        (self.directory / f"hold-{step}").touch()

    def held(self):
        """Waits until restic is blocked and returns its pid."""
        return int(eventually("restic is blocked", (self.directory / "held").read_text))

    def release(self):
        for hold in self.directory.glob("hold-*"):
            hold.unlink()
