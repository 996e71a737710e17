#!/usr/bin/env python3
"""Tests that a default guest, which earlier releases ran as a microvm under KVM, resumes from its saved memory."""
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import BIN, Case, Cluster, eventually, main  # noqa: E402
from released import needs, program  # noqa: E402

SECONDS = 300  # the guest is emulated
# Lets a node act as if it had KVM.
QEMU = """#!/bin/bash
for word; do [ "$word" = kvm ] && word=tcg; words+=("$word"); done
exec qemu-system-x86_64 "${words[@]}"
"""


@needs("343664e")
class Hardware(Case):
    def machine(self):
        plan = self.node.data / f"vms/{self.node.ok('vm', 'show', 'db')['id']}/spec.json"
        arguments = json.loads(plan.read_text())["argv"]
        return arguments[arguments.index("-machine") + 1]

    def in_guest(self, script):
        eventually("the agent answers", lambda: self.node.ctl("vm", "exec", "db", "--", "true")[0] == 0, SECONDS)
        return self.node.ok("vm", "exec", "db", "--", "sh", "-c", script)["stdout"]

    def test_a_suspended_microvm_resumes_and_becomes_a_q35_at_its_next_boot(self):
        qemu = self.directory / "qemu"
        qemu.write_text(QEMU)
        qemu.chmod(0o755)
        cluster = Cluster(self.directory, ["--backend", "qemu"],
                          {"BLIXARD_QEMU": str(qemu), "BLIXARD_ACCEL": "kvm", "BLIXARD_CONFINE": "off",
                           "BLIXARD_GUEST_DIR": str(guests.make(agent=True))})
        self.clusters.append(cluster)
        cluster.program = program("343664e")
        self.node = cluster.add()
        cluster.wait_ready()
        self.node.ok("vm", "create", "db", "--memory", "128M")
        self.in_guest("echo memory >/tmp/marker")
        self.assertIn("microvm", self.machine())
        self.node.ok("vm", "suspend", "db", "--wait", timeout=SECONDS)
        self.node.terminate()
        self.node.program = BIN
        self.node.start()
        cluster.wait_ready()
        self.node.ok("vm", "resume", "db", "--wait", timeout=SECONDS)
        self.assertEqual(self.in_guest("cat /tmp/marker"), "memory\n")
        self.assertIn("microvm", self.machine())
        self.node.ok("vm", "stop", "db", "--force", "--wait")
        self.node.ok("vm", "start", "db", "--wait", timeout=SECONDS)
        self.assertIn("q35", self.machine())


if __name__ == "__main__":
    main()
