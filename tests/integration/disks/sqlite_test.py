#!/usr/bin/env python3
"""SQLite on ext4 in a Linux guest must stay intact and keep every acknowledged commit, through power failures, a
migration, a repair and a rollback. The guest runs this host's sqlite3 from its disk.
"""
import pathlib
import re
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import writing_guest  # noqa: E402
from harness import Case, eventually, main  # noqa: E402
from power import Power  # noqa: E402

SQLITE = shutil.which("sqlite3")
SECONDS = 300  # the machine may be busy
SCHEMA = """
create table stock(item integer primary key, sold, label);
create index by_sales on stock(sold);
create table sales(number integer primary key, receipt);
insert into stock select value, 0, randomblob(700) from generate_series(0, 999);
"""
# Each sale changes both tables, so their totals show a transaction that is only partly there.
GUEST = f"""
mkdir /disk && mount /dev/vda /disk && {{
  echo "pragma journal_mode = wal; pragma synchronous = full; pragma wal_autocheckpoint = 50;
    select 'booted', (select count(*) from sales), (select sum(sold) from stock), hex(randomblob(8)),
      group_concat(integrity_check), '.' from pragma_integrity_check;"
  while echo "begin; insert into sales(receipt) values(randomblob(500));
    update stock set sold = sold + 1, label = randomblob(700) where item = last_insert_rowid() * 383 % 1000;
    commit; select 'done', last_insert_rowid(), '.';"; do usleep 30000; done
}} | chroot /disk {SQLITE} -bail -separator ' ' /shop.db
"""


def make_image(directory):
    root = directory / "root"
    libraries = subprocess.run(["ldd", SQLITE], check=True, capture_output=True, text=True).stdout
    for path in (SQLITE, *re.findall(r"/\S+", libraries)):
        (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, root / path[1:])
    subprocess.run([SQLITE, root / "shop.db", SCHEMA], check=True)
    subprocess.run(["mkfs.ext4", "-q", "-d", root, directory / "shop.raw", "64M"], check=True, capture_output=True)
    return str(directory / "shop.raw")


@unittest.skipUnless(SQLITE and shutil.which("qemu-system-x86_64"), "sqlite3 or QEMU is not installed")
class Database(Case):
    def start(self, *flags):
        self.power = Power(self, 3)
        if not self.power.is_real:
            self.skipTest("this host cannot simulate a power failure")
        self.nodes = self.cluster(3, "--backend", "qemu", "--disk", "900M", "--memory", "4G")
        self.nodes.ok("image", "add", "shop", make_image(self.directory))
        self.nodes.ok("vm", "create", "db", "--image", "shop", "--stop-timeout", "1", *flags,
                      *writing_guest.flags(self.directory, {"writer": GUEST.encode()}))
        self.boots = set()
        self.assert_boots_with(0)

    def vm(self):
        return eventually("the cluster answers", lambda: self.nodes.ctl("vm", "show", "db")[1].get("result"))

    def host(self):
        return self.nodes.node(eventually("the VM has a node", lambda: self.vm()["node"], SECONDS))

    def console(self, host):
        return "".join(path.read_text(errors="replace") for path in host.data.glob("vms/*/console.log"))

    def acknowledged(self, host):
        return int(["0", *re.findall(r"done (\d+) \.", self.console(host).rpartition("booted")[2])][-1])

    def wait_for_commits(self):
        seen = set()
        eventually("the guest commits", lambda: seen.add(self.acknowledged(self.host())) or len(seen) > 10, SECONDS)

    def assert_boots_with(self, commits):
        def new_boots():
            return set(re.findall(r"booted (\d+) (\d+) (\w+) (.*) \.", self.console(self.host()))) - self.boots

        found = eventually(lambda: f"the guest boots: {self.console(self.host())[-500:]}", new_boots, SECONDS)
        self.boots |= found
        for sales, sold, _, integrity in found:
            self.assertEqual((integrity, sold), ("ok", sales))
            self.assertGreaterEqual(int(sales), commits)
        self.wait_for_commits()

    def verify(self, *flags):
        eventually("all replicas are in sync", lambda: [c["state"] for c in self.vm()["disks"][0]["copies"]]
                   == ["sync"] * self.vm()["copies"], SECONDS)
        self.assertTrue(self.nodes.ok("disk", "verify", "db", *flags, timeout=SECONDS)["verified"]["ok"])

    def cut_power(self, *nodes, fails_over=False):
        """The verification leaves checksums that the guest's next commits make obsolete."""
        self.verify()
        self.wait_for_commits()
        host = self.host()
        commits = self.power.cut(*nodes, observe=lambda: self.acknowledged(host))
        self.assertGreater(commits, 0)
        if fails_over:
            self.assert_boots_with(commits)
        for node in nodes:
            node.start()
        self.nodes.wait_ready()
        if host in nodes and not fails_over:
            self.assert_boots_with(commits)

    def assert_no_damage_was_reported(self):
        for kind in ("disk.damaged", "disk.repaired"):
            self.assertEqual(self.nodes.ok("event", "list", "--kind", kind)["events"], [])

    def test_two_replicas(self):
        self.start()
        at_snapshot = self.acknowledged(self.host())
        self.nodes.ok("snapshot", "create", "db@early")
        self.cut_power(self.host(), fails_over=True)
        (other,) = {c["node"] for c in self.vm()["disks"][0]["copies"]} - {self.host().number}
        self.cut_power(self.nodes.node(other))
        self.verify("--repair")
        self.nodes.ok("vm", "migrate", "db", "--live", "--until-done", timeout=SECONDS)
        self.cut_power(*self.nodes)
        self.verify()
        self.nodes.ok("vm", "stop", "db", "--force", "--wait")
        self.nodes.ok("snapshot", "restore", "db@early")
        self.nodes.ok("vm", "start", "db")
        self.assert_boots_with(at_snapshot)
        self.verify()
        self.assert_no_damage_was_reported()

    def test_one_replica_whose_writes_are_tracked(self):
        self.start("--replicas", "1", "--track-changes")
        self.cut_power(self.host())
        self.cut_power(*self.nodes)
        self.nodes.ok("vm", "set", "db", "--replicas", "2")
        self.cut_power(self.host(), fails_over=True)
        self.verify()
        self.assert_no_damage_was_reported()


if __name__ == "__main__":
    main()
