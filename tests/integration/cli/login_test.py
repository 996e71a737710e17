#!/usr/bin/env python3
"""How a person gets in: words, `blixard login`, the files of the host's node, and which of them counts."""
import base64
import hashlib
import json
import pathlib
import stat
import subprocess
import sys

import pexpect

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
from certificates import Certificates  # noqa: E402
from harness import BIN, TIMEOUT, Case, Cluster, environment, eventually, main, run  # noqa: E402

USAGE, NOT_ALLOWED = 2, 4
KIND, AUTHORITY, SECRET = 0, 2, 18  # where they are in the bytes of a word


def changed(word, at, to=None):
    """A word with a right check sum, and one other byte."""
    digits = word[4:].upper()
    body = bytearray(base64.b32decode(digits + "=" * (-len(digits) % 8))[:-4])
    body[at] = body[at] ^ 1 if to is None else to
    return "blx1" + base64.b32encode(body + hashlib.sha256(body).digest()[:4]).decode().lower().rstrip("=")


class Person(Case):
    """Somebody with a home directory of the test's."""

    def setUp(self):
        super().setUp()
        self.env = {"XDG_CONFIG_HOME": str(self.directory / "home/.config")}
        self.file = self.directory / "home/.config/blixard/login"

    def says(self, *words, stdin=None, **env):
        code, out, err = run(*words, stdin=stdin, env={**self.env, **env})
        self.assertEqual(code, 0, out + err)
        return out

    def fails(self, expected, says, *words, **env):
        code, out, err = run(*words, env={**self.env, **env})
        self.assertEqual((code, out), (expected, ""), err)
        self.assertIn(says, err)
        self.assertNotRegex(err, "blx1[a-z2-7]")


class Login(Person):
    def setUp(self):
        super().setUp()
        self.certs = Certificates(self.directory / "certs", 1)
        self.node = self.cluster(1, *self.certs.flags("node-1"), client_env=self.certs.env("node-1"))[0]
        eventually("the cluster knows rights", lambda: self.node.ok("cluster", "status")["level"] >= 2)
        self.node.ok("access", "grant", "alice", "operator", "--tenant", "shop")
        self.word = self.as_root("token", "create", "alice").removesuffix("\n")
        self.assertRegex(self.word, r"\Ablx1[a-z2-7]+\Z")

    def as_root(self, *words):
        return self.says(*words, "--connect", self.node.address, **self.certs.env("node-1"))

    def test_a_login_is_kept_and_counts_where_nothing_else_is_given(self):
        self.fails(NOT_ALLOWED, "use sudo; elsewhere run `blixard login`", "whoami", "--connect", self.node.address)
        alice = r"alice \(token [0-9a-f]{6}, ends 2\d{3}-.*\): operator in shop\n"
        self.assertRegex(self.says("login", stdin=f' "{self.word.upper()}"\r\n'), "logged in as " + alice)
        self.assertEqual(stat.S_IMODE(self.file.stat().st_mode), 0o600)
        self.assertRegex(self.says("whoami"), alice)
        self.assertRegex(self.says("whoami", "--connect", self.node.address), alice)
        self.assertRegex(self.says("repl", stdin="whoami\n"), alice)
        self.fails(NOT_ALLOWED, "alice has no role in crm", "vm", "delete", "db", "--tenant", "crm")

        self.node.ok("access", "grant", "bob", "operator", "--tenant", "*")
        line = self.says("ctl", "--jsonl", "--connect", self.node.address, stdin="token create bob\n",
                         **self.certs.env("node-1"))
        bob = {"BLIXARD_TOKEN": json.loads(line)["result"]["word"]}
        self.assertRegex(self.says("whoami", **bob), "^bob .*: operator in all tenants")
        self.says("bench", "kv", "--seconds", "0.5", "--clients", "1", **bob)
        self.assertEqual(self.says("whoami", "--connect", self.node.address, **bob, **self.certs.env("node-1")),
                         "node 1: admin in all tenants\n")

        own = json.loads(self.says("whoami", "-o", "json"))["result"]["token"]
        self.assertEqual(self.says("complete", "token revoke "), own + "\n")
        self.assertEqual(self.says("complete", "access revoke "), "alice\n")

        # Neither a login nor the ruins of one get in the way of a local cluster without TLS.
        (self.directory / "plain").mkdir()
        self.clusters.append(Cluster(self.directory / "plain", ["--backend", "process"]))
        plain = self.clusters[-1].add()
        self.clusters[-1].wait_ready()
        self.says("kv", "put", "k", "v", "--connect", plain.address)
        self.assertEqual(self.says("kv", "get", "k", BLIXARD_CONNECT=plain.address), "v\n")
        self.fails(NOT_ALLOWED, "it does not use TLS", "kv", "get", "k", "--connect", plain.address, **bob)
        self.file.write_text(self.word[:40])
        self.assertEqual(self.says("kv", "get", "k", "--connect", plain.address), "v\n")
        self.fails(USAGE, f"the login in {self.file} cannot be used: the word is cut", "whoami")
        self.says("ctl", "help")
        self.assertIn("logged out", self.says("logout"))
        self.assertEqual(list(self.file.parent.iterdir()), [])
        self.assertEqual(self.says("logout"), "you were not logged in\n")

        ca, cert, key = self.certs.files("node-1")
        config = self.directory / "node.toml"
        config.write_text(f'id = 1\nbind = "{self.node.address}"\n'
                          f'tls_ca = "{ca}"\ntls_cert = "{cert}"\ntls_key = "{key}"\n')
        host = {"BLIXARD_CONFIG": str(config)}
        self.assertEqual(self.says("whoami", **host), "node 1: admin in all tenants\n")
        self.assertEqual(self.says("kv", "get", "k", "--connect", plain.address, **host), "v\n")
        self.says("login", self.word)
        self.assertRegex(self.says("whoami", **host), alice)

    def test_a_word_that_does_not_count_says_why_and_leaves_the_login_alone(self):
        self.says("login", self.word)
        kept = self.file.read_text()
        ended = self.node.ok("token", "create", "alice", "--days", "0.00002")["word"]
        revoked = self.node.ok("token", "create", "alice")
        self.node.ok("token", "revoke", revoked["id"])
        eventually("the token has ended", lambda: run("whoami", env={"BLIXARD_TOKEN": ended})[0] != 0)
        for word, code, says in (
            (self.word[:-1], USAGE, "the word is cut"),
            (changed(self.word, KIND, 1), USAGE, "an invitation for a host"),
            (changed(self.word, AUTHORITY), NOT_ALLOWED, "not a node of the cluster that this word is for"),
            (changed(self.word, SECRET), NOT_ALLOWED, "does not know this word"),
            (revoked["word"], NOT_ALLOWED, "it was revoked"),
            (ended, NOT_ALLOWED, "of alice has expired"),
        ):
            with self.subTest(says):
                self.fails(code, says, "login", word)
                self.fails(code, says, "vm", "list", BLIXARD_TOKEN=word)
        self.assertEqual(self.file.read_text(), kept)
        self.assertNotIn("blx1", self.node.log())

    def test_a_login_moves_on_to_a_newer_authority_and_never_back(self):
        self.says("login", self.word)
        ca, cert, key = self.certs.files("node-1")
        first, newer = cert.read_text(), self.directory / "newer"

        def sign(name, by, *flags):
            command = ["openssl", "req", "-x509", "-subj", f"/CN={name}", "-CA", by.with_suffix(".pem"),
                       "-CAkey", by.with_suffix(".key"), *flags]
            return subprocess.run(command, check=True, capture_output=True, text=True).stdout

        # Under its own name an authority may hand over to another key, whatever its path length.
        authority = sign("Blixard cluster", ca, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                         "-keyout", newer.with_suffix(".key"), "-addext", "basicConstraints=critical,CA:TRUE")
        newer.with_suffix(".pem").write_text(authority)
        cert.write_text(sign("node", newer, "-key", key, "-addext", "basicConstraints=CA:FALSE",
                             "-addext", "subjectAltName=URI:blixard://node/1") + authority)
        eventually("the login has another authority",
                   lambda: self.says("whoami") and self.word not in self.file.read_text())
        self.assertEqual(stat.S_IMODE(self.file.stat().st_mode), 0o600)
        self.says("whoami")
        self.says("whoami", BLIXARD_TOKEN=self.word)
        cert.write_text(first)
        eventually("the first authority is not trusted", lambda: run("whoami", env=self.env)[0] == NOT_ALLOWED)

    def test_in_a_terminal_the_word_is_not_shown_or_remembered_and_the_prompt_has_the_name(self):
        history = self.directory / "history"

        def spawn(program):
            env = environment(**self.env, TERM="xterm", BLIXARD_HISTORY=str(history))
            child = pexpect.spawn(BIN, [program], env=env, timeout=TIMEOUT, encoding="utf-8", dimensions=(40, 200))
            self.addCleanup(child.close, force=True)
            return child

        login = spawn("login")
        login.expect_exact("word (it is not shown): ")
        login.sendline(self.word)
        login.expect("logged in as alice")
        self.assertNotIn("blx1", login.before)
        shell = spawn("repl")
        for line in ("token create alice", "login " + self.word, "quit"):
            shell.expect(r"alice@blixard n1 leader t\d+> ")
            shell.sendline(line)
        shell.expect(pexpect.EOF)
        self.assertIn("token", history.read_text())
        self.assertNotIn("blx1", history.read_text())


if __name__ == "__main__":
    main()
