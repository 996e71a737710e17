"""What the modules share: their connection, and an option that can contain secrets among other values."""
from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from .api import Api, ApiError

CONNECTION = {"endpoints": {"type": "list", "elements": "str"}, "token": {"no_log": True}, "ca": {"type": "path"}}
# The node is silent until it has finished, and ends steps without progress itself. This is for a node that hangs.
ANSWER_TIMEOUT_SECONDS = 6 * 3600


class Task(AnsibleModule):
    """Keeps the option `private` out of the system log and the result. Its value is in `self.private`.

    With no_log, Ansible would mask each of the option's words in all later output, even the names of the VMs. The
    cluster's answers do not repeat secrets, so it is enough not to log or return the option.
    """

    def __init__(self, options: dict[str, Any], private: str) -> None:
        self.private_name = private
        self.private: Any = None
        super().__init__({**CONNECTION, **options}, supports_check_mode=True)
        self.params[private] = "VALUE_SPECIFIED_IN_NO_LOG_PARAMETER"

    def _load_params(self) -> None:
        """Ansible calls this before it validates and logs the options."""
        super()._load_params()
        self.private = self.params.get(self.private_name)
        if self.private is not None:
            self.params[self.private_name] = {}

    def connect(self) -> Api:
        try:
            return Api(**{key: self.params[key] for key in CONNECTION})
        except ApiError as error:
            self.fail_json(msg=str(error))
            raise

    def passed_on(self, answer: dict[str, Any]) -> dict[str, Any]:
        """Shows the answer's warnings, and returns its consequences as a part of the result."""
        for warning in answer.get("warnings", []):
            self.warn(warning)
        return {"consequences": answer["consequences"]["sentences"]} if "consequences" in answer else {}
