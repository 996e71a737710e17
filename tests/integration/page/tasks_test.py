#!/usr/bin/env python3
"""Does the main tasks with VMs and people in the web UI, as an admin and as a tenant's operator."""
import base64
import hashlib
import json
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import painting_disk  # noqa: E402
import small_cd  # noqa: E402
from browser import ENTER  # noqa: E402
from harness import eventually, free_port, full, main, run  # noqa: E402
from page_case import ROOT  # noqa: E402
from task_case import TaskCase  # noqa: E402

KEY = "ssh-ed25519 " + base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(32)).decode() + " me@laptop"


class Tasks(TaskCase):
    def test_a_distribution_is_downloaded_for_the_first_vm(self):
        b, image = self.b, counting_disk.image(7000, is_slow=True)
        vendor = self.demo.served / "cloud.debian.org/images/cloud/trixie/latest"
        vendor.mkdir(parents=True)
        (vendor / "debian-13-generic-amd64.qcow2").write_bytes(image)
        (vendor / "SHA512SUMS").write_text(f"{hashlib.sha512(image).hexdigest()}  debian-13-generic-amd64.qcow2\n")
        for tenant in self.both_users():
            port = free_port()
            b.click("Create a VM")
            b.click("Linux distribution")
            self.look("sources")
            b.choose("Distribution", "debian13")
            self.assertEqual("Ubuntu 24.04" in b.text("dialog select"), tenant == "default")
            b.fill("Name", "web")
            b.sees("would run on host-.*Nobody can log in", ".dry-run")
            b.fill("SSH public key", KEY)
            b.sees("^(?!.*Nobody)", ".dry-run")
            self.look("create")
            b.click("Networking")
            b.fill("Port", f"{port}:22")
            self.delete_later(f"{tenant}/web")
            self.submit("Create")
            b.sees(f"ssh -p {port} debian@localhost", "[aria-label='How to log in']")
            self.assertEqual(self.counts(f"{tenant}/web")[0], 7001)
            self.look("login")
            vm = self.demo.vm(f"{tenant}/web")
            self.assertEqual((vm["memory_bytes"], vm["disks"][0]["bytes"], vm["first_boot"]["ssh_keys"]),
                             (1 << 30, 10 << 30, [KEY]))
        self.sign_in("alice")
        self.open("storage?tab=images")
        b.click("Add to Images")
        b.click("Linux distribution")
        b.sees("debian13, already added", "dialog")
        b.click("Ubuntu 24.04")
        b.click("Download")
        b.sees("404", "dialog [role=alert]")
        self.look("distributions")

    @full
    def test_an_installer_is_uploaded_on_the_way_and_boots(self):
        b = self.b
        for tenant in self.both_users():
            iso = self.directory / f"Setup_{tenant} 1.0.iso"
            iso.write_bytes(small_cd.image(tenant, small_cd.boot_image(self.directory)))
            b.click("Create VM")
            b.fill("Name", "fresh")
            b.click("Installer (ISO)")
            b.click("Upload a file")
            b.choose_file("File", iso)
            self.assertEqual(b.value("Name"), f"setup-{tenant}-1-0")
            self.look("upload")
            b.click("Upload")
            b.sees("would run on", ".dry-run")
            self.assertEqual((b.value("Memory"), b.value("Disk")), ("2G", "20G"))
            self.delete_later(f"{tenant}/fresh")
            self.submit("Create")
            eventually("the installer runs",
                       lambda: re.search(f"(?s)cd booted.*{tenant}", self.console(f"{tenant}/fresh")))

    @full
    def test_a_clone_continues_where_its_vm_was(self):
        b = self.b
        for tenant in self.both_users():
            self.create(f"{tenant}/model")
            count = self.counts(f"{tenant}/model")[-1]
            b.click("Create VM")
            b.click("Clone of a VM")
            b.fill("Name", "twin")
            b.fill("VM to clone", "nothing")
            b.sees("nothing", "#field-clone-help.error")
            b.fill("VM to clone", "model")
            b.sees("A snapshot of model is taken first", ".dry-run")
            self.delete_later(f"{tenant}/twin")
            self.submit("Create")
            self.assertGreater(self.counts(f"{tenant}/twin")[0], count)
            self.assertEqual(self.demo.vm(f"{tenant}/twin")["memory_bytes"], 32 << 20)

    def test_a_running_vm_with_a_newer_disk_is_rolled_back_with_one_confirmation(self):
        b = self.b
        for tenant in self.both_users():
            vm = f"{tenant}/db"
            self.create(vm, "--image counter --replicas 1")
            before = self.counts(vm)[-1]
            self.open(f"vm/{vm}")
            b.click("Create", "[aria-label=Snapshots] button")
            b.fill("Name", "Before update")
            self.look("snapshot")
            self.submit("Take the snapshot")
            after = self.counts(vm)[-1]
            self.blixard(f"disk create logs --size 1M --replicas 1 --tenant {tenant}")
            self.blixard(f"disk attach logs db --tenant {tenant}")
            newer = self.demo.vm(vm)["disks"][1]["id"]
            self.close_toasts()
            b.click("Actions for before-update")
            b.click("Roll back")
            b.sees("db is shut down and started again.*system disk of VM .*db is overwritten", ".consequences")
            b.sees("left unchanged: logs", ".dry-run")
            self.look("rollback")
            latest = self.counts(vm)[-1]
            self.submit("Roll back")
            self.assertTrue(before < self.count_after_going_back(vm) <= after + 2)
            self.assertEqual(self.demo.vm(vm)["disks"][1]["id"], newer)
            saved = b.sees(r"before-rollback-[\d-]+", "[aria-label=Snapshots]")[0]
            self.create(f"{tenant}/undone", f"--image db@{saved}")
            self.assertGreater(self.counts(f"{tenant}/undone")[0], latest)

    def test_a_rollback_that_would_be_refused_does_not_stop_the_vm(self):
        b = self.b
        self.create("vault")
        self.blixard("snapshot create vault@old")
        _, _, error = run("ctl", "--connect", self.demo.nodes[0].address, "snapshot", "restore", "vault@old",
                          env=self.demo.nodes.client_env)
        self.assertIn("add --restart", error)
        with self.assertRaisesRegex(AssertionError, "already has a snapshot"):
            self.blixard("snapshot restore vault@old --restart --save-as old")
        self.blixard("vm set vault --protection on")
        self.addCleanup(self.blixard, "vm set vault --protection off")
        self.open("storage?tab=snapshots")
        self.act("vault@old", "Roll back")
        b.sees("protected", "dialog [role=alert]")
        with self.assertRaisesRegex(AssertionError, "protected"):
            self.blixard("snapshot restore vault@old --restart")
        self.assertEqual(self.blixard("event list --name vault --kind vm.stop")["events"], [])

    @full
    def test_a_migration_offers_only_suitable_nodes_and_says_whether_the_guest_restarts(self):
        b = self.b
        for tenant in self.both_users():
            vm, is_live = f"{tenant}/app", tenant == "default"
            home = self.create(vm, f"--image counter --replicas {1 + is_live}")["node"]
            count = self.counts(vm)[-1]
            # A cordon does not keep a VM from a node that has its disk.
            replicas = [one["node"] for one in self.demo.vm(vm)["disks"][0]["copies"]]
            target, closed = sorted({1, 2, 3} - {home}, key=lambda node: node not in replicas)
            self.blixard(f"node cordon {closed}")
            self.addCleanup(self.blixard, f"node uncordon {closed}")
            self.open(f"vm/{vm}")
            b.click("More")
            b.click("Migrate to another node")
            b.sees(f"^host-{target} .* host-{closed} Not possible: .*cordoned", ".choices label")
            self.assertEqual((b.count(".choices input"), b.count(".choices input:disabled")), (2, 1))
            b.sees("keeps running" if is_live else "shut down, and boots on", ".dry-run, .consequences")
            self.look(f"migrate-{tenant}")
            self.submit("Migrate" if is_live else "Restart and migrate")
            b.sees(f"running on host-{target}", ".subtitle")
            eventually("the guest counts on", lambda: self.counts(vm)[-1] > count)
            self.assertEqual(bool(self.demo.vm(vm)["last_move"]), is_live)
            self.blixard(f"node uncordon {closed}")

    def test_a_person_is_added_by_mail_address_signs_in_and_is_removed(self):
        b = self.b
        self.open("access")
        b.click("Add a person")
        b.fill("Name or mail address", "otto@example.org")
        b.sees("already a user called otto", ".dry-run")
        b.fill("Name or mail address", "Eve@example.org")
        b.click("Viewer")
        b.fill("Tenant", "shop")
        b.sees("eve becomes viewer of shop", ".dry-run")
        self.look("add-person")
        b.click("Add")
        self.demo.tokens["eve"] = b.sees(r"blx1\S+", "dialog pre")[0]
        self.look("person-added")
        b.click("Close")
        self.sign_in("eve")
        b.sees("You are eve: viewer of shop")
        self.sign_in("alice")
        self.act("eve", "Remove")
        b.sees("This revokes 1 token", ".dry-run")
        self.look("remove-person")
        b.click("Remove")
        b.sees("eve was removed, with 1 token", "dialog")
        self.look("person-removed")
        code, _, _ = run("ctl", "--connect", self.demo.nodes[0].address, "whoami",
                         env={"BLIXARD_TOKEN": self.demo.tokens["eve"]})
        self.assertNotEqual(code, 0)
        self.assertNotIn("eve", [user["name"] for user in self.blixard("access list")["names"]])

    @full
    def test_the_dialogs_show_which_tokens_end_with_a_token_or_a_person_and_can_keep_one(self):
        b, nodes = self.b, self.demo.nodes

        def create(name, parent):
            out = run("token", "create", name, "-o", "json", env={"BLIXARD_TOKEN": parent["token"]})[1]
            return json.loads(out)["result"]

        def left():
            return [token["id"] for token in nodes.ok("token", "list")["tokens"] if token["name"] == "deploy"]

        nodes.ok("access", "grant", "mallory", "admin", "--tenant", "*")
        first, second = (nodes.ok("token", "create", "mallory") for _ in range(2))
        of_first, kept, dropped = create("deploy", first), create("deploy", second), create("deploy", second)
        self.addCleanup(nodes.ok, "token", "revoke", "deploy")
        self.open("access")
        self.act(first["id"], "Revoke")
        b.sees(f"Keep token {of_first['id']} of deploy Created by mallory .*This revokes 2 tokens", "dialog")
        self.look("revoke-token")
        self.submit("Revoke")
        self.assertCountEqual(left(), [kept["id"], dropped["id"]])
        self.close_toasts()
        b.run("scrollTo(0, 0)")  # or the row can be behind the top bar
        self.act("mallory", "Remove")
        b.click(f"Keep token {kept['id']} of deploy")
        b.sees(f"This revokes 2 tokens.* stay valid.* token {kept['id']} of deploy.* --keep {kept['id']}",
               "dialog footer")
        self.look("keep-token")
        b.click("Remove")
        b.sees("mallory was removed, with 2 tokens", "dialog")
        self.assertEqual(left(), [kept["id"]])
        self.open("access")
        b.sees(f"{kept['id']} standalone", "[aria-label=Tokens]")
        b.keys(":token revoke" + ENTER)
        b.fill("ID", "deploy")
        b.sees(f"This revokes 1 token.* token {kept['id']} of deploy", ".dry-run")

    def test_an_operator_is_not_offered_the_tasks_of_an_admin(self):
        self.create("shop/till", "--image counter --stopped")
        self.sign_in("otto")
        for path, loaded in (("", "Recent events"), ("nodes", "leader"), ("access", "in use here"),
                             ("backups", "till unprotected"), ("vm/shop/till", "No policy backs up")):
            self.open(path)
            self.b.sees(loaded, "main")
            offered = self.b.run("return [...document.querySelectorAll('main button')].map(e => e.textContent).join()")
            self.assertNotRegex(offered, "Add a|Set up|Remove|notified")

    def test_pasted_text_reaches_the_guest(self):
        b, text = self.b, "".join(map(chr, range(32, 127)))
        (self.directory / "paint.raw").write_bytes(painting_disk.image())
        self.blixard(f"image add paint {self.directory}/paint.raw")
        self.create("paint", "--image paint")
        eventually("the guest waits for keys", lambda: "^" in self.console("paint"))
        self.open("vm/default/paint")
        b.click("Type text")
        b.devtools("Input.insertText", text="grün")  # as a paste or a phone's keyboard does
        b.sees("no key for ü", ".typing")
        self.look("typing")
        b.fill("Text to type", text)
        b.click("Type and Enter")
        eventually(lambda: f"the guest has it: {self.console('paint')!r}", lambda: text in self.console("paint"))

    def test_below_a_sub_path_nobody_can_sign_in(self):
        (self.demo.served / "blixard").symlink_to(ROOT / "apps/page/site")
        self.b.go(self.demo.mirror + "/blixard/")
        self.b.sees("needs a host name of its own", "h1")
        self.assertEqual(self.b.count("input"), 0)
        self.look("sub-path")
        self.b.go(self.url)


if __name__ == "__main__":
    main()
