"""A backup target on the test's LAN: an SFTP server in its own network namespace, behind a slow link."""
import contextlib
import pathlib
import socket
import subprocess
from collections.abc import Iterator

import lan
from harness import eventually

ADDRESS = f"{lan.PREFIX}200"
MEGABITS = 50
# As root, sshd needs /run/sshd. The script waits until its link has been moved into the new namespace.
SCRIPT = f"""mount -t tmpfs tmpfs /run; mkdir /run/sshd; echo ready; read -r _
ip address add {ADDRESS}/24 dev eth0; ip link set eth0 up
tc qdisc add dev eth0 root tbf rate {MEGABITS}mbit burst 128k latency 100ms
exec /usr/sbin/sshd -D -e -f "$0" """


def _listens() -> bool:
    with socket.socket() as client:
        client.settimeout(1)
        return client.connect_ex((ADDRESS, 22)) == 0


@contextlib.contextmanager
def serve(directory: pathlib.Path) -> Iterator[tuple[str, str]]:
    """Yields the URL of a target below `directory`, and the text of its secrets file."""
    (directory / "backups").mkdir(parents=True)
    for name in ("host", "client"):
        lan.sh("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name)
    (directory / "sshd_config").write_text(
        f"ListenAddress {ADDRESS}\nHostKey {directory}/host\nAuthorizedKeysFile {directory}/client.pub\nPidFile none\n"
        "StrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nLogLevel FATAL\n"
        "Subsystem sftp internal-sftp\n")
    # The server is the init of a pid namespace, so that its sessions end with it.
    command = ["unshare", "--net", "--mount", "--pid", "--kill-child", "sh", "-ec", SCRIPT,
               f"{directory}/sshd_config"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as server:
        try:
            assert server.stdin and server.stdout
            server.stdout.readline()
            lan.sh("ip", "-batch", "-", input=f"link add nas type veth peer name eth0 netns {server.pid}\n"
                   "link set nas master lan up\n")
            lan.sh("tc", *f"qdisc add dev nas root tbf rate {MEGABITS}mbit burst 128k latency 100ms".split())
            server.stdin.write(b"\n")
            eventually("the SFTP server listens", _listens)
            keys = (directory / "client").read_text() + f"{ADDRESS} {(directory / 'host.pub').read_text()}"
            yield f"sftp://root@{ADDRESS}{directory}/backups", f"RESTIC_PASSWORD=of a test\n{keys}"
        finally:
            server.kill()
