#!/usr/bin/env python3
"""Tests what a node's log and `cluster report` say, and that neither has a secret."""
import contextlib
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from api import Api  # noqa: E402
from harness import Case, eventually, main, run  # noqa: E402
from problems_test import HALTS  # noqa: E402
from receiver import Receiver  # noqa: E402
from restic import PASSPHRASE, Restic  # noqa: E402


class Log(Case):
    def file(self, text):
        path = self.directory / f"file{self.random.getrandbits(32)}"
        path.write_text(text)
        return str(path)

    def plant_secrets(self, nodes, url):
        """Each secret that the test chooses contains "hunter2". Returns those that the cluster has made."""
        nodes.ok("kv", "put", "key", "hunter2-value")
        nodes.ok("vm", "create", "job", "--restart", "never", "--env", "KEY=hunter2-env", "--command",
                 "sh -c 'echo $KEY; echo hunter2-argument >&2; exit 1'")
        nodes.ok("vm", "set", "job", "--env", "KEY=hunter2-changed")
        nodes.ok("vm", "create", "seeded", "--image", "halts", "--memory", "32M", "--user", "vera", "--password-hash",
                 "$6$hunter2$" + "a" * 86)
        nodes.ok("vm", "create", "custom", "--image", "halts", "--memory", "32M", "--user-data",
                 self.file("#cloud-config\nruncmd: [hunter2-data]\n"))
        nodes.ctl("image", "add", "far", f"{url}/hunter2-path?key=hunter2-query")
        nodes.ok("notify", "create", "hook", "--webhook", f"{url}/hunter2-hook", "--secret-file",
                 self.file("hunter2-key"))
        nodes.ok("notify", "create", "mail", "--smtp", "smtp://127.0.0.1:1", "--to", "a@example.org", "--user", "ops",
                 "--secret-file", self.file("hunter2-mail"))
        for target in ("hook", "mail"):
            self.assertNotEqual(nodes.ctl("notify", "test", target)[0], 0)
        nodes.ok("sso", "set", "--issuer", "https://127.0.0.1:1", "--client-id", "blixard", "--secret-file",
                 self.file("hunter2-sso"))
        nodes.ok("access", "grant", "vera", "viewer", "--tenant", "*")
        return nodes.ok("token", "create", "vera")["token"]

    def test_an_operator_can_follow_a_vm_and_neither_the_log_nor_the_report_has_a_secret(self):
        restic = Restic(self.directory)
        receiver = self.enterContext(Receiver())
        receiver.status = 404
        nodes = self.cluster(3, "--backend", "qemu", "--backend", "process", "--network", "off", "--log-level", "debug",
                             env={"no_proxy": "*", **restic.env})
        nodes.make_leader(nodes[0])
        (self.directory / "halts.raw").write_bytes(HALTS.ljust(1 << 20, b"\0"))
        nodes.ok("image", "add", "halts", str(self.directory / "halts.raw"))
        token = self.plant_secrets(nodes, receiver.url)
        with contextlib.closing(Api(nodes[0].url, token)) as api:
            api.raw("GET", "/v1/vm/show?name=hunter2-typo")

        nodes.ok("vm", "create", "db", "--image", "halts", "--memory", "32M", "--replicas", "3", "--node", "2")
        nodes.ok("wait", "vm", "db", "--timeout", "60")
        nodes.ok("vm", "set", "db", "--node", "any")
        (self.directory / "target").mkdir()
        nodes.ok("policy", "create", "nightly", "--vm", "db", "--to", str(self.directory / "target"), "--secrets",
                 str(restic.secrets), "--test", "off", "--cluster-state", "off")
        nodes.ok("backup", "run", "db")
        nodes.ok("vm", "migrate", "db", "--to", "3", timeout=60)
        eventually("the VM has migrated", lambda: "db: migrated live" in nodes[0].log())
        nodes[2].end()
        eventually("the failover is logged", lambda: re.search("vm.interrupted: db: was down", nodes[0].log()))

        def info(node):
            return " ".join(line for line in node.log().splitlines() if " debug " not in line)

        self.assertRegex(info(nodes[0]), "db: created.*db: runs on node 2.*backup.done: db.*db: migrated live.*"
                                         "node 3 is down.*db: placed on node")
        self.assertRegex(info(nodes[1]), r"\(db\): starting .*qemu.*db: runs on node 2")
        everything = "".join(node.log() for node in nodes)
        for line in ("QMP command query-", r"ran restic \w+: success after", "HTTP GET /v1/vm/show from",
                     "exit status 0", "notification target hook: the server answered with status 404"):
            self.assertRegex(everything, line)

        def report(*flags):
            code, text, error = run("cluster", "report", *flags, "--connect", nodes[0].address, env=nodes.client_env)
            self.assertEqual(code, 0, error)
            return text

        of_other_node = report("--node", "2")
        self.assertRegex(of_other_node, "(?s)log of node 2.*starting node 2|QMP")
        nodes[1].kill()
        eventually("the report says that the majority is lost", lambda: "cannot reach a majority" in report())
        text = report()
        self.assertRegex(text, r"(?s)VM job has failed.*--failover-after.*db: was down.*Linux.*--data-dir.* info ")
        self.assertNotIn("error: ", text.partition("## event list")[0])
        key = (nodes[0].data / "tls/node.key").read_text().splitlines()[1]
        for secret in ("hunter2", PASSPHRASE, token[-20:], key):
            self.assertEqual([line for line in (everything + text + of_other_node).splitlines() if secret in line], [])


if __name__ == "__main__":
    main()
