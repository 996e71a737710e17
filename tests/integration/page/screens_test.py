#!/usr/bin/env python3
"""Drives the screens for storage, backups, networks, access and notifications, and checks how all screens look."""
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from browser import BACKSPACE, ENTER  # noqa: E402
from furnished_cluster import FurnishedCluster  # noqa: E402
from harness import eventually, full, main  # noqa: E402
from page_case import DESKTOP, PHONE, PageCase  # noqa: E402
from receiver import Receiver  # noqa: E402

# For each screen, text that a viewer of the tenant "shop" sees once it has loaded.
SCREENS = {
    "": "service shop/storefront.*Recent events",
    "vms": "shop/cart",
    "vm/shop/orders": "History.*Snapshots",
    "nodes": "leader",
    "node/host-1": "CPU .*% .* Pools .*default .*History",
    "activity": "created",
    "storage": "shop/cart .*shop/uploads",
    "storage?tab=pools": "host-3",
    "storage?tab=images": "debian-12",
    "storage?tab=snapshots": "cart@before-upgrade",
    "backups": r"shop/cart (just now|\d+ minutes? ago).* nightly .*shop/orders unprotected",
    "backups?tab=policies": "daily at 02:00 UTC",
    "backups?tab=targets": "shop/cart .*this",
    "backups/shop/cart": "Last good backup.* good .*nightly",
    "networks?from=shop/cart&to=orders&port=5432": r"No .*vm explain.*10\.80\.0\.0/24.*db-in.*storefront",
    "access": "vera .*Quotas.* 2 of 2",
    "notifications": "webhook, json|Only admins",
}


class Screens(PageCase):
    cluster_class = FurnishedCluster

    def visit_all(self, look):
        for path, text in SCREENS.items():
            with self.subTest(path):
                self.open(path)
                self.b.sees(text, "main")
                self.b.sees("^(?!.*(Checking|Loading)…)", "main")
                self.inspect(f"{look}-{path}")
                yield path

    def test_every_screen_is_accessible_for_an_admin_on_a_desktop(self):
        b = self.b
        list(self.visit_all("desktop"))
        b.keys("cshop-2")
        b.click("No image")
        b.click("Disks")
        b.sees("would run", ".dry-run")
        self.inspect("desktop-create")

    def test_vms_are_sorted_by_address_usage_and_last_backup(self):
        b = self.b
        self.open("vms")
        b.sees(r"shop/cart running host-\d 10\.80\.0\.\d+ [\d.]+ of 1 \d+M of 32M \d+[sm] ago", ".rows")
        for column, first in (("Address", "shop/cart shop/orders office/files"), ("Address", "office/files"),
                              ("CPU", "shop/cart"), ("Last backup", "office/files shop/orders shop/cart"),
                              ("Memory", "shop/cart")):
            b.click(column)
            b.sees(f"^{first} ", ".rows .col-name")

    def test_charts_have_axes_a_range_and_the_values_under_the_pointer(self):
        b = self.b
        for path in ("node/host-1", "vm/shop/cart"):
            self.open(path)
            b.sees("0 % .*100 %", ".dygraph-axis-label-y")
            b.click("24h")
            b.sees(r"\d\d [A-Z][a-z]{2}", ".dygraph-axis-label-x")  # the date at midnight
            x, y = b.run("""const plot = document.querySelector('.plot');
                plot.scrollIntoView({ block: 'center' });
                return [plot.getBoundingClientRect().right - 4, plot.getBoundingClientRect().top + 50]""")
            b.devtools("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
            b.sees(r"^Statistics [\d-]+ [\d:]+Z .* Memory [\d.]+[MG]", "[aria-label=Statistics]")

    def test_activity_is_filtered_by_text_user_and_time_and_lists_finished_tasks(self):
        b = self.b
        self.open("activity")
        b.fill("Filter by text", "UPLOADS created")
        b.sees(r"^\S+ \S+ disk shop/uploads created [^:]* alice$", ".events")
        b.fill("Filter by text", "cart")
        b.choose("Filter by time", "1h")
        b.click("Finished tasks")
        self.demo.nodes.ok("snapshot", "create", "cart@by-another", "--tenant", "shop")
        self.addCleanup(self.blixard, "snapshot delete cart@by-another --tenant shop")
        b.sees(r"by-another done .*snapshot shop/cart@before-upgrade done \S+ \S+ \d+s alice", ".list")
        b.choose("Filter by user", "alice")
        b.sees("^(?!.*by-another).*before-upgrade", ".list")
        self.inspect("desktop-finished-tasks")
        self.open("activity?since=1ms")
        b.sees("No events", "main")

    def test_the_create_form_warns_until_somebody_can_log_in_and_hashes_the_password(self):
        b = self.b
        b.keys("cdebian")
        b.click("Image or snapshot")
        b.choose("Image", "debian-12")
        b.sees("Nobody can log in", ".dry-run")
        b.fill("Password", "pä ss")
        shown = b.sees(r"\$6\$([^$]+)\$[./\w]+", "dialog .command")
        expected = subprocess.check_output(["openssl", "passwd", "-6", "-salt", shown[1], "pä ss"], text=True)
        self.assertEqual(shown[0], expected.strip())
        b.sees("^The VM would run(?!.*Nobody)", ".dry-run")
        b.click("Start and stop")
        b.click("Stopped")
        b.fill("Password", "submitted at once" + ENTER)
        b.sees("debian", "h1")
        self.addCleanup(self.blixard, "vm delete debian --now")
        self.assertTrue(self.blixard("vm show debian")["first_boot"]["has_password"])

    def test_a_restore_test_that_was_not_tried_shows_its_reason_until_one_passes(self):
        b, why = self.b, "could not be tested: tenant 'shop' may have 2 VMs"
        self.blixard("policy set nightly --test on")
        self.addCleanup(self.blixard, "policy set nightly --test off")
        self.assertNotEqual(self.demo.nodes.ctl("backup", "test", "shop/cart")[0], 0)
        b.sees(why, ".issues")
        for path, text in (("backups", f"{why}.* restore test not tried"), ("backups?tab=policies", f"cart: .*{why}"),
                           ("vm/shop/cart", f"restore test not tried.*{why}")):
            self.open(path)
            b.sees(text, "main")
            self.inspect(f"untested-{path}")
        self.blixard("quota set shop --vms 3")
        self.addCleanup(self.blixard, "quota set shop --vms 2")
        self.blixard("backup test shop/cart --expect done")
        b.sees("^(?!.*not tried).*restore test passed", "main")

    def test_a_vm_that_needs_no_backups_is_not_called_unprotected(self):
        self.blixard("vm set office/files --label backup=none")
        self.addCleanup(self.blixard, "vm set office/files --no-label backup")
        self.open("backups")
        self.b.sees("office/files exempt", "main")

    def test_the_overview_shows_usage_and_a_drain_says_how_much_it_copies(self):
        b = self.b
        b.sees("CPU used Memory used Disk used Allocated", "main")
        self.open(f"node/host-{self.blixard('vm show cart --tenant shop')['node']}")
        b.find("button", "Prepare for a reboot")
        b.click("Drain")
        b.sees(r"Up to [\d.]+[MG] of disk replicas will be copied", "dialog")

    @full
    def test_every_screen_fits_a_phone_in_the_dark_theme(self):
        b = self.b
        b.screen(*PHONE, dark=True)
        self.addCleanup(b.screen, *DESKTOP)
        list(self.visit_all("phone"))
        b.click("Menu")
        self.inspect("phone-menu")
        b.click("Storage")
        b.sees("Storage is healthy", "h1")
        b.click("Create VM")
        b.click("No image")
        b.fill("Name", "no good")
        b.sees("not a valid name", ".error")
        self.inspect("phone-create")

    def test_a_viewer_of_one_tenant_sees_nothing_of_others_and_can_change_only_own_tokens(self):
        b = self.b
        self.sign_in("vera")
        for path in self.visit_all("viewer"):
            self.assertNotRegex(b.text("main"), r"office|grafana|bob|\bops\b", path)
            self.assertEqual(b.count("main [role=alert]"), 0, path)
            commands = b.run("return [...document.querySelectorAll('.menu code')].map(code => code.textContent)")
            self.assertLessEqual(set(commands), {"token revoke", "vm explain", "vm logs", "export", "backup list"})
            self.assertNotRegex(b.text("main button"), r"Add\b|Create a (?!token)|Set|Restore|Back up|Drain|Take", path)
        self.assertNotIn("Notifications", b.text("nav"))

    @full
    def test_a_disk_is_created_resized_attached_detached_and_deleted(self):
        b = self.b
        b.keys("5")
        b.click("Create a disk")
        b.fill("Disk", "logs")
        b.fill("Size", "1G")
        b.fill("Tenant", "office")
        self.submit("Create")
        self.act("office/logs", "Resize or limit")
        b.fill("Size", "2G")
        self.submit("Save")
        self.act("office/logs", "Attach to a VM")
        b.fill("VM", "files")
        self.submit("Attach")
        b.sees("office/files logs 2G", "[aria-label='Disks of VMs']")
        self.act("office/logs", "Detach")
        self.submit("Detach")
        b.sees("office/logs 2G", "[aria-label='Detached disks']")
        self.act("office/logs", "Delete")
        self.submit("Delete")
        self.assertEqual([disk["name"] for disk in self.blixard("disk list --detached")["disks"]], ["uploads"])

    def test_a_list_that_cannot_be_read_is_an_issue(self):
        b = self.b
        b.devtools("Network.enable")
        b.devtools("Network.setBlockedURLs", urls=["*/v1/cluster/status*"])
        self.addCleanup(b.devtools, "Network.setBlockedURLs", urls=[])
        self.blixard("vm set mail --label changed=yes")
        b.keys("7")
        b.sees("unknown problems cannot be checked", ".issues")

    def test_a_long_table_has_a_filter_and_pages(self):
        b = self.b
        self.demo.run_batch([f"disk create spare-{n:02} --size 1M" for n in range(25)])
        self.addCleanup(self.demo.run_batch, [f"disk delete spare-{n:02}" for n in range(25)])
        self.open("storage")
        b.click("Next")
        b.sees("21 to 26 of 26", ".pager")
        b.fill("Filter Detached disks", "SPARE-1 3")
        b.sees("^spare-13$", "[aria-label='Detached disks'] [data-title=Disk]")

    @full
    def test_an_outdated_replica_comes_first_until_its_node_is_back(self):
        b = self.b
        cart = self.blixard("vm show cart --tenant shop")
        # The page and the guest must stay up.
        if cart["node"] != 1:
            self.blixard("vm migrate cart --tenant shop --to host-1")

        def replicas():
            copies = self.blixard("disk show cart --tenant shop")["copies"]
            return [copy["state"] for copy in copies] == ["sync", "sync"] and [copy["node"] for copy in copies]

        [other] = [self.demo.nodes.node(n) for n in eventually("two replicas are in sync", replicas) if n != 1]
        self.open("storage")
        other.kill()
        try:
            b.sees(r"VM shop/cart has 1 of 2 replicas in sync", ".issues")
            b.sees(f"host-{other.number}: out of date", ".replicas")
            self.screenshot("storage")
            self.open("nodes")
            b.sees(r"(?s)Network paths.*host-1\s+–\s+(down\s+[\d.]+ ms|[\d.]+ ms\s+down).*unknown")
            self.inspect("paths")
            self.open("storage")
        finally:
            other.start()
        b.sees("Storage is healthy", "h1")
        self.demo.nodes.wait_ready()

    def test_a_vm_is_created_from_a_snapshot_with_the_choices_of_the_cluster(self):
        b = self.b
        self.open("storage?tab=snapshots")
        self.act("shop/cart@before-upgrade", "Create a VM")
        b.fill("Name", "copy")
        b.sees("may have 2 VMs", "dialog .error, dialog [role=alert]")
        b.fill("Tenant", "office")
        b.choose("Image", "debian-12")
        b.sees("would run on", ".dry-run")  # so that the dialog does not change during the click
        b.choose("Connect to", "office")
        b.sees(r"would run on host-\d, with its disk on host-\d and host-\d", ".dry-run")
        self.screenshot("create")
        b.sees("^blixard vm create copy --vcpus 1 --memory 1G --image debian-12 --network office --tenant office$",
               "dialog .command pre")

    def test_a_backup_is_protected_and_restored_as_a_new_vm(self):
        b = self.b
        self.blixard("quota set shop --vms 3")
        self.addCleanup(self.blixard, "quota set shop --vms 2")
        b.keys("6")
        b.sees("shop/orders unprotected", "main")
        self.screenshot("backups")
        b.click("shop/cart")
        row = eventually("the backup is listed", lambda: b.run(
            "return document.querySelector('.actions summary')?.ariaLabel")).removeprefix("Actions for ")
        self.act(row, "Protect")
        self.submit("Protect")
        b.sees("protected", "[data-title=Taken]")
        self.act(row, "Attach as a disk")
        b.sees(f"^blixard backup attach cart --of cart --taken {row} --tenant shop$", "dialog .command pre")
        b.click("Cancel")
        self.act(row, "Restore")
        b.click("A copy of the VM")
        b.fill("Name of the new VM", "cart-old")
        self.submit("Restore")
        self.addCleanup(self.blixard, "wait vm cart-old --tenant shop --for deleted")
        self.addCleanup(self.blixard, "vm delete cart-old --tenant shop --now --yes")
        b.sees("shop/cart-old", "h1")

    @full
    def test_a_policy_is_created_edited_paused_and_deleted(self):
        b = self.b
        self.open("backups?tab=policies")
        b.click("Create a policy")
        b.fill("Name", "evening")
        b.choose("Do", "stop")
        b.fill("Label", "hours=day")
        b.fill("At", "25:00" + ENTER)
        b.sees("25:00", "#field-at-help.error")
        b.fill("At", "19:30")
        self.submit("Create")
        self.act("evening", "Edit")
        b.fill("At", "20:15")
        b.fill("VM", "mail")
        b.sees("^blixard policy set evening --label hours=day --vm mail --at 20:15 --tenant default$",
               "dialog .command pre")
        b.fill("Label", BACKSPACE)
        b.sees("^blixard policy set evening --vm mail --at 20:15 --tenant default$", "dialog .command pre")
        self.submit("Save")
        b.sees("warning", ".toasts")  # it stays, and may cover the table
        b.run("document.querySelectorAll('.toasts .close').forEach(button => button.click())")
        self.act("evening", "Pause")
        self.submit("Pause")
        b.sees("evening stop, tenant default mail daily at 20:15 .*paused", "main")
        self.act("evening", "Delete")
        self.submit("Delete")
        self.assertEqual([policy["name"] for policy in self.blixard("policy list")["policies"]], ["nightly"])

    @full
    def test_networks_rules_and_services_are_changed_and_reachability_is_explained(self):
        b = self.b
        b.keys("7")
        b.sees("service shop/storefront", ".issues")
        b.fill("From", "shop/orders")
        b.fill("To", "cart")
        b.fill("Port", "80" + ENTER)
        b.sees("No VM 'orders' is stopped blixard vm explain shop/orders --reach cart:80", "main [role=status]")
        b.click("Create a network")
        b.fill("Name", "lab")
        b.fill("Subnet", "10.90.0.0/28")
        b.fill("DNS", "10.90.1.1")
        self.submit("Create")
        self.act("lab", "Edit")
        b.fill("DNS", BACKSPACE)
        b.choose("Outbound", "deny")
        self.submit("Save")
        b.sees("lab .*out: deny", "main [aria-label=Networks]")
        self.assertEqual(self.blixard("network show lab")["dns"], [])
        self.close_toasts()
        b.click("Create a rule")
        b.fill("Name", "ssh")
        b.fill("From address", "192.168.0.0/16")
        b.fill("Port", "22 8000-8100")
        self.submit("Create")
        b.sees("ssh allow 192.168.0.0/16 all VMs tenant default tcp 22, 8000-8100", "[aria-label='Firewall rules']")
        self.act("shop/storefront", "Edit")
        b.fill("Select", "tier=db")
        self.submit("Save")
        self.addCleanup(self.blixard, "service set storefront --tenant shop --select tier=web")
        b.sees("tier=db 0 of 1 VM orders", "[aria-label=Services]")
        for name in ("ssh", "lab"):
            self.act(name, "Delete")
            self.submit("Delete")
        b.sees(r"^(?!.*\b(ssh|lab)\b)", "main")

    @full
    def test_a_user_gets_a_role_and_a_token_and_loses_both(self):
        b = self.b
        b.keys("8")
        b.sees("tenant shop is at or near its quota", ".issues")
        b.click("Grant a role")
        b.fill("Name", "erin")
        b.choose("Role", "operator")
        b.fill("Tenant", "office")
        self.submit("Grant")
        self.close_toasts()
        self.act("erin", "Create a token")
        b.click("Create")
        b.sees("Copy the token now. .* blx1", "dialog .outcome")
        b.click("Close", "dialog footer button")
        [token] = [token for token in self.blixard("token list")["tokens"] if token["name"] == "erin"]
        self.act(token["id"], "Revoke")
        self.submit("Revoke")
        self.close_toasts()
        self.act("erin", "Revoke operator of office")
        self.submit("Revoke")
        b.sees("erin none", "[aria-label=Users]")
        b.sees("^(?!.*erin)", "[aria-label=Tokens]")
        self.blixard("quota set shop --pool default=100G")
        self.act("shop", "Edit")
        b.fill("Pool", BACKSPACE)
        b.fill("Memory", BACKSPACE)
        b.fill("vCPUs", "16")
        self.submit("Save")
        self.addCleanup(self.blixard, "quota set shop --vcpus none --memory 8G")
        b.sees("shop 2 of 2 2 of 16 64M, no limit", "[aria-label=Quotas]")

    def test_a_notification_target_is_added_and_tested(self):
        b = self.b
        receiver = self.enterContext(Receiver())
        b.keys("9")
        b.click("Add to Targets")
        b.click("Send to a webhook")
        b.fill("Name", "chat")
        b.fill("Webhook", receiver.url + "/hook")
        self.submit("Add")
        self.act("chat", "Send a test message")
        self.submit("Send")
        self.assertIn(b"test", b"".join(body for _, body in receiver.got("/hook")))
        b.sees("chat .* delivered", "main")
        self.act("ops", "Send a test message")
        b.click("Send")
        b.sees("refused|connect", "dialog [role=alert]")
        b.click("Cancel")
        self.act("chat", "Delete")
        self.submit("Delete")


if __name__ == "__main__":
    main()
