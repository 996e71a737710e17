"""An Ansible module that runs one command over the HTTP API.

The node's OpenAPI document says whether a command only reads and whether it has a dry run, so a new command needs no
change here.
"""
from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

from ..module_utils.api import Api, ApiError
from ..module_utils.task import ANSWER_TIMEOUT_SECONDS, Task

DOCUMENTATION = """
module: command
short_description: Run one command in a Blixard cluster
description:
  - Runs a command such as C(vm stop) or C(snapshot create), and changes nothing else of the object.
  - In check mode, a command that reads is run, and any other gets a dry run. If it has none, only the names of its
    parameters are checked.
  - A command that reads is never changed. Nor is one that finds a single VM as it would leave it, if it is
    C(vm create), C(vm set), C(vm start), C(vm stop), C(vm pause), C(vm suspend) or C(vm resume). All others are.
  - C(vm exec) and C(wait job) fail unless the exit code is 0.
  - It does not transfer files or follow streams. For C(apply) and C(diff), use M(blixard.cluster.stack).
extends_documentation_fragment: blixard.cluster.connection
options:
  command:
    description: The command without its arguments and flags, such as C(vm stop).
    type: str
    required: true
  parameters:
    description:
      - The arguments and flags, named as in the HTTP API. They are not logged, because they can contain secrets.
      - Add C(no_log) to the task if the result has a secret, such as a new token or a VM's C(env).
    type: dict
"""
EXAMPLES = """
- name: Stop a VM, and wait for it
  blixard.cluster.command:
    command: vm stop
    parameters: {name: shop/db, wait: stopped}
"""
RETURN = """
result:
  description: The result that the command prints with C(-o json).
  returned: if the command or its dry run has one
  type: dict
consequences:
  description: The guests that would stop and the data that would be lost, as sentences.
  returned: in check mode, if there are any
  type: list
  elements: str
"""

OPTIONS = {"command": {"required": True}, "parameters": {"type": "dict"}}
REPEATABLE = {"vm create", "vm set", "vm start", "vm stop", "vm pause", "vm suspend", "vm resume"}
# These change a VM, but none of its counters.
UNCOUNTED = {"renew_keys", "reset_variables", "ttl", "force"}
UNKNOWN_OUTCOMES = (None, "timeout", "connection_lost", "leadership_lost", "internal")


class Command:
    def __init__(self, api: Api, words: str, parameters: dict[str, Any]) -> None:
        """Raises ApiError if the cluster has no such command, or if it has other parameters."""
        self.api, self.path = api, "/".join(words.split())
        self.parameters = {key: value for key, value in parameters.items() if value is not None}
        methods = api.request("openapi.json")["paths"].get(f"/v1/{self.path}", {})
        self.reads = "post" not in methods
        operation = methods.get("get" if self.reads else "post", {})
        self.name = operation.get("x-command")
        if not self.name:
            raise ApiError("`command` is not a command of the HTTP API (hint: give only its name, such as `vm stop`, "
                           "and put its arguments into `parameters`)")
        if self.name in ("apply", "diff"):
            raise ApiError(f"`{self.name}` is not a single command (hint: use blixard.cluster.stack)")
        if list(operation["responses"].get("200", {}).get("content", ())) != ["application/json"]:
            raise ApiError(f"`{self.name}` returns a file or a stream (hint: use ansible.builtin.uri)")
        if self.reads:
            self.known = [one["name"] for one in operation["parameters"] if one["in"] == "query"]
            required = [one["name"] for one in operation["parameters"] if one.get("required")]
        else:
            schema = operation["requestBody"]["content"]["application/json"]["schema"]
            self.known, required = list(schema["properties"]), schema.get("required", [])
        mistakes = [f"has no parameter '{key}'" for key in self.parameters if key not in self.known]
        mistakes += [f"needs the parameter '{key}'" for key in required if key not in self.parameters]
        if mistakes:
            raise ApiError(f"`{self.name}` {mistakes[0]} (hint: its parameters are {', '.join(self.known)})")

    def get(self, path: str, parameters: dict[str, Any]) -> dict[str, Any]:
        query = [(key, one if isinstance(one, str) else json.dumps(one)) for key, value in parameters.items()
                 for one in (value if isinstance(value, list) else [value])]
        return self.api.request(f"{path}?{urlencode(query)}", timeout_seconds=ANSWER_TIMEOUT_SECONDS)

    def run(self) -> dict[str, Any]:
        if self.reads:
            return self.get(self.path, self.parameters)
        return self.api.request(self.path, self.parameters, ANSWER_TIMEOUT_SECONDS)

    def vm_before(self) -> dict[str, Any] | None:
        """Returns the VM that the command is about, if its counters will show whether the command has changed it."""
        if self.name not in REPEATABLE or UNCOUNTED & self.parameters.keys():
            return None
        try:
            named = {key: value for key, value in self.parameters.items() if key in ("name", "tenant")}
            vm: dict[str, Any] = self.get("vm/show", named)["result"]
            return vm
        except ApiError:  # it does not exist, or several VMs are meant
            return None


def is_same_vm(before: dict[str, Any] | None, after: dict[str, Any]) -> bool:
    return before is not None and all(before[key] == after.get(key) for key in ("id", "generation", "revision"))


def main() -> None:
    task = Task(OPTIONS, private="parameters")
    if not isinstance(task.private, (dict, type(None))):
        task.fail_json(msg="`parameters` must be a mapping, such as {name: web}")
    try:
        command = Command(task.connect(), task.params["command"], task.private or {})
    except ApiError as error:
        task.fail_json(msg=str(error))
    if task.check_mode and not command.reads:
        if "dry_run" not in command.known:
            task.exit_json(changed=True, msg=f"`{command.name}` has no dry run, so it was not tried")
        command.parameters["dry_run"] = True
        command.parameters.pop("wait", None)
    writes = not command.reads and not command.parameters.get("dry_run")
    before = command.vm_before()
    try:
        answer = command.run()
    except ApiError as error:
        # A command for several VMs has a result even if it fails for some.
        partial = {"result": error.answer["result"]} if "result" in error.answer else {}
        task.fail_json(msg=str(error), changed=writes and (error.code in UNKNOWN_OUTCOMES or bool(partial)), **partial)
    result = answer.get("result") or {}
    outcome = {"changed": (writes or task.check_mode and not command.reads) and not is_same_vm(before, result),
               "result": result, **task.passed_on(answer)}
    if command.name in ("vm exec", "wait job") and (result.get("exit_code") or result.get("signal")):
        task.fail_json(msg="the program has failed; `result` has its exit code and its output", **outcome)
    task.exit_json(**outcome)


if __name__ == "__main__":
    main()
