"""Creates certificates from a user-managed certificate authority (CA)."""
import os
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]


class Certificates:
    """A CA in its own directory, created by scripts/certs."""

    def __init__(self, directory, *ids):
        self.directory = directory
        self.make(*ids)

    def make(self, *ids, days=None):
        """With negative `days`, the certificates expired that long ago."""
        env = {**os.environ, **({"BLIXARD_CERT_DAYS": str(max(days, 1))} if days is not None else {})}
        earlier = ["faketime", "-f", f"{days - 1}d"] if days is not None and days < 0 else []
        subprocess.run(
            [*earlier, ROOT / "scripts/certs", self.directory, *(str(i) for i in ids)],
            check=True,
            capture_output=True,
            env=env,
        )

    def files(self, name):
        """Returns the CA, certificate and key files for `name` (`node-1`, `client`, ...)."""
        return [self.directory / "ca.pem", self.directory / f"{name}.pem", self.directory / f"{name}.key"]

    def flags(self, name):
        names = ("--tls-ca", "--tls-cert", "--tls-key")
        return [str(w) for pair in zip(names, self.files(name)) for w in pair]

    def env(self, name):
        names = ("BLIXARD_TLS_CA", "BLIXARD_TLS_CERT", "BLIXARD_TLS_KEY")
        return {n: str(f) for n, f in zip(names, self.files(name))}


def make_server_certificate(directory):
    """Creates server.pem and server.key for a server on loopback. The certificate is its own CA, and is returned."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost",
                    "-keyout", "server.key", "-out", "server.pem"], cwd=directory, check=True, capture_output=True)
    return directory / "server.pem"
