#!/usr/bin/env python3
"""The generated pages of the manual match the program. `reference_test.py --update` writes them again."""
import json
import pathlib
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN  # noqa: E402
from suite import main  # noqa: E402

REFERENCE = pathlib.Path(__file__).resolve().parents[3] / "apps/manual/reference"
# Each page, and a line that only a complete page has.
PAGES = {"commands": "### vm migrate", "settings": "`--data-dir DIR`", "metrics": "`blixard_vm_backup_test_passed`",
         "vm-settings": "`--user-data FILE`", "vm-states": "`snapshot restore`"}


def generated(page):
    return subprocess.run([BIN, "texts", page], text=True, stdout=subprocess.PIPE, check=True).stdout


def openapi():
    document = json.loads(generated("openapi"))
    document["info"]["version"] = "see `blixard --version`"
    return json.dumps(document, indent=1) + "\n"


class Reference(unittest.TestCase):
    def test_the_generated_pages_are_up_to_date(self):
        for page, expected in PAGES.items():
            with self.subTest(page):
                text = generated(page)
                self.assertIn(expected, text)
                self.assertEqual((REFERENCE / f"{page}.md").read_text(), text, "run reference_test.py --update")

    def test_the_committed_openapi_document_is_up_to_date(self):
        self.assertTrue((REFERENCE / "openapi.json").read_text() == openapi(), "run reference_test.py --update")


if __name__ == "__main__":
    if sys.argv[1:] == ["--update"]:
        for name in PAGES:
            (REFERENCE / f"{name}.md").write_text(generated(name))
        (REFERENCE / "openapi.json").write_text(openapi())
    else:
        main()
