#!/usr/bin/env python3
"""Tests `backup files` and `backup get`, with real restic and the real temporary VM."""
import io
import os
import pathlib
import re
import signal
import subprocess
import tarfile

from browsed import Browsed  # adds lib/ to sys.path
import released
from api import Api, connect, with_query
from harness import BIN, eventually, full, main

MIB = 1 << 20
ODD_NAMES = {b"-rf": "-rf", b".hidden": ".hidden", b"*": "*", b"<b>$(reboot) %s": "<b>$(reboot) %s",
             "Büro".encode(): "Büro", b"line\n": r"line\x0a", b"\xff\x1b\\": r"\xff\x1b\x5c"}
# A guest whose last files are only in the journals when it stops. One volume is striped over two disks.
WRITER = """
lvm vgcreate -q vg /dev/vdc /dev/vdd
lvm lvcreate -q -Zn -i 2 -L 320M -n striped vg; mkfs.xfs -qK /dev/mapper/vg-striped
lvm lvcreate -q -Zn -L 128M -n home vg; mkfs.btrfs -qK /dev/mapper/vg-home
mkdir /ext4 /xfs /btrfs /ntfs
mount -t ext4 /dev/vda1 /ext4; ntfs-3g /dev/vda2 /ntfs
mount -t xfs /dev/mapper/vg-striped /xfs; mount -t btrfs -o commit=300 /dev/mapper/vg-home /btrfs
for at in ntfs btrfs xfs ext4; do { echo $at; seq 50000; } | dd of=/$at/last bs=64k conv=fsync; done
"""


def peak_memory(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) << 10


class Browse(Browsed):
    def temporary_vms(self):
        return subprocess.run(["pgrep", "-P", str(self.node.process.pid), "-f", "guest=backup-files"],
                              capture_output=True, text=True).stdout.split()

    def test_files_of_a_deleted_vm_come_back(self):
        self.start_node()
        etc = self.directory / "root/etc"
        etc.mkdir(parents=True)
        for name in ODD_NAMES:
            (etc / os.fsdecode(name)).write_bytes(name * 3)
        (etc / "link").symlink_to("/init")
        (etc / "empty").touch()
        self.shell("mke2fs -q -t ext4 -L system -d root disk.raw 16M")
        self.back_up_disk()
        self.ok("vm", "delete", "web", "--now", "--wait")
        self.ok("quota", "set", "default", "--memory", "32M")

        self.assertEqual([(v["name"], v["file_system"], v["label"]) for v in self.files().values()],
                         [("web", "ext4", "system")])
        self.assertEqual({name: one["type"] for name, one in self.files("web/etc").items()},
                         {**dict.fromkeys(ODD_NAMES.values(), "file"), "empty": "file", "link": "link"})
        for name, shown in ODD_NAMES.items():
            self.assertEqual(self.get(f"web/etc/{shown}"), name * 3)
        self.assertEqual(self.get("web/etc/empty"), b"")
        with tarfile.open(fileobj=io.BytesIO(self.get("web/etc"))) as archive:
            self.assertEqual(archive.extractfile("./etc/-rf").read(), b"-rf" * 3)
            self.assertEqual(archive.getmember("./etc/link").linkname, "/init")
        for path, message in (("web/etc/link", "is a link to /init"), ("web/etc/none", "no such file"),
                              ("etc/-rf", "no such volume; it has web"), ("web/../../init", "'..'")):
            self.assertIn(message, self.refusal(self.nodes, "backup", "get", "web", path, str(self.directory / "no")))
        self.assertEqual([*self.directory.glob("no"), *self.directory.glob("*.tmp")], [])
        self.assertIn("exists", self.refusal(self.nodes, "backup", "get", "web", "web/etc", str(etc / "link")))
        self.check_api()
        self.assertTrue(list(self.node.data.glob("restic-cache/*/*/index/*/*")))
        self.check_temporary_vm()
        eventually("restic's cache is gone", lambda: not list(self.node.data.glob("restic-cache/*")))

    def check_api(self):
        download = with_query("backup/get", {"vm": "web", "path": "web/etc/<b>$(reboot) %s"})
        api = Api(self.node.url)
        self.addCleanup(api.close)
        page = api.ok("backup/files", vm="web", path="web/etc", limit=5)
        rest = api.ok("backup/files", vm="web", path="web/etc", taken=page["taken"], after=page["next"])
        self.assertEqual([one["name"] for one in page["files"] + rest["files"]], list(self.files("web/etc")))
        response = api.raw("GET", download)
        self.assertEqual(response.body, b"<b>$(reboot) %s" * 3)
        self.assertEqual(response.headers["Content-Type"], "application/octet-stream")
        self.assertRegex(response.headers["Content-Disposition"], r"^attachment; filename=\w+$")
        eventually("the download is an event", lambda: any(
            event["kind"] == "backup.get" and "'web/etc/Büro' from the backup of" in event["text"]
            for event in self.ok("event", "list")["events"]))

    def check_temporary_vm(self):
        (pid,) = self.temporary_vms()
        self.assertEqual(self.ok("vm", "list")["vms"], [])
        if self.ok("node", "show", "1")["qemu"]["confined"]:
            self.assertIn("Seccomp_filters:\t2", pathlib.Path(f"/proc/{pid}/status").read_text())
        self.assertEqual([fd for fd in pathlib.Path(f"/proc/{pid}/fd").iterdir()
                          if str(self.directory) in os.readlink(fd)], [])
        (task,) = self.ok("task", "list", "--kind", "browse")["tasks"]
        self.ok("task", "cancel", task["id"])
        eventually("the temporary VM has ended", lambda: not self.temporary_vms())

    def test_a_temporary_vm_of_another_release_is_refused(self):
        (self.directory / "guest/browse").mkdir(parents=True)
        (self.directory / "guest/browse/recipe").write_text("1234567 24000\n")
        self.start_node(guest={"BLIXARD_GUEST_DIR": str(self.directory / "guest")})
        self.shell("truncate -s 1M disk.raw")
        self.back_up_disk()
        self.assertIn("is from another release", self.refusal(self.nodes, "backup", "files", "web"))

    @full
    def test_every_file_system_has_its_last_synced_file(self):
        self.start_node()
        self.shell(r"""truncate -s 64M disk.raw; sgdisk -n 1:1M:+16M -n 2:17M:+16M -n 3:33M:+8M -n 4:41M:+8M disk.raw
            put() { dd of=disk.raw bs=1M seek=$1 conv=notrunc status=none; }
            mke2fs -q -t ext4 part 16M; put 1 <part; head -c 4096 part | put 41
            rm part; truncate -s 16M part; mkntfs -qFf part 2>&1; put 17 <part
            printf 'LUKS\272\276\0\1' | put 33""")
        self.back_up_written_disks(WRITER, "ab", "300M")

        readable = {"web.1": "ext4", "web.2": "ntfs", "vg-striped": "xfs", "vg-home": "btrfs"}
        self.assertEqual({name: v["problem"].split(":")[0] or v["file_system"] for name, v in self.files().items()},
                         {**readable, "web.3": "it is encrypted", "web.4": "it cannot be mounted"})
        numbers = "".join(f"{n}\n" for n in range(1, 50001))
        for volume, kind in readable.items():
            self.assertTrue(self.get(f"{volume}/last").decode() == f"{kind}\n{numbers}", volume)
        self.assertIn("it is encrypted", self.refusal(self.nodes, "backup", "files", "web", "web.3"))
        (pid,) = self.temporary_vms()
        self.node.kill()
        eventually("the temporary VM ends with its node", lambda: not os.path.exists(f"/proc/{pid}/exe"))
        self.assertTrue(list(self.node.data.glob("restic-cache/*")))
        self.node.start()
        self.nodes.wait_ready()
        self.assertEqual(list(self.node.data.glob("restic-cache/*")), [])

    @full
    def test_a_large_directory_and_a_large_file_take_bounded_memory(self):
        self.start_node()
        many = self.directory / "root/many"
        many.mkdir(parents=True)
        for n in range(100_000):
            (many / f"{n:06}").touch()
        large = b"".join(self.random.randbytes(MIB) for _ in range(256))
        (many.parent / "large").write_bytes(large)
        self.shell("truncate -s 700M disk.raw; mkfs.btrfs -q -m single --rootdir root disk.raw")
        self.back_up_disk()
        self.files()
        pathlib.Path(f"/proc/{self.node.process.pid}/clear_refs").write_text("5")  # resets the peak
        before = peak_memory(self.node.process.pid)
        self.assertEqual(list(self.files("web/many")), [f"{n:06}" for n in range(1000)])
        last = self.ok("backup", "files", "web", "web/many", "--after", 99_000)
        self.assertEqual((last["files"][-1]["name"], last["next"]), ("099999", ""))
        download = with_query("backup/get", {"vm": "web", "path": "web/large"})
        for attempt in range(6):  # more than the VM has ports
            api = Api(self.node.url)
            api.connection.sock = connect(api.url)
            api.connection.request("GET", download, headers=api.headers)
            wanted = large if attempt == 5 else large[:MIB]
            with api.connection.getresponse() as response:
                self.assertTrue(response.read(len(wanted)) == wanted)
            api.close()
        self.assertLess(peak_memory(self.node.process.pid) - before, 64 * MIB)
        os.kill(int(*self.temporary_vms()), signal.SIGKILL)
        eventually("the task has failed", lambda: not self.ok("task", "list")["tasks"])
        self.assertIn("large", self.files("web"))

    @full
    def test_a_user_keeps_two_temporary_vms_and_they_end_when_idle(self):
        self.start_node()
        self.shell("mke2fs -q -t ext4 disk.raw 16M")
        self.back_up_disk()
        times = set()
        for _ in range(3):
            times.add(self.ok("backup", "files", "web")["taken"])
            self.ok("backup", "run", "web", "--full")
        self.assertEqual((len(times), len(self.temporary_vms())), (3, 2))
        eventually("they have ended", lambda: not self.temporary_vms(), 900)
        eventually("their tasks have ended", lambda: not self.ok("task", "list")["tasks"])

    @full
    @released.needs("343664e")
    def test_a_backup_in_the_older_format_is_listed_with_the_reason(self):
        self.start_node(released.program("343664e"))
        self.shell("mke2fs -q -t ext4 disk.raw 16M")
        self.back_up_disk()
        self.node.terminate()
        self.node.program = BIN
        self.node.start()
        self.nodes.wait_ready()
        self.assertIn("format of an earlier release", self.files()["web"]["problem"])


if __name__ == "__main__":
    main()
