"""A minimal VNC client (RFC 6143) that can view the guest of painting_disk.py and send keys to it."""
import socket
import struct

from api import Console
from painting_disk import SIZE, key_of


class Vnc:
    """The protocol. A subclass provides `read(count)` and `send(data)`."""

    def greet(self):
        """Performs the handshake. It requests exclusive access, which must not disconnect other viewers."""
        assert self.read(12) == b"RFB 003.008\n"
        for request, reply in ((b"RFB 003.008\n", b"\1\1"), (b"\1", bytes(4))):  # no password
            self.send(request)
            assert self.read(len(reply)) == reply
        self.send(b"\0")
        self.read(int.from_bytes(self.read(24)[20:], "big"))
        self.send(struct.pack("!BxHii", 2, 2, 0, -223))  # encodings: raw pixels and screen size changes
        return self

    def press(self, key):
        self.send(b"".join(struct.pack("!BBxxI", 4, down, ord(key)) for down in (1, 0)))

    def ask(self, only_changes=False):
        nudge = struct.pack("!BBHH", 5, 0, 0, 0)  # without input, QEMU checks an idle screen only every 3 s
        self.send(nudge + struct.pack("!BBHHHH", 3, only_changes, 0, 0, *SIZE))

    def update(self, only_changes=False):
        """Requests an update. Returns the key that painted the top left corner (None if the update does not include it)
        and the number of pixels received.
        """
        self.ask(only_changes)
        key, pixels = None, 0
        for _ in range(struct.unpack("!xxH", self.read(4))[0]):
            x, y, width, height, encoding = struct.unpack("!HHHHi", self.read(12))
            data = self.read(width * height * 4 if encoding == 0 else 0)
            pixels += len(data) // 4
            key = key_of(*data[2::-1]) if data and x == y == 0 else key
        return key, pixels

    def painted(self):
        """Returns the key that painted the top left corner, or None if the next update is not the whole screen."""
        key, pixels = self.update()
        return key if pixels == SIZE[0] * SIZE[1] else None


class Viewer(Vnc, Console):
    """A viewer that connects through the API's WebSocket."""

    path = "vm/screen"

    def __init__(self, api, **members):
        super().__init__(api, **members)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # as browsers do

    def read(self, count):
        parts, have = [self.output], len(self.output)
        while have < count:
            self.output = b""
            kind, data = self.frame()
            assert kind != self.CLOSE, data
            parts.append(self.output)
            have += len(self.output)
        whole = b"".join(parts)
        self.output = whole[count:]
        return whole[:count]

    def read_close_frame(self):
        data = self.next(self.CLOSE)
        return int.from_bytes(data[:2], "big"), data[2:].decode()


class SocketViewer(Vnc):
    """A viewer that connects directly to QEMU's VNC socket."""

    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(60)
        self.socket.connect(str(path))
        self.file = self.socket.makefile("rb")
        self.read, self.send = self.file.read, self.socket.sendall

    def close(self):
        self.file.close()
        self.socket.close()
