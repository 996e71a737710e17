"""A disk image that is full of data, and whose guest writes all over it as fast as it can.

The guest fits in the boot sector. Its write number N stores N in the sector `sector_of(N)`, and is complete before the
next one begins. These sectors are 128 KiB apart, so every cluster that changes is followed by one that does not. A copy
holds one instant if it equals the disk after the first N writes, for some N. The guest starts from 1 at every boot.
"""
import functools
import random
import struct

SECTOR = 512
SLOTS = 512
SLOT_SECTORS = 256
STRIDE = 197  # odd, so that any SLOTS writes in a row reach all slots
BYTES = SLOTS * SLOT_SECTORS * SECTOR
PACKET = 0x7C40  # the address of the BIOS's disk address packet
LOOP = b"".join([
    bytes.fromhex("66ff060080 66a10080"),  # inc dword [8000h]; mov eax, [8000h]
    bytes.fromhex("6669c0") + struct.pack("<I", STRIDE),  # imul eax, STRIDE
    bytes.fromhex("6625") + struct.pack("<I", SLOTS - 1),  # and eax, SLOTS - 1
    bytes.fromhex("66c1e008 6640"),  # shl eax, 8; inc eax
    bytes.fromhex("66a3") + struct.pack("<H", PACKET + 8),  # mov [the packet's sector], eax
    bytes.fromhex("b80043 be") + struct.pack("<H", PACKET) + bytes.fromhex("b280 cd13"),  # int 13h, 43h: write
])
CODE = bytes.fromhex("31c0 8ed8") + LOOP + struct.pack("<Bb", 0xEB, -len(LOOP) - 2)  # ds = 0; LOOP for ever


def sector_of(number):
    return number * STRIDE % SLOTS * SLOT_SECTORS + 1


@functools.cache
def image():
    disk = bytearray(random.Random(1).randbytes(1 << 20) * (BYTES >> 20))
    packet = struct.pack("<HHHHQ", 16, 1, 0x8000, 0, 0)  # one sector, from 0:8000h
    disk[:SECTOR] = (CODE.ljust(PACKET - 0x7C00, b"\0") + packet).ljust(SECTOR - 2, b"\0") + b"\x55\xaa"
    for number in range(SLOTS):
        struct.pack_into(f"{SECTOR}x", disk, sector_of(number) * SECTOR)
    return bytes(disk)


def writes_in(disk):
    """Returns the number of the last write that the disk has."""
    return max(struct.unpack_from("<I", disk, sector_of(number) * SECTOR)[0] for number in range(SLOTS))


def wrong_sectors(copy):
    """Returns the sectors in which the copy differs from the disk as it was after the copy's last write."""
    last = writes_in(copy)
    expected = bytearray(image())
    for number in range(max(1, last - SLOTS + 1), last + 1):
        struct.pack_into("<I", expected, sector_of(number) * SECTOR, number)
    if copy == expected:
        return []
    return [at // SECTOR for at in range(0, max(BYTES, len(copy)), SECTOR)
            if copy[at:at + SECTOR] != expected[at:at + SECTOR]]
