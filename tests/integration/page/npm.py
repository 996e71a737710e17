"""Installs an npm package that Debian lacks into the tests' cache."""
import shutil
import subprocess
import unittest

from debian_root import CACHE


def modules_with(package):
    """Returns a node_modules directory that has `package`, such as "axe-core@4.14.2"."""
    modules = CACHE / package / "node_modules"
    if not shutil.which("npm"):
        raise unittest.SkipTest("npm is not installed")
    if not (modules / ".package-lock.json").exists():
        subprocess.run(["npm", "install", "--prefix", modules.parent, "--ignore-scripts", "--no-audit", "--no-fund",
                        "--logs-max=0", package], check=True, stdout=subprocess.DEVNULL)
    return modules
