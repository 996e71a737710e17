"""The base class of the web UI's tests.

All tests of a class share one cluster and one browser, so each test must restore the cluster's state. After each test,
the browser console must be free of errors, such as exceptions and violations of the Content Security Policy.

With the environment variable `PICTURES` set, the tests also regenerate the screenshots in apps/page/pictures.
With `SHOTS` set to a directory, they save a screenshot of every inspected screen there.
"""
import os
import pathlib
import shutil
import tempfile
import unittest

from browser import ENTER, ESCAPE, Browser
from demo_cluster import DemoCluster
from npm import modules_with

ROOT = pathlib.Path(__file__).resolve().parents[3]
DESKTOP, PHONE = (1280, 800), (390, 800)
AXE = """const done = arguments[0];
    axe.run({ resultTypes: ['violations'] }).then(({ violations }) => done(violations
      .map(({ id, nodes }) => `${id}: ${nodes[0].html.slice(0, 200)} ${nodes[0].failureSummary}`)));"""


class PageCase(unittest.TestCase):
    cluster_class = DemoCluster

    @classmethod
    def setUpClass(cls):
        directory = cls.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-test."))
        cls.addClassCleanup(shutil.rmtree, directory, ignore_errors=True)
        cls.demo = cls.cluster_class(directory)
        cls.addClassCleanup(cls.demo.nodes.end)
        cls.demo.start()
        cls.url = cls.demo.nodes[0].ready["http"]
        cls.b = Browser(directory)
        cls.addClassCleanup(cls.b.end)
        cls.b.go(cls.url)

    def setUp(self):
        self.b.screen(*DESKTOP)
        self.b.keys(ESCAPE)  # the previous test may have left a dialog open
        self.sign_in("alice")
        self.open("")

    def tearDown(self):
        self.assertEqual(self.b.console_errors(), [])
        requested = self.b.run("return performance.getEntriesByType('resource').map(entry => entry.name)")
        self.assertEqual([url for url in requested if not url.startswith(self.url)], [])

    def sign_in(self, name):
        found = self.b.sees(r"Sign in to|Sign out (\w+)")
        if found[1] == name:
            return
        if found[1]:
            self.b.click("Sign out " + found[1])
        self.b.fill("Token", self.demo.tokens[name] + ENTER)
        self.b.sees("Sign out " + name)

    def open(self, path):
        self.b.keys(ESCAPE)
        self.close_toasts()
        self.b.go(f"{self.url}/#/{path}")
        self.b.sees(".", "main h1")

    def close_toasts(self):
        self.b.run("document.querySelectorAll('.toast .close').forEach(button => button.click())")

    def keep_toasts(self):
        """Keeps success notifications open, so that they cannot time out on a slow machine."""
        def set_duration(ms):
            script = """const [ms, done] = arguments;
                import('/components/toasts.js').then(({ toastSettings }) => done(toastSettings.durationMs = ms));"""
            self.b.call("/execute/async", {"script": script, "args": [ms]})
        set_duration(3_600_000)
        self.addCleanup(set_duration, 8000)

    def screenshot(self, name):
        if "PICTURES" in os.environ:
            self.close_toasts()
            self.b.run("document.querySelector('.dialog-body')?.scrollTo(0, 0)")
            self.b.screenshot(ROOT / f"apps/page/pictures/{name}.png")

    def blixard(self, line):
        return self.demo.shell("blixard " + line)

    def inspect(self, name):
        """Checks the layout and the accessibility of what is shown."""
        b = self.b
        if not b.run("return 'axe' in window"):
            b.run((modules_with("axe-core@4.14.2") / "axe-core/axe.min.js").read_text())
        if "SHOTS" in os.environ:
            b.screenshot(pathlib.Path(os.environ["SHOTS"]) / f"{name.translate(str.maketrans('/?&', '___'))}.png")
        self.assertTrue(b.fits_width(), name)
        with self.subTest(name):
            self.assertEqual(b.call("/execute/async", {"script": AXE, "args": []}), [])

    def act(self, row, item):
        """Chooses an item from the menu of a table row."""
        self.b.click(f"Actions for {row}")
        self.b.click(item, ".menu button")

    def submit(self, button):
        """Submits the open form, and waits until it has closed."""
        self.b.click(button, "dialog .primary")
        self.b.sees("^$", "dialog")
