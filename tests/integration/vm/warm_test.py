#!/usr/bin/env python3
"""Tests the host side of warm starts. A snapshot's memory and disks are consistent, clones share a memory file that
none of them can modify, a clone is an ordinary VM afterwards, and incompatible memory is not used.
"""
import hashlib
import json
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import lan  # noqa: E402
from harness import BIN, Case, environment, eventually, fetch, full, main  # noqa: E402

BOOT_SECONDS = 400
RANDOM = "head -c 16 /dev/urandom | od -An -tx1"
# Counts in memory and on both disks, and creates /tmp/torn if a disk ever disagrees with memory.
COUNTER = r"""
cat >/tmp/counter <<'END'
n=1000000
while :; do
  for disk in /dev/vda /dev/vdb; do
    [ $n = 1000000 ] || [ "$(dd if=$disk bs=512 count=1 iflag=direct 2>/dev/null | head -c 7)" = $n ] || : >/tmp/torn
    echo $((n + 1)) | dd of=$disk conv=fsync 2>/dev/null
  done
  n=$((n + 1)); echo >>/tmp/count; usleep 100000
done
END
: >/tmp/count
setsid sh /tmp/counter >/dev/null 2>&1 &
"""
# A QEMU wrapper that can report a different version, and that removes the balloon from the VM `unfit`.
QEMU = """#!/bin/bash
[[ $* != *-version* || ! -e $0.other ]] || { echo "QEMU emulator version 99.0.0"; exit; }
[[ $* != *guest=unfit* ]] || set -- "${@/#virtio-balloon-pci*/virtio-rng-pci}"
exec qemu-system-x86_64 "$@"
"""


def setUpModule():
    lan.require("qemu-system-x86_64", "nft", "busybox")
    Warm.boot_flags = guests.with_agent()
    lan.enter()


class Warm(Case):
    boot_flags = ()

    def guest_exec(self, vm, script):
        seconds = str(BOOT_SECONDS)
        return self.node.ok("vm", "exec", vm, "--timeout", seconds, "--", "sh", "-ec", script,
                            timeout=BOOT_SECONDS)["stdout"].strip()

    def wait_until_running(self, vm):
        return self.node.ok("wait", "vm", vm, "--for=running", "--timeout", str(BOOT_SECONDS))

    def wait_for_agent(self, vm):
        eventually(f"{vm} has an agent", lambda: self.node.ctl("vm", "exec", vm, "true", timeout=BOOT_SECONDS)[0] == 0,
                   BOOT_SECONDS)

    def assert_still_counts(self, vm):
        so_far = int(self.guest_exec(vm, "wc -c </tmp/count"))
        eventually(f"{vm} keeps counting", lambda: int(self.guest_exec(vm, "wc -c </tmp/count")) > so_far + 1,
                   BOOT_SECONDS)
        self.assertEqual(self.guest_exec(vm, "ls /tmp/torn || true"), "")

    def directory_of(self, vm):
        return self.node.data / "vms" / str(vm["id"])

    def template_of_default_guest(self, *flags):
        """Creates the VM `base` and takes a memory snapshot as soon as it is running."""
        guest = {"BLIXARD_GUEST_DIR": str(guests.directory(agent=True))}
        self.node = self.cluster(1, "--backend", "qemu", "--network", "routed", env=guest)[0]
        self.node.ok("vm", "create", "base", "--disk", "64M", *flags)
        self.wait_until_running("base")
        self.node.ok("snapshot", "create", "base", "warm", "--memory", timeout=BOOT_SECONDS)

    def guest_exec_background(self, vm, script):
        """Runs a script in the background, because it may stop the guest before `vm exec` could return. On a busy
        machine it does so all the same, so the caller checks the script's effect instead of the response.
        """
        self.node.ctl("vm", "exec", vm, "--", "sh", "-ec", f"(sleep 1; {script}) >/dev/null 2>&1 &",
                      timeout=BOOT_SECONDS)

    def test_clones_of_the_default_guest_respond_and_exit_like_any_guest(self):
        self.template_of_default_guest()
        self.node.ok("vm", "create", "job-{1..2}", "--image", "base@warm", "--on-exit", "delete")
        for name in ("job-1", "job-2"):
            clone = self.wait_until_running(name)
            self.assertEqual(clone["warm"]["state"], "warm", clone["warm"])
            self.assertEqual(fetch(clone["nics"][0]["address"], "/"), (200, "blixard guest\n"))
            self.assertEqual(self.guest_exec(name, "hostname"), name)
        for name in ("base", "job-1"):
            eventually(f"the clone tool has exited in {name}",
                       lambda vm=name: not self.guest_exec(vm,
                                                           "grep -ls 'blixard[/]renew.d' /proc/[0-9]*/cmdline || true"))

        self.guest_exec_background("job-1",
                                   "printf '\\nblixard-exit 7\\n' >/dev/ttyS0; stty -F /dev/ttyS0 sane; poweroff")
        self.assertEqual(self.node.ctl("wait", "job", "job-1", timeout=BOOT_SECONDS)[0], 7)
        self.node.ok("vm", "suspend", "base", timeout=BOOT_SECONDS)
        self.node.ok("vm", "resume", "base", timeout=BOOT_SECONDS)
        self.guest_exec_background("base", "reboot")
        events = lambda: json.dumps(self.node.ok("event", "list", "--vm", "base"))  # noqa: E731
        eventually(events, lambda: "the guest reset itself" in events())

    @full
    def test_a_clone_on_a_bridge_requests_its_own_address(self):
        source, clone = "00:50:56:00:00:01", "00:50:56:00:00:02"
        lan.serve_dhcp(self, {source: lan.PREFIX + "91", clone: lan.PREFIX + "92"})
        self.template_of_default_guest("--network", "bridge:lan", "--mac", source)
        self.node.ok("vm", "create", "copy", "--image", "base@warm", "--mac", clone)
        start = self.wait_until_running("copy")["warm"]
        self.assertEqual(start["state"], "warm", start)
        self.guest_exec("copy", "hostname >/tmp/www/index.html")
        for host, page in (("91", "blixard guest\n"), ("92", "copy\n")):
            self.assertEqual(fetch(lan.PREFIX + host, "/"), (200, page))

    @full
    def test_clones_of_one_snapshot_share_memory_and_are_independent(self):
        qemu = self.directory / "qemu"
        qemu.write_text(QEMU)
        qemu.chmod(0o755)
        self.node = self.cluster(1, "--backend", "qemu", "--network", "routed", env={"BLIXARD_QEMU": str(qemu)})[0]
        self.node.ok("vm", "create", "base", "--memory", "192M", "--disk", "1M", "--return-memory", *self.boot_flags)
        self.node.ok("disk", "create", "data", "--size", "1M")
        self.wait_until_running("base")
        self.node.ok("disk", "attach", "data", "base", timeout=BOOT_SECONDS)
        self.wait_for_agent("base")
        self.guest_exec("base", "until [ -e /dev/vdb ] && pidof acpid; do usleep 50000; done\n" + COUNTER + RANDOM)
        self.node.ok("snapshot", "create", "base@warm", "--memory", timeout=BOOT_SECONDS)
        self.assert_still_counts("base")
        self.node.ok("vm", "delete", "base", "--force", "--now", "--yes")

        for name in ("one", "two"):
            self.node.ok("vm", "create", name, "--image", "base@warm")
        self.clones = [self.wait_until_running(name) for name in ("one", "two")]
        self.assertEqual([vm["warm"]["state"] for vm in self.clones], ["warm"] * 2, self.clones)
        self.ram = pathlib.Path(
            json.loads((self.directory_of(self.clones[0]) / "spec.json").read_text())["warm"]["ram"])
        self.check_each_has_its_own_identity()
        self.check_shared_file_is_unchanged()
        self.check_clone_can_be_suspended()
        self.check_unloadable_memory_boots_cold()
        self.check_node_crash_during_snapshot()
        self.check_next_start_is_cold()
        self.check_other_qemu_version_boots_cold()

    def check_each_has_its_own_identity(self):
        self.assertNotEqual(self.guest_exec("one", RANDOM), self.guest_exec("two", RANDOM))
        for vm in self.clones:
            address = vm["nics"][0]["address"]
            self.assertEqual(re.findall(r"inet ([\d.]+)", self.guest_exec(vm["name"], "ip addr show eth0")), [address])
            eventually(f"{address} answers", lambda at=address: subprocess.run(
                ["busybox", "ping", "-c1", "-W2", at], capture_output=True).returncode == 0, BOOT_SECONDS)
            self.assert_still_counts(vm["name"])

    def check_shared_file_is_unchanged(self):
        for vm in self.clones:
            mapping = pathlib.Path(f"/proc/{vm['pid']}/smaps").read_text().partition(str(self.ram))[2]
            shared_kib = sum(map(int, re.findall(r"Shared_(?:Clean|Dirty): +(\d+)", mapping)[:2]))
            self.assertGreater(shared_kib, 1024)
        self.guest_exec("one", "head -c 32000000 /dev/zero >/tmp/large; rm /tmp/large")
        errors = self.directory_of(self.clones[0]) / "stderr.log"
        eventually("QEMU tries to release pages", lambda: "fallocate" in errors.read_text(), BOOT_SECONDS)
        self.assertEqual(hashlib.sha256(self.ram.read_bytes()).hexdigest(), self.ram.name)

    def check_clone_can_be_suspended(self):
        self.node.ok("vm", "suspend", "one", timeout=BOOT_SECONDS)
        self.node.ok("vm", "resume", "one", timeout=BOOT_SECONDS)
        self.assert_still_counts("one")
        self.node.ok("vm", "delete", "one", "--force", "--now", "--yes")

    def plan_of(self, name, condition):
        """Waits until the VM's launch plan satisfies `condition`. Deletes the VM without waiting for its boot, and
        returns the plan.
        """
        path = self.directory_of(self.node.ok("vm", "show", name)) / "spec.json"

        def found():
            plan = path.exists() and json.loads(path.read_text())
            return plan and condition(plan) and plan

        plan = eventually(f"{name} has the expected launch plan", found, BOOT_SECONDS)
        self.node.ok("vm", "delete", name, "--force", "--now", "--yes")
        return plan

    def check_unloadable_memory_boots_cold(self):
        self.node.ok("vm", "create", "unfit", "--image", "base@warm", "--restart", "never")
        plan = self.plan_of("unfit", lambda plan: not plan["incoming"])
        self.assertIn(b"QEMU could not load the saved memory", bytes.fromhex(plan["warm"]["why_cold"]))

    def check_node_crash_during_snapshot(self):
        self.node.ok("vm", "create", "late", "--image", "base@warm", "--stopped")
        (self.directory / "qemu.other").touch()
        owed = self.directory_of(self.clones[1]) / "release-owed"
        take = [BIN, "ctl", "--connect", self.node.address, "snapshot", "create", "two@torn", "--memory"]
        with subprocess.Popen(take, env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
            eventually("the snapshot is being written", lambda: any(self.node.data.glob("images/*-ram"))
                       or client.poll() is not None,
                       BOOT_SECONDS)
            self.node.kill()
            client.kill()
        self.node.start()
        eventually("the guest's programs are thawed", lambda: not owed.exists(), BOOT_SECONDS)
        self.wait_for_agent("two")
        self.assertEqual(self.wait_until_running("two")["pid"], self.clones[1]["pid"])
        self.assert_still_counts("two")

    def check_next_start_is_cold(self):
        self.node.ok("vm", "stop", "two", "--force")
        self.node.ok("wait", "vm", "two", "--for=stopped", "--timeout", str(BOOT_SECONDS))
        self.node.ok("vm", "start", "two")
        self.assertNotIn("-incoming", self.plan_of("two", lambda plan: not plan["warm"]["ram"])["argv"])

    def check_other_qemu_version_boots_cold(self):
        self.node.ok("vm", "start", "late")
        start = self.wait_until_running("late")["warm"]
        self.assertEqual(start["state"], "cold")
        self.assertIn("99.0.0", start["reason"])


if __name__ == "__main__":
    main()
