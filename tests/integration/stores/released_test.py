#!/usr/bin/env python3
"""Tests that the snapshots and backups of release 343664e still list, restore and expire after an update."""
import os
import subprocess

os.environ.setdefault("BLIXARD_RELEASED", "343664e")
from backed_up import BackedUp, counting_disk, restic  # noqa: E402
from harness import BIN, TIMEOUT, Cluster, eventually, full, main  # noqa: E402
from released import RELEASED, needs_release  # noqa: E402


@full
@needs_release
class Released(BackedUp):
    def run_and_stop(self, cluster):
        def numbers():
            return counting_disk.printed_numbers(cluster.ctl("vm", "logs", "web")[1].get("result", {}).get("lines", []))

        cluster.ok("vm", "start", "web")
        cluster.ok("wait", "vm", "web", "--for=running", timeout=TIMEOUT)
        before = numbers()
        eventually("the guest counts", lambda: numbers() != before)
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped", timeout=TIMEOUT)

    def stored_count(self, cluster):
        file = self.directory / "now.qcow2"
        cluster.ok("backup", "create", "web", str(file))
        subprocess.run(["qemu-img", "convert", "-O", "raw", file, file.with_suffix(".raw")], check=True)
        return counting_disk.stored_count(file.with_suffix(".raw").read_bytes())

    def update(self, cluster):
        for node in cluster:
            node.terminate()
            node.program = BIN
        for node in cluster:
            node.start()
        cluster.wait_ready()

    def test_old_snapshots_and_backups_work_and_new_backups_displace_them(self):
        cluster = Cluster(self.directory, ["--backend", "qemu", "--disk", "10G", "--memory", "4G"], self.restic.env)
        self.clusters.append(cluster)
        cluster.program = RELEASED
        for _ in range(2):
            cluster.add()
        cluster.wait_ready().wait_voters()
        eventually("the cluster has its feature level", lambda: cluster.ok("cluster", "status")["level"] == 2)
        (self.directory / "disk.raw").write_bytes(counting_disk.image())
        cluster.ok("image", "add", "counter", str(self.directory / "disk.raw"))
        cluster.ok("vm", "create", "web", "--image", "counter", "--memory", "32M", "--node", "1")
        self.run_and_stop(cluster)
        cluster.ok(*self.policy("--cluster-state", "off", "--keep", "3", local=()))
        self.back_up(cluster)
        cluster.ok("snapshot", "create", "web@old")

        self.back_up(cluster)
        count = self.stored_count(cluster)
        self.update(cluster)
        old = cluster.ok("backup", "list", "web")["backups"]
        self.assertEqual([(b["good"], b["incremental"]) for b in old], [(True, False)] * 2)

        for restore in (("snapshot", "restore", "web@old"),
                        ("backup", "restore", "--vm", "web", "--replace", "--stopped")):
            self.run_and_stop(cluster)
            self.assertGreater(self.stored_count(cluster), count)
            cluster.ok(*restore)
            self.assertEqual(self.stored_count(cluster), count)
        self.run_and_stop(cluster)
        self.assertIn("earlier release", self.refusal(cluster, "backup", "attach", "web"))
        self.assertIn("earlier format", self.back_up(cluster)["why_full"])
        self.assertEqual([self.back_up(cluster)["why_full"] for _ in range(2)], ["", ""])
        new = cluster.ok("backup", "list", "web")["backups"]
        self.assertEqual([b["incremental"] for b in new], [True] * 3)
        self.assertEqual(counting_disk.stored_count(restic.disk_in(self.target / new[0]["store"]["path"])),
                         self.stored_count(cluster))


if __name__ == "__main__":
    main()
