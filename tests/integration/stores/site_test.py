#!/usr/bin/env python3
"""Tests `backup restore --all`: another cluster brings back the VMs of a lost site from their shared target."""
import shutil
import subprocess

from backed_up import BackedUp, counting_disk
from harness import BIN, TIMEOUT, Cluster, Node, environment, eventually, full, main, run

FLAGS = ("--backend", "qemu", "--network", "off", "--disk", "20G", "--memory", "2G")


@full
class Site(BackedUp):
    def site(self, name, nodes):
        cluster = Cluster(self.directory / name, FLAGS, self.restic.env)
        cluster.directory.mkdir(exist_ok=True)
        self.clusters.append(cluster)
        for _ in range(nodes):
            cluster.add()
        cluster.wait_ready().wait_voters()
        eventually("the cluster has its feature level", lambda: cluster.ok("cluster", "status")["level"] >= 3)
        return cluster

    def backed_up_site(self):
        self.source = ("--from", str(self.target), "--secrets", str(self.restic.secrets))
        site = self.site("first", 1)
        (self.directory / "disk").write_bytes(counting_disk.image())
        site.ok("image", "add", "counter", str(self.directory / "disk"))
        site.ok("network", "create", "backend", "--subnet", "10.20.0.0/24")
        site.ok("rule", "create", "to-db", "--to", "tier=db", "--port", "5432", "--network", "backend")
        db = ("db", "--label", "tier=db", "--network", "backend", "--ip", "10.20.0.9", "--priority", "900")
        for name, *flags in (("web", "--label", "tier=web"), ("spare", "--stopped"), ("till", "--tenant", "shop"), db,
                             ("batch", "--priority", "1", "--stopped")):
            site.ok("vm", "create", name, "--image", "counter", "--memory", "32M", *flags)
        site.ok("policy", "create", "nightly", "--all", "--tenant", "*", *self.policy()[5:])
        site.ok("policy", "run", "nightly")
        eventually("all are good", lambda: site.ok("policy", "show", "nightly")["counts"]["good"] == 5, 2 * TIMEOUT)
        self.wait_for_state_backup(site)
        return site

    def desired(self, cluster):
        return {vm["name"]: vm["desired"] for vm in cluster.ok("vm", "list")["vms"]}

    def restore(self, cluster, *flags):
        return [vm["name"] for vm in cluster.ok("backup", "restore", *flags).get("vms", [])]

    def test_another_cluster_restores_everything_and_starts_it_only_if_told_to(self):
        first = self.backed_up_site()
        other = self.site("other", 2)
        self.assertEqual(self.restore(other, "--tenant", "shop", *self.source), ["shop/till"])
        self.assertEqual(self.restore(other, "--label", "tier=web", *self.source), ["web"])
        self.assertEqual(self.desired(other), {"till": "stopped", "web": "stopped"})
        first.end()

        # The client is killed while the nodes are at work. The same command completes the rest.
        command = ("--all", "--others-are-off", *self.source)
        with subprocess.Popen([BIN, "ctl", "--connect", other[0].address, "backup", "restore", *command],
                              env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as client:
            next(line for line in client.stderr if "restored rule" in line)
            self.restic.hold("snapshots")
            self.restic.held()
            eventually("three run", lambda: len(other.ok("task", "list", "--kind", "restore")["tasks"]) == 3)
            client.kill()
        repeated = self.background.submit(self.restore, other, *command)
        self.restic.release()
        repeated.result()
        eventually("no restore is left", lambda: not other.ok("task", "list", "--kind", "restore")["tasks"])
        self.assertEqual(self.desired(other),
                         {"db": "running"} | dict.fromkeys(("till", "web", "spare", "batch"), "stopped"))
        (nic,) = other.ok("vm", "show", "db")["nics"]
        self.assertEqual((nic["network"], nic["address"]), ("backend", "10.20.0.9"))
        self.assertEqual([rule["name"] for rule in other.ok("rule", "list")["rules"]], ["to-db"])
        eventually("db counts", lambda: counting_disk.printed_numbers(
            other.ctl("vm", "logs", "db")[1].get("result", {}).get("lines", [])))
        self.assertEqual(self.restore(other, *command), [])

    def test_a_deleted_rule_does_not_come_back_for_the_vms_that_exist(self):
        site = self.backed_up_site()
        site.ok("rule", "delete", "to-db")
        site.ok("vm", "set", "spare", "--label", "tier=db")
        for name in ("db", "web"):
            site.ok("vm", "delete", name, "--now")
            site.ok("wait", "vm", name, "--for=deleted", timeout=TIMEOUT)
        _, answer = site[0].ctl("backup", "restore", "--all")
        self.assertEqual([vm["name"] for vm in answer["result"]["vms"]], ["db", "web"])
        (warning,) = answer["warnings"]
        self.assertRegex(warning, "^db: restored .* not started, because its rule to-db was not restored")
        self.assertEqual(site.ok("rule", "list")["rules"], [])
        self.assertEqual([self.desired(site)[name] for name in ("db", "web")], ["stopped", "running"])

    def test_a_restored_cluster_gets_back_the_disks_of_its_vms_in_order_of_priority(self):
        self.restore_site_as(9)

    def test_so_does_a_new_host_with_the_id_of_the_node_that_had_the_disks(self):
        self.restore_site_as(1)

    def restore_site_as(self, node):
        first = self.backed_up_site()
        first.end()
        shutil.rmtree(first.directory)
        (self.directory / "again").mkdir()
        code, out, err = run("restore", *self.source, "--data-dir", str(self.directory / f"again/node{node}"),
                             "--id", str(node), "--others-are-off")
        self.assertEqual(code, 0, out + err)
        again = Cluster(self.directory / "again", FLAGS, self.restic.env)
        self.clusters.append(again)
        again.nodes.append(Node(again.directory, node, FLAGS, self.restic.env).start())
        again.wait_ready()
        self.assertEqual(self.restore(again, "--all", *self.source), [])
        restored = self.restore(again, "--all", "--replace", "--accept-loss", "--others-are-off", *self.source)
        self.assertEqual((restored[0], sorted(restored)), ("db", ["db", "shop/till", "web"]))
        for name in restored:
            again.ok("wait", "vm", name, "--for=running", timeout=TIMEOUT)


if __name__ == "__main__":
    main()
