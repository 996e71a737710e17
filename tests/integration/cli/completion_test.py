#!/usr/bin/env python3
"""Tests bash and zsh completion, using the files that the package installs."""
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

    def bash_completions(self, line):
        script = (f"source {FILES}/completion.bash; COMP_LINE='{line}' COMP_POINT={len(line)}; "
                  "_blixard blixard; printf '%s\\n' \"${COMPREPLY[@]}\"")
        result = subprocess.run(["bash", "--norc", "-c", script], env=self.env, capture_output=True, text=True,
                                timeout=TIMEOUT, check=True)
        return result.stdout.split()

    def test_bash_completes_commands_and_flags(self):
        self.assertEqual(self.bash_completions("blixard vm cr"), ["create"])
        self.assertIn("--memory", self.bash_completions("blixard vm create web --"))

    def test_zsh_completes_a_partial_word(self):
        (self.directory / "_blixard").symlink_to(FILES / "completion.zsh")
        shell = pexpect.spawn("zsh", ["-f", "-i"], env=self.env, timeout=TIMEOUT, encoding="utf-8")
        self.addCleanup(shell.close, force=True)
        shell.sendline(f"fpath=({self.directory} $fpath); autoload -U compinit; compinit -D -u; PS1='re''ady> '")
        shell.expect_exact("ready> ")
        shell.send("blixard vm cr\t")
        shell.expect_exact("eate ")


if __name__ == "__main__":
    main()
