#!/usr/bin/env python3
"""Copies of one memory are machines of their own before their programs go on. The default guest with its agent, on a
node with a network of its own; what takes systemd and sshd is in cloud_init_test.py.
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

# A program that counts, and a hook that looks twice how far it is. Copies often draw different bytes by luck, so the
# kernel notes who adds entropy and who reseeds.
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
    Identity.boots = guests.with_agent()
    lan.enter()


def says(cluster, vm, script, *words):
    """What a script prints in that guest; it must succeed."""
    seconds = str(BOOT_SECONDS)
    done = cluster.ok("vm", "exec", vm, "--timeout", seconds, "--", "sh", "-ec", script, *words, timeout=BOOT_SECONDS)
    assert done["exit_code"] == 0, done
    return done["stdout"].strip()


def has_begun(cluster, vm):
    """What `vm show` says once its agent answers, and it is known how it has started."""
    def shown():
        is_there = cluster.ctl("vm", "exec", vm, "true", timeout=BOOT_SECONDS)[0] == 0
        now = cluster.ok("vm", "show", vm)
        return is_there and (now["warm"] or {}).get("state") != "planned" and now

    return eventually(f"{vm} has begun", shown, BOOT_SECONDS)


def answers(address):
    def is_heard():
        return subprocess.run(["busybox", "ping", "-c1", "-W2", address], capture_output=True).returncode == 0

    eventually(f"{address} answers", is_heard, BOOT_SECONDS)


class Identity(Case):
    boots = ()

    def test_copies_share_nothing_by_which_machines_are_told_apart(self):
        cluster = self.cluster(1, "--backend", "qemu", "--network", "routed")
        cluster.ok("network", "create", "far", "--subnet", "10.88.0.0/24")
        cluster.ok("vm", "create", "base", "--memory", "128M", "--disk", "1M", *self.boots)
        base = has_begun(cluster, "base")["nics"][0]
        eventually("it has booted", lambda: says(cluster, "base", "pidof acpid || true"), BOOT_SECONDS)
        says(cluster, "base", SOURCE + RANDOM, base["address"])  # the generator has just been used
        cluster.ok("snapshot", "create", "base@warm", "--memory", timeout=BOOT_SECONDS)
        self.counts_on(cluster, "base")

        drawn, ids = set(), {says(cluster, "base", "cat /etc/machine-id")}
        for name, *flags in (["near"], ["twin"], ["beyond", "--network", "far"]):
            before = int(time.time())
            cluster.ok("vm", "create", name, "--image", "base@warm", *flags)
            shown = has_begun(cluster, name)
            self.assertEqual(shown["warm"]["state"], "warm", shown["warm"])
            random, seeded, machine, now, first, second, *names = says(
                cluster, name, "cat /tmp/drawn /etc/machine-id; date +%s; cat /tmp/seen /etc/hosts; hostname"
            ).splitlines()
            self.assertEqual(seeded, "40085203 5207", "RNDADDENTROPY, then RNDRESEEDCRNG, before the hooks")
            drawn.add(random)
            ids.add(machine)
            self.assertGreaterEqual(int(now), before - 1)
            self.assertEqual(first, second, "programs stand still until the hooks have ended")
            self.assertEqual(names, [f"127.0.1.1 {name}.vm.internal {name} database", "10.0.0.1 base", name])
            self.counts_on(cluster, name)
            self.has_only_its_own(cluster, name, shown["nics"][0], base)
        self.assertEqual((len(drawn), len(ids)), (3, 4))
        self.assertIn("192.0.2.0/24 via", says(cluster, "near", "ip route"))
        answers(base["address"])

        cluster.ok("vm", "create", "unfit", "--image", "base@warm")
        start = eventually("it is given up", lambda: self.cold(cluster, "unfit"), BOOT_SECONDS)
        self.assertIn("/etc/blixard/renew.d/look has ended with 3: no token for it", start["reason"])

    def cold(self, cluster, name):
        start = cluster.ok("vm", "show", name)["warm"]
        self.assertNotEqual(start["state"], "warm")
        return start["state"] == "cold" and start

    def counts_on(self, cluster, name):
        so_far = says(cluster, name, "wc -c </tmp/count")
        eventually(f"the programs of {name} go on", lambda: says(cluster, name, "wc -c </tmp/count") != so_far,
                   BOOT_SECONDS)

    def has_only_its_own(self, cluster, name, own, source):
        link = says(cluster, name, "ip addr show eth0")
        for key, form in (("mac", "ether {} "), ("address", "inet {}/"), ("address6", "inet6 {}/")):
            if key != "address6":  # a host may have no IPv6
                self.assertIn(form.format(own[key]), link)
            self.assertNotIn(form.format(source[key]), link)
        answers(own["address"])
        if f"inet6 {source['address6']}/" in says(cluster, "base", "ip addr show eth0"):
            answers(own["address6"])


if __name__ == "__main__":
    main()
