#!/usr/bin/env python3
"""Sets up backups in the web UI, and gets VMs, disks and files back from them."""
import getpass
import io
import pathlib
import subprocess
import sys
import tarfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import disk  # noqa: E402
import guests  # noqa: E402
import restic  # noqa: E402
import target_servers  # noqa: E402
from harness import eventually, main, run  # noqa: E402
from task_case import EmptyCluster, TaskCase  # noqa: E402

MARKUP = "<img src=x onerror=alert(1)> & ü#?.html"


class OneNode(EmptyCluster):
    size = 1


class Setup(TaskCase):
    cluster_class = OneNode

    def begin(self, kind, fields):
        self.open("backups")
        self.b.click("Set up backups")
        self.b.click(kind)
        for label, text in fields.items():
            self.b.fill(label, str(text))
        self.look(kind)
        self.b.click("Continue")

    def save_passphrase(self):
        passphrase = self.b.sees("^[0-9a-f-]{49}$", "dialog pre")[0]
        self.assertEqual(self.b.count("dialog .primary:disabled"), 1)
        self.b.click("Download it as a file")
        self.assertIn(passphrase.encode(), self.downloaded("blixard-backup-secrets.txt"))
        self.b.click("I have saved the passphrase")
        self.b.click("Continue")
        return passphrase

    def finish(self, policy, vm, target, passphrase):
        """Submits the form, and checks that restic alone opens the first backup with the passphrase."""
        def is_good():
            # The restore test of a guest without a login prompt would keep the node from backups for ten minutes.
            for task in self.blixard("task list --kind backup-test")["tasks"]:
                self.demo.nodes.ctl("task", "cancel", str(task["id"]))
            return self.blixard(f"policy show {policy}")["counts"]["local" if is_directory else "good"]

        self.addCleanup(self.demo.nodes.ctl, "policy", "delete", policy)
        self.submit("Set up backups")
        is_directory = self.blixard(f"policy show {policy}")["to"].startswith("/")  # beside the test's disks
        eventually("the backup is good", is_good, 300)
        store = self.blixard(f"backup list {vm}")["backups"][-1]["store"]["path"]
        self.assertIn(b"unpack.py", subprocess.check_output(
            [restic.PROGRAM, "--no-cache", "--no-lock", "-r", target / store, "ls", "latest"],
            env={"RESTIC_PASSWORD": passphrase}))

    def test_a_directory_gets_a_passphrase_only_while_it_is_empty(self):
        b, target = self.b, self.directory / "nas"
        target.mkdir()
        self.create("web", "--image counter --stopped --label env=prod")
        self.create("shop/till", "--image counter --stopped")
        self.begin("Shared directory", {"Directory": "nas"})
        b.sees("absolute path", "#field-directory-help.error")
        b.fill("Directory", str(target))
        b.click("Continue")
        b.sees("no backups yet", "dialog")
        self.look("passphrase")
        passphrase = self.save_passphrase()
        b.sees("^2 VMs", ".dry-run")
        b.choose("Back up", "label")
        b.click("env=prod")
        b.choose("How often", "Monday to Friday")
        b.fill("Months to keep", "0")
        b.sees("^1 VM: web. Runs Monday to Friday at 02:00 .* a day for 7 days and one a week for 4 weeks", ".dry-run")
        self.look("schedule")
        self.assertEqual(list(target.iterdir()), [])
        self.finish("backups", "web", target, passphrase)
        policy = self.blixard("policy show backups")
        self.assertEqual((policy["labels"], policy["on"], policy["keep"]), (["env=prod"], "mon-fri", "7d,4w"))
        self.check_gaps_are_closed(target, passphrase)

        for line in ("policy delete backups", "policy delete shop-till", f"policy forget {target}"):
            self.blixard(line)
        self.begin("Shared directory", {"Directory": target})
        b.sees("already has backups", "dialog [role=alert]")
        b.fill("Passphrase of existing backups", passphrase)
        b.click("Continue")
        b.sees("^2 VMs", ".dry-run")

    def check_gaps_are_closed(self, target, passphrase):
        def gaps():
            return {p["kind"] for p in self.blixard("problem list")["problems"]} & {"policy.paused"}

        b = self.b
        self.blixard("policy set backups --pause")
        eventually("the command line lists it", gaps)
        _, _, error = run("ctl", "--connect", self.demo.nodes[0].address, "backup", "run", "shop/till",
                          env=self.demo.nodes.client_env)
        self.assertIn(f"policy create till --vm till --tenant shop --to {target}", error)
        self.open("")
        b.sees("policy backups is paused", ".issues")
        self.look("advice")
        b.click("Resume the policy")
        self.submit("Run")
        self.open("backups")
        self.act("shop/till", "Set up backups")
        b.click("Continue")
        b.sees("^1 VM: shop/till", ".dry-run")
        self.finish("shop-till", "shop/till", target, passphrase)
        eventually("it is gone", lambda: not gaps())

    def test_a_target_that_lacks_the_expected_backups_gets_a_warning(self):
        target = self.directory / "unmounted"
        target.mkdir()
        self.begin("Shared directory", {"Directory": target, "Passphrase of existing backups": "the old passphrase"})
        self.b.sees("unmounted has no backups", ".dry-run")

    def test_an_s3_bucket(self):
        target = self.directory / "s3"
        (target / "bucket").mkdir(parents=True)
        _, port, certificate = target_servers.s3(self, target, "its-key,its/secret+key")
        self.create("a", "--image counter --stopped")
        self.addCleanup(self.demo.nodes.ctl, "policy", "forget", f"s3://127.0.0.1:{port}/bucket")
        self.begin("S3 bucket", {"Endpoint": f"https://127.0.0.1:{port}/", "Bucket": "bucket", "Access key": "its-key",
                                 "Secret key": "its/secret+key", "CA certificate": certificate})
        self.finish("backups", "a", target / "bucket", self.save_passphrase())

    def test_an_sftp_server(self):
        target = self.directory / "sftp"
        target.mkdir()
        _, port, private, public = target_servers.sftp(self)
        self.create("b", "--image counter --stopped")
        self.begin("SFTP server", {"Server": f"127.0.0.1:{port}", "User": getpass.getuser(), "Directory": target,
                                   "Private key": private["client"], "Host key": public["host"]})
        self.finish("backups", "b", target, self.save_passphrase())


class BackedUpNode(OneNode):
    def start(self):
        fast = restic.Restic(self.served)
        self.nodes.env |= fast.env | guests.make_browser()
        super().start()
        (self.served / "nas").mkdir()
        self.shell(f"blixard policy create nightly --all --tenant * --to {self.served}/nas --secrets {fast.secrets} "
                   "--test off --cluster-state off --local-target on")


class Standby(TaskCase):
    cluster_class = BackedUpNode

    def test_the_tab_shows_each_copy_and_tests_it(self):
        self.blixard(f"pool add copies {disk.mount_image(self, 'xfs', 400)}")
        self.create("web")
        self.blixard("backup run web")
        self.create("part")
        self.blixard("vm delete part --keep-disk --force --wait")
        self.blixard("backup run part")
        self.blixard(f"policy create near --do follow --from {self.demo.served}/nas --pool copies --expect done "
                     "--test off")
        self.blixard("policy run near --wait")
        self.open("backups")
        self.b.click("Standby")
        self.b.sees("1 copy on", "[data-title='Newest copy']")
        self.b.sees("^cannot be tested a detached disk cannot boot not yet$", "[data-title='Boot test']")
        self.b.click("Test the failover")
        self.submit("Test")
        self.b.sees("passed", "[data-title='Boot test']")
        self.look("standby")


class Restore(TaskCase):
    cluster_class = BackedUpNode

    def choose(self, vm, what):
        """Opens the form, and picks the older of two backups."""
        self.open(f"backups/{vm}")
        self.b.click("Restore")
        self.b.click(what)
        self.b.choose("Backup", self.b.run("return document.querySelector('dialog option:last-child').value"))

    def test_a_backup_becomes_a_copy_a_disk_and_the_vm_itself(self):
        b = self.b
        for tenant in self.both_users():
            vm = f"{tenant}/db"
            self.create(vm)
            self.counts(vm)
            store = self.demo.served / "nas" / self.blixard(f"backup run {vm}")["runs"][0]["path"]
            count = counting_disk.stored_count(restic.disk_in(store))
            eventually("the guest has gone on", lambda: self.counts(vm)[-1] > count + 40)
            self.blixard(f"backup run {vm}")

            self.choose(vm, "A copy of the VM")
            b.fill("Name of the new VM", "db")
            b.sees("exists", "#field-as-help.error")
            b.fill("Name of the new VM", "copy")
            b.click("Start it")
            self.delete_later(f"{tenant}/copy")
            self.submit("Restore")
            self.assertEqual(self.counts(f"{tenant}/copy")[0], count + 1)

            self.choose(vm, "One disk")
            b.choose("Disk", "")
            b.fill("Name of the disk", "none")
            b.sees("no such disk.*are: db", "dialog .error, dialog [role=alert]")
            b.choose("Disk", "db")
            b.sees("detached disk db-restored", ".dry-run")
            self.look("restore-disk")
            self.submit("Restore")
            b.sees("db-restored 1M", "[aria-label='Detached disks']")

            self.blixard(f"vm set {vm} --protection on")
            self.choose(vm, "Replace the VM")
            b.sees("protected", "dialog [role=alert]")
            self.assertEqual(b.count("dialog .primary:disabled"), 1)
            self.blixard(f"vm set {vm} --protection off")
            self.choose(vm, "Replace the VM")
            b.sees("shut down, restored and started again", ".dry-run")
            self.look("restore-replace")
            self.submit("Replace")
            self.assertEqual(self.count_after_going_back(vm), count + 1)

            self.blixard(f"vm delete {vm} --now --force --wait")
            self.choose(vm, "The whole VM")
            self.submit("Restore")
            self.assertEqual(self.counts(vm)[0], count + 1)

    def test_the_summary_says_that_a_vm_without_its_deny_rule_stays_stopped(self):
        self.create("held")
        self.counts("held")
        self.blixard("rule create held --deny --port 22")
        self.blixard("backup run held")
        self.blixard("rule delete held")
        self.blixard("vm delete held --now --force --wait")
        self.open("backups/default/held")
        self.b.click("Restore")
        self.b.click("The whole VM")
        self.b.sees("without starting it.*rule", ".dry-run")

    def test_a_lost_file_comes_back_with_three_clicks(self):
        b, root = self.b, self.directory / "root"
        (root / "many").mkdir(parents=True)
        (root / "Büro plan.txt").write_text("the only copy")
        (root / MARKUP).mkdir()
        (root / MARKUP / "page.html").write_text("<script>alert(1)</script>")
        for n in range(250):
            (root / f"many/{n:03}").write_text(str(n))
        subprocess.run(["mke2fs", "-qt", "ext4", "-L", "data", "-d", root, root.with_suffix(".raw"), "16M"], check=True)
        subprocess.run(["debugfs", "-wR", "clri many/100", root.with_suffix(".raw")], check=True, capture_output=True)
        self.blixard(f"image add files {root}.raw")
        self.create("shop/nas", "--image files --stopped")
        self.blixard("backup run shop/nas")
        for _ in self.both_users():
            self.open("vm/shop/nas")
            b.click("Browse files")
            eventually("the temporary VM has booted", lambda: b.count(".files table, .files .notice"), 600)
            b.sees("nas ext4, data", ".files")
            self.look("volumes")
            b.click("nas")
            b.click("Download Büro plan.txt")
            self.assertEqual(self.downloaded("Büro plan.txt"), b"the only copy")
        self.look("files")
        self.open("backups")
        b.sees(r"idle, ends in \d+m", "[aria-label='Running tasks']")
        self.assertTrue(b.count(".tasks .idle"))
        self.look("idle-task")
        b.run("history.back()")
        b.click("Download as tar many")
        with tarfile.open(fileobj=io.BytesIO(self.downloaded("many.tar"))) as archive:
            self.assertEqual(archive.extractfile("./many/249").read(), b"249")
        b.sees("incomplete: cannot read many/100", ".toast")
        self.close_toasts()
        b.click(MARKUP)
        b.click("Download page.html")
        self.assertEqual((self.downloaded("page.html"), b.count("main img")), (b"<script>alert(1)</script>", 0))
        b.click("nas")
        b.click("many")
        b.sees("^1 to 200", ".pager")
        names = b.text("[data-title=Name]").split()
        b.click("Next")
        b.sees("^201 to 250", ".pager")
        self.assertEqual(sorted(names + b.text("[data-title=Name]").split()), [f"{n:03}" for n in range(250)])
        self.sign_in("bob")
        b.sees("operator", ".files [role=alert]")


if __name__ == "__main__":
    main()
