#!/usr/bin/env python3
"""Follows each procedure of the manual's recover.md on hosts with writing guests, and then checks their disks."""
import json
import os
import pathlib
import pty
import re
import shutil
import subprocess
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
from harness import BIN, TIMEOUT, Case, Cluster, Exited, environment, eventually, full, main  # noqa: E402
from join_test import JOIN_COMMAND, ROOT, Host  # noqa: E402

PAGES = ("recover.md", "replace-host.md")
MANUAL = " ".join(word for page in PAGES for word in (ROOT / "apps/manual/how-to" / page).read_text().split())
CORRUPT = 10


class QemuHost(Host):
    def setup_flags(self):
        return [*super().setup_flags()[:-1], "qemu", "--memory", "2G", "--disk", "10G"]

    def follow(self, line, **values):
        """Runs a command of the manual. `values` replace its placeholders."""
        assert line in MANUAL, f"the manual does not have `{line}`"
        words = [str(values.get(word.strip("./").replace(".", "_").replace("/", "_"), word)) for word in line.split()]
        words = words[words.index("blixard") + 1:] if "blixard" in words else words
        words += values.get("more", ())
        return self.setup(*words) if words[0] in ("init", "join") else self.root(*words)

    def join_as_itself(self, member):
        token = JOIN_COMMAND.search(member.follow("node invite --id N", N=self.number))[1]
        self.follow("sudo blixard join blx1...", blx1=token)
        return self.start()


@unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "qemu-system-x86_64 is not installed")
class Procedures(Case):
    def start(self, count):
        self.hosts = Cluster(self.directory, [])
        self.clusters.append(self.hosts)
        self.hosts.nodes += [QemuHost(self.directory, number + 1) for number in range(count)]
        first, *others = self.hosts
        first.setup("init")
        first.start()
        for host in others:
            host.join_and_start(first.invite())
        self.wait_until_ready(first, count)
        (self.directory / "disk.raw").write_bytes(counting_disk.image())
        first.ok("image", "add", "counter", str(self.directory / "disk.raw"))
        self.counts, self.disks = {}, {}
        return self.hosts.nodes

    def wait_until_ready(self, asked, count):
        def ready():
            status = asked.ctl("cluster", "status")[1].get("result", {"nodes": [], "level": 0})
            return count == sum(
                n["state"] == "ready" and n["role"] in ("leader", "follower") for n in status["nodes"])

        eventually(f"{count} nodes are ready", ready)

    def count_on(self, number, name):
        file = self.hosts.node(number).data / "disks" / self.disks[name] / "data"
        return counting_disk.stored_count(file.read_bytes()) if file.exists() else 0

    def create(self, asked, name, *flags):
        """Creates a VM and lets it write. Its count is then higher than a new disk would soon have."""
        asked.ok("vm", "create", name, "--image", "counter", "--memory", "32M", "--stop-timeout", "1", *flags)
        vm = asked.ok("wait", "vm", name, timeout=TIMEOUT)
        self.disks[name] = vm["disks"][0]["id"]
        eventually("the replicas are in sync", lambda: all(
            c["state"] == "sync" for c in asked.ok("disk", "show", name)["copies"]))
        eventually("the guest writes", lambda: self.count_on(vm["node"], name) > 20)

    def power_off(self, *hosts):
        for host in hosts:
            host.end()
        for name in self.disks:
            self.counts[name] = max(self.count_on(host.number, name) for host in self.hosts)

    def assert_continues(self, asked, *names):
        """The first number that the guest prints must follow the last one that it had written."""
        for name in names:
            asked.ctl("vm", "start", name)
            eventually(lambda n=name: f"{n} runs: {asked.ok('vm', 'show', n)['reason']}",
                       lambda n=name: asked.ok("vm", "show", n)["phase"] == "running", 2 * TIMEOUT)

            def printed(n=name):
                lines = "\n".join(asked.ctl("vm", "logs", n, "-n", "100000")[1].get("result", {}).get("lines", []))
                numbers = counting_disk.printed_numbers(lines.rpartition("[blixard] start of")[2].splitlines())
                return numbers and numbers[-1] > self.counts[n] + 1 and numbers

            self.assertGreaterEqual(eventually("a new run of the guest counts", printed)[0], self.counts[name])

    def test_a_node_with_damaged_files_joins_again_and_keeps_the_only_replica(self):
        a, _, c = self.start(3)
        self.create(a, "db", "--node", "3", "--replicas", "1")
        a.ok("snapshot", "create", "db@kept")
        for number, (name, content) in enumerate((("meta", bytes(16384)), ("node.json", b"{")), 1):
            self.power_off(c)
            (c.data / name).write_bytes(content)
            with self.assertRaises(Exited) as refused:
                c.start()
            self.assertEqual(refused.exception.code, CORRUPT)
            self.assertIn("`blixard join TOKEN", refused.exception.fatal["error"])
            c.join_as_itself(a)
            self.assertEqual((c.data / f"former-{number}" / name).read_bytes(), content)
            self.wait_until_ready(a, 3)
            self.assert_continues(a, "db")
        self.assertIn(3, a.ok("image", "show", "db@kept")["files"][0]["nodes"])

    def test_nothing_is_set_aside_without_a_majority_and_an_interrupted_move_is_completed(self):
        a, b, c = self.start(3)
        self.create(a, "db", "--node", "3", "--replicas", "1")
        self.power_off(b, c)
        with self.assertRaises(Exited) as refused:
            c.start("--rejoin")
        self.assertIn("needs a cluster with a majority", refused.exception.fatal["error"])
        self.assertEqual(list(c.data.glob("former*")), [])

        (c.data / "former.tmp").mkdir()
        (c.data / "wal").rename(c.data / "former.tmp/wal")
        with self.assertRaises(Exited) as refused:
            c.start()
        self.assertIn("was interrupted", refused.exception.fatal["error"])
        b.start()
        self.wait_until_ready(a, 2)
        c.start("--rejoin")
        self.assertLessEqual({"wal", "meta", "snap", "node.json"}, set(os.listdir(c.data / "former-1")))
        self.wait_until_ready(a, 3)
        self.assert_continues(a, "db")

    @full
    def test_the_ca_is_rotated_and_a_data_directory_is_copied(self):
        a, b, c = self.start(3)
        self.create(a, "db", "--node", "2", "--replicas", "1")
        self.power_off(b)
        b.data.rename(self.directory / "old")
        subprocess.run(["cp", "-a", self.directory / "old", b.data], check=True)
        b.start()
        self.assert_continues(a, "db")
        self.wait_until_ready(a, 3)
        c.end()
        self.wait_until_ready(a, 2)
        a.follow("sudo blixard cluster remove 3 --no-drain", more=["--yes"])
        a.follow("sudo blixard cluster rekey")
        written = self.count_on(2, "db")
        eventually("the guest still writes", lambda: self.count_on(2, "db") > written + 20)

    def test_a_lost_majority_is_recovered_from_one_survivor(self):
        a, b, c = self.start(3)
        self.create(a, "db", "--replicas", "3")
        cluster = a.ok("cluster", "status")["cluster_id"]
        self.power_off(a, b, c)
        self.assertIn(cluster, a.follow("sudo blixard recover --data-dir D --dry-run", D=a.data))
        a.follow("sudo blixard recover --data-dir D", D=a.data, more=["--cluster-id", cluster, "--others-are-off"])
        self.assertIn(cluster, (a.data / "former-1/node.json").read_text())
        self.wait_until_ready(a.start(), 1)
        b.join_as_itself(a)
        eventually("the VM waits for the third node",
                   lambda: re.search(r"waits for node \S*3,", a.ok("vm", "show", "db")["reason"]))
        a.follow("vm start NAME --accept-loss", NAME="db")
        self.counts["db"] = max(self.count_on(number, "db") for number in (1, 2))
        self.assert_continues(a, "db")

    def test_a_restore_finds_the_newest_replica_and_keeps_one_that_turns_up_later(self):
        a, b, c = self.start(3)
        self.create(a, "db", "--node", "1", "--replicas", "1")
        a.ok("vm", "set", "db", "--node", "any")
        a.follow("blixard ctl cluster backup today.blx", today_blx=self.directory / "today.blx")
        old = a.data / "disks" / self.disks["db"]
        a.ok("vm", "stop", "db", "--force")
        a.ok("wait", "vm", "db", "--for=stopped", timeout=TIMEOUT)
        shutil.copytree(old, self.directory / "old")
        pool = self.directory / "ssd"
        pool.mkdir()
        a.ok("pool", "add", "ssd", str(pool), "--node", "2")
        self.create(a, "new", "--pool", "ssd", "--replicas", "1")
        a.ok("vm", "start", "db")
        a.ok("wait", "vm", "db", timeout=TIMEOUT)
        a.ok("vm", "migrate", "db", "--to", "3", "--until-done", timeout=TIMEOUT)
        eventually("the guest writes there", lambda: not old.exists() and self.count_on(3, "db") > 80)
        self.power_off(a, b, c)
        shutil.copytree(self.directory / "old", old)  # as if node 1 had been down when its replica was dropped

        a.follow("blixard restore today.blx --data-dir /var/lib/blixard", today_blx=self.directory / "today.blx",
                 var_lib_blixard=a.data, more=["--others-are-off"])
        a.follow("sudo blixard init")
        self.wait_until_ready(a.start(), 1)
        b.join_as_itself(a)
        eventually("the VM waits",
                   lambda: re.search(r"up to a minute for node \S*3", a.ok("vm", "show", "db")["reason"]))
        eventually("the newer VM is found", lambda: "VM new" in a.follow("sudo blixard disk recover"))
        self.assertNotIn(self.disks["new"], json.dumps(a.ok("disk", "list")["disks"]), "scripts delete leftovers")
        a.follow("sudo blixard disk recover --all", more=["--yes"])
        self.assert_continues(a, "new")

        a.follow("vm start NAME --accept-loss", NAME="db")
        self.assertEqual(a.ok("wait", "vm", "db", timeout=TIMEOUT)["node"], 1)
        c.join_as_itself(a)
        (event,) = eventually("the newer file is reported",
                              lambda: a.ok("event", "list", "--kind", "disk.diverged")["events"])
        a.ok("vm", "set", "db", "--replicas", "3")
        (found,) = eventually("it is listed", lambda: [
            one for one in a.ok("disk", "recover")["found"] if one["id"] in event["text"]])
        self.disks["kept"] = found["id"]
        a.ok("disk", "recover", found["id"], "--as", "kept", "--yes")
        self.assertEqual(self.count_on(3, "kept"), self.counts["db"])

    def test_a_single_node_with_a_damaged_log_continues_from_its_daily_snapshot(self):
        (a,) = self.start(1)
        self.create(a, "db")
        self.power_off(a)
        (first,) = (a.data / "snap").iterdir()
        os.utime(first, (time.time() - 25 * 3600,) * 2)
        a.start()
        eventually("a new snapshot is written", lambda: len(list((a.data / "snap").glob("*.snap"))) > 1)
        self.assert_continues(a, "db")
        self.power_off(a)
        (a.data / "meta").unlink()
        a.follow("blixard restore today.blx --data-dir /var/lib/blixard", var_lib_blixard=a.data,
                 today_blx=max((a.data / "snap").glob("*.snap")), more=["--others-are-off"])
        a.follow("sudo blixard init")
        self.wait_until_ready(a.start(), 1)
        self.assert_continues(a, "db")

    def test_a_new_installation_recovers_the_vms_in_its_pool(self):
        (a,) = self.start(1)
        pool = self.directory / "ssd"
        pool.mkdir()
        a.ok("pool", "add", "ssd", str(pool))
        (self.directory / "user-data").write_text("#cloud-config\npassword: hunter2\n")
        a.ok("disk", "create", "data", "--size", "3M", "--pool", "ssd", "--tenant", "default")
        self.create(a, "db", "--pool", "ssd", "--label", "app=shop", "--user-data", str(self.directory / "user-data"))
        a.ok("disk", "attach", "data", "db")
        a.ok("vm", "restart", "db")
        for name in ("old", "busy"):
            self.create(a, name, "--pool", "ssd")
        before = a.ok("vm", "show", "db")
        eventually("the disks are described", lambda: len(list(pool.glob("*/disks/*/description"))) == 4)
        self.assertFalse(any(b"hunter2" in file.read_bytes() for file in pool.glob("*/disks/*/description")))
        self.power_off(a)
        next(pool.glob(f"*/disks/{self.disks['old']}/description")).unlink()  # as an earlier release has left it
        user = subprocess.Popen(["qemu-io", "-f", "raw", next(pool.glob(f"*/disks/{self.disks['busy']}/data"))],
                                stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        self.addCleanup(user.communicate)
        shutil.rmtree(a.data)

        a.follow("sudo blixard init")
        self.wait_until_ready(a.start(), 1)
        self.assertIn("has disks of a former node", a.follow("sudo blixard pool add ssd /mnt/ssd", mnt_ssd=pool))
        listed = a.ok("disk", "list")
        self.assertEqual((listed["disks"], [(one["what"], one["name"], one["in_use"]) for one in listed["found"]]),
                         ([], [("vm", "busy", True), ("vm", "db", False), ("disk", "old", False)]))
        screen, terminal = pty.openpty()
        os.write(screen, b"n\n")
        subprocess.run([BIN, "disk", "recover", "--all"], stdin=terminal, stderr=terminal,
                       env=environment(**a.client_env))
        self.assertIn(b"VM db: tenant default, network default; only one replica was found", os.read(screen, 4096))
        self.assertEqual(a.ok("vm", "list")["vms"], [])
        self.assertIn("is in use by a process", json.dumps(a.ctl("disk", "recover", "--all", "--yes")))
        a.ok("disk", "recover", self.disks["old"], "--yes")
        eventually("a disk that has been taken over is refused",
                   lambda: "belongs to VM 'db'" in json.dumps(a.ctl("disk", "recover", self.disks["db"], "--yes")))
        after = a.ok("vm", "show", "db")
        self.assertEqual(after["phase"], "stopped")
        for key in ("uuid", "labels", "memory_bytes"):
            self.assertEqual(after[key], before[key], key)
        for key, fields in (("nics", ("network", "mac", "address")), ("disks", ("id", "bytes"))):
            self.assertEqual(*([[item[field] for field in fields] for item in vm[key]] for vm in (after, before)))
        self.assert_continues(a, "db")
        eventually("the plain disk is adopted", lambda: self.count_on(1, "old") == self.counts["old"])


if __name__ == "__main__":
    main()
