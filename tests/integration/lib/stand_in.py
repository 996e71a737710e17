"""Checks the confinement with a harmless stand-in for QEMU and swtpm (stand_in.c).

The stand-in runs as the VM `probe`, and aims only at the test's own node and at its VM `neighbour`. The checks reach
the node's host through a shell, so that they work both on this machine and in an emulated host.
"""
import json
import pathlib
import shlex
import shutil
import subprocess

from harness import eventually

QEMU = "qemu-system-x86_64"


def build(directory):
    """Puts the stand-in into `directory` under the names of both programs."""
    directory.mkdir(exist_ok=True)
    subprocess.run(["cc", "-o", directory / QEMU, pathlib.Path(__file__).with_suffix(".c")], check=True)
    shutil.copy(directory / QEMU, directory / "swtpm")


class Probe:
    """`shell` runs a script on the host and returns its output. `ctl` runs a command and returns its result."""

    def __init__(self, shell, ctl, data, seconds):
        self.shell, self.ctl, self.data, self.seconds = shell, ctl, data, seconds
        self.neighbour = self.start("neighbour")
        self.own = self.start("probe", "--tpm")

    def start(self, name, *flags):
        self.ctl("vm", "create", name, "--memory", "192M", "--disk", "1M", "--restart", "never", *flags)
        directory = f"{self.data}/vms/{self.ctl('vm', 'show', name)['id']}"
        eventually(f"{name} has a process", lambda: self.state(directory).get("pid"), self.seconds)
        return directory

    def state(self, directory):
        return json.loads(self.shell(f"cat {directory}/state.json 2>/dev/null || echo '{{}}'"))

    def orders(self, key, port):
        """Returns the actions that a confined program must be refused."""
        own, other = self.state(self.own), self.state(self.neighbour)
        disk = f"{self.data}/disks/{other['disks'][0]}/data"
        empty = f"{self.neighbour}/lock"
        cgroup = self.shell(f"ls {own['cgroup']}/cgroup.procs {own['cgroup']}/*.max 2>/dev/null; true").split()
        return [
            *(f"read {path}" for path in (key, self.data, disk, f"{self.own}/spec.json")),
            *(f"write {path}" for path in (disk, f"{self.data}/lease", f"{self.own}/spec.json", *cgroup)),
            *(f"{action} {disk}" for action in ("open-for-ioctl", "truncate", "chmod", "rename")),
            f"empty-while-reading {empty}",
            "symlink tpm/link",
            *(f"connect {self.neighbour}/{name}.sock" for name in ("qmp", "agent", "guard")),
            f"connect {self.own}/guard.sock",
            f"tcp {port}",
            "datagram 0",
            *(f"{action} {pid}" for pid in (other["pid"], own["guard_pid"])
              for action in ("signal", "signal-thread", "signal-by-io", "pidfd", "limits")),
            f"read /proc/{own['guard_pid']}/environ",
            "death-signal 9", "fork 0", "unlock 0", "timer 0",
        ]

    def attempt(self, orders):
        """Gives the orders to both stand-ins. Returns what each reported, as {program: {order: outcome}}."""
        text = shlex.quote("\n".join(orders) + "\n")
        outcomes = {}
        for program, send, results in (
                ("swtpm", f"echo {text} >tpm/new && mv tpm/new tpm/orders", "tpm/results"),
                ("qemu", f"echo {text} >console.in", "console.log")):
            self.shell(f"cd {self.own} && {send}")
            report = eventually(f"the stand-in for {program} has reported", lambda: self.report(results), self.seconds)
            outcomes[program] = dict(line.rpartition(": ")[::2] for line in report.splitlines()
                                     if line.rpartition(": ")[0] in orders)
        return outcomes

    def report(self, name):
        text = self.shell(f"cat {self.own}/{name} 2>/dev/null; true")
        return "stand-in done" in text and text

    def processes(self):
        """Returns the pids of the guard, and of its children: QEMU and swtpm, once they run the guest."""
        eventually("the guest boots", lambda: "Linux" in self.shell(f"cat {self.own}/console.log"), self.seconds)
        guard = self.state(self.own)["guard_pid"]
        return guard, [int(pid) for pid in self.shell(f"pgrep -P {guard}").split()]


def outcomes(orders, outcome):
    """Returns the result of Probe.attempt() if each order has this outcome for both programs."""
    return {program: dict.fromkeys(orders, outcome) for program in ("swtpm", "qemu")}
