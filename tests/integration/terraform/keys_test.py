#!/usr/bin/env python3
"""Takes every key of `texts schema` through its life with real OpenTofu, and looks at the cluster after each step.

Each key gets an object of its own. That is created with a first value, changed to a second one, changed back behind
OpenTofu's back, imported and destroyed. A switch or a choice gets its values from the schema. Any other new key fails
this test until it has a row in VALUES or EXCEPTIONS. No VM is started, except the one for `state`.
"""
import dataclasses
import hashlib
import json
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import disk  # noqa: E402
import small_cd  # noqa: E402
from api import Api  # noqa: E402
from harness import STEADY, Case, main, run  # noqa: E402
from terraform import Workspace, serve_directory  # noqa: E402

HIDDEN = "the cluster never shows a secret, so only `diff --compare` confirms its value"
# For each key that is not tested in full: the steps that are left out, and why. Without "create", nothing is tested.
EXCEPTIONS = {
    "vm.profile": ("create", "it is not an attribute: Terraform has locals and modules"),
    "vm.device": ("create", "it needs a USB or PCI device of the host"),
    "vm.backend": ("export drift", "`image` or `command` implies it, and neither fits the other backend"),
    "vm.env": ("export", HIDDEN),
    "vm.password_hash": ("export warning", HIDDEN + "; the trash erases it, so its drift is ignored"),
    "vm.user_data": ("export warning", HIDDEN + "; the trash erases it, so its drift is ignored"),
    "vm.skip_cloud_init_check": ("create", "it is not stored; provider_test.py uses it"),
    "policy.secrets": ("export drift", "the cluster can neither show nor compare it"),
    "policy.cluster": ("create", "it needs the backups of another cluster"),
    "image.url": ("export drift", "the checksum identifies an image, so the key matters only when it is added"),
    "image.pool": ("export drift", "it matters only when the image is added"),
    "image.timeout": ("export drift", "it limits the download, and is not stored"),
    **{f"{noun}.tenant": ("drift", "an object in another tenant is another object")
       for noun in ("vm", "disk", "image", "policy", "rule", "service", "grant")},
}
# These are fixed only once the guest has booted; provider_test.py replaces such a VM.
UNTIL_FIRST_BOOT = {"vm.user", "vm.password_hash", "vm.ssh_password", "vm.user_data"}

SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl "
HASHES = [f"$6${salt}${'a' * 86}" for salt in ("one", "two")]
CONTENTS = {"one": b"\1" * 65536, "two": b"\2" * 65536}
SHA256, SHA512 = ([hashlib.new(name, data).hexdigest() for data in CONTENTS.values()] for name in ("sha256", "sha512"))
PAIRS, SIZES, TENANTS = ({"a": "1"}, {"a": "2", "b": "x=y"}), ("8M", "16M"), ("shop", "lab")
GROUP, HEALTH, PROCESS = {"anti_affinity": "g"}, {"health": "tcp:22"}, {"image": None, "command": "sleep 600"}
LAN = {"bridge": "br@N", "subnet": "10.@N.0.0/24", "subnet6": "2001:db8:@N::/64"}
ON_LAN, BACKUP = {"network": ["lan"]}, {"do": "backup", "to": "@DIR/target", "secrets": "RESTIC_PASSWORD=one\n"}
FOLLOW = {"do": "follow", "from": "@DIR/target", "label": None, "tenant": "*"}
# What every object of a kind has. @N is the number of the object, @DIR the test's directory, and @URL its server.
BASES = {"vm": {"state": "stopped", "image": "one", "memory": "32M"}, "disk": {"size": "8M", "delete_data": True},
         "image": {"url": "@URL/one", "sha256": SHA256[0]}, "network": {"subnet": "10.@N.0.0/24"}, "rule": {},
         "service": {"select": {"a": "1"}, "publish": ["20@N:80"]}, "quota": {}, "grant": {"role": "viewer"},
         "policy": {"do": "snapshot", "label": ["none=1"], "zone": "UTC"}}
# The two values in the cluster's spelling, or ... to take them from the schema. Then what the key needs besides, and
# what the second value needs.
VALUES = {
    "quota": {"vms": ("3", "4"), "vcpus": ("3", "4"), "memory": SIZES, "disk": SIZES,
              "pool": ({"fast": "8M"}, {"slow": "16M"})},
    "grant": {"tenant": TENANTS},
    "image": {"sha256": (*SHA256, {}, {"url": "@URL/two"}), "sha512": (*SHA512, {"sha256": None}, {"url": "@URL/two"}),
              "tenant": TENANTS, "pool": ("fast", "slow"), "timeout": ("600", "700"),
              "url": ("@URL/one", "@URL/./one")},
    "network": {"subnet": ("10.@N.0.0/24", "10.@N.1.0/24"), "dns": (["9.9.9.9"], ["1.1.1.1", "8.8.8.8"]),
                "reserve": (["10.@N.0.10-10.@N.0.20"], ["10.@N.0.30-10.@N.0.41"]),
                "tenant": (["shop"], ["lab", "shop"]), "bridge": ("br@N", "other@N"), "vlan": ("10", "20", LAN),
                "subnet6": ("2001:db8:@N::/64", "2001:db8:@N:1::/64", LAN), "gateway": ("10.@N.0.1", "10.@N.0.2", LAN),
                "gateway6": ("2001:db8:@N::1", "2001:db8:@N::2", LAN), "firewall": (..., ..., LAN),
                **dict.fromkeys(("range", "floating"), (["10.@N.0.10-10.@N.0.20"], ["10.@N.0.30-10.@N.0.41"], LAN))},
    "rule": {"to": PAIRS, "from": PAIRS, "from_tenant": TENANTS, "from_address": ("10.1.0.0/16", "10.2.0.0/16"),
             "to_tenant": (*TENANTS, {"outbound": True}), "port": (["80"], ["443", "8000-8100"]),
             "to_address": ("10.1.0.0/16", "10.2.0.0/16", {"outbound": True}), "protocol": ("tcp", "udp"),
             "network": ("private", "default"), "host_access": (..., ..., {"outbound": True}), "tenant": TENANTS},
    "vm": {"vcpus": ("2", "3"), "cpu": ("Nehalem", "Westmere"), "memory": ("48M", "64M"), "disk": SIZES,
           "pool": ("fast", "slow"), "replicas": ("1", "3"), "replica_lag": ("5s", "9s"),
           "backend": ("qemu", "process", {}, PROCESS), "kernel": ("@DIR/one", "@DIR/two"),
           "append": ("quiet", "a=b c"),
           "initrd": ("@DIR/one", "@DIR/two", {"kernel": "@DIR/one"}), "image": ("one", "two"),
           "disk_image": ("@DIR/one", "@DIR/two", {"image": None}),
           "backing_image": (["@DIR/one"], ["@DIR/two"], {"image": None, "disk_image": "@DIR/disk@N"}),
           "command": ("sleep 1", "sleep 2", PROCESS), "env": (*PAIRS, PROCESS),
           "firmware": ("bios", "uefi", {"memory": "128M"}),
           "os": ("other", "windows", {"firmware": "uefi", "memory": "4G", "vcpus": "2"}),
           "hardware": ("virtio", "emulated", {"os": "windows", "memory": "4G", "vcpus": "2"}),
           "cdrom": (["cd"], ["none", "cd"]), "boot": (..., ..., {"cdrom": ["cd"]}), "iops": ("100", "200"),
           "bandwidth": SIZES, "uuid": tuple(f"00000000-0000-4000-8000-00000000000{n}" for n in (1, 2)),
           "node": ("1", "2"), "require": (["zone=a"], ["!gpu", "zone!=b"]), "anti_affinity": ("a", "b"),
           "max_per_node": ("2", "3", GROUP), "soft": (..., ..., GROUP), "spread": ("zone", "rack", GROUP),
           "label": PAIRS, "priority": ("1", "2"), "after": (["a"], ["a", "b"]), "restarts": ("1", "2"),
           "backoff": ("7s", "9s"), "stop_timeout": ("7s", "9s"), "ttl": ("2h", "3h"), "health": ("tcp:22", "tcp:80"),
           "on_host_stop": ("shutdown", "suspend"), "protection": ("on", "off"), "health_threshold": ("1", "2", HEALTH),
           **dict.fromkeys(("health_interval", "health_boot"), ("20s", "30s", HEALTH)),
           "health_timeout": ("2s", "3s", HEALTH), "port": (["21@N:22"], ["22@N:80"]),
           "network": (["private"], ["private", "default"]), "publish": (["21@N:22"], ["22@N:53/udp"]),
           "ip": (["10.9.0.201"], ["10.9.0.202"], {"network": ["private"]}), "nic_name": (["ens1"], ["ens2"]),
           "mac": (["52:54:00:00:00:01"], ["52:54:00:00:00:02"]), "allow_dhcp_server": (..., ..., ON_LAN),
           "disconnect": (["private"], ["default"], {"network": ["private", "default"]}),
           "allow_router": (..., ..., ON_LAN), "hostname": ("a", "b"), "user": ("ann", "bob"),
           "ssh_key": ([SSH_KEY + "a"], [SSH_KEY + "b"]), "password_hash": tuple(HASHES),
           "ssh_password": (..., ..., {"password_hash": HASHES[0]}), "user_data": ("#!/bin/sh\na\n", "#!/bin/sh\nb\n"),
           "network_config": ("version: 2\n", "version: 2\nethernets: {}\n"), "tenant": TENANTS,
           "state": ("stopped", "running", PROCESS)},
    "disk": {"size": SIZES, "pool": ("fast", "slow"), "replicas": ("1", "2"), "protection": ("on", "off"),
             "tenant": TENANTS, "vm": ("a", "b"), "iops": ("100", "200"), "bandwidth": SIZES,
             "backup": ("off", "on")},
    "service": {"select": PAIRS, "publish": (["21@N:22"], ["22@N:53/udp"]), "network": ("lan", "lan2"),
                "ip": ("10.7.0.201", "10.7.0.202", {"network": "lan"}), "tenant": TENANTS},
    "policy": {"do": ("snapshot", "stop", {"at": "03:00"}), "label": (["none=1"], ["none", "none!=2"]),
               "vm": (["a"], ["a", "b"], {"label": None}), "all": (True, False, {"label": None, "tenant": "empty"},
                                                                   {"label": ["none=1"]}),
               "at": ("03:00", "04:30"), "every": ("2h", "6h"), "on": ("mon-fri", "sat,sun"), "keep": ("3d", "4d,2w"),
               "zone": ("Europe/Berlin", "Asia/Tokyo"), "to": ("@DIR/target", "@DIR/target2", BACKUP),
               "secrets": (BACKUP["secrets"], BACKUP["secrets"] + "AWS_DEFAULT_REGION=x\n", BACKUP),
               "limit_upload": (*SIZES, BACKUP), "time_limit": ("2h", "3h"), "freeze_timeout": ("20s", "30s"),
               "check_share": ("1/10", "1/20", BACKUP), "expect": ("ready", "up", BACKUP), "tenant": TENANTS,
               "from": ("@DIR/target", "@DIR/target2", FOLLOW), "pool": ("fast", "slow", FOLLOW),
               "map_pool": ({"a": "fast"}, {"a": "slow", "b": "fast"}, FOLLOW), "late_after": ("2h", "3h", FOLLOW),
               "map_network": ({"a": "lan"}, {"a": "lan2", "b": "lan"}, FOLLOW),
               **dict.fromkeys(("test", "unattached_disks", "cluster_state", "local_target"), (..., ..., BACKUP))},
}
# What the objects refer to.
SURROUNDINGS = {
    "vms": {"{a,b}": {"state": "stopped", "memory": "32M", "disk": "8M"}},
    "networks": {"private": {"subnet": "10.9.0.0/24", "tenant": "*"},
                 "lan": {"bridge": "lan", "subnet": "10.7.0.0/24", "floating": "10.7.0.192/27", "tenant": "*"},
                 "lan2": {"bridge": "lan2", "subnet": "10.8.0.0/24", "floating": "10.8.0.192/27", "tenant": "*"}}}


@dataclasses.dataclass
class Key:
    """One key, and the attributes of its object with the first and with the second value."""
    section: str
    schema: dict  # of the section
    name: str
    about: dict  # the key's schema
    versions: list = None

    def __post_init__(self):
        self.noun = self.schema["x-kind"]
        self.title, self.object = f"{self.noun}.{self.name}", f"{self.noun}-{self.name}".replace("_", "-")
        self.address = f"blixard_{self.noun}.{self.object}"

    def has(self, step):
        return step not in EXCEPTIONS.get(self.title, ("",))[0].split()

    def choose_values(self, placeholders):
        first, second, needs, second_needs = (*VALUES[self.noun].get(self.name, (..., ...)), {}, {})[:4]
        if first is ...:
            assert "enum" in self.about.get("anyOf", [self.about])[0], f"{self.title} needs a row in VALUES"
            first, second = self.about.get("anyOf", [self.about])[0]["enum"][:2]
        common = {**BASES[self.noun], **needs}
        text = json.dumps([{**common, self.name: first}, {**common, **second_needs, self.name: second}])
        for placeholder, value in placeholders.items():
            text = text.replace(placeholder, value)
        self.versions = [{name: value for name, value in one.items() if value is not None} for one in json.loads(text)]

    def tenant(self, version):
        return self.versions[version].get("tenant", "default") if self.schema["x-per-tenant"] else None

    def stack(self, version):
        keys = {name: value for name, value in self.versions[version].items() if name != "delete_data"}
        return {self.section: {self.object: {self.tenant(version): keys["role"]} if self.noun == "grant" else keys}}

    def needs_new_object(self):
        return self.about.get("x-fixed", False) and self.title not in UNTIL_FIRST_BOOT


def keys_of_schema():
    for section, schema in json.loads(run("texts", "schema")[1])["properties"].items():
        if "x-kind" in schema:
            of_object = schema["additionalProperties"]
            for name, about in (of_object.get("x-keys") or of_object["properties"]).items():
                yield Key(section, schema, name, about)


class EveryKey(Case):
    def start(self):
        nodes = self.cluster(3, "--backend", "qemu", "--backend", "process", "--memory", "64G", "--label", "zone=a",
                             *STEADY)
        for name, data in {**CONTENTS, "cd": small_cd.image("cd", small_cd.boot_image(self.directory))}.items():
            (self.directory / name).write_bytes(data)
            nodes.ok("image", "add", name, str(self.directory / name))
        for name in ("fast", "slow"):
            nodes.ok("pool", "add", name, str(disk.mount_image(self, "xfs", 2000, name)))
        (self.directory / "secrets").write_text(BACKUP["secrets"])
        for name in ("target", "target2"):  # so that a policy can follow this cluster's backups there
            (self.directory / name).mkdir()
            nodes.ok("policy", "create", name, "--label", "none=1", "--to", str(self.directory / name), "--secrets",
                     str(self.directory / "secrets"), timeout=120)
            nodes.ok("policy", "delete", name)
        login = nodes[0].login
        self.api = Api(nodes[0].url)
        self.addCleanup(self.api.close)
        self.work = Workspace(self.directory / "work", endpoints=[nodes[0].url], token=login.token,
                              ca=login.ca_file.read_text())
        self.ask("apply", document=SURROUNDINGS)

    def ask(self, path, **members):
        self.api.close()  # the node closes a connection that was idle during a long apply
        return self.api.ok(path, **members)

    def exported(self, key, version):
        tenant = {"tenant": key.tenant(version)} if key.tenant(version) else {}
        text = self.ask("export", object=f"{key.noun}/{key.object}", format="json", **tenant)["text"]
        found = json.loads(text)[key.section][key.object]
        return {"role": found[key.tenant(version)], **tenant} if key.noun == "grant" else {**found, **tenant}

    def configure(self, version):
        self.work.resources = {key.address: key.versions[version] for key in self.keys}

    def observe(self, version):
        """Checks that the cluster has this version of each object, and returns the exported value of each key."""
        self.assertEqual({key.title: changes for key in self.keys if (
            changes := self.ask("diff", document=key.stack(version), compare=True)["changes"])}, {})
        self.assertEqual(self.work.plan(), {})
        return {key.title: self.exported(key, version).get(key.name) for key in self.keys if key.has("export")}

    def change_by_hand(self, key):
        """Gives the object its first value again."""
        if key.about.get("x-only-grows"):
            self.ask("disk/set", disk=key.object, size="32M")
            return
        if key.needs_new_object():
            parameter = key.noun if key.noun in ("disk", "image") else "name"
            self.ask(f"{key.noun}/delete", **{parameter: key.object})
        self.ask("apply", document=key.stack(0))

    def check_drift(self):
        drifting = [key for key in self.keys if key.has("drift")]
        for key in drifting:
            self.change_by_hand(key)
        kept = [key for key in drifting if key.about.get("x-fixed") or key.about.get("x-only-grows")]
        reverted = {key.address: "update" for key in drifting if key not in kept}
        planned = self.work.plan()
        # Other keys of an object that was created again may have drifted too.
        self.assertEqual({**planned, **{key.address: "update" for key in kept}},
                         {**reverted, **{key.address: "update" for key in kept}})
        self.assertEqual(set(planned.values()), {"update"})
        self.assertEqual([key.title for key in kept
                          if key.has("warning") and f"{key.object}: {key.name} is" not in self.work.said], [])
        self.work.apply(*(f"-target={address}" for address in reverted))
        for key in kept:  # the user follows the warning
            key.versions[1] = {**key.versions[1], key.name: "32M"} if key.about.get("x-only-grows") else key.versions[0]
        self.configure(1)
        self.assertIn(" 0 destroyed", self.work.apply())

    def test_every_key_is_created_changed_repaired_imported_and_destroyed(self):
        everything = list(keys_of_schema())
        rows = {*EXCEPTIONS, *(f"{noun}.{name}" for noun in VALUES for name in VALUES[noun])}
        self.assertEqual(rows - {key.title for key in everything}, set())
        self.keys, url = [key for key in everything if key.has("create")], serve_directory(self)
        for number, key in enumerate(self.keys, 100):
            key.choose_values({"@N": str(number), "@DIR": str(self.directory), "@URL": url})
        self.start()
        before = self.ask("export")

        self.configure(0)
        self.work.apply()
        first = self.observe(0)

        self.configure(1)
        self.assertEqual(self.work.plan(),
                         {key.address: "replace" if key.needs_new_object() else "update" for key in self.keys})
        self.work.apply()
        second = self.observe(1)
        for key in filter(lambda key: key.has("export"), self.keys):
            with self.subTest(key.title):  # an export omits a default, which only one of the values can be
                found = first[key.title], second[key.title]
                self.assertNotEqual(*found)
                self.assertEqual(found, tuple(one and key.versions[n][key.name] for n, one in enumerate(found)))

        self.check_drift()
        settled = self.observe(1)

        self.work.forget()
        self.work.blocks["import"] = [{"to": key.address, "id": "/".join(filter(None, (key.tenant(1), key.object)))}
                                      for key in self.keys]
        self.assertRegex(self.work.apply(), rf"{len(self.keys)} imported, 0 added, \d+ changed, 0 destroyed")
        self.assertEqual(self.observe(1), settled)

        self.work.blocks.clear()
        self.work.apply("-destroy")
        self.assertEqual(self.ask("export"), before)


if __name__ == "__main__":
    main()
