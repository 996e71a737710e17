#!/usr/bin/env python3
"""Tests that under KVM a guest boots with the hardware of the last release until all nodes are updated."""
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import BIN, Case, Cluster, eventually, main  # noqa: E402
from released import needs, program  # noqa: E402

# Lets a node act as if it had KVM.
QEMU = """#!/bin/bash
for word; do [ "$word" = kvm ] && word=tcg; words+=("$word"); done
exec qemu-system-x86_64 "${words[@]}"
"""


@needs("343664e")
class Hardware(Case):
    def machine_of_new_vm(self, node, name):
        vm = node.ok("vm", "create", name, "--memory", "128M", "--node", str(node.number))
        plan = node.data / f"vms/{vm['id']}/spec.json"
        eventually(f"{name} is starting", plan.exists)
        arguments = json.loads(plan.read_text())["argv"]
        node.ok("vm", "delete", name)
        return arguments[arguments.index("-machine") + 1]

    def test_the_default_guest_becomes_a_q35_only_after_the_update(self):
        guests.make()
        qemu = self.directory / "qemu"
        qemu.write_text(QEMU)
        qemu.chmod(0o755)
        cluster = Cluster(self.directory, ["--backend", "qemu"],
                          {"BLIXARD_QEMU": str(qemu), "BLIXARD_ACCEL": "kvm", "BLIXARD_CONFINE": "off"})
        self.clusters.append(cluster)
        cluster.program = program("343664e")
        old = cluster.add()
        cluster.program = BIN
        new = cluster.add()
        cluster.wait_ready().wait_voters()
        self.assertIn("microvm", self.machine_of_new_vm(new, "before"))

        old.terminate()
        old.program = BIN
        old.start()
        eventually("the cluster has level 3", lambda: new.ctl("cluster", "status", "--stale")[1]["result"]["level"] > 2)
        cluster.wait_ready().wait_voters()
        self.assertIn("q35", self.machine_of_new_vm(new, "after"))


if __name__ == "__main__":
    main()
