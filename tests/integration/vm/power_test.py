#!/usr/bin/env python3
"""Shuts all hosts down, with no preparation as a UPS does or with `cluster power-off`, and starts them again."""
import json
import os
import pathlib
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import Case, eventually, full, main  # noqa: E402

SECONDS = 180
# Like a file system, the guest writes during its shutdown.
ON_POWER_BUTTON = r"""#!/bin/sh
mkdir /tmp/once || exit
sleep 4
echo data | dd of=/dev/vda conv=fsync && echo unmounted-cleanly | dd of=/dev/vda conv=fsync
poweroff -f
"""


class PowerOff(Case):
    def writing_guest(self):
        off, systemctl = self.directory / "off", self.directory / "systemctl"
        systemctl.write_text(f"#!/bin/sh\n[ -e {off} ] && echo stopping || echo running\n")
        systemctl.chmod(0o755)
        nodes = self.cluster(3, "--backend", "qemu", "--network", "off", "--memory", "2G", "--disk", "1G",
                             env={"PATH": f"{self.directory}:{os.environ['PATH']}"})
        nodes.ok("vm", "create", "db", "--memory", "128M", "--disk", "16M", "--stop-timeout", "60", "--node", "1",
                 *guests.with_agent())
        nodes.ok("wait", "vm", "db", "--timeout", str(SECONDS), timeout=SECONDS)
        nodes.ok("vm", "set", "db", "--node", "any")
        write = ("vm", "exec", "db", "--", "sh", "-c", 'echo "$0" >/etc/acpi/PWRF/00000080', ON_POWER_BUTTON)
        eventually("the guest has its script", lambda: nodes.ctl(*write)[0] == 0, SECONDS)
        eventually("the replicas are in sync", lambda: nodes.ctl("disk", "verify", "db")[0] == 0)
        return nodes, off

    def expect_clean_disk(self, nodes):
        read = ("vm", "exec", "db", "--", "head", "-c17", "/dev/vda")
        self.assertIn("unmounted-cleanly", eventually("the guest answers", lambda: nodes.ctl(*read)[1].get("result"),
                                                      SECONDS)["stdout"])
        self.assertEqual(nodes.ok("event", "list", "--kind", "vm.map_discarded")["events"], [])

    def power_off(self, order, seconds_apart):
        nodes, off = self.writing_guest()
        off.touch()
        for number in order:
            nodes.node(number).process.terminate()
            time.sleep(seconds_apart * (number != order[-1]))
        self.expect_clean_shutdown(nodes, off)

    def expect_clean_shutdown(self, nodes, off):
        self.assertEqual([node.process.wait(SECONDS) for node in nodes], [0, 0, 0])
        console = "".join(log.read_text(errors="replace") for log in self.directory.glob("node*/vms/*/console.log"))
        self.assertNotRegex(console, r"\[blixard\] end.*killed")

        off.unlink()
        for node in reversed(nodes.nodes):
            node.start()
        nodes.wait_ready().ok("wait", "vm", "db", "--timeout", str(SECONDS), timeout=SECONDS)
        self.expect_clean_disk(nodes)

    def test_a_planned_power_off_stops_in_order_and_the_vms_start_when_the_hosts_are_back(self):
        nodes, off = self.writing_guest()
        nodes.ok("vm", "create", "app", "--memory", "128M", "--after", "db", *guests.with_agent())
        nodes.ok("vm", "create", "spare", "--memory", "128M", "--stopped")
        eventually("the guest answers", lambda: nodes.ctl("vm", "exec", "app", "--", "true")[0] == 0, SECONDS)
        result = nodes.ok("cluster", "power-off", timeout=SECONDS)
        self.assertEqual(result, {"stopped": 2, "started": 0, "killed": [], "task": result["task"]})

        def steps(kinds):
            return [f"{e['kind']} {e['name']}" for e in nodes.ok("event", "list", "-n", "500")["events"]
                    if e["kind"] in kinds]

        self.assertEqual(steps({"vm.stop", "vm.stopped"}),
                         ["vm.stop app", "vm.stopped app", "vm.stop db", "vm.stopped db"])
        off.touch()
        for node in nodes:
            node.process.terminate()
        self.assertEqual([node.process.wait(SECONDS) for node in nodes], [0, 0, 0])
        off.unlink()
        for node in nodes:
            node.start()
        nodes.wait_ready()
        eventually("both run again", lambda: steps({"vm.running"})[2:] == ["vm.running db", "vm.running app"], SECONDS)
        self.expect_clean_disk(nodes)
        self.assertEqual(nodes.ok("vm", "show", "spare")["phase"], "stopped")

    @full
    def test_a_planned_power_off_resumes_a_vm_whose_host_is_late_and_stops_one_that_cannot_be_suspended(self):
        nodes = self.cluster(3, "--backend", "qemu", "--network", "off", "--memory", "2G")
        for name, node in (("late", "3"), ("stuck", "1")):
            nodes.ok("vm", "create", name, "--memory", "128M", "--node", node, "--on-host-stop", "suspend")
            nodes.ok("wait", "vm", name, "--timeout", str(SECONDS), timeout=SECONDS)
        (nodes[0].data / "vms" / str(nodes.ok("vm", "show", "stuck")["id"]) / "memory").mkdir()
        self.assertEqual(nodes.ok("cluster", "power-off", timeout=SECONDS)["stopped"], 2)
        for node in nodes:
            node.end()
        for node, name in ((nodes[0], None), (nodes[1], "stuck"), (nodes[2], "late")):
            node.start()
            if name:
                eventually(f"{name} runs", lambda vm=name: nodes[0].ctl("wait", "vm", vm, "--timeout", "5")[0] == 0,
                           SECONDS)

    @full
    def test_a_paused_vm_that_was_suspended_for_a_power_off_comes_back_paused(self):
        nodes = self.cluster(1, "--backend", "qemu", "--network", "off", "--memory", "2G")
        nodes.ok("vm", "create", "idle", "--memory", "128M", "--on-host-stop", "suspend", "--wait", timeout=SECONDS)
        nodes.ok("vm", "pause", "idle", "--wait")
        nodes.ok("cluster", "power-off", timeout=SECONDS)
        nodes[0].end()
        nodes[0].start()
        nodes.ok("wait", "vm", "idle", "--for", "paused", timeout=SECONDS)
        vm = nodes.ok("vm", "show", "idle")
        self.assertEqual(vm["desired"], "paused")
        self.assertIn("resumed with its saved memory", [event["text"] for event in vm["events"]])

    def test_a_vm_waits_for_its_dependency_on_a_host_that_is_powered_on_later(self):
        nodes = self.cluster(3)
        for name, *flags in (("db", "--node", "3"), ("app", "--node", "1", "--after", "db")):
            nodes.ok("vm", "create", name, "--command", "sleep 600", *flags, "--wait")
        for node in nodes:
            node.end()
        for node in nodes.nodes[:2]:
            node.start()
        eventually("db has lost its node", lambda: nodes[0].ctl("wait", "vm", "db", "--for", "pending")[0] == 0)
        time.sleep(6)  # by now, `app` no longer doubts what the state says about db
        nodes[2].start()

        def starts():
            return [event["name"] for event in nodes.ok("event", "list", "--kind", "vm.running")["events"]]

        nodes.wait_ready()
        eventually("both run again", lambda: len(starts()) == 4)
        self.assertEqual(starts(), ["db", "app"] * 2)

    def test_a_guest_shuts_down_cleanly_when_all_hosts_begin_together(self):
        self.power_off((1, 2, 3), 0)

    @full
    def test_the_same_when_the_others_begin_during_the_handover_of_its_migration(self):
        nodes, off = self.writing_guest()
        off.touch()

        def guards(*flags):
            states = [json.loads(file.read_text()) for file in self.directory.glob("node*/vms/*/state.json")]
            return [state["guard_pid"] for state in states if all(map(state.get, flags))]

        nodes[0].process.terminate()
        until = time.monotonic() + 60
        while not guards("is_leaving", "wish"):  # the source proposes the handover
            self.assertLess(time.monotonic(), until)
            time.sleep(0.003)
        if not (arriving := guards("is_arriving")):
            self.skipTest("the guest resumed before its guard could be delayed")
        os.kill(arriving[0], signal.SIGSTOP)
        time.sleep(1)
        for node in nodes.nodes[1:]:
            node.process.terminate()
        time.sleep(2)
        os.kill(arriving[0], signal.SIGCONT)
        self.expect_clean_shutdown(nodes, off)

    @full
    def test_the_same_when_its_host_begins_last(self):
        self.power_off((3, 2, 1), 30)

    @full
    def test_the_same_when_its_host_begins_first(self):
        self.power_off((1, 2, 3), 5)


if __name__ == "__main__":
    main()
