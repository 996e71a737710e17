"""Clients that continuously create, operate and delete VMs, and track the state that each VM must be in.

Each client has its own VMs. Every command has a client id and a sequence number, and is retried until its outcome is
known: either the response carries a log index, or the command was rejected before any attempt had an unknown
outcome. `expected` is therefore exact, no matter which nodes were killed.
"""
import collections
import random
import threading
import time

from harness import SEED
from session import Session

# For each VM state: the commands that are allowed, and the state after each.
TRANSITIONS = {
    "absent": (("create", "running"), ("create", "running"), ("create --stopped", "stopped")),
    "running": (
        ("stop", "stopped"),
        ("stop --force", "stopped"),
        ("restart", "running"),
        ("pause", "paused"),
        ("delete", "deleted"),
    ),
    "paused": (("resume", "running"), ("stop", "stopped"), ("delete", "deleted")),
    "stopped": (("start", "running"), ("start", "running"), ("delete", "deleted")),
    "deleted": (("create", "running"),),
}
# Rejections that can legitimately occur. Any other rejection is an error.
EXPECTED_ERRORS = {
    # the previous VM with this name is still being deleted; all nodes are down
    "create": {"already_exists", "unplaceable"},
    "start": {"unplaceable"},
    "pause": {"invalid_state"},  # the VM is not running yet
}
NOTHING_DONE = {"no_leader", "unavailable", "overloaded", "not_leader", "disk_full"}


class VmLoad:
    """Generates load from construction until `stop` is called."""

    def __init__(self, nodes, create, clients, vms_per_client):
        """`create` holds the flags that every VM is created with."""
        nodes = list(nodes)
        self.create, self.expected = create, {}
        self.done, self.errors, self.retries = collections.Counter(), [], 0
        self.stopping = threading.Event()
        self.sessions, self.threads = [], []
        for number in range(clients):
            shift = number % len(nodes)
            self.sessions.append(Session(nodes[shift:] + nodes[:shift]))
            names = [f"vm{number}-{i}" for i in range(vms_per_client)]
            self.expected.update((name, "absent") for name in names)
            self.threads.append(
                threading.Thread(target=self._client, args=(number, names), daemon=True)
            )
        for thread in self.threads:
            thread.start()

    def _client(self, number, names):
        rng, sequence = random.Random(SEED * 1000 + number), 0
        try:
            while not self.stopping.wait(rng.uniform(0, 0.4)):
                sequence += 1
                name = rng.choice(names)
                verb, after = rng.choice(TRANSITIONS[self.expected[name]])
                self._run_command(number, sequence, name, verb, after, rng)
        except Exception as failed:  # an exception in a thread would otherwise be lost
            self.errors.append(repr(failed))

    def _run_command(self, number, sequence, name, verb, after, rng):
        verb, *flags = verb.split()
        words = ["vm", verb, name, *flags]
        if verb == "create":
            words += [*self.create, "--backoff", "1"]
            if rng.random() < 0.25:
                words += ["--node", str(rng.randint(1, 3))]
        answer = self._retry_until_known(number, sequence, words)
        if answer["op"] == "ok":
            self.done[verb] += 1
            self.expected[name] = after
        elif answer["error"]["code"] not in EXPECTED_ERRORS.get(verb, set()) | NOTHING_DONE:
            self.errors.append(f"{self.expected[name]} {name}: {words}: {answer}")

    def _retry_until_known(self, number, sequence, words):
        """Retries a command until its outcome is known."""
        in_doubt = False
        while True:
            answer = self.sessions[number].ask(
                words, client=f"soak{number}", seq=sequence, timeout_ms=3000
            )
            if answer["op"] == "ok" or (
                answer["op"] == "fail" and (not in_doubt or answer.get("index"))
            ):
                return answer
            in_doubt = True
            self.retries += 1
            time.sleep(0.1)

    def stop(self):
        """Stops the clients. Each first finds out the outcome of its current command."""
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        for session in self.sessions:
            session.close()
