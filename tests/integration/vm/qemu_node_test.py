#!/usr/bin/env python3
"""Tests real QEMU under real nodes: a VM's lifecycle from create to delete, and the backends that a node offers or
rejects. It uses emulation (TCG), so that it runs anywhere, and the guest from scripts/guest.
"""
import os
import pathlib
import shutil
import signal
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from harness import Case, eventually, full, is_alive, main, start_ticks  # noqa: E402

BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")
    guests.make()


class Qemu(Case):
    def one_node(self, *backends, env=None):
        flags = [word for b in backends for word in ("--backend", b)]
        return self.cluster(1, *(flags or ["--backend", "qemu", "--backend", "process"]), env=env)

    def wait(self, cluster, name, phase="running"):
        words = ("wait", "vm", name, f"--for={phase}", "--timeout", str(BOOT_SECONDS))
        return cluster.ok(*words, timeout=BOOT_SECONDS + 5)

    def console(self, cluster, name):
        return "\n".join(cluster.ok("vm", "logs", name, "-n", "1000")["lines"])

    def wait_for_boot(self, cluster, name, times=1):
        """Waits until the guest's init has reported `times` completed boots."""
        eventually(
            lambda: f"{name} boots: {self.console(cluster, name)[-2000:]}",
            lambda: self.console(cluster, name).count("blixard guest ready") >= times,
            BOOT_SECONDS,
        )

    def test_a_vm_goes_through_its_lifecycle_from_create_to_delete(self):
        cluster = self.one_node()
        cluster.ok("vm", "create", "web", "--memory", "192M")
        vm = self.wait(cluster, "web")
        self.assertEqual((vm["backend"], vm["accelerator"]), ("qemu", "tcg"))
        self.assertIn(b"qemu-system", pathlib.Path(f"/proc/{vm['pid']}/cmdline").read_bytes())
        self.wait_for_boot(cluster, "web")
        self.assertIn("Linux version", self.console(cluster, "web"))

        cluster.ok("vm", "pause", "web")
        self.wait(cluster, "web", "paused")
        cluster.ok("vm", "resume", "web")
        self.assertEqual(self.wait(cluster, "web")["pid"], vm["pid"])

        cluster.ok("vm", "restart", "web")
        self.wait_for_boot(cluster, "web", 2)
        again = self.wait(cluster, "web")
        self.assertNotEqual(again["pid"], vm["pid"])

        cluster.ok("vm", "stop", "web")
        stopped = self.wait(cluster, "web", "stopped")
        self.assertEqual(stopped["crashes"], 0)
        self.assertIn("Power down", self.console(cluster, "web"))
        self.assertFalse(is_alive(again["pid"]))
        cluster.ok("vm", "delete", "web")
        self.wait(cluster, "web", "deleted")
        eventually("nothing is left", lambda: not list(cluster[0].data.glob("vms/*")))

    def test_a_vm_survives_a_node_restart_and_a_dead_qemu_is_restarted(self):
        cluster = self.one_node()
        cluster.ok("vm", "create", "web", "--memory", "192M", "--backoff", "1")
        self.wait(cluster, "web")
        self.wait_for_boot(cluster, "web")
        vm = cluster.ok("vm", "show", "web")
        started = start_ticks(vm["pid"])
        cluster[0].kill()
        cluster[0].start()
        cluster.wait_ready()
        eventually("the node has adopted the VM", lambda: "(web): adopted" in cluster[0].log())
        self.assertEqual(cluster.ok("vm", "show", "web"), vm)
        self.assertEqual(start_ticks(vm["pid"]), started)

        os.kill(vm["pid"], signal.SIGKILL)
        eventually("the death is noticed", lambda: cluster.ok("vm", "show", "web")["crashes"] == 1)
        self.wait_for_boot(cluster, "web", 2)
        texts = [e["text"] for e in cluster.ok("vm", "show", "web")["events"]]
        self.assertTrue(any("killed by signal 9" in t for t in texts), texts)

    @full
    def test_a_guest_panic_counts_as_a_crash_with_custom_kernel_arguments(self):
        cluster = self.one_node()
        cluster.ok("vm", "create", "web", "--memory", "192M", "--append", "rdinit=/nope root=/nope")
        eventually(
            lambda: f"the panic counts as a crash: {self.console(cluster, 'web')[-1000:]}",
            lambda: cluster.ok("vm", "show", "web")["crashes"] >= 1,
            BOOT_SECONDS,
        )
        self.assertIn("Kernel panic", self.console(cluster, "web"))

    def test_a_node_runs_only_its_configured_backends(self):
        cluster = self.one_node("process")
        cluster.ok("vm", "create", "web", "--memory", "192M")
        self.assertEqual(self.wait(cluster, "web")["backend"], "process")
        code, answer = cluster.ctl("vm", "create", "db", "--backend", "qemu")
        self.assertEqual((code, answer["error"]["code"]), (8, "unplaceable"))
        self.assertIn("needs backend qemu", str(answer["result"]["rejected"]))

    def test_without_the_default_guest_qemu_runs_only_vms_with_their_own_kernel(self):
        guest = guests.directory()
        cluster = self.one_node(env={"BLIXARD_GUEST_DIR": str(self.directory)})
        own = ("--kernel", str(guest / "vmlinuz"), "--initrd", str(guest / "initrd.img"))
        cluster.ok("vm", "create", "own", "--memory", "192M", *own)
        self.assertEqual(self.wait(cluster, "own")["backend"], "qemu")
        cluster.ok("vm", "delete", "own")
        self.wait(cluster, "own", "deleted")
        code, answer = cluster.ctl("vm", "create", "none", "--memory", "192M")
        self.assertEqual((code, answer["error"]["code"]), (8, "unplaceable"))
        self.assertIn(f"BLIXARD_GUEST_DIR={self.directory} blixard guest", answer["error"]["hint"])
        for file in guest.iterdir():
            (self.directory / file.name).symlink_to(file)
        eventually(
            "the node has noticed the guest",
            lambda: cluster.ctl("vm", "create", "none", "--memory", "192M")[0] == 0,
        )


if __name__ == "__main__":
    main()
