#!/usr/bin/env python3
"""People on a VM's console, from any node: what they see, what gets there, whom they hold up."""
import os
import pathlib
import pty
import re
import select
import signal
import subprocess
import sys
import termios
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, TIMEOUT, SharedCluster, environment, eventually, main  # noqa: E402

ECHO = """sh -c 'echo begin; while read -r line; do echo "got $line"; done'"""
# Some 10,000 lines a second.
FLOOD = """sh -c 'i=0; while :; do j=0; while [ $j -lt 500 ]; do i=$((i+1)); j=$((j+1));
 echo "line $i"; done; sleep 0.05; done'"""


class Client:
    """`vm console` with pipes; all that it prints is collected, unless nobody reads it."""

    def __init__(self, node, name, *flags, reads=True):
        self.process = subprocess.Popen(
            [BIN, "ctl", "--connect", node.address, "vm", "console", name, *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=environment(),
        )
        self.seen = b""
        self.reader = threading.Thread(target=self.read, daemon=True)
        if reads:
            self.reader.start()

    def read(self):
        while block := os.read(self.process.stdout.fileno(), 65536):
            self.seen += block

    def type(self, text):
        self.process.stdin.write(text.encode())
        self.process.stdin.flush()

    def shows(self, text):
        eventually(lambda: f"{text!r} in {self.seen[-500:]!r}", lambda: text.encode() in self.seen)

    def end(self):
        self.process.kill()
        self.process.wait(TIMEOUT)
        for stream in (self.process.stdin, self.process.stdout):
            stream.close()


class Consoles(SharedCluster):
    size = 3

    def vm(self, name, command):
        self.nodes.ok("vm", "create", name, "--node", "3", "--memory", "32M", "--command", command)
        self.nodes.ok("wait", "vm", name, "--timeout", str(TIMEOUT))
        self.addCleanup(self.nodes.ok, "vm", "delete", name, "--force")

    def attach(self, *words, **how):
        client = Client(*words, **how)
        self.addCleanup(client.end)
        return client

    def test_all_see_what_was_printed_and_what_each_of_them_types(self):
        self.vm("shared", ECHO)
        one, two = (self.attach(self.nodes.node(n), "shared") for n in (1, 2))
        looks = self.attach(self.nodes.node(3), "shared", "--read-only")
        for client in (one, two, looks):
            client.shows("begin\n")
        looks.type("never\n")
        one.type("first\n")
        two.shows("got first\n")
        two.type("second\n")
        for client in (one, two, looks):
            client.shows("got second\n")
        later = self.attach(self.nodes.node(1), "shared")
        later.shows("got second\n")
        self.assertEqual(re.findall(b"got .*", later.seen), [b"got first", b"got second"])

    def test_a_script_types_its_input_and_ends_when_the_vm_is_silent(self):
        self.vm("script", ECHO)
        done = subprocess.run(
            [BIN, "ctl", "--connect", self.nodes[0].address, "vm", "console", "script"],
            input="".join(f"{i} {'x' * 90}\n" for i in range(1000)).encode(),
            capture_output=True, env=environment(), timeout=TIMEOUT, check=True,
        )  # fmt: skip
        self.assertEqual(
            [int(n) for n in re.findall(rb"got (\d+) x{90}\n", done.stdout)], list(range(1000))
        )

    def test_thousands_of_lines_a_second_are_whole_though_somebody_else_never_reads(self):
        self.vm("flood", FLOOD)
        stuck = self.attach(self.nodes.node(1), "flood", reads=False)
        reads = self.attach(self.nodes.node(2), "flood")
        eventually("it has seen many", lambda: reads.seen.count(b"\n") > 30_000)
        lines = [int(n) for n in re.findall(rb"^line (\d+)$", reads.seen[:400_000], re.M)]
        self.assertEqual(lines, list(range(lines[0], lines[0] + len(lines))))
        self.assertIsNone(stuck.process.poll())

    def test_a_terminal_is_as_before_when_somebody_leaves_or_is_ended(self):
        self.vm("tty", ECHO)
        for leaves in (True, False):
            master, slave = pty.openpty()
            before = termios.tcgetattr(slave)
            client = subprocess.Popen(
                [BIN, "ctl", "--connect", self.nodes[0].address, "vm", "console", "tty"],
                stdin=slave, stdout=slave, stderr=slave, env=environment(),
            )  # fmt: skip
            seen = self.read_until(master, b"begin")
            self.assertIn(b"Ctrl-]", seen)
            self.assertNotEqual(termios.tcgetattr(slave), before)
            os.write(master, b"typed\n")
            self.read_until(master, b"got typed")
            if leaves:
                os.write(master, b"\x1d")
            else:
                client.terminate()
            self.assertEqual(client.wait(TIMEOUT), 0 if leaves else -signal.SIGTERM)
            self.assertEqual(termios.tcgetattr(slave), before)
            os.close(master)
            os.close(slave)

    def read_until(self, terminal, text):
        seen = b""
        while text not in seen:
            self.assertTrue(select.select([terminal], [], [], TIMEOUT)[0], seen)
            seen += os.read(terminal, 4096)
        return seen

    def test_it_says_why_there_is_no_console(self):
        code, answer = self.nodes.ctl("vm", "console", "nobody")
        self.assertEqual((code, answer["error"]["code"]), (3, "not_found"))


if __name__ == "__main__":
    main()
