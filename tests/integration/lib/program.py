"""Runs the program under test as a client, and waits for results."""
import os
import subprocess
import time

import guests
from suite import Timeout

BIN = os.environ["BLIXARD_BIN"]
TIMEOUT = 60  # seconds for anything that should happen soon
BACKGROUND_TIMEOUT = 10 * TIMEOUT  # for imports and backups: at nice 10 they get a tenth of what another test gets

# The environment of the user of each cluster that `init` has made, by the addresses of its nodes, oldest first.
logins = {}


def environment(**more):
    """Returns the environment for a child process. It omits the caller's BLIXARD_* variables and login, has the login
    of the test's first cluster, and selects TCG so that no time is spent probing KVM.
    """
    clean = {k: v for k, v in os.environ.items() if not k.startswith("BLIXARD_")}
    return {**clean, "BLIXARD_ACCEL": "tcg", "BLIXARD_GUEST_DIR": str(guests.directory()),
            "XDG_CONFIG_HOME": os.devnull, **next(iter(logins.values()), {}), **more}


def eventually(what, condition, seconds=TIMEOUT):
    """Polls `condition` until it returns a true value, and returns that value. `what` describes the condition for the
    timeout message and may be a function.

    Most polls start a process, which takes CPU time from the operation being awaited, so the interval grows over
    time.
    """
    started = time.monotonic()
    while True:
        result = condition()
        if result:
            return result
        waited = time.monotonic() - started
        if waited > seconds:
            raise Timeout(f"not within {seconds} s: {what() if callable(what) else what}")
        time.sleep(min(max(0.05, waited / 16), 1))


def run(*words, stdin=None, env=None, timeout=TIMEOUT, program=BIN):
    """Runs the binary to completion and returns (exit code, stdout, stderr). It has the login of the cluster that it
    connects to.
    """
    env = env or {}
    addresses = env.get("BLIXARD_CONNECT", "")
    if "--connect" in words[:-1]:
        addresses = words[words.index("--connect") + 1]
    done = subprocess.run(
        [program, *words],
        input=stdin,
        capture_output=True,
        text=True,
        timeout=timeout,
        env=environment(**{**logins.get(addresses.partition(",")[0], {}), **env}),
        check=False,
        stdin=subprocess.DEVNULL if stdin is None else None,
    )
    return done.returncode, done.stdout, done.stderr


def failure(command, code, answer):
    """Returns the exception for a command that had to succeed. On a busy host a leader can miss the election timeout,
    which ends the commands in flight with `leadership_lost`.
    """
    kind = Timeout if answer.get("error", {}).get("code") in ("timeout", "leadership_lost") else AssertionError
    return kind(f"{command}: exit {code}, {answer}")
