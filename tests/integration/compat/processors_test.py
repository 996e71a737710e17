#!/usr/bin/env python3
"""Tests the CPU models of guests on Xeons without TSX, across an update from 0.10.0.

A wrapper around QEMU stands in for KVM on such a host. It takes the features of each model from the installed QEMU,
refuses a model that the host could not run, and emulates the guest.
"""
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import BIN, Case, Cluster, eventually, main  # noqa: E402
from released import needs, program  # noqa: E402

SECONDS = 300  # the guest is emulated
QEMU = r"""#!/usr/bin/env python3
import json, os, subprocess, sys
QEMU = "qemu-system-x86_64"
def ask(*commands):
    text = "".join(json.dumps(c) + "\n" for c in ({"execute": "qmp_capabilities"}, *commands, {"execute": "quit"}))
    out = subprocess.run([QEMU, "-M", "none", "-display", "none", "-qmp", "stdio"], input=text, capture_output=True,
                         text=True).stdout
    return [answer["return"] for answer in map(json.loads, out.splitlines()) if "return" in answer][1:]
def features(*cpus):
    def expansion(name, *options):
        props = {option[1:]: option[0] == "+" for option in options if option[0] in "+-"}
        return {"execute": "query-cpu-model-expansion",
                "arguments": {"type": "static", "model": {"name": name, "props": props}}}
    answers = ask(*(expansion(*cpu.split(",")) for cpu in cpus))[:len(cpus)]
    return [{name for name, value in answer["model"]["props"].items() if value is True} for answer in answers]
host = features("Icelake-Server-v6,-taa-no,+spec-ctrl,+stibp,+ssbd,+md-clear")[0]
words = ["tcg" if word == "kvm" else word for word in sys.argv[1:]]
if words[:2] == ["-M", "none"]:
    models, machines = ask({"execute": "query-cpu-definitions"}, {"execute": "query-machines"})[:2]
    names = [model["name"] for model in models if "-v" in model["name"]]
    models = [{"name": n, "unavailable-features": sorted(f - host)} for n, f in zip(names, features(*names))]
    for answer in (models, machines, {"model": {"props": dict.fromkeys(host, True)}}):
        print(json.dumps({"return": answer}))
    sys.exit()
if "-cpu" in words:
    at = words.index("-cpu") + 1
    if "enforce" in words[at] and features(words[at])[0] - host:
        sys.exit("Host doesn't support requested features")
    words[at] = "Westmere-v1,rdrand=on,vendor=AuthenticAMD,family=15,model=107"
os.execvp(QEMU, [QEMU, *words])
"""


@needs("8cf9d70")
class Processors(Case):
    def ok(self, *words):
        return self.nodes.ok(*words, timeout=SECONDS)

    def cpu(self, name):
        """Returns the value of -cpu of the running guest."""
        vm = self.ok("vm", "show", name)
        arguments = json.loads((self.nodes[vm["node"] - 1].data / f"vms/{vm['id']}/spec.json").read_text())["argv"]
        return arguments[arguments.index("-cpu") + 1]

    def in_guest(self, name, script):
        eventually("the agent answers", lambda: self.nodes.ctl("vm", "exec", name, "--", "true")[0] == 0, SECONDS)
        return self.ok("vm", "exec", name, "--", "sh", "-c", script)["stdout"]

    def test_new_guests_get_the_hosts_generation_and_others_keep_their_model(self):
        qemu = self.directory / "qemu"
        qemu.write_text(QEMU)
        qemu.chmod(0o755)
        self.nodes = Cluster(self.directory, ["--backend", "qemu"],
                             {"BLIXARD_QEMU": str(qemu), "BLIXARD_ACCEL": "kvm", "BLIXARD_CONFINE": "off",
                              "BLIXARD_GUEST_DIR": str(guests.make(agent=True))})
        self.clusters.append(self.nodes)
        self.nodes.program = program("8cf9d70")
        self.nodes.start_steady(2)
        self.ok("vm", "create", "old", "--memory", "128M", "--disk", "8M")
        self.in_guest("old", "echo old >/tmp/marker")
        old = self.cpu("old")
        self.assertRegex(old, "^Cascadelake-Server-v5,")
        self.ok("vm", "suspend", "old", "--wait")
        for node in self.nodes:
            node.terminate()
            node.program = BIN
            node.start()
            self.nodes.wait_ready()
        eventually("the level rises", lambda: self.ok("cluster", "status")["level"] >= 6, SECONDS)

        self.ok("vm", "create", "new", "--memory", "128M", "--disk", "8M")
        self.in_guest("new", "echo new >/tmp/marker")
        new = self.cpu("new")
        self.assertRegex(new, r"^Icelake-Server-v6,enforce,.*-taa-no,.*\+rdctl-no,")
        self.ok("snapshot", "create", "new@warm", "--memory")
        self.ok("vm", "suspend", "new", "--wait")
        for name, cpu in (("old", old), ("new", new)):
            self.ok("vm", "resume", name, "--wait")
            self.assertEqual(self.cpu(name), cpu)
            self.ok("vm", "migrate", name, "--until-done")
            self.assertEqual((self.cpu(name), self.in_guest(name, "cat /tmp/marker")), (cpu, name + "\n"))
        self.ok("vm", "stop", "old", "--force", "--wait")
        self.ok("vm", "start", "old", "--wait")
        self.assertEqual(self.cpu("old"), old)

        # Saved memory brings its CPU back, which the VM then keeps.
        self.ok("vm", "stop", "new", "--force", "--wait")
        self.ok("vm", "set", "new", "--cpu", "auto")
        self.ok("snapshot", "restore", "new@warm", "--discard")
        self.ok("vm", "start", "new", "--wait")
        self.assertEqual((self.cpu("new"), self.in_guest("new", "cat /tmp/marker")), (new, "new\n"))

        self.ok("vm", "set", "old", "--cpu", "auto")
        self.ok("vm", "stop", "old", "--force", "--wait")
        self.ok("vm", "start", "old", "--wait")
        self.assertEqual(self.cpu("old"), new)


if __name__ == "__main__":
    main()
