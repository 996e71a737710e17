#!/usr/bin/env python3
"""The host's side of warm starts: memory and disks are of one moment, copies share a file that none of them can change,
they are ordinary VMs afterwards, and a memory that does not fit is not used.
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
# Counts in its memory and on both disks, and says so if these ever have another number than it remembers.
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
# QEMU, which can be made to say that it is another one, and has no balloon for the VM `unfit`.
QEMU = """#!/bin/bash
[[ $* != *-version* || ! -e $0.other ]] || { echo "QEMU emulator version 99.0.0"; exit; }
[[ $* != *guest=unfit* ]] || set -- "${@/#virtio-balloon-pci*/virtio-rng-pci}"
exec qemu-system-x86_64 "$@"
"""


def setUpModule():
    lan.require("qemu-system-x86_64", "nft", "busybox")
    Warm.boots = guests.with_agent()
    lan.enter()


class Warm(Case):
    boots = ()

    def says(self, vm, script):
        seconds = str(BOOT_SECONDS)
        return self.node.ok("vm", "exec", vm, "--timeout", seconds, "--", "sh", "-ec", script,
                            timeout=BOOT_SECONDS)["stdout"].strip()

    def runs(self, vm):
        return self.node.ok("wait", "vm", vm, "--for=running", "--timeout", str(BOOT_SECONDS))

    def has_agent(self, vm):
        eventually(f"{vm} has an agent", lambda: self.node.ctl("vm", "exec", vm, "true", timeout=BOOT_SECONDS)[0] == 0,
                   BOOT_SECONDS)

    def counts_on(self, vm):
        so_far = int(self.says(vm, "wc -c </tmp/count"))
        eventually(f"{vm} counts on", lambda: int(self.says(vm, "wc -c </tmp/count")) > so_far + 1, BOOT_SECONDS)
        self.assertEqual(self.says(vm, "ls /tmp/torn || true"), "")

    def folder_of(self, vm):
        return self.node.data / "vms" / str(vm["id"])

    def template_of_default_guest(self, *flags):
        """Taken as soon as it runs."""
        guest = {"BLIXARD_GUEST_DIR": str(guests.directory(agent=True))}
        self.node = self.cluster(1, "--backend", "qemu", "--network", "routed", env=guest)[0]
        self.node.ok("vm", "create", "base", "--disk", "64M", *flags)
        self.runs("base")
        self.node.ok("snapshot", "create", "base", "warm", "--memory", timeout=BOOT_SECONDS)

    def tell(self, vm, script):
        """It may be the guest's end, which no command outlives."""
        self.says(vm, f"(sleep 1; {script}) >/dev/null 2>&1 &")

    def test_copies_of_the_default_guest_answer_and_end_as_any_guest(self):
        self.template_of_default_guest()
        self.node.ok("vm", "create", "job-{1..2}", "--image", "base@warm", "--on-exit", "delete")
        for name in ("job-1", "job-2"):
            copy = self.runs(name)
            self.assertEqual(copy["warm"]["state"], "warm", copy["warm"])
            self.assertEqual(fetch(copy["nics"][0]["address"], "/"), (200, "blixard guest\n"))
            self.assertEqual(self.says(name, "hostname"), name)
        for name in ("base", "job-1"):
            eventually(f"nothing of the keeper stays in {name}",
                       lambda vm=name: not self.says(vm, "grep -ls 'blixard[/]renew.d' /proc/[0-9]*/cmdline || true"))

        self.tell("job-1", "printf '\\nblixard-exit 7\\n' >/dev/ttyS0; stty -F /dev/ttyS0 sane; poweroff")
        self.assertEqual(self.node.ctl("wait", "job", "job-1", timeout=BOOT_SECONDS)[0], 7)
        self.node.ok("vm", "suspend", "base", timeout=BOOT_SECONDS)
        self.node.ok("vm", "resume", "base", timeout=BOOT_SECONDS)
        self.tell("base", "reboot")
        told = lambda: json.dumps(self.node.ok("event", "list", "--vm", "base"))  # noqa: E731
        eventually(told, lambda: "the guest reset itself" in told())

    @full
    def test_a_copy_on_a_bridge_asks_for_an_address_of_its_own(self):
        source, copy = "00:50:56:00:00:01", "00:50:56:00:00:02"
        lan.serve_dhcp(self, {source: lan.PREFIX + "91", copy: lan.PREFIX + "92"})
        self.template_of_default_guest("--network", "bridge:lan", "--mac", source)
        self.node.ok("vm", "create", "copy", "--image", "base@warm", "--mac", copy)
        start = self.runs("copy")["warm"]
        self.assertEqual(start["state"], "warm", start)
        self.says("copy", "hostname >/tmp/www/index.html")
        for host, page in (("91", "blixard guest\n"), ("92", "copy\n")):
            self.assertEqual(fetch(lan.PREFIX + host, "/"), (200, page))

    @full
    def test_copies_of_one_memory(self):
        qemu = self.directory / "qemu"
        qemu.write_text(QEMU)
        qemu.chmod(0o755)
        self.node = self.cluster(1, "--backend", "qemu", "--network", "routed", env={"BLIXARD_QEMU": str(qemu)})[0]
        self.node.ok("vm", "create", "base", "--memory", "192M", "--disk", "1M", "--return-memory", *self.boots)
        self.node.ok("disk", "create", "data", "--size", "1M")
        self.runs("base")
        self.node.ok("disk", "attach", "data", "base", timeout=BOOT_SECONDS)
        self.has_agent("base")
        self.says("base", "until [ -e /dev/vdb ] && pidof acpid; do usleep 50000; done\n" + COUNTER + RANDOM)
        self.node.ok("snapshot", "create", "base@warm", "--memory", timeout=BOOT_SECONDS)
        self.counts_on("base")
        self.node.ok("vm", "delete", "base", "--force", "--now", "--yes")

        for name in ("one", "two"):
            self.node.ok("vm", "create", name, "--image", "base@warm")
        self.copies = [self.runs(name) for name in ("one", "two")]
        self.assertEqual([vm["warm"]["state"] for vm in self.copies], ["warm"] * 2, self.copies)
        self.ram = pathlib.Path(json.loads((self.folder_of(self.copies[0]) / "spec.json").read_text())["warm"]["ram"])
        self.each_is_a_machine_of_its_own()
        self.they_share_a_file_that_stays_as_it_is()
        self.a_copy_is_an_ordinary_vm()
        self.a_memory_that_qemu_does_not_load_is_no_failure()
        self.it_outlives_its_node_in_the_middle_of_a_snapshot()
        self.its_next_start_is_a_boot()
        self.another_qemu_boots_instead()

    def each_is_a_machine_of_its_own(self):
        self.assertNotEqual(self.says("one", RANDOM), self.says("two", RANDOM))
        for vm in self.copies:
            address = vm["nics"][0]["address"]
            self.assertEqual(re.findall(r"inet ([\d.]+)", self.says(vm["name"], "ip addr show eth0")), [address])
            eventually(f"{address} answers", lambda at=address: subprocess.run(
                ["busybox", "ping", "-c1", "-W2", at], capture_output=True).returncode == 0, BOOT_SECONDS)
            self.counts_on(vm["name"])

    def they_share_a_file_that_stays_as_it_is(self):
        for vm in self.copies:
            mapping = pathlib.Path(f"/proc/{vm['pid']}/smaps").read_text().partition(str(self.ram))[2]
            shared_kib = sum(map(int, re.findall(r"Shared_(?:Clean|Dirty): +(\d+)", mapping)[:2]))
            self.assertGreater(shared_kib, 1024)
        self.says("one", "head -c 32000000 /dev/zero >/tmp/large; rm /tmp/large")
        errors = self.folder_of(self.copies[0]) / "stderr.log"
        eventually("its QEMU tries to give pages back", lambda: "fallocate" in errors.read_text(), BOOT_SECONDS)
        self.assertEqual(hashlib.sha256(self.ram.read_bytes()).hexdigest(), self.ram.name)

    def a_copy_is_an_ordinary_vm(self):
        self.node.ok("vm", "suspend", "one", timeout=BOOT_SECONDS)
        self.node.ok("vm", "resume", "one", timeout=BOOT_SECONDS)
        self.counts_on("one")
        self.node.ok("vm", "delete", "one", "--force", "--now", "--yes")

    def plan_of(self, name, holds):
        """Of a start that need not be waited for to its end."""
        path = self.folder_of(self.node.ok("vm", "show", name)) / "spec.json"

        def found():
            plan = path.exists() and json.loads(path.read_text())
            return plan and holds(plan) and plan

        plan = eventually(f"{name} is started so", found, BOOT_SECONDS)
        self.node.ok("vm", "delete", name, "--force", "--now", "--yes")
        return plan

    def a_memory_that_qemu_does_not_load_is_no_failure(self):
        self.node.ok("vm", "create", "unfit", "--image", "base@warm", "--restart", "never")
        plan = self.plan_of("unfit", lambda plan: not plan["incoming"])
        self.assertIn(b"QEMU could not load it", bytes.fromhex(plan["warm"]["why_cold"]))

    def it_outlives_its_node_in_the_middle_of_a_snapshot(self):
        self.node.ok("vm", "create", "late", "--image", "base@warm", "--stopped")
        (self.directory / "qemu.other").touch()
        owed = self.folder_of(self.copies[1]) / "release-owed"
        take = [BIN, "ctl", "--connect", self.node.address, "snapshot", "create", "two@torn", "--memory"]
        with subprocess.Popen(take, env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
            eventually("it saves", lambda: any(self.node.data.glob("images/*-ram")) or client.poll() is not None,
                       BOOT_SECONDS)
            self.node.kill()
            client.kill()
        self.node.start()
        eventually("its programs are released", lambda: not owed.exists(), BOOT_SECONDS)
        self.has_agent("two")
        self.assertEqual(self.runs("two")["pid"], self.copies[1]["pid"])
        self.counts_on("two")

    def its_next_start_is_a_boot(self):
        self.node.ok("vm", "stop", "two", "--force")
        self.node.ok("wait", "vm", "two", "--for=stopped", "--timeout", str(BOOT_SECONDS))
        self.node.ok("vm", "start", "two")
        self.assertNotIn("-incoming", self.plan_of("two", lambda plan: not plan["warm"]["ram"])["argv"])

    def another_qemu_boots_instead(self):
        self.node.ok("vm", "start", "late")
        start = self.runs("late")["warm"]
        self.assertEqual(start["state"], "cold")
        self.assertIn("99.0.0", start["reason"])


if __name__ == "__main__":
    main()
