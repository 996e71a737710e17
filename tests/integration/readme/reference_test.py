#!/usr/bin/env python3
"""The generated pages of the manual match the program. `reference_test.py --update` writes them again."""
import json
import pathlib
import re
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN  # noqa: E402
from suite import main  # noqa: E402

REFERENCE = pathlib.Path(__file__).resolve().parents[3] / "apps/manual/reference"
# Each page, and a line that only a complete page has.
PAGES = {"commands": "### vm migrate", "settings": "`--data-dir DIR`", "metrics": "`blixard_vm_backup_test_passed`",
         "vm-settings": "`--user-data FILE`", "vm-states": "`snapshot restore`",
         "problem-kinds": "`access.open` (info)"}
ALERT_RULES = REFERENCE.parents[2] / "metrics/alerts/rules.yml"


def generated(page):
    return subprocess.run([BIN, "texts", page], text=True, stdout=subprocess.PIPE, check=True).stdout


def openapi():
    document = json.loads(generated("openapi"))
    document["info"]["version"] = "see `blixard --version`"
    return json.dumps(document, indent=1) + "\n"


def alert_rules():
    """Returns the Prometheus rules, in which BlixardProblem has the severity of each kind that is not a warning."""
    kinds = re.findall(r"^- `(\S+)` \((\w+)\):", generated("problem-kinds"), re.M)
    cases = [f'if eq $labels.kind "{kind}" }}}}{severity}' for kind, severity in kinds]
    template = "{{ " + "\n            {{- else ".join([*cases, "}}warning{{ end }}"])
    return re.sub(r"(?s)(?<=severity: >-\n {12}).*?\{\{ end \}\}", lambda _: template, ALERT_RULES.read_text())


class Reference(unittest.TestCase):
    def test_the_generated_pages_are_up_to_date(self):
        for page, expected in PAGES.items():
            with self.subTest(page):
                text = generated(page)
                self.assertIn(expected, text)
                self.assertEqual((REFERENCE / f"{page}.md").read_text(), text, "run reference_test.py --update")

    def test_the_committed_openapi_document_is_up_to_date(self):
        self.assertTrue((REFERENCE / "openapi.json").read_text() == openapi(), "run reference_test.py --update")

    def test_the_severities_in_the_prometheus_rules_are_up_to_date(self):
        self.assertEqual(ALERT_RULES.read_text(), alert_rules(), "run reference_test.py --update")


if __name__ == "__main__":
    if sys.argv[1:] == ["--update"]:
        for name in PAGES:
            (REFERENCE / f"{name}.md").write_text(generated(name))
        (REFERENCE / "openapi.json").write_text(openapi())
        ALERT_RULES.write_text(alert_rules())
    else:
        main()
