#!/usr/bin/env python3
"""Tests `blixard init` and `blixard join` as on hosts without systemd: each test runs the commands that they print.

A simulated host is a directory with its own node.toml and its own loopback address. A command acts as root on that
host if BLIXARD_CONFIG points to that file.
"""
import concurrent.futures
import json
import pathlib
import re
import shlex
import shutil
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from clock import shifted_clock_env  # noqa: E402
from harness import (  # noqa: E402
    BIN, TIMEOUT, Case, Cluster, Exited, Node, environment, eventually, free_port, full, main, run)

ROOT = pathlib.Path(__file__).resolve().parents[3]
JOIN_COMMAND = re.compile(r"sudo blixard join (blx1\w+)")


def decompressed(backup):
    """Returns the file, followed by the content of each zstd frame in it."""
    magic = b"\x28\xb5\x2f\xfd"
    frames = [magic + part for part in backup.split(magic)[1:]]
    return backup + b"".join(subprocess.run(["zstd", "-dcq"], input=f, capture_output=True).stdout for f in frames)


class Host(Node):
    def __init__(self, directory, number):
        super().__init__(directory, number, [])
        self.address = f"127.0.0.{number}:{free_port()}"
        self.client_env = {"BLIXARD_CONFIG": str(self.config), "HOME": str(directory),
                           "XDG_CONFIG_HOME": str(directory)}
        self.node_args = None

    def setup_flags(self):
        return ["--config", str(self.config), "--data-dir", str(self.data), "--address", self.address,
                "--metrics", "127.0.0.1:0", "--backend", "process"]

    def try_setup(self, *words, stdin=None):
        """Runs `init` or `join` on this host and returns (exit code, stdout and stderr)."""
        code, out, err = run(words[0], *self.setup_flags(), *words[1:], stdin=stdin)
        if line := re.search(r"(?m)^  blixard (node .*)$", out):
            self.node_args = shlex.split(line[1])
        return code, out + err

    def setup(self, *words, stdin=None):
        code, output = self.try_setup(*words, stdin=stdin)
        assert code == 0, output
        return output

    def command(self, *more):
        return [BIN, *self.node_args, *more]

    def root(self, *words):
        """Runs a command as root on this host, without flags for an address or a certificate, and returns its output.
        """
        code, out, err = run(*words, env=self.client_env)
        assert code == 0, (words, out, err)
        return out

    def invite(self, *flags):
        return JOIN_COMMAND.search(self.root("node", "invite", *flags))[1]

    def join_and_start(self, token, *flags):
        self.setup("join", token, *flags)
        return self.start()

    def tls(self, name):
        return (self.data / "tls" / name).read_text()


class Hosts(Case):
    def setUp(self):
        super().setUp()
        self.all = Cluster(self.directory, [])
        self.clusters.append(self.all)

    def host(self):
        self.all.nodes.append(Host(self.directory, len(self.all.nodes) + 1))
        return self.all.nodes[-1]

    def first_host(self):
        """Returns a host that runs a new cluster, and the join token that `init` printed."""
        host = self.host()
        token = JOIN_COMMAND.search(host.setup("init"))[1]
        return host.start(), token

    def three_hosts(self):
        a, token = self.first_host()
        b = self.host().join_and_start(token)
        c = self.host().join_and_start(b.invite())
        self.wait_until_ready(a, 1, 2, 3)
        return a, b, c

    def wait_until_ready(self, asked, *ids):
        def states():
            code, answer = asked.ctl("cluster", "status")
            nodes = answer["result"]["nodes"] if code == 0 else []
            return {n["id"]: (n["state"], n["role"] == "learner") for n in nodes if n["role"] != "none"}

        eventually(lambda: f"{ids} are ready: {states()}", lambda: states() == dict.fromkeys(ids, ("ready", False)))

    def assert_refused(self, host, code, pattern, *words):
        got, output = host.try_setup(*words)
        self.assertRegex(output, pattern)
        self.assertEqual(got, code, output)

    def test_init_and_two_joins_form_a_cluster_and_a_removal_is_final(self):
        a = self.host()
        a.config.write_text("# rack 4\nvcpus = 3\n")
        output = a.setup("init", "--label", "zone=a")
        self.assertEqual(a.setup("init"), output, "a repeated init must print the same output")
        self.assertTrue(a.config.read_text().startswith("# rack 4\nvcpus = 3\n"))
        a.start()
        self.assertRegex(a.setup("init"), rf"^node 1 of cluster \w{{16}} runs on {a.address}\n.*node invite")

        b, token = self.host(), JOIN_COMMAND.search(output)[1]
        self.assertIn("node 2 of cluster", b.setup("join", "--name", "beta", stdin=f"sudo blixard join {token}\n"))
        # Simulate a crash after the invitation was claimed but before the response was stored.
        (b.data / "tls/node.key").rename(b.data / "join.key")
        shutil.rmtree(b.data / "tls")
        self.assertIn("node 2 of cluster", b.setup("join", token))
        self.assertIn("node 2 of cluster", b.setup("join", token))
        self.assertEqual([n["id"] for n in a.ok("cluster", "status")["nodes"]], [1],
                         "claiming an invitation must not add a member")
        b.start()
        self.assertEqual(b.setup("join", token), "this host is already node 2 of that cluster\n")
        c = self.host()
        used = c.try_setup("join", token)
        self.assertRegex(used[1], rf"was used at 20\d\d-.* by the host at {b.address}, as node 2")
        token = a.invite()
        c.join_and_start(token)
        self.wait_until_ready(a, 1, 2, 3)
        self.assertRegex(c.root("node", "list"), r"(?m)^ *2 +beta ")
        self.assertNotIn("certificate", c.root("cluster", "status"))
        self.assertEqual({f.stat().st_mode & 0o777 for f in (c.data / "tls").iterdir()}, {0o600})
        self.assertIn("are valid", run(*c.node_args, "--check")[1])
        self.assertEqual(len(set(self.all.digests())), 1)

        # The first address in this token belongs to the former leader, which is dead.
        a.root("cluster", "transfer", "1")
        another = a.invite()
        a.kill()
        self.assertIn("node 4 of cluster", self.host().setup("join", another))
        a.start()

        c.terminate()
        eventually("node 3 is removed", lambda: a.ctl("cluster", "remove", "3")[0] in (0, 3))
        code, _, err = run("vm", "list", "--connect", a.address, env=c.client_env)
        self.assertEqual(code, 4, err)
        self.assert_refused(c, 4, "the token is revoked, expired or invalid", "join", token)
        try:
            c.start()
        except Exited:
            pass
        self.assertEqual(c.process.wait(TIMEOUT), 13)
        self.assert_refused(c, 6, "node invite --id 3", "join", a.invite())
        self.assertIn("former-1", c.setup("join", a.invite("--id", "3")))
        c.start()
        self.wait_until_ready(a, 1, 2, 3)

    def test_a_new_node_is_named_after_its_host_and_a_name_that_is_taken_gets_the_id(self):
        own = socket.gethostname().split(".")[0].lower()
        if not re.fullmatch("[a-z]([a-z0-9-]*[a-z0-9])?", own) or own == "localhost":
            self.skipTest(f"{own} is no name for a node")
        a, b, c = self.host(), self.host(), self.host()
        token = JOIN_COMMAND.search(a.setup("init", "--name", "first"))[1]
        a.start()
        b.setup("join", token)
        b.start()
        eventually("node 2 has its name", lambda: a.ctl("node", "show", own)[0] == 0)
        c.join_and_start(a.invite())
        self.wait_until_ready(a, 1, 2, 3)
        self.assertEqual([node["name"] for node in a.ok("node", "list")["nodes"]], ["first", own, f"{own}-3"])
        alone = self.host()
        output = alone.setup("init", "--http", "0.0.0.0:7080")
        self.assertIn(f"https://{alone.address.partition(':')[0]}:7080;", output)
        self.assertIn(f'name = "{own}"', alone.config.read_text())

    def test_a_replacement_is_invited_by_the_name_of_the_node_that_it_replaces(self):
        a, token = self.first_host()
        b = self.host().join_and_start(token, "--name", "beta")
        self.host().join_and_start(a.invite())
        self.wait_until_ready(a, 1, 2, 3)
        b.kill()
        shutil.rmtree(b.data)
        self.assertIn("node 2 of cluster", b.setup("join", invite_with_retry(a, "beta")))
        b.start()
        self.wait_until_ready(a, 1, 2, 3)
        self.assertEqual(a.ok("node", "show", "beta")["id"], 2)

    def test_bad_tokens_and_hosts_are_rejected_without_using_the_invitation(self):
        a, token = self.first_host()
        short = a.invite("--hours", "1")
        b, other = self.host(), self.host()
        other.address = a.address
        a.terminate()
        foreign = JOIN_COMMAND.search(other.setup("init"))[1]
        a.start()
        index = a.ok("cluster", "digest")["index"]
        self.assert_refused(b, 2, "truncated|wrong character", "join", token[:-9])
        self.assert_refused(b, 2, "not a token", "join", "hello")
        self.assert_refused(b, 4, "not a node of the cluster that issued this token", "join", foreign)
        for words in (["join", token], ["init"]):
            self.assert_refused(b, 2, "your own certificates", *words, "--tls-ca=a", "--tls-cert=b", "--tls-key=c")
        self.assert_refused(b, 2, "did you mean --name", "join", token, "--nmae", "x")
        self.assert_refused(b, 2, "not a valid name", "join", token, "--name", "X Y")
        self.assert_refused(b, 2, "not an IP address", "join", token, "--address", "beta")
        for offset, year in (("-365d", -1), ("+365d", 1)):
            done = subprocess.run(["faketime", "-f", offset, BIN, "join", token, *b.setup_flags()], text=True,
                                  check=False, capture_output=True, timeout=TIMEOUT, env=environment(**FAKETIME_ENV))
            theirs, ours = re.search(r"it is (\d{4})-.* on this host, but (\d{4})-.* on node 1",
                                     done.stderr).groups()
            self.assertAlmostEqual(int(theirs) - int(ours), year, delta=1)
            self.assertEqual(done.returncode, 6)
        self.assertFalse(b.config.exists() or b.data.exists())
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            self.assert_refused(b, 6, "cannot connect to this host", "join", token, "--advertise",
                                f"127.0.0.1:{closed.getsockname()[1]}")
        self.assertLess(a.ok("cluster", "digest")["index"] - index, 3, "refusals are not in the log")
        self.assert_refused(b, 2, "an access token", "join", a.ok("token", "create", "alice")["token"])
        self.assertIn("node 2 of cluster", b.setup("join", token))

        # Set the clocks of both hosts two hours ahead.
        a.terminate()
        a.env = shifted_clock_env(2, self.directory)
        a.start()
        code, _, err = run("join", short, *self.host().setup_flags(), env=a.env)
        self.assertRegex(err, r"this join token expired at 20\d\d-")
        self.assertEqual(code, 4)

    def test_a_token_admits_only_one_of_two_hosts_and_clients_may_have_their_own_ca(self):
        certs = self.directory / "certs"
        subprocess.run([ROOT / "scripts/certs", certs, "1"], check=True, capture_output=True, timeout=TIMEOUT)
        a = self.host()
        token = JOIN_COMMAND.search(a.setup("init", "--tls-ca", str(certs / "ca.pem")))[1]
        a.start()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            won, lost = sorted(pool.map(lambda host: host.try_setup("join", token), [self.host(), self.host()]))
        self.assertEqual((won[0], lost[0]), (0, 6), (won, lost))
        self.assertRegex(lost[1], r"was used at .* by the host at 127\.0\.0\.[23]:\d+, as node 2")

        client = ["--connect", a.address, f"--tls-ca={a.data}/tls/newest-ca.pem", f"--tls-cert={certs}/client.pem",
                  f"--tls-key={certs}/client.key"]
        code, _, err = run("kv", "list", *client)
        self.assertEqual((code, "permission_denied" in err), (4, True), err)
        a.root("access", "grant", "*", "viewer", "--tenant", "*")
        self.assertEqual(run("kv", "list", *client)[0], 0)

    def test_a_host_that_lost_its_address_is_told_how_to_set_the_new_one(self):
        a, token = self.first_host()
        b = self.host().join_and_start(token)
        for host in (b, a):
            host.terminate()
            lost = "192.0.2.1:" + host.address.split(":")[1]
            host.config.write_text(host.config.read_text().replace(host.address, lost))
            with self.assertRaisesRegex(Exited, f"exited with 4: .*bind: cannot listen on {lost}: this host does not "
                                                "have that address: .*`blixard init --address ADDRESS`"):
                host.start()
            host.address = f"127.0.1.{host.number}:{free_port()}"
            host.setup("init")
            host.start()
            eventually("the node has its new address",
                       lambda host=host: a.ctl("node", "show", str(host.number))[1]
                       .get("result", {}).get("address") == host.address)

    def test_init_keeps_the_data_of_a_standalone_node_and_join_destroys_none(self):
        def alone():
            host = self.host()
            host.config.write_text(f"id = 1\nbootstrap = true\ndata_dir = '{host.data}'\nmetrics = '127.0.0.1:0'\n"
                                   "bind = '127.0.0.1:0'\nbackend = ['process']\n")
            host.node_args = ["node", "--config", str(host.config)]
            return host.start()

        a, empty, full = alone(), alone(), alone()
        full.ok("kv", "put", "k", "its own")
        a.ok("vm", "create", "job", "--backend", "process", "--command", "sleep 1000")
        a.ok("wait", "vm", "job")
        pid = a.ok("vm", "show", "job")["pid"]
        output = a.setup("init")
        self.assertIn(f"stop process {a.pid}", output)
        a.terminate()
        a.start()
        self.assertEqual(a.ok("vm", "show", "job")["pid"], pid)
        token = JOIN_COMMAND.search(output)[1]
        self.assert_refused(full, 6, "holds the data of node 1 of cluster", "join", token)
        self.assertEqual(full.root("kv", "get", "k", "--connect", full.address), "its own\n")
        self.assert_refused(empty, 6, f"as process {empty.pid}", "join", token)
        empty.terminate()
        empty.join_and_start(token)
        self.assertTrue((empty.data / "former-1/node.json").exists())
        self.wait_until_ready(a, 1, 2)

    @full
    def test_a_node_recovers_from_a_lost_certificate_key_or_disk(self):
        a, b, c = self.three_hosts()
        a.root("kv", "put", "k", "v")
        b.terminate()
        (b.data / "tls/node.pem").write_text("damaged")
        self.assertIn("are valid", run(*b.node_args, "--check")[1])
        self.assertEqual(run(*b.node_args, "--id", "9")[0], 6)
        self.assertEqual(b.tls("node.pem"), "damaged")
        b.start().terminate()

        (b.data / "tls/node.key").unlink()
        code, _, err = run(*b.node_args)
        self.assertEqual(code, 14)
        self.assertIn("node invite --id 2", err)
        b.join_and_start(invite_with_retry(a, "2"))
        self.assertFalse((b.data / "former-1").exists())
        self.wait_until_ready(a, 1, 2, 3)

        c.kill()
        stolen = c.data.rename(self.directory / "stolen")
        c.join_and_start(invite_with_retry(a, "3"))
        self.wait_until_ready(a, 1, 2, 3)
        self.assertEqual(c.root("kv", "get", "k", "--stale"), "v\n")
        files = [f"--tls-{flag}={stolen}/tls/{name}" for flag, name in
                 (("ca", "ca.pem"), ("cert", "node.pem"), ("key", "node.key"))]
        code, _, err = run("vm", "list", "--connect", a.address, *files)
        self.assertEqual(code, 4, err)

    def test_rekeys_reach_a_witness_and_a_node_that_was_off(self):
        a, b, c = self.three_hosts()
        witness = self.host().join_and_start(a.invite(), "--witness")
        self.wait_until_ready(a, 1, 2, 3, 4)
        self.assertFalse((witness.data / "tls/authority.pem").exists())
        early = a.invite()
        c.terminate()
        thief = self.host()
        shutil.copytree(c.data / "tls", thief.data / "tls")
        self.wait_for_leader(a)
        a.root("cluster", "rekey")
        eventually("node 2 has the new CA",
                   lambda: b.tls("ca.pem").count("BEGIN") == 2 and b.tls("ca.pem") == a.tls("ca.pem"))
        b.root("cluster", "rekey")
        eventually("node 2 has stored all three CAs", lambda: b.tls("ca.pem").count("BEGIN") == 3)
        c.start()
        for host in (a, c, witness):
            eventually("the node has the newest CA",
                       lambda host=host: host.tls("newest-ca.pem") == b.tls("newest-ca.pem"))
        self.wait_until_ready(c, 1, 2, 3, 4)
        self.assertIn("node 5 of cluster", self.host().setup("join", early))

        # A node started from a copy of the old disk is rejected by root and by clients with a new token.
        thief.node_args = ["node", "--id", "3", "--bootstrap", "--data-dir", str(thief.data), "--bind", thief.address,
                           "--metrics", "127.0.0.1:0", "--backend", "process"]
        thief.start()
        token = {"BLIXARD_TOKEN": b.ok("token", "create", "alice")["token"]}
        for who in (b.client_env, token):
            code, _, err = run("vm", "list", "--connect", thief.address, env=who)
            self.assertEqual(code, 4, err)
            self.assertRegex(err, "a different CA|not a node of the cluster that issued this token")

    def wait_for_leader(self, asked):
        eventually("there is a leader", lambda: asked.ctl("kv", "put", "led", "yes")[0] == 0)

    @full
    def test_a_backup_has_no_private_key_and_the_restored_cluster_gets_a_new_ca(self):
        a, token = self.first_host()
        a.root("kv", "put", "k", "v")
        a.root("access", "grant", "alice", "viewer", "--tenant", "shop")
        backup = self.directory / "today.blx"
        a.root("cluster", "backup", str(backup))
        a.terminate()
        plain = decompressed(backup.read_bytes())
        self.assertIn(b"alice", plain)
        self.assertNotIn(b"PRIVATE KEY", plain)

        b = self.host()
        b.address = a.address
        self.assertIn("new certificate authority",
                      run("restore", str(backup), "--data-dir", str(b.data), "--others-are-off")[1])
        b.setup("init")
        b.start()
        self.assertNotEqual(b.tls("ca.pem"), a.tls("ca.pem"))
        self.assertEqual(b.root("kv", "get", "k"), "v\n")
        self.assertIn("alice", b.root("access", "list"))
        c = self.host()
        self.assert_refused(c, 4, "not a node of the cluster that issued this token", "join", token)

        # A single node that loses its TLS files has no other node to invite it, so it runs `init` again.
        early = b.invite()
        b.terminate()
        shutil.rmtree(b.data / "tls")
        token = JOIN_COMMAND.search(b.setup("init"))[1]
        b.start()
        eventually("it presents the earlier CA too",
                   lambda: "new TLS certificates were read" in b.log().rpartition("starting node")[2])
        self.assertIn("node 2 of cluster", self.host().setup("join", early))
        c.join_and_start(token)
        self.wait_until_ready(b, 1, 3)

        c.kill()
        b.terminate()
        cluster = json.loads((b.data / "node.json").read_text())["cluster_id"]
        trusted = b.tls("ca.pem")
        code, _, err = run("recover", "--data-dir", str(b.data), "--cluster-id", cluster, "--others-are-off")
        self.assertEqual(code, 0, err)
        b.start()
        self.assertEqual((b.root("kv", "get", "k"), b.tls("ca.pem")), ("v\n", trusted))


# ASan would otherwise insist that its runtime is loaded before libfaketime.
FAKETIME_ENV = {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "ASAN_OPTIONS": "verify_asan_link_order=0"}


def invite_with_retry(host, number):
    """Retries `node invite` until it succeeds, because the node that has just stopped may have been the leader."""
    words = ("node", "invite", "--id", number)
    return eventually("`node invite` succeeds", lambda: JOIN_COMMAND.search(run(*words, env=host.client_env)[1]))[1]


if __name__ == "__main__":
    main()
