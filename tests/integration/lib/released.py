"""Finds the released programs, which lie beside the checkout."""
import os
import pathlib
import unittest

SHARED = pathlib.Path(__file__).resolve().parents[4] / "shared"
# BLIXARD_RELEASED names another release by its commit, or a program by its absolute path.
WANTED = os.environ.get("BLIXARD_RELEASED", "d13cc1e")
RELEASED = WANTED if os.path.isabs(WANTED) else str(SHARED / f"compat/blixard-{WANTED}")

# Where the folder exists and lacks the program, the tests fail.
needs_release = unittest.skipUnless(SHARED.exists() or os.path.isabs(WANTED), "there is no folder ../shared")
