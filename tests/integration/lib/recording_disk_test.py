#!/usr/bin/env python3
"""Tests that recording_disk.py detects lost records."""
import pathlib
import sys
import tempfile
import types
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))
import recording_disk  # noqa: E402
from suite import main  # noqa: E402


class Consoles(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="blixard-records.")
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)
        self.nodes = [types.SimpleNamespace(number=n, data=self.directory / str(n)) for n in (1, 2)]
        self.records = recording_disk.Records(self.nodes, {"db": 7})

    def write_console(self, node, text, file="console.log"):
        path = self.directory / str(node) / "vms/7" / file
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def test_resuming_after_the_last_record_is_not_a_loss(self):
        self.write_console(1, "done 2\ndone 3\n")
        self.write_console(1, "found 000000\ndone 1\n", "console.log.1")
        self.write_console(2, "found 4\ndone 5\nfound 5\nfound 5\ndone 6\n")
        self.assertEqual(self.records.check(), [])
        self.assertEqual(self.records.done("db"), 6)

    def test_a_record_written_twice_is_a_loss(self):
        self.write_console(1, "found 0\ndone 1\ndone 2\ndone 3\n")
        self.write_console(2, "found 2\n")
        self.assertEqual(self.records.check(), [])
        self.write_console(2, "found 2\ndone 3\n")
        self.assertIn("and 3 to 3 on node 2", self.records.check()[0])

    def test_a_loss_is_detected_after_the_first_console_is_overwritten(self):
        self.write_console(1, "found 0\ndone 1\ndone 2\n")
        self.assertEqual(self.records.check(), [])
        self.write_console(1, "found 0\ndone 1\nfound 1\ndone 2\n")
        self.assertEqual(len(self.records.check()), 1)

    def test_a_disk_error_is_reported(self):
        self.write_console(2, "found 0\nfailed 1\n")
        self.assertEqual(self.records.check(), ["db has seen an error on node 2"])

    def test_reports_records_missing_from_a_disk(self):
        disk = bytearray(recording_disk.image())
        for record in (1, 2, 4, 5 + recording_disk.SLOTS):
            at = (record % recording_disk.SLOTS + 1) * recording_disk.BLOCK
            disk[at : at + recording_disk.BLOCK] = b"%06d" % record + b" " * 4090
        file = self.directory / "disk"
        file.write_bytes(disk)
        self.assertEqual(recording_disk.missing(file, 6), [3, 6])


if __name__ == "__main__":
    main()
