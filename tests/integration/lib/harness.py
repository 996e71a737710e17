"""Runs real nodes on the loopback interface for integration tests: start, query, pause, kill, restart, clean up.

A test is a method of a `Case` and creates its nodes with `self.cluster(3)`. The nodes and the guards of their VMs
are always killed afterwards, by pid. A failed test prints the tail of every node's log and the command that repeats
it with the same seed. Nothing here sleeps for a fixed time: `eventually` polls until a deadline, which is generous
because the machine may be busy.

Clusters are made by `init` and `join`, and used by a named user (enrollment.py).
"""
import contextlib
import json
import os
import pathlib
import re
import queue
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request

import enrollment
from ports import free_port, with_port  # noqa: F401 (the tests import it from here)
from program import BACKGROUND_TIMEOUT, failure, logins  # noqa: F401 (the tests import it from here)
from program import BIN as BIN, TIMEOUT as TIMEOUT, environment as environment, eventually as eventually, run as run
from session import KeptSessions
from suite import SEED, Current, Timeout, full, main, without_init  # noqa: F401 (the tests import them from here)

LOG_TAIL_LINES = 60
STEADY = ("--election-min-ms", "4000", "--election-max-ms", "5000")  # longer than a busy machine delays a process
CRASH_SIGNALS = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGTRAP}
CRASH_TEXT = re.compile(rb"(check failed: |Sanitizer|runtime error: |terminate called|\(SIGABRT\): qemu).*")
kept_sessions = KeptSessions()


def fetch(address, path):
    """Returns the status and body of an HTTP GET, or (0, reason) if there is no response."""
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refused:
        with refused:
            return refused.code, refused.read().decode()
    except OSError as failed:
        return 0, str(failed)


def start_ticks(pid):
    """Returns the start time of a process (field 22 of /proc/PID/stat), or None if it does not exist."""
    try:
        stat = pathlib.Path(f"/proc/{pid}/stat").read_text(encoding="ascii", errors="replace")
    except OSError:
        return None
    return int(stat.rpartition(")")[2].split()[19])


def is_alive(pid):
    """Whether the process exists and is not a zombie."""
    try:
        stat = pathlib.Path(f"/proc/{pid}/stat").read_text(encoding="ascii", errors="replace")
    except OSError:
        return False
    return stat.rpartition(")")[2].split()[0] not in "ZX"


def is_executing(pid):
    """Whether the process is alive, not stopped, and not in a frozen control group."""
    try:
        status = pathlib.Path(f"/proc/{pid}/status").read_text(encoding="ascii", errors="replace")
        groups = pathlib.Path(f"/proc/{pid}/cgroup").read_text(encoding="utf-8")
    except OSError:
        return False
    state = re.search(r"^State:\s*(.)", status, re.M)[1]
    if state in "ZXTt":
        return False
    # A shell whose child was stopped between vfork and exec stays in the kernel, with its own SIGSTOP pending.
    pending = re.findall(r"^(?:Sig|Shd)Pnd:\s*(\w+)", status, re.M)
    if state == "D" and any(int(mask, 16) >> (signal.SIGSTOP - 1) & 1 for mask in pending):
        return False
    for line in pathlib.Path("/proc/self/mountinfo").read_text(encoding="utf-8").splitlines():
        if " - cgroup2 " not in line:
            continue
        for group in re.findall("^0::(.*)$", groups, re.M):
            events = pathlib.Path(line.split()[4] + group) / "cgroup.events"
            with contextlib.suppress(OSError):  # the root group has no such file, and others may be removed
                if "frozen 1" in events.read_text(encoding="ascii"):
                    return False
    return is_alive(pid)


class Exited(AssertionError):
    """A node exited instead of reporting that it is ready."""

    def __init__(self, number, code, fatal):
        super().__init__(f"node {number} exited with {code}: {fatal}")
        self.code, self.fatal = code, fatal


class Node:
    """One node: its data directory, and its process if it is running.

    A restarted node reuses the port of its first start, so that its peers can find it.
    """

    instances = []  # all nodes created by this process, except those whose crash has been reported

    def __init__(self, directory, number, flags, env=None):
        Node.instances.append(self)
        self.number, self.flags, self.env = number, list(flags), env or {}
        self.data = pathlib.Path(directory) / f"node{number}"
        self.log_path = pathlib.Path(directory) / f"node{number}.log"
        self.config = pathlib.Path(directory) / f"node{number}.toml"  # written by `init` or `join`
        self.login = None  # of its cluster; None unless the harness has run one of them
        self.address, self.metrics = "127.0.0.1:0", "127.0.0.1:0"
        self.http, self.url = "127.0.0.1:0", None  # the API's configured address, and its actual URL
        self.process, self.events, self.ready = None, None, None
        self.client_env = {}  # environment for client commands sent to this node
        self.program = BIN
        self.is_expected_to_crash = False
        self.previous_processes = []

    def command(self, *more):
        return [
            self.program,
            "node",
            "--id",
            str(self.number),
            "--data-dir",
            str(self.data),
            "--bind",
            self.address,
            "--metrics",
            self.metrics,
            "--seed",
            str(SEED),
            *self.flags,
            *more,
        ]

    def start(self, *more):
        """Starts the process and waits for its ready line. Raises Exited."""
        self.address, self.metrics, self.http = map(with_port, (self.address, self.metrics, self.http))
        command = self.command(*more)
        self._enroll(command)
        log = open(self.log_path, "ab")
        log.write(("$ " + shlex.join(command) + "\n").encode())
        log.flush()
        env = {"BLIXARD_HTTP": self.http}  # released binaries reject the flag
        if "process" in command and "qemu" not in command:
            env["BLIXARD_QEMU"] = "none"  # probing QEMU's capabilities takes most of the startup time
        self.previous_processes += [self.process] if self.process else []
        self.process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            env=environment(**{**env, **self.env}),
        )
        log.close()
        self.events = queue.Queue()
        threading.Thread(
            target=self._read_events, args=(self.process.stdout, self.events), daemon=True
        ).start()
        event = self.next_event()
        if event.get("event") != "ready":
            raise Exited(self.number, self.process.wait(TIMEOUT), event)
        self.ready = event
        self.address, self.metrics = event["bind"], event["metrics"]
        self.url = event.get("http")
        if self.login:
            logins[self.address] = self.login.env
            self.client_env.update(self.login.env)
            if not self.login.token:
                self.login.create(self)
        return self

    def start_restored(self):
        """Starts the node after `blixard restore`. Its cluster has a new CA, so it needs `init` and a new login."""
        self.login = None
        return self.start("--bootstrap")

    def _enroll(self, command):
        """Runs `init` or `join` for a node that is about to bootstrap or join."""
        if not Current.uses_init or "--config" in command:  # then the test has run one of them itself
            return
        assert "--tls-ca" not in command, "say with @without_init why the test needs certificates of its own"
        if "--join" in command:
            others = command[command.index("--join") + 1]
            self.login = next((n.login for n in reversed(Node.instances) if n.address in others.split(",")), None)
            rejoin = [command.pop(command.index("--rejoin"))] if "--rejoin" in command else []
            if self.login and (rejoin or not (self.data / "tls").exists()):
                enrollment.set_up(self, "join", self.login.invite(self.number, others), *rejoin)
        elif "--bootstrap" in command and not self.login:
            enrollment.set_up(self, "init", "--id", str(self.number))
            self.login = enrollment.Login(self.data.parent)

    @staticmethod
    def _read_events(stream, events):
        with stream:
            for line in stream:
                events.put(json.loads(line))
        events.put({"event": "end"})

    def next_event(self, timeout=TIMEOUT):
        try:
            return self.events.get(timeout=timeout)
        except queue.Empty:
            raise Timeout(f"node {self.number} printed no event for {timeout} s") from None

    @property
    def pid(self):
        return self.process.pid

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def crash(self):
        """Returns evidence that the node, a guard or a QEMU has crashed, or None if there is none."""
        for process in filter(None, [*self.previous_processes, self.process]):
            if -(process.poll() or 0) in CRASH_SIGNALS:
                return f"node {self.number} died of {signal.Signals(-process.returncode).name}"
        for log in (self.log_path, *self.data.glob("vms/*/guard.log")):
            with contextlib.suppress(OSError):  # the test may have removed it
                if found := CRASH_TEXT.search(log.read_bytes()):
                    return f"{log}: {found[0].decode(errors='replace')}"
        return None

    def kill(self):
        """Sends SIGKILL and waits for the process to exit."""
        self.process.kill()
        self.process.wait(TIMEOUT)

    def terminate(self, deadline=TIMEOUT):
        """Sends SIGTERM and returns (exit code, seconds until exit)."""
        begin = time.monotonic()
        self.process.terminate()
        return self.process.wait(deadline), time.monotonic() - begin

    def suspend(self):
        """Sends SIGSTOP and waits until every thread of the process has stopped."""
        self.process.send_signal(signal.SIGSTOP)
        tasks = pathlib.Path(f"/proc/{self.pid}/task")

        def is_stopped():
            try:
                return all(
                    (t / "stat").read_text(errors="replace").rpartition(")")[2].split()[0] in "Tt"
                    for t in tasks.iterdir()
                )
            except (FileNotFoundError, ProcessLookupError):  # a thread has exited in the meantime
                return False

        eventually("the process is stopped", is_stopped)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def log(self):
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def ctl(self, *words, timeout=None):
        """Runs one command against this node and returns (exit code, JSON response)."""
        if self.login and "--witness" in self.flags:  # a witness answers only local reads, and only to root
            return self.as_root(*words, timeout=timeout)
        return ctl([self], *words, timeout=timeout)

    @property
    def root_env(self):
        """The environment of a client that root runs on this node's host, with the node's certificate."""
        return {"BLIXARD_CONFIG": str(self.config), "XDG_CONFIG_HOME": os.devnull}

    def as_root(self, *words, timeout=None):
        return ctl([self], *words, timeout=timeout, env=self.root_env)

    def ok(self, *words, timeout=None):
        """Runs a command that must succeed and returns its result."""
        code, answer = self.ctl(*words, timeout=timeout)
        if code != 0 or answer["op"] != "ok":
            raise failure(f"node {self.number}: {shlex.join(words)}", code, answer)
        return answer["result"]

    def is_ready(self):
        return fetch(self.metrics, "/readyz")[0] == 200

    def end(self):
        """Kills the node process and the guards of its VMs. Each VM dies with its guard."""
        kept_sessions.close()
        logins.pop(self.address, None)
        if self.is_running():
            self.process.kill()
        if self.process is not None:
            self.process.wait(TIMEOUT)
        for pid in self.guards():
            with contextlib.suppress(ProcessLookupError):  # the guard has exited in the meantime
                os.kill(pid, signal.SIGKILL)

    def guards(self):
        """Yields the pid of each VM's guard."""
        for path in self.data.glob("vms/*/state.json"):
            try:
                state = json.loads(path.read_text())
            except (OSError, ValueError):
                continue
            pid = state.get("guard_pid", 0)
            if pid > 1 and state.get("guard_start") == start_ticks(pid):
                yield pid


def ctl(nodes, *words, timeout=None, env=None):
    """Runs one command with the addresses of `nodes` and returns (exit code, JSON response)."""
    if result := not timeout and not env and kept_sessions.read(nodes, words):
        return result
    timeout_flags = ["--timeout", str(timeout)] if timeout else []
    code, out, err = run(
        "ctl",
        "--connect",
        ",".join(n.address for n in nodes),
        "-o",
        "json",
        *timeout_flags,
        *words,
        env=env or (nodes[0].client_env if nodes else None),
        timeout=max(TIMEOUT, (timeout or 0) + 10),
    )
    if out.count("\n") != 1:
        raise AssertionError(f"{shlex.join(words)}: not one line of JSON but {out!r}, {err!r}")
    return code, json.loads(out)


class Cluster:
    """The nodes of one cluster. `nodes[i]` has the id i + 1. `env` may be a function of that id."""

    def __init__(self, directory, flags, env=None):
        self.directory, self.flags, self.env, self.nodes = directory, list(flags), env, []
        self.client_env = {}
        self.program = BIN  # the binary for nodes that are added later

    def __iter__(self):
        return iter(self.nodes)

    def __getitem__(self, i):
        return self.nodes[i]

    def add(self, *flags):
        """Starts another node. The first node bootstraps the cluster, and the others join it."""
        running = [n.address for n in self.running()]
        how = ["--join", ",".join(running)] if running else ["--bootstrap"]
        number = len(self.nodes) + 1
        node = Node(self.directory, number, [*self.flags, *flags], self.env(number) if callable(self.env) else self.env)
        node.client_env = self.client_env
        node.program = self.program
        self.nodes.append(node)
        return node.start(*how)

    def start_steady(self, size):
        """Starts `size` voters, at least two, that keep node 1 as their leader even if a node is not scheduled for
        seconds. This is for tests that an election would disturb.
        """
        first = self.add()  # with the default timeout for now, because the first election waits for it
        self.flags += STEADY
        for _ in range(size - 1):
            self.add()
        self.wait_ready().wait_voters()
        self.make_leader(self.nodes[1])
        first.kill()
        first.flags += STEADY
        first.start()
        self.wait_ready().make_leader(first)
        return self.wait_ready().wait_voters()

    def running(self):
        return [n for n in self.nodes if n.is_running()]

    def node(self, number):
        return self.nodes[number - 1]

    def ctl(self, *words, timeout=None):
        return ctl(self.running(), *words, timeout=timeout)

    def ok(self, *words, timeout=None):
        code, answer = self.ctl(*words, timeout=timeout)
        if code != 0 or answer["op"] != "ok":
            raise failure(shlex.join(words), code, answer)
        return answer["result"]

    def leader(self):
        """Waits until all running nodes agree on a leader, and returns it."""

        def agreed():
            found = set()
            for node in self.running():
                code, answer = node.ctl("cluster", "status", "--stale")
                found.add(answer["result"]["leader"] if code == 0 else 0)
            numbers = {n.number for n in self.running()}
            return self.node(found.pop()) if len(found) == 1 and found <= numbers else None

        return eventually("the running nodes agree on a leader", agreed)

    def followers(self):
        leader = self.leader()
        return [n for n in self.running() if n is not leader]

    def make_leader(self, node):
        """Transfers leadership to `node`. The leader abandons a transfer that takes longer than an election timeout,
        so it is requested again if necessary.
        """
        eventually(
            f"node {node.number} leads",
            lambda: self.ctl("cluster", "transfer", str(node.number))[0] == 0 and self.leader() is node,
        )

    def wait_ready(self):
        eventually(
            lambda: "all nodes are ready: "
            + "; ".join(f"{n.number}: {fetch(n.metrics, '/readyz')}" for n in self.running()),
            lambda: all(n.is_ready() for n in self.running()),
        )
        return self

    def wait_voters(self):
        """Waits until every node is a voter. A joining node starts as a learner."""

        def done():
            code, answer = self.ctl("cluster", "status")
            if code != 0:  # an injected fault may have dropped the request or the response
                return False
            nodes = answer["result"]["nodes"]
            return len(nodes) == len(self.nodes) and all(
                n["role"] in ("leader", "follower") and n["state"] == "ready" for n in nodes
            )

        eventually("all nodes are voters", done)
        return self

    def digests(self):
        """Returns [(index, digest)] for the running nodes, all taken at the same log index."""

        def same_index():
            found = [n.ok("cluster", "digest") for n in self.running()]
            return found if len({f["index"] for f in found}) == 1 else None

        return [
            (f["index"], f["digest"])
            for f in eventually("all nodes have applied the same index", same_index)
        ]

    def end(self):
        for node in self.nodes:
            node.end()


class Case(unittest.TestCase):
    """A test with a temporary directory. It kills the nodes that it starts, and on failure prints how to rerun it."""

    maxDiff = None

    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-test."))
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        self.random = random.Random(SEED)
        self.clusters = []
        self.addCleanup(self._end_all)

    def run(self, result=None):
        self._result = result if result is not None else self.defaultTestResult()
        self._bad_before = self._bad()
        return super().run(self._result)

    def _bad(self):
        return len(self._result.failures) + len(self._result.errors)

    def _end_all(self):
        crashes = {node: crash for node in Node.instances if not node.is_expected_to_crash and (crash := node.crash())}
        Node.instances = [node for node in Node.instances if node not in crashes]
        self.may_retry = not crashes
        if crashes or self._bad() > self._bad_before:
            self.print_diagnostics()
        for cluster in self.clusters:
            cluster.end()
        for node in Node.instances:  # including those that belong to no cluster
            if node.data.is_relative_to(self.directory):
                logins.pop(node.address, None)
        # Kill guards whose state.json is on a full or unmounted disk. Otherwise their VMs would stay frozen.
        ours = b"\0guard\0" + bytes(self.directory) + b"/"
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):  # the process has exited in the meantime
                if ours in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes():
                    os.kill(int(pid), signal.SIGKILL)
        if crashes:  # a crash fails the test even if the cluster survived it
            self.fail("; ".join(crashes.values()))

    def print_diagnostics(self):
        for log in sorted(self.directory.glob("**/*.log")):
            if log.parent.name != "wal" and log.stat().st_size < 100_000_000:
                tail = log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
                print(f"--- {log}", *tail, sep="\n", file=sys.stderr)
        print(
            f"--- again: TEST_SEED={SEED} BLIXARD_BIN={shlex.quote(BIN)} {sys.executable} "
            f"{os.path.abspath(sys.argv[0])} {type(self).__name__}.{self._testMethodName}",
            file=sys.stderr,
            flush=True,
        )

    def cluster(self, size, *flags, each=(), env=None, client_env=None):
        """Starts a cluster of `size` voters, by default with the process backend. All nodes get `flags`, and node i
        also gets `each[i]`. Client commands run with `client_env`.
        """
        if "--backend" not in flags:
            flags = ("--backend", "process", *flags)
        cluster = Cluster(self.directory, flags, env)
        cluster.client_env = client_env or {}
        self.clusters.append(cluster)
        for i in range(size):
            cluster.add(*(each[i] if i < len(each) else ()))
        return cluster.wait_ready().wait_voters()

    def steady_cluster(self, size, *flags):
        """Starts a cluster with the process backend whose leader does not change. See Cluster.start_steady."""
        self.clusters.append(Cluster(self.directory, ["--backend", "process", *flags]))
        return self.clusters[-1].start_steady(size)


class SharedCluster(Case):
    """Base class for tests that leave the cluster intact and can therefore share one, `self.nodes`."""

    size = 1
    flags = ()
    is_steady = False  # see Cluster.start_steady

    nodes = None

    def setUp(self):
        super().setUp()
        if self.nodes is None or len(self.nodes.running()) != self.size:
            type(self).make_nodes()  # this is the first test, or an earlier test lost a node

    @classmethod
    def make_nodes(cls):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-test."))
        cls.addClassCleanup(shutil.rmtree, directory, ignore_errors=True)
        cls.nodes = Cluster(directory, ["--backend", "process", *cls.flags])
        cls.addClassCleanup(cls.nodes.end)
        if cls.is_steady:
            cls.nodes.start_steady(cls.size)
            return
        for _ in range(cls.size):
            cls.nodes.add()
        cls.nodes.wait_ready().wait_voters()

    def print_diagnostics(self):
        for node in self.nodes:
            print(
                f"--- {node.log_path}",
                *node.log().splitlines()[-LOG_TAIL_LINES:],
                sep="\n",
                file=sys.stderr,
            )
        super().print_diagnostics()
