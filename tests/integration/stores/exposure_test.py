#!/usr/bin/env python3
"""Tests who can read a VM's data through clones and files, and that a single restore does not expose or double a VM."""
import json
import os
import re
import stat

from backed_up import BackedUp
from harness import TIMEOUT, full, main, run

SECRET = b"the-customers-card-numbers"
DENY = ("--deny", "--to", "role=db", "--from-address", "198.51.100.0/24")


def readable_by_others(*paths):
    files = [one for path in paths for one in (path, *path.rglob("*")) if one.is_file()]
    return [str(one) for one in files if one.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)]


class Exposure(BackedUp):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))

    def test_only_a_tenants_operator_gets_its_data_and_only_she_can_read_the_files(self):
        cluster = self.stopped(more=SECRET)
        cluster.ok("snapshot", "create", "web@nightly")
        cluster.ok("access", "grant", "ann", "operator", "--tenant", "lab")
        cluster.ok("access", "grant", "ann", "viewer", "--tenant", "default")
        token = cluster.ok("token", "create", "ann")["token"]

        def as_ann(line):
            code, out, err = run("ctl", "--connect", cluster[0].address, "-o", "json", *line.split(),
                                 env={"BLIXARD_TOKEN": token})
            return json.loads(out or err).get("error", {}).get("message", "") if code else ""

        files = self.directory / "files"
        files.mkdir()
        stack = self.directory / "stack.yaml"
        stack.write_text("tenant: lab\nvms: {copy: {image: default/web@nightly, memory: 32M}}\n")
        self.assertEqual(as_ann("vm create own --tenant lab --image counter --memory 32M --stopped"), "")
        clone = "vm create copy --tenant lab --image default/web@nightly --memory 32M --stopped"
        for line in (clone, f"apply {stack}", f"backup create web {files}/web.qcow2", f"vm export web {files}/web"):
            self.assertRegex(as_ann(line), "ann is viewer in default, and .* requires the operator role", line)
        self.assertEqual([vm["name"] for vm in cluster.ok("vm", "list", "--tenant", "lab")["vms"]], ["own"])

        cluster.ok("access", "grant", "ann", "operator", "--tenant", "default")
        self.assertEqual(as_ann(clone), "")
        (files / "copy.qcow2.tmp").write_text("left by an interrupted backup")
        self.assertEqual(as_ann(f"backup create copy {files}/copy.qcow2 --tenant lab"), "")
        self.assertIn(SECRET, (files / "copy.qcow2").read_bytes())
        cluster.ok("cluster", "backup", str(files / "state"))
        self.assertEqual(readable_by_others(files), [])
        # The status page has only the flags that are meant to be read from outside.
        self.assertEqual([name for name in readable_by_others(cluster[0].data) if not name.endswith("/status")], [])

    def restore(self, cluster, *words):
        """Returns whether the restored VM should run, and what the command has said about that."""
        code, answer = cluster.ctl("backup", "restore", *words)
        self.assertEqual(code, 0, answer)
        cluster.ok("vm", "delete", answer["result"]["name"], "--now", "--force")
        cluster.ok("wait", "vm", answer["result"]["name"], "--for=deleted", timeout=TIMEOUT)
        return answer["result"]["desired"], re.findall("may still run|lacks its deny rules: out",
                                                       " ".join(answer.get("warnings", [])))

    def check_restores(self, back_up):
        first = self.start("--label", "role=db")
        first.ok("rule", "create", "out", *DENY)
        first.ok("wait", "vm", "web", "--for=running", timeout=TIMEOUT)
        source = back_up(first)
        other = self.start("--stopped")
        other.ok("vm", "delete", "web", "--now")
        self.assertEqual(self.restore(other, *source), ("stopped", ["may still run", "lacks its deny rules: out"]))
        self.assertEqual(self.restore(other, *source, "--others-are-off"), ("stopped", ["lacks its deny rules: out"]))
        self.assertEqual(self.restore(other, *source, "--as", "copy"), ("running", []))
        other.ok("rule", "create", "out", *DENY)
        self.assertEqual(self.restore(other, *source), ("stopped", ["may still run"]))
        self.assertEqual(self.restore(other, *source, "--others-are-off"), ("running", []))
        first.ok("vm", "delete", "web", "--now", "--force")
        first.ok("wait", "vm", "web", "--for=deleted", timeout=TIMEOUT)
        self.assertEqual(self.restore(first, *source), ("running", []))

    def test_a_vm_from_a_file_starts_only_with_its_deny_rules_and_not_beside_its_cluster(self):
        def back_up(cluster):
            cluster.ok("backup", "create", "web", str(self.directory / "web.qcow2"))
            return [str(self.directory / "web.qcow2")]

        self.check_restores(back_up)

    @full
    def test_so_does_a_vm_from_a_target(self):
        def back_up(cluster):
            cluster.ok(*self.policy())
            self.back_up(cluster)
            return ["--vm", "web", "--from", str(self.target), "--secrets", str(self.restic.secrets)]

        self.check_restores(back_up)


if __name__ == "__main__":
    main()
