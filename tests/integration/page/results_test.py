#!/usr/bin/env python3
"""Tests that the web UI reports what the cluster has answered, and that its lists reach all of their items."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from browser import ENTER  # noqa: E402
from demo_cluster import DemoCluster  # noqa: E402
from harness import eventually, full, main  # noqa: E402
from task_case import TaskCase  # noqa: E402

RUNS = "--command 'sleep infinity' --stop-timeout 1"


class ShopCluster(DemoCluster):
    """Its VMs are processes. otto is an operator of the tenant "shop", and tina its admin."""

    size = 2
    vms = ()

    def start(self):
        super().start()
        for name, role in (("otto", "operator"), ("tina", "admin")):
            self.shell(f"blixard access grant {name} {role} --tenant shop")
            self.tokens[name] = self.nodes.ok("token", "create", name)["token"]


class ShopCase(TaskCase):
    cluster_class = ShopCluster

    def stopped(self, *names, flags=""):
        self.demo.run_batch([f"vm create {name} --stopped {flags}" for name in names])
        self.addCleanup(self.delete_all)

    def delete_all(self):
        self.demo.run_batch([line for vm in self.blixard("vm list")["vms"] for line in (
            f"vm set {vm['tenant']}/{vm['name']} --protection off", f"vm delete {vm['tenant']}/{vm['name']} --now",
        )] or ["whoami"])
        eventually("all VMs are gone", lambda: not self.blixard("vm list")["vms"])

    def open_command(self, name):
        self.open("")
        self.b.keys(":")
        self.b.fill("Find a command", name)
        self.b.click(name, ".palette code")


class Results(ShopCase):
    def test_undo_is_offered_only_for_a_vm_that_goes_to_the_trash(self):
        b = self.b
        for tenant in self.both_users():
            self.keep_toasts()
            for name, kept in (("gone", "0"), ("bare", "1d"), ("web", "1d")):
                self.blixard(f"cluster set --keep-deleted {kept}")
                self.stopped(f"{tenant}/{name}")
                self.open(f"vm/{tenant}/{name}")
                b.click("More")
                self.assertNotIn("Migrate", b.text(".menu"), "it has never been on a node")
                b.click("Delete")
                if name == "bare":
                    b.click("Keep disk")
                self.submit("Delete")
                b.sees(f"{name}: deletion requested", ".toast")
                self.assertEqual("Undo" in b.text(".toast"), name == "web")
            b.click("Undo")
            self.submit("Undelete")
            self.assertEqual(self.demo.vm(f"{tenant}/web")["phase"], "stopped")
        self.stopped("shop/gone")
        self.open("vm/shop/gone")
        self.assertNotIn("delet", b.sees(".*created.*", "[aria-label=History]")[0], "that was an earlier VM")
        with self.assertRaisesRegex(AssertionError, "has no node yet"):
            self.blixard("vm migrate web")

    def test_a_migration_is_reported_when_it_has_finished_and_is_listed_once(self):
        b = self.b
        self.keep_toasts()
        slow = """--command "sh -c 'trap : TERM; while :; do sleep 1; done'" --stop-timeout 4"""
        home = self.blixard(f"vm create app {slow} --wait")["node"]
        self.addCleanup(self.delete_all)
        self.open_command("vm migrate")
        b.fill("Name", "app")
        self.submit("Run")
        b.sees(f"^Started .*Migrate app to host-{3 - home}: finished", ".toast")
        self.assertEqual((b.count(".toast .good"), self.demo.vm("app")["node"]), (0, 3 - home))
        tasks = self.blixard("task list --vm app")["finished"]
        self.assertEqual([(task["state"], task["by"]) for task in tasks], [("done", "alice")])

    def test_a_deletion_in_two_tenants_counts_all_vms_and_names_the_one_that_stays(self):
        b = self.b
        self.stopped(*(f"old-{n}" for n in range(6)), *(f"shop/old-{n}" for n in range(3)))
        self.blixard("vm set old-2 --protection on")
        self.open("vms?q=tenant:default")
        b.sees("^6 of 9 VMs", "h1")
        self.open("vms?q=old")
        b.click("Select all")
        b.click("Delete")
        b.fill("Type 9 to confirm", "9")
        b.click("Delete", "dialog .primary")
        text = b.sees("^1 of 9 failed old-2 .*protected.*", "dialog .outcome")[0]
        self.assertNotRegex(text, "--|`")
        self.look("bulk-failure")
        eventually("the others are gone", lambda: [vm["name"] for vm in self.blixard("vm list")["vms"]] == ["old-2"])

        # The advice opens its own form, and the first form comes back afterwards.
        b.click("vm set old-2 with “Protection” off")
        b.click("Run", "dialog .primary")
        b.sees("^Delete 9 VMs", "dialog h2")
        self.assertFalse(self.demo.vm("old-2")["protected"])

    def test_errors_and_problems_name_fields_instead_of_flags_and_leave_quoted_text_alone(self):
        b = self.b
        self.blixard(f"vm create app {RUNS} --wait")
        self.addCleanup(self.delete_all)
        self.open_command("vm migrate")
        b.fill("Name", "app")
        b.click("Cold")
        b.click("Live")
        b.click("Run", "dialog .primary")
        b.sees("“Cold” and “Live” cannot be combined", "dialog")
        b.click("Live")
        b.fill("Max downtime", "--live")
        b.click("Cold")
        b.click("Run", "dialog .primary")
        b.sees("""["']--live["']""", "dialog .error")

        self.blixard("vm create broken --command false --restart never")
        self.open("")
        b.sees("broken", ".issues")
        self.assertNotRegex(b.text(".issues"), "--|`")
        self.look("problems")
        self.blixard("vm create more-{1..3} --command false --restart never")
        b.sees("and 3 similar problems", ".issues")
        b.click("List them all")
        b.sees("(more-[123] has failed.*){3}", ".issues")

    def test_a_form_leaves_alone_the_vm_that_has_taken_its_vms_name(self):
        b = self.b
        self.stopped("shop/web", "shop/next", "shop/db")
        for path, clicks, button in (("vms?q=web", ("Select all", "Delete"), "Delete"),
                                     ("vms", ("Select all", "Delete"), "Delete"), ("vm/shop/web", ("Edit",), "")):
            self.open(path)
            b.sees("web", "main h1, .rows")
            for title in clicks:
                b.click(title)
            b.sees("web", "dialog")
            self.demo.run_batch(["vm rename shop/web old", "vm rename shop/next web", "vm rename shop/old next"])
            if path == "vms":
                b.fill("Type 3 to confirm", "3")
            if button:
                b.click(button, "dialog .primary")
            b.sees("its name has passed to another object", "[role=alert]")
            self.assertEqual(len(self.blixard("vm list")["vms"]), 3)

    def test_the_items_of_a_list_stay_as_they_were_typed(self):
        b = self.b
        self.stopped("web", flags="--command true")
        self.open("vm/default/web")
        b.click("Edit")
        b.fill("Label", "owner=Bob's, note=it's; dir=C:\\temp dsn=host=db;user=app both=\"a 'b', c\"")
        self.submit("Save")
        self.assertEqual(self.demo.vm("web")["labels"], {
            "owner": "Bob's", "note": "it's", "dir": "C:\\temp", "dsn": "host=db;user=app", "both": "a 'b', c"})

    def test_a_form_comes_back_after_an_upload_is_cancelled(self):
        b = self.b
        b.call("/execute/async", {"args": [], "script": """const done = arguments[0];
            import('/tasks/index.js').then(({ openCreate }) => done(openCreate({ source: 'iso' })));"""})
        b.fill("Name", "typed")
        b.click("Upload a file")
        b.sees("Upload an image", "dialog h2")
        b.click("Cancel")
        self.assertEqual(b.value("Name"), "typed")


class Lists(ShopCase):
    def names(self):
        return self.b.text(".rows .col-name").split()

    def test_the_trash_has_the_newest_first_and_reaches_all(self):
        b, names = self.b, [f"shop/a-rather-long-name-{n:02}" for n in range(13)]
        self.stopped(*names)
        self.addCleanup(self.demo.run_batch, [f"trash delete {name}" for name in names[1:]])
        self.demo.run_batch([f"vm delete {name} --wait" for name in names])
        card = "[aria-label='Deleted VMs']"
        for _ in self.both_users():
            self.open("activity")
            b.sees("^" + " ".join(names[:7:-1]) + "$", f"{card} td a")
            self.look("trash")
            b.screen(390, 800)
            self.assertEqual(b.run(f"return document.querySelector(`{card} td a`).getClientRects().length"), 1)
            b.screen(1280, 800)
            b.click("Next")
            b.sees("^" + " ".join(names[7:2:-1]), f"{card} td a")
            b.fill("Filter Deleted VMs", "name-00")
            b.sees(f"^{names[0]}$", f"{card} td a")
        self.act(names[0], "Undelete")
        self.submit("Undelete")
        self.assertEqual(self.demo.vm(names[0])["phase"], "stopped")

    def test_select_all_selects_what_matches_now_and_back_returns_to_the_same_row(self):
        b = self.b
        self.stopped(*(f"lab-{n}" for n in range(100)))
        self.open("vms?q=lab")
        b.click("Select all")
        b.sees("^100 selected", ".bulk")
        b.click("Select all")
        self.stopped(*(f"lab-{n}" for n in range(100, 110)))
        b.sees("^110 VMs", "h1")
        b.click("Select all")
        self.assertEqual(b.sees(r"^(\d+) selected", ".bulk")[1], "110")
        b.click("Select all")

        b.run("scrollTo(0, 3000)")
        b.click("lab-72")
        b.sees("lab-72", "h1")
        self.assertEqual(b.run("return scrollY"), 0)
        b.call("/back", {})
        b.sees("lab-72", ".rows")
        self.assertEqual(b.run("return scrollY"), 3000)

    def test_stopped_vms_sort_by_their_size_and_long_names_can_be_told_apart(self):
        b, prefix = self.b, "shop/customer-portal-production-frontend-with-a-very-long-name"
        for n, memory, vcpus in ((1, "2G", 1), (2, "512M", 4), (3, "1G", 2)):
            self.stopped(f"{prefix}-{n}", flags=f"--memory {memory} --vcpus {vcpus}")
        self.stopped("customer-portal-frontend-7", flags="--memory 64M --vcpus 3")
        for sort, ends in (("memory", "1327"), ("-memory", "7231"), ("cpu", "2731")):
            self.open(f"vms?sort={sort}")
            eventually(f"sorted by {sort}", lambda: "".join(name[-1] for name in self.names()) == ends)  # noqa: B023
        self.assertIn("customer-portal-frontend-7", self.names())
        for width in (390, 1280):
            b.screen(width, 800)
            self.assertEqual(b.run("""return [...document.querySelectorAll('.rows .col-name')]
                .filter(e => e.scrollWidth > e.clientWidth || e.scrollHeight > e.clientHeight).length"""), 0)
        self.look("long-names")

    @full
    def test_the_oldest_of_thousands_of_events_is_found(self):
        b = self.b
        self.stopped("the-first")
        for _ in range(4):
            self.blixard("vm create n{1..400} --stopped")
            self.blixard("vm delete n{1..400} --now --wait")
        self.open("activity")
        b.fill("Filter by text", "vm.create the-first" + ENTER)
        b.sees("No events.*Only the newest 3,000 events were searched", "[aria-label=Events]")
        b.click("Load all events")
        b.sees("the-first created", "[aria-label=Events]")


if __name__ == "__main__":
    main()
