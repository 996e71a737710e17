"""VMs that record when and where they run, so that a test can detect two concurrent runs of one VM.

Each run is a shell on the process backend. Every 0.1 s it appends "PID DIRECTORY TIME" to a file that all runs of
the VM share; DIRECTORY is inside its node's data directory. A run that finds another one executing writes OVERLAP.
"""
import dataclasses
import re
import shlex

import alone

SCRIPT = alone.lines("$1", 'echo "OVERLAP $$ $PWD" >>"$1"') + """\
echo "$BLIXARD_VM runs"
while :; do echo "$$ $PWD $(date +%s.%N)" >>"$1"; sleep 0.1; done
"""


@dataclasses.dataclass
class Run:
    pid: int
    node: int
    first: float
    last: float


class Heartbeats:
    """The heartbeat file of one VM. `command` is the command that the VM must run."""

    def __init__(self, directory, name):
        self.path = directory / f"{name}.beats"
        self.path.touch()
        script = directory / "beat.sh"
        if not script.exists():
            script.write_text(SCRIPT)
        self.command = shlex.join(["/bin/sh", str(script), str(self.path)])

    def lines(self):
        return self.path.read_text().splitlines()

    def count(self):
        return len(self.lines())

    def runs(self):
        """Returns the runs in order. Raises AssertionError if two of them overlapped."""
        runs = []
        for line in self.lines():
            if line.startswith("OVERLAP"):
                raise AssertionError(f"the VM was started while an earlier run was still executing: {line}")
            pid, directory, time = line.split()
            node = int(re.search(r"/node(\d+)/vms/", directory)[1])
            if not runs or (runs[-1].pid, runs[-1].node) != (int(pid), node):
                if any((r.pid, r.node) == (int(pid), node) for r in runs):
                    raise AssertionError(
                        f"two runs at the same time: {line} came after another one"
                    )
                runs.append(Run(int(pid), node, float(time), float(time)))
            runs[-1].last = float(time)
        return runs
