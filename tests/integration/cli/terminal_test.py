"""Tests the interactive shell on a real terminal (pexpect) against a real node.

Needs BLIXARD_BIN.
"""
import os
import pathlib
import re
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import unittest

import pexpect

from node import BIN, TIMEOUT, Node, expect_prompt, run

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

CTRL_C, CTRL_D, TAB, UP = "\x03", "\x04", "\t", "\x1b[A"


class Terminal(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = Node()

    @classmethod
    def tearDownClass(cls):
        assert cls.node.stop() == 0, "the node did not stop cleanly"

    def setUp(self):
        self.home = tempfile.mkdtemp(prefix="blixard-home-")
        self.history = os.path.join(self.home, "history")
        self.shells = []

    def tearDown(self):
        for shell in self.shells:
            shell.close(force=True)
        shutil.rmtree(self.home)

    def shell(self, **env):
        environment = {**os.environ, "TERM": "xterm", "HOME": self.home, "LC_ALL": "C.UTF-8",
                       "BLIXARD_HISTORY": self.history, **env}
        shell = pexpect.spawn(BIN, ["repl", "--connect", self.node.address], env=environment,
                              timeout=TIMEOUT, encoding="utf-8", dimensions=(40, 120))
        self.shells.append(shell)
        expect_prompt(shell)
        return shell

    def leave(self, shell):
        shell.send(CTRL_D)
        shell.expect(pexpect.EOF)
        shell.close()
        self.assertEqual((shell.exitstatus, shell.signalstatus), (0, None))

    def type_passwords(self, terminal, *passwords):
        for password in passwords:
            terminal.expect(r"password( \(hidden\))?: ")
            self.assertNotIn("sésame", terminal.before)
            terminal.send(password + "\r")

    def test_a_password_is_asked_for_and_only_its_hash_is_stored(self):
        create = "vm create pw --backend qemu --stopped --user me --password"
        shell = self.shell()
        for passwords, answer in ((["open sésame", "other"], "do not match"), ([""], "1 to 511 bytes"),
                                  (["x" * 512], "1 to 511 bytes"), (["first"] * 2, "pw: ")):
            shell.sendline(create)
            self.type_passwords(shell, *passwords)
            shell.expect(answer)
            expect_prompt(shell)
        ctl = ["ctl", "--connect", self.node.address]
        self.addCleanup(run, *ctl, "vm", "delete", "pw", "--now")
        self.shells.append(pexpect.spawn(BIN, [*ctl, *"vm set pw --password".split()], timeout=TIMEOUT,
                                         encoding="utf-8"))
        self.type_passwords(self.shells[-1], *["open sésame"] * 2)
        self.assertNotIn("sésame", self.shells[-1].read())
        log = b"".join(file.read_bytes() for file in sorted(pathlib.Path(self.node.directory).glob("data/wal/*.wal")))
        self.assertFalse("sésame".encode() in log)
        stored, salt = re.findall(rb"(\$6\$([./\w]+)\$[./\w]{86})", log)[-1]
        expected = subprocess.check_output(["openssl", "passwd", "-6", "-salt", salt, "open sésame"])
        self.assertEqual(stored, expected.strip())

    def test_login_flags_that_cannot_work_say_what_to_do(self):
        for flags, advice in (("--password", "--password-hash"), ("--password sesame", "when you are asked"),
                              ("--password=sesame", "when you are asked"), ("--ssh-key /none.pub", "ssh-keygen")):
            code, _, err = run("ctl", "--connect", self.node.address, "vm", "create", "a", *flags.split(), stdin="")
            self.assertEqual((code, advice in err, "sesame" in err), (2, True, False), err)

    def test_commands_run_and_the_prompt_comes_back(self):
        shell = self.shell()
        shell.sendline("kv put color 'dark red'")
        shell.expect(r"ok, version \d+ \(index \d+\)")
        expect_prompt(shell)
        shell.sendline("kv get color")
        shell.expect("\r\ndark red\r\n")
        expect_prompt(shell)
        shell.sendline("cluster status")
        shell.expect(r"leader\s+node 1")
        expect_prompt(shell)
        self.leave(shell)

    def test_an_error_does_not_end_the_shell(self):
        shell = self.shell()
        shell.sendline("kv gte x")
        shell.expect("did you mean kv get\\?")
        expect_prompt(shell)
        shell.sendline("kv get never-there")
        shell.expect("not_found")
        expect_prompt(shell)
        self.leave(shell)

    def test_tab_completes_commands_flags_and_live_names(self):
        run("ctl", "--connect", self.node.address, "kv", "put", "fruit/apple", "1")
        shell = self.shell()
        # None of these words is valid until it is completed.
        shell.send("k" + TAB + "ge" + TAB + "fruit/a" + TAB + "--st" + TAB + "\r")
        shell.expect("\r\n1\r\n")
        expect_prompt(shell)
        shell.send("network sh" + TAB + "de" + TAB + "\r")  # completed from the list of networks
        shell.expect("10.77.0.0/16")
        expect_prompt(shell)
        shell.send("vm st" + TAB)
        shell.expect("start +stats +stop")  # several matches are listed
        shell.send(CTRL_C)
        expect_prompt(shell)
        self.leave(shell)

    def test_a_history_that_is_not_a_regular_file_is_left_unchanged(self):
        os.mkfifo(self.history)  # stands in for /dev/null, which all users share
        os.chmod(self.history, 0o666)
        shell = self.shell()
        shell.sendline("kv put kept nowhere")
        shell.expect("ok, version")
        self.leave(shell)
        self.assertEqual(os.stat(self.history).st_mode, stat.S_IFIFO | 0o666)

    def test_history_survives_the_session_and_is_private(self):
        shell = self.shell()
        shell.sendline("kv put remembered 1")
        expect_prompt(shell)
        shell.sendline(" kv put secret 1")  # a leading space keeps the line out of the history
        expect_prompt(shell)
        self.leave(shell)
        self.assertEqual(stat.S_IMODE(os.stat(self.history).st_mode), 0o600)
        with open(self.history, encoding="utf-8") as f:
            text = f.read()
        self.assertIn("remembered", text)
        self.assertNotIn("secret", text)
        shell = self.shell()
        shell.send(UP)
        shell.expect("kv put remembered 1")
        shell.send("\r")
        shell.expect("ok, version")
        expect_prompt(shell)
        self.leave(shell)

    def test_ctrl_c_cancels_the_running_command(self):
        shell = self.shell()
        shell.sendline("wait vm no-such-vm --for=running --timeout 600")
        shell.expect("not_found")  # the VM does not exist, so there is nothing to wait for
        expect_prompt(shell)
        shell.sendline("watch -n 1 kv list")
        shell.expect("KEY|no keys")
        shell.send(CTRL_C)
        expect_prompt(shell)
        self.node.pause()
        try:
            shell.sendline("kv put hang 1 --timeout 600")
            shell.expect("kv put hang")
            shell.send(CTRL_C)
            shell.expect("cancelled")
            shell.expect("may still take effect")
        finally:
            self.node.resume()
        shell.expect("> ")
        shell.sendline("kv list none/")
        shell.expect("no keys")
        expect_prompt(shell)
        self.leave(shell)

    def test_ctrl_c_drops_a_half_typed_line(self):
        shell = self.shell()
        shell.send("kv put never ")
        shell.expect("never")
        shell.send(CTRL_C)
        expect_prompt(shell)
        shell.sendline("kv get never")
        shell.expect("not_found")
        expect_prompt(shell)
        self.leave(shell)

    def test_input_typed_while_a_command_runs_is_kept(self):
        shell = self.shell()
        shell.send("kv put ahead 1\rkv put ahead 2\rkv get ahead\r")
        shell.expect("\r\n2\r\n")
        expect_prompt(shell)
        self.leave(shell)

    def test_input_typed_before_the_prompt_appears_is_shown_once(self):
        shell = self.shell()
        self.node.pause()  # the prompt waits briefly for the node, then appears without it
        try:
            shell.send("x" + CTRL_C)
            shell.expect(re.escape("^C"))
            shell.send("kv list early/")
            shell.expect(r"blixard \(no node\)> ")
            self.assertNotIn("early", shell.before)
            shell.expect("kv list early/")
        finally:
            self.node.resume()
        shell.send("\r")
        shell.expect("no keys")
        expect_prompt(shell)
        self.leave(shell)

    def test_tab_completes_files_and_escapes_special_characters(self):
        script = os.path.join(self.home, "set up.blx")
        with open(script, "w", encoding="utf-8") as f:
            f.write("kv put \"it's/#1\" sourced\n")
        shell = self.shell()
        shell.send("source " + os.path.join(self.home, "se") + TAB + "\r")
        shell.expect("ok, version")
        expect_prompt(shell)
        shell.send("kv get it" + TAB + "\r")
        shell.expect("\r\nsourced\r\n")
        expect_prompt(shell)
        self.leave(shell)

    def test_escape_sequences_in_stored_values_do_not_reach_the_terminal(self):
        run("ctl", "--connect", self.node.address, "kv", "put", "evil", "a\x1b]0;title\x07\x1b[2Jb")
        shell = self.shell()
        shell.sendline("kv get evil")
        shell.expect(re.escape(r"a\x1b]0;title\x07\x1b[2Jb"))
        expect_prompt(shell)
        self.leave(shell)
        self.assertIn("\x1b[2J", run("ctl", "--connect", self.node.address, "kv", "get", "evil")[1],
                      "a pipe must get the value unescaped")

    def test_non_ascii_input_works_without_a_utf8_locale(self):
        for locale in ("C", "de_XX.UTF-8"):  # the second locale is not installed
            shell = self.shell(LC_ALL=locale)
            shell.sendline("kv put name Müller")
            shell.expect("ok, version")
            expect_prompt(shell)
            self.leave(shell)
            self.assertEqual(run("ctl", "--connect", self.node.address, "kv", "get", "name")[1],
                             "Müller\n", locale)

    def test_deleting_several_vms_asks_for_confirmation(self):
        for name in ("one", "two"):
            run("ctl", "--connect", self.node.address, "vm", "create", name, "--stopped",
                "--memory", "16M", "--command", "true")
        shell = self.shell()
        shell.sendline("vm delete one two")
        shell.expect(r"Run `vm delete one, two`\? \[y/N\] ")
        shell.sendline("n")
        shell.expect("nothing was done")
        expect_prompt(shell)
        shell.sendline("vm delete one two")
        shell.expect(r"\[y/N\] ")
        shell.sendline("y")
        shell.expect("one: deleting")
        shell.expect("two: deleting")
        expect_prompt(shell)
        self.leave(shell)

    def test_a_command_asks_on_the_terminal_wherever_its_output_goes(self):
        ctl = ("ctl", "--connect", self.node.address)
        delete = "vm delete left right"
        for name in ("left", "right"):
            run(*ctl, "vm", "create", name, "--stopped", "--memory", "16M", "--command", "true")
        command = " ".join((BIN, *ctl, delete))
        for line, typed, answer in ((f"{command} 2>&1 | cat >/dev/null", None, "n"),
                                    (f"{command} </dev/tty >/dev/null 2>&1", None, ""),
                                    (f"{BIN} repl --connect {self.node.address} 2>&1 | cat", delete, "n"),
                                    (f"{command} -o json >/dev/null 2>&1", None, "y")):
            terminal = pexpect.spawn("bash", ["-c", line], timeout=TIMEOUT, encoding="utf-8")
            self.shells.append(terminal)
            if typed:
                terminal.sendline(typed)
            terminal.expect(r"Run `vm delete left, right`\? \[y/N\] ")
            terminal.sendline(answer)
            terminal.expect(pexpect.EOF)
            self.assertEqual("left" in run(*ctl, "vm", "list")[1], answer != "y", line)

    def test_backspace_deletes_whole_non_ascii_characters(self):
        shell = self.shell()
        shell.send("kv put uml äöx\x7f\x7fü\r")  # two backspaces delete x and ö
        shell.expect("ok, version")
        expect_prompt(shell)
        shell.sendline("kv get uml")
        shell.expect("\r\näü\r\n")
        expect_prompt(shell)
        self.leave(shell)

    def test_quit_exits_the_shell_and_leaves_the_node_running(self):
        shell = self.shell()
        shell.sendline("quit")
        shell.expect(pexpect.EOF)
        shell.close()
        self.assertEqual(shell.exitstatus, 0)
        self.assertIsNone(self.node.process.poll())

    def test_no_color_disables_colour(self):
        shell = self.shell()
        shell.sendline("kv gte x")
        shell.expect(re.escape("\x1b[31merror:"))
        expect_prompt(shell)
        self.leave(shell)
        plain = self.shell(NO_COLOR="1")
        plain.sendline("kv gte x")
        plain.expect("error: unknown command kv gte")
        self.assertNotIn("\x1b[31m", plain.before + plain.after)
        expect_prompt(plain)
        self.leave(plain)

    def test_the_prompt_shows_that_the_node_is_lost(self):
        node = Node(directory=tempfile.mkdtemp(prefix="blixard-cli-"))
        shell = pexpect.spawn(BIN, ["repl", "--connect", node.address], timeout=TIMEOUT,
                              encoding="utf-8", env={**os.environ, "BLIXARD_HISTORY": self.history})
        self.shells.append(shell)
        try:
            expect_prompt(shell)
            node.process.kill()
            node.process.wait()
            shell.sendline("kv list")
            shell.expect("connection_lost|unavailable")
            shell.expect(r"blixard \(no node\)> ")
        finally:
            node.stop()
        self.leave(shell)


class ShellInTheNode(unittest.TestCase):
    def test_repl_flag_gives_a_shell_and_ctrl_c_never_stops_the_node(self):
        home = tempfile.mkdtemp(prefix="blixard-home-")
        shell = pexpect.spawn(
            BIN, ["node", "--id", "1", "--data-dir", os.path.join(home, "data"), "--bind",
                  "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--bootstrap", "--backend", "process",
                  "--log-level", "off", "--repl"],
            env={**os.environ, "TERM": "xterm", "BLIXARD_HISTORY": os.path.join(home, "history")},
            timeout=TIMEOUT, encoding="utf-8", dimensions=(40, 120))
        try:
            shell.expect('"event":"ready"')
            shell.expect("blixard n1 ")
            shell.expect("> ")
            shell.sendline("kv put inside 1 --timeout 30")
            shell.expect("ok, version")
            expect_prompt(shell)
            shell.send("half a line" + CTRL_C)
            expect_prompt(shell)
            shell.sendline("kv get inside")
            shell.expect("\r\n1\r\n")
            expect_prompt(shell)
            self.assertTrue(shell.isalive())
        finally:
            shell.kill(signal.SIGTERM)
            shell.expect(pexpect.EOF)
            shell.close()
            self.assertEqual(shell.exitstatus, 0)
            shutil.rmtree(home)


if __name__ == "__main__":
    main()
