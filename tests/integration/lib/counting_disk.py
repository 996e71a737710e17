"""A 1 MiB disk image that boots almost instantly, because the whole guest fits in its boot sector.

The guest keeps a counter in the second sector. It increments the counter forever and prints "done N" on its console
after each value is written. A test can therefore see which disk a VM has, and that the VM writes to it.

    loop: read sector 1 (int 13h, 42h); add 1 to the six digits in it; write it back (43h)
          print it to COM1 (port 3f8h); wait for one clock tick; repeat

Under emulation the BIOS calls take a fifth of a core. A test that runs the guest for long, and does not depend on its
rate, uses the slow variant, which waits for four ticks.
"""
import re

CODE = bytes.fromhex(
    "31c08ed88ec08ed0bc007cfb8816617cb80042e83100bf0a80fe05803d3a7506c605304febf3b80043e81b00be0080ac"
    "84c07406baf803eeebf58b1e6c04f43b1e6c0474f9ebc9be517c8a16617ccd13c3100001000080000001000000000000"
    "0000"
)
WAIT = bytes.fromhex("8b1e6c04f43b1e6c0474f9")  # the part of CODE that halts until the BIOS clock has changed
SLOW_WAIT = bytes.fromhex("b90400f4e2fd").ljust(len(WAIT), b"\x90")  # mov cx, 4; hlt; loop; nop
SECTOR = 512
BYTES = 1 << 20


def image(begin=0, is_slow=False):
    """Returns a raw disk image whose counter starts at `begin`."""
    disk = bytearray(BYTES)
    disk[: len(CODE)] = CODE.replace(WAIT, SLOW_WAIT) if is_slow else CODE
    disk[SECTOR - 2 : SECTOR] = b"\x55\xaa"
    text = b"done %06d\n\0" % begin
    disk[SECTOR : SECTOR + len(text)] = text
    return bytes(disk)


def stored_count(disk):
    """Returns the counter stored in `disk`, which must hold at least the first two sectors."""
    return int(re.match(rb"done (\d+)", disk[SECTOR : 2 * SECTOR]).group(1))


def printed_numbers(lines):
    """Returns all numbers in the console lines, except one that is only partly printed."""
    return [int(n) for n in re.findall(r"^done (\d{6})", "\n".join(lines), re.M)]
