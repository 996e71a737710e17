"""A sample cluster for the web UI tests: three nodes, twelve VMs, an admin (alice) and a viewer (bob)."""
import json
import os
import shlex

from harness import Cluster, run

PAGE_FLAGS = ["--page-dir", os.environ["PAGE_DIR"]] if "PAGE_DIR" in os.environ else []
VMS = [
    *(f"web-{n} --vcpus 2 --memory 1G --label app=shop --label env=prod --command 'sh -i +m' "
      f"--stop-timeout 1 --env 'PS1=\x1b[32mweb-{n}\x1b[m$ '" for n in (1, 2, 3)),
    *(f"api-{n} --vcpus 2 --memory 2G --label app=shop --label env=prod" for n in (1, 2)),
    *(f"ci-runner-{n} --vcpus 2 --memory 2G --label team=build" for n in (1, 2, 10)),
    "db --vcpus 4 --memory 4G --label app=shop --label env=prod",
    "grafana --memory 512M --label team=platform",
    "mail --memory 1G --label team=office",
    "staging --memory 2G --label app=shop --label env=staging --stopped",
]


class DemoCluster:
    """To test changes without rebuilding, set the environment variable `PAGE_DIR` to the web UI's directory."""

    size = 3
    vms = VMS

    def __init__(self, directory):
        self.nodes = Cluster(directory, ["--backend", "process", "--http", "127.0.0.1:0", "--vcpus", "24", *PAGE_FLAGS])

    def start(self):
        for _ in range(self.size):
            self.add_node()
        self.nodes.wait_ready().wait_voters()
        self.tokens = {}
        for name, role in (("alice", "admin"), ("bob", "viewer")):
            self.nodes.ok("access", "grant", name, role, "--tenant", "*")
            self.tokens[name] = self.nodes.ok("token", "create", name)["token"]
        for vm in self.vms:
            self.shell(f"blixard vm create {vm}" + ("" if "--command" in vm else " --command 'sleep infinity'"))

    def add_node(self, *flags):
        n = len(self.nodes.nodes) + 1
        return self.nodes.add("--name", f"host-{n}", "--memory", "16G", *flags)

    def shell(self, line):
        """Runs a `blixard ...` command line as alice, and returns its JSON result."""
        _, *words = shlex.split(line)
        env = {"BLIXARD_TOKEN": self.tokens["alice"], "BLIXARD_CONNECT": self.nodes[0].address}
        code, out, err = run("ctl", "-o", "json", *words, env=env)
        if code != 0:
            raise AssertionError(f"{line}: exit {code}, {out}{err}")
        return json.loads(out)["result"]

    def run_batch(self, lines):
        """Runs many commands as alice in one client process, and checks that all of them succeed."""
        code, out, err = run("ctl", "--jsonl", "--connect", self.nodes[0].address, stdin="\n".join(lines) + "\n",
                             env={"BLIXARD_TOKEN": self.tokens["alice"]})
        if code != 0 or out.count('"op":"ok"') != len(lines):
            raise AssertionError(f"exit {code}, {out[-500:]}{err}")

    def vm(self, name):
        return self.nodes.ok("vm", "show", name)
