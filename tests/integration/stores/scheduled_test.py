#!/usr/bin/env python3
"""Leaves a cluster alone, and checks by its results that everything happens which the manual says happens by itself.

The cluster and its standby are made by `init` and `join`, so they have TLS and roles, and named users set them up. Each
of two tenants has a VM whose guest counts on its disk, and policies that start, stop, snapshot and back it up. After
that, the test only moves the clock, damages files, and removes the causes of problems.
"""
import json
import os
import subprocess
import time

from backed_up import BackedUp  # adds lib/ to sys.path
from by_the_manual import HALTS, Host, join_test
import counting_disk
import disk
import restic
from clock import Clock
from harness import BACKGROUND_TIMEOUT, Cluster, eventually, main, run
from receiver import Receiver

TENANTS = ("default", "shop")
START, STOP, BACKUP, FOLLOW = 2, 4, 6, 8  # hours after the test has begun, and the same time on later days
OF_THE_SETUP = ("cluster.two_voters", "node.", "pool.filling", "quota.")  # kinds of problems


def damage(path, offset):
    """Changes a file as a failing drive does, which leaves its modification time alone."""
    before = path.stat()
    path.chmod(0o600)
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(b"damaged!")
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


class User:
    """Runs commands with a user's token, and without the host's certificate."""

    def __init__(self, host, name, role, tenant):
        host.ok("access", "grant", name, role, "--tenant", tenant)
        token = host.ok("token", "create", name, "--days", "365")["token"]
        self.env = {"BLIXARD_TOKEN": token, "BLIXARD_CONNECT": host.address}

    def text(self, *words):
        code, out, err = run("ctl", *map(str, words), env=self.env, timeout=BACKGROUND_TIMEOUT)
        assert code == 0, (out, err, words)
        return out

    def ok(self, *words):
        return json.loads(self.text("-o", "json", *words))["result"]

    def problems(self):
        return [p for p in self.ok("problem", "list")["problems"] if not p["kind"].startswith(OF_THE_SETUP)]


class Scheduled(BackedUp):
    def setUp(self):
        super().setUp()
        self.began = time.time()
        self.clock = Clock(self.directory)
        self.receiver = self.enterContext(Receiver())
        self.pool = disk.mount_image(self, "xfs", 400)
        self.site, self.standby = self.make_cluster("site", 1, 2), self.make_cluster("standby", 3)
        self.alice = User(self.site[0], "alice", "admin", "*")
        self.operators = {tenant: User(self.site[0], f"op-{tenant}", "operator", tenant) for tenant in TENANTS}
        self.bob = User(self.standby[0], "bob", "admin", "*")

    def make_cluster(self, name, *numbers):
        cluster = Cluster(self.directory / name, [])
        cluster.directory.mkdir()
        self.clusters.append(cluster)
        for number in numbers:
            host = Host(cluster.directory, number)
            host.env = {**self.restic.env, **self.clock.env, "no_proxy": "*"}
            cluster.nodes.append(host)
            if host is cluster[0]:
                token = join_test.JOIN_COMMAND.search(host.setup("init"))[1]
                host.start()
            else:
                host.join_and_start(token)
        return cluster.wait_ready().wait_voters()

    def daily(self, hour):
        return "--at", time.strftime("%H:%M", time.gmtime(self.began + hour * 3600)), "--zone", "UTC"

    def set_up_site(self):
        alice = self.alice
        # These two go by running time, which the test cannot move.
        alice.ok("cluster", "set", "--notify-after", "1s", "--keep-deleted", "5s")
        alice.ok("notify", "create", "ops", "--webhook", self.receiver.url + "/json")
        alice.ok("notify", "create", "pulse", "--heartbeat", self.receiver.url + "/pulse")
        self.archive = HALTS + self.random.randbytes((1 << 20) - len(HALTS))
        for name, content in (("counter", counting_disk.image(is_slow=True)), ("archive", self.archive)):
            (self.directory / "disk.raw").write_bytes(content)
            alice.ok("image", "add", name, self.directory / "disk.raw")
        for tenant, operator in self.operators.items():
            web = ("--vm", "web", "--tenant", tenant)
            operator.ok("vm", "create", "web", "--tenant", tenant, "--image", "counter", "--memory", "32M",
                        "--stop-timeout", "1", "--stopped")
            operator.ok("policy", "create", f"start-{tenant}", "--do", "start", *web, *self.daily(START))
            operator.ok("policy", "create", f"stop-{tenant}", "--do", "stop", *web, *self.daily(STOP))
            operator.ok("policy", "create", f"snap-{tenant}", "--do", "snapshot", *web, *self.daily(BACKUP),
                        "--keep", "1d")
            alice.ok("policy", "create", f"backup-{tenant}", *web, *self.daily(BACKUP), "--keep", "1d", "--expect",
                     "done", "--check-share", "all", "--to", self.target, "--secrets", self.restic.secrets,
                     "--local-target", "on")
        alice.ok("quota", "set", "shop", "--vms", "1")  # leaves no room for a test VM
        alice.ok("vm", "create", "archive", "--image", "archive", "--memory", "32M", "--replicas", "2", "--wait")
        alice.ok("vm", "create", "job", "--image", "archive", "--memory", "32M", "--stopped", "--ttl", "5s")
        alice.ok("vm", "create", "old", "--image", "archive", "--memory", "32M", "--stopped")
        alice.ok("vm", "delete", "old")
        self.wait_until_in_sync("archive")
        alice.ok("vm", "stop", "archive", "--force", "--wait")
        alice.ok("disk", "verify", "archive")  # stores the checksums, by which a scheduled verification repairs
        self.wait_until_scheduled(alice)

    def set_up_standby(self):
        self.site_id = self.alice.ok("cluster", "status")["cluster_id"]
        self.bob.ok("pool", "add", "ssd", self.pool, "--node", 1)
        self.bob.ok("policy", "create", "site-a", "--do", "follow", "--from", self.target, "--secrets",
                    self.restic.secrets, "--cluster", self.site_id, "--pool", "ssd", "--every", "day",
                    *self.daily(FOLLOW), "--keep", "1", "--expect", "done", "--check-share", "all")
        self.wait_until_scheduled(self.bob)

    # ------------------------------------------------------------------ observing

    def wait(self, what, condition):
        def context():
            return "\n".join([what, *(user.text(noun, "list") for user in (self.alice, self.bob)
                                      for noun in ("policy", "problem"))])
        return eventually(context, condition, BACKGROUND_TIMEOUT)

    def wait_until_scheduled(self, user):
        self.wait("the policies are scheduled",
                  lambda: all(p["next_ms"] for p in user.ok("policy", "list")["policies"]))

    def wait_until_in_sync(self, name):
        self.wait(f"both replicas of {name} are in sync",
                  lambda: [c["state"] for c in self.alice.ok("disk", "show", name)["copies"]] == ["sync"] * 2)

    def wait_until_passed(self, *tenants):
        """If a restore test could not be tried, the problems in the timeout's message say why."""
        self.wait(f"the backups of {tenants} have passed their tests",
                  lambda: all((self.row(tenant)["test"] or {}).get("result") == "passed" for tenant in tenants))

    def wait_for_problems(self, user, *kinds):
        self.wait(f"the problems are {kinds}", lambda: sorted(p["kind"] for p in user.problems()) == sorted(kinds))

    def wait_for_message(self, kind, text, is_resolved=False):
        def alerts():
            return [alert for _, body in self.receiver.got("/json") for alert in json.loads(body)["alerts"]]
        self.wait(f"the webhook hears of {kind}: {text}", lambda: any(
            (alert["kind"], alert["resolved"]) == (kind, is_resolved) and text in alert["text"] for alert in alerts()))

    def replicas(self, name):
        shown = self.alice.ok("disk", "show", name)
        return [self.site.node(copy["node"]).data / "disks" / shown["id"] / "data" for copy in shown["copies"]]

    def backups(self, tenant):
        return self.alice.ok("backup", "list", f"{tenant}/web")["backups"]

    def copies(self):
        return [path for path in self.pool.glob("*/copies/*/disk*") if not path.suffix]

    def row(self, tenant):
        return self.alice.ok("policy", "show", f"backup-{tenant}")["covers"][0]

    # ------------------------------------------------------------------ a day

    def move_clock(self, day, hour):
        """Sets the clock to just after that time, and notes the time before which nothing of it can have happened."""
        self.clock.set_ahead(24 * day + hour + 0.1)
        self.due_ms = (self.began + (24 * day + hour) * 3600) * 1000

    def run_guests(self, day):
        """Returns what the guests have written by the time that they are stopped."""
        def have_phase(phase):
            return all(self.alice.ok("vm", "show", f"{tenant}/web")["phase"] == phase for tenant in TENANTS)

        def content(tenant):
            return self.replicas(f"{tenant}/web")[0].read_bytes()

        before = {tenant: counting_disk.stored_count(content(tenant)) if day else 0 for tenant in TENANTS}
        self.move_clock(day, START)
        self.wait("the VMs run", lambda: have_phase("running"))
        for tenant in TENANTS:
            self.wait_until_in_sync(f"{tenant}/web")
            self.wait("the guest counts", lambda t=tenant: counting_disk.stored_count(content(t)) > before[t])
        self.move_clock(day, STOP)
        self.wait("the VMs are stopped", lambda: have_phase("stopped"))
        return {tenant: content(tenant) for tenant in TENANTS}

    def is_tested(self, row):
        return any(test and test["time_ms"] > self.due_ms for test in (row["test"], row["later_test"]))

    def back_up(self, day, contents):
        """Each tenant must end up with one snapshot and one good backup, both with what its guest has written."""
        def is_done(policy):
            rows = [*policy["covers"], *filter(None, [policy["cluster_state"]])]
            return all(row["good_ms"] > self.due_ms for row in rows)

        self.move_clock(day, BACKUP)
        for tenant in TENANTS:
            for name in (f"snap-{tenant}", f"backup-{tenant}"):
                self.wait(f"{name} has run", lambda name=name: is_done(self.alice.ok("policy", "show", name)))
            self.wait("the backup has had its test", lambda tenant=tenant: self.is_tested(self.row(tenant)))
            [backup] = [one for one in self.backups(tenant) if not one["damaged"]]
            self.assertTrue(restic.disk_in(self.target / backup["store"]["path"], backup["id"]) == contents[tenant])
            [snapshot] = self.alice.ok("snapshot", "list", "--tenant", tenant)["snapshots"]
            self.assertGreater(snapshot["created_ms"], self.due_ms)
            self.assertTrue(self.content_of(snapshot) == contents[tenant], "the snapshot differs")

    def content_of(self, snapshot):
        [file], raw = snapshot["files"], self.directory / "snapshot.raw"
        path = next(self.site.node(file["nodes"][0]).data.glob(f"images/{file['sha256']}*"))
        subprocess.run(["qemu-img", "convert", "-f", file["format"], "-O", "raw", path, raw], check=True)
        return raw.read_bytes()

    def follow(self, day, contents):
        """The standby must end up with one copy of each VM, and boots one that it already had."""
        def is_done():
            policy = self.bob.ok("policy", "show", "site-a")
            has_booted = any(self.is_tested(row) and row["test"] and row["test"]["result"] == "passed"
                             for row in policy["covers"])
            return policy["counts"]["owed"] == 0 and (has_booted or day == 0)

        self.move_clock(day, FOLLOW)
        self.wait("the standby has run", is_done)
        self.wait("the standby has the newest copies, and no others",
                  lambda: sorted(path.read_bytes() for path in self.copies()) == sorted(contents.values()))

    def test_a_cluster_that_is_left_alone_does_all_its_scheduled_work(self):
        alice, bob = self.alice, self.bob
        self.set_up_site()

        # On the first day, the quota of the shop prevents its restore test.
        contents = self.run_guests(0)
        self.back_up(0, contents)
        self.set_up_standby()  # it needs backups to follow
        self.follow(0, contents)
        self.wait_until_passed("default")
        self.assertRegex(self.operators["shop"].text("policy", "show", "backup-shop"), "not tried .*may have 1 VMs")
        self.wait_for_problems(alice, "policy.skipped")
        self.wait_for_message("policy.skipped", "may have 1 VMs")
        self.wait("the job has expired", lambda: "job" not in [vm["name"] for vm in alice.ok("vm", "list")["vms"]])
        self.wait("the trash is empty", lambda: not alice.ok("trash", "list")["vms"])
        alice.ok("quota", "set", "shop", "--vms", "10")
        store = self.target / self.backups("default")[0]["store"]["path"]
        first_packs = set(store.glob("data/*/*"))

        # On the second, the results of the first expire, and the archive is old enough to need backups.
        contents = self.run_guests(1)
        self.back_up(1, contents)
        self.follow(1, contents)
        self.wait_until_passed(*TENANTS)
        self.wait_for_message("policy.skipped", "may have 1 VMs", is_resolved=True)
        self.wait_for_message("backup.missing", "no policy backs up archive")
        alice.ok("vm", "set", "archive", "--label", "backup=none")
        self.wait_for_problems(alice)
        self.wait_for_problems(bob)
        self.assertLess(first_packs, set(store.glob("data/*/*")), "space is reclaimed only once a week")

        # A month later, the checks have found what has rotted in the meantime.
        for tenant, operator in self.operators.items():  # the missed start would let the guest write during its backup
            operator.ok("policy", "set", f"start-{tenant}", "--pause")
        shop_store = self.target / self.backups("shop")[0]["store"]["path"]
        damage(max(shop_store.glob("data/*/*"), key=lambda path: path.stat().st_size), 100)
        damage(self.replicas("archive")[1], 70000)
        images = [path for path in self.directory.glob("site/node*/images/*")
                  if path.is_file() and path.read_bytes() == self.archive]
        self.assertEqual(len(images), 2)
        damage(images[1], 70000)
        for copy in self.copies():
            damage(copy, 600)
        self.back_up(32, contents)
        self.follow(32, contents)
        self.assertFalse(first_packs <= set(store.glob("data/*/*")), "no space was reclaimed")
        self.wait_for_message("policy.broken", "started a new repository")
        self.wait_for_message("disk.damaged", "archive")
        self.wait("the replica and the image are repaired", lambda: all(
            path.exists() and path.read_bytes() == self.archive for path in (*self.replicas("archive"), *images)))
        self.assertTrue(self.receiver.got("/pulse"), "there was no heartbeat")
        [state] = [one["path"] for one in alice.ok("backup", "list")["stores"] if not one["vm"]]
        self.assertEqual(len(json.loads(restic.run_restic(self.target / state, "snapshots", "--json"))), 1)
        saved = restic.run_restic(self.target / state, "dump", "latest", "cluster.backup")
        self.assertTrue(b"web@snap-shop-" in join_test.decompressed(saved), "the saved state lacks the snapshots")

        # After a failover, the standby says at once that nothing backs up its VMs, unless they are marked.
        alice.ok("vm", "set", "shop/web", "--label", "backup=none")
        alice.ok("backup", "run", "shop/web")
        bob.ok("policy", "run", "site-a", "--wait")
        self.site.end()
        self.alice = bob
        bob.ok("backup", "restore", "--all", "--cluster", self.site_id, "--others-are-off")
        self.assertEqual(len(bob.ok("vm", "list")["vms"]), 2)
        self.wait("the VM without the label is a problem", lambda: [
            (p["severity"], p["text"]) for p in bob.problems() if p["kind"] == "backup.missing"
        ] == [("warning", "no policy backs up web")])


if __name__ == "__main__":
    main()
