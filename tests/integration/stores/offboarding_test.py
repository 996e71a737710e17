#!/usr/bin/env python3
"""Follows the manual's page on someone who leaves."""
import shutil

from by_the_manual import ByTheManual, Host, blocks_of, join_test  # adds lib/ to sys.path
from harness import BACKGROUND_TIMEOUT, full, main, run

OFFBOARD, MOVE, RESTORE_OLD = blocks_of("offboarding.md")
NOT_ALLOWED = 4


class Offboarding(ByTheManual):
    def test_what_she_holds_or_has_created_ends_and_a_standalone_token_is_listed(self):
        self.init()
        self.shell("ssh-keygen -q -t ed25519 -N '' -C eve@laptop -f eve")
        self.create_web("--ssh-key", str(self.directory / "eve.pub"))
        for user in ("eve", "ci"):
            self.host.ok("access", "grant", user, "admin", "--tenant", "*")
        eve = {"BLIXARD_TOKEN": self.host.ok("token", "create", "eve")["token"]}
        ci = {"BLIXARD_TOKEN": run("token", "create", "ci", env=eve)[1].strip()}
        alone = {"BLIXARD_TOKEN": run("token", "create", "ci", "--standalone", env=eve)[1].strip()}
        invitation = join_test.JOIN_COMMAND.search(run("node", "invite", env=ci)[1])[1]

        ended, found, events = map(self.shell, OFFBOARD.splitlines())
        self.assertRegex(ended, r"(?s)revoked token \w{6} of ci\n.*may have kept them:\n.*\n\w{6} +ci .*\(standalone\)")
        self.assertIn("web", found)
        self.assertIn("1 key (eve@laptop)", self.host.root("vm", "show", "web"))
        self.assertIn("created for ci", events)
        code, output = Host(self.directory, 2).try_setup("join", invitation)
        self.assertNotEqual(code, 0)
        self.assertIn("revoked", output)
        self.host.ok("access", "grant", "eve", "viewer", "--tenant", "*")  # a new colleague
        self.assertEqual([run("vm", "list", env=who)[0] for who in (eve, ci, alone)], [NOT_ALLOWED, NOT_ALLOWED, 0])
        self.host.ok("token", "revoke", "ci")
        self.assertEqual(run("vm", "list", env=alone)[0], NOT_ALLOWED)

    @full
    def test_the_old_passphrase_opens_only_the_old_backups(self):
        self.host.env = {}  # the wrapper's repositories all have the same passphrase
        self.init()
        self.create_web()
        shutil.copy(self.restic.secrets, self.directory / "secrets")
        self.host.ok(*self.policy(), timeout=BACKGROUND_TIMEOUT)
        self.host.ok("policy", "run", "nightly")
        self.wait_for_backups()
        self.examples["/mnt/nas/backups"] = self.target
        self.shell("mkdir /mnt/nas/backups-2\n" + MOVE)
        self.wait_for_backups()

        self.assertIn("wrong passphrase", self.shell(RESTORE_OLD.replace("backups ", "backups-2 "), succeeds=False))
        self.shell(RESTORE_OLD)
        self.assert_restored("web-old")
        shutil.rmtree(self.target)
        self.shell("blixard backup restore --vm web --as web-new")
        self.assert_restored("web-new")


if __name__ == "__main__":
    main()
