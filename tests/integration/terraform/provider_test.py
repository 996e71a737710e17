#!/usr/bin/env python3
"""Runs the manual's example with real OpenTofu and Terraform, and checks that no plan destroys data by surprise."""
import hashlib
import pathlib
import re
import signal
import socket
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import caching_guest  # noqa: E402
import small_cd  # noqa: E402
from harness import BIN, TIMEOUT, Case, eventually, full, main, run, without_init  # noqa: E402
from terraform import OPENTOFU, TERRAFORM, Workspace, serve_directory  # noqa: E402

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ops"
# This guest counts its boots in the first byte of its named disk, prints "boot N", and halts. It releases no disk.
# For the BIOS, that disk comes after the system disk and cloud-init's seed.
COUNTING_GUEST = r"""
    .code16
    xor %ax, %ax; mov %ax, %ds; mov %ax, %es; mov %ax, %ss; mov $0x7c00, %sp; sti
    mov $0x4200, %ax; call disk; jc 2f
    incb 0x8000
    mov $0x4300, %ax; call disk; jc 2f
    mov 0x8000, %al; add %al, count
    mov $text, %si; mov $0x3f8, %dx
1:  lodsb; test %al, %al; jz 2f; out %al, %dx; jmp 1b
2:  hlt; jmp 2b
disk: mov $0x82, %dl; mov $sector, %si; int $0x13; ret
sector: .word 16, 1, 0x8000, 0; .quad 0
text: .ascii "boot "
count: .asciz "0\r\n"
    .org 510
    .word 0xaa55
"""
GUEST = {"image": "one", "memory": "32768K", "stop_timeout": 1}  # the cluster spells it 32M
PROCESS = {"command": "sleep 600", "memory": "32M", "disk": "8M"}


class ProviderCase(Case):
    def start(self, size, *flags, **more):
        self.nodes = self.cluster(size, *flags, **more)
        self.ok = self.nodes.ok

    def workspace(self, **more):
        login = self.nodes[0].login
        return Workspace(self.directory / "work", **{"endpoints": [node.url for node in self.nodes],
                                                     "token": login.token, "ca": login.ca_file.read_text(), **more})

    def add_image(self, name, filler=b"\0", mib=1):
        file = self.directory / f"{name}.raw"
        file.write_bytes(small_cd.boot_image(self.directory, COUNTING_GUEST).ljust(mib << 20, filler))
        self.ok("image", "add", name, str(file))

    def vm(self, name):
        return self.ok("vm", "show", name)

    def names(self, noun, section):
        return sorted(one["name"] for one in self.ok(noun, "list")[section])

    def wait_for_use_of(self, mib):
        """The trash expects of a VM at most what all disks in its pool use."""
        eventually("the node reports the data", lambda: self.ok("pool", "list")["pools"][0]["used_bytes"] >= mib << 20)

    def delete_vm(self, name):
        self.ok("vm", "delete", name, "--yes", "--wait")


@without_init("the manual's first example is for the cluster of scripts/run")
class Manual(ProviderCase):
    def test_the_generated_files_are_up_to_date(self):
        subprocess.run([ROOT / "apps/terraform/generate.py", BIN, "--check"], check=True)

    def test_the_example_with_opentofu(self):
        self.run_example(OPENTOFU)

    @full
    def test_the_example_with_terraform(self):
        self.run_example(TERRAFORM)

    def run_example(self, program):
        work = Workspace(self.directory / "work", program)
        self.start(1, "--backend", "qemu", "--disk", "1T")
        self.add_image("debian13")
        example = re.search("```hcl\n(.*?)```", (ROOT / "apps/manual/how-to/terraform.md").read_text(), re.S)[1]
        (work.directory / "main.tf").write_text(example)
        (work.directory / ".ssh").mkdir()
        (work.directory / ".ssh/id_ed25519.pub").write_text(KEY + "\n")
        work.env["TF_VAR_endpoints"] = f'["{self.nodes[0].url}"]'

        said = work.apply()
        db = self.vm("db")
        self.assertIn(f'address = "{db["nics"][0]["address"]}"', said)
        self.assertEqual((db["phase"], db["first_boot"]["ssh_keys"], [(d["name"], d["bytes"]) for d in db["disks"]]),
                         ("running", [KEY], [("", 20 << 30), ("db-data", 10 << 30)]))
        self.assertEqual(work.plan(), {})

        self.ok("vm", "set", "db", "--label", "app=other")
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        work.run("state", "rm", "blixard_vm.db")
        work.run("import", "blixard_vm.db", "db")
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        self.assertEqual([self.vm("db")[key] for key in ("labels", "pid")], [{"app": "shop"}, db["pid"]])

        self.assertIn("The system disk of VM db goes to the trash", work.apply("-destroy"))
        self.assertEqual([self.names("vm", "vms"), self.names("trash", "vms")], [[], ["db"]])
        self.assertEqual(self.nodes.ctl("disk", "show", "db-data")[1]["error"]["code"], "not_found")


@full
class Data(ProviderCase):
    def wait_for_boot(self, name, count):
        eventually(f"{name} prints boot {count}",
                   lambda: f"boot {count}" in run("ctl", "--connect", self.nodes[0].address, "vm", "logs", name)[1])

    def test_a_guest_shuts_down_before_it_is_replaced_on_request(self):
        self.start(1, "--backend", "qemu")
        self.ok("image", "add", "one", caching_guest.image_file(self.directory))
        work = self.workspace()
        for name in ("replaced", "tainted"):
            work.resources[f"blixard_vm.{name}"] = {"image": "one", "memory": "32M", "state": "stopped"}
            work.resources[f"blixard_disk.{name}-data"] = {"size": "8M", "vm": f"${{blixard_vm.{name}.name}}"}
        work.apply()
        for name in ("replaced", "tainted"):
            work.resources[f"blixard_vm.{name}"]["state"] = None
        work.apply()
        for name in ("replaced", "tainted"):
            caching_guest.wait_until_ready(self.nodes, name)
        work.run("taint", "blixard_vm.tainted")
        self.assertIn("2 destroyed", work.apply("-replace=blixard_vm.replaced"))
        for name in ("replaced", "tainted"):
            self.assertEqual(caching_guest.marked_replicas(self.nodes, f"{name}-data"), [True], name)

    def test_a_successor_takes_the_space_of_the_trash_only_with_delete_data(self):
        self.start(1, "--backend", "qemu", "--disk", "100M")
        self.add_image("one", b"x", mib=40)
        work = self.workspace()
        vm = work.resources["blixard_vm.v"] = {**GUEST, "disk": "64M"}
        work.apply()
        self.wait_for_use_of(40)
        self.assertRegex(work.run("apply", "-auto-approve", "-replace=blixard_vm.v", code=1), r"trash\s+delete")
        self.assertEqual([self.names("vm", "vms"), self.names("trash", "vms")], [[], ["v"]])
        self.ok("trash", "delete", "v")
        vm["delete_data"] = True
        work.apply()
        self.wait_for_use_of(40)
        work.apply("-replace=blixard_vm.v")
        self.assertEqual([self.vm("v")["phase"], self.names("trash", "vms")], ["running", []])

    def test_a_replaced_vm_boots_with_the_data_of_its_disk(self):
        self.start(1, "--backend", "qemu")
        for name in ("one", "two"):
            self.add_image(name)
        work = self.workspace()
        for by in ("id", "name"):
            work.resources[f"blixard_vm.{by}"] = {**GUEST, "state": "stopped"}
            work.resources[f"blixard_disk.by-{by}"] = {"size": "8M", "vm": f"${{blixard_vm.{by}.{by}}}"}
        work.apply()
        for count, edit in enumerate(({"state": None}, {"image": "two"}, {"user_data": "#!/bin/sh\n$${HOME}\n"}), 1):
            for name in ("id", "name"):
                work.resources[f"blixard_vm.{name}"].update(edit)
            self.assertIn("0 destroyed" if count == 1 else "2 destroyed", work.apply())
            for name in ("id", "name"):
                self.wait_for_boot(name, count)
        self.assertEqual(work.plan(), {})
        self.assertEqual(self.names("trash", "vms"), ["id", "id", "name", "name"])

        # A guest that keeps its disk is not stopped for that.
        work.resources["blixard_disk.by-id"]["delete_data"] = True
        work.apply()
        del work.resources["blixard_disk.by-id"]
        pid = self.vm("id")["pid"]
        self.assertIn("has not released disk by-id", work.apply())
        self.assertEqual(self.vm("id")["pid"], pid)

    def test_no_apply_moves_a_disk_back_to_a_pool_that_is_not_configured(self):
        self.start(1, "--backend", "qemu")
        self.add_image("one")
        (self.directory / "big").mkdir()
        self.ok("pool", "add", "big", str(self.directory / "big"))
        work = self.workspace()
        work.resources["blixard_vm.db"] = {**GUEST, "state": "stopped"}
        work.resources["blixard_disk.data"] = {"size": "8M", "vm": "${blixard_vm.db.name}"}
        work.apply()
        for name in ("db", "data"):
            self.ok("disk", "move", name, "--pool", "big")
        self.assertEqual(work.plan(), {})
        work.resources["blixard_vm.db"]["memory"] = "64M"
        work.resources["blixard_disk.data"]["size"] = "16M"
        work.apply()
        self.assertEqual([one["pool"] for one in self.vm("db")["disks"]], ["big", "big"])

    def test_only_an_edit_replaces_a_vm(self):
        self.start(1, "--backend", "qemu")
        for name in ("one", "two"):
            self.add_image(name)
        work = self.workspace()
        vm = work.resources["blixard_vm.v"] = {**GUEST, "disk": "8M", "user_data": "#!/bin/sh\necho hidden\n"}
        work.resources["blixard_vm.client"] = {**GUEST, "user_data": "#!/bin/sh\nping ${blixard_vm.v.address}\n"}
        work.resources["blixard_disk.d"] = {"size": "8M"}
        self.assertNotIn("hidden", work.apply())
        first = self.vm("v")

        self.ok("disk", "set", "v", "--size", "16M")
        self.ok("disk", "set", "d", "--size", "16M")
        self.ok("image", "delete", "one")
        self.add_image("one", b"\1")
        self.assertEqual(work.plan(), {})
        self.assertIn('vm v: disk is "16M" in the cluster', work.said)
        vm["watchdog"] = True
        self.assertIn("watchdog needs a restart", work.apply())
        self.assertEqual([self.vm("v")[key] for key in ("pid", "disk_bytes")], [first["pid"], 16 << 20])
        vm["allow_restart"] = True
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        self.assertNotEqual(self.vm("v")["pid"], first["pid"])
        vm["disk"] = "12M"
        self.assertIn("disk cannot be changed in place", work.run("plan", code=1))
        vm["disk"] = "16M"

        self.delete_vm("v")
        self.ok("vm", "undelete", "v")
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        work.run("state", "rm", "blixard_vm.v")
        self.assertIn("vm v exists already", work.apply("-target=blixard_vm.v", code=1))
        work.run("import", "blixard_vm.v", "v")
        vm["image"] = "two"
        self.assertIn("differs from the imported vm v in image", work.run("plan", code=1))
        vm["image"] = "one"
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        self.assertEqual([self.vm("v")[key] for key in ("uuid", "phase")], [first["uuid"], "running"])

        vm.update(image="two", memory="9T")
        self.assertIn("vm v:", work.run("plan", code=1))
        vm["memory"] = "32M"
        self.assertEqual(work.plan(), {"blixard_vm.v": "replace", "blixard_vm.client": "replace"})

    def test_a_deletion_respects_protection_and_needs_consent_to_lose_data(self):
        self.start(1)
        work = self.workspace()
        vm = work.resources["blixard_vm.v"] = {**PROCESS, "protection": True}
        disk = work.resources["blixard_disk.d"] = {"size": "8M"}
        work.apply()

        def refusals(*flags):
            return sorted(re.findall("Error: (.*)", work.run("plan", *flags, code=1)))
        vm["name"], disk["name"] = "v2", "d2"
        self.assertEqual(refusals(), ["deleting disk d would destroy its data, because the trash takes only VMs",
                                      "vm v is protected, so it cannot be deleted or replaced"])
        vm.update(name="v", protection=False)
        disk.update(name="d", protection=True, delete_data=True)
        work.apply()
        self.assertEqual(work.plan("-destroy", "-target=blixard_vm.v"), {"blixard_vm.v": "delete"})
        self.ok("cluster", "set", "--keep-deleted", "0")
        lost = "deleting vm v would destroy its data, because the trash is off or short of room"
        self.assertIn(lost, work.run("apply", "plan", code=1))
        self.assertEqual(refusals("-destroy"), [lost, "disk d is protected, so it cannot be deleted or replaced"])
        self.assertEqual(self.vm("v")["phase"], "running")

        vm["delete_data"], disk["protection"] = True, False
        work.apply()
        work.apply("-destroy")
        self.assertEqual([self.names("vm", "vms"), self.names("trash", "vms")], [[], []])

    def test_a_plan_notices_a_rename_and_a_replacement_that_would_fail_or_lose_data(self):
        self.start(1, "--backend", "qemu", "--disk", "100M")
        self.add_image("one", b"x", mib=40)
        self.ok("vm", "create", "taken", "--stopped")
        work = self.workspace()
        vm = work.resources["blixard_vm.v"] = {**GUEST, "disk": "64M", "delete_data": True}
        work.apply()
        self.wait_for_use_of(40)
        self.ok("vm", "rename", "v", "other")
        self.assertIn("vm v was renamed to other", work.run("plan", code=1))
        self.ok("vm", "rename", "other", "v")
        vm["name"] = "taken"
        self.assertIn("vm taken exists already", work.run("plan", code=1))
        vm["name"] = "v"

        self.ok("quota", "set", "default", "--memory", "512M")
        self.ok("quota", "set", "shop", "--memory", "16M")
        work.resources["terraform_data.later"] = {"input": "#!/bin/sh\n"}
        unknown, new_image = "${terraform_data.later.output}", "${blixard_image.two.name}"
        url = "http://me:passw0rd@127.0.0.1:9/two"  # a plan downloads nothing
        work.resources["blixard_image.two"] = {"url": url, "sha256": "0" * 64}
        for edit in ({"image": "onr"}, {"image": "onr", "name": "w"}, {"image": "onr", "ssh_key": [unknown]},
                     {"name": "w", "memory": "1G"}, {"name": "w", "ip": ["192.0.2.1"]}, {"tenant": "shop"},
                     {"image": new_image, "memory": "1G"}):
            work.resources["blixard_vm.v"] = {**vm, **edit}
            self.assertIn("vm v would be deleted without a replacement", work.run("plan", code=1), edit)

        work.resources["blixard_vm.new"] = {"state": "stopped", "memory": "16M"}
        work.resources["blixard_quota.default"] = {"memory": "2G"}
        work.run("import", "blixard_quota.default", "default")
        work.resources["blixard_network.lab"] = {"subnet": "10.88.0.0/24"}
        lab = ["${blixard_network.lab.name}"]
        for edit in ({"user_data": "#!/bin/sh\n"}, {"user_data": unknown}, {"name": "w"}, {"tenant": "lab"},
                     {"name": "w", "network": lab, "disconnect": lab},
                     {"image": new_image}, {"name": "w", "after": ["${blixard_vm.new.name}"]}):
            work.resources["blixard_vm.v"] = {**vm, **edit, "delete_data": False}
            self.assertIn("replacing vm v would destroy its data", work.run("plan", code=1), edit)
            work.resources["blixard_vm.v"]["delete_data"] = True
            said = work.run("plan")
            self.assertIn("blixard_vm.v must be replaced", said)
            self.assertNotIn("passw0rd", said)
        work.resources["blixard_vm.v"] = {**vm, "name": "w", "memory": "1G", "depends_on": ["blixard_quota.default"]}
        self.assertIn("the trash may not keep vm v", work.run("plan"))

    def test_replacements_are_checked_together(self):
        self.start(1, "--backend", "qemu", "--disk", "100M")
        self.add_image("one", b"x", mib=29)
        self.ok("quota", "set", "default", "--memory", "100M")
        work = self.workspace()
        vm = work.resources["blixard_vm.v"] = {**GUEST, "count": 2, "name": "v${count.index}", "disk": "30M"}
        work.apply()
        self.wait_for_use_of(57)
        for edit, refusal in (({"user_data": "#!/bin/sh\n"}, "destroy its data"), ({"memory": "64M"}, "may have")):
            vm.update(edit)
            self.assertEqual(work.plan("-target=blixard_vm.v[0]"), {"blixard_vm.v[0]": "replace"})
            self.assertIn(refusal, work.run("plan", code=1))

    def test_a_renamed_process_vm_is_replaced(self):
        self.start(1)
        work = self.workspace()
        vm = work.resources["blixard_vm.v"] = {**PROCESS}
        work.apply()
        vm["name"] = "w"
        self.assertIn("1 added, 0 changed, 1 destroyed", work.apply())
        self.assertEqual([self.names("vm", "vms"), self.names("trash", "vms")], [["w"], ["v"]])

    def test_an_address_that_changes_outside_terraform_replaces_no_other_vm(self):
        self.start(1, "--backend", "qemu")
        self.add_image("one")
        work = self.workspace()
        work.resources["blixard_vm.v"] = {**GUEST, "state": "stopped"}
        work.resources["blixard_vm.client"] = {**GUEST, "user_data": "#!/bin/sh\nping ${blixard_vm.v.address}\n"}
        work.apply()
        refusal, address = "after vm v has lost its address outside Terraform", self.vm("v")["nics"][0]["address"]
        self.delete_vm("v")
        self.assertIn(refusal, work.run("plan", code=1))
        self.assertEqual(work.plan("-destroy", "-refresh=false")["blixard_vm.client"], "delete")
        self.ok("vm", "create", "squatter", "--stopped", "--ip", address)
        self.ok("vm", "undelete", "v")
        self.assertIn(refusal, work.run("plan", code=1))
        work.resources["blixard_vm.client"]["lifecycle"] = {"ignore_changes": ["user_data"]}
        self.assertEqual(work.plan(), {})
        del work.resources["blixard_vm.client"]["lifecycle"]
        work.apply("-refresh-only")
        self.assertEqual(work.plan(), {"blixard_vm.client": "replace"})

        self.delete_vm("v")
        self.ok("vm", "create", "v", "--image", "one", "--stopped")
        self.assertIn("vm v was created again outside Terraform", work.run("plan", "-target=blixard_vm.v"))

    def test_a_failed_creation_is_replaced_and_a_refused_one_is_not_recorded(self):
        self.start(1)
        work = self.workspace()
        work.resources = {"blixard_vm.fails": {**PROCESS, "command": "/missing", "restart": "never"},
                          "blixard_vm.huge": {**PROCESS, "memory": "9T"}}
        work.apply(code=1)
        self.assertEqual(work.plan(), {"blixard_vm.fails": "replace", "blixard_vm.huge": "create"})

    def test_ctrl_c_during_a_creation_taints_the_vm(self):
        self.start(1)
        work = self.workspace()
        work.resources["blixard_vm.v"] = {**PROCESS, "health": "tcp:1"}  # it never gets healthy
        with work.start("apply", "-auto-approve") as applying:
            self.addCleanup(applying.kill)
            eventually("the VM exists", lambda: self.names("vm", "vms"))
            applying.send_signal(signal.SIGINT)
            applying.communicate(timeout=TIMEOUT)
        self.assertEqual(work.plan(), {"blixard_vm.v": "replace"})

    def test_policies_that_share_a_new_target_initialise_it_once(self):
        self.start(1)
        work, target = self.workspace(), self.directory / "target"
        target.mkdir()
        work.resources["blixard_policy.p"] = {"count": 6, "name": "p${count.index}", "all": True, "to": str(target),
                                              "secrets": "RESTIC_PASSWORD=one\n"}
        work.apply()
        self.assertEqual(len(list(target.glob("clusters/catalog/keys/*"))), 1)

    def test_the_data_sources_show_the_cluster(self):
        self.start(1, "--backend", "qemu", "--label", "zone=a", "--name", "big", "--vcpus", "7")
        self.add_image("one")
        self.ok("network", "create", "lab", "--subnet", "10.9.0.0/24", "--dns", "9.9.9.9", "--tenant", "shop")
        self.ok("vm", "create", "shop/a", "--stopped", "--label", "app=x", "--network", "lab", "--ip", "10.9.0.9")
        self.ok("vm", "create", "shop/b", "--stopped")
        work = self.workspace()
        work.blocks["data"] = {f"blixard_{kind}": {"it": given} for kind, given in {
            "vm": {"name": "a", "tenant": "shop"}, "vms": {"label": ["app=x"]}, "image": {"name": "one"}, "images": {},
            "network": {"name": "lab"}, "networks": {}, "node": {"name": "big"},
            "nodes": {"label": ["zone=a"]}}.items()}
        work.apply()
        found = work.state()
        sha256 = self.ok("image", "show", "one")["files"][0]["sha256"]
        for noun, expected in {"vm": {"address": "10.9.0.9", "labels": {"app": "x"}, "memory_bytes": 256 << 20},
                               "image": {"sha256": sha256, "disk_bytes": 1 << 20},
                               "network": {"subnet": "10.9.0.0/24", "dns": ["9.9.9.9"], "tenants": ["shop"]},
                               "node": {"id": 1, "vcpus": 7, "state": "ready", "labels": {"zone": "a"}}}.items():
            one = found[f"data.blixard_{noun}.it"]
            self.assertEqual({key: one[key] for key in expected}, expected)
            self.assertIn(one, found[f"data.blixard_{noun}s.it"][noun + "s"])
        self.assertEqual(len(found["data.blixard_vms.it"]["vms"]), 1)


class InUse(ProviderCase):
    def setUp(self):
        super().setUp()
        self.start(1, "--backend", "qemu")
        self.add_image("one")
        self.work = self.workspace()

    def assert_refused(self, text, *flags):
        said = " ".join(self.work.run("plan", *flags, code=1).split())
        self.assertRegex(said, f"Error: {text}.*take two applies")

    def test_a_network_is_removed_in_the_two_applies_that_the_plan_asks_for(self):
        work = self.work
        old = work.resources["blixard_network.old"] = {"subnet": "10.81.0.0/24"}
        vm = work.resources["blixard_vm.v"] = {**GUEST, "state": "stopped", "network": ["${blixard_network.old.name}"]}
        work.apply()
        work.resources = {"blixard_network.new": {"subnet": "10.82.0.0/24"}, "blixard_vm.v": vm}
        vm["network"] = ["${blixard_network.new.name}"]
        self.assert_refused("network old cannot be deleted or replaced while it is in use by vm v")
        work.resources["blixard_network.old"] = old
        work.apply()
        del work.resources["blixard_network.old"]
        work.apply()
        self.assertEqual([self.names("network", "networks"), self.vm("v")["nics"][0]["network"]],
                         [["default", "new"], "new"])

    @full
    def test_every_user_of_a_network_is_in_the_way_unless_it_goes_first(self):
        work, name = self.work, "${blixard_network.n.name}"
        network = work.resources["blixard_network.n"] = {"subnet": "10.81.0.0/24"}
        vm = work.resources["blixard_vm.v"] = {**GUEST, "network": [name]}
        work.apply()
        for edit, refusal in (({"name": "m"}, "deleted or replaced"), ({"subnet": "10.82.0.0/24"}, "given another")):
            work.resources["blixard_network.n"] = {**network, **edit}
            self.assert_refused(f"network n cannot be {refusal}.* vm v")
        work.resources["blixard_network.n"] = network
        self.assert_refused("network n cannot be deleted", "-replace=blixard_network.n")

        vm["network"] = ["default"]  # the guest stays until it restarts
        work.apply()
        del work.resources["blixard_network.n"]
        self.assert_refused("network n .* vm v")
        work.resources["blixard_network.n"], vm["network"] = network, [name]
        work.apply()
        network["name"] = "m"
        work.run("taint", "blixard_vm.v")
        self.assertIn("2 added, 0 changed, 2 destroyed", work.apply())

        del work.resources["blixard_vm.v"]
        network.update(name="lan", bridge="br0", floating=["10.81.0.192/27"], firewall="on")
        work.resources["blixard_service.s"] = {"select": {"a": "1"}, "publish": ["80:80"], "network": name}
        work.apply()
        network["bridge"] = "br1"
        self.assert_refused("network lan .* service s")
        network["name"] = "lan2"  # the service is replaced with it
        work.resources["blixard_rule.r"] = {"network": name}
        work.apply()
        network["name"] = "lan3"
        self.assert_refused("network lan2 .* rule r")
        network["name"] = "lan2"
        self.assertNotIn("in use", work.run("plan", "-destroy"))

        self.ok("vm", "create", "other", "--stopped", "--network", "lan2")
        self.assertIn("network lan2 is in use by vm other", work.run("plan", "-destroy"))
        self.assertIn("--network NET", work.apply("-destroy", code=1))
        self.assertEqual(list(work.state()), ["blixard_network.n"])

    @full
    def test_an_image_is_in_use_in_a_drive_and_until_a_disk_is_made_from_it(self):
        work = self.work
        (self.directory / "cd").write_bytes(small_cd.image("cd", small_cd.boot_image(self.directory)))
        url = serve_directory(self)
        for name, file in (("base", "one.raw"), ("cd", "cd")):
            work.resources[f"blixard_image.{name}"] = {
                "url": f"{url}/{file}", "sha256": hashlib.sha256((self.directory / file).read_bytes()).hexdigest()}
        self.ok("image", "delete", "one")
        work.apply()
        vm = work.resources["blixard_vm.v"] = {**GUEST, "image": "base", "cdrom": ["cd"], "state": "stopped"}
        work.apply()
        for name in ("base", "cd"):
            image = work.resources.pop(f"blixard_image.{name}")
            self.assert_refused(f"image {name} cannot be deleted or replaced while it is in use by vm v")
            work.resources[f"blixard_image.{name}"] = image
        vm.update(cdrom=["none"], state="running")
        work.apply()
        work.resources = {"blixard_vm.v": vm}
        work.apply()
        self.assertEqual(self.names("image", "images"), [])

    @full
    def test_a_vm_that_others_refer_to_is_replaced_and_removed(self):
        work, name = self.work, "${blixard_vm.v.name}"
        work.resources = {"blixard_vm.v": {**GUEST, "state": "stopped"},
                          "blixard_vm.later": {**GUEST, "state": "stopped", "after": [name]},
                          "blixard_disk.d": {"size": "8M", "vm": name},
                          "blixard_policy.p": {"do": "snapshot", "vm": [name, "${blixard_vm.later.name}"]}}
        work.apply()
        work.resources["blixard_vm.v"]["name"] = "w"
        work.apply()
        self.assertEqual([self.vm("later")["after"], self.ok("disk", "show", "d")["vm"], work.plan()], [["w"], "w", {}])
        del work.resources["blixard_vm.v"], work.resources["blixard_vm.later"]["after"]
        del work.resources["blixard_disk.d"]["vm"], work.resources["blixard_policy.p"]["vm"][0]
        work.apply()
        self.assertEqual([self.names("vm", "vms"), work.plan()], [["later"], {}])

    @full
    def test_user_data_is_checked_in_the_plan_unless_it_is_unchanged(self):
        work = self.work
        vm = work.resources["blixard_vm.v"] = {**GUEST, "state": "stopped", "user_data": "#cloud-config\na: *b\n"}
        work.resources["blixard_vm.packed"] = {**vm, "user_data": '${base64gzip("#cloud-config\\na: b\\n")}'}
        self.assertIn("skip_cloud_init_check", work.run("plan", code=1))
        vm["skip_cloud_init_check"] = True
        work.apply()
        del vm["skip_cloud_init_check"]
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        self.assertEqual(work.plan(), {})
        self.delete_vm("v")
        self.ok("vm", "undelete", "v")
        vm["priority"] = 7
        self.assertIn("0 added, 1 changed, 0 destroyed", work.apply())
        vm["user_data"] += "c: d\n"
        self.assertIn("not valid YAML", " ".join(work.run("plan", code=1).split()))


@full
class Faults(ProviderCase):
    def start_for_operator(self, size, *flags):
        """Returns a workspace with the token of an operator of the tenant shop."""
        self.start(size, *flags)
        return self.workspace(token=self.token("olga", "operator", "shop"))

    def token(self, user, role, tenant):
        self.ok("access", "grant", user, role, "--tenant", tenant)
        return self.ok("token", "create", user)["token"]

    def test_another_token_or_a_lost_cluster_forgets_nothing(self):
        work = self.start_for_operator(1)
        work.resources = {"blixard_vm.v": {"tenant": "shop", "state": "stopped"},
                          "blixard_disk.d": {"tenant": "shop", "size": "8M", "delete_data": True}}
        work.apply()
        work.plan("-destroy")
        own, state = work.provider.pop("token"), work.state()
        work.env["BLIXARD_TOKEN"] = self.token("vera", "viewer", "shop")
        work.resources["blixard_vm.v"]["priority"] = 7
        self.assertEqual(work.plan(), {"blixard_vm.v": "update"})
        kept = work.resources.pop("blixard_vm.v")
        work.resources["blixard_vm.v"] = {**kept, "name": "w", "network": ["mistyped"]}
        self.assertEqual(work.plan(), {"blixard_vm.v": "replace"})
        work.env["BLIXARD_TOKEN"] = own
        self.assertIn("would be deleted without a replacement", work.run("plan", code=1))
        work.resources["blixard_vm.v"] = kept

        work.env["BLIXARD_TOKEN"] = self.token("lara", "operator", "lab")
        self.assertIn("do not let you see", work.apply(code=1))
        self.assertIn("do not let you see", work.apply("-destroy", "-refresh=false", code=1))
        work.env["BLIXARD_TOKEN"] = own
        ca = work.provider.pop("ca")
        self.assertIn("Set `ca`", work.apply(code=1))
        work.provider["ca"] = ca
        self.nodes[0].kill()
        self.assertIn("connection refused", work.apply(code=1))
        self.assertEqual(work.state(), state)

    def test_an_apply_survives_the_death_of_the_leader_and_a_plan_a_hanging_node(self):
        work = self.start_for_operator(3)
        self.nodes.make_leader(self.nodes[0])  # it is also the endpoint in use
        work.resources["blixard_vm.m"] = {"count": 40, "name": "m${count.index}", "tenant": "shop", "state": "stopped"}
        with work.start("apply", "-auto-approve") as applying:
            self.addCleanup(applying.kill)
            said = next(line for line in applying.stdout if "Creation complete" in line or "Error" in line)
            self.nodes[0].kill()
            self.assertLess(len(self.names("vm", "vms")), 40, "the leader died too late")
            said += applying.stdout.read()
        self.assertIn("40 added, 0 changed, 0 destroyed", said)
        self.assertEqual(len(self.names("vm", "vms")), 40)

        self.nodes[0].start()
        self.nodes.wait_ready().make_leader(self.nodes[1])
        self.nodes[0].suspend()
        self.assertEqual(work.plan(), {})

    def test_no_request_but_a_probe_goes_to_an_endpoint_that_hangs(self):
        work = self.start_for_operator(1)
        work.resources["blixard_vm.m"] = {"count": 20, "name": "m${count.index}", "tenant": "shop", "state": "stopped"}
        hangs = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        work.provider["endpoints"].insert(0, f"http://127.0.0.1:{hangs.getsockname()[1]}")
        self.assertEqual(len(work.plan()), 20)
        hangs.settimeout(0)
        self.assertRegex(self.enterContext(hangs.accept()[0]).recv(100), b"^GET /v1/whoami ")
        self.assertRaises(BlockingIOError, hangs.accept)

    def test_a_migration_and_a_failover_change_nothing(self):
        work = self.start_for_operator(3, "--backend", "qemu")
        self.add_image("one")
        self.ok("cluster", "set", "--failover-after", "15s")
        work.resources = {"blixard_vm.v": {**GUEST, "tenant": "shop"},
                          "blixard_disk.d": {"tenant": "shop", "size": "8M", "vm": "${blixard_vm.v.id}"}}
        work.apply()

        def wait_for_replicas():
            eventually("the replicas are in sync", lambda: all(
                [copy["state"] for copy in disk["copies"]] == ["sync"] * 2 for disk in self.vm("shop/v")["disks"]))
        wait_for_replicas()
        before = self.vm("shop/v")["node"]
        self.ok("vm", "migrate", "shop/v", "--wait", timeout=120)
        host = self.vm("shop/v")["node"]
        self.assertNotEqual(host, before)
        self.assertEqual(work.plan(), {})

        wait_for_replicas()
        self.nodes.node(host).end()
        self.assertEqual(work.plan(), {})
        eventually("the VM runs elsewhere",
                   lambda: (vm := self.vm("shop/v"))["node"] != host and vm["phase"] == "running", 180)
        self.assertEqual(work.plan(), {})


if __name__ == "__main__":
    main()
