#!/usr/bin/env python3
"""Tests how a client authenticates: tokens, `blixard login`, the local node's certificates, and their precedence."""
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
from harness import BIN, TIMEOUT, Case, Cluster, environment, eventually, main, run, without_init  # noqa: E402
from node import expect_prompt  # noqa: E402

USAGE, NOT_ALLOWED = 2, 4
KIND, AUTHORITY, SECRET = 0, 2, 18  # byte offsets in a decoded token


def changed(token, at, to=None):
    """Returns the token with one byte changed and a valid checksum."""
    digits = token[4:].upper()
    body = bytearray(base64.b32decode(digits + "=" * (-len(digits) % 8))[:-4])
    body[at] = body[at] ^ 1 if to is None else to
    return "blx1" + base64.b32encode(body + hashlib.sha256(body).digest()[:4]).decode().lower().rstrip("=")


class Person(Case):
    """A user whose home directory is inside the test's directory."""

    def setUp(self):
        super().setUp()
        self.env = {"XDG_CONFIG_HOME": str(self.directory / "home/.config")}
        self.file = self.directory / "home/.config/blixard/login"

    def output_of(self, *words, stdin=None, **env):
        code, out, err = run(*words, stdin=stdin, env={**self.env, **env})
        self.assertEqual(code, 0, out + err)
        return out

    def assert_fails(self, expected, message, *words, **env):
        code, out, err = run(*words, env={**self.env, **env})
        self.assertEqual((code, out), (expected, ""), err)
        self.assertIn(message, err)
        self.assertNotRegex(err, "blx1[a-z2-7]")


@without_init("it tests which credentials win, among them own certificates and none")
class Login(Person):
    def setUp(self):
        super().setUp()
        self.certs = Certificates(self.directory / "certs", 1)
        self.node = self.cluster(1, *self.certs.flags("node-1"), client_env=self.certs.env("node-1"))[0]
        self.node.ok("access", "grant", "alice", "operator", "--tenant", "shop")
        self.token = self.as_root("token", "create", "alice").removesuffix("\n")
        self.assertRegex(self.token, r"\Ablx1[a-z2-7]+\Z")

    def as_root(self, *words):
        return self.output_of(*words, "--connect", self.node.address, **self.certs.env("node-1"))

    def test_a_login_is_stored_and_used_when_no_other_credentials_are_given(self):
        self.assert_fails(NOT_ALLOWED, "use sudo; elsewhere, run `blixard login`", "whoami", "--connect",
                          self.node.address)
        alice = r"alice \(token [0-9a-f]{6}, expires 2\d{3}-.*\): operator in shop\n"
        self.assertRegex(self.output_of("login", stdin=f' "{self.token.upper()}"\r\n'), "logged in as " + alice)
        self.assertEqual(stat.S_IMODE(self.file.stat().st_mode), 0o600)
        self.assertRegex(self.output_of("whoami"), alice)
        self.assertRegex(self.output_of("whoami", "--connect", self.node.address), alice)
        self.assertRegex(self.output_of("repl", stdin="whoami\n"), alice)
        self.assert_fails(NOT_ALLOWED, "alice has no role in crm", "vm", "delete", "db", "--tenant", "crm")

        self.node.ok("access", "grant", "bob", "operator", "--tenant", "*")
        line = self.output_of("ctl", "--jsonl", "--connect", self.node.address, stdin="token create bob\n",
                              **self.certs.env("node-1"))
        bob = {"BLIXARD_TOKEN": json.loads(line)["result"]["token"]}
        self.assertRegex(self.output_of("whoami", **bob), "^bob .*: operator in all tenants")
        self.output_of("bench", "kv", "--seconds", "0.5", "--clients", "1", **bob)
        self.assertEqual(self.output_of("whoami", "--connect", self.node.address, **bob, **self.certs.env("node-1")),
                         "node 1: admin in all tenants\n")

        own = json.loads(self.output_of("whoami", "-o", "json"))["result"]["token"]
        self.assertEqual(self.output_of("complete", "token revoke "), own + "\n")
        self.assertEqual(self.output_of("complete", "access revoke "), "alice\n")

        # A stored login, even a damaged one, does not interfere with a local cluster without TLS.
        (self.directory / "plain").mkdir()
        self.clusters.append(Cluster(self.directory / "plain", ["--backend", "process"]))
        plain = self.clusters[-1].add()
        self.clusters[-1].wait_ready()
        self.output_of("kv", "put", "k", "v", "--connect", plain.address)
        self.assertEqual(self.output_of("kv", "get", "k", BLIXARD_CONNECT=plain.address), "v\n")
        self.assert_fails(NOT_ALLOWED, "it does not use TLS", "kv", "get", "k", "--connect", plain.address, **bob)
        self.file.write_text(self.token[:40])
        self.assertEqual(self.output_of("kv", "get", "k", "--connect", plain.address), "v\n")
        self.assert_fails(USAGE, f"the login in {self.file} cannot be used: the token is truncated", "whoami")
        self.output_of("ctl", "help")
        self.assertIn("logged out", self.output_of("logout"))
        self.assertEqual(list(self.file.parent.iterdir()), [])
        self.assertEqual(self.output_of("logout"), "you were not logged in\n")

        ca, cert, key = self.certs.files("node-1")
        config = self.directory / "node.toml"
        config.write_text(f'id = 1\nbind = "{self.node.address}"\n'
                          f'tls_ca = "{ca}"\ntls_cert = "{cert}"\ntls_key = "{key}"\n')
        host = {"BLIXARD_CONFIG": str(config)}
        self.assertEqual(self.output_of("whoami", **host), "node 1: admin in all tenants\n")
        self.assertEqual(self.output_of("kv", "get", "k", "--connect", plain.address, **host), "v\n")
        self.output_of("login", self.token)
        self.assertRegex(self.output_of("whoami", **host), alice)

    def test_an_invalid_token_is_explained_and_leaves_the_login_unchanged(self):
        self.output_of("login", self.token)
        kept = self.file.read_text()
        expired = self.node.ok("token", "create", "alice", "--days", "0.00002")["token"]
        revoked = self.node.ok("token", "create", "alice")
        self.node.ok("token", "revoke", revoked["id"])
        eventually("the token has expired", lambda: run("whoami", env={"BLIXARD_TOKEN": expired})[0] != 0)
        for token, code, message in (
            (self.token[:-1], USAGE, "the token is truncated"),
            (changed(self.token, KIND, 1), USAGE, "a join token, not an access token"),
            (changed(self.token, AUTHORITY), NOT_ALLOWED, "not a node of the cluster that issued this token"),
            (changed(self.token, SECRET), NOT_ALLOWED, "the token is revoked, expired or invalid"),
            (revoked["token"], NOT_ALLOWED, "the token is revoked"),
            (expired, NOT_ALLOWED, "of alice has expired"),
        ):
            with self.subTest(message):
                self.assert_fails(code, message, "login", token)
                self.assert_fails(code, message, "vm", "list", BLIXARD_TOKEN=token)
        self.assertEqual(self.file.read_text(), kept)
        self.assertNotIn("blx1", self.node.log())

    def test_a_login_switches_to_a_newer_ca_and_never_back(self):
        self.output_of("login", self.token)
        ca, cert, key = self.certs.files("node-1")
        first, newer = cert.read_text(), self.directory / "newer"

        def sign(name, by, *flags):
            command = ["openssl", "req", "-x509", "-subj", f"/CN={name}", "-CA", by.with_suffix(".pem"),
                       "-CAkey", by.with_suffix(".key"), *flags]
            return subprocess.run(command, check=True, capture_output=True, text=True).stdout

        # A CA may sign a new key under its own name, regardless of its path length limit.
        authority = sign("Blixard cluster", ca, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                         "-keyout", newer.with_suffix(".key"), "-addext", "basicConstraints=critical,CA:TRUE")
        newer.with_suffix(".pem").write_text(authority)
        cert.write_text(sign("node", newer, "-key", key, "-addext", "basicConstraints=CA:FALSE",
                             "-addext", "subjectAltName=URI:blixard://node/1") + authority)
        eventually("the login has switched to the new CA",
                   lambda: self.output_of("whoami") and self.token not in self.file.read_text())
        self.assertEqual(stat.S_IMODE(self.file.stat().st_mode), 0o600)
        self.output_of("whoami")
        self.output_of("whoami", BLIXARD_TOKEN=self.token)
        cert.write_text(first)
        eventually("the first CA is not trusted", lambda: run("whoami", env=self.env)[0] == NOT_ALLOWED)

    def test_in_a_terminal_the_token_is_not_echoed_or_saved_and_the_prompt_shows_the_user(self):
        history = self.directory / "history"

        def spawn(program):
            env = environment(**self.env, TERM="xterm", BLIXARD_HISTORY=str(history))
            child = pexpect.spawn(BIN, [program], env=env, timeout=TIMEOUT, encoding="utf-8", dimensions=(40, 200))
            self.addCleanup(child.close, force=True)
            return child

        login = spawn("login")
        login.expect_exact("token (input is hidden): ")
        login.sendline(self.token)
        login.expect("logged in as alice")
        self.assertNotIn("blx1", login.before)
        shell = spawn("repl")
        for line in ("token create alice", "login " + self.token, "quit"):
            expect_prompt(shell, r"alice@blixard n1 leader t\d+> ")
            shell.sendline(line)
        shell.expect(pexpect.EOF)
        self.assertIn("token", history.read_text())
        self.assertNotIn("blx1", history.read_text())


if __name__ == "__main__":
    main()
