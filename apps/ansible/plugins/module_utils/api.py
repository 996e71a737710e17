"""A client for the HTTP API of a Blixard cluster.

It asks each endpoint in turn who the caller is, and sends all requests to the first one that answers. That skips nodes
that are down, hang or have no leader, before anything is changed. No other request is repeated.
"""
from __future__ import annotations

import json
import os
from collections.abc import Iterator
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode

from ansible.module_utils.urls import open_url

READ_TIMEOUT_SECONDS = 15  # a node waits for a leader for 10 s
PAGE_ITEMS_MAX = 1000
PAGES_MAX = 1000


class ApiError(Exception):
    """A request has failed. `answer` is the node's answer, and is empty if there was none."""

    def __init__(self, message: str, answer: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.answer = answer or {}
        self.code: str | None = self.answer.get("error", {}).get("code")


class Api:
    def __init__(self, endpoints: list[str] | None, token: str | None, ca: str | None) -> None:
        """Chooses a node. Raises ApiError if none works, or if the cluster refuses the token."""
        self.token = (token or os.environ.get("BLIXARD_TOKEN") or "").strip()
        self.ca = ca or os.environ.get("BLIXARD_TLS_CA")
        if not (self.token.isascii() and self.token.isprintable()):  # Python's own error would quote it
            raise ApiError("the token contains a line break or another invalid character")
        if self.ca and not os.path.exists(self.ca):  # the newest Ansible's own error has no path
            raise ApiError(f"the CA certificate {self.ca} does not exist")
        failures = []
        for endpoint in endpoints or os.environ.get("BLIXARD_API", "http://127.0.0.1:7080").split(","):
            self.endpoint = endpoint.strip().rstrip("/")
            if not self.endpoint.startswith(("http://", "https://")):
                raise ApiError(f"the endpoint '{endpoint}' is not a URL such as https://10.0.0.1:7080")
            try:
                self.request("whoami")
                return
            except ApiError as error:
                if error.code == "unauthenticated":
                    raise
                failures.append(f"{self.endpoint}: {error}")
        raise ApiError("no endpoint works: " + "; ".join(failures))

    def request(self, path: str, body: dict[str, Any] | None = None,
                timeout_seconds: int = READ_TIMEOUT_SECONDS) -> dict[str, Any]:
        """Sends a POST if there is a body, and otherwise a GET. Returns the answer, or raises ApiError."""
        headers = {"Content-Type": "application/json"}
        if self.token and self.endpoint.startswith("https://"):
            headers["Authorization"] = f"Bearer {self.token}"
        try:
            try:
                # A redirect would pass the token on, and an entry in ~/.netrc would replace it.
                response = open_url(f"{self.endpoint}/v1/{path}", data=None if body is None else json.dumps(body),
                                    headers=headers, ca_path=self.ca, timeout=timeout_seconds, follow_redirects="none",
                                    use_netrc=False)
            except HTTPError as refusal:
                response = refusal
            text = response.read()
        except (OSError, HTTPException, ValueError) as error:
            raise ApiError(str(getattr(error, "reason", error))) from None
        try:
            answer: dict[str, Any] = json.loads(text)
            if "openapi" in answer or answer["op"] == "ok":
                return answer
            message, hint = answer["error"]["message"], answer["error"].get("hint")
        except (ValueError, KeyError, TypeError):
            raise ApiError(f"the response (HTTP {response.code}) is not from Blixard's API") from None
        raise ApiError(f"{message} (hint: {hint})" if hint else message, answer)

    def items(self, resource: str) -> Iterator[dict[str, Any]]:
        """Yields the items of all pages of a list, such as that of "vm"."""
        query = {"limit": PAGE_ITEMS_MAX}
        for _ in range(PAGES_MAX):
            page = self.request(f"{resource}/list?{urlencode(query)}")["result"]
            yield from page[f"{resource}s"]
            if not page.get("next"):
                return
            query["after"] = page["next"]
        raise ApiError(f"the list of {resource}s has more than {PAGES_MAX} pages")
