"""Reads and corrupts the write-ahead log of a stopped node."""
import json

from harness import run


def dump(node):
    """Returns the exit code and the records of `wal dump --json`."""
    code, out, _ = run("wal", "dump", "--json", str(node.data))
    return code, [json.loads(line) for line in out.splitlines()]


def entries(node):
    return [r for r in dump(node)[1] if r["type"] in ("normal", "conf")]


def flip(node, record, distance):
    """Flips one bit in the log file, `distance` bytes after the start of `record`."""
    path = node.data / record["file"]
    with open(path, "r+b") as file:
        file.seek(record["offset"] + distance)
        byte = file.read(1)[0]
        file.seek(-1, 1)
        file.write(bytes([byte ^ 0x10]))
