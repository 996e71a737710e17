"""A disk image of 1 MiB that boots in a moment: its boot sector is all of the guest.

It counts in the second sector and says "done N" on its console, N behind what it found there, for
ever: every number is on its disk before it is said. So a test sees which disk a VM has, and that it
writes to it.

    again: read sector 1 (int 13h, 42h); add 1 to the six digits in it; write it back (43h)
           print it to COM1 (port 3f8h); wait for one tick of the clock; again
"""
import re

CODE = bytes.fromhex(
    "31c08ed88ec08ed0bc007cfb8816617cb80042e83100bf0a80fe05803d3a7506c605304febf3b80043e81b00be0080ac"
    "84c07406baf803eeebf58b1e6c04f43b1e6c0474f9ebc9be517c8a16617ccd13c3100001000080000001000000000000"
    "0000"
)
SECTOR = 512
BYTES = 1 << 20


def image(begin=0):
    """The bytes of a raw disk that counts from there on."""
    disk = bytearray(BYTES)
    disk[: len(CODE)] = CODE
    disk[SECTOR - 2 : SECTOR] = b"\x55\xaa"
    text = b"done %06d\n\0" % begin
    disk[SECTOR : SECTOR + len(text)] = text
    return bytes(disk)


def stored_count(disk):
    """What a disk says, from its first bytes."""
    return int(re.match(rb"done (\d+)", disk[SECTOR : 2 * SECTOR]).group(1))


def printed_numbers(lines):
    """All numbers on a console, but for one that is still being written."""
    return [int(n) for n in re.findall(r"^done (\d{6})", "\n".join(lines), re.M)]
