"""Builds the Ethernet frames of a TCP SYN or a UDP datagram, also in forms that a guest's kernel would not send."""
import itertools
import socket
import struct

MORE_FRAGMENTS = 0x2000
SOURCE_PORTS = itertools.count(1024)  # QEMU ignores a SYN for a connection that it still knows
MACS = b"\xff" * 6 + b"\x02\0\0\0\0\x01"
IPV4, IPV6, VLAN = b"\x08\0", b"\x86\xdd", b"\x81\0\0\x01"


def checksum(data):
    return struct.pack("!H", 0xffff - sum(struct.unpack(f"!{len(data) // 2}H", data)) % 0xffff)


def segment(addresses, protocol, port):
    """Returns 24 bytes of TCP or UDP. `addresses` has the source and the destination."""
    source_port = next(SOURCE_PORTS)
    if protocol == socket.IPPROTO_TCP:
        before, after = struct.pack("!HHIIBBH", source_port, port, 1, 0, 0x60, 2, 4096), b"\0\0\x01\x01\x01\x01"
    else:
        before, after = struct.pack("!HHH", source_port, port, 24), b"sent by a guest."
    return before + checksum(addresses + struct.pack("!HH", protocol, 24) + before + after) + after


def build(source, destination, protocol, port, form="plain"):
    """Returns the frames of one packet. `form` is plain, fragments, options or vlan."""
    family = socket.AF_INET6 if ":" in destination else socket.AF_INET
    addresses = socket.inet_pton(family, source) + socket.inet_pton(family, destination)
    payload = segment(addresses, protocol, port)
    if family == socket.AF_INET6:
        return [MACS + IPV6 + struct.pack("!IHBB", 6 << 28, len(payload), protocol, 64) + addresses + payload]
    options = b"\x01" * 4 if form == "options" else b""

    def frame(fragment, part):
        size = 20 + len(options)
        head = struct.pack("!BBHHHBB", 0x40 + size // 4, 0, size + len(part), port, fragment, 64, protocol)
        return (MACS + (VLAN if form == "vlan" else b"") + IPV4 + head + checksum(head + addresses + options)
                + addresses + options + part)

    return [frame(MORE_FRAGMENTS, payload[:8]), frame(1, payload[8:])] if form == "fragments" else [frame(0, payload)]
