#!/usr/bin/env python3
"""Drives the rarer and slower tasks of the web UI, and opens it on a witness."""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import caching_guest  # noqa: E402
import counting_disk  # noqa: E402
import recording_disk  # noqa: E402
from browser import ENTER  # noqa: E402
from disk import fill, mount  # noqa: E402
from furnished_cluster import FurnishedCluster  # noqa: E402
from harness import Cluster, eventually, free_port, main, without_init  # noqa: E402
from page_case import PageCase  # noqa: E402
from rebooting_host import RebootingHost  # noqa: E402
from receiver import Receiver, mail_server  # noqa: E402

SMALL = "--backend qemu --memory 32M --stop-timeout 1"
ALL_SCREENS = ("", "vms", "vm/default/db", "nodes", "node/host-1", "activity", "storage", "storage?tab=pools",
               "backups", "networks", "access", "notifications")


class Operations(PageCase):
    cluster_class = FurnishedCluster

    def newest_backup(self):
        """Opens the backups of shop/cart, and returns the name of the first row."""
        self.open("backups/shop/cart")
        return eventually("a backup is listed", lambda: self.b.run(
            "return document.querySelector('.actions summary')?.ariaLabel")).removeprefix("Actions for ")

    def test_a_pool_is_added_takes_a_disk_and_is_removed(self):
        b = self.b
        (self.directory / "ssd").mkdir()
        self.open("storage?tab=pools")
        b.click("Add a pool")
        b.fill("Pool", "ssd")
        b.fill("Directory", str(self.directory / "ssd"))
        self.submit("Add")
        b.sees("(ssd.*){3}", "[aria-label=Pools] [data-title=Pool]")
        for pool in ("ssd", "default"):
            self.open("storage")
            self.act("shop/cart", "Move to another pool")
            b.choose("Pool", pool)
            self.submit("Move")
            b.sees(f"shop/cart system disk [^/]* {pool} ", "[aria-label='Disks of VMs']")
            eventually("the move has ended", lambda: not self.blixard("task list")["tasks"])
        self.open("storage?tab=pools")
        for node in (1, 2, 3):
            self.act(f"ssd on host-{node}", "Remove")
            self.submit("Remove")
        b.sees("^(?!.*ssd)", "[aria-label=Pools]")

    def test_a_vm_on_a_full_pool_shows_its_true_state_and_the_ways_out(self):
        b, small = self.b, mount(self, "256m")
        (self.directory / "records.raw").write_bytes(recording_disk.image())
        for line in (f"pool add small {small}", f"image add records {self.directory}/records.raw",
                     f"vm create log {SMALL} --image records --pool small --screen off --wait"):
            self.blixard(line)
        self.addCleanup(self.blixard, "pool remove small")
        self.addCleanup(self.blixard, "vm delete log --now --wait")
        for repetition in range(3):  # the cluster's events skip the third
            ballast = fill(small)
            eventually("the guest is paused", lambda: self.demo.vm("log")["phase"] == "paused")
            if repetition < 2:
                ballast.unlink()
                eventually("the guest runs", lambda: self.demo.vm("log")["phase"] == "running")
        self.open("")
        b.sees("pool small on host-. is full, and guests are paused.* Show disks", ".issues")
        b.sees("small: over 90 %", "[data-title='Disk used']")
        self.inspect("full pool")
        self.blixard("disk move log --pool default")
        b.screen(1280, 1600)
        self.open("vm/default/log")
        eventually(lambda: f"the history is current: {b.text('.events')}",
                   lambda: all(re.sub("node (host-)?", "host-", event["text"]) in b.text(".events")
                               for event in self.demo.vm("log")["events"][-4:]))
        self.assertLess(b.text(".events").index("paused: "), b.text(".events").index("resumed"))
        b.sees("Moves to pool default at the next restart")
        self.assertEqual(b.count(".replicas .busy"), 0)
        self.inspect("pending move")
        b.click("Restart now")
        self.submit("Restart")
        b.sees(r"^host-\d host-\d$", ".replicas")
        ballast.unlink()
        eventually("the pool has room", lambda: self.demo.nodes.ctl("disk", "move", "log", "--pool", "small")[0] == 0)
        b.click("Move live")
        b.sees("connections through NAT", "dialog")
        self.inspect("live move form")
        self.submit("Move")
        b.sees("Moving live to pool small: ")
        self.inspect("live move")
        b.sees("its disk has moved to pool", ".events")
        self.assertEqual(self.demo.vm("log")["phase"], "running")

    def test_a_backup_is_tested_attached_and_replaces_the_disks_of_its_vm(self):
        b = self.b
        self.keep_toasts()
        self.blixard("quota set shop --vms 3")  # the test boots a VM
        self.addCleanup(self.blixard, "quota set shop --vms 2")
        row = self.newest_backup()
        self.act(row, "Test")
        b.fill("Expect", "done 0")
        self.submit("Test")
        b.sees("The backup test passed", ".toast")
        self.act(row, "Attach as a disk")
        self.submit("Attach")
        b.sees("Attached as", ".toast")
        self.inspect("backup-attached")
        b.click("Detach the backup")
        self.submit("Detach")
        self.act(row, "Restore")
        b.click("Replace the VM")
        self.submit("Replace")
        b.sees("shop/cart", "h1")
        self.assertEqual(len(self.blixard("snapshot list")["snapshots"]), 2)
        self.blixard("wait vm cart --tenant shop")

    def test_a_vm_is_restored_as_a_missing_one_and_an_older_backup_is_deleted(self):
        self.keep_toasts()
        b = self.b
        oldest = self.newest_backup()
        b.click("Back up now")
        self.submit("Back up")
        b.sees("good.* good", "[aria-label=Backups] [data-title=State]")
        self.act(oldest, "Delete")
        self.submit("Delete")
        b.sees("^good$", "[aria-label=Backups] [data-title=State]")
        self.blixard("vm delete cart --tenant shop --now --yes")
        self.blixard("wait vm cart --tenant shop --for deleted")
        self.open("backups?tab=targets")
        b.click("Restore missing VMs")
        self.submit("Restore")
        b.sees("The missing VMs are restored")
        self.blixard("wait vm cart --tenant shop")

    def test_a_vm_with_a_ttl_is_renamed_and_then_deleted_from_the_trash(self):
        b = self.b
        self.blixard("vm set staging --ttl 30d")
        self.open("vm/default/staging")
        b.click("Edit")
        b.sees("The VM expires .* unless you change its TTL", "dialog")
        b.click("Cancel")
        b.click("More")
        b.click("Rename")
        b.fill("New name", "qa")
        self.submit("Rename")
        b.sees("/ qa$", "h1")
        self.blixard("vm set qa --ttl never")
        self.blixard("vm delete qa --yes")
        self.open("activity")
        self.act("qa", "Delete permanently")
        self.submit("Delete")
        eventually("the trash is empty", lambda: not self.blixard("trash list")["vms"])

    def test_a_deletion_shuts_the_guest_down_and_needs_now_on_a_full_pool(self):
        b, small = self.b, mount(self, "255m")
        for line in (f"pool add tight {small}", f"image add caching {caching_guest.image_file(self.directory)}",
                     "vm create cache --image caching --memory 32M --pool tight --replicas 1 --stopped",
                     "disk create kept --size 4M --replicas 1", "disk attach kept cache", "vm start cache"):
            self.blixard(line)
        for line in ("pool remove tight", "image delete caching", "disk delete kept"):
            self.addCleanup(self.demo.shell, f"blixard {line}")
        eventually("the guest is ready", lambda: "ready" in str(self.blixard("vm logs cache")))
        ballast = fill(small)
        self.addCleanup(ballast.unlink)
        eventually("the pool is full", lambda: "pool.filling" in str(self.blixard("problem list")))
        self.open("vm/default/cache")
        b.click("More")
        b.click("Delete")
        b.click("Delete", "dialog .primary")
        b.sees("too full for the trash to keep it.*with “Now”", "dialog")
        b.click("Now")
        self.submit("Delete")
        self.blixard("wait vm cache --for deleted")
        [file] = self.demo.directory.glob(f"**/disks/{self.blixard('disk show kept')['id']}/data")
        self.assertIn(caching_guest.MARKER, file.read_bytes())

    def test_a_lan_is_listed(self):
        self.blixard("network create lan --bridge br0 --subnet 192.0.2.0/24 --gateway 192.0.2.1 "
                     "--range 192.0.2.100-192.0.2.199 --tenant default")
        self.addCleanup(self.blixard, "network delete lan")
        self.blixard("vm create guest --image debian-12 --network lan --ip dhcp --stopped")
        self.addCleanup(self.blixard, "wait vm guest --for deleted")
        self.addCleanup(self.blixard, "vm delete guest --now")
        self.open("networks")
        self.b.sees("lan .*br0 .* 0 of 100 1 VM", "main [aria-label=Networks]")
        self.inspect("lan")

    def test_mail_and_heartbeat_targets_deliver(self):
        b = self.b
        receiver = self.enterContext(Receiver())
        url, ca = self.enterContext(mail_server(self.directory, "ops", "pass word"))
        self.open("notifications")
        b.click("Add to Targets")
        b.click("Send by mail")
        for label, text in (("Name", "mail"), ("Mail server", url), ("To", "a@example.org"), ("User", "ops"),
                            ("Password", "pass word")):
            b.fill(label, text)
        b.click("Your own CA")
        b.fill("CA file", ca.read_text())
        self.inspect("mail-target")
        self.submit("Add")
        self.act("mail", "Send a test message")
        self.submit("Send")
        self.assertTrue(list(self.directory.glob("mail/new/*")))
        b.click("Add to Targets")
        b.click("Send a heartbeat")
        b.fill("Name", "alive")
        b.fill("Heartbeat", receiver.url + "/alive")
        self.submit("Add")
        eventually("a heartbeat arrives", lambda: receiver.got("/alive"))
        b.sees("alive heartbeat .* every 60s", "main")
        for name in ("mail", "alive"):
            self.blixard("notify delete " + name)

    def test_single_sign_on_is_set_up_changed_and_turned_off(self):
        b = self.b
        self.open("access")
        b.click("Change")
        b.click("Set up a provider")
        b.fill("Issuer", f"https://127.0.0.1:{free_port()}")
        b.fill("Client ID", "blixard")
        b.click("Save")
        b.sees("Client ID blixard Sessions last 8 ?h", "[aria-label='Single sign-on']")
        self.open("access")
        b.click("Change")
        b.click("Change the provider")
        b.click("More")
        b.fill("Session", "2h")
        b.click("Save")
        b.sees("Client ID blixard Sessions last 2 ?h", "[aria-label='Single sign-on']")
        self.open("access")
        b.click("Change")
        b.click("Turn single sign-on off")
        self.submit("Turn off")
        b.sees("Not set up", "[aria-label='Single sign-on']")


class Nodes(PageCase):
    def test_a_node_is_patched_and_removed(self):
        b = self.b
        host = RebootingHost(self.demo.add_node())
        self.addCleanup(host.join)
        self.addCleanup(host.ends.set)
        self.demo.nodes.wait_ready()
        name = f"host-{host.node.number}"
        self.open(f"node/{name}")
        b.sees("a hook is installed", "main")
        b.click("More")
        b.click("Patch and reboot")
        b.click("Patch", "dialog .primary")
        eventually("the host has rebooted", lambda: host.reboots == 1)
        eventually("the maintenance has ended", lambda: not self.blixard("task list")["tasks"])
        self.inspect("patched")
        self.open(f"node/{name}")
        b.click("More")
        b.click("Remove from the cluster")
        b.fill(f"Type {name} to confirm", name)
        self.submit("Remove")
        b.sees("3 nodes ready", "h1")

    def test_a_vm_on_a_node_with_nat_can_reach_the_outside(self):
        node = self.demo.add_node("--backend", "qemu", "--network", "nat")
        self.addCleanup(self.blixard, f"cluster remove {node.number} --yes")
        self.demo.nodes.wait_ready()
        image = self.directory / "counter.raw"
        image.write_bytes(counting_disk.image())
        self.blixard(f"vm create guest --disk-image {image} --node {node.number} {SMALL}")
        self.addCleanup(self.blixard, "wait vm guest --for deleted")
        self.addCleanup(self.blixard, "vm delete guest --now --yes")
        self.blixard("wait vm guest")
        self.open("networks?from=guest&to=198.51.100.7&port=443")
        self.b.sees("^Yes", "main [role=status]")
        self.inspect("reachable")


class OnAWitness(PageCase):
    def setUp(self):
        self.b.go(self.url)  # the previous case ended on a witness
        super().setUp()

    def test_it_says_why_nobody_can_sign_in(self):
        nodes = self.demo.nodes
        nodes.flags = [flag for flag in nodes.flags if flag not in ("--vcpus", "24", "--backend", "process")]
        witness = nodes.add("--witness")
        nodes.wait_ready()
        self.url = witness.ready["http"]
        self.b.go(self.url)
        self.b.fill("Token", self.demo.tokens["alice"] + ENTER)
        self.b.sees("is a witness and cannot verify tokens.*another node")
        self.inspect("witness")

    @without_init("a witness serves clients only while no roles are enforced")
    def test_without_tls_it_shows_the_cluster(self):
        (self.directory / "plain").mkdir()
        nodes = Cluster(self.directory / "plain", ["--http", "127.0.0.1:0"])
        self.addCleanup(nodes.end)
        for _ in range(2):
            nodes.add("--backend", "process")
        self.url = nodes.add("--witness").ready["http"]
        nodes.wait_ready()
        nodes.ok("vm", "create", "web", "--backend", "process", "--command", "sleep 600")
        for path, text in (("", "1 VM"), ("vms", "web"), ("vm/default/web", "sleep 600"), ("nodes", "witness")):
            self.open(path)
            self.b.sees(text, "main")
            self.assertEqual(self.b.text("main [role=alert]"), "")


if __name__ == "__main__":
    main()
