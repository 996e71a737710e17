"""Certificates of an authority of the users' own."""
import os
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]


class Certificates:
    """An authority in a folder of its own, made by scripts/certs."""

    def __init__(self, directory, *ids):
        self.directory = directory
        self.make(*ids)

    def make(self, *ids, days=None):
        env = {**os.environ, **({"BLIXARD_CERT_DAYS": str(days)} if days is not None else {})}
        subprocess.run(
            [ROOT / "scripts/certs", self.directory, *(str(i) for i in ids)],
            check=True,
            capture_output=True,
            env=env,
        )

    def files(self, name):
        """ca, certificate and key of `node-1`, `client`, ..."""
        return [self.directory / "ca.pem", self.directory / f"{name}.pem", self.directory / f"{name}.key"]

    def flags(self, name):
        names = ("--tls-ca", "--tls-cert", "--tls-key")
        return [str(w) for pair in zip(names, self.files(name)) for w in pair]

    def env(self, name):
        names = ("BLIXARD_TLS_CA", "BLIXARD_TLS_CERT", "BLIXARD_TLS_KEY")
        return {n: str(f) for n, f in zip(names, self.files(name))}
