#!/usr/bin/env python3
"""Tests the alert rules against synthetic scenarios, using promtool from Debian's prometheus package."""
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

ALERTS = pathlib.Path(__file__).resolve().parents[3] / "metrics/alerts"
DESCRIPTION = re.compile(r" +description: >-\n(?: {12}\S.*\n)+")


def promtool(*words):
    done = subprocess.run(["promtool", *map(str, words)], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False)
    return done.returncode, done.stdout


class Alerts(unittest.TestCase):
    rules = (ALERTS / "rules.yml").read_text()
    scenarios = (ALERTS / "rules_test.yml").read_text()

    def test_each_alert_fires_exactly_when_it_should(self):
        with tempfile.TemporaryDirectory(prefix="blixard-alerts.") as directory:
            # promtool compares all annotations, so strip the descriptions instead of repeating them in the tests.
            (pathlib.Path(directory) / "rules.yml").write_text(DESCRIPTION.sub("", self.rules))
            (pathlib.Path(directory) / "rules_test.yml").write_text(self.scenarios)
            code, output = promtool("test", "rules", f"{directory}/rules_test.yml")
        self.assertEqual(code, 0, output)

    def test_each_alert_has_a_description_and_a_scenario_in_which_it_fires(self):
        code, output = promtool("check", "rules", ALERTS / "rules.yml")
        self.assertEqual(code, 0, output)
        names = re.findall(r"- alert: (\w+)", self.rules)
        self.assertEqual(len(names), len(DESCRIPTION.findall(self.rules)))
        for name in names:
            with self.subTest(name):
                self.assertRegex(self.scenarios, rf"alertname: {name}\n +exp_alerts: \[{{")


if __name__ == "__main__":
    main()
