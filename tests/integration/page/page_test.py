#!/usr/bin/env python3
"""Runs typical tasks with VMs and nodes against the web UI in a real browser."""
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
from browser import BACKSPACE, CONTROL, DOWN, END, ENTER, ESCAPE  # noqa: E402
from demo_cluster import VMS  # noqa: E402
from harness import eventually, full, main  # noqa: E402
from page_case import DESKTOP, PageCase  # noqa: E402

MARKUP = "<img src=x onerror=alert(1)>\"'ü"
# Makes the first POST request fail in the browser after the node has processed it.
DROP_FIRST_RESPONSE = """
    let changes = 0;
    window.realFetch = window.fetch;
    window.fetch = (url, options) => realFetch(url, options).then(response =>
      options?.method === 'POST' && !options.body.includes('dry_run') && !changes++
        ? Promise.reject(new Error('lost')) : response);
"""


class WebUiTest(PageCase):
    def test_an_invalid_token_is_rejected_and_scripts_cannot_read_a_valid_one(self):
        b = self.b
        b.click("Sign out alice")
        b.fill("Token", "blx1wrong" + ENTER)
        b.sees(".", "[role=alert]")
        self.assertNotIn("web-1", b.text())
        self.sign_in("alice")
        b.sees(r"^Live from host-1$", ".connection")
        self.assertNotIn("blx1", b.run("return document.cookie + JSON.stringify([localStorage, sessionStorage])"))

    def test_a_key_is_ignored_while_the_page_loads(self):
        b = self.b
        b.devtools("Network.enable")
        b.devtools("Network.setBlockedURLs", urls=["*/openapi.json"])
        b.go("about:blank")
        b.go(self.url)
        b.sees(".", "main.sign-in [role=alert]")
        b.keys(ESCAPE)
        b.devtools("Network.setBlockedURLs", urls=[])
        b.sees("Sign out alice")

    def test_a_cause_of_a_pending_vm_is_found_from_the_overview_and_fixed(self):
        b = self.b
        b.sees("Everything is healthy", "h1")
        fourth = self.demo.add_node("--label", "ssd=true")
        self.addCleanup(fourth.end)
        self.demo.nodes.wait_voters()
        self.demo.shell("blixard vm create reports --vcpus 2 --memory 11G --require ssd=true --label team=office")
        self.addCleanup(self.demo.shell, "blixard vm delete reports --now")
        self.demo.shell("blixard wait vm reports")
        self.demo.shell("blixard cluster remove 4 --no-drain")
        b.sees("1 issue needs attention", "h1")
        b.sees(r"Can one node fail safely\? Yes .* If it fails host-1 .* VMs start on other nodes")
        b.sees("^critical VM reports is waiting for a node(?!.*no room)", ".issues")
        self.screenshot("overview")
        b.click("Open the VM")
        b.sees(r"Why this VM is waiting .*host-1.* needs label ssd=true.* needs 11G memory.* Suggested fix: ",
               ".diagnosis")
        self.screenshot("waiting")
        b.click("Edit the VM")
        b.fill("Memory", "1G")
        b.fill("Require", BACKSPACE)
        b.sees(r"^blixard vm set reports --memory 1G --no-require ssd$", "dialog .command pre")
        b.keys(ENTER)
        b.sees("running on host-", ".subtitle")
        self.assertEqual((b.count(".diagnosis"), self.demo.vm("reports")["memory_bytes"]), (0, 1 << 30))

    def test_a_vm_is_opened_with_the_keyboard_and_its_console_accepts_input(self):
        b = self.b
        b.keys("/shop web")
        b.sees(r"^web-1 web-2 web-3$", ".rows .col-name")
        b.keys(DOWN + DOWN + ENTER)
        b.sees("web-2", "h1")
        b.sees(r"web-2\$", ".xterm-accessibility-tree")
        b.keys("thead -5 /etc/os-release" + ENTER)
        b.sees(r"NAME=.*web-2\$", ".xterm-accessibility-tree")
        b.keys("echo $((6 * 7)) answerz" + BACKSPACE + "s" + ENTER)
        b.sees("42 answers", ".xterm-accessibility-tree")
        self.assertIn("42 answers", "\n".join(self.demo.shell("blixard vm logs web-2")["lines"]))
        b.sees(r"Memory [\d.]+[KM]", ".charts")
        b.sees("created alice", ".events")
        self.screenshot("console")
        b.keys("]", holding=CONTROL)
        b.keys(ESCAPE)
        b.sees(rf"^3 of {len(VMS)} VMs$", "h1")

    def test_a_rejected_form_keeps_its_input_and_its_command_line_works_in_a_shell(self):
        b = self.b
        b.keys("ccache")
        b.fill("Memory", "64G")
        b.fill("Labels", "app=shop, 'note=two words'" + ENTER)
        b.sees(r"No node can take .*needs 64G memory.* Suggested fix: ", "dialog [role=alert]")
        b.fill("Memory", "512M")
        b.sees(r"^The VM would run on host-\d\.$", ".dry-run")
        b.click("Start and stop")
        b.click("Stopped")
        line = b.sees(r"^blixard vm create cache .*--stopped$", "dialog .command pre")[0]
        from_shell = self.demo.shell(line.replace("cache", "twin"))
        b.click("Create")
        b.sees("stopped", ".subtitle")
        from_web_ui = self.demo.vm("cache")
        for vm in (from_web_ui, from_shell):
            self.assertEqual((vm["memory_bytes"], vm["labels"]), (512 << 20, {"app": "shop", "note": "two words"}))
        self.demo.shell("blixard vm delete cache twin --now")

    def test_a_deleted_vm_is_restored_from_the_trash(self):
        b = self.b
        self.keep_toasts()
        self.open("vm/default/staging")
        b.click("More")
        b.click("Delete")
        b.sees(r"^blixard vm delete staging$", "dialog .command pre")
        self.submit("Delete")
        b.click("Undo")
        b.sees(rf"\b{len(VMS) - 1} VMs$", "h1")
        b.click("Undelete")
        b.sees("^stopped", ".subtitle")
        self.assertEqual(self.demo.vm("staging")["labels"]["env"], "staging")

    def test_undelete_restores_the_selected_one_of_two_vms_with_the_same_name(self):
        b = self.b
        for memory in ("100M", "200M"):
            self.demo.shell(f"blixard vm create old --stopped --memory {memory} --tenant crm")
            self.demo.shell("blixard vm delete old --tenant crm")
            self.demo.shell("blixard wait vm old --for deleted --tenant crm")
        self.open("activity")
        b.sees(r"^crm/old crm/old", "[aria-label='Deleted VMs'] td a")
        b.click("Actions for crm/old", "tr:nth-child(2) summary")
        b.click("Undelete", ".menu button")
        b.click("Undelete")
        self.addCleanup(self.demo.shell, "blixard vm delete old --now --tenant crm")
        b.sees("Size 1 vCPU, 100M", "main")

    def test_vms_with_the_same_name_are_distinguished_by_tenant_and_a_retry_is_idempotent(self):
        b = self.b
        for tenant in ("crm", "default", "shop"):
            self.demo.shell(f"blixard vm create twin --tenant {tenant} --stop-timeout 1 --label of={tenant == 'crm'}")
            self.addCleanup(self.demo.shell, f"blixard vm delete twin --now --tenant {tenant}")
        self.open("vm/default/twin")
        b.click("Stop")
        b.sees("^blixard vm stop twin$", "dialog .command pre")
        self.assertNotIn("--tenant", b.text("dialog"))
        self.open("vms?q=twin+of=False+running")
        b.sees("^twin shop/twin$", ".rows .col-name")
        self.keep_toasts()
        b.run(DROP_FIRST_RESPONSE)
        self.addCleanup(b.run, "window.fetch = window.realFetch")
        b.click("Select all")
        b.click("Restart")
        b.click("Restart")
        b.sees("The command may still have been applied", "dialog")
        b.click("Restart")
        b.sees("2 VMs: restart requested", ".toasts")
        events = self.demo.shell("blixard event list --name twin --kind vm.restart")["events"]
        self.assertEqual(sorted(event["tenant"] for event in events), ["default", "shop"])

    def test_an_error_is_shown_beside_its_field_even_in_a_closed_group(self):
        b = self.b
        b.keys("cdb")
        b.sees("^VM 'db' exists", "#field-name-help.error")
        b.fill("Name", "cache")
        b.click("Health check")
        b.fill("Health", "sometimes")
        b.click("Health check")
        b.click("Create")
        b.sees("sometimes", "#field-health-help.error")
        self.assertEqual(b.run("return document.activeElement.getAttribute('aria-invalid')"), "true")
        b.click("More")
        self.assertEqual(b.text(".groups > :last-child label"), "If missing Succeed if the VM already exists with "
                         "matching settings Timeout", "a new flag of `vm create` belongs in a group")

    def test_a_warning_about_a_change_is_shown(self):
        b = self.b
        self.demo.shell("blixard vm create idle --stopped --iops 100")
        self.addCleanup(self.demo.shell, "blixard vm delete idle --now")
        self.open("vm/default/idle")
        b.click("Edit")
        b.fill("Label", "a=1")
        self.submit("Save")
        b.sees(r"1 warning\s+“IOPS” and “Bandwidth” have no effect, because the VM has no disk", ".toasts")
        self.inspect("warning")

    def test_an_edit_sends_only_the_changes_and_is_refused_after_another_change(self):
        b = self.b
        self.demo.shell("blixard vm create draft --label a=1 --label b=2 --priority 100 --node host-1 "
                        "--stop-timeout 1 --command 'sleep 999'")
        self.addCleanup(self.demo.shell, "blixard vm delete draft --now")
        self.keep_toasts()
        self.open("vm/default/draft")
        b.sees("running", ".subtitle")
        b.click("Edit")
        b.fill("Label", "b=2 c=3")
        b.sees("^The changes take effect immediately", ".dry-run")
        b.fill("Command", "sleep 1000")
        b.sees(r"^Needs a restart: Command\.$", ".dry-run")
        b.click("Placement")
        b.fill("Priority", BACKSPACE)
        b.choose("Node", "")
        self.demo.shell("blixard vm set draft --memory 300M")
        b.click("Save")
        b.sees("Somebody else has changed", "dialog [role=alert]")
        self.assertEqual(self.demo.vm("draft")["priority"], 100)
        eventually("the form shows the other change", lambda: b.value("Memory") == "300M")
        self.submit("Save")
        vm = self.demo.vm("draft")
        self.assertEqual((vm["labels"], vm["priority"], vm["placement"]["node"], vm["memory_bytes"]),
                         ({"b": "2", "c": "3"}, 500, 0, 300 << 20))
        b.sees("draft: updated Restart", ".toasts")
        b.click("More")
        b.click("Show as YAML")
        b.sees(r"^vms: draft: memory: 300M command: \S*sleep 1000.* label: b: .2. c: .3. stop_timeout: 1s$",
               ".document pre")

    def test_a_node_is_drained_after_a_preview(self):
        b = self.b
        self.open("nodes")
        b.click("host-3")
        b.sees(r"CPU \d+ %", "[aria-label=Statistics]")
        names = [vm["name"] for vm in self.demo.shell("blixard vm search host-3")["vms"]]
        b.sees(f"^{' '.join(names)}$", "[aria-label=VMs] [data-title=VM]")
        self.screenshot("node")
        b.click("Drain")
        b.sees(rf"{len(names)} VMs? migrates? .* to host-[12]", "dialog .notice")
        b.sees(f"VM {names[0]} is shut down, and boots on host-[12]", ".consequences")
        self.screenshot("drain")
        self.submit("Drain")
        b.sees("No VMs are on this node", "main")
        self.assertEqual(self.demo.shell("blixard vm list --node host-3")["vms"], [])
        b.keys(ESCAPE)
        self.act("host-3", "Undrain")
        b.sees("3 nodes ready", "h1")
        self.open("activity")
        b.sees(r"host-3 [^:]*drain[^:]* alice", ".events")

    def test_a_viewer_gets_no_action_buttons_and_a_denied_command_shows_the_required_grant(self):
        b, nodes = self.b, self.demo.nodes
        self.sign_in("bob")
        for path, text in (("vm/default/mail", "History"), ("nodes", "leader"), ("vms", "web-1")):
            self.open(path)
            b.sees(text, "main")
            self.assertNotRegex(b.text("button, summary"), "Stop|Edit|Actions|Add a host|Create VM")
        nodes.ok("access", "grant", "dora", "viewer", "--tenant", "*")
        nodes.ok("access", "grant", "dora", "operator", "--tenant", "crm")
        self.demo.tokens["dora"] = nodes.ok("token", "create", "dora")["token"]
        self.sign_in("dora")
        self.open("vm/default/mail")
        b.click("More")
        b.sees("^Explain placement vm explain Show log vm logs Show as YAML export$", ".title .menu button")
        self.open("")
        b.keys(":vm stop" + ENTER)
        b.fill("Tenant", "default")
        b.fill("Name", "mail" + ENTER)
        b.sees(r"dora is .*viewer.* access grant dora operator", "dialog [role=alert]")
        self.assertEqual(self.demo.vm("mail")["desired"], "running")
        self.open("activity?only=refused")
        b.sees(r"mail .* dora", ".events")

    @unittest.skipUnless(shutil.which("qemu-system-x86_64"), "QEMU is not installed")
    @full
    def test_an_image_is_uploaded_and_a_backup_is_downloaded_and_restored(self):
        b, nodes = self.b, self.demo.nodes
        disk = self.directory / "counter.raw"
        disk.write_bytes(counting_disk.image())
        node = self.demo.add_node("--backend", "qemu", "--disk", "1G")
        self.addCleanup(node.end)
        self.addCleanup(self.demo.shell, f"blixard cluster remove {node.number} --yes --no-drain")
        self.open("storage?tab=images")
        self.keep_toasts()
        b.click("Add to Images")
        b.click("Upload an image")
        b.choose_file("File", disk)
        b.click("Upload")
        b.sees("Image counter: added blixard image add counter FILE", ".toasts")
        nodes.ok("vm", "create", "first", "--image", "counter", "--memory", "32M", "--backend", "qemu")
        self.addCleanup(self.demo.shell, "blixard vm delete first --now --force --yes")
        nodes.ok("wait", "vm", "first")
        self.open("vm/default/first")
        b.click("More")
        b.click("Copy a file from the guest")
        b.fill("From", "first:/etc/hostname" + ENTER)
        b.sees("agent", "dialog [role=alert]")
        self.open("vm/default/first")
        b.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.directory))
        b.click("More")
        b.click("Download a backup")
        b.click("Download")
        eventually("the browser has saved the backup", (self.directory / "first.tar").exists)
        self.open("backups")
        b.click("Restore from a file")
        b.choose_file("File", self.directory / "first.tar")
        b.click("Stopped")
        b.fill("VM", "second" + ENTER)
        b.sees("second: restored", ".toasts")
        self.addCleanup(self.demo.shell, "blixard vm delete second --now --yes")
        b.sees("Size 1 vCPU, 32M", "main")

    def test_user_input_is_shown_as_text_and_not_as_html(self):
        b = self.b
        self.demo.nodes.ok("vm", "create", "odd", "--stopped", "--label", "note=" + MARKUP, "--command", "x" * 1000)
        self.addCleanup(self.demo.shell, "blixard vm delete odd --now")
        self.open("vm/default/odd")
        b.click("note=" + MARKUP)
        b.sees("^odd$", ".rows .col-name")
        self.open("vm/default/%3Cimg%20src=x%3E" + "y" * 1000)
        b.sees("<img src=x>y{1000}", "h1")
        self.assertEqual(b.count("main img"), 0)
        self.assertTrue(b.fits_width())

    def test_any_command_is_run_from_its_form(self):
        b = self.b
        self.keep_toasts()
        b.keys(":quota set" + ENTER)
        b.fill("Tenant", "shop")
        b.fill("vCPUs", "7" + ENTER)
        b.sees("Done blixard quota set shop --vcpus 7", ".toasts")
        b.keys(":quota list" + ENTER)
        b.sees("shop 7", "dialog table")

    def test_a_command_line_is_parsed_and_formatted_back(self):
        script = """const [lines, done] = arguments;
            import('/data/commands.js').then(({ commandLine, parseCommand }) => done(lines.map(line => {
              const found = parseCommand(line);
              return found && commandLine(found.command.name, found.values);
            })));"""
        known = ["blixard vm stop a b --force --tenant shop", "blixard vm exec db --tenant shop -- df -h",
                 "blixard vm set db --label 'a=it'\\''s' --label b=2", "blixard vm logs db -n 5"]
        unknown = ["vm stop a --fast", "vm fly a", "node uncordon 1 2", "blixard guest"]
        self.assertEqual(self.b.call("/execute/async", {"script": script, "args": [[*known, *unknown]]}),
                         [*known, *[None] * len(unknown)])

    def test_a_hidden_tab_catches_up_and_a_revoked_token_signs_the_user_out(self):
        b, nodes = self.b, self.demo.nodes
        nodes.ok("access", "grant", "carol", "viewer", "--tenant", "*")
        token = nodes.ok("token", "create", "carol")
        self.demo.tokens["carol"] = token["token"]
        self.sign_in("carol")
        self.open("vms")
        tab = b.call("/window")
        b.call("/window", {"handle": b.call("/window/new", {"type": "tab"})["handle"]})
        self.demo.shell("blixard vm set grafana --label woke=up")
        b.call("/window", {"handle": tab})
        b.sees("woke=up", ".rows")
        nodes.ok("token", "revoke", token["id"])
        b.sees("^Sign in to", "body")
        self.assertNotIn("grafana", b.text())

    @full
    def test_a_thousand_vms_are_searched_and_deleted_and_their_events_are_grouped(self):
        b = self.b
        self.open("vms")
        b.screen(*DESKTOP, dark=True)
        b.sees("ci-runner-2 ci-runner-10", ".rows .col-name")
        self.screenshot("vms")
        self.demo.run_batch([f"vm create load-{n} --stopped --label batch={n % 2}" for n in range(1000)])
        b.sees(rf"^1,0{len(VMS)} VMs$", "h1")
        self.assertLess(b.count(".rows .row"), 50)
        b.keys("/batch=1 load-99")
        b.sees("^load-99 load-991 load-993 load-995 load-997 load-999$", ".rows .col-name")
        self.open("vms?sort=-memory")
        b.sees("^(?!load).* load-0 load-1 ", ".rows .col-name")
        b.click("Name")
        b.fill("Find VMs", "load" + DOWN)
        b.keys(END)
        b.sees("^load-999$", ".cursor .col-name")
        b.click("Select all")
        b.click("Delete")
        b.click("Now")
        b.fill("Type 1000 to confirm", "100" + ENTER)
        self.assertEqual(b.count("dialog .primary:disabled"), 1)
        b.keys("0")
        b.click("Delete", "dialog .primary")
        b.sees(rf"^0 of {len(VMS)} VMs$", "h1")
        self.open("activity")
        b.sees("1,000 VMs", ".events")

    @full
    def test_without_the_node_or_a_majority_a_banner_is_shown_until_the_connection_recovers(self):
        b, nodes = self.b, self.demo.nodes
        self.open("vms")
        for frozen, text in ((nodes[1:3], "has no majority"), (nodes[:1], "is not responding")):
            for node in frozen:
                self.addCleanup(node.resume)
                node.suspend()
            b.sees(rf"This node {text}\. Showing data from [\d-]+ [\d:]+Z", ".banner")
            b.sees("^Not live$", ".connection")
            self.assertIn("web-1", b.text(".rows"))
            self.assertNotIn("running", b.text("main"))
            if len(frozen) == 2:
                b.sees("host-2 and host-3 do not respond. .*VMs are frozen", ".banner")
                b.sees("frozen host-1", ".rows")
                self.open("")
                b.sees("VMs Frozen .*host-2 unreachable .*host-3 unreachable", "main")
                self.open("vms")
            self.assertEqual(b.count(".top .primary:disabled"), 1)
            for node in frozen:
                node.resume()
            b.sees("^Live", ".connection")
        nodes.wait_ready()
        self.demo.shell("blixard vm set mail --label seen=again")
        b.sees("seen=again", ".rows")


if __name__ == "__main__":
    main()
