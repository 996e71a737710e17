#!/usr/bin/env python3
"""The web page in a real browser: what people come to it for, without a shell.

    page_test.py --pictures      also draws the pictures of apps/page/README.md anew

All stories share one cluster and one browser, and each leaves the cluster as it found it. After each, the browser must
have nothing to complain of: no exception, and nothing that the content security policy has forbidden.
"""
import pathlib
import shutil
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import counting_disk  # noqa: E402
from browser import BACKSPACE, CONTROL, DOWN, END, ENTER, ESCAPE, Browser  # noqa: E402
from harness import eventually, full, main  # noqa: E402
from demo_cluster import VMS, Scene  # noqa: E402

PICTURES = "--pictures" in sys.argv
DESK, PHONE = (1280, 800), (390, 800)
MARKUP = "<img src=x onerror=alert(1)>\"'ü"
LOSE_FIRST_ANSWER = """
    let changes = 0;
    window.realFetch = window.fetch;
    window.fetch = (url, options) => realFetch(url, options).then(answer =>
      options?.method === 'POST' && !changes++ ? Promise.reject(new Error('lost')) : answer);
"""


class Stories(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = cls.folder = pathlib.Path(tempfile.mkdtemp(prefix="blixard-test."))
        cls.addClassCleanup(shutil.rmtree, folder, ignore_errors=True)
        cls.scene = Scene(folder)
        cls.addClassCleanup(cls.scene.nodes.end)
        cls.scene.start()
        cls.url = cls.scene.nodes[0].ready["http"]
        cls.b = Browser(folder)
        cls.addClassCleanup(cls.b.end)
        cls.b.go(cls.url)

    def setUp(self):
        self.b.screen(*DESK)
        self.sign_in("alice")
        self.open("")

    def tearDown(self):
        self.assertEqual(self.b.complaints(), [])
        asked = self.b.run("return performance.getEntriesByType('resource').map(entry => entry.name)")
        self.assertEqual([url for url in asked if not url.startswith(self.url)], [])

    def sign_in(self, name):
        found = self.b.sees(r"Sign in to|Sign out (\w+)")
        if found[1] == name:
            return
        if found[1]:
            self.b.click("Sign out " + found[1])
        self.b.fill("Token", self.scene.tokens[name] + ENTER)
        self.b.sees("Sign out " + name)

    def open(self, path):
        self.b.keys(ESCAPE)
        self.close_news()
        self.b.go(f"{self.url}/#/{path}")
        self.b.sees(".", "main h1")

    def close_news(self):
        self.b.run("document.querySelectorAll('.toast .close').forEach(button => button.click())")

    def keep_news(self):
        """Good news stays, however slow the machine is."""
        def last(ms):
            script = "import('/components/toasts.js').then(m => arguments[1](m.goodNews.shownMs = arguments[0]))"
            self.b.call("/execute/async", {"script": script, "args": [ms]})
        last(3_600_000)
        self.addCleanup(last, 8000)

    def picture(self, name):
        if PICTURES:
            self.close_news()
            self.b.picture(ROOT / f"apps/page/pictures/{name}.png")

    def test_a_wrong_token_is_refused_and_a_right_one_is_kept_from_scripts(self):
        b = self.b
        b.click("Sign out alice")
        b.fill("Token", "blx1wrong" + ENTER)
        b.sees(".", "[role=alert]")
        self.assertNotIn("web-1", b.text())
        self.sign_in("alice")
        b.sees(r"^Live from host-1$", ".liveness")
        self.assertNotIn("blx1", b.run("return document.cookie + JSON.stringify([localStorage, sessionStorage])"))

    def test_a_cause_of_waiting_is_found_from_the_overview_and_mended(self):
        b = self.b
        b.sees("Everything is all right", "h1")
        fourth = self.scene.add_host("--label", "ssd=true")
        self.addCleanup(fourth.end)
        self.scene.nodes.wait_voters()
        self.scene.shell("blixard vm create reports --vcpus 2 --memory 11G --require ssd=true --label team=office")
        self.addCleanup(self.scene.shell, "blixard vm delete reports --now")
        self.scene.shell("blixard wait vm reports")
        self.scene.shell("blixard cluster remove 4 --no-drain")
        b.sees("1 thing needs you", "h1")
        b.sees(r"May one host fail\? Yes .* If it failed now host-1 .* VMs start elsewhere")
        self.picture("overview")
        b.click("pending", ".needs a")
        b.sees(r"Why it waits .*host-1.* needs label ssd=true.* needs 11 GiB memory.* What would help: ", ".why")
        self.picture("waiting")
        b.click("Change the VM")
        b.fill("Memory", "1G")
        b.fill("No require", "ssd")
        b.sees(r"^blixard vm set reports --memory 1G --no-require ssd$", "dialog .command pre")
        b.keys(ENTER)
        b.sees("running on host-", ".standing")
        self.assertEqual((b.count(".why"), self.scene.vm("reports")["memory_bytes"]), (0, 1 << 30))

    def test_a_vm_is_found_by_keys_alone_and_its_console_takes_what_is_typed(self):
        b = self.b
        b.keys("/shop web")
        b.sees(r"^web-1 web-2 web-3$", ".rows .of-name")
        b.keys(DOWN + DOWN + ENTER)
        b.sees("web-2", "h1")
        b.sees(r"web-2\$", ".xterm-accessibility-tree")
        b.keys("thead -5 /etc/os-release" + ENTER)
        b.sees(r"NAME=.*web-2\$", ".xterm-accessibility-tree")
        b.keys("echo $((6 * 7)) answerz" + BACKSPACE + "s" + ENTER)
        b.sees("42 answers", ".xterm-accessibility-tree")
        self.assertIn("42 answers", "\n".join(self.scene.shell("blixard vm logs web-2")["lines"]))
        b.sees(r"Memory [\d.]+ [KM]iB", ".charts")
        b.sees("created alice", ".events")
        self.picture("console")
        b.keys("]", holding=CONTROL)
        b.keys(ESCAPE)
        b.sees(rf"^3 of {len(VMS)} VMs$", "h1")

    def test_a_refused_vm_keeps_what_was_typed_and_its_command_works_in_a_shell(self):
        b = self.b
        b.keys("ccache")
        b.fill("Memory", "64G")
        b.fill("Label", "app=shop 'note=two words'" + ENTER)
        b.sees(r"No node can take .*needs 64 GiB memory.* What would help: ", "dialog [role=alert]")
        b.fill("Memory", "512M")
        b.click("More")
        b.click("Stopped")
        line = b.sees(r"^blixard vm create cache .*--stopped$", "dialog .command pre")[0]
        by_shell = self.scene.shell(line.replace("cache", "twin"))
        b.click("Create")
        b.sees("stopped", ".standing")
        by_page = self.scene.vm("cache")
        for vm in (by_page, by_shell):
            self.assertEqual((vm["memory_bytes"], vm["labels"]), (512 << 20, {"app": "shop", "note": "two words"}))
        self.scene.shell("blixard vm delete cache twin --now")

    def test_a_deleted_vm_is_taken_back(self):
        b = self.b
        self.keep_news()
        self.open("vm/default/staging")
        b.click("More")
        b.click("Delete")
        b.sees(r"^blixard vm delete staging$", "dialog .command pre")
        b.keys(ENTER)
        b.click("Undo")
        b.sees(rf"\b{len(VMS) - 1} VMs$", "h1")
        b.click("Undelete")
        b.sees("^stopped", ".standing")
        self.assertEqual(self.scene.vm("staging")["labels"]["env"], "staging")

    def test_of_two_deleted_vms_with_one_name_the_chosen_one_is_taken_back(self):
        b = self.b
        for memory in ("100M", "200M"):
            self.scene.shell(f"blixard vm create old --stopped --memory {memory} --tenant crm")
            self.scene.shell("blixard vm delete old --tenant crm")
            self.scene.shell("blixard wait vm old --for deleted --tenant crm")
        self.open("activity")
        b.sees(r"^crm/old deleted .* crm/old deleted", ".things")
        b.click("Undelete", ".things li:nth-child(2) button")
        b.click("Undelete")
        self.addCleanup(self.scene.shell, "blixard vm delete old --now --tenant crm")
        b.sees("Size 1 vCPU, 100 MiB", "main")

    def test_namesakes_are_told_apart_by_tenant_and_a_second_try_does_nothing_twice(self):
        b = self.b
        for tenant in ("crm", "default", "shop"):
            self.scene.shell(f"blixard vm create twin --tenant {tenant} --stop-timeout 1 --label of={tenant == 'crm'}")
            self.addCleanup(self.scene.shell, f"blixard vm delete twin --now --tenant {tenant}")
        self.open("vm/default/twin")
        b.click("Stop")
        b.sees("^blixard vm stop twin$", "dialog .command pre")
        self.assertNotIn("--tenant", b.text("dialog"))
        self.open("vms?q=twin+of=False+running")
        b.sees("^shop/twin twin$", ".rows .of-name")
        self.keep_news()
        b.run(LOSE_FIRST_ANSWER)
        self.addCleanup(b.run, "window.fetch = window.realFetch")
        b.click("Choose all")
        b.click("Restart")
        b.click("Restart")
        b.sees("It may have been done", "dialog")
        b.click("Restart")
        b.sees("2 VMs: told to restart", ".toasts")
        told = self.scene.shell("blixard event list --name twin --kind vm.restart")["events"]
        self.assertEqual(sorted(event["tenant"] for event in told), ["default", "shop"])

    def test_a_search_for_a_host_or_a_label_finds_no_longer_one(self):
        script = """const [queries, done] = arguments, exact = ['host-12', 'env=production'];
            import('/lib/search.js').then(({ found }) => done(queries.filter(query =>
              found(query, [{ exact, text: ['web', ...exact].join(' ') }], ['host-1', 'host-12']).length)));"""
        finding = ["host-12", "host", "env=production", "env=", "prod"]
        queries = [*finding, "host-1", "env=prod"]
        self.assertEqual(self.b.call("/execute/async", {"script": script, "args": [queries]}), finding)

    def test_a_host_is_drained_after_a_look_at_what_would_happen(self):
        b = self.b
        host = "[aria-label=host-3] "
        self.open("hosts")
        had = b.sees(r"VMs ([1-9]\d*) VM", host)[1]
        b.click("Drain", host + "button")
        b.sees(rf"{had} VMs? moves? .* to host-[12]", "dialog .notice")
        self.picture("drain")
        b.click("Drain")
        b.sees("VMs 0 VMs", host)
        self.assertEqual(self.scene.shell("blixard vm list --node host-3")["vms"], [])
        b.click("Undrain")
        b.sees("3 hosts ready", "h1")
        self.open("activity")
        b.sees(r"host-3 [^:]*drain[^:]* alice", ".events")

    def test_a_viewer_is_offered_no_change_and_an_operator_is_told_who_can_help(self):
        b, nodes = self.b, self.scene.nodes
        self.sign_in("bob")
        for path, says in (("vm/default/mail", "History"), ("hosts", "leader"), ("vms", "web-1")):
            self.open(path)
            b.sees(says, "main")
            self.assertNotRegex(b.text("button, summary"), "Stop|Change|Drain|Add a host|Create VM|From a file")
        nodes.ok("access", "grant", "dora", "viewer", "--tenant", "*")
        nodes.ok("access", "grant", "dora", "operator", "--tenant", "crm")
        self.scene.tokens["dora"] = nodes.ok("token", "create", "dora")["word"]
        self.sign_in("dora")
        self.open("vm/default/mail")
        b.click("More")
        b.sees("^Explain vm explain Read its log vm logs$", ".title .menu button")
        self.open("")
        b.keys(":vm stop" + ENTER)
        b.fill("Name", "mail" + ENTER)
        b.sees(r"dora is .*viewer.* access grant dora operator", "dialog [role=alert]")
        self.assertEqual(self.scene.vm("mail")["desired"], "running")
        self.open("activity?only=refused")
        b.sees(r"mail .* dora", ".events")

    @unittest.skipUnless(shutil.which("qemu-system-x86_64"), "QEMU is not installed")
    @full
    def test_an_image_is_uploaded_and_a_backup_is_downloaded_and_restored(self):
        b, nodes = self.b, self.scene.nodes
        disk = self.folder / "counter.raw"
        disk.write_bytes(counting_disk.image())
        host = self.scene.add_host("--backend", "qemu", "--disk", "1G")
        self.addCleanup(host.end)
        self.addCleanup(self.scene.shell, f"blixard cluster remove {host.number} --yes --no-drain")
        self.open("vms")
        self.keep_news()
        b.click("From a file")
        b.click("Upload an image")
        b.choose("File", disk)
        b.fill("Image", "counter" + ENTER)
        b.sees("Image counter: added blixard image add counter FILE", ".toasts")
        nodes.ok("vm", "create", "first", "--image", "counter", "--memory", "32M", "--backend", "qemu")
        self.addCleanup(self.scene.shell, "blixard vm delete first --now --force --yes")
        nodes.ok("wait", "vm", "first")
        self.open("vm/default/first")
        b.click("More")
        b.click("Copy a file out of it")
        b.fill("From", "first:/etc/hostname" + ENTER)
        b.sees("agent", "dialog [role=alert]")
        for item, button, said in (("List its backups", None, "There are none"),
                                   ("Test its backup", "Test", "knows no target"),
                                   ("Restore a backup beside it", "Restore", "knows no target")):
            self.open("vm/default/first")
            b.click("More")
            b.click(item)
            if button:
                b.click(button, "dialog button")
            b.sees(said, "dialog .outcome")
        self.open("vm/default/first")
        b.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.folder))
        b.click("More")
        b.click("Download a backup")
        b.click("Download")
        eventually("the browser has saved it", (self.folder / "first.tar").exists)
        self.open("vms")
        b.click("From a file")
        b.click("Restore a backup")
        b.choose("File", self.folder / "first.tar")
        b.click("Stopped")
        b.fill("VM", "second" + ENTER)
        b.sees("second: restored", ".toasts")
        self.addCleanup(self.scene.shell, "blixard vm delete second --now --yes")
        b.sees("Size 1 vCPU, 32 MiB", "main")

    def test_what_users_write_stays_text(self):
        b = self.b
        self.scene.nodes.ok("vm", "create", "odd", "--stopped", "--label", "note=" + MARKUP, "--command", "x" * 1000)
        self.addCleanup(self.scene.shell, "blixard vm delete odd --now")
        self.open("vm/default/odd")
        b.click("note=" + MARKUP)
        b.sees("^odd$", ".rows .of-name")
        self.open("vm/default/%3Cimg%20src=x%3E" + "y" * 1000)
        b.sees("<img src=x>y{1000}", "h1")
        self.assertEqual(b.count("main img"), 0)
        self.assertTrue(b.fits())

    def test_every_screen_fits_a_phone(self):
        self.b.screen(*PHONE, dark=True)
        for path, says in (("vms", "web-1"), ("vm/default/db", "History"), ("hosts", "leader"), ("activity", "created"),
                           ("", "Last events")):
            self.open(path)
            self.b.sees(says, "main")
            self.assertTrue(self.b.fits(), path)

    def test_any_command_is_run_from_its_form(self):
        b = self.b
        self.keep_news()
        b.keys(":quota set" + ENTER)
        b.fill("Tenant", "shop")
        b.fill("vCPUs", "7" + ENTER)
        b.sees("Done blixard quota set shop --vcpus 7", ".toasts")
        b.keys(":quota list" + ENTER)
        b.sees("shop 7", "dialog table")

    def test_a_command_in_a_hint_is_read_as_it_is_written(self):
        script = """const [lines, done] = arguments;
            import('/data/commands.js').then(({ commandLine, parseCommand }) => done(lines.map(line => {
              const found = parseCommand(line);
              return found && commandLine(found.command.name, found.values);
            })));"""
        known = ["blixard vm stop a b --force --tenant shop", "blixard vm exec db --tenant shop -- df -h",
                 "blixard vm set db --label 'a=it'\\''s' --label b=2", "blixard vm logs db -n 5"]
        unknown = ["vm stop a --fast", "vm fly a", "node uncordon 1 2", "blixard guest"]
        self.assertEqual(self.b.call("/execute/async", {"script": script, "args": [known + unknown]}),
                         known + [None] * len(unknown))

    def test_a_tab_that_slept_catches_up_and_one_whose_token_is_revoked_shows_nothing(self):
        b, nodes = self.b, self.scene.nodes
        nodes.ok("access", "grant", "carol", "viewer", "--tenant", "*")
        token = nodes.ok("token", "create", "carol")
        self.scene.tokens["carol"] = token["word"]
        self.sign_in("carol")
        self.open("vms")
        tab = b.call("/window")
        b.call("/window", {"handle": b.call("/window/new", {"type": "tab"})["handle"]})
        self.scene.shell("blixard vm set grafana --label woke=up")
        b.call("/window", {"handle": tab})
        b.sees("woke=up", ".rows")
        nodes.ok("token", "revoke", token["id"])
        b.sees("^Sign in to", "body")
        self.assertNotIn("grafana", b.text())

    @full
    def test_a_thousand_vms_are_searched_and_deleted_and_are_one_line_of_activity(self):
        b = self.b
        self.open("vms")
        b.screen(*DESK, dark=True)
        b.sees("ci-runner-2 ci-runner-10", ".rows .of-name")
        self.picture("vms")
        self.scene.many([f"vm create load-{n} --stopped --label batch={n % 2}" for n in range(1000)])
        b.sees(rf"^1,0{len(VMS)} VMs$", "h1")
        self.assertLess(b.count(".rows .row"), 50)
        b.keys("/batch=1 load-99")
        b.sees("^load-99 load-991 load-993 load-995 load-997 load-999$", ".rows .of-name")
        b.fill("Find VMs", "load" + DOWN)
        b.keys(END)
        b.sees("^load-999$", ".cursor .of-name")
        b.click("Choose all")
        b.click("Delete")
        b.click("Now")
        b.fill("Type 1000 to confirm", "100" + ENTER)
        self.assertEqual(b.count("dialog .primary:disabled"), 1)
        b.keys("0" + ENTER)
        b.sees(rf"^0 of {len(VMS)} VMs$", "h1")
        self.open("activity")
        b.sees("1,000 VMs", ".events")

    @full
    def test_without_its_host_or_a_majority_it_says_so_and_recovers_by_itself(self):
        b, nodes = self.b, self.scene.nodes
        self.open("vms")
        for frozen, says in ((nodes[1:3], "has no majority"), (nodes[:1], "does not answer")):
            for node in frozen:
                self.addCleanup(node.resume)
                node.suspend()
            b.sees(rf"This host {says}\. This is how things were at \d\d:\d\d:\d\d", ".banner")
            b.sees("^Not live$", ".liveness")
            self.assertIn("web-1", b.text(".rows"))
            self.assertEqual(b.count(".top .primary:disabled"), 1)
            for node in frozen:
                node.resume()
            b.sees("^Live", ".liveness")
        nodes.wait_ready()
        self.scene.shell("blixard vm set mail --label seen=again")
        b.sees("seen=again", ".rows")


if __name__ == "__main__":
    sys.argv = [word for word in sys.argv if word != "--pictures"]
    main()
