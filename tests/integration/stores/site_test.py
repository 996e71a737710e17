#!/usr/bin/env python3
"""Tests `backup restore --all`, and that a generated site is the same after it has lost a VM, a drive or all hosts."""
import pathlib
import re
import shlex
import shutil
import subprocess
import time

from backed_up import BackedUp, counting_disk
import lan
from disk import leave_room
from generated_site import SECONDS, GeneratedSite, Host
from harness import BIN, TIMEOUT, Cluster, Node, environment, eventually, full, main, run

FLAGS = ("--backend", "qemu", "--network", "off", "--disk", "20G", "--memory", "2G")
PAGE = pathlib.Path(__file__).resolve().parents[3] / "apps/manual/how-to/restore.md"


def setUpModule():
    lan.require()
    lan.enter()


@full
class Site(BackedUp):
    def site(self, name, nodes):
        cluster = Cluster(self.directory / name, FLAGS, self.restic.env)
        cluster.directory.mkdir(exist_ok=True)
        self.clusters.append(cluster)
        for _ in range(nodes):
            cluster.add()
        cluster.wait_ready().wait_voters()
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
        self.restic.hold("download")
        with subprocess.Popen([BIN, "ctl", "--connect", other[0].address, "backup", "restore", *command],
                              env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as client:
            next(line for line in client.stderr if "restored rule" in line)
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
        again.nodes.append(Node(again.directory, node, FLAGS, self.restic.env).start_restored())
        again.wait_ready()
        self.assertEqual(self.restore(again, "--all", *self.source), [])
        restored = self.restore(again, "--all", "--replace", "--accept-loss", "--others-are-off", *self.source)
        self.assertEqual((restored[0], sorted(restored)), ("db", ["batch", "db", "shop/till", "spare", "web"]))
        self.assertEqual([self.desired(again)[name] for name in ("batch", "spare")], ["stopped"] * 2)
        again.ok("vm", "start", "spare")  # it has never run, and its image is lost
        for name in ("db", "shop/till", "web", "spare"):
            again.ok("wait", "vm", name, "--for=running", timeout=TIMEOUT)


def left_to_do(output):
    return re.findall(r"(?m)^  (\S.*)", output.partition("Left to do")[2].partition("\n\n")[0])


@full
class Losses(GeneratedSite):
    def manual(self, heading, start, values=()):
        """Returns the first command under a heading of the manual that starts so. `values` replace its examples."""
        section = PAGE.read_text().partition(f"## {heading}\n")[2].partition("\n##")[0].replace("\\\n", "")
        line = re.search(rf"(?m)^(?:sudo )?blixard ({start}.*)", section)[1]
        values = {"s3://s3.example.com/backups": self.target, "secrets": self.restic.secrets, **dict(values)}
        return [str(values.get(word, word)) for word in shlex.split(line, comments=True)]

    def step(self, start, values=()):
        return self.manual("When all hosts are gone", start, values)

    def replace_all_hosts(self, *flags):
        """Destroys the site, and takes steps 1 and 2. Returns the command of step 3."""
        name = self.ok("node", "show", "1")["name"]
        self.shrink_pools()
        self.hosts.end()
        for host in self.hosts:
            shutil.rmtree(host.data)
        for drive in self.drives.values():
            self.erase(drive)
        first = Host(self, 101)
        code, out, err = run(*self.step("restore", {"/var/lib/blixard": first.data}), *flags, timeout=SECONDS)
        self.assertEqual(code, 0, out + err)
        command = [*self.step("backup restore"), *flags]
        self.assertCountEqual(shlex.split(re.search(r"blixard (backup .*)", out.replace("\\\n", ""))[1]), command)
        self.assertNotIn("vm delete", out)
        self.start_hosts(first, self.step("init"))
        self.add_pools(lambda pool, drive: self.step("pool add", {"ssd": pool, "/mnt/ssd": drive}))
        rows = [line.split() for line in first.root("node", "list").splitlines()[1:]]
        self.assertEqual([int(row[0]) for row in rows], [host.number for host in self.hosts])
        self.assertEqual(rows[0][1], name)
        return command

    def assert_changes_nothing(self, *command):
        def everything():
            return (self.export(), {name: (vm["desired"], vm["generation"]) for name, vm in self.listed_vms().items()},
                    {name: disk["id"] for name, disk in self.listed_disks().items()}, self.files_in_pools())

        before = everything()
        output = self.output_of(*command)
        self.assertEqual(everything(), before)
        return output

    def old_repositories(self):
        return {path: path.stat().st_mtime_ns for path in self.target.glob("*/*/**/*")
                if path.is_file() and not {"catalog", "locks"} & set(path.parts)}

    def finish(self, output):
        """Does what is left to do. Each item must be a problem until then, and nothing else may be one."""
        policies = [("policy.broken", name) for name in ("nightly", "state")]  # they share their target's secrets
        fixes = {("restore.unfinished", "ops"): self.notify_create,
                 ("image.lost", "cd"): ("image", "add", "cd", str(self.directory / "cd")),
                 ("image.lost", ""): ("snapshot", "delete", self.snapshot)}
        self.assertCountEqual(left_to_do(output), [p["text"] for p in self.wait_for_problems(*fixes, *policies)])
        self.assertIn("no node", self.refusal(self.hosts, "vm", "create", "new", "--image", self.snapshot))
        for drive in self.drives.values():
            leave_room(drive)  # for the temporary files of the new backups
        self.ok(*self.step("policy set"))
        while self.wait_for_problems(*fixes):
            self.ok(*fixes.popitem()[1])

    def test_twenty_vms_return_by_the_manual_after_all_hosts_are_lost(self):
        self.generate(20, writers=5)
        repositories = self.old_repositories()
        command = self.replace_all_hosts()
        plan = self.assert_changes_nothing(*command, "--dry-run")
        self.assertEqual([vm.name for vm in self.vms if vm.short_name not in plan], [], plan)
        output = self.output_of(*command)
        self.assertCountEqual(left_to_do(plan), left_to_do(output))
        self.expect_differences(self.vms, plan, output, has_lost_images=True)
        self.assert_as_at_backup(self.vms)
        self.assertIn("there is nothing to restore", self.assert_changes_nothing(*command))
        self.finish(output)

        self.assertRegex(output, "first backups are full, and go into new repositories")
        (backup,) = self.ok("backup", "run", self.vms[-1].name)["runs"]
        self.assertNotIn(self.target / backup["path"] / "config", repositories)
        now = self.old_repositories()
        self.assertEqual({path: now.get(path) for path in repositories}, repositories)

    def test_a_site_returns_as_it_was_before_a_break_in(self):
        self.generate(6)
        second = int(time.time()) + 1
        eventually("the next second has begun", lambda: time.time() > second)
        deleted, *others = self.random.sample(self.vms, 3)
        self.delete(deleted)
        for vm in others:
            self.ok("vm", "stop", vm.name, "--force", "--wait")
            self.ok("vm", "set", vm.name, "--label", "ransom=due")
            self.overwrite(vm.name, b"encrypted")
            self.ok("backup", "run", vm.name, "--full")
        self.ok("vm", "create", "miner", "--image", self.snapshot, "--memory", "32M", "--wait")
        self.ok("rule", "delete", "to-db")
        self.ok("backup", "run", "miner")
        self.save_state()

        output = self.output_of(*self.replace_all_hosts("--before", time.strftime("%F %TZ", time.gmtime(second))))
        self.expect_differences(self.vms, output, has_lost_images=True)
        self.assert_as_at_backup(self.vms)
        self.finish(output)

    def test_deleted_vms_return_as_they_were(self):
        self.generate(6, writers=1)
        chosen = self.random.sample(self.vms, 3)
        for vm in chosen:
            self.back_up_vm(vm)  # its last change may be only in the saved state
        self.shrink_pools()
        for vm in chosen:
            self.delete(vm)
            command = self.manual("Restore a VM", "backup restore", {"web": vm.name})
            output = self.output_of(*command, *["--stopped"] * ("stopped" in vm.traits))
            self.expect_differences([vm], output)
            self.assert_as_at_backup([vm])
        self.wait_for_problems()

    def test_the_disks_of_a_lost_drive_return_by_the_advice_of_the_problems(self):
        self.generate(6)
        self.shrink_pools()
        alone = self.listed_disks()[self.vm_with("one replica").name]
        node, pool = alone["copies"][0]["node"], alone["pool"]
        lost = {disk["vm"] or disk["name"] for disk in self.listed_disks().values()
                if (disk["pool"], [copy["node"] for copy in disk["copies"]]) == (pool, [node])}
        host, drive = self.host(node), self.drives[node - 1, pool]
        host.end()  # an idle guest would keep its deleted files
        self.erase(drive)
        host.start()
        self.hosts.wait_ready()
        eventually("the pool is missed", lambda: self.problems("pool.unavailable"), SECONDS)
        self.ok("pool", "add", pool, str(drive), "--node", str(node), "--replace")
        eventually(lambda: f"{lost} are lost: {self.problems()}",
                   lambda: {p["name"] for p in self.problems("disk.lost")} == lost, SECONDS)
        for problem in self.problems("disk.lost"):
            is_stopped = any(vm.short_name == problem["name"] and "stopped" in vm.traits for vm in self.vms)
            for step in problem["advice"][0]["steps"]:
                self.output_of(*step["command"], *["--stopped"] * (is_stopped and "restore" in step["command"]))
        self.assert_as_at_backup([])
        self.wait_for_problems()


if __name__ == "__main__":
    main()
