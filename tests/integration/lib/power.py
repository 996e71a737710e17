"""Simulates host crashes (all processes die) and power failures (unsynced data is lost too).

Each node's data directory is a separate loop-mounted file system. A power failure copies its image at that moment
and later mounts the copy. The images are stored on XFS, where a reflink copy is atomic even while the file is being
written. If mounting is not permitted or a program is missing, `is_real` is false and a power failure only kills the
processes.
"""
import json
import os
import shutil
import signal
import subprocess
import sys

from harness import eventually, is_alive, start_ticks


def _run(*command):
    return subprocess.run(command, capture_output=True, text=True, check=False)


class Power:
    """Create this before the nodes, because it mounts their data directories."""

    def __init__(self, case, nodes, size="1G"):
        self.images = case.directory / "images"
        self.images.mkdir()
        obstacle = self._mount_store(case)
        self.is_real = not obstacle
        self.losses = 0  # power failures that lost unsynced data; a busy system may have written it back already
        if obstacle:
            print(f"cannot simulate power loss, only killing processes: {obstacle}", file=sys.stderr)
            return
        for number in range(1, nodes + 1):
            path = case.directory / f"node{number}"
            path.mkdir()
            self._make(self._image(number), size, "mkfs.ext4", "-q", "-F")
            self._mount(number, path)
            (path / "lost+found").rmdir()
            case.addCleanup(_run, "umount", "--lazy", path)

    def _mount_store(self, case):
        for program in ("mkfs.xfs", "mkfs.ext4", "mount"):
            if shutil.which(program) is None:
                return f"there is no {program}"
        store = case.directory / "store.img"
        self._make(store, "4G", "mkfs.xfs", "-q")
        mounted = _run("mount", "-o", "loop", store, self.images)
        if mounted.returncode != 0:
            return mounted.stderr.strip()
        case.addCleanup(_run, "umount", "--lazy", self.images)
        return ""

    @staticmethod
    def _make(path, size, *mkfs):
        with open(path, "wb") as file:
            file.truncate(int(size[:-1]) << 30)
        subprocess.run([*mkfs, path], check=True)

    def _image(self, number):
        return self.images / f"{number}.img"

    def _mount(self, number, path):
        subprocess.run(["mount", "-o", "loop", self._image(number), path], check=True)

    @staticmethod
    def vm_processes(node, *keys):
        """Returns the live pids of the node's VMs: the guards (key `guard_pid`) or their child processes (key `pid`).
        """
        states = [json.loads(p.read_text()) for p in node.data.glob("vms/*/state.json")]
        began = {"guard_pid": "guard_start", "pid": "pid_start"}
        found = [(state.get(key, 0), state.get(began[key])) for state in states for key in keys]
        return [pid for pid, start in found if is_alive(pid) and start_ticks(pid) == start]

    @classmethod
    def processes(cls, node):
        daemon = [node.pid] if node.is_running() else []
        return daemon + cls.vm_processes(node, "guard_pid", "pid")

    def cut(self, *nodes, observe=lambda: None):
        """Cuts the power of all these hosts simultaneously, and returns the result of calling `observe` at that moment.
        Afterwards their data directories contain only what had reached the disk.
        """
        return self._end(nodes, observe, self.is_real)

    def kill(self, *nodes, observe=lambda: None):
        """Kills all processes of these hosts simultaneously."""
        return self._end(nodes, observe, False)

    def _end(self, nodes, observe, loses_unsynced):
        processes = [p for node in nodes for p in self.processes(node)]
        for process in processes:
            os.kill(process, signal.SIGSTOP)
        for node in nodes if loses_unsynced else ():
            (node.data / "unsynced").write_text("gone")
            image = self._image(node.number)
            subprocess.run(["cp", "--reflink=always", image, f"{image}.cut"], check=True)
        seen = observe()
        for node in nodes:
            node.end()
        eventually("all processes have exited", lambda: not any(map(is_alive, processes)))
        for node in nodes if loses_unsynced else ():
            self._restore_image(node)
        return seen

    def _restore_image(self, node):
        eventually("the data directory can be unmounted", lambda: _run("umount", node.data).returncode == 0)
        os.replace(f"{self._image(node.number)}.cut", self._image(node.number))
        self._mount(node.number, node.data)
        unsynced = node.data / "unsynced"
        self.losses += not unsynced.exists() or not unsynced.read_text()
