#!/usr/bin/env python3
"""Tests that the release build has no fault points and ignores BLIXARD_FAULTS."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, main  # noqa: E402


class Release(Case):
    def test_reports_no_fault_points_and_ignores_a_configured_fault(self):
        cluster = self.cluster(1, env={"BLIXARD_FAULTS": "wal.sync=crash"})
        self.assertIs(cluster[0].ready["fault_points"], False)
        cluster.ok("kv", "put", "k", "v")


if __name__ == "__main__":
    main()
