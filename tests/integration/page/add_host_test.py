#!/usr/bin/env python3
"""Follows the next steps of a cluster that `blixard init` has just created, and adds a host and a witness."""
import pathlib
import sys

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / name) for name in ("lib", "cluster")]
from demo_cluster import PAGE_FLAGS  # noqa: E402
from harness import Cluster, main  # noqa: E402
from join_test import Host  # noqa: E402
from task_case import TaskCase  # noqa: E402


class NewCluster:
    def __init__(self, directory):
        self.nodes = Cluster(directory, [])

    def add(self, *words):
        host = Host(self.nodes.directory, len(self.nodes.nodes) + 1)
        self.nodes.nodes.append(host)
        host.setup(*words, "--name", f"host-{host.number}")
        return host.start(*PAGE_FLAGS)

    def start(self):
        first = self.add("init")
        first.root("access", "grant", "alice", "admin", "--tenant", "*")
        self.tokens = {"alice": first.ok("token", "create", "alice")["token"]}


class AddHost(TaskCase):
    cluster_class = NewCluster

    def test_the_commands_that_the_dialog_shows_add_a_host_and_a_witness(self):
        b = self.b
        b.sees("Create a VM .*Add a host .*Set up backups .*Get notified .*Add a person", "[aria-label='Next steps']")
        self.look("next-steps")
        for kind in ("Runs VMs", "Witness"):
            self.open("nodes" if kind == "Witness" else "")
            b.click("Add a host")
            b.click(kind)
            self.look("add-host")
            b.click("Show the join command")
            words = b.sees("^sudo blixard (join .*)", "dialog pre")[1].split()
            self.look("join")
            if kind == "Witness":  # a host that joins by another invitation is not the one that the dialog waits for
                other = self.demo.add("join", self.demo.nodes[0].invite())
                b.sees(f"host-{other.number}", "[aria-label=Nodes]")
                self.assertIn("Waiting for the host", b.text("dialog"))
            b.sees(f"host-{self.demo.add(*words).number} has joined", "dialog")
            b.click("Close")
        self.open("")
        b.sees("host-2 .*ready .*host-4", "[aria-label=Nodes]")
        self.assertNotIn("Add a host", b.text("main"))
        b.click("Hide")
        b.call("/refresh", {})
        b.sees("^(?!.*Next steps).*Recent events", "main")


if __name__ == "__main__":
    main()
