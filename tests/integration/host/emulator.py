#!/usr/bin/env python3
"""Builds the emulator of the emulated host: Debian's QEMU, with one correction to its emulation of AMD's SVM.

When KVM injects an interrupt into a guest, `helper_vmrun` delivers it, but also leaves it pending as an exception. The
guest sometimes takes it a second time, with interrupts disabled, and then deadlocks. The correction removes the
assignment that leaves it pending.

The source comes from this machine's Debian mirrors, through an apt state of its own. The program has only the devices
of the emulated host, and is built once and kept in the cache. As a command, this file prints its path.
"""
import fcntl
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from debian_root import CACHE, this_release  # noqa: E402

PROGRAM = "qemu-system-x86_64"
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
ASSIGNMENT = re.compile(r"(case SVM_EVTINJ_TYPE_INTR:\n) *cs->exception_index = vector;\n")
DEVICES = ["Q35", "VIRTIO_PCI", "VIRTIO_BLK", "VIRTIO_RNG", "VIRTIO_SERIAL", "VIRTIO_9P", "HPET"]
CONFIGURE = ["--target-list=x86_64-softmmu", "--without-default-features", "--without-default-devices",
             "--with-devices-x86_64=host", "--enable-tcg", "--enable-virtfs", "--enable-attr", "--enable-cap-ng",
             "--disable-debug-info", "--disable-qom-cast-debug", "--disable-werror", "--disable-install-blobs"]
FIRMWARE = ["-L", "/usr/share/qemu", "-L", "/usr/share/seabios"]  # the program uses that of Debian's QEMU


def run(directory: pathlib.Path, *command: str) -> str:
    result = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"cannot build the emulator (`scripts/deps integration` installs what it needs): "
                           f"`{' '.join(command)}` failed:\n{result.stdout[-3000:]}")
    return result.stdout


def download(work: pathlib.Path) -> pathlib.Path:
    """Unpacks Debian's source of QEMU below `work`, and returns its directory."""
    mirrors = run(work, "apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE)", "Origin: Debian",
                  "Label: Debian", "Component: main").splitlines()
    if not mirrors:
        raise RuntimeError("cannot build the emulator: apt has no package list of Debian; run `apt-get update`")
    (work / "sources.list").write_text(
        "".join(f"deb-src [signed-by={KEYRING}] {mirror} main\n" for mirror in sorted(set(mirrors))))
    for name in ("lists/partial", "cache", "sources.list.d"):
        (work / name).mkdir(parents=True)
    apt = ["apt-get", f"-oDir::Etc::SourceList={work}/sources.list", f"-oDir::Etc::SourceParts={work}/sources.list.d",
           f"-oDir::State::Lists={work}/lists", f"-oDir::Cache={work}/cache"]
    run(work, *apt, "update", "--error-on=any")
    run(work, *apt, "source", "qemu")
    return next(path for path in work.glob("qemu-*") if path.is_dir())


def correct(source: pathlib.Path) -> None:
    files = [file for file in source.glob("target/i386/**/svm_helper.c") if ASSIGNMENT.search(file.read_text())]
    if len(files) != 1:
        raise RuntimeError(f"cannot correct the emulator: no svm_helper.c of {source.name} has the assignment "
                           "`cs->exception_index = vector;` after `case SVM_EVTINJ_TYPE_INTR:`. If QEMU has been "
                           f"fixed, {pathlib.Path(__file__).name} is no longer needed")
    files[0].write_text(ASSIGNMENT.sub(r"\1", files[0].read_text()))


def build(work: pathlib.Path) -> pathlib.Path:
    source = download(work)
    correct(source)
    (source / "configs/devices/x86_64-softmmu/host.mak").write_text("".join(f"CONFIG_{name}=y\n" for name in DEVICES))
    objects = work / "build"
    objects.mkdir()
    run(objects, str(source / "configure"), *CONFIGURE)
    run(objects, "ninja", f"-j{len(os.sched_getaffinity(0))}", PROGRAM)
    return objects / PROGRAM


def program() -> pathlib.Path:
    """Returns the corrected emulator, and builds it if the cache has none."""
    recipe = hashlib.sha256(repr((ASSIGNMENT.pattern, DEVICES, CONFIGURE)).encode()).hexdigest()[:8]
    cache = CACHE / "emulator"
    cached, work = cache / f"debian{this_release()}-{recipe}" / PROGRAM, cache / "work"
    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / "lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not cached.exists():
            shutil.rmtree(work, ignore_errors=True)  # a failed build leaves it for inspection
            work.mkdir()
            built = build(work)
            cached.parent.mkdir(exist_ok=True)
            built.rename(cached)
            shutil.rmtree(work)
    return cached


if __name__ == "__main__":
    print(program())
