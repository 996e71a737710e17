"""Runs one real node in a temporary directory, for the tests in this directory.

It has no TLS, because they test the command line and the shell as the README's first steps use them: without a login.
"""
import json
import os
import queue
import shutil
import signal
import subprocess
import tempfile
import threading
import time

BIN = os.environ["BLIXARD_BIN"]
TIMEOUT = 60  # seconds for anything that should happen soon, on a busy machine
# A node would take the API's default port, which scripts/run needs in a test that may run at the same time.
os.environ["BLIXARD_HTTP"] = "off"


class Node:
    """Starts `blixard node` on free ports and waits for its ready line. Call stop() to terminate it.

    `closed` lists file descriptors that are closed before the node starts.
    """

    def __init__(self, *flags, node_id=1, directory=None, closed=()):
        self.directory = directory or tempfile.mkdtemp(prefix="blixard-cli-")
        self.log = open(os.path.join(self.directory, "log"), "ab")
        self.process = subprocess.Popen(
            [BIN, "node", "--id", str(node_id), "--data-dir", os.path.join(self.directory, "data"),
             "--bind", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--bootstrap",
             "--backend", "process", *flags],
            stdout=subprocess.PIPE, stderr=self.log, stdin=subprocess.DEVNULL,
            env={**os.environ, "BLIXARD_ACCEL": "tcg"},  # probing KVM takes 5 s where it does not work
            preexec_fn=lambda: [os.close(fd) for fd in closed])
        self.events = queue.Queue()
        threading.Thread(target=self._read_events, daemon=True).start()
        self.ready = self.events.get(timeout=TIMEOUT)
        assert self.ready["event"] == "ready", self.ready
        self.address = self.ready["bind"]
        deadline = time.monotonic() + TIMEOUT
        while not self._is_registered():  # registration requires a leader
            assert time.monotonic() < deadline, "the node never became ready"

    def _is_registered(self):
        code, out, _ = run("ctl", "--connect", self.address, "-o", "json", "node", "list")
        return code == 0 and any(n["state"] == "ready" for n in json.loads(out)["result"]["nodes"])

    def _read_events(self):
        for line in self.process.stdout:
            self.events.put(json.loads(line))

    def pause(self):
        """Sends SIGSTOP and waits until every thread of the node has stopped."""
        self.process.send_signal(signal.SIGSTOP)
        deadline = time.monotonic() + TIMEOUT
        while not all(_is_stopped(task) for task in _tasks(self.process.pid)):
            assert time.monotonic() < deadline, "the node does not stop"

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def stop(self, keep=False):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.terminate()
            try:
                self.process.wait(timeout=TIMEOUT)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        self.process.stdout.close()
        self.log.close()
        if not keep:
            shutil.rmtree(self.directory, ignore_errors=True)
        return self.process.returncode


def expect_prompt(shell, wanted=r"blixard n1 leader t\d+> "):
    """Waits for the prompt of an interactive shell. The shell leaves out what the node does not tell it within 300 ms,
    so any other prompt is answered with an empty line to get a new one.
    """
    deadline = time.monotonic() + TIMEOUT
    while shell.expect([wanted, r"blixard (\(no node\)|n1 leader t\d+)> "]) != 0:
        assert time.monotonic() < deadline, f"the prompt is still {shell.after!r}"
        shell.sendline("")


def _tasks(pid):
    return [f"/proc/{pid}/task/{task}/stat" for task in os.listdir(f"/proc/{pid}/task")]


def _is_stopped(stat):
    with open(stat, encoding="ascii") as f:
        return f.read().rsplit(")", 1)[1].split()[0] == "T"


def run(*words, stdin=None, env=None, timeout=TIMEOUT):
    """Runs the binary to completion and returns (exit code, stdout, stderr)."""
    done = subprocess.run([BIN, *words], input=stdin, capture_output=True, text=True,
                          errors="replace", timeout=timeout, env={**os.environ, **(env or {})},
                          stdin=subprocess.DEVNULL if stdin is None else None)
    return done.returncode, done.stdout, done.stderr
