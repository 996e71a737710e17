#!/usr/bin/env python3
"""Checks that the web UI's modules do not import each other in a cycle. Needs neither a browser nor a build."""
import graphlib
import pathlib
import re
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

SITE = pathlib.Path(__file__).resolve().parents[3] / "apps/page/site"
COMMENT = re.compile(r"^\s*(?://[^\n]*|/\*.*?\*/)", re.M | re.S)
# Matches `import ... from 'PATH'`, `export ... from 'PATH'`, `import 'PATH'` and `import('PATH')`.
IMPORT = re.compile(r"""\b(?:from|import)\s*\(?\s*['"]([./][^'"]*\.js)['"]""")


def import_graph(site):
    """Maps each module under `site` to the modules that it imports. All paths are relative to `site`."""
    def resolve(module, path):
        target = site / path[1:] if path.startswith("/") else module.parent / path
        return str(target.resolve().relative_to(site))

    return {str(module.relative_to(site)):
            {resolve(module, path) for path in IMPORT.findall(COMMENT.sub("", module.read_text()))}
            for module in sorted(site.rglob("*.js"))}


def find_cycle(graph):
    """Returns the modules of one cycle in import order, with the first repeated at the end, or an empty list."""
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        return error.args[1][::-1]
    return []


def cycle_in(modules):
    """Writes `modules` (source text by path) to a temporary directory, and returns the set of modules in a cycle."""
    with tempfile.TemporaryDirectory(prefix="blixard-imports.") as directory:
        site = pathlib.Path(directory).resolve()
        for path, text in modules.items():
            (site / path).parent.mkdir(exist_ok=True)
            (site / path).write_text(text)
        return set(find_cycle(import_graph(site)))


class ImportsTest(unittest.TestCase):
    def test_the_web_ui_has_no_import_cycle(self):
        graph = import_graph(SITE)
        self.assertIn("lib/view.js", graph["main.js"], "the imports were not recognised")
        cycle = find_cycle(graph)
        self.assertFalse(cycle, "import cycle: " + " -> ".join(cycle))

    def test_a_cycle_is_found_through_every_form_of_import(self):
        for statement in ("import { a } from '../a.js';", "import {\n  a,\n} from \"../a.js\";", "import '/a.js';",
                          "export * from '../a.js';", "await import('../a.js');"):
            with self.subTest(statement):
                modules = {"a.js": "import { b } from './b.js';", "b.js": "import { c } from './lib/c.js';",
                           "lib/c.js": statement}
                self.assertEqual(cycle_in(modules), set(modules))

    def test_shared_imports_and_imports_in_comments_are_not_cycles(self):
        self.assertEqual(cycle_in({"a.js": "import './b.js';\nimport './c.js';", "b.js": "import './c.js';",
                                   "c.js": "// import './a.js';\n/** @param {import('./a.js').A} a */"}), set())


if __name__ == "__main__":
    main()
