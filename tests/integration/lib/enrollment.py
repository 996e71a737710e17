"""Gives the tests the cluster that users have: made by `init` and `join`, with TLS and roles.

harness.Node calls this module when a node bootstraps or joins. Root on the first host creates the user USER, an admin
of all tenants, who logs in; every client of the test then acts as that user. A test that needs another kind of cluster
says why with `without_init`.
"""
import json
import os
import pathlib
import re

from program import eventually, run

USER = "tester"


class Login:
    """The saved login of USER on one cluster."""

    def __init__(self, directory):
        self.env = {"XDG_CONFIG_HOME": str(pathlib.Path(directory) / "login")}
        self.ca_file = pathlib.Path(directory) / "cluster-ca.pem"
        self.token = None

    def create(self, first):
        """Follows what `init` prints, as root on the first host."""
        def as_root(*words):
            return eventually(f"root can run {words}", lambda: first.as_root(*words)[1].get("result"))

        as_root("access", "grant", USER, "admin", "--tenant", "*")
        self.token = as_root("token", "create", USER)["token"]
        self.ca_file.write_bytes((first.data / "tls/ca.pem").read_bytes())
        succeed("login", stdin=self.token, env=self.env)

    def invite(self, number, addresses):
        """Returns a join token for the node with this id."""
        def attempt():
            _, out, _ = run("ctl", "--connect", addresses, "-o", "json", "node", "invite", "--id", str(number),
                            env=self.env)
            answer.update(json.loads(out))
            return re.search(r"blx1\w+", out)

        answer = {}
        return eventually(lambda: f"node {number} is invited: {answer}", attempt)[0]


def succeed(*words, **options):
    code, out, err = run(*words, **options)
    assert code == 0, (words, code, out, err)


def set_up(node, *words):
    """Runs `init` or `join` on the node's host. The node still gets its settings as flags, so that tests can change
    them.
    """
    node.config.unlink(missing_ok=True)
    succeed(*words, "--config", str(node.config), "--data-dir", str(node.data), "--address", node.address,
            program=node.program, env={"XDG_CONFIG_HOME": os.devnull, **node.env})
