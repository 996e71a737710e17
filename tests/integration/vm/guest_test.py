#!/usr/bin/env python3
"""Tests health checks, `vm exec` and `vm copy`. It uses process VMs where they suffice, and one real guest with the
real agent for the rest.
"""
import concurrent.futures
import json
import os
import pathlib
import select
import signal
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
import hosts  # noqa: E402
import lan  # noqa: E402
from api import Api, schema_errors  # noqa: E402
from harness import BIN, TIMEOUT, Case, environment, eventually, fetch, free_port, main  # noqa: E402
from suite import IS_QUICK, full  # noqa: E402

QUICK = ("--health-interval", "1", "--health-threshold", "2", "--backoff", "1")
# Drops -no-reboot, so that the guest reboots within the same QEMU process, as a guest that boots from disk does.
QEMU_THAT_REBOOTS = """#!/bin/bash
[[ $* != *guest_agent* ]] || for word; do shift; [ "$word" = -no-reboot ] || set -- "$@" "$word"; done
exec qemu-system-x86_64 "$@"
"""


def setUpModule():
    lan.require(*hosts.TOOLS)
    Guest.boot_flags = guests.with_agent()
    hosts.enter()


def wait_for_health(cluster, name, state):
    def check():
        vm = cluster.ok("vm", "show", name)
        return vm["health"]["state"] == state and vm

    return eventually(f"{name} is {state}", check, hosts.BOOT_SECONDS)


class Processes(Case):
    def test_an_unhealthy_vm_is_restarted_then_relocated_and_a_drain_waits_until_it_is_healthy(self):
        cluster = self.cluster(2)
        port, page = free_port(), self.directory / "up"
        page.touch()
        cluster.ok("vm", "create", "web", "--command", f"busybox httpd -f -p 127.0.0.1:{port} -h {self.directory}",
                   "--health", f"http:{port}/up", *QUICK, "--restarts", "1", "--health-boot", "2")
        first = cluster.ok("wait", "vm", "web", "--timeout", str(TIMEOUT))
        self.assertEqual(first["health"]["state"], "well")

        page.unlink()
        self.assertIn(f"port {port} responds with status 404",
                      wait_for_health(cluster, "web", "unwell")["health"]["reason"])
        eventually("the node's metrics count the unhealthy VM",
                   lambda: any("blixard_vm_local_unwell 1" in fetch(n.metrics, "/metrics")[1] for n in cluster))
        eventually("the VM is on another node",
                   lambda: cluster.ok("vm", "show", "web")["node"] not in (0, first["node"]))
        page.touch()
        moved = wait_for_health(cluster, "web", "well")
        self.assertGreaterEqual(moved["crashes"], 2)
        kinds = [e["kind"] for e in cluster.ok("event", "list", "--vm", "web")["events"] if "well" in e["kind"]]
        self.assertEqual((kinds[:2], kinds[-1]), (["vm.well", "vm.unwell"], "vm.well"))

        cluster.ok("node", "drain", str(moved["node"]), "--force", timeout=TIMEOUT)
        self.assertEqual(cluster.ok("vm", "show", "web")["health"]["state"], "well")
        self.assertIn("is a process", cluster.ctl("vm", "exec", "web", "true")[1]["error"]["message"])
        api = Api(cluster[0].url)
        self.addCleanup(api.close)
        self.assertIn("is a process", api.post("vm/exec", name="web", command=["true"]).body["error"]["message"])
        not_utf8 = {"stdout": "\ufffd", "stdout_base64": "/w==", "stderr": "\ufffd", "stderr_base64": "/w==",
                    "exit_code": 0, "signal": 0, "truncated": False}
        self.assertEqual(schema_errors(api.description(), {"$ref": "Output"}, not_utf8), [])


class Guest(Case):
    boot_flags = ()

    def command(self, *words):
        """Returns the command line and environment for a command sent through the node that does not run the VM."""
        node = self.nodes.node(1)
        return [BIN, "ctl", "--connect", node.address, *words], environment(**node.client_env)

    def ctl(self, *words, stdin=b""):
        command, env = self.command(*words)
        done = subprocess.run(command, env=env, input=stdin, capture_output=True, timeout=4 * TIMEOUT, check=False)
        return done.returncode, done.stdout, done.stderr

    def sh(self, script, *flags):
        return self.ctl("vm", "exec", "db", *flags, "--", "sh", "-c", script)

    def test_exec_copy_and_health_checks_work_through_the_agent(self):
        qemu = self.directory / "qemu"
        qemu.write_text(QEMU_THAT_REBOOTS)
        qemu.chmod(0o755)
        self.nodes = hosts.Hosts(self.directory, without_wireguard=(1, 2), env={"BLIXARD_QEMU": str(qemu)})
        self.clusters.append(self.nodes)
        self.nodes.start(2)
        self.nodes.ok("vm", "create", "db", "--memory", "128M", "--node", "2", "--publish", "8080:80", *self.boot_flags,
                      "--health", "exec:test -e /tmp/www/index.html", *QUICK, "--health-timeout", "60")
        self.nodes.ok("wait", "vm", "db", "--timeout", str(hosts.BOOT_SECONDS))
        slow = () if IS_QUICK else (self.background_process, self.reboot)
        for part in (self.commands, self.standard_input, self.files, self.files_over_http, self.health, *slow,
                     self.without_agent):
            with self.subTest(part.__name__):
                part()

    @full
    def test_a_guest_that_has_put_itself_to_sleep_is_woken_up_to_shut_down(self):
        cluster = self.cluster(1, "--backend", "qemu")
        cluster.ok("vm", "create", "db", "--memory", "128M", "--stop-timeout", "1h", *self.boot_flags)
        eventually("the agent runs", lambda: cluster.ctl("vm", "exec", "db", "--", "true")[0] == 0, hosts.BOOT_SECONDS)
        # On a busy machine, the guest may fall asleep before its agent has responded.
        cluster.ctl("vm", "exec", "db", "--", "sh", "-c", "(sleep 1; echo mem >/sys/power/state) >/dev/null 2>&1 &")
        eventually("the guest is asleep", lambda: "Suspending console" in str(cluster.ok("vm", "logs", "db")))
        cluster.ok("vm", "stop", "db")
        cluster.ok("wait", "vm", "db", "--for", "stopped", "--timeout", str(TIMEOUT))
        self.assertIn("the guest powered off", str(cluster.ok("vm", "logs", "db")))

    def start_with_a_file_system(self, nodes=1):
        cluster = self.cluster(nodes, "--backend", "qemu")
        cluster.ok("vm", "create", "db", "--memory", "128M", "--disk", "8M", "--track-changes", *self.boot_flags)
        eventually("the agent runs", lambda: cluster.ctl("vm", "exec", "db", "--", "true")[0] == 0, hosts.BOOT_SECONDS)
        cluster.ok("vm", "exec", "db", "--", "sh", "-c", "mke2fs /dev/vda && mkdir /data && mount /dev/vda /data")
        return cluster

    def hang_agent(self, cluster, seconds):
        cluster.ok("vm", "exec", "db", "--", "sh", "-c", "(sleep 0.5; killall -STOP qemu-ga; echo hangs >/dev/console;"
                   f"sleep {seconds}; killall -CONT qemu-ga) >/dev/null 2>&1 &")
        eventually("the agent hangs", lambda: "hangs" in str(cluster.ok("vm", "logs", "db")))

    def awaits_thaw(self):
        return any(self.directory.glob("**/thaw-owed"))

    @full
    def test_a_pause_just_before_or_during_a_backup_leaves_no_file_system_frozen(self):
        cluster = self.start_with_a_file_system()
        backup = ("backup", "create", "db", str(self.directory / "db.qcow2"))
        cluster.ok("vm", "pause", "db", "--no-wait")
        cluster.ok(*backup)
        self.assertFalse(self.awaits_thaw())
        cluster.ok("vm", "resume", "db")

        self.hang_agent(cluster, 2)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            done = pool.submit(cluster.ok, *backup)
            eventually("the freeze has begun", self.awaits_thaw)
            cluster.ok("vm", "pause", "db")
            done.result()
        self.assertFalse(self.awaits_thaw())

    @full
    def test_a_guest_whose_agent_hangs_in_a_backup_can_be_paused_and_is_thawed_after_a_suspension(self):
        cluster = self.start_with_a_file_system()
        self.hang_agent(cluster, 75)  # the suspension waits for a minute of unanswered thaws
        cluster.ok("backup", "create", "db", str(self.directory / "db.qcow2"), "--freeze-timeout", "2")
        cluster.ok("vm", "pause", "db")
        cluster.ok("vm", "resume", "db")
        cluster.ok("vm", "suspend", "db", "--timeout", "120", timeout=130)
        cluster.ok("vm", "resume", "db")
        self.assertTrue(self.awaits_thaw())
        eventually("the guest is thawed", lambda: not self.awaits_thaw(), hosts.BOOT_SECONDS)
        cluster.ok("vm", "exec", "db", "--", "touch", "/data/file")

    @full
    def test_a_guest_that_migrates_while_its_agent_hangs_in_a_freeze_is_thawed_on_the_new_node(self):
        cluster = self.start_with_a_file_system(nodes=2)
        cluster.ok("vm", "exec", "db", "--", "sh", "-c", "(agent=$(pidof qemu-ga); renice 19 $agent;"
                   "until [ -e /var/run/qga.state.isfrozen ]; do :; done; kill -STOP $agent; echo hangs >/dev/console;"
                   "sleep 80; kill -CONT $agent; echo goes on >/dev/console) >/dev/null 2>&1 &")
        cluster.ok("backup", "create", "db", str(self.directory / "db.qcow2"), "--freeze-timeout", "2")
        eventually("the agent hangs", lambda: "hangs" in str(cluster.ok("vm", "logs", "db")))
        cluster.ok("vm", "migrate", "db", "--live", "--wait", "--timeout", "120", timeout=130)
        eventually("the agent goes on", lambda: "goes on" in str(cluster.ok("vm", "logs", "db")), hosts.BOOT_SECONDS)
        eventually("the guest can write", lambda: cluster.ctl("vm", "exec", "db", "--", "touch", "/data/file")[0] == 0)

    def commands(self):
        self.assertEqual(self.sh(r"cat; printf '\377'; echo no >&2; exit 42", "--input", "in"),
                         (42, b"in\xff", b"no\n"))
        code, out, err = self.sh("head -c 1700000 /dev/zero; exit 3")
        self.assertEqual((code, len(out)), (3, 1 << 20))
        self.assertIn(b"was dropped", err)
        self.assertIn(b"No such file", self.ctl("vm", "exec", "db", "nowhere")[2])
        line = json.dumps({"id": 1, "cmd": ["vm", "exec", "db", "--", "hostname"]}).encode()
        self.assertEqual(json.loads(self.ctl("--jsonl", stdin=line)[1])["result"],
                         {"exit_code": 0, "signal": 0, "stdout": "db\n", "stderr": "", "truncated": False})

        def sleeps():
            return self.sh("ps | grep -q 'sleep 77[7]'")[0] == 0

        code, _, err = self.sh("sleep 777; true", "--timeout", "0.5")
        self.assertEqual(code, 7)
        self.assertIn(b"was killed", err)
        eventually("the command's child process has exited too", lambda: not sleeps())
        command, env = self.command("vm", "exec", "db", "sleep", "777")
        with subprocess.Popen(command, env=env, stderr=subprocess.DEVNULL) as client:
            eventually("the command is running", sleeps)
            client.send_signal(signal.SIGINT)
        eventually("Ctrl-C has killed the command", lambda: not sleeps())

    def standard_input(self):
        cat = ("vm", "exec", "db", "--", "cat")
        self.assertEqual(self.ctl(*cat[:3], "--stdin", "cat", stdin=b"a\0\xff"), (0, b"a\0\xff", b""))
        code, _, err = self.ctl(*cat[:3], "--stdin", "cat", stdin=bytes(512 * 1024 + 1))
        self.assertNotEqual(code, 0)
        self.assertIn(b"exceeds 512K", err)
        self.assertIn(b"`vm copy FILE db:/tmp/input`, and run sh -c 'COMMAND </tmp/input'", err)
        (self.directory / "input").write_bytes(bytes(512 * 1024 + 1))
        self.nodes.ok("vm", "copy", str(self.directory / "input"), "db:/tmp/input")
        self.assertEqual(self.sh("wc -c </tmp/input; rm /tmp/input")[1].strip(), b"524289")
        self.assertIn(b"use --input", self.ctl("--jsonl", stdin=b"vm exec db --stdin cat\n")[1])
        # Without --stdin, a pipe that stays open is neither waited for nor read.
        command, env = self.command(*cat)
        reader, writer = os.pipe()
        with open(reader, "rb", 0) as pipe, open(writer, "wb", 0) as script:
            done = subprocess.run(command, env=env, stdin=pipe, capture_output=True, timeout=4 * TIMEOUT, check=True)
            self.assertIn(b"add --stdin", done.stderr, "the input may still come")
            script.write(b"the next command")
            done = subprocess.run(command, env=env, stdin=pipe, capture_output=True, timeout=4 * TIMEOUT, check=True)
            self.assertEqual(done.stdout, b"")
            self.assertIn(b"add --stdin", done.stderr)
            self.assertEqual(pipe.read(100), b"the next command")

    def background_process(self):
        command, env = self.command("vm", "exec", "db", "--", "sh", "-c", "sleep 555 & echo started")
        with subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE) as client:
            select.select([client.stderr], [], [], 4 * TIMEOUT)
            self.sh("kill $(ps | awk '/sleep 55[5]/ { print $1 }')")
            out, err = client.communicate(timeout=4 * TIMEOUT)
        self.assertEqual((client.returncode, out), (0, b"started\n"))
        self.assertIn(b"start them with >/dev/null 2>&1", err)
        self.assertEqual(self.sh("sleep 555 >/dev/null 2>&1 & echo started"), (0, b"started\n", b""))

    def files(self):
        here, back = self.directory / "a file", self.directory / "back"
        here.write_bytes(os.urandom(300_000))
        here.chmod(0o750)
        back.mkdir()
        self.assertEqual(self.nodes.ok("vm", "copy", str(here), "db:/tmp/"),
                         {"file": "db:/tmp/a file", "bytes": 300_000})
        self.assertEqual(self.sh("stat -c %a /tmp/a*; chown 7:8 /tmp/a*; chmod 600 /tmp/a*")[1], b"750\n")
        self.nodes.ok("vm", "copy", "db:/tmp/a file", str(back))
        self.assertEqual((back / "a file").read_bytes(), here.read_bytes())
        here.write_bytes(b"")
        self.nodes.ok("vm", "copy", str(here), "db:/tmp/a file")
        self.assertEqual(self.sh("stat -c '%a %u:%g %s' /tmp/a*; ls -A /tmp")[1], b"600 7:8 0\na file\nwww\n")
        self.nodes.ok("vm", "copy", "db:/proc/version", str(back))
        self.assertIn("Linux", (back / "version").read_text())
        self.assertEqual(self.ctl("vm", "copy", "db:/nothing", str(back))[0], 3)
        self.assertEqual(self.ctl("vm", "copy", str(here), "db:/nowhere/")[0], 3)
        self.assertEqual(self.ctl("vm", "copy", "db:/dev/zero", str(back))[0], 2)
        self.assertEqual(sorted(p.name for p in back.iterdir()), ["a file", "version"])

    def files_over_http(self):
        data = os.urandom(300_000)
        api = Api(self.nodes.node(1).url)
        self.addCleanup(api.close)
        sent = api.checked("vm/copy", "put", api.raw("PUT", "/v1/vm/copy?to=db:/sent", data))
        self.assertEqual(sent.body["result"], {"file": "db:/sent", "bytes": 300_000})
        self.assertEqual(self.sh("stat -c %a /sent")[1], b"644\n")
        self.assertEqual(api.raw("GET", "/v1/vm/copy?from=db:/sent").body, data)
        self.assertEqual(api.raw("PUT", "/v1/vm/copy?to=db:/sent", b"").status, 200)
        self.assertEqual(api.raw("GET", "/v1/vm/copy?from=db:/sent").body, b"")
        self.assertEqual(api.raw("GET", "/v1/vm/copy?from=db:/nothing").status, 404)

    def reboot(self):
        """After a reboot, the check fails more often than the threshold allows. The VM must count as starting instead
        of being restarted.
        """
        self.sh("touch /tmp/booted")
        self.nodes.ok("vm", "set", "db", "--health", "exec:echo >>/tmp/checks; test -e /tmp/booted",
                      "--health-threshold", "5", "--restart", "on-failure")
        eventually("the health check has run", lambda: self.sh("test $(wc -l </tmp/checks) -gt 1")[0] == 0)
        pid = wait_for_health(self.nodes, "db", "well")["pid"]
        self.sh("(sleep 1; reboot -f) >/dev/null 2>&1 &")
        wait_for_health(self.nodes, "db", "starting")
        eventually("the health check has failed six times", lambda: self.sh("test $(wc -l </tmp/checks) -gt 6")[0] == 0,
                   hosts.BOOT_SECONDS)
        self.sh("touch /tmp/booted")
        vm = wait_for_health(self.nodes, "db", "well")
        self.assertEqual((vm["pid"], vm["crashes"]), (pid, 0))
        self.nodes.ok("vm", "set", "db", "--health-threshold", "2", "--restart", "never")

    def health(self):
        def is_published():
            return hosts.output_of("curl", "-so", "/dev/null", "-m", "5", "-w", "%{http_code}",
                                   f"http://{lan.PREFIX}1:8080/") != "000"

        self.nodes.ok("vm", "set", "db", "--health", "http:80/index.html", "--restart", "never")
        pid = wait_for_health(self.nodes, "db", "well")["pid"]
        eventually("the published port is open", is_published)
        self.sh("rm /tmp/www/index.html")
        self.assertIn("status 404", wait_for_health(self.nodes, "db", "unwell")["health"]["reason"])
        eventually("the published port is closed", lambda: not is_published())
        self.sh("touch /tmp/www/index.html")
        self.assertEqual(wait_for_health(self.nodes, "db", "well")["pid"], pid)
        eventually("the published port is open again", is_published)

    def without_agent(self):
        self.nodes.ok("vm", "set", "db", "--health", "agent", "--health-timeout", "5")
        wait_for_health(self.nodes, "db", "well")
        self.sh("kill $(ps | awk '/etc.agen[t]/ { print $1 }') $PPID")
        self.assertIn("apt-get install -y qemu-guest-agent",
                      wait_for_health(self.nodes, "db", "unwell")["health"]["reason"])
        code, _, err = self.sh("true")
        self.assertEqual(code, 6)
        self.assertIn(b"apt-get install -y qemu-guest-agent", err)
        self.nodes.ok("vm", "set", "db", "--restart", "on-failure")
        eventually("the unhealthy VM is shut down", lambda: self.nodes.ok("vm", "show", "db")["crashes"] == 1,
                   hosts.BOOT_SECONDS)


if __name__ == "__main__":
    main()
