#!/usr/bin/env python3
"""Converts the layers of a Blixard backup into raw disk images, which it writes next to this file.

    restic -r REPOSITORY restore SNAPSHOT --target .
    python3 unpack.py

A disk is divided into pieces of 4096 ranges of 64 KiB. DISK/LANE/PIECE holds a piece's layers, whose names sort newest
first. A layer has one letter per range (D: data, Z: zeroes, a dot: see the older layers), and then the data.
"""

import json
import os
from pathlib import Path

RANGE_BYTES = 64 * 1024
PIECE_RANGES = 4096


def unpack(directory: Path, size: int) -> None:
    with open(f"{directory}.raw", "wb") as disk:
        for piece in directory.glob("*/*"):
            known: set[int] = set()
            for path in sorted(piece.iterdir()):
                with open(path, "rb") as layer:
                    for index, letter in enumerate(layer.read(PIECE_RANGES).decode()):
                        data = layer.read(RANGE_BYTES) if letter == "D" else b""
                        if index not in known and data.count(0) != len(data):
                            disk.seek((int(piece.name) * PIECE_RANGES + index) * RANGE_BYTES)
                            disk.write(data)
                        if letter != ".":
                            known.add(index)
        disk.truncate(size)
    print(f"{directory}.raw")


if __name__ == "__main__":
    os.umask(0o077)
    here = Path(__file__).parent
    manifest = json.loads((here / "manifest.json").read_text(encoding="utf-8"))
    for entry in [manifest, *manifest["attached"]]:
        unpack(here / Path(entry["disk"]).name, entry["disk_bytes"])
