#!/usr/bin/env python3
"""Continuously creates, operates and deletes VMs while nodes are killed and suspended. No VM may ever run twice, and at
the end each must be in the state that was acknowledged to its client.

/proc is scanned throughout, and each process VM checks for other runs of itself (see vm_watch.py). KILLS sets the
number of faults (6 in the test suite; `scripts/soak vms` runs many more). BACKEND is process or qemu; `scripts/soak
qemu` runs fewer, emulated guests, which are checked only through /proc.
"""
import collections
import os
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Node, eventually, main  # noqa: E402
from vm_load import VmLoad  # noqa: E402
from vm_watch import VmWatch, overlap_detecting_command  # noqa: E402

KILLS = int(os.environ.get("KILLS", "6"))
BACKEND = os.environ.get("BACKEND", "process")
REPORT_EVERY = 10
LEASE_SECONDS = 8  # a dead node's VMs may fail over after this: 6 s plus margins
SETTLED_SECONDS = 120


class Soak(Case):
    def fault(self, cluster):
        """Injects one fault and undoes it. Half of the faults outlast a lease."""
        what = self.random.choice(("one", "one", "one", "leader", "hang", "all"))
        victims = [self.random.choice(cluster.nodes)]
        if what == "leader":
            victims = [cluster.leader()]
        elif what == "all":
            victims = list(cluster)
        seconds = self.random.choice(
            (0, self.random.uniform(0, 3), LEASE_SECONDS, LEASE_SECONDS + 2)
        )
        begin, end = (Node.suspend, Node.resume) if what == "hang" else (Node.kill, Node.start)
        for node in victims:
            begin(node)
        time.sleep(seconds)
        for node in victims:
            end(node)
        return what + (" past its lease" if seconds >= LEASE_SECONDS else "")

    def differences(self, cluster, load, watch):
        """Returns the ways in which the cluster's state or /proc differs from what the clients expect."""
        vms = {v["name"]: v for v in cluster.ok("vm", "list")["vms"]}
        alive, problems = watch.alive(), []
        for name, state in load.expected.items():
            vm = vms.pop(name, None)
            phase = vm["phase"] if vm else "absent"
            if phase != ("absent" if state == "deleted" else state):
                problems.append(f"{name} is {phase} and should be {state}: {vm and vm['reason']}")
            elif phase in ("running", "paused"):
                processes = alive.pop(vm["id"], [])
                if processes != [(vm["node"], vm["pid"])]:
                    problems.append(f"{name}: {processes} are running, not {vm['pid']} on node {vm['node']}")
        return problems + [f"{vm} is in the list" for vm in vms] + [f"{a} is still running" for a in alive.items()]

    def wait_until_settled(self, cluster, load, watch):
        problems = []

        def check():
            problems[:] = self.differences(cluster, load, watch)
            return not problems

        eventually(lambda: f"every VM is in its acknowledged state: {problems}", check, SETTLED_SECONDS)

    def delete_all(self, cluster, load):
        for name, state in load.expected.items():
            if state not in ("absent", "deleted"):
                cluster.ok("vm", "delete", name)
                load.expected[name] = "deleted"

    def test_no_vm_ever_runs_twice_and_each_ends_in_its_acknowledged_state(self):
        cluster = self.cluster(3, "--vcpus", "64", "--memory", "64G", "--backend", BACKEND)
        watch = VmWatch(self.directory)
        self.addCleanup(watch.stop)
        if BACKEND == "qemu":
            create, clients, vms = ("--memory", "128M"), 2, 2
        else:
            create, clients, vms = ("--memory", "16M", "--command", overlap_detecting_command(self.directory)), 4, 4
        load = VmLoad(cluster, create, clients, vms)
        kinds = collections.Counter()
        for number in range(1, KILLS + 1):
            time.sleep(self.random.uniform(0.5, 3))
            kinds[self.fault(cluster)] += 1
            cluster.wait_ready()
            self.assertEqual((watch.overlaps(), load.errors), ([], []))
            if number % REPORT_EVERY == 0 or number == KILLS:
                print(
                    f"{number} faults {dict(kinds)}; commands {dict(load.done)}, {load.retries} "
                    f"repeated; {len(watch.seen)} runs of VMs, at most {watch.most} at a time, "
                    f"in {watch.scans} scans: none twice",
                    file=sys.stderr,
                    flush=True,
                )
        load.stop()
        self.assertGreater(len(watch.seen), KILLS, "too few VMs ran")
        self.wait_until_settled(cluster, load, watch)
        self.delete_all(cluster, load)
        self.wait_until_settled(cluster, load, watch)
        eventually(
            "nothing of any VM is left",
            lambda: not [p for n in cluster for p in n.data.glob("vms/*")],
        )
        watch.stop()
        self.assertEqual((watch.overlaps(), load.errors), ([], []))
        self.assertEqual(len(set(cluster.digests())), 1)


if __name__ == "__main__":
    main()
