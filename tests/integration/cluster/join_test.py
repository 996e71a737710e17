#!/usr/bin/env python3
"""`blixard init` and `blixard join`, as on hosts without systemd: each test runs the lines that they print.

A host is a folder with its own node.toml, and a loopback address of its own. Root on it is whoever has BLIXARD_CONFIG.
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
WORD = re.compile(r"sudo blixard join (blx1\w+)")


class Host(Node):
    def __init__(self, directory, number):
        super().__init__(directory, number, [])
        self.config = pathlib.Path(directory) / f"node{number}.toml"
        self.address = f"127.0.0.{number}:{free_port()}"
        self.client_env = {"BLIXARD_CONFIG": str(self.config), "HOME": str(directory),
                           "XDG_CONFIG_HOME": str(directory)}
        self.line = None

    def setup_flags(self):
        return ["--config", str(self.config), "--data-dir", str(self.data), "--address", self.address,
                "--metrics", "127.0.0.1:0", "--backend", "process"]

    def tries(self, *words, stdin=None):
        """(exit code, all that was printed) of `init` or `join` here."""
        code, out, err = run(words[0], *self.setup_flags(), *words[1:], stdin=stdin)
        if line := re.search(r"(?m)^  blixard (node .*)$", out):
            self.line = shlex.split(line[1])
        return code, out + err

    def does(self, *words, stdin=None):
        code, said = self.tries(*words, stdin=stdin)
        assert code == 0, said
        return said

    def command(self, *more):
        return [BIN, *self.line, *more]

    def root(self, *words):
        """What a command prints on this host, where nothing names a node or a certificate."""
        code, out, err = run(*words, env=self.client_env)
        assert code == 0, (words, out, err)
        return out

    def invite(self, *flags):
        return WORD.search(self.root("node", "invite", *flags))[1]

    def joins(self, word, *flags):
        self.does("join", word, *flags)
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

    def first(self):
        """A host that runs its cluster, and the word that `init` has printed."""
        host = self.host()
        word = WORD.search(host.does("init"))[1]
        return host.start(), word

    def three(self):
        a, word = self.first()
        b = self.host().joins(word)
        c = self.host().joins(b.invite())
        self.are_ready(a, 1, 2, 3)
        return a, b, c

    def are_ready(self, asked, *ids):
        def states():
            code, answer = asked.ctl("cluster", "status")
            nodes = answer["result"]["nodes"] if code == 0 else []
            return {n["id"]: (n["state"], n["role"] == "learner") for n in nodes if n["role"] != "none"}

        eventually(lambda: f"{ids} are ready: {states()}", lambda: states() == dict.fromkeys(ids, ("ready", False)))

    def is_refused(self, host, code, why, *words):
        got, said = host.tries(*words)
        self.assertRegex(said, why)
        self.assertEqual(got, code, said)

    def test_three_commands_make_three_hosts_and_a_removal_is_final(self):
        a = self.host()
        a.config.write_text("# rack 4\nvcpus = 3\n")
        said = a.does("init", "--label", "zone=a")
        self.assertEqual(a.does("init"), said, "run again, it says the same")
        self.assertTrue(a.config.read_text().startswith("# rack 4\nvcpus = 3\n"))
        a.start()
        self.assertRegex(a.does("init"), rf"^node 1 of cluster \w{{16}} runs on {a.address}\n.*node invite")

        b, word = self.host(), WORD.search(said)[1]
        self.assertIn("node 2 of cluster", b.does("join", "--name", "beta", stdin=f"sudo blixard join {word}\n"))
        # As if it had died between the claim and the answer.
        (b.data / "tls/node.key").rename(b.data / "join.key")
        shutil.rmtree(b.data / "tls")
        self.assertIn("node 2 of cluster", b.does("join", word))
        self.assertIn("node 2 of cluster", b.does("join", word))
        self.assertEqual([n["id"] for n in a.ok("cluster", "status")["nodes"]], [1], "a claim is no member")
        b.start()
        self.assertEqual(b.does("join", word), "this host is node 2 of that cluster already\n")
        c = self.host()
        used = c.tries("join", word)
        self.assertRegex(used[1], rf"was used at 20\d\d-.* by the host at {b.address}, as node 2")
        word = a.invite()
        c.joins(word)
        self.are_ready(a, 1, 2, 3)
        self.assertRegex(c.root("node", "list"), r"(?m)^ *2 +beta ")
        self.assertNotIn("certificate", c.root("cluster", "status"))
        self.assertEqual({f.stat().st_mode & 0o777 for f in (c.data / "tls").iterdir()}, {0o600})
        self.assertIn("are right", run(*c.line, "--check")[1])
        self.assertEqual(len(set(self.all.digests())), 1)

        # The first address of this word is dead, and was the leader's.
        a.root("cluster", "transfer", "1")
        another = a.invite()
        a.kill()
        self.assertIn("node 4 of cluster", self.host().does("join", another))
        a.start()

        c.terminate()
        eventually("node 3 is removed", lambda: a.ctl("cluster", "remove", "3")[0] in (0, 3))
        code, _, err = run("vm", "list", "--connect", a.address, env=c.client_env)
        self.assertEqual(code, 4, err)
        self.is_refused(c, 4, "does not know this word", "join", word)
        try:
            c.start()
        except Exited:
            pass
        self.assertEqual(c.process.wait(TIMEOUT), 13)
        self.is_refused(c, 6, "node invite --id 3", "join", a.invite())
        self.assertIn("former-1", c.does("join", a.invite("--id", "3")))
        c.start()
        self.are_ready(a, 1, 2, 3)

    def test_bad_words_and_hosts_are_refused_and_use_no_invitation(self):
        a, word = self.first()
        short = a.invite("--hours", "1")
        b, other = self.host(), self.host()
        other.address = a.address
        a.terminate()
        foreign = WORD.search(other.does("init"))[1]
        a.start()
        index = a.ok("cluster", "digest")["index"]
        self.is_refused(b, 2, "cut|wrong character", "join", word[:-9])
        self.is_refused(b, 2, "word", "join", "hello")
        self.is_refused(b, 4, "not a node of the cluster that this word is for", "join", foreign)
        for words in (["join", word], ["init"]):
            self.is_refused(b, 2, "your own certificates", *words, "--tls-ca=a", "--tls-cert=b", "--tls-key=c")
        self.is_refused(b, 2, "did you mean --name", "join", word, "--nmae", "x")
        self.is_refused(b, 2, "not a name", "join", word, "--name", "X Y")
        self.is_refused(b, 2, "not an IP address", "join", word, "--address", "beta")
        for offset, year in (("-365d", -1), ("+365d", 1)):
            done = subprocess.run(["faketime", "-f", offset, BIN, "join", word, *b.setup_flags()], text=True,
                                  check=False, capture_output=True, timeout=TIMEOUT, env=environment(**FAKED))
            its, ours = re.search(r"this host says (\d{4})-.* node 1 says (\d{4})-", done.stderr).groups()
            self.assertAlmostEqual(int(its) - int(ours), year, delta=1)
            self.assertEqual(done.returncode, 6)
        self.assertFalse(b.config.exists() or b.data.exists())
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            self.is_refused(b, 6, "cannot connect to this host", "join", word, "--advertise",
                            f"127.0.0.1:{closed.getsockname()[1]}")
        self.assertLess(a.ok("cluster", "digest")["index"] - index, 3, "refusals are not in the log")
        self.is_refused(b, 2, "a person's token", "join", a.ok("token", "create", "alice")["word"])
        self.assertIn("node 2 of cluster", b.does("join", word))

        # Two hours later, on both hosts.
        a.terminate()
        a.env = shifted_clock_env(2, self.directory)
        a.start()
        code, _, err = run("join", short, *self.host().setup_flags(), env=a.env)
        self.assertRegex(err, r"this invitation expired at 20\d\d-")
        self.assertEqual(code, 4)

    def test_of_two_hosts_with_one_word_one_gets_in_and_clients_may_have_their_own_authority(self):
        certs = self.directory / "certs"
        subprocess.run([ROOT / "scripts/certs", certs, "1"], check=True, capture_output=True, timeout=TIMEOUT)
        a = self.host()
        word = WORD.search(a.does("init", "--tls-ca", str(certs / "ca.pem")))[1]
        a.start()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            won, lost = sorted(pool.map(lambda host: host.tries("join", word), [self.host(), self.host()]))
        self.assertEqual((won[0], lost[0]), (0, 6), (won, lost))
        self.assertRegex(lost[1], r"was used at .* by the host at 127\.0\.0\.[23]:\d+, as node 2")

        client = ["--connect", a.address, f"--tls-ca={a.data}/tls/newest-ca.pem", f"--tls-cert={certs}/client.pem",
                  f"--tls-key={certs}/client.key"]
        code, _, err = run("kv", "list", *client)
        self.assertEqual((code, "permission_denied" in err), (4, True), err)
        a.root("access", "grant", "*", "viewer", "--tenant", "*")
        self.assertEqual(run("kv", "list", *client)[0], 0)

    def test_a_node_that_was_alone_keeps_its_data_and_none_is_destroyed(self):
        def alone():
            host = self.host()
            host.config.write_text(f"id = 1\nbootstrap = true\ndata_dir = '{host.data}'\nmetrics = '127.0.0.1:0'\n"
                                   "bind = '127.0.0.1:0'\nbackend = ['process']\n")
            host.line = ["node", "--config", str(host.config)]
            return host.start()

        a, empty, full = alone(), alone(), alone()
        full.ok("kv", "put", "k", "its own")
        a.ok("vm", "create", "job", "--backend", "process", "--command", "sleep 1000")
        a.ok("wait", "vm", "job")
        pid = a.ok("vm", "show", "job")["pid"]
        said = a.does("init")
        self.assertIn(f"stop process {a.pid}", said)
        a.terminate()
        a.start()
        self.assertEqual(a.ok("vm", "show", "job")["pid"], pid)
        word = WORD.search(said)[1]
        self.is_refused(full, 6, "holds the data of node 1 of cluster", "join", word)
        self.assertEqual(full.root("kv", "get", "k", "--connect", full.address), "its own\n")
        self.is_refused(empty, 6, f"as process {empty.pid}", "join", word)
        empty.terminate()
        empty.joins(word)
        self.assertTrue((empty.data / "former-1/node.json").exists())
        self.are_ready(a, 1, 2)

    @full
    def test_a_lost_certificate_key_or_disk(self):
        a, b, c = self.three()
        a.root("kv", "put", "k", "v")
        b.terminate()
        (b.data / "tls/node.pem").write_text("damaged")
        self.assertIn("are right", run(*b.line, "--check")[1])
        self.assertEqual(run(*b.line, "--id", "9")[0], 6)
        self.assertEqual(b.tls("node.pem"), "damaged")
        b.start().terminate()

        (b.data / "tls/node.key").unlink()
        code, _, err = run(*b.line)
        self.assertEqual(code, 14)
        self.assertIn("node invite --id 2", err)
        b.joins(eventually_invited(a, "2"))
        self.assertFalse((b.data / "former-1").exists())
        self.are_ready(a, 1, 2, 3)

        c.kill()
        stolen = c.data.rename(self.directory / "stolen")
        c.joins(eventually_invited(a, "3"))
        self.are_ready(a, 1, 2, 3)
        self.assertEqual(c.root("kv", "get", "k", "--stale"), "v\n")
        files = [f"--tls-{flag}={stolen}/tls/{name}" for flag, name in
                 (("ca", "ca.pem"), ("cert", "node.pem"), ("key", "node.key"))]
        code, _, err = run("vm", "list", "--connect", a.address, *files)
        self.assertEqual(code, 4, err)

    def test_rekeys_reach_a_witness_and_a_node_that_was_off(self):
        a, b, c = self.three()
        witness = self.host().joins(a.invite(), "--witness")
        self.are_ready(a, 1, 2, 3, 4)
        self.assertFalse((witness.data / "tls/authority.pem").exists())
        early = a.invite()
        c.terminate()
        thief = self.host()
        shutil.copytree(c.data / "tls", thief.data / "tls")
        self.are_led(a)
        a.root("cluster", "rekey")
        eventually("node 2 has the new authority", lambda: b.tls("ca.pem") == a.tls("ca.pem"))
        b.root("cluster", "rekey")
        self.assertEqual(b.tls("ca.pem").count("BEGIN"), 3)
        c.start()
        for host in (a, c, witness):
            eventually("it has the newest authority",
                       lambda host=host: host.tls("newest-ca.pem") == b.tls("newest-ca.pem"))
        self.are_ready(c, 1, 2, 3, 4)
        self.assertIn("node 5 of cluster", self.host().does("join", early))

        # The copy of the old disk runs a node, to which neither root nor who has a new word talks.
        thief.line = ["node", "--id", "3", "--bootstrap", "--data-dir", str(thief.data), "--bind", thief.address,
                      "--metrics", "127.0.0.1:0", "--backend", "process"]
        thief.start()
        token = {"BLIXARD_TOKEN": b.ok("token", "create", "alice")["word"]}
        for who in (b.client_env, token):
            code, _, err = run("vm", "list", "--connect", thief.address, env=who)
            self.assertEqual(code, 4, err)
            self.assertRegex(err, "another authority|not a node of the cluster that this word is for")

    def are_led(self, asked):
        eventually("there is a leader", lambda: asked.ctl("kv", "put", "led", "yes")[0] == 0)

    @full
    def test_a_backup_has_no_key_and_its_cluster_gets_a_new_authority(self):
        a, word = self.first()
        a.root("kv", "put", "k", "v")
        a.root("access", "grant", "alice", "viewer", "--tenant", "shop")
        backup = self.directory / "today.blx"
        a.root("cluster", "backup", str(backup))
        a.terminate()
        plain = backup.read_bytes()  # so small a one is not compressed
        self.assertIn(b"alice", plain)
        self.assertNotIn(b"PRIVATE KEY", plain)

        b = self.host()
        b.address = a.address
        self.assertIn("new authority", run("restore", str(backup), "--data-dir", str(b.data), "--others-are-off")[1])
        b.does("init")
        b.start()
        self.assertNotEqual(b.tls("ca.pem"), a.tls("ca.pem"))
        self.assertEqual(b.root("kv", "get", "k"), "v\n")
        self.assertIn("alice", b.root("access", "list"))
        c = self.host()
        self.is_refused(c, 4, "not a node of the cluster that this word is for", "join", word)

        # A node that is alone has nobody to invite it, where it loses its files.
        early = b.invite()
        b.terminate()
        shutil.rmtree(b.data / "tls")
        word = WORD.search(b.does("init"))[1]
        b.start()
        self.assertIn("node 2 of cluster", self.host().does("join", early))
        c.joins(word)
        self.are_ready(b, 1, 3)

        c.kill()
        b.terminate()
        cluster = json.loads((b.data / "node.json").read_text())["cluster_id"]
        trusted = b.tls("ca.pem")
        code, _, err = run("recover", "--data-dir", str(b.data), "--cluster-id", cluster, "--others-are-off")
        self.assertEqual(code, 0, err)
        b.start()
        self.assertEqual((b.root("kv", "get", "k"), b.tls("ca.pem")), ("v\n", trusted))


# The sanitizers' library would have to come first.
FAKED = {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "ASAN_OPTIONS": "verify_asan_link_order=0"}


def eventually_invited(host, number):
    """The node that has just stopped may have been the leader."""
    words = ("node", "invite", "--id", number)
    return eventually("an invitation", lambda: WORD.search(run(*words, env=host.client_env)[1]))[1]


if __name__ == "__main__":
    main()
