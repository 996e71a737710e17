"""The pattern that the walk's guest writes all the time, and the check that a copy holds one instant of it.

A disk has LEVELS counters, each in the first sector of a cluster of its own. The disk's write number N reads the
counter whose level is the number of trailing zero bits of N, and writes it back increased by one:

    write   1 2 3 4 5 6 7 8
    level   0 1 0 2 0 1 0 3

So the sum of the counters is the number of writes, and it determines what each counter must be. The guest continues
from that sum after a boot, and it never repairs a counter: a VM that starts from a torn copy stays torn. The low levels
change during every copy. The high levels change so rarely that a write which a replica or an incremental backup has
missed remains visible. All other sectors hold fixed data, and every second cluster never changes.

A round writes once to each disk, to the system disk last. Every write records the number of its round, which is that of
the system disk's write. That ties the disks of a VM together.
"""
import struct
import typing

SECTOR = 512
CLUSTER = 64 << 10
LEVELS = 16
BYTES = 2 * LEVELS * CLUSTER
FILLER = 0x80  # plus the number of the cluster
TORN = "a disk is torn"
RECORD = struct.Struct("<IIIBB")
FILLED = b"".join(bytes(SECTOR).ljust(CLUSTER, bytes([FILLER + cluster])) for cluster in range(BYTES // CLUSTER))


class Record(typing.NamedTuple):
    """The beginning of a counter's sector. All but `count` describe the last write to it."""
    count: int = 0
    round: int = 0
    boot: int = 0  # the writes that the guest found on this disk when it booted
    drive: int = 0  # 1 for the system disk; a round begins with the highest
    drives: int = 0  # the number of disks in the round


class Progress(typing.NamedTuple):
    """How far the guest has got on one disk."""
    writes: int = 0
    last: Record = Record()

    def flushed(self):
        """Returns what is durable if a replica has this. The guest has no write cache, and waits for each write."""
        return self._replace(writes=max(self.writes - 1, 0))


def level_of(write):
    return min((write & -write).bit_length(), LEVELS) - 1


def offset_of(level):
    return BYTES - (2 * level + 1) * CLUSTER


def counts_after(writes):
    return [(writes + (1 << level)) >> (level + 1) for level in range(LEVELS - 1)] + [writes >> (LEVELS - 1)]


def records_in(data):
    return [Record(*RECORD.unpack_from(data, offset_of(level))) for level in range(LEVELS)]


def progress_of(data):
    records = records_in(data)
    writes = sum(record.count for record in records)
    return Progress(writes, records[level_of(writes)]) if writes else Progress()


def is_partly_written(found, expected):
    return all(found[at:at + SECTOR] in (bytes(SECTOR), expected[at:at + SECTOR])
               for at in range(0, len(found), SECTOR))


def of_content(data, blank):
    """Yields (kind, detail) unless the disk equals `blank` after some number of writes.

    Before its first write, a disk may lack any of its data, because the guest has yet to fill it.
    """
    records, writes = records_in(data), progress_of(data).writes
    if (counts := [record.count for record in records]) != counts_after(writes):
        yield TORN, f"its counters are {counts}, but {writes} writes leave {counts_after(writes)}"
    counters, wrong = set(map(offset_of, range(LEVELS))), []
    for at in range(0, len(data), CLUSTER):
        found, expected = data[at:at + CLUSTER], blank[at:at + CLUSTER] or bytes(CLUSTER)  # it may have grown
        start = RECORD.size if at in counters else 0
        if found[start:] != expected[start:] and (writes or not is_partly_written(found, expected)):
            wrong.append(at // CLUSTER)
    if wrong:
        yield "wrong data", f"{len(wrong)} clusters differ, first {wrong[:5]}"


def of_age(found, flushed):
    """Yields (kind, detail) if a disk lacks flushed writes, even if a guest has since booted and written more."""
    if found.writes < flushed.writes:
        yield "flushed writes are missing", f"it has {found.writes} of {flushed.writes}"
    elif flushed.last.boot != found.last.boot < flushed.writes and found.writes > flushed.last.boot:
        yield "flushed writes are missing", f"the guest booted with {found.last.boot} of {flushed.writes}"


def of_instant(system, attached):
    """Yields (kind, detail) unless the disks, each given as its Progress, are from the same instant."""
    rounds = [disk.last.round for disk in sorted(attached, key=lambda disk: disk.last.drive)]
    is_ahead = any(number > system.writes + 1 for number in rounds)
    is_behind = system.last.drives > 1 and [system.writes, *rounds] != sorted([system.writes, *rounds])
    if is_ahead or is_behind:
        yield "disks are from different instants", f"the system disk is at round {system.writes}, others at {rounds}"
