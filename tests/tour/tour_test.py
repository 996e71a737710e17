#!/usr/bin/env python3
"""Follows one VM's data through three real nodes: a snapshot, a backup, a live migration, the death of its node, and
both kinds of restore. The guest is Linux, and writes all the time. The test needs neither root nor namespaces, and is
never skipped.
"""
import pathlib
import shlex
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "integration/lib"))
import guests  # noqa: E402
import restic  # noqa: E402
from api import Api  # noqa: E402
from harness import Case, Cluster, eventually, fetch, main, run  # noqa: E402
from ledger import SLOW, Ledger  # noqa: E402

PARTS = 4  # of 1 MiB each, after the ledger's 4 MiB
CHECKSUM = "dd if=/dev/vda bs=1M skip=$((4 + part)) count=1 iflag=direct 2>/dev/null | md5sum"
EMPTY = "b6d81b360a5672d80c27430f39153e2c"  # the checksum of a part that was never written
KEEP_WRITING = ("while dd if=/dev/urandom of=/dev/vda bs=4k seek=$((2048 + RANDOM % 2048)) count=1 oflag=direct; "
                "do usleep 50000; done </dev/null >/dev/null 2>&1 &")


class Tour(Case):
    def setUp(self):
        super().setUp()
        self.restic = restic.Restic(self.directory)
        flags = ["--backend", "qemu", "--network", "nat", "--memory", "2G", "--disk", "1G"]
        env = {**self.restic.env, "BLIXARD_GUEST_DIR": str(guests.make(agent=True))}
        self.nodes = Cluster(self.directory, flags, env)
        self.clusters.append(self.nodes)
        self.nodes.start_steady(3)
        self.api = Api(self.nodes[1].url)
        self.addCleanup(self.api.close)
        self.written = []

    def shell(self, *lines):
        typed = "".join(line + "\n" for line in lines)
        code, out, err = run("repl", "--connect", self.nodes[0].address, stdin=typed, timeout=2 * SLOW)
        self.assertEqual(code, 0, out + err)
        return out

    def in_guest(self, script, vm="web"):
        result = self.nodes.ok("vm", "exec", vm, "--", "sh", "-c", script, timeout=SLOW)
        self.assertEqual(result["exit_code"], 0, result)
        return result["stdout"]

    def write_next_part(self):
        self.written.append(self.in_guest(
            f"part={len(self.written)}; dd if=/dev/urandom of=/dev/vda bs=1M seek=$((4 + part)) count=1 "
            f"iflag=fullblock conv=fsync 2>/dev/null && {CHECKSUM}").split()[0])
        self.assertNotEqual(self.written[-1], EMPTY)

    def assert_has_parts(self, count, vm="web"):
        self.nodes.ok("wait", "vm", vm, timeout=SLOW)
        found = self.in_guest(f"for part in $(seq 0 {PARTS - 1}); do {CHECKSUM}; done", vm).split()[::2]
        self.assertEqual(found, self.written[:count] + [EMPTY] * (PARTS - count))

    def test_a_vm_keeps_its_data(self):
        nodes, boot_id = self.nodes, "cat /proc/sys/kernel/random/boot_id"
        (target := self.directory / "backups").mkdir()
        far_off = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        self.assertIn("web: running on node 2", self.shell(
            "vm create web --memory 192M --disk 16M --append quiet --node 2", f"wait vm web --timeout {SLOW}",
            "vm set web --node any",
            f"policy create nightly --vm web --at {far_off} --zone UTC --test off --cluster-state off --to {target} "
            f"--secrets {self.restic.secrets}"))
        first_boot = self.in_guest(f"{KEEP_WRITING} {boot_id}")

        self.write_next_part()
        nodes.ok("snapshot", "create", "web@first", timeout=SLOW)
        self.write_next_part()
        nodes.ok("backup", "run", "web", timeout=SLOW)
        self.write_next_part()

        with Ledger(nodes, "web", lambda *words: self.shell(shlex.join(words))) as ledger:
            ledger.wait_for_replicas(2)
            ledger.wait_for_records(2)
            ledger.migrate(nodes.node(3))
            self.write_next_part()
            ledger.wait_for_replicas(2)
            ledger.fail_over(nodes.node(3))
        self.assertEqual(ledger.missing(), [])
        self.assert_has_parts(4)
        self.assertNotEqual(self.in_guest(boot_id), first_boot)
        self.assertIn(self.api.ok("vm/show", name="web")["node"], (1, 2))

        self.assertEqual(self.api.ok("vm/stop", name="web", force=True)["name"], "web")
        nodes.ok("backup", "restore", "--vm", "web", "--as", "restored", timeout=SLOW)
        self.shell(f"wait vm web --for stopped --timeout {SLOW}", "snapshot restore web@first")
        nodes.ok("vm", "start", "web", timeout=SLOW)
        self.assert_has_parts(2, "restored")
        self.assert_has_parts(1)

        leader = nodes.leader()
        eventually("the metrics count both VMs",
                   lambda: 'blixard_cluster_vms{phase="running"} 2\n' in fetch(leader.metrics, "/metrics")[1])


if __name__ == "__main__":
    main()
