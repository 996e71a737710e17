"""Runs real OpenTofu or Terraform with the provider of this checkout, which it builds as the manual says."""
import fcntl
import functools
import http.server
import json
import os
import pathlib
import platform
import subprocess
import threading
import unittest

from harness import BACKGROUND_TIMEOUT

ROOT = pathlib.Path(__file__).resolve().parents[3]
TOOLS = pathlib.Path.home() / ".cache/blixard"  # see scripts/deps
OPENTOFU, TERRAFORM = TOOLS / "opentofu/bin/tofu", TOOLS / "terraform/bin/terraform"


@functools.cache
def mirror():
    """Builds the provider for this host. Go leaves a program alone that is up to date, so tests can share it."""
    directory = ROOT / "build/terraform-test-mirror"
    directory.mkdir(parents=True, exist_ok=True)
    with open(directory.with_suffix(".lock"), "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        host = "linux_" + {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
        subprocess.run([ROOT / "scripts/provider", directory, host], check=True, stdout=subprocess.DEVNULL)
    return directory


def serve_directory(case):
    """Serves the test's directory, for the resources that download an image. Returns the URL."""
    class Quiet(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_):
            pass
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Quiet, directory=case.directory))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    case.addCleanup(server.server_close)
    case.addCleanup(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


class Workspace:
    """A directory with a configuration. `resources` maps addresses such as "blixard_vm.db" to their attributes, and is
    written before each command. As in any JSON configuration, "${...}" in a string is an expression.
    """

    def __init__(self, directory, program=OPENTOFU, **provider):
        if not program.exists():
            raise unittest.SkipTest(f"{program.name} is not installed; scripts/deps needs micromamba for it")
        self.directory, self.program, self.provider = directory, program, provider
        self.resources, self.blocks = {}, {}
        (directory / ".terraform.d").mkdir(parents=True)
        (directory / ".terraform.d/plugins").symlink_to(mirror())
        self.env = {"PATH": os.environ["PATH"], "HOME": str(directory), "CHECKPOINT_DISABLE": "1", "TF_INPUT": "0",
                    "TF_CLI_ARGS": "-no-color"}

    def write(self):
        document = {"terraform": {"required_providers": {"blixard": {"source": "blixard.internal/blixard/blixard"}}},
                    "provider": {"blixard": self.provider}, **self.blocks}
        for address, attributes in self.resources.items():
            kind, label = address.split(".")
            named = {"name": label} if kind.startswith("blixard_") else {}
            document.setdefault("resource", {}).setdefault(kind, {})[label] = {**named, **attributes}
        (self.directory / "main.tf.json").write_text(json.dumps(document, indent=1))

    def start(self, *words):
        if self.provider:  # otherwise the test has written a configuration itself
            self.write()
        if words[0] != "init" and not (self.directory / ".terraform").exists():
            self.run("init")
        return subprocess.Popen([self.program, *words], cwd=self.directory, env=self.env, text=True,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def run(self, *words, code=0):
        """Returns the output, after checking the exit code."""
        with self.start(*words) as process:
            try:
                output = process.communicate(timeout=BACKGROUND_TIMEOUT)[0]
            finally:
                process.kill()
        errors = output[max(output.find("Error: "), 0):]
        assert process.returncode == code, f"{' '.join(words)}: exit {process.returncode}\n{errors}"
        return output

    def apply(self, *flags, code=0):
        return self.run("apply", "-auto-approve", *flags, code=code)

    def plan(self, *flags):
        """Returns what would be done to each resource: create, update, replace or delete. `said` has the messages."""
        messages = [json.loads(line) for line in self.run("plan", "-json", "-out=plan", *flags).splitlines()]
        self.said = "\n".join(one["@message"] for one in messages)
        return {one["change"]["resource"]["addr"]: one["change"]["action"] for one in messages
                if one["type"] == "planned_change" and one["change"]["action"] not in ("noop", "import")}

    def state(self):
        """Returns the attributes of each resource and data source."""
        stored = json.loads((self.directory / "terraform.tfstate").read_text())["resources"]
        return {"data." * (one["mode"] == "data") + f"{one['type']}.{one['name']}": one["instances"][0]["attributes"]
                for one in stored if one["instances"]}

    def forget(self):
        (self.directory / "terraform.tfstate").unlink()
