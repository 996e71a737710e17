"""The base class of the tests that build a fresh copy of this checkout."""
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]


class FreshCheckout(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-build."))
        self.addCleanup(shutil.rmtree, self.directory)

    def copy_to(self, directory):
        """Copies the sources, with their uncommitted changes."""
        def unwanted(parent, names):
            return [name for name in names if parent == str(ROOT) and name.startswith(("build", ".data", ".cache"))]

        return shutil.copytree(ROOT, directory, symlinks=True, ignore=unwanted)

    def succeed(self, *words, **options):
        """Runs a command, shows its output as it arrives, and returns it."""
        lines = []
        with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, errors="replace", **options) as process:
            for line in process.stdout:
                sys.stderr.write(line)
                lines.append(line)
        self.assertEqual(process.returncode, 0, words)
        return "".join(lines)
