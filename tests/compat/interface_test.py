#!/usr/bin/env python3
"""The program still has the commands, flags, JSON keys, metrics and routes of the previous release (README.md)."""
import json
import pathlib
import re
import sys
from collections.abc import Iterable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "integration/lib"))
from harness import Case, Cluster, Node, fetch, run  # noqa: E402
from ports import free_port  # noqa: E402
from released import RELEASES  # noqa: E402
from suite import main  # noqa: E402

Interface = dict[str, Any]  # "metrics" is a list of names; the other parts map a name to a list of words

RECORDINGS = pathlib.Path(__file__).with_name("recordings")
PROGRAMS = ("node", "repl", "ctl", "bench kv", "wal", "recover", "restore", "guest", "certs", "init", "join", "login")
# The objects that the recorded commands refer to.
SET_UP = ("vm create web --backend process --command 'sleep 600' --memory 64M --label a=b", "wait vm web --timeout 60",
          "kv put a 1", "disk create d --size 4M", "network create lan1 --subnet 10.99.0.0/24",
          "rule create r --to a=b --port 443", "quota set shop --vms 10",
          "service create s --select a=b --publish {port}:80")


def recorded() -> Interface:
    return json.loads((RECORDINGS / f"interface-{RELEASES[-1]}.json").read_text())


def ask(node: Node, commands: Iterable[str]) -> list[Any]:
    """Runs the commands in order, and returns their answers."""
    output = run("ctl", "--connect", node.address, "--jsonl", stdin="".join(f"{line}\n" for line in commands))[1]
    return [json.loads(line) for line in output.splitlines()]


def flags_in(text: str) -> list[str]:
    return sorted(set(re.findall(r"(?<![\w-])--?[a-z][a-z-]*", text)))


def keys_of(value: Any, prefix: str = "") -> set[str]:
    """Returns paths such as `vms.[].name`. A list is represented by its first element."""
    if isinstance(value, dict):
        return {path for key in value for path in {prefix + key} | keys_of(value[key], f"{prefix}{key}.")}
    return keys_of(value[0], prefix + "[].") if isinstance(value, list) and value else set()


def routes() -> dict[str, list[str]]:
    """Returns the parameters of each operation of the HTTP API, and the keys of each schema."""
    api = json.loads(run("texts", "openapi")[1])
    schemas = api["components"]["schemas"]
    found = {f"schema {name}": sorted(schemas[name].get("properties", {})) for name in schemas}
    for path, methods in api["paths"].items():
        for method, operation in methods.items():
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
            in_query = {parameter["name"] for parameter in operation.get("parameters", []) if "name" in parameter}
            found[f"{method} {path}"] = sorted(in_query | set(body.get("properties", {})))
    return found


def offered(directory: pathlib.Path) -> Interface:
    """Returns the interface of the program. Recorded commands are looked up too, because help hides short forms."""
    earlier = recorded()
    names = {name for name in earlier["commands"] if not name.startswith("blixard ")}
    commands = sorted(names | set(re.findall(r"(?m)^### (.*)$", run("texts", "commands")[1])))
    questions = list(earlier["json"])
    cluster = Cluster(directory, [])
    try:
        node = cluster.add()
        cluster.wait_ready()
        for answer in ask(node, (line.format(port=free_port()) for line in SET_UP)):
            assert answer["op"] == "ok", answer
        helps = zip(commands, ask(node, (f"help {name}" for name in commands)), strict=True)
        answers = zip(questions, ask(node, questions), strict=True)
        metrics = fetch(node.metrics, "/metrics")[1]
    finally:
        cluster.end()
    flags = {name: flags_in(answer["result"]["text"]) for name, answer in helps if answer["op"] == "ok"}
    flags |= {f"blixard {name}": flags_in(run(*name.split(), "--help")[1]) for name in PROGRAMS}
    return {"commands": flags,
            "json": {question: sorted(keys_of(answer.get("result"))) for question, answer in answers},
            "metrics": sorted(set(re.findall(r"(?m)^# TYPE (\S+)", metrics))),
            "routes": routes()}


def missing(old: Interface, new: Interface) -> list[str]:
    gone = [metric for metric in old["metrics"] if metric not in new["metrics"]]
    for part in ("commands", "json", "routes"):
        for name, words in old.get(part, {}).items():
            if name in new[part]:
                gone += [f"{name}: {word}" for word in words if word not in new[part][name]]
            else:
                gone.append(name)
    return gone


class Interfaces(Case):
    def test_nothing_of_the_previous_release_is_missing(self) -> None:
        self.assertEqual(missing(recorded(), offered(self.directory)), [])

    def test_each_kind_of_removal_is_noticed(self) -> None:
        new = offered(self.directory)
        new["metrics"].remove("blixard_build_info")
        del new["commands"]["kv cas"], new["routes"]["get /v1/vm/list"]
        new["commands"]["vm stop"].remove("--force")
        new["json"]["vm list"].remove("vms.[].phase")
        new["routes"]["post /v1/vm/create"].remove("memory")
        self.assertCountEqual(missing(recorded(), new),
                              ["blixard_build_info", "kv cas", "get /v1/vm/list", "vm stop: --force",
                               "vm list: vms.[].phase", "post /v1/vm/create: memory"])


if __name__ == "__main__":
    main()
