#!/usr/bin/env python3
"""A released program fills a cluster that has TLS, and the current program uses everything in it (README.md).

This covers what is too large or too secret for a recording: keys, tokens, saved memory, snapshots and backups.
"""
import pathlib
import re
import shlex
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "integration/lib"))
import guests  # noqa: E402
from harness import BIN, Case, Cluster, Node, environment, eventually  # noqa: E402
from ports import free_port  # noqa: E402
from released import RELEASED, needs_release  # noqa: E402
from suite import main  # noqa: E402

SECONDS = 300  # the guests are emulated
WRITE = "vm exec db -- sh -c 'echo {} | dd of=/dev/vda bs=1M seek={} conv=notrunc,fsync'"
READ_DISK = "sh -c 'for m in 0 5 10; do dd if=/dev/vda bs=512 skip=$((m * 2048)) count=1; done | tr -cd a-z'"
READ_MEMORY = "cat /tmp/marker"


class ConfiguredNode(Node):
    """A node that `blixard init` has set up."""

    def command(self, *more: str) -> list[str]:
        return [self.program, "node", "--config", str(self.data.with_suffix(".toml")), *more]


@needs_release
class Update(Case):
    def setUp(self) -> None:
        super().setUp()
        self.node = ConfiguredNode(self.directory, 1, [], {"BLIXARD_GUEST_DIR": str(guests.make(agent=True))})
        self.clusters.append(Cluster(self.directory, []))
        self.clusters[-1].nodes.append(self.node)

    def ctl(self, line: str, program: str = "", token: str = "") -> subprocess.CompletedProcess[str]:
        """By default, the client has the node's version and uses its certificate."""
        files = {"ca": "ca.pem", "cert": "node.pem", "key": "node.key"}
        tls = [] if token else [f"--tls-{flag}={self.node.data}/tls/{file}" for flag, file in files.items()]
        words = [program or self.node.program, "ctl", "--connect", self.node.address, *tls, *shlex.split(line)]
        return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS,
                              check=False, env=environment(**({"BLIXARD_TOKEN": token} if token else {})))

    def ok(self, line: str, program: str = "", token: str = "") -> str:
        done = self.ctl(line, program, token)
        self.assertEqual(done.returncode, 0, f"{line}: {done.stderr}")
        return done.stdout

    def start(self, program: str) -> None:
        self.node.program = program
        self.node.start()
        eventually("the node is ready", lambda: "ready" in self.ctl("node list").stdout)

    def in_guest(self, vm: str, command: str) -> str:
        eventually(f"the agent of {vm} answers", lambda: self.ctl(f"vm exec {vm} -- true").returncode == 0, SECONDS)
        return self.ok(f"vm exec {vm} -- {command}").strip()

    def fill(self) -> str:
        """Returns a token."""
        store, secrets = self.directory / "store", self.directory / "secrets"
        store.mkdir()
        secrets.write_text("RESTIC_PASSWORD=only-for-this-test\n")
        for line in ("cluster set --failover-after 120", "vm create db --memory 128M --disk 16M --label env=prod",
                     "vm create gone --disk 4M --stopped", "vm delete gone --yes",
                     "access grant reader viewer --tenant default"):
            self.ok(line)
        self.in_guest("db", "sh -c 'echo memory >/tmp/marker'")
        for line in (f"policy create nightly --label env=prod --keep 7d --test off --to {store} --secrets {secrets}",
                     WRITE.format("first", 0), "backup run db",
                     WRITE.format("second", 5), "backup run db", "snapshot create db@cold",
                     WRITE.format("third", 10), f"backup create db {self.directory}/db.qcow2",
                     "snapshot create db@warm --memory", "vm suspend db"):
            self.ok(line)
        return re.findall(r"blx\w+", self.ok("token create reader"))[0]

    def test_tokens_memory_snapshots_backups_and_the_trash_stay_usable(self) -> None:
        subprocess.run([RELEASED, "init", "--address", f"127.0.0.1:{free_port()}", "--data-dir", self.node.data,
                        "--config", self.node.data.with_suffix(".toml"), "--metrics", "127.0.0.1:0",
                        "--network", "off"],
                       check=True, stdout=subprocess.DEVNULL, timeout=SECONDS, env=environment())
        self.start(RELEASED)
        token = self.fill()
        self.assertEqual(self.node.terminate()[0], 0)
        self.start(BIN)
        self.assertIn("suspended", self.ok("vm list", token=token))
        self.assertIn("gone", self.ok("event list --kind vm.delete", program=RELEASED))
        for line, vm, command, expected in (
                ("vm resume db", "db", READ_MEMORY, "memory"),
                ("vm create warm --image db@warm", "warm", READ_MEMORY, "memory"),
                ("vm create cold --image db@cold", "cold", READ_DISK, "firstsecond"),
                ("backup restore --vm db --as stored", "stored", READ_DISK, "firstsecond"),
                (f"backup restore {self.directory}/db.qcow2 filed", "filed", READ_DISK, "firstsecondthird")):
            self.ok(line)
            self.assertEqual(self.in_guest(vm, command), expected, line)
            self.ok(f"vm stop {vm} --force")
        for line in ("vm undelete gone", "backup run db", "backup restore --vm db --as continued"):
            self.ok(line)
        self.assertEqual(self.in_guest("continued", READ_DISK), "firstsecondthird")


if __name__ == "__main__":
    main()
