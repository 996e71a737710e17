#!/usr/bin/env python3
"""Makes every operation of the HTTP API succeed, with each form of its result, through the client that validates them.

The last check compares the operations that have succeeded with the OpenAPI document, so a new one needs a line here.
"""
import os
import pathlib
import ssl
import subprocess
import sys

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / name) for name in ("lib", "cluster")]
import counting_disk  # noqa: E402
import guests  # noqa: E402
import restic  # noqa: E402
from api import Api, Console, Events, with_query  # noqa: E402
from disk import mount_image  # noqa: E402
from harness import Case, Cluster, eventually, free_port, main  # noqa: E402
from import_test import body_of  # noqa: E402
from join_test import Host  # noqa: E402
from receiver import Receiver  # noqa: E402

SLOW = 600  # guests are emulated
BOOT_SECTOR = bytes.fromhex("baf803 b040ee b00aee fa f4 ebfd").ljust(510, b"\0") + b"\x55\xaa"  # prints "@", and halts


class RecordingApi(Api):
    succeeded = set()

    def raw(self, method, path, body=None, headers=None):
        self.close()  # the node closes an idle connection
        response = super().raw(method, path, body, headers)
        if response.status == 200:
            self.succeeded.add((method.lower(), path.partition("?")[0]))
        return response


class QemuHost(Host):
    def setup_flags(self):
        return [*super().setup_flags()[:-1], "qemu"]


class EveryOperation(Case):
    def start(self):
        self.restic = restic.Restic(self.directory)
        self.hosts = Cluster(self.directory, [])
        self.clusters.append(self.hosts)
        for number in (1, 2, 3):
            host = QemuHost(self.directory, number)
            root = self.directory / f"host{number}"
            (root / "var/lib/blixard-maintenance/requests").mkdir(parents=True)
            (root / "etc/blixard").mkdir(parents=True)
            (root / "etc/blixard/maintenance-hook").touch(0o755)
            host.env = {**self.restic.env, **guests.make_browser(), "BLIXARD_MAINTENANCE_ROOT": str(root),
                        "no_proxy": "*"}
            host.setup(*(["join", self.hosts[0].invite()] if self.hosts.nodes else ["init"]))
            self.hosts.nodes.append(host.start("--network", "nat", "--disk", "10G", "--memory", "4G", "--vcpus", "8"))
        first = self.hosts.wait_voters()[0]
        first.ok("access", "grant", "ann", "admin", "--tenant", "*")
        self.token = first.ok("token", "create", "ann")["token"]
        self.api = RecordingApi(first.url, self.token, ssl.create_default_context(cadata=first.tls("ca.pem")))
        self.addCleanup(self.api.close)
        self.ok = self.api.ok

    def soon(self, path, /, **members):
        """Repeats a command until the cluster is ready for it."""
        def attempt():
            try:
                return [self.ok(path, **members)]
            except (AssertionError, TimeoutError) as refused:
                if "violates" in str(refused):
                    raise
                refusals.append(refused)
                return None
        refusals = []
        return eventually(lambda: f"{path} succeeds: {refusals[-1]}", attempt, SLOW)[0]

    def put(self, path, body, /, **members):
        response = self.api.put(path, body, **members)
        self.assertEqual(response.status, 200, response.body)
        return response.body["result"]

    def download(self, path, /, **members):
        response = self.api.raw("GET", with_query(path, members))
        self.assertEqual(response.status, 200, response.body)
        return response.body

    def wait_until_in_sync(self, disk):
        eventually("both replicas are in sync",
                   lambda: [copy["state"] for copy in self.ok("disk/show", disk=disk)["copies"]] == ["sync"] * 2, SLOW)

    def test_every_operation_succeeds(self):
        self.start()
        for part in (self.images_and_vms, self.running_vms, self.guest_agent, self.disks, self.backups, self.networks,
                     self.keys_and_stacks, self.access, self.monitoring, self.nodes, self.cluster_wide):
            with self.subTest(part.__name__):
                part()
        described = {(method, path) for path, methods in self.api.description()["paths"].items() for method in methods}
        self.assertEqual(described - self.api.succeeded, set())

    def images_and_vms(self):
        ok, disk = self.ok, self.directory / "files.raw"
        (self.directory / "root").mkdir()
        (self.directory / "root/note").write_text("kept")
        subprocess.run(["mke2fs", "-qt", "ext4", "-d", self.directory / "root", disk, "4M"], check=True)
        with disk.open("r+b") as file:
            file.write(BOOT_SECTOR)
        self.put("image/add", disk.read_bytes(), image="files")
        ok("image/add", image="spare", on_node=str(disk))
        ok("image/show", image="spare")
        self.assertEqual(len(ok("image/list")["images"]), 2)
        ok("image/delete", image="spare")
        ok("vm/create", name="web", image="files", memory="32M", stop_timeout=1, label=["app=web"], wait="running")
        self.assertEqual(len(ok("vm/create", name="idle-{1..2}", stopped=True, disk="1M")["vms"]), 2)
        ok("vm/rename", name="idle-1", new_name="idle")
        files = {"old.raw": counting_disk.image()}
        for flags in ({"check": True}, {}):
            needs = {}
            while needs is not None:
                response = self.api.put("vm/import", body_of(files, **needs), memory="32M", **flags)
                needs = response.body.get("result", {}).get("needs")
            self.assertEqual((response.status, response.body["result"]["name"]), (200, "old"), response.body)
        for path in ("vm/list", "vm/ls", "vm/search", "vm/top"):
            ok(path)
        for path in ("vm/show", "vm/stats", "vm/logs", "vm/explain", "wait/vm"):
            ok(path, name="web")
        ok("vm/explain", name="web", reach="idle:80")

    def running_vms(self):
        ok = self.ok
        self.assertTrue(self.download("vm/screen", name="web").startswith(b"\x89PNG"))
        for stream, path in ((Console(self.api, name="web"), "vm/console"), (Events(self.api), "event/follow")):
            self.assertIn(stream.status, (101, 200))
            stream.close()
            self.api.succeeded.add(("get", f"/v1/{path}"))
        self.assertTrue(ok("vm/set", name="web", watchdog=True)["next_start"]["watchdog"])
        for verb, phase in (("pause", "paused"), ("resume", "running"), ("restart", "running"), ("reboot", "running"),
                            ("suspend", "suspended"), ("resume", "running"), ("shutdown", "stopped"),
                            ("start", "running")):
            ok(f"vm/{verb}", name="web", wait=phase)
        self.wait_until_in_sync("web")
        ok("vm/migrate", name="web", dry_run=True)
        ok("vm/migrate", name="web", until_done=True)
        self.wait_until_in_sync("web")
        ok("vm/migrate", name="web", no_wait=True)
        eventually("it has arrived", lambda: not ok("vm/show", name="web")["move_to"], SLOW)
        ok("snapshot/create", vm="web@now", memory=True)
        self.assertEqual(len(ok("snapshot/list")["snapshots"]), 1)
        ok("vm/stop", label=["app=web"], wait="stopped")
        ok("snapshot/restore", vm="web@now")
        ok("vm/start", name="web", wait="running")
        self.soon("snapshot/delete", snapshot="web@now")

    def guest_agent(self):
        flags = guests.with_agent()
        self.ok("vm/create", name="agent", memory="256M", kernel=flags[1], initrd=flags[3], on_exit="delete")
        self.soon("vm/exec", name="agent", command=["true"])
        self.put("vm/copy", b"\xff", to="agent:/tmp/file")
        self.assertEqual(self.download("vm/copy", **{"from": "agent:/tmp/file"}), b"\xff")
        self.assertEqual(self.ok("vm/exec", name="agent", command=["cat", "/tmp/file"])["stdout_base64"], "/w==")
        self.ok("vm/exec", name="agent", command=["sh", "-c", "exit 3"], last=True)
        self.assertEqual(self.ok("wait/job", name="agent")["exit_code"], 3)

    def disks(self):
        ok = self.ok
        for number in (1, 2, 3):
            (self.directory / f"ssd{number}").mkdir()
            ok("pool/add", pool="ssd", dir=str(self.directory / f"ssd{number}"), node=number)
        ok("pool/list")
        ok("disk/create", disk="data", size="1M")
        ok("disk/set", disk="data", size="2M")
        self.soon("disk/move", disk="data", pool="ssd")
        self.soon("disk/attach", disk="data", vm="idle")
        ok("disk/detach", disk="data")
        ok("disk/list")
        ok("disk/delete", disk="data")
        self.soon("pool/remove", pool="ssd", node=3)

        self.wait_until_in_sync("web")
        ok("disk/verify", disk="web", wait="compared")
        shown, home = ok("disk/show", disk="web"), ok("vm/show", name="web")["node"]
        (other,) = {copy["node"] for copy in shown["copies"]} - {home}
        with (self.hosts.node(other).data / f"disks/{shown['id']}/data").open("r+b") as replica:
            replica.seek(3 << 20)
            replica.write(os.urandom(4096))
        ok("disk/verify", disk="web", repair=True, no_wait=True)
        eventually("the overwritten block is saved", lambda: ok("disk/show", disk="web")["saved"], SLOW)
        ok("vm/stop", name="web", wait="stopped")
        self.soon("disk/undo", name="web", new_name="undone")
        self.soon("vm/start", name="web", wait="running")
        ok("disk/recover")

        ok("vm/delete", name="old", wait="deleted")
        eventually("it is in the trash", lambda: ok("trash/list")["vms"])
        self.soon("vm/undelete", name="old")
        ok("vm/delete", name=["old", "idle-2"], wait="deleted")
        self.soon("trash/delete", name="old")

    def backups(self):
        ok, target = self.ok, self.directory / "target"
        target.mkdir()
        self.put("backup/restore", self.download("backup/create", vm="web"), vm="from-file", stopped=True)
        ok("policy/create", name="nightly", vm=["web"], to=str(target), secrets=self.restic.secrets.read_text(),
           test="off", cluster_state="off")
        ok("policy/set", name="nightly", keep="5")
        ok("backup/run", vm="web")
        ok("policy/show", name="nightly")
        ok("policy/list")
        taken = self.soon("backup/files", vm="web", path="web")["taken"]
        self.assertEqual(self.download("backup/get", vm="web", path="web/note", taken=taken), b"kept")
        (task,) = ok("task/list", kind="browse")["tasks"]
        ok("task/show", id=task["id"])
        ok("task/cancel", id=task["id"])
        for verb in ("list", "attach", "detach"):
            ok(f"backup/{verb}", vm="web")
        self.soon("backup/test", vm="web", expect="@")
        for verb in ("protect", "unprotect"):
            ok(f"backup/{verb}", vm="web", taken=taken)
        ok("backup/restore", vm="web", stopped=True, **{"as": "copy"})
        self.assertEqual(ok("backup/restore", vm="web", disk="web", **{"as": "part"})["name"], "part")
        ok("backup/restore", all=True, dry_run=True)
        ok("backup/run", vm="web")  # the newest backup cannot be deleted
        ok("backup/delete", vm="web", taken=taken)
        ok("policy/run", name="nightly")
        ok("pool/add", pool="xfs", dir=str(mount_image(self, "xfs", 400)))
        ok("policy/create", name="near", do="follow", pool="xfs", test="off", **{"from": str(target)})
        ok("policy/run", name="near")
        eventually("there is a copy", lambda: [cover["standby"]["copies"]
                                               for cover in ok("policy/show", name="near")["covers"]] == [1], SLOW)
        ok("policy/set", name="near", pause=True)
        ok("policy/clear", name="near")
        for name in ("near", "nightly"):
            ok("policy/delete", name=name)
        self.soon("policy/forget", target=str(target))

    def networks(self):
        """Nodes with --network nat refuse services and rules, so this uses a node without VM networks."""
        (self.directory / "plain").mkdir()
        self.clusters.append(Cluster(self.directory / "plain", ["--backend", "process"]))
        api = RecordingApi(self.clusters[-1].add().url)
        self.addCleanup(api.close)
        self.clusters[-1].wait_ready()
        for group, made, changed in (("network", {"subnet": "10.88.0.0/24"}, {"nat": "off"}),
                                     ("service", {"select": "app=web", "publish": f"{free_port()}:80"},
                                      {"select": "app=db"}),
                                     ("rule", {"port": "443"}, None)):
            api.ok(f"{group}/create", name="lab", **made)
            if changed:
                api.ok(f"{group}/set", name="lab", **changed)
                api.ok(f"{group}/show", name="lab")
            api.ok(f"{group}/list")
            api.ok(f"{group}/delete", name="lab")

    def keys_and_stacks(self):
        ok = self.ok
        ok("kv/put", key="color", value="red")
        ok("kv/cas", key="color", old="red", new="blue")
        self.assertEqual([ok("kv/get", key="color")], ok("kv/list")["items"])
        ok("kv/delete", key="color")
        for verb in ("diff", "apply"):
            ok(verb, document={"stack": "shop", "rules": {"https": {"port": 443}}})
        self.assertIn("https", ok("export")["text"])
        ok("stack/list")

    def access(self):
        ok = self.ok
        for verb in ("revoke", "delete", "offboard"):
            ok("access/grant", name="eve", role="viewer", tenant="shop")
            token = ok("token/create", name="eve")
            ok(f"access/{verb}", name="eve")
        ok("token/revoke", id=ok("token/create", name="ann")["id"])
        self.assertNotIn(token["id"], str(ok("token/list")))
        ok("quota/set", tenant="shop", vms=5)
        ok("quota/show", tenant="shop")
        ok("sso/set", issuer=f"https://127.0.0.1:{free_port()}", client_id="blixard", no_check=True)
        ok("sign-in", step="probe")
        ok("login", token=self.token)
        for path in ("access/list", "quota/list", "whoami", "logout", "sso/show", "sso/delete"):
            ok(path)
        ok("quota/delete", tenant="shop")

    def monitoring(self):
        ok, receiver = self.ok, self.enterContext(Receiver())
        ok("notify/create", name="ops", webhook=receiver.url)
        ok("notify/set", name="ops", severity="critical")
        ok("notify/test", name="ops")
        ok("problem/silence", problem="node.no_kvm")
        for path in ("notify/list", "problem/list", "event/list", "metrics", "hotpaths", "cache/stats", "node/top"):
            ok(path)
        ok("node/top", node=1)
        ok("problem/unsilence", problem="node.no_kvm")
        ok("notify/delete", name="ops")

    def nodes(self):
        ok = self.ok
        ok("vm/delete", name=[vm["name"] for vm in ok("vm/list")["vms"]], now=True, force=True, wait="deleted")
        ok("node/list")
        for verb in ("show", "cordon", "uncordon", "drain", "undrain", "evacuate", "undrain"):
            ok(f"node/{verb}", node=3)
        ok("node/invite")

    def cluster_wide(self):
        ok = self.ok
        for verb in ("network", "rebalance", "report", "digest", "snapshot"):
            ok(f"cluster/{verb}")
        ok("cluster/status")
        ok("cluster/plan", fail="2")
        ok("cluster/set", max_migrations=3)
        ok("cluster/confirm-clock")
        self.assertTrue(self.download("cluster/backup"))
        ok("task/cancel", id=self.soon("cluster/maintain", no_wait=True)["task"])
        self.soon("cluster/power-off")
        ok("cluster/power-off", cancel=True)
        self.soon("cluster/transfer", node=2)
        self.soon("cluster/join", node=9, host_port=f"127.0.0.1:{free_port()}")
        ok("cluster/remove", node=9, no_drain=True)
        self.soon("cluster/rekey")


if __name__ == "__main__":
    main()
