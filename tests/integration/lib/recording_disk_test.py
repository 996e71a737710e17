#!/usr/bin/env python3
"""What is to find lost records finds them: here some are lost."""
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

    def says(self, node, text, file="console.log"):
        path = self.directory / str(node) / "vms/7" / file
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def test_who_goes_on_behind_what_was_done_has_lost_nothing(self):
        self.says(1, "done 2\ndone 3\n")
        self.says(1, "found 000000\ndone 1\n", "console.log.1")
        self.says(2, "found 4\ndone 5\nfound 5\nfound 5\ndone 6\n")
        self.assertEqual(self.records.look(), [])
        self.assertEqual(self.records.done("db"), 6)

    def test_what_is_done_again_was_lost(self):
        self.says(1, "found 0\ndone 1\ndone 2\ndone 3\n")
        self.says(2, "found 2\n")
        self.assertEqual(self.records.look(), [])
        self.says(2, "found 2\ndone 3\n")
        self.assertIn("and 3 to 3 on node 2", self.records.look()[0])

    def test_also_where_the_first_console_is_gone(self):
        self.says(1, "found 0\ndone 1\ndone 2\n")
        self.assertEqual(self.records.look(), [])
        self.says(1, "found 0\ndone 1\nfound 1\ndone 2\n")
        self.assertEqual(len(self.records.look()), 1)

    def test_an_error_of_the_disk_is_one(self):
        self.says(2, "found 0\nfailed 1\n")
        self.assertEqual(self.records.look(), ["db has seen an error on node 2"])

    def test_records_that_are_not_on_a_disk_are_missing(self):
        disk = bytearray(recording_disk.image())
        for record in (1, 2, 4, 5 + recording_disk.SLOTS):
            at = (record % recording_disk.SLOTS + 1) * recording_disk.BLOCK
            disk[at : at + recording_disk.BLOCK] = b"%06d" % record + b" " * 4090
        file = self.directory / "disk"
        file.write_bytes(disk)
        self.assertEqual(recording_disk.missing(file, 6), [3, 6])


if __name__ == "__main__":
    main()
