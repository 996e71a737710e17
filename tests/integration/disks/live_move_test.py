#!/usr/bin/env python3
"""Tests `disk move --live` below writing guests, and what `vm migrate` says before it restarts one."""
import hashlib
import os
import pathlib
import pty
import re
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import recording_disk  # noqa: E402
from api import Api  # noqa: E402
from disk import fill, mount  # noqa: E402
from harness import BIN, TIMEOUT, Case, environment, eventually, full, main, run  # noqa: E402

SECONDS = 300  # for a boot of Linux, and for a whole move
# Writes scattered blocks to each disk and to a copy of it in memory, which a reboot would lose.
WRITER = """dd if=/dev/urandom of=/blocks bs=1M count=1
for d in vda vdb; do for i in $(seq 40); do cat /blocks; done >/$d; dd if=/$d of=/dev/$d bs=1M oflag=direct; done
(n=0; while [ ! -e /stop ]; do for d in vda vdb; do
  block="if=/blocks bs=4k count=$((1 + RANDOM % 32)) skip=$((RANDOM % 200)) seek=$((RANDOM % 10000))"
  dd $block of=/dev/$d oflag=direct; dd $block of=/$d conv=notrunc; n=$((n + 1))
done; done; echo $n >/writes) >/dev/null 2>&1 &"""


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Moves(Case):
    def start(self, pool=None):
        self.ssd = pool or self.directory / "ssd"
        self.ssd.mkdir(exist_ok=True)
        self.nodes = self.cluster(3, "--backend", "qemu")
        self.nodes.ok("pool", "add", "ssd", str(self.ssd))

    def create(self, *flags):
        (self.directory / "disk.raw").write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(self.directory / "disk.raw"))
        vm = self.nodes.ok("vm", "create", "db", "--image", "records", "--memory", "32M", "--stop-timeout", "1", *flags)
        self.records = recording_disk.Records(self.nodes, {"db": vm["id"]})
        self.wait_for_writes()
        eventually("the replicas are in sync", lambda: {c["state"] for c in self.disk()["copies"]} == {"sync"})

    def vm(self):
        return self.nodes.ok("vm", "show", "db")

    def disk(self, name="db"):
        return self.nodes.ok("disk", "show", name)

    def files_of(self, disk):
        return [(self.nodes.node(c["node"]).data / "disks" / disk["id"] / "data").resolve() for c in disk["copies"]]

    def text(self, line):
        return "".join(run("ctl", "--connect", self.nodes.running()[0].address, *line.split())[1:])

    def boots(self):
        return len(self.nodes.ok("event", "list", "--vm", "db", "--kind", "vm.running")["events"])

    def written(self):
        """Unlike Records.done(), it includes a guest that has arrived by a live migration."""
        self.assertEqual(self.records.check(), [])
        consoles = "".join(self.records.console(node, "db") for node in self.nodes)
        return max(map(int, re.findall(r"done (\d{6})", consoles)), default=0)

    def wait_for_writes(self):
        goal = self.written() + 20
        eventually(lambda: f"the guest writes: {self.vm()}", lambda: self.written() >= goal)

    def assert_moved(self, replicas, is_in_ssd=True):
        def settled():
            copies = self.disk()["copies"]
            return len(copies) == replicas and all(c["state"] == "sync" and "move" not in c for c in copies)

        eventually(lambda: f"the move ends: {self.disk()}", settled, SECONDS)
        for file in self.files_of(self.disk()):
            self.assertEqual(self.ssd in file.parents, is_in_ssd, file)
            self.assertEqual(recording_disk.missing(file, self.written()), [])

    def begin_and_halt(self):
        """Returns the VM's node, and that of the new replica, whose process is suspended."""
        (spare,) = {1, 2, 3} - {c["node"] for c in self.disk()["copies"]}
        own = self.nodes.node(self.vm()["node"])
        self.nodes.make_leader(own)
        self.nodes.node(spare).suspend()
        own.ok("disk", "move", "db", "--pool", "ssd", "--live")
        eventually("the copy begins", lambda: len(own.ok("disk", "show", "db")["copies"]) == 3)
        return own, self.nodes.node(spare)

    def test_a_running_vm_leaves_a_pool_which_can_then_be_removed(self):
        self.start()
        self.create("--pool", "ssd")
        stack = self.directory / "stack.yaml"
        stack.write_text(self.text("export --vm db").replace("pool: ssd", "pool: default"))
        self.assertIn("`disk move db --pool default --live`", self.text(f"apply {stack}"))
        self.assertIn("--live needs neither", self.text("disk show db"))
        said = self.text("disk move db --pool default --live")
        self.assertIn("closes its connections through NAT", said)
        self.assertIn("moving live: ", said)
        self.assert_moved(2, is_in_ssd=False)
        self.wait_for_writes()
        self.assertEqual(self.boots(), 1)
        eventually("the old files are deleted", lambda: not list(self.ssd.glob("*/disks/*/data")))
        self.nodes.ok("pool", "remove", "ssd")

    def test_three_replicas_on_three_hosts_are_rebuilt_in_place(self):
        self.start()
        self.create("--replicas", "3")
        before = self.vm()["node"]
        self.assertRegex(self.text("disk move db --pool ssd --live"), "(?s)needs a spare node.*--in-place")
        moved = self.nodes.ok("disk", "move", "db", "--pool", "ssd", "--live", "--in-place", "--wait", timeout=SECONDS)
        self.assertEqual([(c["state"], "move" in c) for c in moved["copies"]], [("sync", False)] * 3)
        self.wait_for_writes()
        self.assert_moved(3)
        self.assertEqual(self.boots(), 1)
        self.assertNotEqual(self.vm()["node"], before)
        rebuilds = self.nodes.ok("event", "list", "--vm", "db", "--kind", "vm.disk_move_rebuilds")["events"]
        self.assertEqual(len(rebuilds), 3)

    @full
    def test_all_disks_of_a_busy_linux_guest_keep_their_content(self):
        def guest(script):
            return self.nodes.ok("vm", "exec", "db", "--", "sh", "-c", script, timeout=SECONDS)["stdout"]

        self.start()
        self.nodes.ok("vm", "create", "db", "--disk", "40M", "--memory", "384M", "--stopped", *guests.with_agent())
        self.nodes.ok("disk", "create", "data", "--size", "40M")
        self.nodes.ok("disk", "attach", "data", "db")
        self.nodes.ok("vm", "start", "db")
        eventually("the agent answers", lambda: self.nodes.ctl("vm", "exec", "db", "true")[0] == 0, SECONDS)
        guest(WRITER)
        for name in ("data", "db"):
            self.assertNotIn(self.ssd, self.files_of(self.disk("db"))[0].parents)
            moved = self.nodes.ok("disk", "move", name, "--pool", "ssd", "--live", "--wait", timeout=SECONDS)
            self.assertEqual([self.ssd in file.parents for file in self.files_of(moved)], [True, True])
        writes, *sums = guest("touch /stop; until [ -s /writes ]; do sleep 1; done; cat /writes; "
                              "md5sum /vda /vdb | cut -c1-32").split()
        self.assertGreater(int(writes), 2)
        for name, wanted in zip(("db", "data"), sums, strict=True):
            self.assertEqual([hashlib.md5(file.read_bytes()).hexdigest() for file in self.files_of(self.disk(name))],
                             [wanted, wanted])

    @full
    def test_the_local_copy_finishes_the_move_of_a_vm_that_stops(self):
        self.start()
        self.create()
        own, spare = self.begin_and_halt()
        own.ok("vm", "stop", "db")
        spare.resume()
        self.assert_moved(2)
        self.nodes.ok("vm", "start", "db")
        self.wait_for_writes()

    @full
    def test_the_old_replicas_stay_while_the_new_pool_is_full(self):
        self.start(pool=mount(self, "256m"))
        self.create()
        _, spare = self.begin_and_halt()
        ballast = fill(self.ssd)
        spare.resume()
        eventually(lambda: f"the cause is shown: {self.disk()}", lambda: "space" in self.disk()["live_move"]["status"])
        self.wait_for_writes()
        self.assertEqual([c["state"] for c in self.disk()["copies"] if "move" in c], ["sync", "sync"])
        ballast.unlink()
        self.assert_moved(2)
        self.assertEqual(self.boots(), 1)

    @full
    def test_the_move_continues_after_a_failover_which_vm_show_explains(self):
        self.start()
        self.create()
        own, spare = self.begin_and_halt()
        own.end()
        spare.resume()
        eventually(lambda: f"the failover is explained: {self.text('vm show db')}",
                   lambda: f"restarted here after node {own.number} went down; no write was lost"
                   in self.text("vm show db"))
        self.wait_for_writes()
        own.start()
        self.assert_moved(2)
        self.assertNotIn("restarted here", self.text("vm show db"))

    def test_a_migration_that_would_restart_the_guest_says_so_first(self):
        self.start()
        self.create("--replicas", "1")
        before = self.vm()
        closed, other = sorted({1, 2, 3} - {before["node"]})
        self.nodes.ok("node", "cordon", str(closed))
        self.assertRegex(self.text("disk move db --pool ssd --live"), "(?s)--track-changes.*vm restart db")
        self.assertRegex(self.text("vm migrate db --dry-run"), "(?s)would migrate db cold.*refused.*cordoned")
        preview = self.nodes.ctl("vm", "migrate", "db", "--dry-run")[1]["migration"]
        self.assertEqual([(t["node"], t["suitable"], t["restarts_guest"], t["live_with_track_changes"])
                          for t in preview["targets"]], [(closed, False, False, False), (other, True, True, True)])
        self.assertEqual(preview["plan"], preview["targets"][1])
        api = Api(self.nodes[0].url)
        self.addCleanup(api.close)
        answer = api.post("vm/migrate", name="db", dry_run=True).body
        self.assertEqual((answer["migration"], answer["result"]["move_to"]), (preview, other))
        refused = api.post("vm/migrate", name="db", to=closed, dry_run=True).body
        self.assertEqual((refused["op"], refused["migration"]), ("fail", {**preview, "plan": None}))

        screen, terminal = pty.openpty()
        os.write(screen, b"n\n")
        subprocess.run([BIN, "ctl", "--connect", self.nodes[0].address, "vm", "migrate", "db"], stdin=terminal,
                       stdout=terminal, stderr=terminal, env=environment(), timeout=TIMEOUT, check=False)
        self.assertRegex(os.read(screen, 4096), b"(?s)db is shut down.*vm set db --track-changes.*nothing was done")
        self.assertEqual((self.vm()["pid"], self.vm()["move_to"]), (before["pid"], 0))

        self.nodes.ok("vm", "set", "db", "--track-changes")
        self.nodes.ok("vm", "restart", "db")
        eventually("the advice has worked", lambda: "would migrate db live" in self.text("vm migrate db --dry-run"))
        self.wait_for_writes()
        self.nodes.ok("node", "drain", str(before["node"]), "--wait", timeout=SECONDS)
        self.assert_moved(1, is_in_ssd=False)
        self.assertEqual((self.vm()["node"], self.boots()), (other, 2))


if __name__ == "__main__":
    main()
