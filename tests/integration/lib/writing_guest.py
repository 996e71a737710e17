"""A Linux guest that writes numbered records to its disk and reports on its console which ones are durable.

It boots the default guest's kernel and initrd, with one extra file appended. The console shell runs that file at
startup (through `ENV`, which the kernel passes to init). Each record is written and synced before "done N" is
printed. At boot, "found N" reports the last number on the disk.
"""
import contextlib
import gzip
import itertools
import pathlib
import re
import socket
import threading
import time

import guests

BLOCK = 4096
WRITER = """
i=$(dd if=/dev/vda bs=512 count=1 2>/dev/null | tr -cd 0-9)
i=${i:-0}
echo "found $i"
while true; do
  i=$((i + 1))
  printf '%-4096d' $i >/tmp/record
  printf '%-512d' $i >/tmp/head
  dd if=/tmp/record of=/dev/vda bs=4096 seek=$i conv=notrunc,fsync 2>/dev/null &&
    dd if=/tmp/head of=/dev/vda conv=notrunc,fsync 2>/dev/null &&
    echo "done $i" || { echo "failed $i"; sleep 1; }
done
"""

# Writes to the disk "data" while it is attached, and prints "without" while it is not. It uses a private device node: a
# write to /dev/vdb just after a detach would create a regular file that hides the next disk.
PLUGGED = """
disk() {
  for b in /sys/block/vd*; do
    [ "$(cat $b/serial 2>/dev/null)" = data ] && tr : ' ' <$b/dev
  done
}
while true; do
  at=$(disk)
  [ -z "$at" ] && { echo "without"; sleep 1; continue; }
  rm -f /tmp/disk
  mknod /tmp/disk b $at
  i=$(dd if=/tmp/disk bs=512 count=1 2>/dev/null | tr -cd 0-9)
  i=${i:-0}
  echo "found $i"
  while [ "$(disk)" = "$at" ]; do
    i=$((i + 1))
    printf '%-4096d' $i >/tmp/record
    printf '%-512d' $i >/tmp/head
    dd if=/tmp/record of=/tmp/disk bs=4096 seek=$i conv=notrunc,fsync 2>/dev/null &&
      dd if=/tmp/head of=/tmp/disk conv=notrunc,fsync 2>/dev/null && echo "done $i" || break
  done
done
"""


def _cpio(files):
    """Returns a cpio archive in `newc` format, which the kernel unpacks."""
    out = b""
    for inode, (name, data) in enumerate([*files.items(), ("TRAILER!!!", b"")], 1):
        mode = 0o100755 if data else 0
        fields = [inode, mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name) + 1, 0]
        out += b"070701" + b"".join(b"%08X" % f for f in fields) + name.encode() + b"\0"
        out += b"\0" * (-len(out) % 4) + data
        out += b"\0" * (-len(out) % 4)
    return out


def flags(directory, files=None):
    """Builds the guest in `directory` and returns the `vm create` flags that boot it. `files` maps names to contents
    and replaces the record writer; the shell runs the file "writer" at startup.
    """
    guest = guests.make()
    initrd = pathlib.Path(directory) / "writing-guest.img"
    extra = _cpio(files or {"writer": WRITER.encode()})
    plain = (guest / "initrd.img").read_bytes()
    initrd.write_bytes(plain + b"\0" * (-len(plain) % 4) + gzip.compress(extra))
    return (
        "--kernel", str(guest / "vmlinuz"), "--initrd", str(initrd),
        "--append", f"{guests.KERNEL_ARGUMENTS} ENV=/writer", "--memory", "160M",
    )  # fmt: skip


def last(console, word):
    """Returns the highest number that the guest has printed after `word`, or 0 if there is none."""
    return max((int(n) for n in re.findall(rf"^{word} (\d+)", console, re.M)), default=0)


def records(file, upto):
    """Returns the records from 1 to `upto` that are missing from a replica's file."""
    with open(file, "rb") as disk:
        missing = []
        for i in range(1, upto + 1):
            disk.seek(i * BLOCK)
            if disk.read(BLOCK).split() != [str(i).encode()]:
                missing.append(i)
        return missing


class Caller:
    """Sends increasing numbers over one connection to an echo server in a guest. `broken` holds the error if the
    connection has failed.
    """

    def __init__(self, connection):
        self.last, self.broken = 0, None
        self.connection = connection
        connection.settimeout(None)
        threading.Thread(target=self.count, daemon=True).start()

    def hang_up(self):
        with contextlib.suppress(OSError):  # the connection is already closed
            self.connection.shutdown(socket.SHUT_RDWR)

    def count(self):
        try:
            with self.connection, self.connection.makefile("rb") as answers:
                for n in itertools.count(1):
                    self.connection.sendall(b"%d\n" % n)
                    if (answer := answers.readline()) != b"%d\n" % n:
                        raise ConnectionError(f"{n} was answered with {answer}")
                    self.last = n
                    time.sleep(0.02)
        except OSError as error:
            self.broken = error
