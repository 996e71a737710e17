#!/usr/bin/env python3
"""Causes each kind of problem, sees it in the status, the API, the gauge and a webhook, fixes it, and sees it clear.

The kinds in ELSEWHERE need days, another release or another test's setup.
"""
import contextlib
import json
import pathlib
import re
import shlex
import shutil
import socket
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import disk  # noqa: E402
import lan  # noqa: E402
from api import Api, tls_context  # noqa: E402
from certificates import Certificates  # noqa: E402
from harness import Case, eventually, fetch, main, run, without_init  # noqa: E402
from receiver import Receiver  # noqa: E402
from restic import Restic  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
SLEEPS = ("--command", "sleep 600")
HALTS = b"\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector
ELSEWHERE = {
    "unit/notifications/problems_test.cpp": {"node.recovering", "token.expiring", "backup.late", "backup.test_failed",
                                             "image.damaged", "snapshot.suspect", "policy.broken",
                                             "node.memory_held", "cluster.ca_expiring"},
    "unit/state/core/majority_test.cpp": {"node.drained"},
    "integration/vm/deletion_test.py": {"trash.purged_early"},
    "integration/cluster/clocks_test.py": {"node.clock_wrong", "cluster.deletions_held"},
    "integration/vm/maintain_test.py": {"cluster.maintenance_failed"},
    "integration/faults/threads_test.py": {"node.worker_stuck"},
    "integration/cluster/half_broken_test.py": {"node.drive_slow"},
    "integration/cluster/links_test.py": {"node.link_bad", "cluster.path_bad", "cluster.two_voters"},
    "integration/disks/rescue_test.py": {"disk.lost", "disk.copy_kept"},
    "integration/stores/site_test.py": {"image.lost", "restore.unfinished"},
    "integration/stores/standby_test.py": {"standby.late", "standby.does_not_fit", "standby.split_brain"},
    "integration/page/backups_test.py": {"policy.paused"},
    "integration/stores/scheduled_test.py": {"backup.missing", "policy.skipped"},
    "integration/stores/defaults_test.py": {"backup.local"},
    "integration/stores/tasks_test.py": {"task.failed"},
    "unit/consensus/controllers/skipped_work_test.cpp": {"disk.unverified"},
}
# Passes the test of KVM once the file `works` exists, and emulates all the same.
QEMU = """#!/bin/bash
case "$*" in
  *isa-debug-exit*) [ -e {works} ] && exit 85; echo "KVM is turned off"; exit 1 ;;
  *-no-reboot*"console=ttyS0 panic=1") echo "Linux version"; exit ;;
esac
for word; do [ "$word" = kvm ] && word=tcg; words+=("$word"); done
exec {qemu} "${{words[@]}}"
"""
CAUSES = {}


def causes(*kinds):
    """Registers a generator that causes problems, is sent the first one, and then fixes them."""
    def register(function):
        CAUSES[function.__name__] = kinds
        return function
    return register


def commands_in(text):
    return [shlex.split(command) for command in re.findall("`([^`]+)`", text)]


def setUpModule():
    lan.require("nft", "iptables", "qemu-system-x86_64")
    lan.enter()


class ProblemCase(Case):
    def watch(self, nodes, tls=None):
        self.nodes, self.tls = nodes, tls
        self.receiver = self.enterContext(Receiver())
        nodes.ok("cluster", "set", "--notify-after", "1s")
        nodes.ok("notify", "create", "ops", "--webhook", self.receiver.url + "/json", "--severity", "info")

    def listed(self):
        """Leaves out that this machine's own disk may be nearly full."""
        return [p for p in self.nodes.ok("cluster", "status")["problems"] if not p["key"].endswith("/filling/default")]

    def sent(self):
        messages = [json.loads(body) for _, body in self.receiver.got("/json")]
        return {(a["key"] or a["kind"], a["resolved"]) for m in messages for a in m["alerts"] if a["fix"]}

    def gauge(self, kind):
        text = fetch(self.nodes[0].metrics, "/metrics")[1]
        return float(re.search(rf'^blixard_problems{{kind="{kind}"}} (\S+)', text, re.M)[1])

    def see(self, kind):
        problem = eventually(lambda: f"{kind} is in {self.listed()}",
                             lambda: next((p for p in self.listed() if p["kind"] == kind), None))
        with contextlib.closing(Api(self.nodes[0].url, tls=self.tls)) as api:
            self.assertIn(problem["key"], [p["key"] for p in api.ok("problem/list")["problems"]])
        self.assertTrue(problem["fix"] and problem["since_ms"], problem)
        eventually(f"the gauge counts {kind}", lambda: self.gauge(kind))
        eventually(f"{kind} is sent", lambda: (problem["key"], False) in self.sent())
        return problem

    def check(self, *names):
        """Runs the causes side by side."""
        steps = [getattr(self, name)() for name in names]
        for step in steps:
            next(step)
        seen = [[self.see(kind) for kind in CAUSES[name]] for name in names]
        for step, problems in zip(steps, seen):
            with contextlib.suppress(StopIteration):
                step.send(problems[0])
        for problem in sum(seen, []):
            eventually(lambda p=problem: f"{p['key']} is resolved: {self.listed()}",
                       lambda p=problem: (p["key"], True) in self.sent())
            eventually("the gauge is 0", lambda p=problem: p["kind"] == "pool.filling" or not self.gauge(p["kind"]))

    def assert_none_is_left(self):
        eventually(lambda: f"no problem is left: {self.listed()}", lambda: not self.listed())

    def follow(self, problem):
        self.nodes.ok(*commands_in(problem["fix"])[-1])

    def restart(self, node):
        node.terminate()
        node.start()
        self.nodes.wait_ready()


class Processes(ProblemCase):
    @causes("vm.failed")
    def fail_vm(self):
        self.nodes.ok("vm", "create", "job", "--restart", "never", "--command", f"{self.directory}/job")
        yield
        (self.directory / "job").symlink_to(shutil.which("true"))
        self.nodes.ok("vm", "start", "job")

    @causes("vm.unhealthy")
    def fail_health_check(self):
        with socket.socket() as server:
            server.bind(("127.0.0.1", 0))
            self.nodes.ok("vm", "create", "sick", "--command", "sh -c 'trap : TERM; while :; do sleep 1; done'",
                          "--stop-timeout", "600", "--health", f"tcp:{server.getsockname()[1]}",
                          "--health-interval", "1", "--health-boot", "1", "--health-threshold", "1")
            yield
        self.nodes.ok("vm", "stop", "sick", "--force")

    @causes("service.down", "quota.reached")
    def make_idle_service(self):
        self.nodes.ok("quota", "set", "shop", "--vms", "1")
        self.nodes.ok("vm", "create", "cart", "--tenant", "shop", "--stopped", *SLEEPS)
        self.nodes.ok("service", "create", "front", "--select", "app=web", "--publish", "18080:80")
        yield
        self.nodes.ok("service", "delete", "front")
        self.nodes.ok("quota", "set", "shop", "--vms", "5")

    @causes("notify.failing")
    def fail_target(self):
        with Receiver() as other:
            other.status = 503
            self.nodes.ok("notify", "create", "other", "--webhook", other.url, "--kind", "cluster")
            self.nodes.ctl("notify", "test", "other")
            problem = yield
            other.status = 200
            self.follow(problem)
            self.nodes.ok("notify", "delete", "other")

    @causes("pool.unavailable", "pool.filling")
    def break_pools(self):
        small, gone = disk.mount(self, "8M"), self.directory / "gone"
        gone.mkdir()
        for name, path in (("small", small), ("gone", gone)):
            self.nodes.ok("pool", "add", name, str(path), "--node", "1")
        ballast = disk.fill(small)
        gone.rename(self.directory / "away")
        yield
        ballast.unlink()
        (self.directory / "away").rename(gone)

    @causes("cluster.no_reserve")
    def fill_cluster(self):
        self.nodes.ok("vm", "create", "big", "--vcpus", "50", *SLEEPS)
        yield
        self.nodes.ok("vm", "delete", "big", "--now", "--yes")

    @causes("cluster.power_off_planned")
    def plan_power_off(self):
        self.nodes.ok("cluster", "power-off")
        yield
        self.nodes.ok("cluster", "power-off", "--cancel")

    @causes("node.down", "vm.pending")
    def kill_node(self):
        self.nodes.ok("vm", "create", "pinned", "--node", "3", *SLEEPS)
        self.nodes[2].end()
        yield
        self.nodes[2].start()

    def test_problems_of_vms_pools_and_nodes(self):
        self.watch(self.cluster(3, each=[("--vcpus", n) for n in ("64", "8", "8")], env={"no_proxy": "*"}))
        self.nodes.ok("vm", "create", "idle-{1..70}", "--stopped", "--memory", "1M", *SLEEPS)  # searched by a thread
        self.assert_none_is_left()
        self.check("fail_vm", "fail_health_check", "fail_target", "break_pools", "fill_cluster")
        self.check("plan_power_off")
        self.check("kill_node")
        self.assert_none_is_left()

    @causes("node.certificate_expiring", "access.open")
    def leave_tls_untended(self):
        yield
        self.certificates.make(1)
        self.nodes.ok("access", "grant", "admin", "admin", "--tenant", "*")
        self.nodes.ok("access", "revoke", "*")

    @causes("node.disk_full")
    def fill_data_directory(self):
        ballast = disk.fill(self.small)
        yield
        ballast.unlink()

    @without_init("only with own certificates can they be left to expire, and everybody be admin")
    def test_problems_of_certificates_access_and_the_data_directory(self):
        self.certificates = Certificates(self.directory / "certs", 2, 3)
        self.certificates.make(1, days=5)
        self.small = disk.mount(self, "200M")
        (self.directory / "node3").symlink_to(self.small)
        self.watch(self.cluster(3, each=[self.certificates.flags(f"node-{n}") for n in (1, 2, 3)],
                                env={"no_proxy": "*"}, client_env=self.certificates.env("client")),
                   tls_context(*self.certificates.files("client")))
        self.check("leave_tls_untended", "fill_data_directory")
        self.assert_none_is_left()

    def test_a_silence_keeps_a_problem_visible_but_out_of_the_exit_code(self):
        self.watch(self.cluster(1, env={"no_proxy": "*"}))
        self.nodes.ok("problem", "silence", "pool.filling")

        def status():
            return run("cluster", "status", "--exit-code", "--connect", self.nodes[0].address)[:2]

        self.assertEqual(status()[0], 0)
        self.nodes.ok("vm", "create", "job", "--restart", "never", "--command", "false")
        problem = self.see("vm.failed")
        code, text = status()
        self.assertEqual(code, 11)
        self.assertRegex(text, r"^critical: VM job has failed: .*\n  fix: see `vm logs job`\n  vm.failed/1, since ")
        self.assertEqual(self.nodes.ctl("problem", "silence", "vm.faild")[0], 3)
        self.nodes.ok("problem", "silence", problem["key"], "--for", "1h")
        code, text = status()
        self.assertEqual(code, 0)
        self.assertRegex(text, r"silenced: VM job has failed.*\n.* silenced until ")
        eventually("the gauge leaves it out", lambda: not self.gauge("vm.failed"))
        self.nodes.ok("problem", "unsilence", problem["key"])
        self.assertEqual(status()[0], 11)

    @causes("cluster.no_majority", "vm.interrupted")
    def test_without_a_majority_the_status_says_what_the_node_knows_and_the_freeze_is_reported(self):
        self.watch(self.cluster(3, env={"no_proxy": "*"}))
        self.nodes.ok("vm", "create", "web", "--node", "1", *SLEEPS)
        self.nodes.ok("wait", "vm", "web")
        self.nodes[2].terminate()
        self.see("node.down")
        self.nodes[1].kill()
        first = self.nodes[0]
        eventually("the VM is frozen", lambda: "are frozen" in str(first.ok("problem", "list", "--stale")))
        code, text, error = run("cluster", "status", "--timeout", "1", "--connect", first.address)
        self.assertEqual(code, 5, error)
        for part in ("its VMs are frozen", "node 2 does not answer", "node 3 does not answer", "1 of 3|0 of 3"):
            self.assertRegex(text, part)
        self.assertNotRegex(text, "can fail|cluster remove|0/0")
        self.assertIn("a majority is restored", run("cluster", "plan", "--drain", "1", "--stale", "--connect",
                                                    first.address)[1])
        self.assertEqual(first.ctl("cluster", "status", "--timeout", "1")[1]["result"]["leader"], 0)
        self.assertFalse(first.ok("cluster", "status", "--stale")["one_host"]["ok"])
        eventually("the gauge counts it", lambda: self.gauge("cluster.no_majority"))
        for node in self.nodes[1:]:
            node.start()
        eventually("the freeze is sent", lambda: ("vm.interrupted", False) in self.sent())
        (event,) = self.nodes.ok("event", "list", "--kind", "vm.interrupted")["events"]
        self.assertRegex(event["text"], r"web: was down for \d+s from .*: (it was frozen|node 1 is down)")
        self.assert_none_is_left()


class Guests(ProblemCase):
    def start(self, size, *flags, env=None):
        self.watch(self.cluster(size, "--backend", "qemu", each=[flags] * size, env={"no_proxy": "*", **(env or {})}))
        (self.directory / "halts.raw").write_bytes(HALTS.ljust(1 << 20, b"\0"))
        self.nodes.ok("image", "add", "halts", str(self.directory / "halts.raw"))

    def boot(self, name, *flags):
        self.nodes.ok("vm", "create", name, "--image", "halts", "--memory", "32M", "--stop-timeout", "1", *flags)
        self.nodes.ok("wait", "vm", name, "--timeout", "60")

    @causes("node.network_conflict")
    def drop_forwarded_packets(self):
        lan.sh("iptables", "-P", "FORWARD", "DROP")  # as Docker does
        yield
        for problem in self.listed():  # with br_netfilter, the bridge is another one
            *rules, persist = commands_in(problem["text"])
            self.assertEqual(persist, ["netfilter-persistent", "save"])
            for rule in rules:
                lan.sh(*rule)
        self.assertIn("-A FORWARD -o bx+ -j ACCEPT", lan.sh("iptables-save"))

    @causes("node.bridge_missing", "vm.degraded")
    def lack_bridge(self):
        self.boot("nas", "--network", "bridge:br7")
        yield
        lan.sh("ip", "link", "add", "br7", "up", "type", "bridge")

    @causes("node.bridge_stp")
    def run_stp(self):
        lan.sh("ip", "link", "set", "br7", "type", "bridge", "stp_state", "1")
        lan.sh(*commands_in((yield)["fix"])[0])

    @causes("network.full")
    def fill_network(self):
        self.nodes.ok("network", "create", "tiny", "--subnet", "10.88.0.0/29")
        self.nodes.ctl("vm", "create", "n{1..6}", "--network", "tiny", "--stopped", "--image", "halts")
        yield
        self.nodes.ok("vm", "delete", "n1", "--now", "--yes")

    @causes("rule.no_effect")
    def make_idle_rule(self):
        self.nodes.ok("rule", "create", "closed", "--deny", "--to", "app=web", "--from-address", "any")
        self.nodes.ok("rule", "create", "open", "--to", "app=web", "--from-address", "any", "--port", "80")
        self.follow((yield))

    make_idle_service = Processes.make_idle_service

    def test_problems_of_networks(self):
        self.start(1, "--network", "routed")
        self.check("lack_bridge", "fill_network", "make_idle_rule", "make_idle_service")
        self.check("run_stp")
        self.check("drop_forwarded_packets")
        self.assert_none_is_left()

    @causes("disk.damaged")
    def damage_replica(self):
        (file,) = self.nodes[1].data.glob("disks/*/data")
        with open(file, "r+b") as data:
            data.seek(1 << 19)
            data.write(b"a bad sector")
        self.nodes.ok("disk", "verify", "db")
        self.assertIn("was repaired", (yield)["text"])
        self.nodes.ok("vm", "delete", "db", "--now", "--yes")

    @causes("backup.failed")
    def fail_backup(self):
        target = self.directory / "target"
        target.mkdir()
        self.nodes.ok("policy", "create", "nightly", "--all", "--to", str(target), "--secrets",
                      str(self.restic.secrets), "--test", "off", "--cluster-state", "off", "--local-target", "on")
        target.rename(self.directory / "unmounted")
        target.touch()
        self.nodes.ctl("backup", "run", "db")
        problem = yield
        target.unlink()
        (self.directory / "unmounted").rename(target)
        self.follow(problem)

    @causes("disk.redundancy_lost")
    def lose_replica(self):
        self.nodes[1].kill()
        yield
        self.nodes[1].start()

    def test_problems_of_disks_and_backups(self):
        self.restic = Restic(self.directory)
        self.start(2, "--network", "off", env=self.restic.env)
        self.nodes.add("--witness")
        self.nodes.wait_ready()
        self.boot("db", "--node", "1", "--replicas", "2")
        self.nodes.ok("vm", "set", "db", "--node", "any")
        eventually("the replicas are equal", lambda: self.nodes.ctl("disk", "verify", "db")[0] == 0)
        self.assert_none_is_left()
        self.check("lose_replica", "fail_backup")
        self.check("damage_replica")
        self.assert_none_is_left()

    @causes("node.no_kvm")
    def lack_kvm(self):
        self.boot("web")
        self.assertEqual(self.nodes.ok("vm", "show", "web")["node"], 1)
        self.assertIn("KVM is turned off", (yield)["text"])
        (self.directory / "works2").touch()

    @causes("node.unconfined", "node.network_limited")
    def limit_node(self):
        yield
        self.nodes.ok("cluster", "remove", "2", "--yes")
        self.nodes.ok("vm", "delete", "web", "--now", "--yes")
        self.nodes[0].env = {**self.nodes[0].env, "BLIXARD_CONFINE": ""}
        self.restart(self.nodes[0])

    def qemu(self, number):
        program = self.directory / f"qemu{number}"
        works = self.directory / f"works{number}"
        program.write_text(QEMU.format(works=works, qemu=shutil.which("qemu-system-x86_64")))
        program.chmod(0o755)
        return {"BLIXARD_QEMU": str(program), "BLIXARD_ACCEL": "", "BLIXARD_CONFINE": "off"}

    def test_problems_of_hosts(self):
        (self.directory / "works1").touch()
        self.start(1, "--network", "routed", env=self.qemu(1))
        self.nodes.env = {**self.nodes.env, **self.qemu(2)}
        self.nodes.add("--memory", "999G", "--vcpus", "999", "--network", "off")
        self.nodes.wait_ready()
        self.check("lack_kvm")
        self.assertEqual(self.nodes.ok("node", "show", "2")["accelerator"], "kvm")
        self.check("limit_node")


class Kinds(unittest.TestCase):
    kinds = set(re.findall(r'X\(\w+, "([^"]+)"', (ROOT / "messages/problem_kinds.hpp").read_text()))

    def test_every_kind_is_tested(self):
        self.assertEqual(self.kinds, set().union(*CAUSES.values(), *ELSEWHERE.values()))
        for file, kinds in ELSEWHERE.items():
            text = (ROOT / "tests" / file).read_text()
            self.assertEqual([kind for kind in kinds if kind not in text], [], file)

    def test_every_prometheus_alert_has_a_kind_or_a_reason_to_have_none(self):
        alerts = re.findall(r"(?:# kind: (.*)\n)? +- alert: (\w+)", (ROOT / "metrics/alerts/rules.yml").read_text())
        for kinds, alert in alerts:
            self.assertLessEqual(set(kinds.split(", ")), self.kinds | {"any", "time series", "outside observer"}, alert)


if __name__ == "__main__":
    main()
