"""Locates the released binaries, which are stored next to the checkout."""
import os
import pathlib
import unittest

SHARED = pathlib.Path(__file__).resolve().parents[4] / "shared"
# BLIXARD_RELEASED selects another release by its commit, or a binary by its absolute path.
WANTED = os.environ.get("BLIXARD_RELEASED", "d13cc1e")
RELEASED = WANTED if os.path.isabs(WANTED) else str(SHARED / f"compat/blixard-{WANTED}")

# If the directory exists but lacks the binary, the tests fail instead of being skipped.
needs_release = unittest.skipUnless(SHARED.exists() or os.path.isabs(WANTED), "there is no folder ../shared")
