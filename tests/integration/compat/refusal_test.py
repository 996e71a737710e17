#!/usr/bin/env python3
"""Tests that the current program refuses to run beside nodes and guards of release 0.9.0, and says what to do."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from harness import BIN, TIMEOUT, Case, Cluster, Exited, eventually, main, run  # noqa: E402
from released import LEVEL_MIN, needs, program  # noqa: E402

OLD, PREVIOUS = "69aca02", "8cf9d70"
CONFIGURATION_ERROR = 3


@needs(OLD)
@needs(PREVIOUS)
class Refusals(Case):
    def start(self, size):
        self.nodes = Cluster(self.directory, ["--backend", "process", "--backend", "qemu"])
        self.clusters.append(self.nodes)
        self.nodes.program = program(OLD)
        for _ in range(size):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.wait_for_level(LEVEL_MIN - 1)

    def wait_for_level(self, level):
        eventually(f"the level is {level}", lambda: self.nodes[0].ok("cluster", "status")["level"] == level)

    def check(self, node):
        """Returns the exit code and the error of the current program's `node --check`."""
        code, _, error = run(*node.command("--check")[1:], env={"BLIXARD_HTTP": node.http})
        return code, error

    def assert_refused(self, node, *words):
        code, error = self.check(node)
        self.assertEqual(code, CONFIGURATION_ERROR, error)
        for word in words:
            self.assertIn(word, error)

    def restart(self, node, version):
        if node.is_running():
            node.terminate()
        node.program = version
        return node.start()

    def test_the_way_through_the_previous_release_is_refused_until_each_step_is_done(self):
        self.start(2)
        first, second = self.nodes
        (self.directory / "disk.raw").write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(self.directory / "disk.raw"))
        self.nodes.ok("vm", "create", "web", "--node", "1", "--memory", "32M", "--image", "records", "--wait")
        pid = self.nodes.ok("vm", "show", "web")["pid"]
        self.assert_refused(second, "older than Blixard 0.10.0", "Update all hosts to 0.10.0 first")
        self.restart(second, program(PREVIOUS))
        self.nodes.wait_ready()
        self.assert_refused(second, "older than Blixard 0.10.0")
        with self.assertRaises(Exited) as ended:
            self.restart(first, BIN)
        self.assertIn("cannot take them over: web.", str(ended.exception))
        self.restart(first, program(PREVIOUS))
        self.nodes.wait_ready()
        self.wait_for_level(LEVEL_MIN)
        self.assertEqual(self.check(second), (0, ""))
        self.assert_refused(first, "cannot take them over: web.", "restart them with 0.10.0")
        self.assertEqual(self.nodes.ok("vm", "show", "web")["pid"], pid)

        self.restart(second, BIN)
        self.nodes.wait_ready().ok("vm", "set", "web", "--node", "any")
        eventually("the old guard writes to both replicas", lambda: self.nodes.ctl("disk", "verify", "web")[0] == 0)
        self.nodes.ok("vm", "migrate", "web", "--live", "--until-done", timeout=TIMEOUT)
        self.assertEqual(self.check(first), (0, ""))

    def test_a_node_that_is_updated_alone_stays_out_until_the_others_are_updated(self):
        self.start(3)
        first, second, third = self.nodes
        self.restart(third, BIN)
        eventually("it says why", lambda: "supports feature level 4, but the cluster needs level 5" in third.log())
        eventually("the old nodes work", lambda: first.ctl("kv", "put", "a", "1")[0] == 0)
        self.assertEqual(third.ctl("kv", "get", "a", timeout=1)[1]["op"], "fail")
        self.assertEqual(first.ok("cluster", "status")["level"], LEVEL_MIN - 1)
        second.terminate()
        self.assert_refused(first, "older than Blixard 0.10.0")  # although it has no majority
        self.restart(first, BIN)
        eventually("the updated majority works", lambda: third.ctl("kv", "get", "a")[0] == 0)
        self.wait_for_level(LEVEL_MIN)

    def test_a_witness_passes_with_and_without_a_leader(self):
        nodes = self.cluster(2, "--backend", "process")
        witness = nodes.add("--witness")
        nodes.wait_ready()
        self.assertEqual(self.check(witness)[0], 0)
        for node in nodes[:2]:
            node.kill()
        self.assertEqual(self.check(witness)[0], 0)


if __name__ == "__main__":
    main()
