"""What the demo and the tour have in common: a VM writes numbered records while it migrates and loses its host.

Record N is the number N in sector N of the VM's disk. A client has the guest write and sync one record after another,
and notes those that are acknowledged. It never repeats a number, so a later write cannot hide a lost one.
"""
import itertools
import threading
import time
from collections.abc import Callable
from typing import Any

from harness import Cluster, Node, eventually

SLOW = 300  # seconds for a step that boots or copies the guest, on a busy machine
SECTORS = 8192  # the records stay within the first 4 MiB
WRITE = "echo {0} | dd of=/dev/vda seek={0} conv=sync,fsync"
WRITE_SECONDS = 5
PAUSE_SECONDS = 0.2
READ = "dd if=/dev/vda bs=1M count=4 iflag=direct 2>/dev/null | strings -n 1 -t d"


class Ledger:
    """The client writes within a `with` block. `command` runs the commands of each step, and returns their output."""

    def __init__(self, nodes: Cluster, name: str, command: Callable[..., str]) -> None:
        self.nodes, self.name, self.command = nodes, name, command
        self.acknowledged: list[tuple[int, float]] = []  # the number, and the monotonic time
        self._stopping = threading.Event()
        self._client = threading.Thread(target=self._write, daemon=True)

    def __enter__(self) -> "Ledger":
        self._client.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._client.join()

    def _write(self) -> None:
        for number in range(1, SECTORS):
            try:
                code, answer = self.nodes.ctl("vm", "exec", self.name, "--timeout", str(WRITE_SECONDS), "--",
                                              "sh", "-c", WRITE.format(number))
            except AssertionError:  # the command was killed before it answered, as by Ctrl-C
                code = -1
            if code == 0 and answer["result"]["exit_code"] == 0:
                self.acknowledged.append((number, time.monotonic()))
            if self._stopping.wait(PAUSE_SECONDS):
                return

    def vm(self) -> dict[str, Any]:
        return self.nodes.ok("vm", "show", self.name)

    def wait_for_records(self, count: int) -> None:
        goal = len(self.acknowledged) + count
        eventually(f"the guest acknowledges {count} more records", lambda: len(self.acknowledged) >= goal, SLOW)

    def wait_for_replicas(self, count: int) -> None:
        eventually(f"{count} replicas are in sync",
                   lambda: [replica["state"] for replica in self.vm()["disks"][0]["copies"]] == ["sync"] * count, SLOW)

    def migrate(self, to: Node) -> None:
        """Migrates the VM live, and checks that the guest has not restarted."""
        def boot_id() -> str:
            return self.nodes.ok("vm", "exec", self.name, "--", "cat", "/proc/sys/kernel/random/boot_id",
                                 timeout=SLOW)["stdout"]

        before = boot_id()
        self.command("vm", "migrate", self.name, "--to", str(to.number), "--live", "--wait")
        if (self.vm()["node"], boot_id()) != (to.number, before):
            raise AssertionError(f"the guest did not continue on node {to.number}")

    def fail_over(self, host: Node) -> float:
        """Kills the node with its guard and QEMU. Returns the seconds for which no record was acknowledged."""
        last = len(self.acknowledged) - 1
        host.end()
        eventually("the VM runs on another node",
                   lambda: (vm := self.vm())["phase"] == "running" and vm["node"] != host.number, SLOW)
        self.wait_for_records(1)
        return max(later - earlier for (_, earlier), (_, later) in itertools.pairwise(self.acknowledged[last:]))

    def missing(self) -> list[int]:
        """Has the guest read its disk, and returns the acknowledged records that are not in their sectors."""
        expected = [number for number, _ in self.acknowledged]
        lines = self.command("vm", "exec", self.name, "--", "sh", "-c", READ).splitlines()
        found = {tuple(line.split()) for line in lines}
        return [number for number in expected if (str(number * 512), str(number)) not in found]
