#!/usr/bin/env python3
"""Tests `scripts/run --demo`, in a network namespace that has only loopback."""
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, Case, full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
OFFLINE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec env --default-signal=INT "$@"', "sh"]


class Demo(Case):
    def demo(self, at="$ kill", action=lambda _: None):
        """Calls `action` at the line that starts with `at`. Returns the exit code and output, if nothing is left."""
        output, groups = "", []
        env = {**os.environ, "TMPDIR": self.directory, "BLIXARD_RUN_DIR": self.directory / "data",
               "BLIXARD_RUN_PROFILE": pathlib.Path(BIN).parents[1].name}
        with subprocess.Popen([*OFFLINE, ROOT / "scripts/run", "--demo"], env=env, text=True, process_group=0,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as demo:
            for line in demo.stdout:
                output += line
                if line.startswith(at):
                    for state in self.directory.glob("*/node*/vms/*/state.json"):
                        with contextlib.suppress(FileNotFoundError):  # of the migration's source
                            groups.append(json.loads(state.read_text()).get("cgroup", ""))
                    action(demo)
        self.assertTrue(groups, output)
        processes = subprocess.run(["pgrep", "-af", self.directory], capture_output=True, text=True, check=False).stdout
        self.assertEqual((os.listdir(self.directory), processes, list(filter(os.path.exists, groups))), ([], "", []))
        self.assertNotIn("Traceback", output)
        return demo.returncode, output

    def test_all_acknowledged_records_are_read_back(self):
        code, output = self.demo()
        self.assertEqual(code, 0, output)
        acknowledged, found = re.search(r"acknowledged: (\d+) records\non the disk: +(\d+) ", output).groups()
        self.assertEqual(found, acknowledged)
        self.assertGreaterEqual(int(found), 30)
        self.assertRegex(output, r"(?s)outage: .*identical.*bench kv.*entries per sync +\d.*is_leader.:true")

    @full
    def test_a_lost_write_fails_it(self):
        def erase_record(_):
            for replica in self.directory.glob("*/node*/disks/*/data"):
                with open(replica, "r+b") as file:
                    os.pwrite(file.fileno(), bytes(512), 7 * 512)

        code, output = self.demo(action=erase_record)
        self.assertEqual((code, output.splitlines()[-1]), (1, "the demo failed: acknowledged records are missing: 7"))

    @full
    def test_ctrl_c_leaves_nothing_behind(self):
        code, output = self.demo("$ blixard vm migrate", lambda demo: os.killpg(demo.pid, signal.SIGINT))
        self.assertEqual(code, 130, output)


if __name__ == "__main__":
    main()
