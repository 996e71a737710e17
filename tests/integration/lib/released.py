"""Locates the released binaries, which are stored next to the checkout."""
import os
import pathlib
import subprocess
import unittest

SHARED = pathlib.Path(__file__).resolve().parents[4] / "shared"
# BLIXARD_RELEASED selects another release by its commit, or a binary by its absolute path.
WANTED = os.environ.get("BLIXARD_RELEASED", "d13cc1e")
RELEASED = WANTED if os.path.isabs(WANTED) else str(SHARED / f"compat/blixard-{WANTED}")


def why_unavailable():
    """If the directory exists but lacks the binary, the tests fail instead of being skipped."""
    if not SHARED.exists() and not os.path.isabs(WANTED):
        return "there is no folder ../shared"
    if "not found" in subprocess.run(["ldd", RELEASED], capture_output=True, text=True, check=False).stdout:
        return "the released program needs the libraries of Debian 12"
    return ""


needs_release = unittest.skipIf(REASON := why_unavailable(), REASON)
