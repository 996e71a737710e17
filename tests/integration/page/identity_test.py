#!/usr/bin/env python3
"""Tests that the web UI shows whose snapshots and backups it lists, after a rename, a deletion and a restore."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from backups_test import BackedUpNode  # noqa: E402
from harness import main  # noqa: E402
from task_case import TaskCase  # noqa: E402

SNAPSHOTS = "[aria-label=Snapshots]"


class Identity(TaskCase):
    cluster_class = BackedUpNode

    def stopped(self, vm):
        self.create(vm, "--image counter --stopped")

    def snapshots(self, tenant):
        return [one for one in self.blixard("snapshot list")["snapshots"] if one["tenant"] == tenant]

    def test_a_renamed_vm_rolls_back_and_a_new_one_with_its_name_has_only_its_own_snapshots(self):
        b = self.b
        for tenant in self.both_users():
            self.stopped(f"{tenant}/old")
            self.open(f"vm/{tenant}/old")
            b.click("Create", f"{SNAPSHOTS} button")
            b.fill("Name", "снимок")
            b.sees("needs Latin letters", ".dry-run")
            self.assertEqual(b.count("dialog .primary:disabled"), 1)
            self.look("snapshot-name")
            b.fill("Name", "Good One")
            b.sees("will be called good-one", ".dry-run")
            self.submit("Take the snapshot")
            self.blixard(f"vm rename {tenant}/old new")
            self.delete_later(f"{tenant}/new")
            self.open(f"vm/{tenant}/new")
            self.act("good-one", "Roll back")
            b.sees("unless you discard it .* is overwritten", "dialog .consequences")
            self.submit("Roll back")
            events = self.blixard(f"vm show {tenant}/new")["events"]
            self.assertTrue(any("old@good-one" in event["text"] for event in events), events)
            self.blixard(f"snapshot restore new@good-one --tenant {tenant} --discard")

            self.blixard(f"vm delete {tenant}/new --now --force --wait")
            self.stopped(f"{tenant}/old")
            self.blixard(f"snapshot create old@own --tenant {tenant}")
            self.open(f"vm/{tenant}/old")
            b.sees("own .*An earlier VM with this name has left 1 snapshot", SNAPSHOTS)
            self.assertNotIn("good-one", b.text(SNAPSHOTS))
            self.look("snapshots-of-vm")
            b.click("An earlier VM with this name has left 1 snapshot.")
            b.sees("old@own.*old@good-one of an earlier VM called old", SNAPSHOTS)  # the newest comes first
            self.look("snapshots")

    def test_a_clone_with_a_name_that_is_taken_leaves_no_snapshot(self):
        b = self.b
        for tenant in self.both_users():
            self.delete_later(f"{tenant}/imported")
            self.blixard(f"vm import {self.demo.served}/counter.raw imported --tenant {tenant} --memory 32M")
            self.stopped(f"{tenant}/taken")
            self.open(f"vm/{tenant}/imported")
            b.click("More")
            b.click("Clone", ".menu button")
            b.fill("Name", "taken")
            b.sees("exists", "#field-name-help.error")
            self.assertEqual(b.count("dialog .primary:disabled"), 1)
            self.assertNotIn("imported", [one["snapshot_of"] for one in self.snapshots(tenant)])

    def test_backups_belong_to_the_restored_vm_and_not_to_another_one_with_its_name(self):
        b = self.b
        for tenant in self.both_users():
            vm = f"{tenant}/db"
            self.stopped(vm)
            self.blixard(f"snapshot create db@early --tenant {tenant}")
            self.blixard(f"backup run {vm}")
            self.blixard(f"vm delete {vm} --wait")  # the trash keeps its UUID
            self.open("backups")
            b.sees("No VM has a disk to back up", "h1")
            self.look("backups-without-vms")
            b.click("Targets", ".empty a")
            b.click(vm.removeprefix("default/"))
            b.sees("Last good backup: .* No VM or disk has this name now", ".subtitle")

            self.stopped(vm)
            self.open(f"backups/{vm}")
            b.sees("no backups of its own", ".subtitle")
            b.sees("of an earlier VM", "[data-title=State]")
            self.look("history-of-earlier-vm")
            b.click("Restore")
            b.click("Replace the VM")
            b.sees("Choose one of the backups", ".dry-run")
            self.assertEqual(b.count("dialog .primary:disabled"), 1)
            b.choose("Backup", b.run("return document.querySelector('dialog option:last-child').value"))
            b.sees("^Of an earlier VM: ", "dialog option:last-child")
            b.sees("This backup is of an earlier VM", ".dry-run .state")
            b.sees("from an earlier VM with the same name", ".dry-run")
            self.look("restore-of-earlier-vm")
            self.blixard(f"vm delete {vm} --now --force --wait")

            self.open(f"backups/{vm}")
            b.click("Restore")
            b.click("The whole VM")
            b.click("Start it")
            self.submit("Restore")
            b.sees("last successful run", "[aria-label='Backups and policies']")
            self.assertNotIn("earlier", b.sees(".*early.*", SNAPSHOTS)[0])
            self.blixard(f"vm rename {vm} sql")
            self.delete_later(f"{tenant}/sql")
            self.open(f"backups/{tenant}/sql")
            b.sees("Last good backup: ", ".subtitle")
            self.assertNotIn("earlier", b.text("main"))
            self.open(f"vm/{tenant}/sql")
            self.act("early", "Roll back")
            self.submit("Roll back")
            self.blixard(f"vm delete {tenant}/sql --now --force --wait")

    def stores(self, vm):
        """Returns the number of repositories in which the VM has backups of its own."""
        return len({one["store"]["path"] for one in self.blixard(f"backup list {vm}")["backups"]
                    if not one["earlier_vm"]})

    def back_up_and_restore(self, vm, flags="--now --force"):
        self.blixard(f"backup run {vm}")
        self.blixard(f"vm delete {vm} {flags} --wait")
        self.blixard(f"backup restore --vm {vm} --stopped")

    def test_all_backups_follow_a_rename_after_restores_and_stay_when_the_vm_is_deleted(self):
        self.stopped("first")
        self.back_up_and_restore("first", "")
        self.back_up_and_restore("first")
        self.blixard("vm rename first last")
        self.delete_later("last")
        self.assertEqual(self.stores("last"), 2)
        self.blixard("backup run last")
        self.blixard("vm delete last --now --force --wait")
        self.assertEqual([self.stores("first"), self.stores("last")], [0, 3])

    def test_an_undeleted_vm_takes_its_backups_back_from_the_restored_one(self):
        self.stopped("twin")
        self.back_up_and_restore("twin", "")
        self.assertTrue(self.blixard("vm show twin")["policies"][0]["good_ms"])
        self.blixard("vm undelete twin --as twin-old")
        self.delete_later("twin-old")
        self.assertFalse(self.blixard("vm show twin")["policies"][0].get("good_ms"))
        for vm in ("twin", "twin-old"):
            self.blixard(f"backup run {vm}")
            self.blixard(f"vm delete {vm} --now --force --wait")
        self.assertEqual([self.stores("twin"), self.stores("twin-old")], [1, 1])

    def test_a_snapshot_whose_name_is_of_another_vm_names_its_owner(self):
        self.stopped("blue")
        self.blixard("snapshot create blue@v1")
        self.addCleanup(self.demo.nodes.ctl, "snapshot", "delete", "blue@v1")
        self.blixard("vm rename blue prev")
        self.delete_later("prev")
        self.stopped("blue")
        refusal = self.demo.nodes.ctl("snapshot", "create", "blue@v1")[1]["error"]
        self.assertEqual(refusal["hint"], "it belongs to the VM that is now called prev; choose another name")
        self.open("vm/default/prev")
        self.act("v1", "Delete")
        self.b.sees("^Delete: blue@v1, a snapshot of the VM prev", "dialog h2")

    def test_a_tenants_user_is_told_that_policies_for_all_tenants_are_not_listed(self):
        self.open("")
        self.sign_in("otto")
        self.open("backups?tab=policies")
        self.b.sees("Policies for all tenants are not listed", "main")

    def test_a_detached_disk_grows_by_an_amount_and_has_backups(self):
        b = self.b
        for tenant in self.both_users():
            self.create(f"{tenant}/data")
            self.blixard(f"vm delete {tenant}/data --keep-disk --force --wait")
            self.addCleanup(self.demo.nodes.ctl, "disk", "delete", f"{tenant}/data")
            self.open("storage")
            self.act(f"{tenant}/data".removeprefix("default/"), "Resize or limit")
            b.fill("Size", "+32M")
            self.submit("Save")
            self.assertEqual(self.blixard(f"disk show {tenant}/data")["bytes"], 33 << 20)
            self.blixard(f"backup run {tenant}/data")
            self.open(f"backups/{tenant}/data")
            b.sees("Last good backup: .* This is a detached disk", ".subtitle")
            self.look("history-of-disk")
            b.click("Restore")
            b.click("One disk")
            self.submit("Restore")
            self.addCleanup(self.demo.nodes.ctl, "disk", "delete", f"{tenant}/data-restored")
            b.sees("data-restored 33M", "[aria-label='Detached disks']")


if __name__ == "__main__":
    main()
