#!/usr/bin/env python3
"""Tests where restored and imported data goes, how much room it needs, and which backup it comes from."""
import json
import os
import pty
import re
import shutil
import subprocess

from backed_up import BackedUp  # adds lib/ to sys.path
import disk
import released
from harness import BACKGROUND_TIMEOUT, BIN, TIMEOUT, Cluster, environment, eventually, full, main

MIB = 1 << 20
HALTS = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector
RESTORE = ("backup", "restore", "--vm", "web")


class Restores(BackedUp):
    """The guest of `web` only halts, so its disks must return byte for byte."""

    def start_nodes(self, *programs):
        self.nodes = Cluster(self.directory / f"cluster{len(self.clusters)}",
                             ("--backend", "qemu", "--network", "off", "--disk", "10G"), self.restic.env)
        self.nodes.directory.mkdir()
        self.clusters.append(self.nodes)
        for program in programs:
            self.nodes.program = program
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        return self.nodes

    def ok(self, *words):
        return self.nodes.ok(*map(str, words), timeout=BACKGROUND_TIMEOUT)

    def new_content(self, megabytes):
        return HALTS + self.random.randbytes(megabytes * MIB - len(HALTS))

    def create(self, megabytes, pool="default", data_pool=None):
        """Leaves `web` stopped and backed up. Its disk has `self.content`, and the disk `data` has `self.data`."""
        self.content, self.raw = self.new_content(megabytes), self.directory / "web.raw"
        self.raw.write_bytes(self.content)
        self.ok("image", "add", "base", self.raw)
        self.ok("vm", "create", "web", "--image", "base", "--memory", "32M", "--pool", pool, "--stopped")
        if data_pool:
            self.ok("disk", "create", "data", "--size", "1M", "--pool", data_pool)
            self.ok("disk", "attach", "data", "web")
        self.run_and_stop("web")
        self.ok("image", "delete", "base")
        self.data = data_pool and self.overwrite("data")
        self.ok(*self.policy("--cluster-state", "off"))
        self.back_up(self.nodes)

    def run_and_stop(self, name):
        self.ok("vm", "start", name)
        self.nodes.ok("wait", "vm", name, "--for=running", timeout=TIMEOUT)
        self.replicas(name)
        self.ok("vm", "stop", name, "--force", "--wait")

    def replicas(self, name):
        """Waits until the disk is in sync on every node, and returns its files."""
        def in_sync():
            shown = self.ok("disk", "show", name)
            return [copy["state"] for copy in shown["copies"]] == ["sync"] * len(self.nodes.nodes) and shown["id"]

        disk_id = eventually(lambda: f"the replicas are in sync: {self.ok('disk', 'show', name)}", in_sync)
        return [(node.data / "disks" / disk_id / "data").resolve() for node in self.nodes]

    def overwrite(self, name, megabytes=1):
        content = self.new_content(megabytes)
        for path in self.replicas(name):
            with path.open("r+b") as file:
                file.write(content)
        return content

    def assert_disk(self, name, content, pool="default"):
        self.assertEqual(self.ok("disk", "show", name)["pool"], pool)
        for path in self.replicas(name):
            self.assertIn(self.nodes.directory if pool == "default" else self.directory / pool, path.parents)
            self.assertTrue(path.read_bytes() == content, f"{name} differs in {path}")


class Room(Restores):
    DATA_MIB = 40
    SPARE_MIB = 12  # a node keeps 5 % of the file system free

    def start_with_room_for(self, disks, files=()):
        """A backup needs more room than a restore, so the pool shrinks afterwards."""
        self.pool = disk.mount_ext4(self, "ssd", 4 * self.DATA_MIB)
        self.start_nodes(BIN).ok("pool", "add", "ssd", str(self.pool))
        self.create(self.DATA_MIB, "ssd")
        for file in files:
            self.ok("backup", "create", "web", file)
        eventually("the backups have left no files", lambda: not list(self.pool.glob("*/images/*")))
        self.size = (disks * self.DATA_MIB + self.SPARE_MIB) * MIB
        disk.leave_room(self.pool, self.size - self.DATA_MIB * MIB)
        eventually("the node has measured the pool",
                   lambda: self.ok("pool", "list")["pools"][-1]["size_bytes"] < self.size + MIB)

    def wait_until_pool_has(self, disks):
        def has_nothing_else():
            used = self.size - shutil.disk_usage(self.pool).free
            return used < (disks * self.DATA_MIB + 1) * MIB and len(list(self.pool.glob("*/disks/*"))) <= disks

        eventually(lambda: f"the pool has {disks} disks: {list(self.pool.rglob('*'))}", has_nothing_else)
        self.assertEqual([*self.pool.glob("*/images/*-*"), *self.nodes[0].data.glob("images/*-*")], [])

    def check_return(self, *command):
        self.ok("vm", "delete", "web", "--force", "--now", "--wait")
        self.wait_until_pool_has(0)
        self.ok(*command)
        self.assertEqual(self.ok("image", "list")["images"], [])
        self.run_and_stop("web")
        self.assert_disk("web", self.content, "ssd")
        self.wait_until_pool_has(1)

    def test_a_restore_from_a_target_needs_room_once(self):
        self.start_with_room_for(1)
        self.check_return(*RESTORE)

    @full
    def test_a_restore_from_a_file_needs_room_once(self):
        files = (self.directory / "web.qcow2", self.directory / "web.tar")
        self.start_with_room_for(1, files)
        for file in files:
            self.check_return("backup", "restore", file)

    @full
    def test_an_import_needs_room_once(self):
        self.start_with_room_for(1)
        self.content = HALTS + bytes(byte & 0x7F for byte in self.content[len(HALTS):])  # so that it compresses
        self.raw.write_bytes(self.content)
        (self.directory / "base.raw").write_bytes(self.content[:len(self.content) // 2])
        formats = ("raw", "qcow2", "qcow2 -c", "vmdk", "vmdk -o subformat=streamOptimized", "vdi", "vhdx",
                   "vpc -o force_size")
        chain = "qemu-img create -q -f qcow2 -F raw -b web.raw $0; qemu-img rebase -F raw -b base.raw $0"
        for command in (chain, *(f"qemu-img convert -f raw -O {one} web.raw $0" for one in formats)):
            file = self.directory / ("top.qcow2" if command == chain else "foreign")
            subprocess.run(["sh", "-ec", command, file], cwd=self.directory, check=True)
            self.check_return("vm", "import", file, "web", "--pool", "ssd", "--memory", "32M")

    @full
    def test_a_replacement_needs_room_for_both_and_keeps_the_old_disk(self):
        self.start_with_room_for(2)
        newer = self.overwrite("web", self.DATA_MIB)
        self.ok(*RESTORE, "--replace")
        self.run_and_stop("web")
        self.assert_disk("web", self.content, "ssd")
        self.wait_until_pool_has(2)
        (snapshot,) = self.ok("snapshot", "list")["snapshots"]
        self.ok("vm", "create", "old", "--image", snapshot["name"], "--memory", "32M", "--wait")
        self.assert_disk("old", newer)
        self.assertEqual([len(list(self.pool.glob(f"*/{kind}/*"))) for kind in ("disks", "images")], [1, 1])

    @full
    def test_a_restore_without_room_changes_nothing(self):
        self.start_with_room_for(1)
        newer = self.overwrite("web", self.DATA_MIB)
        for flags in (("--replace",), ("--as", "copy"), ("--disk", "web", "--as", "copy")):
            self.assertRegex(self.refusal(self.nodes, *RESTORE, *flags), "room|space|no node can")
            self.assert_disk("web", newer, "ssd")
            self.wait_until_pool_has(1)
        self.assertEqual(self.ok("snapshot", "list")["snapshots"], [])


class Pools(Restores):
    def start_with_pools(self):
        self.start_nodes(BIN, BIN)
        for pool in ("ssd", "hdd"):
            self.ok("pool", "add", pool, disk.mount_ext4(self, pool, 100))
        self.create(2, "ssd", "hdd")

    def assert_restores(self, command, own_pool, data_pool):
        vm = self.ok(*command, "--stopped")
        self.assert_disk(vm["name"], self.content, own_pool)
        self.assert_disk(vm["disks"][1]["name"], self.data, data_pool)
        self.assertEqual(self.ok("vm", "show", vm["name"])["phase"], "stopped")

    def test_each_disk_returns_to_its_pool_and_gets_its_replicas_without_a_start(self):
        self.start_with_pools()
        self.assert_restores((*RESTORE, "--as", "copy"), "ssd", "hdd")
        self.assertEqual(self.ok(*RESTORE, "--disk", "data", "--as", "part")["vm"], "")
        self.assert_disk("part", self.data, "hdd")

    @full
    def test_a_pool_can_be_chosen_for_each_kind_of_restore(self):
        self.start_with_pools()
        file = self.directory / "web.tar"
        self.ok("backup", "create", "web", file)
        self.assert_restores(("backup", "restore", file, "filed"), "ssd", "hdd")
        self.assert_restores(("backup", "restore", file, "fast", "--pool", "ssd"), "ssd", "ssd")
        self.assert_restores((*RESTORE, "--as", "plain", "--pool", "default"), "default", "default")
        self.ok(*RESTORE, "--disk", "web", "--as", "part", "--pool", "hdd")
        self.assert_disk("part", self.content, "hdd")
        self.overwrite("data")
        self.assert_restores((*RESTORE, "--replace", "--pool", "hdd"), "hdd", "hdd")
        self.run_and_stop("web")
        for flags, why in ((("--as", "x", "--pool", "tape"), "tape"), (("--disk", "logs"), "no such disk"),
                           (("--disk", "data"), "data")):
            self.assertIn(why, self.refusal(self.nodes, *RESTORE, *flags))


@full
class TwoClusters(Restores):
    def answer_on_terminal(self, answer, *words):
        """Returns the exit code, and what was shown up to the question."""
        leader, follower = pty.openpty()
        with open(leader, "r+b", buffering=0) as terminal:
            client = subprocess.Popen([BIN, "ctl", "--connect", self.nodes[0].address, *words], stdin=follower,
                                      stdout=follower, stderr=follower, env=environment())
            self.addCleanup(client.kill)
            os.close(follower)
            shown = b""
            while not re.search(rb"newer backup.*Run `backup restore .*`\?", shown, re.S):
                shown += terminal.read(4096)
            terminal.write(answer + b"\n")
            return client.wait(TIMEOUT), shown.decode()

    def test_the_newer_backup_of_another_cluster_is_named_and_a_terminal_is_asked(self):
        first = self.start_nodes(BIN)
        self.create(1)
        self.start_nodes(BIN)
        self.ok(*RESTORE, "--from", self.target, "--secrets", self.restic.secrets, "--stopped")
        newer = self.overwrite("web")
        self.ok(*self.policy("--cluster-state", "off"))
        self.back_up(self.nodes)

        self.nodes = first
        current, replace = self.overwrite("web"), (*RESTORE, "--replace", "--stopped")
        code, shown = self.answer_on_terminal(b"n", *replace)
        self.assertNotEqual(code, 0)
        self.assert_disk("web", current)
        self.assertEqual(self.answer_on_terminal(b"y", *replace)[0], 0)
        self.assert_disk("web", self.content)

        flag = re.search(r"newer backup.*(--cluster \w+)", shown)[1]
        code, answer = self.nodes.ctl(*RESTORE, "--as", "scripted", "--stopped")
        self.assertEqual((code, flag in str(answer.get("warnings"))), (0, True), answer)
        self.assert_disk("scripted", self.content)
        self.ok(*replace, *flag.split())
        self.assert_disk("web", newer)


@full
@released.needs_release
class EarlierRelease(Restores):
    def check_commands(self, client, node):
        """Restores and imports in each way that the earlier release has."""
        file = self.directory / f"web{node.number}.qcow2"
        self.ok("backup", "create", "web", file)
        self.overwrite("web")
        for words in ((*RESTORE, "--as", f"copy{node.number}"), ("backup", "restore", file, f"filed{node.number}"),
                      ("vm", "import", self.raw, f"foreign{node.number}", "--memory", "32M"), (*RESTORE, "--replace"),
                      ("backup", "restore", "--all")):
            if "--all" in words:
                self.ok("vm", "delete", "web", "--force", "--now", "--wait")
            done = subprocess.run([client, "ctl", "--connect", node.address, "-o", "json", *words], env=environment(),
                                  capture_output=True, stdin=subprocess.DEVNULL, timeout=BACKGROUND_TIMEOUT)
            self.assertEqual(done.returncode, 0, done)
            name = json.loads(done.stdout)["result"].get("name", "web")
            self.run_and_stop(name)
            self.assert_disk(name, self.content)

    def test_its_client_restores_and_imports(self):
        self.start_nodes(BIN, BIN)
        self.create(1)
        self.check_commands(released.RELEASED, self.nodes[0])

    def test_a_cluster_with_one_of_its_nodes_restores_and_imports(self):
        self.start_nodes(released.RELEASED, BIN)
        self.create(1)
        for node in self.nodes:
            self.check_commands(BIN, node)
            self.back_up(self.nodes)


if __name__ == "__main__":
    main()
