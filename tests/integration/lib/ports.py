"""Ports for servers under test.

A port that the kernel chose can go to any other socket while its server is down or not yet started. So these ports
are below the kernel's ephemeral range, and a lock keeps test processes that run in parallel from sharing one.
"""
import contextlib
import fcntl
import functools
import os
import random
import socket
import tempfile

PORTS = range(20_000, 32_000)
_candidates = random.SystemRandom().sample(PORTS, len(PORTS))


@functools.cache
def _locks():
    """Opens the file in which this process locks one byte for each of its ports, until it exits."""
    return os.open(f"{tempfile.gettempdir()}/blixard-test-ports.{os.getuid()}", os.O_RDWR | os.O_CREAT, 0o600)


def free_port():
    """Returns a port on which nothing listens, and which no other test will get."""
    while _candidates:
        port = _candidates.pop()
        with contextlib.suppress(OSError):
            fcntl.lockf(_locks(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
            with socket.socket() as probe:
                probe.bind(("", port))
            return port
    raise RuntimeError(f"no port is free in {PORTS}")


def with_port(address):
    """Replaces port 0 in HOST:PORT with a free port."""
    return f"{address[:-2]}:{free_port()}" if address.endswith(":0") else address
