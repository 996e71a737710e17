"""Stands in for the systemd of a host that `cluster maintain` patches and reboots."""
import os
import pathlib
import re
import shutil
import subprocess
import threading
import uuid

import hosts


class RebootingHost(threading.Thread):
    """Gives a node its own root directory for maintenance, serves its requests as the path unit does, and reboots."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.root = node, node.data.with_name(f"host{node.number}")
        self.requests = self.root / "var/lib/blixard-maintenance/requests"
        self.requests.mkdir(parents=True)
        self.ends, self.reboots, self.earlier_traffic = threading.Event(), 0, 0
        self.write("bin/systemctl", f"#!/bin/sh\ntouch {self.root}/run/$1")
        self.set_hook("touch run/reboot-required")
        node.env = {**node.env, "BLIXARD_MAINTENANCE_ROOT": str(self.root)}
        self.reboot()
        self.start()

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text + "\n")
        (self.root / name).chmod(0o755)

    def set_hook(self, command):
        self.write("etc/blixard/maintenance-hook", f"#!/bin/sh\ncd {self.root}\n{command}")

    def traffic(self):
        """Returns the bytes that the node has written: its log, and the replicas of VMs that run on other nodes."""
        counters = pathlib.Path(f"/proc/{self.node.pid}/io").read_text()
        return self.earlier_traffic + int(re.search(r"wchar: (\d+)", counters)[1])

    def reboot(self):
        self.earlier_traffic = self.traffic()
        self.node.terminate()
        self.node.end()  # kills any guest that is still here
        shutil.rmtree(self.root / "run", ignore_errors=True)
        (self.root / "run").mkdir()
        self.write("proc/sys/kernel/random/boot_id", str(uuid.uuid4()))
        self.node.start()

    def run(self):
        while not self.ends.wait(0.1):
            if any((self.requests / name).exists() for name in ("hook", "reboot")):
                subprocess.run([hosts.ROOT / "apps/package/maintain"], check=True, env={
                    "PATH": f"{self.root}/bin:{os.environ['PATH']}", "BLIXARD_MAINTENANCE_ROOT": str(self.root)})
            if (self.root / "run/reboot").exists():
                self.reboots += 1
                self.reboot()
