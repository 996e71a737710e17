"""Local servers for backups: OpenSSH for SFTP, and rclone for S3 over TLS. They end with the test `case`."""
import os
import pathlib
import shutil
import socket
import subprocess

from harness import eventually, free_port

SSHD = pathlib.Path("/usr/sbin/sshd")
# Debian's rclone is too old to serve S3, so scripts/deps installs a newer one here.
RCLONE = shutil.which("rclone", path=pathlib.Path.home() / ".cache/blixard/rclone/bin")


def serve(case, port, *command):
    with open(case.directory / "server.log", "ab") as log:
        server = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    case.addCleanup(server.wait)
    case.addCleanup(server.kill)

    def listens():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    eventually("the server listens", listens)
    return server


def sftp(case):
    """Returns the process, its port, and the private and public keys of "host", "client" and "other"."""
    if not SSHD.exists():
        case.skipTest("openssh-server is not installed")
    private, public = {}, {}
    for name in ("host", "client", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", case.directory / name], check=True)
        private[name], public[name] = ((case.directory / (name + end)).read_text() for end in ("", ".pub"))
    port = free_port()
    (case.directory / "sshd_config").write_text(
        f"ListenAddress 127.0.0.1:{port}\nHostKey {case.directory}/host\n"
        f"AuthorizedKeysFile {case.directory}/client.pub\n"
        "PidFile none\nStrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\n"
        "Subsystem sftp internal-sftp\n")
    command = [SSHD, "-D", "-e", "-f", case.directory / "sshd_config"]
    if os.getuid() == 0 and not os.path.isdir("/run/sshd"):  # as root, sshd needs this directory
        if subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
            case.skipTest("there is no /run/sshd")
        command = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /run && mkdir /run/sshd && exec "$@"',
                   "sh", *command]
    server = serve(case, port, *command)
    return server, port, private, public


def s3(case, target, keys):
    """Serves the directories in `target` as buckets. Returns the process, its port and its certificate."""
    if not RCLONE:
        case.skipTest("there is no server for S3: `scripts/deps integration` installs one with micromamba")
    key, certificate = case.directory / "key.pem", case.directory / "certificate.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=s3", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out",
                    certificate], check=True, capture_output=True)
    port = free_port()
    server = serve(case, port, RCLONE, "serve", "s3", target, "--addr", f"127.0.0.1:{port}", "--config", "",
                   "--cache-dir", case.directory / "cache", "--auth-key", keys,
                   "--cert", certificate, "--key", key)
    return server, port, certificate.read_text()


def with_other_keys(case, server, keys):
    """Restarts a server of s3() so that it accepts only these keys. Returns the new process."""
    command = list(server.args)
    command[command.index("--auth-key") + 1] = keys
    server.kill()
    server.wait()
    return serve(case, int(command[command.index("--addr") + 1].split(":")[1]), *command)
