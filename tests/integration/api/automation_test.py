#!/usr/bin/env python3
"""Drives the API with generic tools: Ansible, and a client generated from the OpenAPI description."""
import json
import pathlib
import re
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
from harness import BIN, SharedCluster, environment, full, main, run  # noqa: E402

GENERATOR = ("oazapfts@7.5.0", "@oazapfts/runtime@1.2.0", "typescript@7.1.2")
PROGRAM = """
import * as blixard from "./blixard.mjs";

async function main() {
  blixard.defaults.baseUrl = "%s";
  blixard.defaults.headers.Authorization = "Bearer %s";
  await blixard.vmCreate({ name: "typed", tenant: "ts", vcpus: 2, label: ["a=b"], stopped: true });
  const got = await blixard.vmList({ tenant: "ts", phase: ["stopped"] });
  if (got.status !== 200) throw new Error("refused");
  const vms: blixard.Vm[] = (got.data as { result: blixard.VmList }).result.vms ?? [];
  console.log(JSON.stringify(vms.map((vm) => [vm.name, vm.vcpus, vm.labels?.["a"]])));
}
main();
"""


class Tools(SharedCluster):
    def tool(self, *words, **env):
        return subprocess.run(words, cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=240, check=False,
                              env=environment(NODE_EXTRA_CA_CERTS=str(self.nodes[0].login.ca_file), **env))

    def run_ok(self, *words, **env):
        done = self.tool(*words, **env)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_a_playbook_changes_nothing_the_second_time(self):
        node = self.nodes[0]
        values = {"api": node.url, "token": node.login.token, "ca": str(node.login.ca_file),
                  "more": {"backend": "qemu", "stopped": True}}  # this node cannot run guests

        def play():
            output = self.run_ok("ansible-playbook", str(HERE / "shop.yml"), "-e", json.dumps(values), no_proxy="*",
                                 HOME=str(self.directory), ANSIBLE_REMOTE_TMP=str(self.directory), LC_ALL="C.UTF-8")
            return (re.search(r"changed=(\d+)", output)[1], node.ok("vm", "show", "web"),
                    node.ok("network", "show", "shop"))
        changed, vm, network = play()
        self.assertEqual((changed, network["subnet"], vm["nics"][0]["network"]), ("2", "10.88.0.0/24", "shop"))
        self.assertIn("8080", str(vm["publish"]))
        self.assertEqual(play(), ("0", vm, network))

    def test_the_inventory_groups_running_vms_by_tenant_label_and_node(self):
        node = self.nodes[0]
        for name, *flags in (("shop/api", "--label", "app.tier=web", "--label", "note={{ 6 * 7 }}"), ("plain",)):
            node.ok("vm", "create", name, "--command", "sleep 600", "--memory", "32M", *flags)
            node.ok("wait", "vm", name)
        node.ok("vm", "create", "idle", "--stopped")
        env = {"BLIXARD_BIN": BIN, "BLIXARD_CONNECT": node.address, "HOME": str(self.directory), "LC_ALL": "C.UTF-8"}
        script = str(HERE.parents[2] / "apps/package/ansible-inventory")
        found = json.loads(self.run_ok("ansible-inventory", "-i", script, "--list", **env))
        self.assertEqual([found[group]["hosts"] for group in ("tenant_shop", "tenant_shop_label_app_tier_web")],
                         [["api.shop"]] * 2)
        self.assertNotIn("label_app_tier_web", found, "any tenant can choose any label")
        self.assertEqual(sorted(found["node_1"]["hosts"]), ["api.shop", "plain"])
        shown = self.run_ok("ansible", "-i", script, "api.shop", "-m", "debug", "-a", "var=blixard_labels.note", **env)
        self.assertIn("{{ 6 * 7 }}", shown, "a label must not be evaluated")

    @full
    def test_a_generated_client_compiles_and_lists_vms(self):
        if not shutil.which("npm"):
            self.skipTest("npm is not installed, and Debian has no generator of OpenAPI clients")
        got = self.tool("npm", "install", "--prefix", ".", "--ignore-scripts", "--no-audit", "--no-fund",
                        "--fetch-retries=0", "--cache", "cache", "--logs-max=0", *GENERATOR)
        if got.returncode != 0:
            self.skipTest(f"npm cannot get the generator: {got.stderr[:200]}")
        (self.directory / "openapi.json").write_text(run("texts", "openapi")[1])
        (self.directory / "main.mts").write_text(PROGRAM % (self.nodes[0].url, self.nodes[0].login.token))
        self.run_ok("node_modules/.bin/oazapfts", "openapi.json", "blixard.mts")
        self.run_ok("node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "node16", "main.mts")
        self.assertEqual(json.loads(self.run_ok("node", "main.mjs")), [["typed", 2, "b"]])


if __name__ == "__main__":
    main()
