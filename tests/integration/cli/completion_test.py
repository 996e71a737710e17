#!/usr/bin/env python3
"""What bash and zsh complete, by the files that the package installs for them."""
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

import pexpect

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, TIMEOUT, environment  # noqa: E402
from suite import main  # noqa: E402

FILES = pathlib.Path(__file__).resolve().parents[3] / "apps/package"


class Completion(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="blixard-shell.")))
        (self.directory / "blixard").symlink_to(BIN)
        self.env = environment(PATH=f"{self.directory}:{os.environ['PATH']}", TERM="dumb")

    def by_bash(self, line):
        script = (f"source {FILES}/completion.bash; COMP_LINE='{line}' COMP_POINT={len(line)}; "
                  "_blixard blixard; printf '%s\\n' \"${COMPREPLY[@]}\"")
        said = subprocess.run(["bash", "--norc", "-c", script], env=self.env, capture_output=True, text=True,
                              timeout=TIMEOUT, check=True)
        return said.stdout.split()

    def test_bash_gets_words_and_flags(self):
        self.assertEqual(self.by_bash("blixard vm cr"), ["create"])
        self.assertIn("--memory", self.by_bash("blixard vm create web --"))

    def test_zsh_completes_a_word_that_is_begun(self):
        (self.directory / "_blixard").symlink_to(FILES / "completion.zsh")
        shell = pexpect.spawn("zsh", ["-f", "-i"], env=self.env, timeout=TIMEOUT, encoding="utf-8")
        self.addCleanup(shell.close, force=True)
        shell.sendline(f"fpath=({self.directory} $fpath); autoload -U compinit; compinit -D -u; PS1='re''ady> '")
        shell.expect_exact("ready> ")
        shell.send("blixard vm cr\t")
        shell.expect_exact("eate ")


if __name__ == "__main__":
    main()
