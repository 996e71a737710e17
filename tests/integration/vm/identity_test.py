#!/usr/bin/env python3
"""Tests that clones of a memory snapshot get their own identity before their programs resume.

It uses the default guest with its agent, on a node in a private network. The parts that need systemd and sshd are in
cloud_init_test.py.
"""
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import lan  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

BOOT_SECONDS = 400
RANDOM = "head -c 16 /dev/urandom | od -An -tx1"

# Sets up the source guest: a program that counts, and a hook that reads the count twice. Clones often get different
# random bytes by chance, so the kernel also traces the ioctls that add entropy and reseed.
SOURCE = r"""
mkdir -p /etc/blixard/renew.d
echo 0123456789abcdef0123456789abcdef >/etc/machine-id
printf '127.0.1.1 base.vm.internal base database\n10.0.0.1 base\n' >/etc/hosts
ip route add 192.0.2.0/24 via $(ip route | awk '/^default/ {print $3}') src $0
echo '#!/bin/sh' >/etc/blixard/renew.d/look
cat >>/etc/blixard/renew.d/look <<'END'
head -c 16 /dev/urandom | od -An -tx1 >/tmp/drawn
echo $(grep -o 'cmd: [0-9a-fx]*' /sys/kernel/tracing/trace | sed 's/.*[ x]//') >>/tmp/drawn
[ "$(hostname)" != unfit ] || { echo "no token for it"; exit 3; }
{ wc -c </tmp/count; usleep 200000; wc -c </tmp/count; } >/tmp/seen
echo $(cut -d' ' -f41 /proc/$$/stat /proc/$PPID/stat) >/tmp/policies
END
chmod 755 /etc/blixard/renew.d/look
mount -t tracefs none /sys/kernel/tracing
cd /sys/kernel/tracing/events/syscalls/sys_enter_ioctl
echo 'cmd == 0x40085203 || cmd == 0x5207' >filter
echo 1 >enable
: >/tmp/count
setsid sh -c 'while usleep 50000; do echo >>/tmp/count; done' >/dev/null 2>&1 &
"""


def setUpModule():
    lan.require("qemu-system-x86_64", "nft", "busybox")
    Identity.boot_flags = guests.with_agent()
    lan.enter()


def guest_exec(cluster, vm, script, *words):
    """Runs a script in the guest, asserts that it succeeds, and returns its output."""
    seconds = str(BOOT_SECONDS)
    done = cluster.ok("vm", "exec", vm, "--timeout", seconds, "--", "sh", "-ec", script, *words, timeout=BOOT_SECONDS)
    assert done["exit_code"] == 0, done
    return done["stdout"].strip()


def wait_until_started(cluster, vm):
    """Waits until the agent responds and the start is known to be warm or cold. Returns the result of `vm show`."""
    def shown():
        has_agent = cluster.ctl("vm", "exec", vm, "true", timeout=BOOT_SECONDS)[0] == 0
        now = cluster.ok("vm", "show", vm)
        return has_agent and (now["warm"] or {}).get("state") != "planned" and now

    return eventually(f"{vm} has started", shown, BOOT_SECONDS)


def wait_for_ping(address):
    def responds():
        return subprocess.run(["busybox", "ping", "-c1", "-W2", address], capture_output=True).returncode == 0

    eventually(f"{address} answers", responds, BOOT_SECONDS)


class Identity(Case):
    boot_flags = ()

    def test_clones_share_no_identifying_state(self):
        cluster = self.cluster(1, "--backend", "qemu", "--network", "routed")
        cluster.ok("network", "create", "far", "--subnet", "10.88.0.0/24")
        cluster.ok("vm", "create", "base", "--memory", "128M", "--disk", "1M", *self.boot_flags)
        base = wait_until_started(cluster, "base")["nics"][0]
        eventually("the guest has booted", lambda: guest_exec(cluster, "base", "pidof acpid || true"), BOOT_SECONDS)
        guest_exec(cluster, "base", SOURCE + RANDOM, base["address"])  # use the generator just before the snapshot
        cluster.ok("snapshot", "create", "base@warm", "--memory", timeout=BOOT_SECONDS)
        self.assert_still_counts(cluster, "base")

        drawn, ids = set(), {guest_exec(cluster, "base", "cat /etc/machine-id")}
        for name, *flags in (["near"], ["twin"], ["beyond", "--network", "far"]):
            before = int(time.time())
            cluster.ok("vm", "create", name, "--image", "base@warm", *flags)
            shown = wait_until_started(cluster, name)
            self.assertEqual(shown["warm"]["state"], "warm", shown["warm"])
            random, seeded, machine, now, first, second, *names = guest_exec(
                cluster, name, "cat /tmp/drawn /etc/machine-id; date +%s; cat /tmp/seen /etc/hosts; hostname"
            ).splitlines()
            self.assertEqual(seeded, "40085203 5207", "RNDADDENTROPY, then RNDRESEEDCRNG, before the hooks")
            drawn.add(random)
            ids.add(machine)
            self.assertGreaterEqual(int(now), before - 1)
            self.assertEqual(first, second, "programs must be frozen until the hooks finish")
            self.assertEqual(names, [f"127.0.1.1 {name}.vm.internal {name} database", "10.0.0.1 base", name])
            self.assert_still_counts(cluster, name)
            self.assert_own_addresses(cluster, name, shown["nics"][0], base)
        self.assertEqual((len(drawn), len(ids)), (3, 4))
        self.assertIn("192.0.2.0/24 via", guest_exec(cluster, "near", "ip route"))
        self.assertEqual(guest_exec(cluster, "near", "cat /tmp/policies"), "0 1",
                         "a hook has the normal scheduling policy, and the shell that starts it has SCHED_FIFO")
        wait_for_ping(base["address"])

        cluster.ok("vm", "create", "unfit", "--image", "base@warm")
        start = eventually("the warm start is abandoned", lambda: self.cold(cluster, "unfit"), BOOT_SECONDS)
        self.assertIn("/etc/blixard/renew.d/look exited with code 3: no token for it", start["reason"])

    def cold(self, cluster, name):
        start = cluster.ok("vm", "show", name)["warm"]
        self.assertNotEqual(start["state"], "warm")
        return start["state"] == "cold" and start

    def assert_still_counts(self, cluster, name):
        so_far = guest_exec(cluster, name, "wc -c </tmp/count")
        eventually(f"the programs of {name} are running",
                   lambda: guest_exec(cluster, name, "wc -c </tmp/count") != so_far,
                   BOOT_SECONDS)

    def assert_own_addresses(self, cluster, name, own, source):
        nic = guest_exec(cluster, name, "ip addr show eth0")
        for key, form in (("mac", "ether {} "), ("address", "inet {}/"), ("address6", "inet6 {}/")):
            if key != "address6":  # a host may have no IPv6
                self.assertIn(form.format(own[key]), nic)
            self.assertNotIn(form.format(source[key]), nic)
        wait_for_ping(own["address"])
        if f"inet6 {source['address6']}/" in guest_exec(cluster, "base", "ip addr show eth0"):
            wait_for_ping(own["address6"])


if __name__ == "__main__":
    main()
