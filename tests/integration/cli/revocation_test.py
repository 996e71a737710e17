#!/usr/bin/env python3
"""Tests what `token revoke` and `access offboard` show and ask in a terminal, and that scripts are not asked."""
import json
import pathlib
import sys

import pexpect

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, TIMEOUT, Case, environment, full, main, run  # noqa: E402
from node import expect_prompt  # noqa: E402


class Revocation(Case):
    def setUp(self):
        super().setUp()
        self.node = self.cluster(1)[0]
        for user, role in (("eve", "admin"), ("ci", "admin"), ("bob", "viewer")):
            self.node.ok("access", "grant", user, role, "--tenant", "*")

    def create(self, name, parent):
        code, out, err = run("token", "create", name, "-o", "json", env={"BLIXARD_TOKEN": parent["token"]})
        self.assertEqual(code, 0, err)
        return json.loads(out)["result"]

    def works(self, *tokens):
        return [run("whoami", env={"BLIXARD_TOKEN": token["token"]})[0] == 0 for token in tokens]

    def terminal(self, *words, token=None):
        env = environment(BLIXARD_TOKEN=token or self.node.login.token, TERM="xterm",
                          BLIXARD_HISTORY=str(self.directory / "history"))
        child = pexpect.spawn(BIN, list(words), env=env, timeout=TIMEOUT, encoding="utf-8", dimensions=(40, 200))
        self.addCleanup(child.close, force=True)
        return child

    def answer(self, terminal, text):
        """Returns what was shown before the question."""
        terminal.expect_exact("? [y/N] ")
        shown = terminal.before
        terminal.sendline(text)
        return shown

    def test_a_terminal_shows_what_will_end_and_a_token_can_be_kept(self):
        eve = self.node.ok("token", "create", "eve")
        ci = self.create("ci", eve)
        bob, other = self.create("bob", ci), self.create("bob", eve)
        for words in (("access", "offboard", "eve"), ("token", "revoke", eve["id"])):
            refused = self.terminal(*words)
            self.assertRegex(self.answer(refused, "n"),
                             f"(?s)will be revoked.*{bob['id']} +bob .* ci with token {ci['id']}")
            refused.expect("nothing was done")
        self.assertEqual(self.works(eve, ci, bob, other), [True] * 4)

        agreed = self.terminal("access", "offboard", "eve", "--keep", ci["id"])
        self.assertRegex(self.answer(agreed, "y"), f"(?s){other['id']}.*stay valid.*{bob['id']}")
        agreed.expect(f"revoked token {other['id']} of bob")
        self.assertEqual(self.works(eve, ci, bob, other), [False, True, True, False])

        code, out, err = run("token", "revoke", ci["id"], env={"BLIXARD_TOKEN": ci["token"]})
        self.assertEqual((code, sorted(out.splitlines()), err),
                         (0, sorted(f"revoked token {t['id']} of {t['name']}" for t in (ci, bob)), ""))
        self.assertEqual(self.works(ci, bob), [False, False])

    @full
    def test_a_viewer_gets_the_preview_in_the_shell_and_a_refusal_is_recorded(self):
        bob = self.node.ok("token", "create", "bob")
        child = self.create("bob", bob)
        grandchild = self.create("bob", child)
        shell = self.terminal("repl", token=bob["token"])
        expect_prompt(shell, r"bob@blixard n1 leader t\d+> ")
        shell.sendline("token revoke " + child["id"])
        self.assertRegex(self.answer(shell, "y"), f"\n{grandchild['id']} +bob ")
        shell.expect(f"revoked token {grandchild['id']} of bob")
        self.assertEqual(self.works(bob, child, grandchild), [True, False, False])

        self.assertEqual(run("access", "offboard", "eve", env={"BLIXARD_TOKEN": bob["token"]})[0], 4)
        [event] = self.node.ok("event", "list", "--kind", "access.offboard")["events"]
        self.assertEqual((event["who"], event["error"]), ("bob", "permission_denied"))


if __name__ == "__main__":
    main()
