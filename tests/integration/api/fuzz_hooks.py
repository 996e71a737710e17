"""Schemathesis hooks for fuzz_test.py. Most requests get the name of an object that exists, and none waits long."""
import zlib

import schemathesis


@schemathesis.hook
def before_call(_context, case, **_):
    for part in (case.query, case.body):
        if not isinstance(part, dict):
            continue
        choice = zlib.crc32(ascii(part).encode())
        if choice % 5:
            name = "c" if case.path.endswith(("delete", "rename")) else "abc"[choice % 3]
            known = {"name": name, "vm": name, "key": name, "disk": "d" + name, "node": "1", "tenant": "default"}
            for key in known.keys() & part.keys():
                part[key] = [known[key]] if isinstance(part[key], list) else known[key]
            for header in ("If-Match", "Idempotency-Key"):
                (case.headers or {}).pop(header, None)
        part.pop("fields", None)  # it removes required keys
        if "timeout" in part or "wait" in part or "/wait/" in case.path:
            part["timeout"] = "1"
        if "wait" in part and case.path.endswith("event/list"):
            part["wait"] = "1s"
