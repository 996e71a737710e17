#!/usr/bin/env python3
"""Tests restoring backups from their target: in a backup test, into another cluster, and after all hosts are lost."""
import contextlib
import json
import pathlib
import shutil
import subprocess

from backed_up import BackedUp, counting_disk, restic
from api import Api
from harness import BIN, Cluster, environment, eventually, full, is_alive, main, run

FLAGS = ("--backend", "qemu", "--network", "off", "--disk", "20G", "--memory", "1G")
HANGS = b"\xeb\xfe".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector that jumps to itself


class Restore(BackedUp):
    def setUp(self):
        super().setUp()
        self.secrets = self.restic.secrets
        self.source = ("--from", str(self.target), "--secrets", str(self.secrets))

    def host(self, name):
        """Starts a single-node cluster in the directory `name` and returns the node."""
        cluster = Cluster(self.directory / name, FLAGS, self.restic.env)
        cluster.directory.mkdir(exist_ok=True)
        self.clusters.append(cluster)
        node = cluster.add()
        cluster.wait_ready()
        return node

    def create(self, node, name, disk, *flags):
        (self.directory / name).write_bytes(disk.ljust(counting_disk.BYTES, b"\0"))
        node.ok("image", "add", name, str(self.directory / name))
        node.ok("vm", "create", name, "--image", name, "--memory", "32M", "--label", "env=prod", *flags)

    def printed(self, node, vm):
        code, answer = node.ctl("vm", "logs", vm, "-n", "100000")
        return counting_disk.printed_numbers(answer["result"]["lines"]) if code == 0 else []

    def wait_for_count(self, node, vm):
        return eventually(f"{vm} counts", lambda: self.printed(node, vm))

    def events(self, node, kind):
        return [e["text"] for e in node.ok("event", "list", "--kind", kind)["events"]]

    def assert_only(self, node, *vms):
        """Asserts that only `vms` exist, and that no restore or backup test has left anything behind."""
        def leftovers():
            return ([vm["name"] for vm in node.ok("vm", "list")["vms"]], node.ok("task", "list")["tasks"],
                    [i["name"] for i in node.ok("image", "list")["images"] if i["name"].startswith("backup-")],
                    [d["name"] for d in node.ok("disk", "list")["disks"] if "backup-test" in d["name"]],
                    list(node.data.glob("images/job-*")))
        eventually(lambda: f"only {vms}: {leftovers()}", lambda: leftovers() == (list(vms), [], [], [], []))
        self.assertEqual(node.ok("trash", "list")["vms"], [])

    def test_everything_is_restored_from_only_the_target_and_its_passphrase(self):
        first = self.host("first")
        self.create(first, "web", counting_disk.image(), "--stopped")
        first.ok("disk", "create", "data", "--size", "1M")
        first.ok("disk", "attach", "data", "web")
        first.ok("vm", "start", "web")
        first.ok("kv", "put", "motd", "hello")
        original, before = first.ok("vm", "show", "web"), max(self.wait_for_count(first, "web"))
        first.ok(*self.policy())
        first.ok("policy", "set", "nightly", "--test", "on", "--expect", "done 0", "--cluster-state", "on")
        first.ok("policy", "run", "nightly")
        passed = eventually("the scheduled backup test passes", lambda: self.events(first, "vm.backup_test_passed"),
                            180)
        self.assertIn("'done 0' appeared on the console", passed[0])
        self.wait_for_state_backup(first)
        self.assertEqual(len(list(self.target.glob("clusters/*/snapshots"))), 2)
        self.assert_only(first, "web")
        first.end()
        shutil.rmtree(first.data)
        (store,) = self.target.glob("default/web.*")
        kept = counting_disk.stored_count(restic.disk_in(store))
        self.assertGreaterEqual(kept, before)

        def assert_restored(node):
            self.assertEqual(self.wait_for_count(node, "web")[0], kept + 1)
            now = node.ok("vm", "show", "web")
            for same in "uuid", "labels", "memory_bytes":
                self.assertEqual(now[same], original[same], same)
            self.assertEqual(now["nics"][0]["address"], original["nics"][0]["address"])
            self.assertEqual([d["name"] for d in now["disks"]], [d["name"] for d in original["disks"]])

        # Restore through the API into a cluster that has never seen the VM.
        other = self.host("other")
        self.assertIn("has no target", self.refusal(other, "backup", "restore", "--vm", "web"))
        wrong = self.directory / "wrong"
        wrong.write_text("RESTIC_PASSWORD=another\n")
        self.assertIn("wrong passphrase for",
                      self.refusal(other, "backup", "restore", "--vm", "web", *self.source[:3], str(wrong)))
        api = Api(other.url)
        self.addCleanup(api.close)
        restored = api.ok("backup/restore", vm="web", secrets=self.secrets.read_text(), others_are_off=True,
                          **{"from": str(self.target)})
        self.assertEqual(restored["name"], "web")
        assert_restored(other)
        self.assertNotIn(restic.PASSPHRASE, other.log())
        other.end()

        # Restore the cluster itself, following apps/manual/how-to/restore.md.
        data = str(self.directory / "again" / "node1")
        code, _, err = run("restore", *self.source[:3], str(wrong), "--data-dir", data)
        self.assertEqual((code, "wrong passphrase for" in err), (1, True), err)
        (self.directory / "again").mkdir(exist_ok=True)
        code, out, err = run("restore", *self.source, "--data-dir", data, "--others-are-off")
        self.assertEqual((code, "1 keys and " in out), (0, True), out + err)
        again = self.host("again")
        self.assertEqual(again.ok("kv", "get", "motd")["value"], "hello")
        again.ok("policy", "set", "nightly", "--secrets", str(self.secrets))
        self.assertIn("VM 'web' exists", self.refusal(again, "backup", "restore", "--vm", "web"))
        again.ok("vm", "delete", "web", "--now")
        again.ok("wait", "vm", "web", "--for", "deleted")
        again.ok("disk", "delete", "data")
        again.ok("backup", "restore", "--vm", "web", "--others-are-off")  # the restored cluster has a new ID
        assert_restored(again)

    @full
    def test_an_unusable_backup_fails_its_test_and_tests_leave_nothing_behind(self):
        node = self.host("only")
        self.create(node, "web", HANGS)
        node.ok("wait", "vm", "web")
        node.ok("vm", "stop", "web", "--force")
        node.ok("wait", "vm", "web", "--for", "stopped")
        node.ok(*self.policy())
        node.ok("backup", "run", "web")
        self.assertIn("failed its test: no guest agent responded and 'login:' did not appear on the console within 1 s",
                      self.refusal(node, "backup", "test", "web", "--within", "1"))
        self.assert_only(node, "web")

        # The test VM has an unconnected NIC, and is deleted if the node dies during the test.
        client = subprocess.Popen([BIN, "ctl", "--connect", node.address, "backup", "test", "web"], env=environment(),
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(client.wait)
        self.addCleanup(client.kill)
        test = eventually("the test VM is running",
                          lambda: next((vm for vm in node.ok("vm", "list")["vms"] if vm["pid"]), None))
        self.assertEqual((test["nics"], test["labels"]), ([], {}))
        words = pathlib.Path(f"/proc/{test['pid']}/cmdline").read_text().split("\0")
        self.assertIn("virtio-net-pci,addr=3,mac=" + node.ok("vm", "show", "web")["nics"][0]["mac"], words)
        self.assertNotIn("-netdev", words)
        node.kill()
        node.start()
        self.clusters[0].wait_ready()
        self.assert_only(node, "web")
        self.assertFalse(is_alive(test["pid"]))

        # A lack of capacity does not count as a failed backup test.
        node.ok("quota", "set", "default", "--vms", "1")
        self.assertIn("could not be tested", self.refusal(node, "backup", "test", "web"))
        node.ok("quota", "delete", "default")
        self.assertEqual(len(self.events(node, "vm.backup_test_failed")), 1)

        # Reject a backed-up disk whose backing file is a file on the host.
        (store,) = self.target.glob("default/web.*")
        shutil.copytree(store, self.directory / "whole")
        stage = self.directory / "stage"
        restic.run_restic(store, "restore", "latest", "--target", str(stage))
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", self.directory / "web",
                        stage / "disk.qcow2"], check=True)
        manifest = json.loads((stage / "manifest.json").read_text())
        (stage / "disk.qcow2.json").write_text(json.dumps({**manifest, "backup": 1}))
        packs = list(store.glob("data/*/*"))
        with contextlib.chdir(stage):
            restic.run_restic(store, "backup", "--tag", "good,taken=1000,bytes=1000000", ".")
        restore = ("backup", "restore", "--vm", "web", "--as", "web2")
        self.assertIn("the backup is damaged", self.refusal(node, *restore, "--taken", "1970"))

        # A store with damaged data fails the test.
        for pack in packs:
            pack.chmod(0o600)
            pack.write_bytes(bytes(b ^ 1 for b in pack.read_bytes()))
        self.assertRegex(self.refusal(node, "backup", "test", "web"), "failed its test: .* damaged")
        self.assert_only(node, "web")

        # Backups of an earlier VM with the same name do not count for the new VM.
        node.ok("vm", "delete", "web", "--now")
        node.ok("wait", "vm", "web", "--for", "deleted")
        node.ok("vm", "create", "web", "--image", "web", "--memory", "32M", "--stopped")
        shutil.rmtree(store)
        shutil.copytree(self.directory / "whole", store)
        self.assertIn("has no good backup of its own", self.refusal(node, "backup", "test", "web", "--within", "1"))
        self.assertIsNone(node.ok("vm", "show", "web")["policies"][0]["test"])


if __name__ == "__main__":
    main()
