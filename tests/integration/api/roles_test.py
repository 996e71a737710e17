#!/usr/bin/env python3
"""Compares each command's `x-role` with what a cluster refuses. The web UI offers commands by it."""
import pathlib
import re
import shlex
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from api import Api  # noqa: E402
from harness import Case, Cluster, ctl, main, run  # noqa: E402

ROLES = ("viewer", "operator", "admin")
USERS = [("viewer", "default"), ("operator", "default"), ("admin", "default"), ("viewer", "*"), ("operator", "*")]
# The help's examples for these name what does not exist here, or have a flag that requires more than the command.
# Those without a line wait, or need a terminal, a file, a backup, a lost disk, three nodes or a LAN.
LINES = {
    **dict.fromkeys(("vm console", "vm import", "diff", "apply", "wait vm", "wait job", "backup detach",
                     "disk recover", "cluster maintain", "service create")),
    "vm create": "vm create other --stopped",
    "vm logs": "vm logs web",
    "vm copy": "vm copy web:/etc/hostname DIRECTORY/copied",
    "image add": "image add USER DIRECTORY/small --tenant default",
    "backup create": "backup create web DIRECTORY/web",
    "backup restore": "backup restore --vm web",
    "policy create": "policy create hourly --do snapshot --vm web --tenant default",
    "node drain": "node drain 1",
    "cluster rebalance": "cluster rebalance",
    "cluster report": "cluster report",
    "cluster backup": "cluster backup DIRECTORY/state",
    "access grant": "access grant carol viewer --tenant default",
    "access revoke": "access revoke carol --tenant default",
    "token create": "token create USER",
}


class Roles(Case):
    def test_a_command_is_refused_exactly_to_the_users_below_its_declared_role(self):
        nodes = Cluster(self.directory, ["--backend", "process", "--http", "127.0.0.1:0"])
        self.clusters.append(nodes)
        node = nodes.add()
        nodes.wait_ready()
        api = Api(node.ready["http"])
        self.addCleanup(api.close)
        declared = {one["x-command"]: one["x-role"] for path in api.description()["paths"].values()
                    for one in path.values() if "x-command" in one}
        helps = run("repl", "--connect", node.address, stdin="".join(f"help {name}\n" for name in declared),
                    env=nodes.client_env)[1]
        examples = dict(zip(declared, re.findall(r"^Example\n  (.*)", helps, re.MULTILINE), strict=True))
        lines = {name: line for name, line in (examples | LINES).items() if line}
        (self.directory / "small").write_bytes(bytes(range(256)) * 16)
        wrong = []
        for n, (role, tenant) in enumerate(USERS):
            api.ok("access/grant", name=f"user-{n}", role=role, tenant=tenant)
            env = {"BLIXARD_TOKEN": api.ok("token/create", name=f"user-{n}")["token"]}
            for name, line in lines.items():
                api.post("vm/create", name="web", stopped=True)
                api.post("policy/create", name="nightly", do="snapshot", vm="web", tenant="default")
                words = shlex.split(line.replace("USER", f"user-{n}").replace("DIRECTORY", str(self.directory)))
                # After many denials, the node slows the user down, and the client waits.
                error = ctl([node], *words, timeout=3, env=env)[1].get("error", {})
                needs = declared[name]
                may = ROLES.index(role) >= ROLES.index(needs["role"]) and (tenant == "*" or not needs["all_tenants"])
                if may == (error.get("code") == "permission_denied"):
                    wrong.append(f"{role} of {tenant}: {line}: {error}")
        self.assertEqual("\n".join(wrong), "")


if __name__ == "__main__":
    main()
