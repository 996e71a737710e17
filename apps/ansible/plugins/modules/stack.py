"""An Ansible module that sends a stack to `apply`, or to `diff` in check mode, and translates the plan that it gets."""
from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.api import Api, ApiError

DOCUMENTATION = """
module: stack
short_description: Make a Blixard cluster match a stack
description:
  - Does what C(blixard apply) does, and waits for the VMs. Supports check mode and diff mode.
  - A failed task counts as changed if the cluster has begun a change, or if the connection was lost meanwhile.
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

CONNECTION = {"endpoints": {"type": "list", "elements": "str"}, "token": {"no_log": True}, "ca": {"type": "path"}}
PARAMETERS = {"document": {"type": "raw", "required": True, "no_log": True}, "adopt_from": {},
              "replace": {"type": "list", "elements": "str"}, "timeout": {"type": "int"},
              **{flag: {"type": "bool", "default": False} for flag in ("prune", "adopt", "restart", "delete_data")}}
# The node is silent until it has finished, and ends steps without progress itself. This is for a node that hangs.
ANSWER_TIMEOUT_SECONDS = 6 * 3600


def diff_of(change: dict[str, Any]) -> dict[str, str]:
    """Describes one change in the form that --diff shows."""
    name = "/".join(filter(None, (change["tenant"], change["name"])))
    label = f"{change['kind']} {name}"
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


def report(module: AnsibleModule, answer: dict[str, Any]) -> dict[str, Any]:
    """Returns the task's result, also for the answer to an `apply` that has failed."""
    for warning in answer.get("warnings", []):
        module.warn(warning)
    if not (plan := answer.get("result")):
        return {"changed": False}
    # A change that has failed can have had an effect, such as a new VM that does not start.
    changes = [change for change in plan["changes"] if change["outcome"] != "skipped"]
    result = {"changed": bool(changes), "plan": plan}
    if "consequences" in answer:
        result["consequences"] = answer["consequences"]["sentences"]
    return result | ({"diff": list(map(diff_of, changes))} if module._diff else {})


def main() -> None:
    module = AnsibleModule({**CONNECTION, **PARAMETERS}, supports_check_mode=True)
    body = {key: module.params[key] for key in PARAMETERS if module.params[key] not in (None, [], "")}
    # no_log has kept the document out of the system log. It would also mask each of its words in the result, even
    # the names of the VMs. The cluster's answers have no secrets, so it is enough not to return the document.
    module.params["document"] = "VALUE_SPECIFIED_IN_NO_LOG_PARAMETER"
    module.no_log_values.intersection_update({module.params["token"]})
    try:
        api = Api(**{key: module.params[key] for key in CONNECTION})
    except ApiError as error:
        module.fail_json(msg=str(error))
    try:
        answer = api.request("diff" if module.check_mode else "apply", body, ANSWER_TIMEOUT_SECONDS)
    except ApiError as error:
        if error.answer:
            module.fail_json(msg=str(error), **report(module, error.answer))
        module.fail_json(msg=f"{api.endpoint} did not answer: {error}; run the task again to finish it",
                         changed=not module.check_mode)
    module.exit_json(**report(module, answer))


if __name__ == "__main__":
    main()
