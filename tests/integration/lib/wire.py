"""Builds wire protocol frames by hand (messages/frame.hpp, cluster.proto), so that tests can send input that a real
client or peer never would.
"""
import socket
import struct

from api import tls_context

MAGIC = b"BLX1"
HELLO, RAFT, COMMAND, PLANNED, QUERY, LOCAL, ANSWER, LEASE, LEASE_GRANT, ADMIN = range(1, 11)
CRITICAL, HIGH, NORMAL, LOW = range(4)
CLIENT, PEER = 0, 1
MAIN, BULK, DISK = range(3)
LEVEL = 6  # limits::level; a cluster at this feature level rejects peers that support only lower ones
MAX_FRAME = 8 << 20


def header(
    kind, length, cls=NORMAL, deadline_ms=5000, request=1, target=0, version=1, flags=0, magic=MAGIC
):
    return magic + struct.pack(
        "<BBBBIIQQ", version, kind, cls, flags, length, deadline_ms, request, target
    )


def frame(kind, body=b"", **more):
    return header(kind, len(body), **more) + body


def varint(n):
    out = b""
    while n > 127:
        out, n = out + bytes([n & 127 | 128]), n >> 7
    return out + bytes([n])


def field(number, value):
    """Encodes a Protobuf field: an int as a varint, bytes as length-delimited."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def fixed64(number, value):
    return varint(number << 3 | 1) + struct.pack("<Q", value)


def hello(role=CLIENT, channel=MAIN, cluster=0, node=0, expected=0):
    body = (
        field(1, role)
        + field(2, channel)
        + fixed64(3, cluster)
        + field(4, node)
        + field(5, expected)
        + (field(11, LEVEL) if role == PEER else b"")
    )
    return frame(HELLO, body, cls=CRITICAL, deadline_ms=0, request=0)


def kv_put(key, value):
    return field(3, 0) + field(10, field(1, key) + field(2, value))


def kv_get(key, stale=False):
    return field(1, int(stale)) + field(10, field(1, key))


def fields(message):
    """Decodes a Protobuf message into {field number: last value}."""
    found, at = {}, 0

    def number():
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at, value, shift = at + 1, value | (byte & 127) << shift, shift + 7
            if byte < 128:
                return value

    while at < len(message):
        key = number()
        if key & 7 == 0:
            found[key >> 3] = number()
        elif key & 7 == 1:
            found[key >> 3], at = message[at : at + 8], at + 8
        elif key & 7 == 2:
            size = number()
            found[key >> 3], at = message[at : at + size], at + size
        else:
            raise AssertionError(f"wire type {key & 7}")
    return found


class Wire:
    """A raw connection to a node."""

    def __init__(self, node, greeting=None, timeout=30, tls=None):
        """`tls` is an ssl.SSLContext. By default, a node that `init` or `join` has set up sees its own certificate."""
        if tls is None and getattr(node, "login", None):
            tls = tls_context(*(node.data / "tls" / name for name in ("ca.pem", "node.pem", "node.key")))
        host, port = node.address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=timeout)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket)
        if greeting is not None:
            self.send(greeting)
            self.greeting = self.receive()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def send(self, data):
        """Sends all of `data`. Returns False if the node has closed the connection."""
        try:
            self.socket.sendall(data)
            return True
        except (BrokenPipeError, ConnectionResetError):
            return False

    def _exactly(self, size):
        data = b""
        while len(data) < size:
            try:
                part = self.socket.recv(size - len(data))
            except ConnectionResetError:
                return None
            if not part:
                return None
            data += part
        return data

    def receive(self):
        """Returns (kind, request id, body fields) of the next frame, or None if the node closed the connection."""
        head = self._exactly(32)
        if head is None:
            return None
        _, kind, _, _, length, _, request, _ = struct.unpack("<BBBBIIQQ", head[4:])
        body = self._exactly(length)
        return None if body is None else (kind, request, fields(body))

    def is_closed_by_node(self):
        """Reads until the node closes the connection. Raises socket.timeout if it does not."""
        while self.receive() is not None:
            pass
        return True

    def end(self):
        """Shuts down the sending side and reads until the node closes, which proves that it has read everything."""
        try:
            self.socket.shutdown(socket.SHUT_WR)
        except OSError:
            return True  # the node has already closed the connection
        return self.is_closed_by_node()

    def reset(self):
        """Aborts the connection with a TCP reset."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()


class ClientFlood:
    """A context manager that restarts a node with a low client limit and occupies all of its client slots."""

    def __init__(self, node, directory):
        self.node, self.clients = node, []
        self.program = directory / "few_clients"
        self.program.write_text(f'#!/bin/sh\nulimit -n 256\nexec {node.program} "$@"\n')
        self.program.chmod(0o700)

    def __enter__(self):
        self.node.terminate()
        self.node.program = str(self.program)
        self.node.start()
        while len(self.clients) < 256:
            self.clients.append(Wire(self.node, hello()))
            greeting = self.clients[-1].greeting
            if greeting and greeting[2].get(8):
                return self
        raise AssertionError("the node accepted every client")

    def __exit__(self, *_):
        for client in self.clients:
            client.socket.close()
