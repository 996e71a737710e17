#!/usr/bin/env python3
"""Tests what an update does with the snapshots and backups that release eb9338e made of a writing guest."""
import os

os.environ.setdefault("BLIXARD_RELEASED", "eb9338e")
from busy_vm import BusyVm, scattering_disk  # noqa: E402
from harness import BIN, TIMEOUT, main, run  # noqa: E402
from released import RELEASED, needs_release  # noqa: E402


@needs_release
class Suspect(BusyVm):
    def text_of(self, *words):
        code, out, err = run("ctl", "--connect", self.nodes[0].address, *words)
        self.assertEqual(code, 0, err)
        return out + err

    def warns(self, *words):
        code, answer = self.nodes.ctl(*words, timeout=2 * TIMEOUT)
        self.assertEqual(code, 0, answer)
        return any("is suspect" in warning for warning in answer.get("warnings", []))

    def update(self, *nodes):
        for node in nodes:
            node.terminate()
            node.program = BIN
        for node in nodes:
            node.start()
        self.nodes.wait_ready()

    def suspects(self):
        return [b["suspect"] for b in self.nodes.ok("backup", "list", "web")["backups"]]

    def test_copies_of_a_running_vm_warn_and_are_not_built_on(self):
        self.start_nodes(2, RELEASED)
        nodes, file = self.nodes, str(self.directory / "old.qcow2")
        self.start_vm()
        nodes.ok(*self.policy("--cluster-state", "off", "--keep", "3", local=()))
        self.back_up(nodes)
        nodes.ok("snapshot", "create", "web@running")
        self.assertTrue(self.warns("backup", "create", "web", file))
        self.stop_vm()
        nodes.ok("snapshot", "create", "web@stopped")
        self.assertEqual(self.back_up(nodes)["why_full"], "", "it builds on the suspect backup")
        at_rest = self.replica.read_bytes()
        nodes.ok("vm", "start", "web")
        nodes.ok("wait", "vm", "web", timeout=TIMEOUT)
        self.back_up(nodes)
        self.stop_vm()
        self.update(*nodes)

        self.assertEqual(self.suspects(), [True, False, True])
        self.assertRegex(self.text_of("backup", "list", "web"), r"(?s) suspect .* good .* suspect .*is suspect")
        self.assertRegex(self.text_of("snapshot", "list"), r"web@running.*\(suspect\).*\nweb@stopped[^(]*\nwarning")
        self.assertIn("is suspect", self.text_of("vm", "create", "a", "b", "--image", "web@running", "--stopped"))
        self.assertEqual([self.warns("vm", "create", name, "--image", f"web@{name}", "--stopped")
                          for name in ("running", "stopped")], [True, False])
        self.assertTrue(self.warns("backup", "restore", file, "filed", "--stopped"))
        self.assertTrue(self.warns("backup", "restore", "--vm", "web", "--as", "newest", "--stopped"))

        self.assertIn("the previous backup is suspect", (first := self.back_up(nodes))["why_full"])
        self.assertEqual(first["read_bytes"], scattering_disk.BYTES)
        self.assertEqual(self.back_up(nodes)["why_full"], "")
        self.assertEqual(self.suspects(), [False, True, False, False], "the suspect backup displaces no other")
        self.assertEqual(len({b["store"]["path"] for b in nodes.ok("backup", "list", "web")["backups"]}), 1)
        taken = self.text_of("backup", "list", "web").splitlines()[1][:19]
        self.assertFalse(self.warns("backup", "restore", "--vm", "web", "--taken", taken, "--as", "sound", "--stopped"))
        self.assertTrue(self.disk_of("sound") == at_rest, "the backup of the stopped VM is right despite its parent")
        self.assertEqual([self.warns("snapshot", "restore", f"web@{name}") for name in ("running", "stopped")],
                         [True, False])


if __name__ == "__main__":
    main()
