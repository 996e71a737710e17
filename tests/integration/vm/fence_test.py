#!/usr/bin/env python3
"""Tests what becomes of VMs when their host is cut off while their guards are stopped, as under a debugger, and of
processes that have files on that host.
"""
import os
import pathlib
import shutil
import re
import signal
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
from harness import Case, Cluster, eventually, full, is_alive, is_executing, main, run  # noqa: E402
from partition import Network  # noqa: E402

HALTS = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"


@unittest.skipUnless(shutil.which("qemu-system-x86_64"), "qemu-system-x86_64 is not installed")
class Fence(Case):
    def start(self, accelerator):
        self.network = Network(3)
        self.addCleanup(self.network.close)
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--backend", "process", "--network", "off"],
                             {"BLIXARD_ACCEL": accelerator})
        self.clusters.append(self.nodes)
        for number in (1, 2, 3):
            self.nodes.add(*self.network.flags_of(number))
            self.network.connect(self.nodes)
        self.nodes.wait_ready().wait_voters()
        self.host, self.other = self.nodes.node(3), self.nodes.node(1)

    def create(self, name, *flags):
        """Starts a VM on the third node, from where it may fail over, and returns its pid."""
        self.other.ok("vm", "create", name, "--node", "3", "--memory", "32M", *flags)
        pid = self.other.ok("wait", "vm", name)["pid"]
        self.other.ok("vm", "set", name, "--node", "any")
        return pid

    def show(self, name):
        return self.other.ok("vm", "show", name)

    def runs_elsewhere(self, name):
        return (vm := self.show(name))["node"] in (1, 2) and vm["phase"] == "running"

    def check_stopped_guards(self, accelerator):
        self.start(accelerator)
        for name, content in (("halts", HALTS), ("counts", counting_disk.image(is_slow=True))):
            (self.directory / name).write_bytes(content.ljust(1 << 20, b"\0"))
            self.other.ok("image", "add", name, str(self.directory / name))
        process = ("--backend", "process", "--command")
        pids = {"idle": self.create("idle", "--image", "halts"),
                "worker": self.create("worker", *process, "sleep 1000"),
                "counter": self.create("counter", "--image", "counts", "--replicas", "1"),
                "keeper": self.create("keeper", *process, "sh -c 'echo $$ >>accounts; exec sleep 1000'")}
        self.assertEqual(self.show("idle")["accelerator"], accelerator)
        eventually("the idle guest has a second replica", lambda: [
            replica["state"] for replica in self.show("idle")["disks"][0]["copies"]] == ["sync"] * 2)
        eventually("the process is bound to its file", lambda: self.show("keeper")["disks"])
        (disk,) = self.host.data.glob(f"disks/{self.show('counter')['disks'][0]['id']}/data")
        guards = list(self.host.guards())
        for guard in guards:
            os.kill(guard, signal.SIGSTOP)

        self.network.isolate(3)
        eventually("the node is down", lambda: self.show("worker")["node"] != 3)
        self.assertEqual([name for name, pid in pids.items() if is_executing(pid) or not is_alive(pid)], [])
        count = counting_disk.stored_count(disk.read_bytes())
        eventually("two VMs run elsewhere", lambda: self.runs_elsewhere("idle") and self.runs_elsewhere("worker"))
        self.assertEqual(counting_disk.stored_count(disk.read_bytes()), count)
        self.assertEqual([self.show(name)["phase"] for name in ("counter", "keeper")], ["pending"] * 2)

        self.network.heal()
        eventually("the others are thawed", lambda: is_executing(pids["counter"]) and is_executing(pids["keeper"]))
        self.assertFalse(is_alive(pids["idle"]) or is_alive(pids["worker"]))
        for guard in self.host.guards():
            os.kill(guard, signal.SIGCONT)
        eventually("the guest writes again", lambda: counting_disk.stored_count(disk.read_bytes()) > count)
        for name in ("counter", "keeper"):
            self.assertEqual(self.other.ok("wait", "vm", name)["pid"], pids[name])
        self.assertEqual([path.read_text() for path in self.directory.glob("*/vms/*/work/accounts")],
                         [f"{pids['keeper']}\n"])

    def test_the_node_freezes_the_vms_of_stopped_guards_and_thaws_those_that_have_waited(self):
        self.check_stopped_guards("tcg")

    @full
    @unittest.skipUnless(os.access("/dev/kvm", os.R_OK | os.W_OK), "KVM is not available")
    def test_the_node_freezes_guests_under_kvm(self):
        self.check_stopped_guards("kvm")

    @full
    def test_a_process_gives_up_its_files_only_on_request(self):
        self.start("tcg")
        self.create("keeper", "--backend", "process", "--command", "sh -c 'echo once >>accounts; exec sleep 1000'")
        eventually("the process is bound to its file", lambda: self.show("keeper")["disks"])
        self.assertEqual(self.other.ctl("vm", "migrate", "keeper")[1]["op"], "fail")
        refused = self.other.ctl("vm", "delete", "keeper", "--keep-disk")[1]["error"]
        self.assertIn("files cannot be kept as a disk", refused["message"])
        self.host.end()
        eventually("it waits", lambda: "is on node 3, which is down" in self.show("keeper")["reason"])
        self.other.ok("vm", "start", "keeper", "--accept-loss")
        eventually("it runs elsewhere", lambda: self.runs_elsewhere("keeper") and self.show("keeper")["disks"])
        self.assertEqual([path.read_text() for path in self.directory.glob("*/vms/*/work/accounts")], ["once\n"] * 2)

        def text(line):
            return run("ctl", "--connect", self.other.address, *line.split())[1]

        listed = text(re.search(r"leftover files.*`(.*)`", text("vm show keeper"))[1])
        self.assertEqual(re.findall(r"keeper.*(leftover [a-z ]+)", listed), ["leftover work directory"])


if __name__ == "__main__":
    main()
