#!/usr/bin/env python3
"""Tests backups to local servers: OpenSSH for SFTP, and rclone for S3 over TLS."""
import getpass
import os
import pathlib
import shutil
import socket
import subprocess

from backed_up import BackedUp  # adds lib/ to sys.path
import restic
from harness import eventually, free_port, main

SSHD = pathlib.Path("/usr/sbin/sshd")
# Debian's rclone is too old to serve S3, so scripts/deps installs a newer one here.
RCLONE = shutil.which("rclone", path=pathlib.Path.home() / ".cache/blixard/rclone/bin")


class Servers(BackedUp):
    def serve(self, port, *command):
        with open(self.directory / "server.log", "ab") as log:
            server = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)

        def listens():
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", port)) == 0

        eventually("the server listens", listens)
        return server

    def secrets(self, *parts):
        file = self.directory / "secrets"
        file.write_text(self.restic.secrets.read_text() + "".join(parts))
        return file

    def check_backup_restore_and_outage(self, cluster, server, url, secrets, directory):
        cluster.ok(*self.policy(to=url, secrets=secrets))
        run = self.back_up(cluster)
        self.assertEqual(restic.disk_in(directory / run["path"])[510:512], b"\x55\xaa")
        self.assertEqual(cluster.ok("backup", "restore", "--vm", "web", "--as", "back", "--stopped")["name"], "back")
        server.kill()
        server.wait()
        self.assertIn(f"the target {url} cannot be reached", self.refusal(cluster))

    def test_sftp_requires_the_known_host_key_and_the_given_client_key(self):
        if not SSHD.exists():
            self.skipTest("openssh-server is not installed")
        private, public = {}, {}
        for name in ("host", "client", "other"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.directory / name], check=True)
            private[name], public[name] = ((self.directory / (name + end)).read_text() for end in ("", ".pub"))
        port = free_port()
        (self.directory / "sshd_config").write_text(
            f"ListenAddress 127.0.0.1:{port}\nHostKey {self.directory}/host\n"
            f"AuthorizedKeysFile {self.directory}/client.pub\n"
            "PidFile none\nStrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\n"
            "Subsystem sftp internal-sftp\n")
        command = [SSHD, "-D", "-e", "-f", self.directory / "sshd_config"]
        if os.getuid() == 0 and not os.path.isdir("/run/sshd"):  # as root, sshd needs this directory
            if subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
                self.skipTest("there is no /run/sshd")
            command = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /run && mkdir /run/sshd && exec "$@"',
                       "sh", *command]
        server = self.serve(port, *command)
        url = f"sftp://{getpass.getuser()}@127.0.0.1:{port}{self.target}"
        cluster = self.stopped()

        def secrets(key, host):
            return self.secrets(private[key], "127.0.0.1 " + public[host])

        for key, host, cause in (("client", "other", "is not the expected one"), ("other", "host", "rejects the keys")):
            self.assertIn(cause, self.refusal(cluster, *self.policy(to=url, secrets=secrets(key, host))))
        self.check_backup_restore_and_outage(cluster, server, url, secrets("client", "host"), self.target)

    def test_s3_requires_a_trusted_certificate_and_the_given_keys(self):
        if not RCLONE:
            self.skipTest("there is no server for S3: `scripts/deps integration` installs one with micromamba")
        key, certificate = self.directory / "key.pem", self.directory / "certificate.pem"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", "/CN=s3", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out",
                        certificate], check=True, capture_output=True)
        port = free_port()
        (self.target / "bucket").mkdir()
        server = self.serve(port, RCLONE, "serve", "s3", self.target, "--addr", f"127.0.0.1:{port}", "--config", "",
                            "--cache-dir", self.directory / "cache", "--auth-key", "blixard-key,its/secret+key",
                            "--cert", certificate, "--key", key)
        url = f"s3://127.0.0.1:{port}/bucket/backups"
        cluster = self.stopped()
        keys, trusted = "AWS_ACCESS_KEY_ID=blixard-key\nAWS_SECRET_ACCESS_KEY=its/secret+key\n", certificate.read_text()
        for parts, cause in (([keys], "is not the expected one"),
                             ([keys.replace("+", "-"), trusted], "rejects the keys")):
            self.assertIn(cause, self.refusal(cluster, *self.policy(to=url, secrets=self.secrets(*parts))))
        self.check_backup_restore_and_outage(cluster, server, url, self.secrets(keys, trusted),
                                             self.target / "bucket/backups")


if __name__ == "__main__":
    main()
