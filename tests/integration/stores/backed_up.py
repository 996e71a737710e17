"""Shared setup for the tests of backup targets: a cluster with the VM `web`, and a policy that is never due during a
test.
"""
import concurrent.futures
import pathlib
import shutil
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import restic  # noqa: E402
from harness import BACKGROUND_TIMEOUT, TIMEOUT, Case, Cluster, eventually  # noqa: E402


class BackedUp(Case):
    def setUp(self):
        super().setUp()
        if not restic.PROGRAM or not shutil.which("qemu-system-x86_64"):
            self.skipTest("restic or QEMU is not installed")
        self.restic = restic.Restic(self.directory)
        self.target = self.directory / "target"
        self.target.mkdir()
        self.background = concurrent.futures.ThreadPoolExecutor(16)
        self.addCleanup(self.background.shutdown, wait=False)

    def start(self, *flags, nodes=1, more=b""):
        """Starts a cluster with the VM `web`. `flags` go to `vm create`, and `more` is appended to its disk image."""
        directory = self.directory / f"cluster{len(self.clusters)}"
        directory.mkdir()
        cluster = Cluster(directory, ["--backend", "qemu", "--disk", "10G", "--memory", "4G", "--vm-metrics", "on"],
                          self.restic.env)
        self.clusters.append(cluster)
        for _ in range(nodes):
            cluster.add()
        cluster.wait_ready().wait_voters()
        (directory / "disk.raw").write_bytes(counting_disk.image() + more)
        cluster.ok("image", "add", "counter", str(directory / "disk.raw"))
        cluster.ok("vm", "create", "web", "--image", "counter", "--memory", "32M", *flags)
        return cluster

    def stopped(self, more=b""):
        """Returns a cluster whose VM has run and is now stopped."""
        cluster = self.start(more=more)
        cluster.ok("wait", "vm", "web", "--for=running", timeout=TIMEOUT)
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped", timeout=TIMEOUT)
        return cluster

    def policy(self, *flags, to=None, secrets=None, local=("--local-target", "on")):
        """Returns the command that creates the policy. A test's target is on the file system of its disks."""
        at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        return ("policy", "create", "nightly", "--vm", "web", "--at", at, "--zone", "UTC", "--test", "off", *local,
                "--to", str(to or self.target), "--secrets", str(secrets or self.restic.secrets), *flags)

    def back_up(self, cluster):
        (run,) = cluster.ok("backup", "run", "web", timeout=BACKGROUND_TIMEOUT)["runs"]
        return run

    def wait_for_state_backup(self, cluster):
        """Waits for a backup of the cluster state. Its store appears in the target before the backup is written."""
        def is_good():
            state = cluster.ok("policy", "show", "nightly")["cluster_state"]
            return state and state["state"] == "good"

        eventually("the cluster state has a good backup", is_good, 2 * TIMEOUT)

    def refusal(self, cluster, *words):
        code, answer = cluster.ctl(*words or ("backup", "run", "web"))
        self.assertNotEqual(code, 0, answer)
        return answer["error"]["message"]

    def listed(self, cluster, *flags):
        """Returns the VM's backups as [(time, is good)], oldest first."""
        return [(b["taken_ms"], b["good"]) for b in cluster.ok("backup", "list", "web", *flags)["backups"]]
