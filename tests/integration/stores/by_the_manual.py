"""Shared setup for tests that run the shell blocks of a page of the manual, on one host with the stopped VM `web`."""
import os
import pathlib
import re
import subprocess
import sys

from backed_up import BackedUp  # adds lib/ to sys.path
from harness import BACKGROUND_TIMEOUT, BIN, TIMEOUT, Cluster, environment, eventually

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "cluster"))
import join_test  # noqa: E402

PAGES = pathlib.Path(__file__).resolve().parents[3] / "apps/manual/how-to"
HALTS = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector


def blocks_of(page, heading=None):
    """Returns the page's shell blocks, or those from a heading on."""
    text = (PAGES / page).read_text()
    return re.findall(r"(?s)```sh\n(.*?)```", text[text.index(f"## {heading}\n"):] if heading else text)


class Host(join_test.Host):
    def setup_flags(self):
        return [*("qemu" if word == "process" else word for word in super().setup_flags()), "--disk", "10G"]


class ByTheManual(BackedUp):
    def setUp(self):
        super().setUp()
        self.examples = {"sudo ": ""}  # what replaces each example of the page, in this order
        self.env = {"PATH": os.environ["PATH"], "no_proxy": "*", "NO_PROXY": "*"}
        self.content = HALTS + self.random.randbytes((1 << 20) - len(HALTS))
        self.clusters.append(Cluster(self.directory, []))
        self.new_host(1)

    def new_host(self, number):
        self.host = Host(self.directory, number)
        self.host.env = self.restic.env
        self.clusters[0].nodes.append(self.host)

    def init(self):
        self.host.setup("init")
        self.host.start()
        self.clusters[0].wait_ready()

    def create_web(self, *flags):
        (self.directory / "disk.raw").write_bytes(self.content)
        self.host.ok("image", "add", "halts", str(self.directory / "disk.raw"))
        self.host.ok("vm", "create", "web", "--image", "halts", "--memory", "32M", *flags)
        self.host.ok("wait", "vm", "web", "--for=running", timeout=TIMEOUT)
        self.host.ok("vm", "stop", "web", "--force")
        self.host.ok("wait", "vm", "web", "--for=stopped", timeout=TIMEOUT)

    def shell(self, script, succeeds=True):
        """Runs a script as root on the host, and returns all that it has printed."""
        for example, value in self.examples.items():
            script = script.replace(example, str(value))
        done = subprocess.run(["bash", "-ec", 'blixard() { "$0" "$@"; }\n' + script, BIN], cwd=self.directory,
                              env=environment(**self.env, **self.host.client_env), stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                              timeout=BACKGROUND_TIMEOUT)
        print(script, done.stdout, sep="\n", file=sys.stderr)
        self.assertEqual(done.returncode == 0, succeeds, done.stdout)
        return done.stdout

    def wait_for_backups(self):
        self.host.ok("policy", "set", "nightly", "--local-target", "on")  # the test's target may be beside its disks
        eventually("the VM has a good backup", lambda: self.host.ok("policy", "show", "nightly")["counts"]["good"] == 1,
                   BACKGROUND_TIMEOUT)
        self.wait_for_state_backup(self.host)

    def assert_restored(self, vm):
        replica = self.host.data / "disks" / self.host.ok("disk", "show", vm)["id"] / "data"
        self.assertTrue(replica.read_bytes() == self.content, f"the disk of {vm} differs")
