"""An Ansible module that sends a stack to `apply`, or to `diff` in check mode, and translates the plan that it gets."""
from __future__ import annotations

from typing import Any

from ..module_utils.api import ApiError
from ..module_utils.task import ANSWER_TIMEOUT_SECONDS, Task

DOCUMENTATION = """
module: stack
short_description: Make a Blixard cluster match a stack
description:
  - Does what C(blixard apply) does, and waits for the VMs. Supports check mode and diff mode.
  - A failed task counts as changed if the cluster has begun a change, or if the connection was lost meanwhile.
  - A document without the key C(stack) is refused if it would reset a setting that it omits. To change one thing of an
    object that is managed elsewhere, use M(blixard.cluster.command).
extends_documentation_fragment: blixard.cluster.connection
options:
  document:
    description:
      - The stack, as a mapping or as YAML text. It is not logged, because it can contain secrets.
      - It cannot refer to files or environment variables; use lookups. Write C($${) for a literal C(${).
    type: raw
    required: true
  prune:
    description: Delete the stack's objects that it no longer declares.
    type: bool
    default: false
  adopt:
    description: Take over declared objects that belong to no stack.
    type: bool
    default: false
  adopt_from:
    description: Take over declared objects that belong to this other stack.
    type: str
  replace:
    description: Create these VMs again if they cannot be changed in place. The old ones go to the trash.
    type: list
    elements: str
  restart:
    description: Restart the VMs whose changes need it, one VM of an anti-affinity group at a time.
    type: bool
    default: false
  delete_data:
    description: Also delete disks that the trash cannot keep.
    type: bool
    default: false
  timeout:
    description: The seconds after which a step without progress fails. The cluster's default is 15 minutes.
    type: int
"""
EXAMPLES = """
- name: Apply a file, and delete what it no longer declares
  blixard.cluster.stack:
    endpoints: [https://10.0.0.1:7080, https://10.0.0.2:7080]
    ca: ca.pem
    document: "{{ lookup('file', 'shop.yaml') }}"
    prune: true
"""
RETURN = """
plan:
  description: The result that C(blixard apply -o json) prints, with C(changes), C(failures) and C(notes).
  returned: unless the stack was refused or the connection was lost
  type: dict
consequences:
  description: The guests that would stop and the data that would be lost, as sentences.
  returned: in check mode, if there are any
  type: list
  elements: str
"""

PARAMETERS = {"document": {"type": "raw", "required": True}, "adopt_from": {},
              "replace": {"type": "list", "elements": "str"}, "timeout": {"type": "int"},
              **{flag: {"type": "bool", "default": False} for flag in ("prune", "adopt", "restart", "delete_data")}}


def label_of(change: dict[str, Any]) -> str:
    return f"{change['kind']} {'/'.join(filter(None, (change['tenant'], change['name'])))}"


def diff_of(change: dict[str, Any]) -> dict[str, str]:
    """Describes one change in the form that --diff shows."""
    label = label_of(change)
    effects = [key.replace("_", " ") for key in ("adopts", "restarts", "deletes_data") if change[key]]
    action = ", ".join([change["action"], *effects])
    before = [] if change["action"] == "create" else [label]
    after = [] if change["action"] == "delete" else [f"{label} ({action})"]
    for setting in change["settings"]:
        restart = {"yes": " (needs a restart)", "maybe": " (may need a restart)"}.get(setting["needs_restart"], "")
        before += [f"  {setting['key']}: {value}" for value in setting["old"]]
        new = ["(secret)"] if setting["secret"] else setting["new"] or ["(default)"]
        after += [f"  {setting['key']}: {value}{restart}" for value in new]
    return {"before_header": label, "before": "".join(f"{line}\n" for line in before),
            "after_header": action, "after": "".join(f"{line}\n" for line in after)}


def report(task: Task, answer: dict[str, Any]) -> dict[str, Any]:
    """Returns the task's result, also for the answer to an `apply` that has failed."""
    result = {"changed": False, **task.passed_on(answer)}
    if not (plan := answer.get("result")):
        return result
    # A change that has failed can have had an effect, such as a new VM that does not start.
    changes = [change for change in plan["changes"] if change["outcome"] != "skipped"]
    result |= {"changed": bool(changes), "plan": plan}
    return result | ({"diff": list(map(diff_of, changes))} if task._diff else {})


def refuse_resets(task: Task, plan: dict[str, Any]) -> None:
    """A document without a name owns nothing, so what it omits may be somebody else's setting, such as Terraform's."""
    for change in [] if plan["stack"] else plan["changes"]:
        omitted = [setting["key"] for setting in change["settings"] if setting.get("omitted")]
        if omitted and change["action"] == "change":
            task.fail_json(msg=f"{label_of(change)} would lose its {', '.join(omitted)}, which the document omits "
                               "(hint: blixard.cluster.command changes one thing, as with `vm stop` or `vm set`; to "
                               "manage the whole object here, give the document a `stack` name, and set `adopt`)")


def has_name(document: Any) -> bool:
    """Only the cluster parses text, so this is false for any text."""
    return isinstance(document, dict) and bool(document.get("stack"))


def main() -> None:
    task = Task(PARAMETERS, private="document")
    body = {key: task.params[key] for key in PARAMETERS if task.params[key] not in (None, [], "")}
    body["document"] = task.private
    api, is_applying = task.connect(), False
    try:
        if task.check_mode or not has_name(task.private):
            answer = api.request("diff", body, ANSWER_TIMEOUT_SECONDS)
            refuse_resets(task, answer["result"])
        if is_applying := not task.check_mode:
            answer = api.request("apply", body, ANSWER_TIMEOUT_SECONDS)
    except ApiError as error:
        if error.answer:
            task.fail_json(msg=str(error), **report(task, error.answer))
        task.fail_json(msg=f"{api.endpoint} did not answer: {error}; run the task again to finish it",
                       changed=is_applying)
    task.exit_json(**report(task, answer))


if __name__ == "__main__":
    main()
