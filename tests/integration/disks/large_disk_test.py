#!/usr/bin/env python3
"""Tests replicated disks of real sizes under a real guest: growth, TRIM, and resynchronisation after a failover."""
import os
import pathlib
import re
import shutil
import struct
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import Case, eventually, fetch, full, main, run  # noqa: E402

SECONDS = 180  # the guest is emulated, and the machine may be busy
MIB, GIB, TIB = 1 << 20, 1 << 30, 1 << 40


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")
    guests.make(agent=True)


class LargeDisk(Case):
    def start(self, nodes, size):
        self.nodes = self.cluster(nodes, "--backend", "qemu", "--disk", "100T", "--memory", "4G", "--vm-metrics", "on")
        self.nodes.ok("vm", "create", "db", "--disk", size, "--memory", "256M", *guests.with_agent())
        eventually("the guest agent answers", lambda: self.nodes.ctl("vm", "exec", "db", "true")[0] == 0, SECONDS)
        self.wait_until_in_sync()

    def vm(self):
        return self.nodes.ok("vm", "show", "db")

    def shell(self, script):
        node = self.nodes.running()[0]
        code, out, err = run("ctl", "--connect", node.address, "vm", "exec", "--timeout", str(SECONDS), "db", "--",
                             "sh", "-ec", script, stdin="", env=node.client_env, timeout=2 * SECONDS)
        self.assertEqual(code, 0, err)
        return out.strip()

    def write(self, mebibytes, at):
        self.shell(f"dd if=/dev/urandom of=/dev/vda bs=1M count={mebibytes} seek={at // MIB} conv=fsync")

    def wait_until_in_sync(self):
        eventually(lambda: f"both replicas are in sync: {self.vm()}",
                   lambda: [c["state"] for c in self.vm()["disks"][0]["copies"]] == ["sync"] * 2, SECONDS)

    def files(self, name="data"):
        disk = self.vm()["disks"][0]
        return [self.nodes.node(c["node"]).data / "disks" / disk["id"] / name for c in disk["copies"]]

    def verify(self):
        self.assertTrue(self.nodes.ok("disk", "verify", "db", timeout=SECONDS)["verified"]["ok"])

    def wait_for_size(self, device, size):
        eventually(lambda: f"the guest sees {size} bytes: {self.vm()}",
                   lambda: self.shell(f"cat /sys/block/{device}/size") == str(size // 512), SECONDS)

    def test_a_disk_grows_while_the_guest_writes_and_trim_frees_both_replicas(self):
        self.start(2, "100000000")  # the size ends within a sector
        self.shell("dd if=/dev/vda of=/dev/null bs=512 skip=195312 count=1 iflag=direct 2>&1 | grep '^1+0 records in'")
        pid = self.vm()["pid"]
        self.shell("(while [ ! -e /tmp/end ]; do dd if=/dev/urandom of=/dev/vda bs=4k count=1 conv=fsync ||"
                   " touch /tmp/failed; usleep 20000; done; touch /tmp/ended) >/dev/null 2>&1 &")
        self.nodes.ok("disk", "set", "db", "--size", "1G")
        self.wait_for_size("vda", GIB)
        self.nodes.ok("vm", "set", "db", "--disk", "4T")
        self.wait_for_size("vda", 4 * TIB)
        self.shell("touch /tmp/end; until [ -e /tmp/ended ]; do usleep 20000; done; [ ! -e /tmp/failed ]")
        self.assertEqual((self.vm()["pid"], self.vm()["disks"][0]["guest_bytes"]), (pid, None))

        self.write(24, at=3 * TIB)
        self.wait_until_in_sync()
        self.verify()
        for file in self.files():
            self.assertGreaterEqual(file.stat().st_blocks * 512, 24 * MIB)

        local = self.nodes.node(self.vm()["node"]).data / "disks" / self.vm()["disks"][0]["id"] / "data"
        foreign = subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 512", local], capture_output=True, text=True)
        self.assertIn('Failed to get "write" lock', foreign.stderr)

        def counted():
            text = fetch(self.nodes.node(self.vm()["node"]).metrics, "/metrics/vms")[1]
            return [float(n) for n in re.findall(r"^blixard_vm_disk_written_bytes_total\S* (\S+)", text, re.M)]

        eventually(lambda: f"the writes are counted: {counted()}", lambda: sum(counted()) >= 24 * MIB, SECONDS)

        self.nodes.ok("vm", "migrate", "db", "--until-done", timeout=SECONDS)
        self.shell("blkdiscard /dev/vda")
        for file in self.files():
            self.assertLess(file.stat().st_blocks * 512, 24 * MIB // 100)

    def test_a_limited_resynchronisation_shows_its_time_left_and_why_it_compares_everything(self):
        self.start(2, "1T")
        self.write(8, at=0)
        eventually("the change maps are saved", lambda: all(file.exists() for file in self.files("changes")), SECONDS)
        self.nodes.ok("cluster", "set", "--resync-bandwidth", "1M/s")
        other = self.nodes.node(3 - self.vm()["node"])
        changes = next(file for file in self.files("changes") if other.data in file.parents)
        self.nodes.ok("vm", "stop", "db", "--force")
        self.nodes.ok("wait", "vm", "db", "--for", "stopped")
        changes.write_text("garbage")
        with open(changes.with_name("data"), "r+b") as file:
            file.write(b"x" * 64 * MIB)  # a minute of copying
        self.nodes.ok("vm", "start", "db")

        def task():
            return next((t for t in self.nodes.ok("task", "list")["tasks"] if (t["seconds_left"] or 0) > 20), None)

        self.assertRegex(eventually("the task has an estimate", task, SECONDS)["progress"], r"^\d+ %, \w+ left$")
        self.assertRegex(run("ctl", "--connect", other.address, "disk", "list")[1], r"resyncing, \d+ %, \w+ left")
        events = self.nodes.ok("event", "list", "--kind", "vm.map_discarded")["events"]
        self.assertEqual([event["text"].split(": ")[-1] for event in events], ["it is damaged"])
        self.nodes.ok("cluster", "set", "--resync-bandwidth", "none")
        self.wait_until_in_sync()
        self.verify()

    def test_disks_with_one_replica_bypass_the_page_cache_in_an_io_thread(self):
        self.nodes = self.cluster(1, "--backend", "qemu")
        self.nodes.ok("vm", "create", "db", "--disk", "64M", "--replicas", "1", "--memory", "256M",
                      *guests.with_agent())
        eventually("the guest agent answers", lambda: self.nodes.ctl("vm", "exec", "db", "true")[0] == 0, SECONDS)
        self.nodes.ok("disk", "create", "data", "--size", "64M", "--replicas", "1")
        self.nodes.ok("disk", "attach", "data", "db")
        eventually("the guest has both disks", lambda: self.shell("ls /sys/block | grep -c vd") == "2", SECONDS)
        self.shell("for d in /dev/vd?; do dd if=/dev/urandom of=$d bs=1M count=8 conv=fsync; done")
        if subprocess.check_output(["stat", "--file-system", "--format=%T", self.directory]) in (b"tmpfs\n", b"zfs\n"):
            self.skipTest("this file system has no direct I/O")
        qemu = pathlib.Path(f"/proc/{self.vm()['pid']}")
        flags = {fd.resolve(): int((qemu / "fdinfo" / fd.name).read_text().split()[3], 8)
                 for fd in (qemu / "fd").iterdir()}
        self.assertEqual([flags[file] & os.O_DIRECT for file in self.nodes.node(1).data.glob("disks/*/data")],
                         [os.O_DIRECT] * 2)
        major = int(re.search(r"\d+", subprocess.check_output(["qemu-system-x86_64", "--version"], text=True))[0])
        self.assertEqual("iothread=" in (qemu / "cmdline").read_text(), major >= 9)

    @full
    def test_an_attached_disk_grows_and_can_be_detached_afterwards(self):
        self.start(2, "64M")
        self.nodes.ok("disk", "create", "data", "--size", "8M")
        self.nodes.ok("disk", "attach", "data", "db")
        device = eventually("the guest has the disk", lambda: self.shell(
            "grep -lx data /sys/block/vd*/serial | cut -d/ -f4"), SECONDS)
        self.nodes.ok("disk", "set", "data", "--size", "1T")
        self.wait_for_size(device, TIB)
        self.shell(f"blkdiscard /dev/{device}")
        self.nodes.ok("disk", "detach", "data")
        eventually("the disk is detached", lambda: self.nodes.ok("disk", "show", "data")["vm"] == "", SECONDS)

    @full
    def test_after_a_failover_the_returning_replica_reads_only_what_has_changed(self):
        self.start(3, "4T")
        for piece in range(100):
            self.write(2, at=piece * 40 * GIB)

        def has_no_intents(file):
            words = struct.unpack(f"<{file.stat().st_size // 8}Q", file.read_bytes())
            return not any(word for i, word in enumerate(words[:-1]) if i % 64 != 63)

        eventually("the change maps are saved", lambda: all(map(has_no_intents, self.files("intents"))), SECONDS)
        self.shell("(while true; do for piece in 7 70; do dd if=/dev/urandom of=/dev/vda bs=1M count=2"
                   " seek=$((piece * 40960)) conv=fsync; done; touch /tmp/began; done) >/dev/null 2>&1 &"
                   " until [ -e /tmp/began ]; do usleep 20000; done")
        killed = self.nodes.node(self.vm()["node"])
        killed.end()
        eventually("the VM has failed over",
                   lambda: (vm := self.vm())["node"] != killed.number and vm["phase"] == "running", SECONDS)
        killed.start()
        self.wait_until_in_sync()
        total, at_startup = (int(pathlib.Path(f"/proc/{killed.pid}/{name}").read_text().split()[1])
                             for name in ("io", f"task/{killed.pid}/io"))  # the main thread reads only the log
        read = total - at_startup
        print(f"the returning node has read {read / (200 * MIB):.3f} of the data", file=sys.stderr)
        self.assertLess(read, 0.1 * 200 * MIB)
        self.verify()


if __name__ == "__main__":
    main()
