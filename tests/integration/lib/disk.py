"""Simulates full and failing disks for the nodes of a test."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess

LIBRARY = os.environ.get("BLIXARD_FAILING_DISK")  # built from failing_disk.cpp


def guard_of(node, vm_id):
    """Returns the pid of a VM's guard."""
    return json.loads((node.data / "vms" / str(vm_id) / "state.json").read_text())["guard_pid"]


def bytes_sent_by(pid):
    """Returns the bytes that a process has sent on its open TCP connections."""
    sockets = subprocess.run(["ss", "-tinpHO"], capture_output=True, text=True, check=True).stdout
    return sum(map(int, re.findall(rf"pid={pid},.* bytes_sent:(\d+)", sockets)))


def mount(case, size, *options, kind="tmpfs"):
    """Mounts a tmpfs below the test's directory. Skips the test if mounting is not permitted."""
    path = case.directory / f"mount{size}"
    path.mkdir()
    done = subprocess.run(
        ["mount", "-t", kind, "-o", ",".join([f"size={size}", *options]), "tmpfs", path],
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        case.skipTest(f"mounting is not permitted here: {done.stderr.strip()}")
    # This cleanup runs before the nodes are killed. A lazy unmount completes when they close their last file.
    case.addCleanup(subprocess.run, ["umount", "--lazy", path], check=True)
    return path


def mount_image(case, file_system, size_mib, name=None, options=()):
    """Mounts a new file system, such as "xfs", below the test's directory. Skips the test if that is not possible."""
    path = case.directory / (name or f"{file_system}{size_mib}")
    path.mkdir()
    with open(f"{path}.img", "wb") as file:
        file.truncate(size_mib << 20)
    if shutil.which(f"mkfs.{file_system}") is None:
        case.skipTest(f"there is no mkfs.{file_system}")
    subprocess.run([f"mkfs.{file_system}", "-q", *options, f"{path}.img"], check=True)
    done = subprocess.run(["mount", "-o", "loop", f"{path}.img", path], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        case.skipTest(f"mounting is not permitted here: {done.stderr.strip()}")
    case.addCleanup(subprocess.run, ["umount", "--lazy", path], check=True)
    return path


def mount_ext4(case, name, size_mib):
    """Mounts an ext4 file system with little overhead, and without blocks that only root can use."""
    return mount_image(case, "ext4", size_mib, name, ("-m0", "-b4096", "-N1024", "-Jsize=4", "-O^resize_inode"))


def leave_room(path, free_bytes=None):
    """Lets a file take all but that much of the free space. None gives all of it back."""
    with open(path / "ballast", "wb") as file:
        subprocess.run(["sync", "--file-system", path], check=True)
        if free_bytes is not None and (excess := shutil.disk_usage(path).free - free_bytes) > 0:
            os.posix_fallocate(file.fileno(), 0, excess)


def fill(path):
    """Fills the file system and returns the file that occupies the space."""
    ballast = path / "ballast"
    with open(ballast, "wb", buffering=0) as file:
        free = os.statvfs(path)
        try:
            os.posix_fallocate(file.fileno(), 0, free.f_bavail * free.f_frsize * 9 // 10)
            file.seek(0, os.SEEK_END)
            while file.write(b"x" * 4096) == 4096:
                pass
        except OSError:
            pass
    return ballast


class FailingDisk:
    """Makes the disk of a node that was started with `env` fail on demand: call `begin("sync")` or `begin("full")`.
    Skips the test if the preload library is missing.
    """

    def __init__(self, case):
        if not LIBRARY:
            case.skipTest("BLIXARD_FAILING_DISK does not name the library")
        self.directory = case.directory / "failing"
        self.directory.mkdir(exist_ok=True)
        self.env = {"LD_PRELOAD": LIBRARY, "FAILING_DISK": str(self.directory)}

    def begin(self, what):
        (self.directory / what).touch()

    def end(self, what):
        (self.directory / what).unlink()

    def delay_syncs(self, milliseconds):
        (self.directory / "slow").write_text(str(milliseconds))


@contextlib.contextmanager
def frozen(mount_point):
    """Makes all writes to a file system wait. A shell thaws it, even if the test is killed."""
    script = 'fsfreeze --freeze "$0" && echo frozen && { read -r _; fsfreeze --unfreeze "$0"; }'
    with subprocess.Popen(["sh", "-c", script, mount_point],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        if not shell.stdout.readline():
            raise OSError(f"cannot freeze {mount_point}")
        yield


class HangingDrive:
    """An ext4 file system at `path`, whose device is a file on another one. Freezing that outer file system makes the
    device leave all writes unanswered.
    """

    def __init__(self, case, path):
        self.path, self.below = path, mount_image(case, "ext4", 2048)
        path.mkdir()
        subprocess.run(["mkfs.ext4", "-q", self.below / "device", "1G"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", self.below / "device", path], check=True)
        case.addCleanup(subprocess.run, ["umount", "--lazy", path], check=True)
        (path / "lost+found").rmdir()

    def hangs(self, part):
        """`part` is "device" or "file system". Returns a context manager."""
        return frozen({"device": self.below, "file system": self.path}[part])


class FailingFiles:
    """Fails file I/O on demand, through the fault points of nodes and guards that were started with `env`."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        rules = [f"file.{point}:<{self.directory}/failing.{point}=error:EIO" for point in ("read", "write", "sync")]
        rules += [f"store.sync:<{self.directory}/failing.{fault}=sleep:{milliseconds}"
                  for fault, milliseconds in (("slow_log", 300), ("stalled_log", 15_000))]
        self.env = {"BLIXARD_FAULTS": ",".join([*rules, f"file.write:<{self.directory}/failing.slow=sleep:3000"])}

    @contextlib.contextmanager
    def below(self, path, faults=("read", "write", "sync")):
        """Applies the faults to all files whose path begins with `path`. The fault "slow" delays each write;
        "slow_log" and "stalled_log" delay each sync of a node's log.
        """
        for fault in faults:
            (self.directory / "failing.new").write_text(str(path.resolve()))
            (self.directory / "failing.new").rename(self.directory / f"failing.{fault}")
        try:
            yield
        finally:
            for fault in faults:
                (self.directory / f"failing.{fault}").unlink()
