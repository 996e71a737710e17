#!/usr/bin/env python3
"""Tests VM resource statistics on real nodes: each node measures its VMs, and any node can be queried."""
import json
import pathlib
import re
import shutil
import signal
import sys

import pexpect

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from harness import BIN, TIMEOUT, Case, environment, eventually, fetch, full, main, run  # noqa: E402

MIB = 1 << 20
NOT_FOUND = 3
BOOT_SECONDS = 180
# A VM whose memory and CPU time are used by a child process.
BUSY_COMMAND = f"""sh -c '{sys.executable} -c "import os, time
held, parent = bytes(range(256)) * 200000, os.getppid()
while os.getppid() == parent: time.sleep(0.05), sum(range(200000))"; true'"""


class Tenants(Case):
    def test_top_lists_permitted_vms_of_all_nodes_and_names_an_unresponsive_node(self):
        nodes = self.cluster(3)
        at = ("ctl", "--connect", nodes[0].address)
        nodes.ok("vm", "create", "db", "--tenant", "shop", "--node", "2", "--memory", "256M", "--command", BUSY_COMMAND)
        nodes.ok("vm", "create", "ledger", "--tenant", "bank", "--node", "3", "--memory", "32M",
                 "--command", "sleep 600")

        def top():
            vms = nodes[0].ok("vm", "top", "--sort", "memory", "--timeout", "30")["vms"]
            return len(vms) == 2 and all("cpu" in vm["figures"] for vm in vms) and vms[0]["figures"]["cpu"] > 0 and vms
        db, ledger = eventually("both are measured", top)
        self.assertEqual([(vm["tenant"], vm["name"], vm["node"]) for vm in (db, ledger)],
                         [("shop", "db", 2), ("bank", "ledger", 3)])
        self.assertTrue(48 * MIB < db["figures"]["host_memory_bytes"] < 128 * MIB, db)
        self.assertLess(ledger["figures"]["host_memory_bytes"], 16 * MIB)
        self.assertNotRegex(json.dumps(db["figures"]), "network|guest", "a process VM has no network or guest stats")
        hosts = nodes[0].ok("node", "top", "--sort", "name", "--timeout", "30")["nodes"]
        self.assertEqual([(host["node"], host["vms"]) for host in hosts], [(1, 0), (2, 1), (3, 1)])
        self.assertTrue(48 * MIB < hosts[0]["figures"]["host_memory_bytes"] < hosts[0]["memory_bytes"])
        [host] = nodes[0].ok("node", "top", "--node", "2", "--timeout", "30")["nodes"]
        self.assertGreater(max(filter(None, host["hour"]["figures"]["host_memory_bytes"])), 48 * MIB)
        self.assertNotIn("hour", hosts[0])

        past = nodes[0].ok("vm", "stats", "db", "--tenant", "shop")
        hour, day = (past[period]["figures"]["host_memory_bytes"] for period in ("hour", "day"))
        self.assertEqual((len(hour), len(day), hour[0], day[0]), (60, 144, None, None))
        self.assertGreater(max(filter(None, hour)), MIB)
        shown = re.compile(r"last day: .*\n  cpu .*\n  host memory +\d+M")
        eventually("vm show includes the statistics",
                   lambda: shown.search(run(*at, "vm", "show", "db", "--tenant=shop")[1]))

        # `vm top` prints once to a pipe, and refreshes on a terminal.
        code, out, _ = run(*at, "vm", "top", "--timeout", "30")
        self.assertEqual((code, out.count("NAME"), "\x1b" in out), (0, 1, False))
        screen = pexpect.spawn(BIN, [*at, "vm", "top"], env=environment(), timeout=TIMEOUT, encoding="utf-8")
        self.addCleanup(screen.close, force=True)
        for _ in range(2):
            screen.expect(r"\x1b\[2J[^\x1b]*shop/db +2 ")
        screen.sendintr()
        screen.expect(pexpect.EOF)
        screen.close()
        self.assertEqual(screen.signalstatus, signal.SIGINT)

        nodes.ok("access", "grant", "alice", "viewer", "--tenant", "shop")
        alice = {"BLIXARD_TOKEN": nodes.ok("token", "create", "alice")["token"]}
        code, out, _ = run(*at, "vm", "top", "--timeout", "30", env=alice)
        self.assertEqual((code, "shop/db" in out, "ledger" in out), (0, True, False))
        hidden, absent = (run(*at, "vm", "stats", name, "--tenant=bank", env=alice) for name in ("ledger", "absent"))
        self.assertEqual((hidden[0], hidden[2].replace("ledger", "absent")), (NOT_FOUND, absent[2]))
        status, page = fetch(nodes[2].metrics, "/metrics/vms")
        self.assertEqual((status, "ledger" in page, "vm-metrics" in page), (403, False, True))
        self.assertNotIn("ledger", fetch(nodes[2].metrics, "/metrics")[1])
        nodes[1].terminate()
        nodes[1].start("--vm-metrics", "on")
        eventually("the adopted VM is measured again",
                   lambda: 'cpu_seconds_total{tenant="shop",vm="db"}' in fetch(nodes[1].metrics, "/metrics/vms")[1])

        nodes[2].suspend()
        left = nodes[0].ok("vm", "top", "--stale")
        self.assertIn(3, [node["node"] for node in left["missing"]])
        self.assertNotIn("ledger", json.dumps(left))


class History(Case):
    @full
    def test_it_survives_a_migration_and_a_restart_of_the_node_that_the_vm_has_left(self):
        nodes = self.cluster(3, "--backend", "process")
        nodes.ok("vm", "create", "web", "--command", "sleep 600", "--stop-timeout", "1")
        source = nodes.node(nodes.ok("wait", "vm", "web")["node"])

        def minutes(stats):
            return list(filter(None, stats["hour"]["figures"]["host_memory_bytes"])) if stats["hour"] else []

        def histories():
            hosts = nodes.ok("node", "top", "--node", str(source.number))["nodes"]
            return [minutes(one) for one in (nodes.ok("vm", "stats", "web"), *hosts)]
        eventually("a minute is complete", lambda: [len(one) > 1 for one in histories()] == [True, True], 120)
        before = [one[0] for one in histories()]
        nodes.ok("vm", "migrate", "web", "--cold", "--until-done")
        source.terminate()
        source.start()
        nodes.wait_ready()
        eventually(histories, lambda: [one[0] for one in histories() if len(one) > 1] == before)


class Guest(Case):
    def test_a_guest_reports_its_memory_and_disk_usage(self):
        if shutil.which("qemu-system-x86_64") is None:
            self.skipTest("qemu-system-x86_64 is not installed")
        nodes = self.cluster(1, "--backend", "qemu", env={"BLIXARD_GUEST_DIR": str(guests.make(agent=True))})
        nodes.ok("vm", "create", "web", "--memory", "192M", "--disk", "64M")
        nodes.ok("wait", "vm", "web", "--timeout", str(BOOT_SECONDS), timeout=BOOT_SECONDS + 5)

        def stats():
            return nodes.ok("vm", "stats", "web")["figures"]
        eventually(stats, lambda: "guest_memory_bytes" in stats())
        now = stats()
        self.assertTrue(4 * MIB < now["guest_memory_bytes"] < min(192 * MIB, now["host_memory_bytes"]), now)
        self.assertLess(now["disk_stored_bytes"], MIB, "nothing was written")
        self.assertNotIn("disk_full_percent", now, "it has no file system")

        fills = "mke2fs /dev/vda && mkdir /m && mount -t ext4 /dev/vda /m && yes | head -c 30000000 >/m/x && sync"
        eventually("its agent runs", lambda: nodes.ctl("vm", "exec", "web", "true")[0] == 0)
        nodes.ok("vm", "exec", "web", "--", "sh", "-c", fills, timeout=BOOT_SECONDS)
        nodes.ok("vm", "pause", "web")
        nodes.ok("vm", "resume", "web")  # the node queries a guest's agent when the guest resumes
        eventually(stats, lambda: stats().get("disk_full_percent", 0) > 45, BOOT_SECONDS)
        now = nodes.ok("vm", "stats", "web")
        self.assertEqual([one["mount"] for one in now["file_systems"]], ["/m"])
        self.assertLess(now["figures"]["disk_full_percent"], 55)
        eventually(stats, lambda: 28 * MIB < stats()["disk_stored_bytes"] < 38 * MIB)


if __name__ == "__main__":
    main()
