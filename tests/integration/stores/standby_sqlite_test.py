#!/usr/bin/env python3
"""A standby follows guests that commit to SQLite on two disks, through kills, pruning, growth and full backups. Then
the first site and the target are destroyed, and the VMs fail over and back as the manual says.
"""
import os
import pathlib
import re
import shutil
import sys
import time

from two_sites import TwoSites  # adds lib/ to sys.path
import lan
import restic
import writing_guest
from harness import eventually, main

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "disks"))
from sqlite_test import SECONDS, SQLITE, make_image  # noqa: E402

REFRESHES = int(os.environ.get("TEST_REFRESHES", "50"))
VMS = ("web", "db")
# A sale goes to the first disk, and then to the second. So one instant has equal counts, or one more on the first.
# vdb is the seed.
GUEST = f"""
mkdir /disk; until [ -b /dev/vdc ]; do sleep 1; done
mount /dev/vdc /disk 2>/dev/null && umount /disk || dd if=/dev/vda of=/dev/vdc bs=1M conv=fsync
mount /dev/vda /disk && mkdir -p /disk/2 && mount /dev/vdc /disk/2 && {{
  echo "attach '/2/shop.db' as other; pragma journal_mode = wal; pragma synchronous = full;
    pragma other.synchronous = full; pragma wal_autocheckpoint = 50;
    select 'booted', (select count(*) from sales), (select count(*) from other.sales), hex(randomblob(8)),
      group_concat(integrity_check), '.' from pragma_integrity_check;
    insert into other.sales select * from sales where number > (select count(*) from other.sales);"
  while echo "insert into sales(receipt) values(randomblob(500));
    insert into other.sales(receipt) values(randomblob(500)); select 'done', last_insert_rowid(), '.';"
  do usleep 400000; done
}} | chroot /disk {SQLITE} -bail -separator ' ' /shop.db
"""


def setUpModule():
    lan.require("sqlite3")
    lan.enter()


class Shop(TwoSites):
    def console(self, site, vm):
        number = site.ok("vm", "show", vm)["id"]
        return "".join(path.read_text(errors="replace") for path in site[0].data.glob(f"vms/{number}/console.log"))

    def acknowledged(self, site, vm):
        return int(["0", *re.findall(r"done (\d+) \.", self.console(site, vm).rpartition("booted")[2])][-1])

    def assert_boots_with(self, site, vm, commits):
        def new_boots():
            return set(re.findall(r"booted (\d+) (\d+) (\w+) (.*) \.", self.console(site, vm))) - self.boots[vm]

        found = eventually(lambda: f"{vm} boots: {self.console(site, vm)[-500:]}", new_boots, SECONDS)
        self.boots[vm] |= found
        for first, second, _, integrity in found:
            self.assertEqual(integrity, "ok")
            self.assertIn(int(first) - int(second), (0, 1))
            self.assertGreaterEqual(int(second), commits)
        eventually("it commits", lambda: self.acknowledged(site, vm) > int(first) + 3, SECONDS)

    def refresh_with_fault(self, fault):
        a, b = self.a, self.b
        if fault == "prune":  # the backup that B is about to fetch disappears
            self.restic.hold("restore")
            b.ok("policy", "run", "site-a")
            self.restic.held()
            a.ok("policy", "run", "dr", "--full", "--wait")
            for store in self.target.glob("default/*"):
                restic.run_restic(store, "prune")
            self.restic.release()
        elif fault == "kill":
            b.ok("policy", "run", "site-a")
            time.sleep(self.random.uniform(0.5, 4))
            b[0].kill()
            b[0].start()
            b.wait_ready()
        b.ok("policy", "run", "site-a", "--wait")

    def check_copies(self):
        """Every copy equals a full restore of some backup, and the newest backups have a copy."""
        listed = sum(row["standby"]["copies"] for row in self.b.rows().values())
        eventually("the other files are deleted", lambda: len(self.b.copies()) == listed)
        newest = [self.restored_by_restic(self.a, vm) for vm in VMS]
        self.restored += newest
        new = [copy for copy in self.b.copies() if copy not in self.seen]
        self.seen.update({copy: self.digests_in(copy) for copy in new})
        for copy in new:
            self.assertIn(self.seen[copy], self.restored)
        for digests in newest:
            self.assertIn(digests, self.seen.values())

    def test_every_copy_is_whole_and_no_commit_is_lost(self):
        a, b = self.a, self.b = self.site("a"), self.site("b", pool_mib=3000)
        self.examples = {"1f3a9c02e5b7d846": a.id}
        self.boots, self.restored, self.seen = {vm: set() for vm in VMS}, [], {}
        a.ok("image", "add", "shop", make_image(self.directory))
        guest = writing_guest.flags(self.directory, {"writer": GUEST.encode()})
        for vm in VMS:
            a.ok("vm", "create", vm, "--image", "shop", "--stop-timeout", 1, "--replicas", 1, "--track-changes",
                 "--stopped", *guest)
            a.ok("disk", "create", f"{vm}-data", "--size", "64M", "--replicas", 1)
            a.ok("disk", "attach", f"{vm}-data", vm)
            a.ok("vm", "start", vm)
        for vm in VMS:
            self.assert_boots_with(a, vm, 0)
        self.manual(a, "Set it up")
        a.ok("policy", "set", "dr", "--keep", 1, "--cluster-state", "off")
        a.ok("policy", "run", "dr", "--wait")
        self.manual(b, "Set it up", 1)
        self.check_copies()

        faults = ["kill", "prune", "grow", "full", "skip", "kill", None, None, None, None]
        for number in range(REFRESHES):
            fault = faults[number % len(faults)]
            if fault == "grow":
                a.ok("disk", "set", f"{self.random.choice(VMS)}-data", "--size", f"{65 + number}M")
            copied = {vm: self.acknowledged(a, vm) for vm in VMS}
            for _ in range(2 if fault == "skip" else 1):
                a.ok("policy", "run", "dr", *["--full"] * (fault == "full"), "--wait")
            self.refresh_with_fault(fault)
            self.check_copies()
            print(number, fault, copied, {vm: row["standby"]["fetched_bytes"] for vm, row in b.rows().items()},
                  file=sys.stderr)
        for copy in b.copies():
            self.assertEqual(self.digests_in(copy), self.seen[copy], "a copy never changes")

        a.end()
        for path in (a.directory, *self.target.iterdir()):
            shutil.rmtree(path)
        self.manual(b, "Fail over")
        for vm in VMS:
            self.assertEqual(b.ok("vm", "show", vm)["unaccepted"], ["--kernel", "--initrd"])
            b.ok("vm", "start", vm, "--accept-host-access")
        for vm in VMS:
            self.assert_boots_with(b, vm, copied[vm])
        self.manual(b, "Fail over", 1)
        b.ok("policy", "run", "dr", "--wait")

        rebuilt = self.site("rebuilt")
        self.examples = {"7c20e1aa94d3b5f0": b.id}
        self.follow(rebuilt, b, name="site-b")
        for vm in VMS:
            b.ok("vm", "stop", vm, "--wait")
        last = {vm: self.acknowledged(b, vm) for vm in VMS}
        self.manual(b, "Fail back", 1)
        self.manual(rebuilt, "Fail back", 2, more=["--accept-host-access"])
        for vm in VMS:
            self.assertGreater(last[vm], copied[vm])
            self.assert_boots_with(rebuilt, vm, last[vm])


if __name__ == "__main__":
    main()
