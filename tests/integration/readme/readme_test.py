"""Checks that the commands in the README and the manual's introductory pages work as documented.

The tests extract commands from the pages' code blocks and run them. `scripts/run` starts three real
nodes on loopback, with their data in a temporary directory, and the client commands run against
them unchanged. The `blixard node` examples get temporary directories and free ports. The output of
the tutorial's session is compared with the page, ignoring values that vary between runs.

`readme_test.py --picture` regenerates apps/manual/tutorial/session.svg from that session.
"""
import contextlib
import html
import json
import os
import pathlib
import pty
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest

import pexpect

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from ports import free_port  # noqa: E402
from suite import full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
BIN = os.environ.get("BLIXARD_BIN", str(ROOT / "build/dev/apps/blixard"))
README = ROOT / "README.md"
TUTORIAL = ROOT / "apps/manual/tutorial/first-vm.md"
INSTALL = ROOT / "apps/manual/how-to/install.md"
RECOVER = ROOT / "apps/manual/how-to/recover.md"
MONITORING = ROOT / "apps/manual/how-to/monitoring.md"
TLS = ROOT / "apps/manual/reference/tls.md"
# Skip the KVM probe: it adds 5 s to each start where KVM does not work, as in many virtual machines.
ENVIRONMENT = {**os.environ, "BLIXARD_ACCEL": "tcg", "NO_COLOR": "1",
               "BLIXARD_RUN_PROFILE": pathlib.Path(BIN).parents[1].name}
SECONDS = 600  # timeout for every step; the scripts may have to build first
PROMPT = re.compile(r"(blixard n\d \w+ t\d+> |\$ )")
PICTURE = ROOT / "apps/manual/tutorial/session.svg"


def blocks(page, language):
    return re.findall(rf"```{language}\n(.*?)```", page.read_text(), re.S)


def shell_lines(page, *begin):
    """Returns the commands in the page's sh blocks that start with these words, without comments."""
    found = [
        words
        for block in blocks(page, "sh")
        for line in block.replace("\\\n", " ").splitlines()
        for words in [shlex.split(line, comments=True)]
        if [w.rpartition("/")[2] for w in words[: len(begin)]] == list(begin)
    ]
    assert found, f"{page} has no command that starts with {begin}"
    return found


def session():
    """Returns the shell commands in the tutorial's console block, and their output lines."""
    commands, output = [], []
    for line in blocks(TUTORIAL, "console")[0].splitlines():
        prompt = PROMPT.match(line)
        if prompt and prompt[1] != "$ ":
            commands.append(line[prompt.end() :])
        elif commands:
            output.append(line)
    return commands, output


def picture():
    """Renders the tutorial's console block as an SVG image of a terminal."""
    lines = blocks(TUTORIAL, "console")[0].splitlines()
    width, height = 36 + 9 * max(map(len, lines)), 36 + 19 * len(lines)
    drawn = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"'
        f' viewBox="0 0 {width} {height}">',
        f'<rect width="{width}" height="{height}" rx="8" fill="#101418"/>',
        '<g font-family="DejaVu Sans Mono,Menlo,Consolas,monospace" font-size="14"'
        ' fill="#d8dee9" xml:space="preserve">',
    ]
    for number, line in enumerate(lines):
        text, prompt = html.escape(line), PROMPT.match(line)
        if prompt:
            text = (
                f'<tspan fill="#7fb4ca">{html.escape(prompt[0])}</tspan>'
                f'<tspan fill="#ffffff">{html.escape(line[prompt.end() :])}</tspan>'
            )
        elif line.startswith("error:"):
            text = f'<tspan fill="#e06c75">{text}</tspan>'
        drawn.append(f'<text x="18" y="{30 + 19 * number}">{text}</text>')
    return "\n".join([*drawn, "</g>", "</svg>", ""])


# The only values that may differ between runs and hosts: the cluster ID, the build, the host's
# capacity, the accelerator and log indexes. Indexes vary because joining nodes become voters either
# together or one at a time, which takes one more entry.
VARIES = [
    (r"\b[0-9a-f]{16}\b", "ID"),
    (r"\+\d{8}\.\d{6}[.\w]*", "+BUILD"),
    (r"^(term|commit|applied) +\d+$", r"\1 N"),
    (r"^vcpus +0/\d+ allocated$", "vcpus 0/N allocated"),
    (r"^(memory|disk) +0/[\d.]+[MGTP]? allocated$", r"\1 0/N allocated"),
    (r"\bat index \d+", "at index N"),
    (r"\bversion (\d+) \(index \1\)", "version N (index N)"),  # a key's version is its log index
    (r"\bscore [01]\.\d{3}$", "score S"),
    (r"\((tcg|kvm)\)", "(ACCEL)"),
]


def shape(lines):
    """Returns the lines with varying values replaced and column widths normalised."""
    text = "\n".join(lines)
    for pattern, replacement in VARIES:
        text = re.sub(pattern, replacement, text, flags=re.M)
    return [re.sub(" +", " ", line).strip() for line in text.splitlines()]


class Shape(unittest.TestCase):
    FOLLOWER = " 2  127.0.0.1:7002  follower  ready  0.9.0"

    def test_values_that_vary_between_runs_are_ignored(self):
        for one, other in (
            ("commit   9", "commit   10"),
            ("memory   0/23.5G allocated", "memory   0/8035M allocated"),
            ("ok, version 15 (index 15)", "ok, version 9 (index 9)"),
        ):
            self.assertEqual(shape([one]), shape([other]))

    def test_other_differences_are_detected(self):
        for one, other in (
            ("nodes    3 of 3 healthy", "nodes    2 of 3 healthy"),
            ("leader   node 1", "leader   node 2"),
            ("memory   0/23.5G allocated", "memory   256M/23.5G allocated"),
            ("ok, version 15 (index 15)", "ok, version 15 (index 16)"),
            (self.FOLLOWER, self.FOLLOWER.replace("ready", "joining")),
        ):
            self.assertNotEqual(shape([one]), shape([other]))


class Case(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-readme."))
        self.addCleanup(shutil.rmtree, self.directory, True)


class Run(Case):
    maxDiff = None

    def script(self, settings=None, **pipes):
        return subprocess.Popen(
            [ROOT / "scripts/run"],
            stdin=subprocess.PIPE,
            text=True,
            env={**ENVIRONMENT, "BLIXARD_RUN_DIR": str(self.directory), **(settings or {})},
            **pipes,
        )

    def run_script(self, *commands):
        """Pipes the commands into scripts/run and returns (exit code, stdout)."""
        with self.script(stdout=subprocess.PIPE, stderr=subprocess.PIPE) as p:
            out, err = p.communicate("".join(c + "\n" for c in commands), SECONDS)
        self.output = out + err
        return p.returncode, out

    def run_in_terminal(self, *commands):
        """Like run_script, but stdout is a terminal, because a pipe gets extra columns."""
        screen, terminal = pty.openpty()
        # The tutorial shows node 1 as the leader, so a busy host must not cause an election.
        calm = {"BLIXARD_ELECTION_MIN_MS": "3000", "BLIXARD_ELECTION_MAX_MS": "3500"}
        with self.script(calm, stdout=terminal, stderr=subprocess.PIPE) as p, open(screen, "rb", 0) as shown:
            os.close(terminal)
            _, err = p.communicate("".join(c + "\n" for c in commands), SECONDS)
            out = b""
            with contextlib.suppress(OSError):  # reading a closed terminal raises EIO
                while part := shown.read(4096):
                    out += part
        self.output = out.decode() + err
        return p.returncode, out.decode()

    def test_three_nodes_start_and_keep_their_state_between_runs(self):
        code, out = self.run_script(
            "kv put colour blue",
            "cluster status",
            "vm create web --backend process --command 'sleep 1000'",
            "wait vm web --for=running --timeout 60",
        )
        self.assertEqual(code, 0, self.output)
        self.assertIn("3 of 3", out)
        self.assertIn("running", out)
        code, out = self.run_script("kv get colour", "vm list")
        self.assertEqual(code, 0, self.output)
        self.assertIn("blue", out)
        self.assertIn("web", out)
        self.assertEqual(self.run_script("kv get no", "kv put never reached")[0], 3, self.output)
        self.assertEqual(self.run_script("kv get never")[0], 3, "the script continued after an error")

    @full
    def test_the_next_run_does_not_wait_for_a_node_that_was_removed(self):
        self.assertEqual(self.run_script("kv put k v", "cluster remove 3")[0], 0, self.output)
        code, out = self.run_script("kv get k", "cluster status")
        self.assertEqual((code, out[:2]), (0, "v\n"), self.output)
        self.assertIn("node 3 was removed from the cluster", self.output)
        self.assertNotIn("waiting for all nodes", self.output)
        self.assertNotIn("not ready", self.output)
        shutil.rmtree(self.directory / "node-3")
        code, out = self.run_script("kv get k", "cluster status")
        self.assertEqual(code, 0, self.output)
        self.assertIn("3 of 3", out)

    def test_a_killed_node_produces_no_shell_message(self):
        with self.script(stdout=subprocess.PIPE, stderr=subprocess.PIPE) as shell:
            shell.stdin.write("kv put k v\n")
            shell.stdin.flush()
            self.assertIn("ok", shell.stdout.readline())
            ready = json.loads((self.directory / "node-2.out").read_text().splitlines()[0])
            os.kill(ready["pid"], signal.SIGKILL)
            for _ in range(SECONDS * 20):  # wait until the script has reaped the process
                if not pathlib.Path(f"/proc/{ready['pid']}").exists():
                    break
                time.sleep(0.05)
            _, output = shell.communicate("kv put k w\n", SECONDS)
        self.assertEqual(shell.returncode, 0, output)
        self.assertEqual([line for line in output.splitlines() if "illed" in line], [])

    def test_the_session_matches_the_tutorial(self):
        commands, shown = session()
        self.assertGreater(len(commands), 5)
        wrong = [line for line in shown if line.startswith(("error:", "hint:"))]
        code, out = self.run_in_terminal(*commands)
        # The last command is mistyped on purpose, so the script exits with the usage error code.
        self.assertEqual(code, 2, self.output)
        right = [line for line in shown if line not in wrong]
        if shutil.disk_usage(self.directory).free < 0.15 * shutil.disk_usage(self.directory).total:  # no false alarm
            out = re.sub(r"(warning: .* is nearly full\s+fix: .*\n.*\n)+", "no problems\n", out)
        self.assertEqual(shape(out.splitlines()), shape(right))
        for line in wrong:
            self.assertIn(line, self.output)

    def test_the_greeting_names_addresses_that_answer_and_a_second_run_names_the_taken_port(self):
        shell = pexpect.spawn(str(ROOT / "scripts/run"), timeout=SECONDS, encoding="utf-8",
                              env={**ENVIRONMENT, "BLIXARD_RUN_DIR": str(self.directory), "BLIXARD_HISTORY": ""})
        self.addCleanup(shell.close, force=True)
        shell.expect(r"t\d+.*> ")
        greeting = re.search(r"Three nodes are up.*\n(  .*\n)+", TUTORIAL.read_text())[0]
        self.assertIn(greeting, (shell.before + shell.after).replace("\r", ""))
        for url, expected in zip(re.findall(r"http://[^\s,]+", greeting), (b"<html", b"blixard_raft"), strict=True):
            self.assertIn(expected, subprocess.check_output(["curl", "-sSfL", "--noproxy", "*", url]))
        self.assertEqual(self.run_script()[0], 1)
        self.assertIn("port 7001 is in use", self.output)
        shell.sendline("quit")
        shell.expect(pexpect.EOF)
        with socket.create_server(("127.0.0.1", 9465)):
            self.assertEqual(self.run_script()[0], 1)
        self.assertIn("port 9465 is in use, and a node needs it for its metrics", self.output)

    def test_the_readme_node_has_a_shell_and_metrics(self):
        [node], [curl] = shell_lines(README, "blixard", "node"), shell_lines(README, "curl")
        shell = pexpect.spawn(BIN, node[1:], cwd=self.directory, timeout=SECONDS,
                              env={**{k: v for k, v in ENVIRONMENT.items() if "_RUN_" not in k}, "BLIXARD_HISTORY": ""})
        self.addCleanup(shell.close, force=True)
        shell.expect("blixard.*> ")
        self.assertIn(b"blixard_raft_is_leader", subprocess.check_output([*curl, "-sS", "--noproxy", "*"]))

    def test_the_readme_is_short(self):
        self.assertLessEqual(len(README.read_text().split()), 1300)

    @full
    def test_the_first_vm_of_the_readme_runs_and_migrates(self):
        code, out = self.run_script(*blocks(README, "text")[0].splitlines(), "vm delete first --now --wait")
        self.assertEqual(code, 0, self.output)
        self.assertRegex(out, r"(?s)running on node (\d).*Linux first .*running on node (?!\1)")

    @full
    def test_the_failover_of_the_tutorial_keeps_the_data(self):
        [steps] = [block for block in blocks(TUTORIAL, "sh") if "pkill" in block]
        with self.script({"BLIXARD_RUN_DIR": str(self.directory / ".data")}, stdout=subprocess.PIPE) as shell:
            print("kv put k v", file=shell.stdin, flush=True)
            self.assertIn("ok", shell.stdout.readline())
            out = subprocess.check_output(["bash", "-ec", steps], cwd=self.directory, text=True, timeout=SECONDS,
                                          env={**ENVIRONMENT, "PATH": f"{os.path.dirname(BIN)}:{os.environ['PATH']}"})
        self.assertRegex(out, r"notes: running on node [13].*\nstill here\n$")

    @full
    def test_the_readme_vm_starts(self):
        """A blank disk stands in for the vendor's image."""
        add, create = blocks(README, "text")[1].splitlines()
        image, key = self.directory / "blank.raw", self.directory / "key"
        image.write_bytes(bytes(1 << 20))
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        create = create.replace("~/.ssh/id_ed25519", str(key)).replace("2222", str(free_port()))
        code, out = self.run_script(f"{add} {image}", create, "wait vm db --timeout 300", "vm delete db --now --wait")
        self.assertEqual(code, 0, self.output)
        self.assertIn("db: running", out)

    def test_the_picture_matches_the_session(self):
        self.assertEqual(PICTURE.read_text(), picture(), "run readme_test.py --picture")

    def test_client_commands_work_while_the_shell_is_open(self):
        with self.script(stdout=subprocess.PIPE) as shell:
            shell.stdin.write("kv put colour blue\n")
            shell.stdin.flush()
            self.assertIn("ok", shell.stdout.readline())
            for words in shell_lines(TUTORIAL, "blixard", "ctl") + shell_lines(RECOVER, "blixard", "ctl"):
                done = subprocess.run(  # cwd keeps the backup file out of the checkout
                    [BIN, *words[1:]],
                    cwd=self.directory,
                    text=True,
                    capture_output=True,
                    timeout=SECONDS,
                )
                self.assertEqual(done.returncode, 0, (words, done.stderr))
            shell.stdin.close()
            self.assertEqual(shell.wait(SECONDS), 0)

    def test_the_pipe_example_runs_its_command(self):
        [line] = re.findall(r"`(echo .* \| \./scripts/run)`", TUTORIAL.read_text())
        done = subprocess.run(
            line,
            shell=True,
            cwd=ROOT,
            text=True,
            capture_output=True,
            timeout=SECONDS,
            env={**ENVIRONMENT, "BLIXARD_RUN_DIR": str(self.directory)},
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("3 of 3", done.stdout)


class OneNodePerMachine(Case):
    def start(self, words, first, bind=("--bind", "127.0.0.1:0")):
        """Runs a documented node command with a temporary directory and free ports.

        Returns the process and its ready event.
        """
        number = words[words.index("--id") + 1]
        own = {
            "blixard": BIN,
            "/var/lib/blixard": str(self.directory / number),
            "127.0.0.1:7001": first,
            "10.0.0.1:7001": "127.0.0.1:0",
        }
        node = subprocess.Popen(
            [own.get(w, w) for w in words] + [*bind, "--metrics", "127.0.0.1:0"],
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            env=ENVIRONMENT,
        )
        self.addCleanup(self.end, node)
        return node, json.loads(node.stdout.readline())

    @staticmethod
    def end(node):
        node.terminate()
        code = node.wait(SECONDS)
        node.stdout.close()
        return code

    def test_nodes_start_join_and_restart(self):
        first, second, later = shell_lines(INSTALL, "blixard", "node")
        _, ready = self.start(first, None)
        self.assertEqual((ready["event"], ready["id"]), ("ready", 1))
        address = ready["bind"]
        node, ready = self.start(second, address)
        self.assertEqual((ready["event"], ready["id"]), ("ready", 2))
        self.assertEqual(self.end(node), 0)
        node, again = self.start(later, address)
        self.assertEqual((again["event"], again["id"]), ("ready", 2))
        self.assertGreaterEqual(again["last_index"], ready["last_index"])

    def test_the_readme_commands_create_a_cluster(self):
        def run_on(host, words, *more):
            own = {**ENVIRONMENT, "BLIXARD_CONFIG": str(self.directory / f"{host}.toml"),
                   "XDG_CONFIG_HOME": str(self.directory)}
            done = subprocess.run([BIN, *words[2:], *more], text=True, capture_output=True, timeout=SECONDS, env=own)
            self.assertEqual(done.returncode, 0, done.stderr)
            return done.stdout

        def set_up(host, words):
            address = f"127.0.0.1:{free_port()}"
            output = run_on(host, words, "--address", address, "--data-dir", str(self.directory / host),
                            "--config", str(self.directory / f"{host}.toml"))
            line = shlex.split(re.search(r"(?m)^  (blixard node .*)$", output)[1])
            self.assertEqual(self.start([*line, "--id", host], None, bind=())[1]["event"], "ready")
            return output

        init, join, invite, selftest = shell_lines(README, "sudo", "blixard")
        token = re.compile(r"sudo blixard join (blx1\w+)")
        set_up("2", [*join[:-1], token.search(set_up("1", init))[1]])
        self.assertRegex(run_on("2", invite), token)
        self.assertIn("test every node", run_on("1", selftest, "--help"))  # vm/selftest_test.py runs it
        self.assertIn("scheduled", run_on("1", ["sudo", "blixard", "vm", "create", "web"], "--command", "true"))

    def test_the_example_configuration_starts_a_node(self):
        [text] = blocks(INSTALL, "toml")
        config = self.directory / "blixard.toml"
        config.write_text(text.replace("/var/lib/blixard", str(self.directory / "1")))
        _, ready = self.start(
            ["blixard", "node", "--id", "1", "--config", str(config), "--bootstrap"], None
        )
        self.assertEqual((ready["event"], ready["id"]), ("ready", 1))
        self.assertTrue((self.directory / "1").is_dir())

    def test_a_node_and_a_client_use_generated_certificates(self):
        [[script, *ids]] = shell_lines(TLS, "certs")
        subprocess.run(
            [ROOT / script, *ids], cwd=self.directory, check=True, capture_output=True, timeout=SECONDS
        )
        [node] = shell_lines(TLS, "blixard", "node")
        [client] = shell_lines(TLS, "blixard", "ctl")
        _, ready = self.start(node, None, bind=())
        own = {"blixard": BIN, "10.0.0.1:7001": ready["bind"]}
        done = subprocess.run(
            [own.get(w, w) for w in client],
            cwd=self.directory,
            text=True,
            capture_output=True,
            timeout=SECONDS,
        )
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_help_lists_the_flags_with_their_variables(self):
        [line] = re.findall(r"`blixard (node --help)`", INSTALL.read_text())
        output = subprocess.run([BIN, *line.split()], text=True, capture_output=True, check=True)
        for words in shell_lines(INSTALL, "blixard", "node"):
            for flag in (w for w in words if w.startswith("--")):
                self.assertIn(flag, output.stdout)
        # Each flag has a variable, such as BLIXARD_ID for --id. The error names the variable.
        wrong = subprocess.run(
            [BIN, "node"], text=True, capture_output=True, env={**os.environ, "BLIXARD_ID": "x"}
        )
        self.assertEqual(wrong.returncode, 3, wrong.stderr)
        self.assertIn("BLIXARD_ID", wrong.stderr)

    def test_the_prometheus_example_is_valid_and_uses_the_default_address(self):
        [text] = blocks(MONITORING, "yaml")
        config = self.directory / "prometheus.yml"
        config.write_text(text.replace("/usr/share/blixard", str(ROOT / "metrics")))
        subprocess.run(["promtool", "check", "config", config], check=True, capture_output=True)
        [target] = set(re.findall(r"targets: \['(.*)'\]", text))
        output = subprocess.run([BIN, "node", "--help"], text=True, capture_output=True, check=True)
        self.assertIn(f"[{target}]", output.stdout)


if __name__ == "__main__":
    if sys.argv[1:] == ["--picture"]:
        sys.exit(0 if PICTURE.write_text(picture()) else 1)
    main()
