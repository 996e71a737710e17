#!/usr/bin/env python3
"""Tests VM consoles from any node: the output that clients see, the input that reaches the VM, and slow clients."""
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
# Prints about 10,000 lines per second.
FLOOD = """sh -c 'i=0; while :; do j=0; while [ $j -lt 500 ]; do i=$((i+1)); j=$((j+1));
 echo "line $i"; done; sleep 0.05; done'"""


class Client:
    """Runs `vm console` on pipes. Its output is collected in `seen`, unless `reads` is false."""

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

    def wait_for_output(self, text):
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

    def test_all_clients_see_earlier_output_and_each_others_input(self):
        self.vm("shared", ECHO)
        one, two = (self.attach(self.nodes.node(n), "shared") for n in (1, 2))
        read_only = self.attach(self.nodes.node(3), "shared", "--read-only")
        for client in (one, two, read_only):
            client.wait_for_output("begin\n")
        read_only.type("never\n")
        one.type("first\n")
        two.wait_for_output("got first\n")
        two.type("second\n")
        for client in (one, two, read_only):
            client.wait_for_output("got second\n")
        later = self.attach(self.nodes.node(1), "shared")
        later.wait_for_output("got second\n")
        self.assertEqual(re.findall(b"got .*", later.seen), [b"got first", b"got second"])

    def test_a_script_sends_its_input_and_exits_when_the_vm_is_silent(self):
        for attempt in range(3):  # the client rightly exits early if the VM is not scheduled for a second
            self.vm(f"script{attempt}", ECHO)
            done = subprocess.run(
                [BIN, "ctl", "--connect", self.nodes[0].address, "vm", "console", f"script{attempt}"],
                input="".join(f"{i} {'x' * 90}\n" for i in range(1000)).encode(),
                capture_output=True, env=environment(), timeout=TIMEOUT, check=True,
            )  # fmt: skip
            numbers = [int(n) for n in re.findall(rb"got (\d+) x{90}\n", done.stdout)]
            self.assertEqual(numbers, list(range(len(numbers))))
            if len(numbers) == 1000:
                break
            eventually("the VM has received all input",
                       lambda: "got 999 " in str(self.nodes.ok("vm", "logs", f"script{attempt}")))
        self.assertEqual(len(numbers), 1000)

    def test_fast_output_arrives_complete_although_another_client_never_reads(self):
        self.vm("flood", FLOOD)
        stuck = self.attach(self.nodes.node(1), "flood", reads=False)
        reads = self.attach(self.nodes.node(2), "flood")
        eventually("the client has read 30,000 lines", lambda: reads.seen.count(b"\n") > 30_000)
        lines = [int(n) for n in re.findall(rb"^line (\d+)\n", reads.seen[:400_000], re.M)]
        self.assertEqual(lines, list(range(lines[0], lines[0] + len(lines))))
        self.assertIsNone(stuck.process.poll())

    def test_terminal_settings_are_restored_on_detach_and_on_sigterm(self):
        self.vm("tty", ECHO)
        for detaches in (True, False):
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
            if detaches:
                os.write(master, b"\x1d")
            else:
                client.terminate()
            self.assertEqual(client.wait(TIMEOUT), 0 if detaches else -signal.SIGTERM)
            self.assertEqual(termios.tcgetattr(slave), before)
            os.close(master)
            os.close(slave)

    def read_until(self, terminal, text):
        seen = b""
        while text not in seen:
            self.assertTrue(select.select([terminal], [], [], TIMEOUT)[0], seen)
            seen += os.read(terminal, 4096)
        return seen

    def test_the_console_of_an_unknown_vm_is_not_found(self):
        code, answer = self.nodes.ctl("vm", "console", "nobody")
        self.assertEqual((code, answer["error"]["code"]), (3, "not_found"))


if __name__ == "__main__":
    main()
