"""As much of VNC (RFC 6143) as tests need to look at the guest of painting_disk.py, and to type to it."""
import socket
import struct

from api import Console
from painting_disk import SIZE, key_of


class Vnc:
    """Over the `read(count)` and `send(data)` of a subclass."""

    def greet(self):
        """It asks to be alone, which must not end the others."""
        assert self.read(12) == b"RFB 003.008\n"
        for says, hears in ((b"RFB 003.008\n", b"\1\1"), (b"\1", bytes(4))):  # no password
            self.send(says)
            assert self.read(len(hears)) == hears
        self.send(b"\0")
        self.read(int.from_bytes(self.read(24)[20:], "big"))
        self.send(struct.pack("!BxHii", 2, 2, 0, -223))  # raw pixels, and changes of size
        return self

    def press(self, key):
        self.send(b"".join(struct.pack("!BBxxI", 4, down, ord(key)) for down in (1, 0)))

    def ask(self, only_changes=False):
        nudge = struct.pack("!BBHH", 5, 0, 0, 0)  # without input QEMU looks at a still screen only every 3 s
        self.send(nudge + struct.pack("!BBHHHH", 3, only_changes, 0, 0, *SIZE))

    def update(self, only_changes=False):
        """Of the next update: the key that has painted the corner, if it has that, and its number of pixels."""
        self.ask(only_changes)
        key, pixels = None, 0
        for _ in range(struct.unpack("!xxH", self.read(4))[0]):
            x, y, width, height, encoding = struct.unpack("!HHHHi", self.read(12))
            data = self.read(width * height * 4 if encoding == 0 else 0)
            pixels += len(data) // 4
            key = key_of(*data[2::-1]) if data and x == y == 0 else key
        return key, pixels

    def painted(self):
        """The key that has painted the corner, if the next update has the whole screen."""
        key, pixels = self.update()
        return key if pixels == SIZE[0] * SIZE[1] else None


class Viewer(Vnc, Console):
    """Over the API's WebSocket."""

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
    """At a socket of QEMU."""

    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(60)
        self.socket.connect(str(path))
        self.file = self.socket.makefile("rb")
        self.read, self.send = self.file.read, self.socket.sendall

    def close(self):
        self.file.close()
        self.socket.close()
