#!/usr/bin/env python3
"""Tests faulty cables and switches, with one network and with two. Each host is a network namespace, the nodes have
their default timings, and the guests write to replicated disks all the time.
"""
import hashlib
import json
import os
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import lan  # noqa: E402
import released  # noqa: E402
import switches  # noqa: E402
from harness import BIN, Case, Cluster, eventually, full, main, run  # noqa: E402

LEASE_SECONDS = 8
LARGE = "meta length > 1100"


def setUpModule():
    lan.require("qemu-system-x86_64")
    switches.enter()


class Guest:
    """Increments a number on its disk, so a lost write makes it print a number twice."""

    def __init__(self, nodes, name):
        self.nodes, self.name = nodes, name
        self.directory = nodes.node(self.shown()["node"]).data / "vms" / str(self.shown()["id"])
        self.wait_for_writes()
        self.pid = self.state()["pid"]

    def shown(self):
        return eventually("the VM is shown", lambda: self.nodes.ctl("vm", "show", self.name)[1].get("result"))

    def state(self):
        return json.loads((self.directory / "state.json").read_text())

    def numbers(self):
        log = self.directory / "console.log"
        return counting_disk.printed_numbers(log.read_text(errors="replace").splitlines()) if log.exists() else []

    def wait_for_writes(self):
        seen = len(self.numbers())
        eventually(f"{self.name} writes", lambda: len(self.numbers()) > seen + 3)

    def replicas(self):
        return {copy["node"]: copy["state"] for copy in self.shown()["disks"][0]["copies"]}

    def wait_for_replicas(self):
        eventually(lambda: f"{self.name} has two replicas: {self.replicas()}",
                   lambda: list(self.replicas().values()) == ["sync"] * 2, 120)


class Hosts(Case):
    def start(self, count=3, program=BIN):
        """Node 1 leads."""
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--network", "off", "--vcpus", "16"])
        self.nodes.program = program
        self.clusters.append(self.nodes)
        for number in range(1, count + 1):
            lan.add_node(self, self.nodes, has_real_packets=True)
            self.addCleanup(lan.sh, "ip", "link", "del", f"p{number}")
        self.nodes.wait_ready().wait_voters().make_leader(self.nodes[0])
        (self.directory / "counts.raw").write_bytes(counting_disk.image(is_slow=True))
        self.nodes.ok("image", "add", "counts", str(self.directory / "counts.raw"))

    def guest(self, number, replica, *flags):
        others = [str(node.number) for node in self.nodes if node.number not in (number, replica)]
        for other in others:
            self.nodes.ok("node", "cordon", other)
        name = f"on{number}"
        self.nodes.ok("vm", "create", name, "--image", "counts", "--memory", "32M", "--node", str(number), *flags)
        guest = Guest(self.nodes, name)
        guest.wait_for_replicas()
        self.nodes.ok("vm", "set", name, "--node", "any")
        for other in others:
            self.nodes.ok("node", "uncordon", other)
        return guest

    def problems(self):
        answer = self.nodes.ctl("problem", "list")[1].get("result")
        return answer and [p["text"] for p in answer["problems"] if p["kind"] in ("node.link_bad", "cluster.path_bad")]

    def wait_for_problems(self, *texts):
        eventually(lambda: f"the problems are {texts}: {self.problems()}", lambda: self.problems() == list(texts), 90)

    def paths(self, *flags):
        return self.nodes.ok("cluster", "network", *flags)["paths"]

    def assert_unharmed(self, guest):
        """Checks that the guest was never frozen or restarted, and that both replicas have all its writes."""
        guest.wait_for_writes()
        guest.wait_for_replicas()
        self.assertEqual((guest.state()["pid"], guest.state()["frozen_since_ms"]), (guest.pid, 0), guest.name)
        numbers = guest.numbers()
        self.assertEqual(numbers, list(range(1, len(numbers) + 1)))
        for number in (n for n, state in guest.replicas().items() if state == "sync"):
            with open(self.nodes.node(number).data / "disks" / guest.shown()["disks"][0]["id"] / "data", "rb") as file:
                self.assertGreaterEqual(counting_disk.stored_count(file.read(1024)), numbers[-1])

    def assert_cannot_go(self, number, cause):
        (status,) = (one for one in self.nodes.ok("cluster", "status")["one_host"]["nodes"] if one["node"] == number)
        for forecast in (status, self.nodes.ok("cluster", "plan", "--fail", str(number))):
            self.assertFalse(forecast["majority"])
            self.assertIn(cause, forecast["risk"])
        for command in (("node", "drain", "--keep-replicas"), ("cluster", "maintain"), ("cluster", "remove"),
                        ("cluster", "remove", "--no-drain")):
            self.assertIn(cause, self.nodes.ctl(*command, str(number))[1]["error"]["message"], command)
        self.assertEqual(self.nodes.ok("node", "show", str(number))["state"], "ready")

    def restart(self, node):
        node.terminate()
        node.start()
        eventually(f"node {node.number} has registered", lambda: self.nodes.ctl(
            "node", "show", str(node.number))[1].get("result", {}).get("state") == "ready")


class OneNetwork(Hosts):
    def test_a_broken_path_is_named_and_the_node_that_reaches_both_ends_leads(self):
        self.start()
        guest = self.guest(2, 3)
        with switches.cut_one_way(2, 1):
            self.wait_for_problems("the path between node 1 and node 2 is down")
            self.assertEqual(self.nodes.leader().number, 3)
            faults = self.nodes[2].ok("cluster", "network", "--faults")["paths"]
            self.assertEqual([(p["from"], p["to"], p["state"]) for p in faults], [(1, 2, "down"), (2, 1, "down")])
            self.assert_cannot_go(3, "the path between node 1 and node 2 is broken")
            self.assert_unharmed(guest)
        with switches.hung_switch(0):
            def matrix():
                return run("ctl", "--connect", self.nodes[2].address, "cluster", "network",
                           env=self.nodes.client_env)[1]

            eventually(lambda: f"the matrix needs no majority: {matrix()}", lambda: "down  down  -" in matrix())

    def test_a_snapshot_of_a_stopped_vm_is_taken_on_the_replica_that_is_within_reach(self):
        self.start()
        guest = self.guest(2, 3)
        self.nodes.ok("vm", "stop", guest.name, "--force", "--wait")
        with switches.cut_one_way(2, 1):
            self.wait_for_problems("the path between node 1 and node 2 is down")
            (file,) = self.nodes[0].ok("snapshot", "create", f"{guest.name}@s")["files"]
            copy = self.nodes.node(3).data / "images" / file["sha256"]
            self.assertGreaterEqual(counting_disk.stored_count(copy.read_bytes()[:1024]), guest.numbers()[-1])

    @full
    def test_a_snapshot_of_a_vm_that_has_not_started_since_a_rollback_is_taken_within_reach_too(self):
        self.start()
        guest = self.guest(2, 3)
        (first,) = self.nodes.ok("snapshot", "create", f"{guest.name}@first")["files"]
        guest.wait_for_writes()
        self.nodes.ok("vm", "stop", guest.name, "--force", "--wait")
        self.nodes.ok("snapshot", "restore", f"{guest.name}@first")
        with switches.cut_one_way(2, 1):
            self.wait_for_problems("the path between node 1 and node 2 is down")
            (file,) = self.nodes[0].ok("snapshot", "create", f"{guest.name}@second")["files"]
            self.assertEqual(file["sha256"], first["sha256"])

    @full
    def test_a_replica_beyond_reach_is_rebuilt_on_another_node(self):
        self.start()
        guest = self.guest(2, 3)
        with switches.cut_one_way(2, 3):
            eventually(lambda: f"the replica moves: {guest.replicas()}",
                       lambda: guest.replicas() == {1: "sync", 2: "sync"}, 120)
            self.assert_unharmed(guest)
        self.wait_for_problems()

    @full
    def test_the_vm_of_a_host_that_flaps_fails_over_with_all_writes_and_no_new_one_goes_there(self):
        self.start()
        guest, other = self.guest(2, 3), self.guest(1, 3)
        with switches.flapping(lambda: switches.bad_link(2), 3.5, 1):
            eventually(lambda: f"the VM fails over: {guest.shown()}", lambda: guest.shown()["node"] == 3, 90)
            self.assertGreater(Guest(self.nodes, guest.name).numbers()[0], guest.numbers()[-1])
            self.wait_for_problems("the link of node 2 was interrupted three times within 10 minutes")
            self.assert_unharmed(other)
            for name in "abc":
                created = self.nodes.ok("vm", "create", name, "--image", "counts", "--memory", "32M")
                self.assertIn(created["node"], (1, 3))

    @full
    def test_a_link_that_drops_large_packets_is_named(self):
        self.start()
        guest = self.guest(1, 3)
        with switches.bad_link(2, LARGE):
            self.wait_for_problems("the link of node 2 drops full-size packets")
            self.assertIn("the path to node 2 drops full-size packets", self.link_check(1)["detail"])
        self.wait_for_problems()
        self.assert_unharmed(guest)

    @full
    def test_a_link_that_loses_packets_is_named(self):
        self.start()
        with switches.bad_link(2, "numgen random mod 100 < 5"):
            self.wait_for_problems("the link of node 2 loses packets")

    def test_two_voters_get_the_advice_to_add_a_witness(self):
        def advice():
            return [p["fix"] for p in nodes.ok("problem", "list")["problems"] if p["kind"] == "cluster.two_voters"]

        nodes = self.cluster(2)
        self.assertIn("--witness", eventually("it is listed", advice)[0])
        nodes.add("--witness")
        eventually("it is over", lambda: not advice())

    def link_check(self, number):
        self.nodes.ok("node", "cordon", str(number))  # the check needs no test VM
        answer = self.nodes.ctl("cluster", "selftest", "--node", str(number))[1]
        return next(check for check in answer["result"]["checks"] if check["name"] == "link")

    @full
    def test_the_selftest_finds_a_slow_link(self):
        self.start()
        switches.limit_speed(2, 10, 50)
        eventually("all paths are probed", lambda: {path["packet_bytes"] for path in self.paths()} == {1500})
        check = self.link_check(1)
        self.assertIn("the path to node 2 carries only", check["detail"])
        self.assertLess(check["value"], 2e6)


class TwoNetworks(Hosts):
    def add_second_address(self, node):
        switches.plug_into_second(self, node.number)
        node.flags += ["--second-address", f"{switches.PREFIXES[1]}{node.number}"]
        self.restart(node)

    def start_with_guests(self, count):
        """The cluster gets its second network while the guests run."""
        self.start(count)
        self.guests = [self.guest(number, number % count + 1) for number in range(1, count + 1)]
        for node in self.nodes:
            self.add_second_address(node)
        self.wait_for_first_network()

    def wait_for_first_network(self):
        def is_back():
            paths, count = self.paths(), len(self.nodes.nodes)
            return len(paths) == 2 * count * (count - 1) and all(
                path["state"] != "down" and path["carries_disks"] == (path["network"] == "first") for path in paths)

        eventually(lambda: f"the first network carries the disks: {self.paths('--faults')}", is_back, 120)

    def assert_all_unharmed(self):
        """Watches the guests for longer than a lease, and prints the longest wait for a write."""
        waited, began = 0, time.monotonic()
        while time.monotonic() < began + LEASE_SECONDS + 2 or waited > time.monotonic() - began - 1:
            waited = max(waited, *(time.time() - (g.directory / "console.log").stat().st_mtime for g in self.guests))
            self.assertLess(time.monotonic(), began + 120, "a guest does not write")
            time.sleep(0.1)
        print(f"writes waited for {waited:.1f} s", file=sys.stderr)
        for guest in self.guests:
            self.assert_unharmed(guest)

    def test_init_refuses_a_second_address_that_the_host_does_not_have(self):
        code, _, error = run("init", "--config", str(self.directory / "node.toml"), "--data-dir",
                             str(self.directory / "data"), "--address", lan.TEST, "--second-address", "10.98.0.253")
        self.assertIn("this host does not have the address 10.98.0.253", error)
        self.assertEqual((code, list(self.directory.iterdir())), (2, []))

    def test_the_second_network_takes_over_and_a_node_restarts_meanwhile(self):
        self.start_with_guests(3)
        with switches.hung_switch(0):
            self.assert_all_unharmed()
            self.wait_for_problems("the first network between the nodes is down; the other network works")
            self.restart(self.nodes[1])
            self.assert_all_unharmed()
            self.assertEqual(run("ctl", "--connect", switches.PREFIXES[1] + "2:7001", "kv", "put", "a", "b",
                                 env=self.nodes.client_env)[0], 0)

    @full
    def test_vms_migrate_and_get_images_over_the_second_network_and_traffic_returns(self):
        self.start_with_guests(3)
        with switches.hung_switch(0):
            self.assert_all_unharmed()
            self.nodes.ok("vm", "migrate", self.guests.pop().name, "--to", "2", "--wait", timeout=90)
            (self.directory / "new.raw").write_bytes(counting_disk.image(7))
            self.nodes[0].ok("image", "add", "new", str(self.directory / "new.raw"))
            self.nodes.ok("vm", "create", "new", "--image", "new", "--memory", "32M", "--node", "3")
            Guest(self.nodes, "new").wait_for_replicas()
        self.wait_for_first_network()
        self.assert_all_unharmed()
        drops = [node.log().count("is out of sync") for node in self.nodes]
        self.assertGreater(sum(drops), 0)
        with switches.unplugged(1, 2):
            self.wait_for_problems("the second link of node 2 is down; the other network works")
        self.assertEqual([node.log().count("is out of sync") for node in self.nodes], drops)

    @full
    def test_each_cable_and_each_switch_of_five_hosts_is_pulled_in_turn(self):
        self.start_with_guests(5)
        for numbers in [(1,), (2,), (3,), (4,), (5,), (1, 2, 3, 4, 5)]:
            for network in 0, 1:
                for node in self.nodes:  # for the client
                    node.address = f"{switches.PREFIXES[1 - network]}{node.number}:7001"
                with switches.unplugged(network, *numbers):
                    self.assert_all_unharmed()
                self.wait_for_first_network()
        self.assert_all_unharmed()

    @full
    @released.needs_release
    def test_guards_of_the_last_release_use_the_second_network_after_an_upgrade(self):
        self.start(program=released.RELEASED)
        self.guests = [self.guest(1, 2), self.guest(3, 1)]
        for node in self.nodes:
            wrapper = pathlib.Path(node.program)
            wrapper.write_text(wrapper.read_text().replace(released.RELEASED, BIN))
            self.add_second_address(node)
            eventually("all nodes answer", lambda: all(
                one["answered"] for one in node.ok("cluster", "network")["nodes"]))
        self.wait_for_first_network()
        with switches.hung_switch(0):
            self.assert_all_unharmed()


class Rebuilds(Hosts):
    @full
    def test_image_copies_keep_to_the_limit_of_the_node(self):
        self.start(2)
        self.nodes.ok("cluster", "set", "--node-bandwidth", "2M/s")
        content = counting_disk.image() + self.random.randbytes(24 << 20)
        digest, began = hashlib.sha256(content).hexdigest(), time.monotonic()
        (self.directory / "large.raw").write_bytes(content)
        self.nodes[0].ok("image", "add", "large", str(self.directory / "large.raw"), timeout=120)
        copy = self.nodes[1].data / "images" / digest
        eventually("node 2 has the image", copy.exists)
        self.assertGreater(time.monotonic() - began, 9)  # the first chunks do not wait
        self.assertTrue(copy.read_bytes() == content)

    @full
    def test_full_copies_take_turns_within_the_limit_of_the_node(self):
        def copies():
            return [copy for disk in self.nodes.ok("disk", "list")["disks"] for copy in disk["copies"]]

        self.start()
        self.nodes.ok("node", "cordon", "3")
        names = [f"vm{number}" for number in range(6)]
        for name in names:
            self.nodes.ok("vm", "create", name, "--image", "counts", "--memory", "32M", "--disk", "16M", "--node", "1",
                          "--replicas", "1", "--wait")
        self.nodes.ok("vm", "stop", *names, "--force", "--wait")
        files = list(self.nodes[0].data.glob("disks/*/data"))
        for path in files:
            with open(path, "r+b") as file:
                os.pwrite(file.fileno(), self.random.randbytes(15 << 20), 1 << 20)
        self.nodes.ok("cluster", "set", "--node-bandwidth", "4M/s")
        began, at_once = time.monotonic(), set()
        self.nodes.ok("vm", "set", *names, "--replicas", "2")
        self.nodes.ok("vm", "start", *names[:3])

        def are_copied():
            sizes = [path.stat().st_blocks * 512 for path in self.nodes[1].data.glob("disks/*/data")]
            at_once.add(sum(2 << 20 < size < 15 << 20 for size in sizes))
            return len(sizes) == 6 and min(sizes) >= 15 << 20

        eventually(lambda: f"all are copied: {copies()}", are_copied, 180)
        eventually("all are in sync", lambda: [copy["state"] for copy in copies()] == ["sync"] * 12)
        self.assertEqual(max(at_once), 2)
        self.assertGreater(time.monotonic() - began, 6 * 15 / 4)  # no load on the machine makes it faster
        for path in files:
            copy = self.nodes[1].data / path.relative_to(self.nodes[0].data)
            self.assertTrue(copy.read_bytes()[1 << 20:16 << 20] == path.read_bytes()[1 << 20:16 << 20], copy)


if __name__ == "__main__":
    main()
