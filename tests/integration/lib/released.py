"""Locates the programs of earlier releases, which are named blixard-COMMIT (tests/compat/README.md)."""
import os
import pathlib
import subprocess
import unittest

RELEASES = ("d13cc1e", "f3ebe34", "343664e", "eb9338e", "69aca02", "8cf9d70")  # oldest first
LEVEL_MIN = 5  # the feature level of the newest one
BESIDE_CHECKOUT = pathlib.Path(__file__).resolve().parents[4] / "shared/compat"
BUILT = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "blixard/releases"
DIRECTORY = pathlib.Path(os.environ.get("BLIXARD_RELEASES") or (BESIDE_CHECKOUT if BESIDE_CHECKOUT.exists() else BUILT))


def program(release):
    """`release` is a commit, or the absolute path of a program."""
    return release if os.path.isabs(release) else str(DIRECTORY.resolve() / f"blixard-{release}")


def why_unavailable(release):
    """A directory that was provided must be complete, so a program that it lacks is a failure and not a skip."""
    if DIRECTORY == BUILT and not os.path.isabs(release) and not os.path.exists(program(release)):
        return f"release {release} has not been built; run tests/compat/build-release {release}"
    if "not found" in subprocess.run(["ldd", program(release)], capture_output=True, text=True, check=False).stdout:
        return "the released program needs the libraries of Debian 12"
    return ""


def needs(release):
    reason = why_unavailable(release)
    return unittest.skipIf(reason, reason)


# For the tests that work with any release.
WANTED = os.environ.get("BLIXARD_RELEASED", RELEASES[-1])
RELEASED = program(WANTED)
needs_release = needs(WANTED)
