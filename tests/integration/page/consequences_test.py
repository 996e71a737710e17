#!/usr/bin/env python3
"""Runs one table of consequences and refusals through every interface, and expects the same sentences in all."""
import collections
import json
import pathlib
import re
import subprocess
import sys

import pexpect

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from api import Api  # noqa: E402
from browser import ENTER  # noqa: E402
from demo_cluster import DemoCluster  # noqa: E402
from harness import BIN, TIMEOUT, environment, full, main, run  # noqa: E402
from page_case import ROOT, PageCase  # noqa: E402
from terraform import Workspace  # noqa: E402

PROCESS = {"command": "sleep 600", "memory": "32M"}
STACK = {"stack": "shop", "vms": {"db": {**PROCESS, "disk": "8M"}}}
TRASHED = "The system disk of VM db goes to the trash, and is deleted after 1d."

# `says` is a pattern for what the cluster adds to the declared sentence, or for its refusal.
Row = collections.namedtuple("Row", "line parameters says")
CONSEQUENCES = [
    Row("vm delete db", {"name": ["db"]}, f"VM db .* {TRASHED}"),
    Row("vm delete db web", {"name": ["db", "web"]}, f"VM db .* VM web .* {TRASHED}"),
    Row("vm migrate web --to host-3", {"name": "web", "to": "host-3"}, "VM web is shut down, and boots on .*host-3"),
    Row("disk delete spare", {"disk": "spare"}, "Disk spare is deleted permanently."),
    Row("cluster remove host-2", {"node": "host-2"}, "VM web is shut down, and boots on"),
    Row("cluster power-off", {}, "VM db is shut down. .*VM web is shut down."),
]
REFUSALS = [
    Row("vm set db --vcpus 2 --disk 1M", {"name": ["db"], "vcpus": 2, "disk": "1M"}, "it can only grow"),
    Row("vm delete pinned", {"name": ["pinned"]}, "is protected"),
    Row("node drain host-1", {"node": "host-1"}, "pinned"),
]


def command_of(row):
    return " ".join(row.line.split()[:2])


def as_on_the_page(text):
    return text.replace("node host-", "host-").replace("`", "").replace("--no-drain", "“No drain”")


class SmallCluster(DemoCluster):
    vms = ("pinned --memory 32M --node host-1 --protection on",)

    def start(self):
        super().start()
        self.api = Api(self.nodes[0].url)
        for cordoned, create in (("host-2", lambda: self.api.ok("apply", document=STACK)),
                                 ("host-3", lambda: self.shell("blixard vm create web --command 'sleep 600' --wait"))):
            self.run_batch([f"node cordon {node}" for node in ("host-1", cordoned)])
            create()
            self.run_batch([f"node uncordon {node}" for node in ("host-1", cordoned)])
        self.shell("blixard disk create spare --size 1M")


class Interfaces(PageCase):
    cluster_class = SmallCluster

    def tearDown(self):
        super().tearDown()
        self.demo.api.close()  # the node would close an idle connection
        vms = {vm["name"]: (vm["phase"], vm["vcpus"]) for vm in self.blixard("vm list")["vms"]}
        self.assertEqual(vms, dict.fromkeys(("db", "pinned", "web"), ("running", 1)), "nothing has changed")

    def terminal(self, row):
        """Returns what a terminal shows, up to a question. The answer is no."""
        env = environment(**self.demo.nodes.client_env, BLIXARD_CONNECT=self.demo.nodes[0].address)
        with pexpect.spawn(BIN, row.line.split(), env=env, timeout=TIMEOUT, encoding="utf-8") as child:
            has_asked = child.expect([pexpect.EOF, r"Run `.*\? \[y/N\] "])
            shown = child.before
            if has_asked:
                child.sendline("n")
                child.expect("nothing was done")
        return shown

    def post(self, row, **more):
        return self.demo.api.post(command_of(row).replace(" ", "/"), **row.parameters, **more).body

    def open_form(self, row):
        self.open("")
        script = """const [name, target, done] = arguments;
            import('/components/form.js').then(({ openForm }) => done(void openForm(name, { targets: [target] })));"""
        self.b.call("/execute/async", {"script": script, "args": [command_of(row), row.parameters]})

    def test_the_question_the_dry_run_and_the_dialog_have_the_same_sentences(self):
        paths = self.demo.api.description()["paths"]
        for row in CONSEQUENCES:
            with self.subTest(row.line):
                sentences = self.post(row, dry_run=True)["consequences"]["sentences"]
                declared = paths["/v1/" + command_of(row).replace(" ", "/")]["post"]["x-consequence"]
                self.assertEqual(sentences[0], declared["sentence"])
                self.assertRegex(" ".join(sentences[1:]), row.says)
                self.assertEqual(self.terminal(row).splitlines(), sentences)
                self.open_form(row)
                self.b.sees(f"^{re.escape(as_on_the_page(' '.join(sentences)))}$", ".consequences")
        self.inspect("power-off")

    def test_every_interface_gets_the_same_refusal(self):
        for row in REFUSALS:
            with self.subTest(row.line):
                error = self.post(row)["error"]
                self.assertRegex(error["message"], row.says)
                self.assertEqual(self.post(row, dry_run=True)["error"], error)
                _, out, _ = run("ctl", "--jsonl", "--connect", self.demo.nodes[0].address, stdin=row.line + "\n")
                self.assertEqual(json.loads(out)["error"], error)
                self.assertRegex(self.terminal(row), f"(?s)error: .*{row.says}.* \\({error['code']}\\)")
                self.open_form(row)
                self.b.click("Run", "dialog .primary")
                self.b.sees(row.says, "dialog .outcome, dialog .error")

    def test_a_second_enter_in_the_palette_stops_nothing(self):
        self.b.keys(":power" + ENTER)
        self.b.sees("VM db is shut down", ".consequences")
        self.b.keys(ENTER)
        self.b.find("input", "Type power-off to confirm")
        self.assertEqual(self.b.count("dialog .primary:disabled"), 1)
        self.assertEqual(self.blixard("task list")["tasks"], [])

    def test_a_task_is_followed_step_by_step_and_then_listed_as_finished(self):
        b = self.b
        ignores_the_request = "sh -c 'trap : TERM; while :; do sleep 1; done'"
        self.blixard(f'vm create slow --memory 32M --stop-timeout 600 --command "{ignores_the_request}" --wait')
        b.keys(":power" + ENTER)
        b.fill("Type power-off to confirm", "power-off")
        b.click("Run", "dialog .primary")
        b.sees("running.*carries out task", "dialog")
        self.inspect("follower")
        self.open("activity")
        b.click("Steps", ".tasks button")
        b.sees("Started by alice", "dialog")
        self.blixard("vm delete slow --now --force")
        b.sees("^done", "dialog .finished")
        self.open("activity")
        b.click("Finished tasks")
        b.sees(r"(?i)power.* done .* alice Steps", ".list")
        self.inspect("finished-tasks")
        self.blixard("cluster power-off --cancel")
        self.blixard("vm start db web pinned --wait")

    @full
    def test_terraform_and_ansible_have_the_same_sentences(self):
        api, login = self.demo.api, self.demo.nodes[0].login
        work = Workspace(self.directory / "work", endpoints=[self.url], token=login.token, ca=login.ca_file.read_text())
        work.resources["blixard_vm.planned"] = STACK["vms"]["db"]
        work.apply()
        messages = map(json.loads, work.run("plan", "-destroy", "-json").splitlines())
        self.assertEqual([one["diagnostic"]["detail"].splitlines() for one in messages if "diagnostic" in one],
                         [api.post("vm/delete", name=["planned"], dry_run=True).body["consequences"]["sentences"]])
        work.apply("-destroy")

        emptied = {"document": {"stack": "shop", "quotas": {"other": {"vms": 1}}}, "prune": True}
        sentences = api.post("diff", **emptied).body["consequences"]["sentences"]
        self.assertIn(TRASHED, sentences)
        collection = self.directory / "collections/ansible_collections/blixard"
        collection.mkdir(parents=True)
        (collection / "cluster").symlink_to(ROOT / "apps/ansible")
        options = {**emptied, "endpoints": [self.url], "token": login.token, "ca": str(login.ca_file)}
        out = subprocess.run(
            ["ansible", "localhost", "--check", "-m", "blixard.cluster.stack", "-a", json.dumps(options)],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=True,
            env=environment(HOME=str(self.directory), ANSIBLE_REMOTE_TMP=str(self.directory), LC_ALL="C.UTF-8",
                            ANSIBLE_COLLECTIONS_PATH=str(self.directory / "collections"), no_proxy="*")).stdout
        self.assertEqual(json.loads(out[out.index("{"):])["consequences"], sentences)


if __name__ == "__main__":
    main()
