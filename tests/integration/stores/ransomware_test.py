#!/usr/bin/env python3
"""Follows the manual's page on ransomware with MinIO, and lets that server refuse reads and deletions."""
import json
import pathlib
import shutil
import subprocess
import time

from by_the_manual import ByTheManual, blocks_of  # adds lib/ to sys.path
from harness import BACKGROUND_TIMEOUT, eventually, fetch, free_port, full, main

PREPARE, COPY, RESTORE = blocks_of("ransomware.md")
TOOLS = ":".join(str(pathlib.Path.home() / ".cache/blixard" / name / "bin") for name in ("minio", "rclone"))
ADMIN, PASSWORD = "admin", "for-this-test"


class Bucket(ByTheManual):
    def setUp(self):
        super().setUp()
        if not all(shutil.which(tool, path=TOOLS) for tool in ("minio", "mc", "rclone")):
            self.skipTest("there is no server for S3: `scripts/deps integration` installs one with micromamba")
        self.address = f"127.0.0.1:{free_port()}"
        with open(self.directory / "minio.log", "ab") as log:
            server = subprocess.Popen(
                ["minio", "server", self.target, "--address", self.address], stdin=subprocess.DEVNULL, stdout=log,
                stderr=log, env={"PATH": TOOLS, "HOME": self.directory, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
                                 "MINIO_ROOT_USER": ADMIN, "MINIO_ROOT_PASSWORD": PASSWORD})
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        remote = {"TYPE": "s3", "PROVIDER": "Minio", "ENDPOINT": f"http://{self.address}", "ACCESS_KEY_ID": ADMIN,
                  "SECRET_ACCESS_KEY": PASSWORD}
        self.env |= {f"RCLONE_CONFIG_STORE_{key}": value for key, value in remote.items()}
        self.env |= {"PATH": f"{TOOLS}:{self.env['PATH']}", "AWS_EC2_METADATA_DISABLED": "true", "AWS_CA_BUNDLE": "",
                     "MC_UPDATE": "off", "MC_CONFIG_DIR": str(self.directory / "mc"),
                     "MC_HOST_store": f"http://{ADMIN}:{PASSWORD}@{self.address}"}
        never = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        self.examples |= {"s3://s3.example.com": f"s3+http://{self.address}", "/mnt/rescue": self.directory / "rescue",
                          "--at 02:00": f"--at {never} --zone UTC --test off"}
        self.init()
        self.create_web()
        eventually("MinIO is ready", lambda: fetch(self.address, "/minio/health/cluster")[0] == 200)
        self.shell(PREPARE)

    def objects(self):
        return [json.loads(line) for line in self.shell("mc ls --recursive --json store/backups").splitlines()]


class Ransomware(Bucket):
    def destroy_with_the_key_of_the_cluster(self):
        key = (self.directory / "secrets").read_text().rpartition("=")[2].strip()
        self.env["MC_HOST_stolen"] = f"http://cluster:{key}@{self.address}"
        largest = max(self.objects(), key=lambda one: one["size"])["key"]
        version = json.loads(self.shell(f"mc stat --json store/backups/{largest}"))["versionID"]
        (self.directory / "rule.json").write_text(json.dumps(
            {"Rules": [{"ID": "soon", "Status": "Enabled", "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}]}))
        for command in (f"rm --version-id {version} stolen/backups/{largest}", "version suspend stolen/backups",
                        "ilm rule import stolen/backups < rule.json", f"rm --force --purge stolen/backups/{largest}"):
            self.assertRegex(self.shell(f"mc {command}", succeeds=False), "Access Denied|forbidden")
        self.shell(f"mc cp -q rule.json stolen/backups/{largest}; mc rm --recursive --force stolen/backups/site")
        self.assertEqual(self.objects(), [])

    def test_the_site_returns_after_its_own_key_has_overwritten_and_deleted_the_backups(self):
        self.host.ok("policy", "run", "nightly")
        self.wait_for_backups()
        self.host.end()
        shutil.rmtree(self.host.data)
        before = int(time.time()) + 1
        eventually("that second is over", lambda: time.time() > before + 1)
        self.destroy_with_the_key_of_the_cluster()

        self.new_host(101)
        self.examples |= {"2027-01-02T00:00:00Z": time.strftime("%FT%TZ", time.gmtime(before)),
                          "/var/lib/blixard": self.host.data}
        self.shell(COPY)
        self.shell("mc ls stolen/backups", succeeds=False)
        state, vms = RESTORE.split("sudo blixard init\n")
        self.shell(state)
        self.init()
        self.shell(vms)
        self.assert_restored("web")


@full
class Refusals(Bucket):
    """restic 0.14 retries each refused request for 45 s."""

    def deny(self, action, key):
        policy = json.loads((self.directory / "cluster.json").read_text())
        policy["Statement"].append({"Effect": "Deny", "Action": [action], "Resource": [f"arn:aws:s3:::backups/{key}"]})
        (self.directory / "stricter.json").write_text(json.dumps(policy))
        self.shell("mc admin policy create store cluster stricter.json")

    def allow_again(self):
        self.shell("mc admin policy create store cluster cluster.json")

    def test_a_refused_read_is_quoted_and_is_not_damage(self):
        self.shell("blixard policy set nightly --cluster-state off --check-share all")
        first = self.back_up(self.host)
        self.back_up(self.host)  # the next backup needs the index of this one, which is in another file
        self.deny("s3:GetObject", max(self.objects(), key=lambda one: one["size"])["key"])
        self.assertRegex(self.shell("blixard backup run web", succeeds=False),
                         "(?s)answers with an error: Access Denied.*--check-share none")
        self.shell("blixard policy set nightly --check-share none")
        self.assertEqual(self.back_up(self.host)["path"], first["path"])
        self.assertEqual([is_good for _, is_good in self.listed(self.host)], [True] * 3)
        self.allow_again()
        self.host.ok("backup", "restore", "--vm", "web", "--as", "copy", timeout=BACKGROUND_TIMEOUT)
        self.assert_restored("copy")

    def test_a_refused_deletion_is_a_problem_until_a_later_run_succeeds(self):
        def problems():
            return " ".join(one["text"] for one in self.host.ok("problem", "list")["problems"])

        self.shell("blixard policy set nightly --cluster-state off --keep 1")
        first = self.back_up(self.host)
        (snapshot,) = (one["key"] for one in self.objects() if first["path"] + "/snapshots/" in one["key"])
        self.deny("s3:DeleteObject", snapshot)
        output = self.shell("blixard backup run web")
        self.assertRegex(output, "older backups were not deleted: .*Access Denied")
        self.assertEqual(output.count("deleted"), 1)
        self.assertIn((first["taken_ms"], True), self.listed(self.host))
        eventually("it is a problem", lambda: "were not deleted" in problems())
        self.allow_again()
        last = self.back_up(self.host)
        self.assertEqual(self.listed(self.host), [(last["taken_ms"], True)])
        eventually("the problem has ended", lambda: "were not deleted" not in problems())


if __name__ == "__main__":
    main()
