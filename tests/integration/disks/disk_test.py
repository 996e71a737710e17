#!/usr/bin/env python3
"""Tests that a VM's data survives a restart of its host, and is deleted only together with the VM."""
import contextlib
import os
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import TIMEOUT, Case, Exited, eventually, full, main  # noqa: E402

WRITER = "sh -c 'echo $BLIXARD_VM >> data; exec sleep 100000'"


class Disks(Case):
    def show(self, cluster, name):
        return cluster.ok("vm", "show", name)

    def wait_for_vm(self, cluster, name, **wanted):
        def check():
            vm = self.show(cluster, name)
            return vm if all(vm[k] == v for k, v in wanted.items()) else None

        return eventually(lambda: f"{name} becomes {wanted}: {self.show(cluster, name)}", check)

    def written(self, node, name):
        """Returns how many starts of the VM `name` are recorded in the data files on `node`."""
        texts = []
        for directory, _, files in os.walk(node.data):  # unlike glob, it skips a directory that has just been deleted
            if "data" in files:
                with contextlib.suppress(FileNotFoundError):
                    texts.append(pathlib.Path(directory, "data").read_text())
        return sum(t.split().count(name) for t in texts if "\0" not in t)

    def test_a_host_that_comes_back_has_the_disks_of_its_vms(self):
        cluster = self.cluster(3, "--vcpus", "8")
        host = cluster.node(3)
        for name in ("db", "deleted", "given-up"):
            cluster.ok(
                "vm", "create", name, "--node", "3", "--memory", "32M", "--disk", "1M",
                "--command", WRITER,
            )  # fmt: skip
            cluster.ok("wait", "vm", name, "--timeout", "60")
            eventually(f"{name} writes", lambda n=name: self.written(host, n) == 1)
        host.end()

        down = "its disk is on node 3, which is down"
        for name in ("db", "deleted", "given-up"):
            self.wait_for_vm(cluster, name, phase="pending", reason=down)
        code, refused = cluster.ctl("vm", "start", "db")
        self.assertEqual((code, refused["error"]["code"]), (8, "unplaceable"))
        self.assertIn("bring node 3 back", refused["error"]["hint"])
        cluster.ok("vm", "delete", "deleted", "--now")
        names = [vm["name"] for vm in cluster.ok("vm", "list")["vms"]]
        self.assertEqual(sorted(names), ["db", "given-up"])

        host.start()
        for name in ("db", "given-up"):
            self.wait_for_vm(cluster, name, phase="running", node=3)
            eventually(
                lambda n=name: f"{n} finds what it wrote: {self.written(host, n)}",
                lambda n=name: self.written(host, n) == 2,
            )
        eventually("the deleted VM's files are removed", lambda: self.written(host, "deleted") == 0)

    @full
    def test_a_node_that_once_started_without_its_data_directory_explains_how_to_reuse_its_disks(self):
        cluster = self.cluster(3, "--vcpus", "8")
        host, others = cluster.node(3), [n.address for n in cluster][:2]
        words = ("--node", "3", "--memory", "32M", "--disk", "1M", "--command", WRITER)
        cluster.ok("vm", "create", "db", *words)
        eventually("the VM has written its file", lambda: self.written(host, "db") == 1)
        host.end()
        unmounted = host.data.rename(self.directory / "unmounted")
        host.start("--join", ",".join(others))
        eventually("the node has rejoined with an empty directory",
                   lambda: "this node has a lease" in host.log().rpartition("starting node 3")[2])
        host.end()
        shutil.rmtree(host.data)
        unmounted.rename(host.data)

        with contextlib.suppress(Exited):
            host.start()
        self.assertEqual(host.process.wait(TIMEOUT), 13)
        self.assertIn("`blixard join TOKEN --rejoin` here", host.log().splitlines()[-1])
        host.start("--join", ",".join(others), "--rejoin")
        self.wait_for_vm(cluster, "db", phase="running", node=3)
        eventually("the VM finds its data", lambda: self.written(host, "db") == 2)


if __name__ == "__main__":
    main()
