#!/usr/bin/env python3
"""Tests the jobs that a node starts by itself, on a cluster that `init` has made: there, a nameless caller has no role.
"""
import time

from by_the_manual import ByTheManual  # adds lib/ to sys.path
import counting_disk
from clock import shifted_clock_env
from harness import BACKGROUND_TIMEOUT, eventually, main


class Scheduled(ByTheManual):
    def test_a_policy_takes_its_snapshot_and_another_restores_and_boots_its_backup(self):
        self.init()
        self.content = counting_disk.image()
        self.create_web()
        at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        self.host.ok("policy", "create", "daily", "--do", "snapshot", "--vm", "web", "--at", at, "--zone", "UTC")
        self.host.ok(*self.policy("--cluster-state", "off"))
        self.host.ok("policy", "set", "nightly", "--test", "on", "--expect", "done")
        for name in ("daily", "nightly"):
            eventually("it is scheduled", lambda name=name: self.host.ok("policy", "show", name)["next_ms"])
        self.host.terminate()
        self.host.env = {**self.host.env, **shifted_clock_env(13, self.directory)}
        self.host.start()

        def verdicts():
            code, answer = self.host.ctl("policy", "show", "nightly")
            return code == 0 and [row["test"]["result"] for row in answer["result"]["covers"] if row["test"]]

        self.assertEqual(eventually("the backup has been tested", verdicts, BACKGROUND_TIMEOUT), ["passed"])
        [snapshot] = eventually("the snapshot is taken", lambda: self.host.ok("snapshot", "list")["snapshots"])
        self.assertRegex(snapshot["name"], "^web@daily-")


if __name__ == "__main__":
    main()
