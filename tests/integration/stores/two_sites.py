"""Shared setup for the tests of a standby: two clusters, whose hosts are network namespaces with a pool on XFS.

The policies are never due, so a test decides when they run. A site that follows reads the target through a read-only
mount, so any write would fail.
"""
import hashlib
import re
import shlex
import subprocess
import time

from backed_up import BackedUp, counting_disk
from by_the_manual import blocks_of
import disk
import lan
import restic
from harness import BACKGROUND_TIMEOUT, BIN, Cluster, Node, eventually

FLAGS = ("--backend", "qemu", "--network", "off", "--disk", "20G", "--memory", "1G", "--vm-metrics", "on")
MIB = 1 << 20


def digest_of(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha1").hexdigest()


def never():
    return ("--every", "day", "--at", time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600)), "--zone", "UTC",
            "--test", "off")


class Site(Cluster):
    def ok(self, *words, timeout=BACKGROUND_TIMEOUT):
        return super().ok(*map(str, words), timeout=timeout)

    def rows(self, policy="site-a"):
        return {row["vm"]: row for row in self.ok("policy", "show", policy)["covers"]}

    def problems(self, kind):
        return [p for p in self.ok("problem", "list")["problems"] if p["kind"].startswith(kind)]

    def replica(self, name):
        shown = self.ok("disk", "show", name)
        return self.node(shown["copies"][0]["node"]).data / "disks" / shown["id"] / "data"

    def copies(self):
        """Returns the directories of the copies, oldest first."""
        return sorted((path for pool in self.pools for path in pool.glob("*/copies/*")),
                      key=lambda path: int(path.name.partition("-")[2]))

    def stop(self, vm):
        self.ok("vm", "stop", vm, "--force", "--wait")


class TwoSites(BackedUp):
    def setUp(self):
        super().setUp()
        self.hosts = 0
        self.read_only = self.directory / "read-only"
        self.read_only.mkdir()
        lan.sh("mount", "--bind", "-o", "ro", self.target, self.read_only)
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.read_only], capture_output=True, check=False)

    def site(self, name, nodes=1, program=BIN, pool_mib=1500):
        site = Site(self.directory / name, FLAGS, self.restic.env)
        site.directory.mkdir()
        self.clusters.append(site)
        for number in range(1, nodes + 1):
            self.hosts += 1
            node = Node(site.directory, number, FLAGS, site.env)
            node.client_env = site.client_env
            node.program = lan.add_host(self, self.hosts, program)
            node.address, node.metrics = (f"{lan.PREFIX}{self.hosts}:{port}" for port in (7001, 9464))
            how = ["--join", site[0].address] if site.nodes else ["--bootstrap"]
            site.nodes.append(node)
            node.start(*how)
        site.wait_ready().wait_voters()
        eventually("the cluster has its feature level",
                   lambda: site.ok("cluster", "status")["level"] >= (5 if program == BIN else 4))
        site.id = site.ok("cluster", "status")["cluster_id"]
        site.pools = [disk.mount_image(self, "xfs", pool_mib, f"{name}-ssd{n}") for n in range(nodes)]
        for node, pool in zip(site, site.pools):
            site.ok("pool", "add", "ssd", pool, "--node", node.number)
        return site

    def add_counter(self, site, name, *flags, mib=4):
        """Creates a VM whose guest keeps counting in its first sectors, in front of random data."""
        path = self.directory / "counter.raw"
        path.write_bytes(counting_disk.image(is_slow=True) + self.random.randbytes((mib - 1) * MIB))
        site.ok("image", "add", f"image-{name}", path)
        site.ok("vm", "create", name, "--image", f"image-{name}", "--memory", "32M", "--replicas", 1,
                "--track-changes", *flags, "--wait")

    def back_up_to_target(self, site, *flags):
        site.ok("policy", "create", "dr", "--all", "--tenant", "*", "--local-target", "on", "--cluster-state",
                "off", *never(), "--to", self.target, "--secrets", self.restic.secrets, *flags)
        site.ok("policy", "run", "dr", "--wait")

    def follow(self, site, other, *flags, name="site-a"):
        site.ok("policy", "create", name, "--do", "follow", "--from", self.read_only, "--secrets",
                self.restic.secrets, "--cluster", other.id, "--pool", "ssd", *never(), *flags)
        site.ok("policy", "run", name, "--wait")

    def restored_by_restic(self, site, vm):
        """Returns the digests of the disks in the VM's newest backup, by their file names in a copy."""
        backup = site.ok("backup", "list", vm)["backups"][-1]
        with restic.unpacked(self.target / backup["store"]["path"], backup["id"]) as directory:
            return {path.stem: digest_of(path) for path in directory.glob("*.raw")}

    def digests_in(self, copy):
        return {path.name: digest_of(path) for path in copy.glob("disk*") if not path.suffix}

    def manual(self, site, heading, block=0, more=()):
        """Runs a block of the manual's page, and returns the last result. `more` goes to `backup restore`."""
        examples = {"/mnt/backups": self.target, "secrets": self.restic.secrets, "read-only": self.restic.secrets,
                    **self.examples}
        for line in blocks_of("standby.md", heading)[block].replace("\\\n", "").splitlines():
            words = [examples.get(word, word) for word in shlex.split(line)[1:]]
            if "follow" in words:
                words[words.index("--from") + 1] = self.read_only
            if words[:2] == ["policy", "create"]:
                words = shlex.split(re.sub(r"--every \S+", "", shlex.join(map(str, words)))) + list(never())
            result = site.ok(*words, *(more if "restore" in words else ()))
        return result
