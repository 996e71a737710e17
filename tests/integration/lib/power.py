"""Hosts that die with all their processes, and hosts that lose their power: each node's data
directory is a file system of its own, whose image is kept as it is at that moment. What was not
synced is gone then, as on a disk.

The images lie on XFS, where a file is copied at once and whole while it is written to. Where nothing
may be mounted, or a program is missing, no power is lost: `is_real` is false, and hosts only die.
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
    """To be made before the nodes, whose directories it mounts."""

    def __init__(self, case, nodes, size="1G"):
        self.images = case.directory / "images"
        self.images.mkdir()
        hindrance = self._hindrance(case)
        self.is_real = not hindrance
        self.losses = 0  # cuts that took what was not synced: a busy system may have written it already
        if hindrance:
            print(f"no power is lost here, hosts only die: {hindrance}", file=sys.stderr)
            return
        for number in range(1, nodes + 1):
            path = case.directory / f"node{number}"
            path.mkdir()
            self._make(self._image(number), size, "mkfs.ext4", "-q", "-F")
            self._mount(number, path)
            (path / "lost+found").rmdir()
            case.addCleanup(_run, "umount", "--lazy", path)

    def _hindrance(self, case):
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
        """Of all VMs there: the guards (`guard_pid`), what runs in them (`pid`)."""
        states = [json.loads(p.read_text()) for p in node.data.glob("vms/*/state.json")]
        began = {"guard_pid": "guard_start", "pid": "pid_start"}
        found = [(state.get(key, 0), state.get(began[key])) for state in states for key in keys]
        return [pid for pid, start in found if is_alive(pid) and start_ticks(pid) == start]

    @classmethod
    def processes(cls, node):
        daemon = [node.pid] if node.is_running() else []
        return daemon + cls.vm_processes(node, "guard_pid", "pid")

    def cut(self, *nodes, look=lambda: None):
        """All these hosts lose their power at once. What `look` gives is from that moment; their
        directories are as their disks had them."""
        return self._end(nodes, look, self.is_real)

    def kill(self, *nodes, look=lambda: None):
        """All processes of these hosts die at once."""
        return self._end(nodes, look, False)

    def _end(self, nodes, look, loses_unsynced):
        processes = [p for node in nodes for p in self.processes(node)]
        for process in processes:
            os.kill(process, signal.SIGSTOP)
        for node in nodes if loses_unsynced else ():
            (node.data / "unsynced").write_text("gone")
            image = self._image(node.number)
            subprocess.run(["cp", "--reflink=always", image, f"{image}.cut"], check=True)
        seen = look()
        for node in nodes:
            node.end()
        eventually("everything has ended", lambda: not any(map(is_alive, processes)))
        for node in nodes if loses_unsynced else ():
            self._put_back(node)
        return seen

    def _put_back(self, node):
        eventually("its disk is free", lambda: _run("umount", node.data).returncode == 0)
        os.replace(f"{self._image(node.number)}.cut", self._image(node.number))
        self._mount(node.number, node.data)
        unsynced = node.data / "unsynced"
        self.losses += not unsynced.exists() or not unsynced.read_text()
