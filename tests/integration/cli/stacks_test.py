#!/usr/bin/env python3
"""Runs `diff`, `apply` and `export` with real files, nodes and processes."""
import functools
import hashlib
import http.server
import json
import os
import pathlib
import pty
import re
import subprocess
import sys
import threading

import jsonschema
import yaml

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
from harness import BIN, TIMEOUT, Case, environment, eventually, main, run  # noqa: E402

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ops\n"
WORKERS = """
stack: work
tenant: shop
vms:
  worker-{1..2}:
    command: [sh, -c, 'echo "$WORD"; exec sleep 600']
    env: {WORD: "${WORD}"}
    memory: 32M
    anti_affinity: workers
    soft: true
"""


class Stacks(Case):
    def start(self, size, *flags):
        self.nodes = self.cluster(size, *flags)

    def write(self, name, text):
        path = self.directory / "stack" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return str(path)

    def blixard(self, *words, code=0, **env):
        env["BLIXARD_CONNECT"] = ",".join(node.address for node in self.nodes.running())
        got, out, err = run(*words, env=env, timeout=3 * TIMEOUT)
        self.assertEqual(got, code, out + err)
        return out + err

    def serve(self, data):
        (self.directory / "image.raw").write_bytes(data)
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.directory)
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}/image.raw"

    def is_valid(self, file):
        schema = json.loads(run("texts", "schema")[1])
        document = yaml.safe_load(pathlib.Path(file).read_text())
        return jsonschema.validators.validator_for(schema)(schema).is_valid(document)

    def test_a_disk_stays_in_the_pool_that_it_was_moved_to_unless_the_file_names_another(self):
        self.start(1, "--backend", "qemu")
        (self.directory / "big").mkdir()
        self.blixard("pool", "add", "big", str(self.directory / "big"))
        text = "stack: s\nvms:\n  db: {memory: 32M, disk: 8M, state: stopped}\ndisks:\n" \
               "  data: {size: 8M, vm: db}\n  spare: {size: 8M}\n"
        names = ("db", "data", "spare")

        def pools_after(file):
            self.blixard("apply", self.write("s.yaml", file), "--yes")
            return [self.nodes.ok("disk", "show", name)["pool"] for name in names]

        pools_after(text)
        for name in names:
            self.blixard("disk", "move", name, "--pool", "big")
        self.assertEqual(pools_after(text), ["big"] * 3)
        self.assertEqual(pools_after(text.replace("spare: {", "spare: {pool: default, ")), ["big", "big", "default"])

    def test_the_example_of_the_manual_is_applied_from_a_directory_and_exported(self):
        self.start(1, "--backend", "qemu", "--network", "nat", "--disk", "1T")
        [example] = re.findall("```yaml\n(.*?)```", (ROOT / "apps/manual/how-to/stacks.md").read_text(), re.S)
        self.assertTrue(self.is_valid(self.write("shop.yaml", example)))
        self.assertFalse(self.is_valid(self.write("shop.yaml", example.replace("vcpus", "cpus"))))
        stack = pathlib.Path(self.write("shop.yaml", example.replace("small: {", "small: {state: stopped, "))).parent
        self.write("keys/ops.pub", KEY)
        self.write("init.yaml", "#cloud-config\npackages: [vim]\n")
        data = bytes(range(256)) * 4096
        image = {"url": self.serve(data), "sha256": hashlib.sha256(data).hexdigest()}
        self.write("images.json", json.dumps({"images": {"debian13": image}}))

        self.assertIn("7 to create", self.blixard("diff", stack, "--exit-code", code=9))
        self.assertEqual(self.nodes.ok("image", "list")["images"], [])
        self.assertIn("7 created", self.blixard("apply", stack))
        db = self.nodes.ok("vm", "show", "shop/db")
        self.assertEqual((db["stack"], db["first_boot"]["ssh_keys"], [d["name"] for d in db["disks"]]),
                         ("shop/shop", [KEY.strip()], ["", "db-data"]))
        self.assertEqual(self.blixard("diff", stack, "--exit-code"), "no changes, 7 unchanged\n")
        for flags in ((), ("--tenant", "shop"), ("--stack", "shop/shop")):
            exported = self.directory / "exported.yaml"
            exported.write_text(self.blixard("export", *flags))
            self.assertIn(image["url"], exported.read_text())
            self.assertTrue(self.is_valid(exported))
            objects = 7 if flags else 8  # with the grant of the tests' user
            self.assertEqual(self.blixard("apply", exported), f"no changes, {objects} unchanged\n")
        exported.write_text(self.blixard("export", "--vm", "shop/db"))
        self.assertEqual(self.blixard("diff", exported), "no changes, 1 unchanged\n")

    def test_a_known_image_sets_the_memory_of_new_vms_and_leaves_old_ones_alone(self):
        self.start(1, "--backend", "qemu")
        self.nodes.ok("image", "add", "debian13", self.write("disk.raw", "\1\0" * (1 << 19)))
        create = ("vm", "create", "--image", "debian13", "--stopped")

        def memory():
            return {vm["name"]: vm["memory_bytes"] >> 20 for vm in self.nodes.ok("vm", "list")["vms"]}
        self.assertIn("warning: debian13 needs at least --memory 512M", self.blixard(*create, "old", "--memory=256M"))
        self.assertNotIn("needs", self.blixard(*create, "new"))
        self.blixard(*create, "old", "--if-missing")
        self.blixard(*create, "large", "--memory=1G")
        file = self.write("all.json", json.dumps({"vms": {
            name: {"image": "debian13", "state": "stopped"} for name in ("old", "new", "large", "declared")}}))
        self.assertIn("2 unchanged", self.blixard("apply", file))
        self.assertEqual(memory(), {"old": 256, "new": 512, "large": 512, "declared": 512})
        self.assertIn("no changes, 4 unchanged", self.blixard("diff", file, "--exit-code"))
        self.assertIn("memory: 256M", self.blixard("export", "--vm", "old"))

    def test_running_vms_get_their_changes_by_a_rolling_restart(self):
        self.start(2)
        file = self.write("work.yaml", WORKERS)

        def pids():
            return [vm["pid"] for vm in self.nodes.ok("vm", "list")["vms"] if vm["phase"] == "running"]
        self.assertIn("work.yaml:7: the environment variable", self.blixard("diff", file, code=2))
        self.assertRegex(self.blixard("apply", file, WORD="first"), r"(?s)worker-1 +\(on node [12]\).*2 created")
        before = pids()
        self.assertEqual(len(before), 2)
        said = self.blixard("apply", file, WORD="second")
        self.assertIn("env: (secret, changed)  (needs a restart)", said)
        self.assertNotIn("second", said + self.blixard("export"))
        self.assertEqual(pids(), before)
        applied = json.loads(self.blixard("apply", file, "--restart", "-o", "json", WORD="second"))["result"]
        self.assertEqual((applied["applied"], [one["restarts"] for one in applied["changes"]]), (True, [True, True]))
        self.assertFalse(set(pids()) & set(before))
        eventually("the new variable is in use", lambda: "second" in self.blixard("vm", "logs", "shop/worker-2"))
        self.assertRegex(self.blixard("apply", file, "--restart", WORD="second"),
                         r"^note: .*\$\{WORD\} in env.*\nno changes, 2 unchanged\n$")

        self.write("work.yaml", WORKERS.replace("{1..2}", "1"))
        self.assertIn("1 deleted", self.blixard("apply", file, "--prune", WORD="second"))
        self.assertEqual([vm["name"] for vm in self.nodes.ok("vm", "list")["vms"]], ["worker-1"])
        self.nodes.ok("vm", "rename", "shop/worker-1", "solo")
        eventually("the renamed VM has its log", lambda: "second" in self.blixard("vm", "logs", "shop/solo"))
        self.assertEqual(len(set(self.nodes.digests())), 1)

    def test_a_terminal_is_asked_and_a_change_in_the_meantime_stops_everything(self):
        self.start(1)
        file = self.write("a.yaml", "vms: {a: {state: stopped, priority: 1}, b: {state: stopped}}")
        self.nodes.ok("vm", "create", "a", "--stopped")
        leader, follower = pty.openpty()
        with open(leader, "r+b", buffering=0) as terminal:
            client = subprocess.Popen([BIN, "apply", file], stdin=follower, stdout=follower, stderr=follower,
                                      env=environment(BLIXARD_CONNECT=self.nodes[0].address))
            self.addCleanup(client.kill)
            os.close(follower)
            shown = b""
            while b"Apply these changes?" not in shown:
                shown += terminal.read(4096)
            self.assertIn(b"priority: 500 -> 1", shown)
            self.nodes.ok("vm", "set", "a", "--vcpus", "2")
            terminal.write(b"y\n")
            self.assertEqual(client.wait(TIMEOUT), 6)
        self.assertEqual([(vm["name"], vm["priority"]) for vm in self.nodes.ok("vm", "list")["vms"]], [("a", 500)])

    def test_diff_requires_the_permissions_of_apply(self):
        self.start(1)
        self.blixard("apply", self.write("users.yaml", "tenant: shop\ngrants: {olga: operator, vera: viewer}"))
        olga, vera = ({"BLIXARD_TOKEN": self.nodes.ok("token", "create", name)["token"]} for name in ("olga", "vera"))
        own = self.write("own.yaml", "stack: own\ntenant: shop\nvms: {a: {state: stopped}}\n")
        more = self.write("more.yaml", "networks: {net: {subnet: 10.9.0.0/24}}")
        self.assertIn("more.yaml:1: network net", self.blixard("diff", own, more, code=4, **olga))
        image = self.write("image.yaml", "images: {i: {url: 'http://127.0.0.1:9/i', sha256: %s}}" % ("a" * 64))
        self.assertIn("`image add URL`", self.blixard("diff", own, image, code=4, **olga))
        self.assertIn("1 created", self.blixard("apply", own, **olga))
        self.blixard("diff", own, code=4, **vera)
        self.assertIn("state: stopped", self.blixard("export", **vera))
        self.nodes.ok("vm", "create", "hidden", "--stopped")
        self.assertNotIn("hidden", self.blixard("export", **olga))


if __name__ == "__main__":
    main()
