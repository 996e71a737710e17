#!/usr/bin/env python3
"""Tests what the web UI says about backup targets that are mistyped, do not answer, or have got a new key."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import restic  # noqa: E402
import target_servers  # noqa: E402
from backups_test import BackedUpNode  # noqa: E402
from harness import main  # noqa: E402
from task_case import TaskCase  # noqa: E402


class Targets(TaskCase):
    cluster_class = BackedUpNode

    def add_policy(self, name, target, secrets=""):
        file = self.directory / f"{name}.secrets"
        file.write_text(f"RESTIC_PASSWORD={restic.PASSPHRASE}\n{secrets}")
        self.addCleanup(self.demo.nodes.ctl, "policy", "forget", str(target))
        self.addCleanup(self.demo.nodes.ctl, "policy", "delete", name)
        self.blixard(f"policy create {name} --all --tenant * --to {target} --secrets {file} --test off "
                     "--cluster-state off --local-target on")

    def test_a_mistyped_directory_is_refused_and_each_target_needs_its_passphrase_saved(self):
        b = self.b
        for name in ("first", "second"):
            (self.directory / name).mkdir()
        self.open("backups")
        b.click("Set up backups")
        b.click("Shared directory")
        b.fill("Directory", f"{self.directory}/frist")
        b.click("Continue")
        b.sees("frist does not exist", "dialog .error, dialog [role=alert]")
        self.look("mistyped-directory")
        for name in ("first", "second"):
            b.fill("Directory", f"{self.directory}/{name}")
            b.click("Continue")
            b.sees("no backups yet", "dialog")
            self.assertEqual((b.count("dialog :checked"), b.count("dialog .primary:disabled")), (0, 1))
            b.click("I have saved the passphrase")
            b.click("Back")

    def test_a_target_that_does_not_answer_is_named_before_an_older_backup_is_chosen(self):
        b, target = self.b, self.directory / "offsite"
        target.mkdir()
        self.add_policy("offsite", target)
        for vm in ("default/web", "shop/web"):
            self.create(vm, "--image counter --stopped")
            for policy in ("nightly", "offsite"):
                self.blixard(f"backup run {vm} --policy {policy}")
        target.rename(self.directory / "unmounted")
        for tenant in self.both_users():
            self.open("backups")
            b.sees("nightly offsite", "[data-title=Policy]")  # a tenant's user cannot list these policies
            b.click("Targets")
            b.sees("offsite cannot be read", ".issues")
            b.sees("1 issue needs attention", "h1")
            self.look("unread-target")
            self.open(f"backups/{tenant}/web")
            b.sees("offsite cannot be read, and may have newer backups", "main .notice")
            b.click("Restore")
            b.sees("offsite cannot be read, and may have newer backups", "dialog .notice")
            b.click("A copy of the VM")
            b.sees("Choose one of the backups", ".dry-run")
            self.assertEqual(b.count("dialog .primary:disabled"), 1)
            self.look("restore-with-unread-target")
            b.choose("Backup", b.run("return document.querySelector('dialog option:last-child').value"))
            b.sees("creates the VM web-copy", ".dry-run")

    def test_a_dry_run_restores_nothing_and_a_deletion_names_the_backup(self):
        b = self.b
        self.create("lost", "--image counter --stopped")
        self.blixard("backup run lost")
        self.blixard("vm delete lost --now --wait")
        self.keep_toasts()
        self.open("backups?tab=targets")
        b.click("Restore missing VMs")
        b.click("Dry run")
        b.click("Restore", "dialog .primary")
        b.sees("Nothing was changed.* lost stopped", "dialog .outcome")
        self.assertEqual((b.count(".toast .good"), self.blixard("vm list")["vms"]), (0, []))
        self.look("restore-plan")

        self.open("backups/default/lost")
        b.sees("good", "[data-title=State]")
        b.click(b.run("return document.querySelector('td.actions summary').ariaLabel"))
        b.click("Delete", ".menu button")
        b.sees(r"^Delete: the backup of lost from \d{4}-", "dialog h2")
        self.submit("Delete")
        b.sees("No target has a backup", "main")

    def test_a_new_key_of_a_known_bucket_is_used_and_can_be_replaced_by_itself(self):
        b, root = self.b, self.directory / "s3"
        (root / "bucket").mkdir(parents=True)
        server, port, certificate = target_servers.s3(self, root, "key,first")
        url = f"s3://127.0.0.1:{port}/bucket"
        self.add_policy("bucket", url, f"AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=first\n{certificate}")
        self.create("files", "--image counter --stopped")

        server = target_servers.with_other_keys(self, server, "new-key,second")
        self.open("backups")
        b.click("Set up backups")
        b.click("S3 bucket")
        for label, text in {"Endpoint": f"https://127.0.0.1:{port}", "Bucket": "bucket", "Access key": "new-key",
                            "Secret key": "second"}.items():
            b.fill(label, text)
        b.sees("cluster has the secrets of this target", "dialog")
        self.look("known-bucket")
        b.click("Continue")
        b.click("Take the first backups now")
        self.addCleanup(self.demo.nodes.ctl, "policy", "delete", "backups")
        self.submit("Set up backups")
        self.blixard("backup run files --policy bucket")

        target_servers.with_other_keys(self, server, "new-key,third")
        self.open("backups?tab=policies")
        self.act("bucket", "Replace a secret")
        b.fill("Secret key", "wrong")
        b.click("Save", "dialog .primary")
        b.sees("reject", "dialog [role=alert]")
        b.fill("Secret key", "third")
        self.look("replace-secret")
        self.assertNotIn("third", b.text("dialog footer"))
        self.submit("Save")
        self.blixard("backup run files --policy bucket")


if __name__ == "__main__":
    main()
