#!/usr/bin/env python3
"""Tests how write_results.py puts results into the README."""
import re
import sys
import unittest

sys.dont_write_bytecode = True
import table  # noqa: E402
from write_results import README, with_results  # noqa: E402

TEXT = "<!-- results of a -->\n| old |\n|---|\n\nA note.\n\n<!-- results of b -->\n| kept |\n"
RATE = {"metric": "puts", "unit": "/s", "ours": 30_649.0, "etcd": 2260, "ratio": 13.56, "target": ">= 10 x",
        "met": True}
DELAY = {"metric": "  p99", "unit": "ns", "ours": 1.234e6, "target": "<= 900", "met": False}


class WriteResults(unittest.TestCase):
    def test_only_the_table_of_that_benchmark_is_replaced(self):
        self.assertEqual(with_results(TEXT, "a", [RATE, DELAY]), TEXT.replace("| old |\n|---|\n", (
            "| Measurement | Blixard | Baseline | Ratio | Target | Result |\n|---|---|---|---|---|---|\n"
            "| puts | 30,600/s | etcd: 2,260/s | 13.6 | ratio at least 10 | met |\n"
            "| … p99 | 1.23 ms | | | at most 900 ns | **missed** |\n")))

    def test_empty_columns_are_left_out(self):
        self.assertIn("| Measurement | Blixard | Target | Result |\n", with_results(TEXT, "a", [DELAY]))

    def test_a_result_at_a_limit_has_no_target_and_is_neither_met_nor_missed(self):
        rows = list(table.metric_rows({"results": [("memory", 0.3, table.LIMIT), ("rate", 8, ">= 10")]}))
        self.assertEqual([row["met"] for row in rows], [None, False])
        self.assertIn("| memory | 0.3 | | limit |\n| rate | 8 | at least 10 | **missed** |\n",
                      with_results(TEXT, "a", rows))

    def test_a_missing_result_or_place_is_an_error(self):
        self.assertRaisesRegex(ValueError, "no result for: puts", with_results, TEXT, "a", [{**RATE, "ours": None}])
        self.assertRaisesRegex(ValueError, "results of c", with_results, TEXT, "c", [RATE])

    def test_the_readme_has_a_place_for_each_benchmark(self):
        self.assertCountEqual(re.findall("<!-- results of (.*) -->", README.read_text()),
                              {row["program"] for row in table.rows_of(README.parent)})


if __name__ == "__main__":
    unittest.main()
