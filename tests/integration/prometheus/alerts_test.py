#!/usr/bin/env python3
"""The alert rules in made-up situations, by promtool (Debian's prometheus)."""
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
    situations = (ALERTS / "rules_test.yml").read_text()

    def test_each_comes_when_it_should_and_not_otherwise(self):
        with tempfile.TemporaryDirectory(prefix="blixard-alerts.") as directory:
            # promtool compares annotations whole: what to do is not said twice.
            (pathlib.Path(directory) / "rules.yml").write_text(DESCRIPTION.sub("", self.rules))
            (pathlib.Path(directory) / "rules_test.yml").write_text(self.situations)
            code, said = promtool("test", "rules", f"{directory}/rules_test.yml")
        self.assertEqual(code, 0, said)

    def test_each_says_what_to_do_and_has_a_situation_in_which_it_comes(self):
        code, said = promtool("check", "rules", ALERTS / "rules.yml")
        self.assertEqual(code, 0, said)
        names = re.findall(r"- alert: (\w+)", self.rules)
        self.assertEqual(len(names), len(DESCRIPTION.findall(self.rules)))
        for name in names:
            with self.subTest(name):
                self.assertRegex(self.situations, rf"alertname: {name}\n +exp_alerts: \[{{")


if __name__ == "__main__":
    main()
