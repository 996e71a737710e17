#!/usr/bin/env python3
"""Tests that backups leave nothing out: unattached disks, renamed VMs, and VMs with one replica."""
import pathlib

from modelled_vm import ModelledVm, restic
from harness import TIMEOUT, eventually, full, main


class Coverage(ModelledVm):
    EXTENTS_MIB = (0, 20)
    DISK_MIB = 64

    def taken(self, cluster, name):
        return [b["taken_ms"] for b in cluster.ok("backup", "list", name)["backups"]]

    @full
    def test_a_vm_with_one_replica_can_opt_in_to_incremental_backups(self):
        self.start_on("ext4", 1, 4, flags=("--replicas", "1"))
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.assertTrue(self.nodes.ok("vm", "set", "web", "--track-changes")["next_start"]["track_changes"])
        self.back_up(self.nodes)
        self.assertIn("--track-changes", self.back_up(self.nodes)["why_full"])
        self.stop()
        self.boot()
        self.back_up(self.nodes)
        for interrupt in (lambda: None, lambda: (self.stop(), self.boot())):
            self.write((self.random.randrange(16) * 16, 2))
            interrupt()
            run = self.back_up(self.nodes)
            self.assertEqual((run["why_full"], run["read_bytes"]), ("", 65536))
            self.assert_backup(self.backups()[-1], self.model)

        self.nodes.ok("vm", "set", "web", "--no-track-changes")
        self.stop()
        self.boot()
        self.write((3, 1))
        self.assertNotEqual(self.back_up(self.nodes)["why_full"], "")
        self.assert_backup(self.backups()[-1], self.model)

    def test_an_unattached_disk_is_backed_up_and_restored_as_a_disk(self):
        self.start_on("ext4", 2, 4)
        self.write((7, 3))
        self.stop()
        self.nodes.ok(*self.policy("--cluster-state", "off", "--keep", "1"))
        self.nodes.ok("vm", "delete", "web", "--now", "--keep-disk")
        self.nodes.ok("wait", "vm", "web", "--for=deleted", timeout=TIMEOUT)
        self.nodes.ok("disk", "create", "blank", "--size", "1M")
        self.assertIn("no policy backs up disk 'web'", self.refusal(self.nodes))
        self.nodes.ok("policy", "set", "nightly", "--unattached-disks", "on")
        self.back_up(self.nodes)
        self.assertEqual(self.back_up(self.nodes)["read_bytes"], 0)
        (only,) = self.backups()
        self.assert_backup(only, self.model)
        self.assertEqual({(c["vm"], c["is_disk"], c["state"]) for c in self.nodes.ok("policy", "show", "nightly")[
            "covers"]}, {("web", True, "good"), ("blank", True, "never")})
        self.assertIn("is of a detached disk", self.refusal(self.nodes, "backup", "test", "web"))
        self.assertIn("there is a disk 'web'", self.refusal(self.nodes, "backup", "restore", "--vm", "web"))

        self.nodes.ok("disk", "delete", "web")
        self.nodes.ok("backup", "restore", "--all")
        self.assertEqual(self.nodes.ok("backup", "restore", "--vm", "web", "--as", "copy")["name"], "copy")
        self.nodes.ok("vm", "create", "user", "--memory", "192M", "--disk", "1M")
        self.nodes.ok("wait", "vm", "user", timeout=TIMEOUT)
        self.wait_for_replicas("user")  # the restored disks get these two replicas, but only one is made from the image
        self.nodes.ok("vm", "stop", "user", "--force")
        self.nodes.ok("wait", "vm", "user", "--for=stopped", timeout=TIMEOUT)
        for name in ("web", "copy"):
            self.nodes.ok("disk", "attach", name, "user")
        self.nodes.ok("vm", "start", "user")
        self.nodes.ok("wait", "vm", "user", timeout=TIMEOUT)
        for name in ("web", "copy"):
            self.wait_for_replicas(name)
            for file in self.replica_files(name):
                self.assert_content(file, self.model, f"the restored disk {name}")
        self.assertEqual([c["vm"] for c in self.nodes.ok("policy", "show", "nightly")["covers"]], ["blank"])

    @full
    def test_each_node_lists_backups_under_a_name_that_was_just_given(self):
        self.start_on("ext4", 3, 4)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        taken, name = [self.back_up(self.nodes)["taken_ms"]], "web"
        for number in range(6):
            self.nodes.ok("vm", "rename", name, name := f"web{number}")
            self.assertEqual(self.taken(self.nodes[number % 3], name), taken)

    def test_the_backups_of_a_renamed_vm_stay_its_own_and_expire(self):
        cluster = self.stopped()
        cluster.ok(*self.policy("--cluster-state", "off", "--keep", "2"))
        old = [self.back_up(cluster)["taken_ms"] for _ in range(2)]
        cluster.ok("vm", "rename", "web", "shop")
        cluster.ok("vm", "create", "web", "--image", "counter", "--memory", "32M", "--stopped")
        self.assertEqual((self.taken(cluster, "shop"), self.taken(cluster, "web")), (old, []))
        self.assertIn("there is no backup", self.refusal(cluster, "backup", "delete", "web", "--all", "--yes"))
        cluster.ok("backup", "restore", "--vm", "shop", "--as", "copy", "--stopped")

        (run,) = cluster.ok("backup", "run", "shop")["runs"]
        self.assertEqual((run["why_full"], run["deleted"]), ("", 1))
        self.assertEqual(self.taken(cluster, "shop"), [old[1], run["taken_ms"]])

        cluster.ok("vm", "delete", "shop")
        eventually("the VM is in the trash", lambda: cluster.ctl("vm", "show", "shop")[0] != 0)
        self.assertEqual(self.taken(cluster, "shop"), [old[1], run["taken_ms"]])

        # The target knows the new name without the cluster.
        other = self.start("--stopped")
        restored = other.ok("backup", "restore", "--vm", "shop", "--stopped", "--from", str(self.target),
                            "--secrets", str(self.restic.secrets))
        self.assertEqual((restored["name"], restored["in_services"]), ("shop", True))

    def test_a_copy_beside_its_original_stays_out_of_services(self):
        cluster = self.start("--stopped", "--label", "app=web")
        cluster.ok("service", "create", "front", "--select", "app=web", "--publish", "8080:80")
        cluster.ok(*self.policy("--cluster-state", "off"))
        self.back_up(cluster)
        file = str(self.directory / "web.qcow2")
        cluster.ok("backup", "create", "web", file)

        def backends():
            return sorted(b["vm"] for b in cluster.ok("service", "show", "front")["backends"])

        _, answer = cluster.ctl("backup", "restore", "--vm", "web", "--as", "old", "--stopped")
        self.assertIn("`vm set old --services on`", answer["warnings"][0])
        self.assertEqual(answer["result"]["labels"], {"app": "web"})
        cluster.ok("backup", "restore", file, "from-file", "--stopped")
        cluster.ok("backup", "restore", "--vm", "web", "--replace", "--stopped")
        self.assertEqual(backends(), ["web"])
        self.assertTrue(cluster.ok("vm", "create", "twin", "--like", "old", "--image", "counter", "--stopped")[
            "in_services"])
        cluster.ok("vm", "delete", "twin", "--now")
        cluster.ok("wait", "vm", "twin", "--for=deleted", timeout=TIMEOUT)
        cluster.ok("vm", "set", "old", "--services", "on")
        self.assertEqual(backends(), ["old", "web"])

        cluster.ok("vm", "delete", "web", "--now")
        cluster.ok("wait", "vm", "web", "--for=deleted", timeout=TIMEOUT)
        cluster.ok("backup", "restore", "--vm", "web", "--as", "successor", "--stopped")
        self.assertEqual(backends(), ["old", "successor"])

    def test_a_timeout_cancels_a_run_whether_it_has_begun_or_is_queued(self):
        cluster = self.stopped()
        cluster.ok("vm", "create", "db", "--image", "counter", "--memory", "32M", "--stopped")
        cluster.ok(*self.policy("--cluster-state", "off", "--vm", "db"))
        self.restic.hold("backup")
        begun = self.background.submit(self.refusal, cluster, "backup", "run", "web", "--timeout", "8")
        held = pathlib.Path(f"/proc/{self.restic.held()}")
        self.assertIn("did not finish within", self.refusal(cluster, "backup", "run", "db", "--timeout", "1"))
        self.assertIn("did not finish within", begun.result())
        eventually("restic has been killed", lambda: not held.exists())
        eventually("the run has ended", lambda: not cluster.ok("task", "list")["tasks"])
        self.restic.release()
        self.assertEqual({c["vm"]: (c["owed"], c["good_ms"]) for c in cluster.ok("policy", "show", "nightly")[
            "covers"]}, {"web": (False, 0), "db": (False, 0)})
        self.back_up(cluster)

    def test_restic_gets_the_proxy_variables_and_a_temporary_directory_in_the_pool(self):
        proxy = {"HTTPS_PROXY": "http://127.0.0.1:9", "no_proxy": "127.0.0.1"}
        self.restic.env.update(proxy, OTHER_SECRET="hidden")
        cluster = self.stopped()
        cluster.ok(*self.policy("--cluster-state", "off"))
        self.restic.hold("backup")
        run = self.background.submit(self.back_up, cluster)
        variables = pathlib.Path(f"/proc/{self.restic.held()}/environ").read_text().split("\0")
        self.restic.release()
        self.assertEqual(restic.disk_in(self.target / run.result()["path"])[510:512], b"\x55\xaa")
        for name, value in {**proxy, "TMPDIR": cluster[0].data}.items():
            self.assertIn(f"{name}={value}", variables)
        self.assertNotIn("OTHER_SECRET=hidden", variables)

    @full
    def test_a_drain_moves_a_snapshot_and_leaves_no_surplus_copy(self):
        self.start_on("ext4", 3, 4)
        self.nodes.ok("snapshot", "create", "web@good")
        drained = self.snapshot_files("web@good")[1]
        number = next(node.number for node in self.nodes.nodes if node.data in drained.parents)
        self.nodes.ok("node", "drain", str(number), timeout=2 * TIMEOUT)
        eventually("the drained node has deleted its copy", lambda: not drained.exists())
        eventually("the other nodes have the snapshot", lambda: sorted(
            self.nodes.ok("image", "show", "web@good")["files"][0]["nodes"]) == sorted({1, 2, 3} - {number}))
        for file in self.snapshot_files("web@good"):
            self.assert_content(file, self.model, "the snapshot")


if __name__ == "__main__":
    main()
