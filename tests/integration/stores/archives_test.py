#!/usr/bin/env python3
"""Tests that an archive from `backup get` has what the guest had, and that the command names what it lacks.

The host's kernel, ntfs-3g and mtools write generated trees, and GNU tar unpacks the archives.
"""
import contextlib
import http.client
import io
import os
import pathlib
import stat
import struct
import subprocess
import tarfile
import tempfile

from browsed import HALTS, SLOW, Browsed  # adds lib/ to sys.path
from api import Api, with_query
from generated_tree import FEATURES, MIB, describe, generate
from harness import eventually, full, main

MKFS = {"ext2": "mke2fs -q -t ext2 -b 4096 -I 256",
        "ext4": "mke2fs -q -t ext4 -b 4096 -I 256 -O inline_data,^metadata_csum",  # so that it hides some damage
        "xfs": "mkfs.xfs -q", "btrfs": "mkfs.btrfs -q --mixed", "ntfs": "mkntfs -qFf"}
REFUSED = 6  # an exit code
ONEDRIVE, COMPACT_OS, APP_ALIAS, UNKNOWN = 0x9000701a, 0x80000017, 0x8000001b, 0x80000018
# The first disk has ext4 and btrfs. Disk a gets them in a thin pool, b has a group of that name, and c is its clone.
LVM_WRITER = """
lvm vgcreate -q vg /dev/vdc
lvm lvcreate -q -Zn -L 128M -n pool vg; lvm lvcreate -q -Zn -L 4M -n meta vg
lvm lvconvert -qy -Zn --type thin-pool --poolmetadata meta --poolmetadataspare n vg/pool
for pair in 1:root 2:home; do
  lvm lvcreate -q -V 32M --thinpool pool -n ${pair#*:} vg
  dd if=/dev/vda${pair%:*} of=/dev/mapper/vg-${pair#*:} bs=1M conv=fsync
done
mkdir /m
mark() { mount -t $1 /dev/mapper/vg-$2 /m; echo $3 >/m/which; umount /m; }
mark btrfs home earlier; lvm lvcreate -q -s -n earlier vg/home
mark btrfs home a; mark ext4 root a; lvm vgchange -q -an vg
lvm vgcreate -q --devices /dev/vdd vg /dev/vdd; lvm lvcreate -q --devices /dev/vdd -Zn -L 32M -n root vg
dd if=/dev/vda1 of=/dev/mapper/vg-root bs=1M conv=fsync; mark ext4 root c
dd if=/dev/vdd of=/dev/vde bs=1M count=40 iflag=direct conv=fsync; mark ext4 root b; sync
"""


def set_reparse_point(path, tag):
    os.setxattr(path, "system.ntfs_reparse_data", struct.pack("<IHH16x", tag, 16, 0))


class Archives(Browsed):
    def setUp(self):
        super().setUp()
        self.images, self.expected = [], {}

    def new_image(self, kind):
        self.images.append(self.directory / f"{len(self.images)}.{kind}")
        self.shell(f"truncate -s {300 if kind == 'xfs' else 32}M {self.images[-1]}")
        return self.images[-1]

    @contextlib.contextmanager
    def new_volume(self, kind, count):
        """Yields the mounted root of a file system that has a generated `tree`."""
        image, root = self.new_image(kind), pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        self.shell(f"{MKFS[kind]} {image} 2>&1")
        command = ["ntfs-3g", "-o", "no_detach"] if kind == "ntfs" else ["mount", "-o", "loop"]
        with subprocess.Popen([*command, image, root], stderr=subprocess.DEVNULL):  # ntfs-3g writes until it exits
            eventually(f"{kind} is mounted", root.is_mount)
            try:
                generate(self.random, root / "tree", FEATURES[kind], count)
                self.expected[kind] = describe(root / "tree", FEATURES[kind])
                yield root
            finally:
                self.shell(f"umount {root}")

    def new_fat(self, count):
        image = self.new_image("vfat")
        generate(self.random, self.directory / "tree", set(), count)
        self.expected["vfat"] = describe(self.directory / "tree", set())
        # mcopy grows a directory by one cluster at a time, which must hold the longest name.
        self.shell(f"export TZ=UTC LC_ALL=C.UTF-8; mformat -i {image} -T 65536 -c 4 ::; "
                   f"mcopy -s -m -i {image} tree ::")

    def join_partitions(self, logical):
        """Writes the images into disk.raw, as primary partitions from 1 on, or as logical ones from 5 on."""
        def table(*entries):
            packed = b"".join(struct.pack("<4xB3xII", kind, start // 512, size // 512) for kind, start, size in entries)
            return HALTS[:446] + packed.ljust(64, b"\0") + HALTS[510:]

        starts = [MIB]  # each image follows a MiB for its table
        for image in self.images:
            self.shell(f"dd if={image} of=disk.raw bs=64K seek={starts[-1] // 65536 + 16} conv=sparse status=none")
            starts.append(starts[-1] + MIB + image.stat().st_size)
        spans = [(start, end - start - MIB) for start, end in zip(starts, starts[1:])]
        with (self.directory / "disk.raw").open("r+b") as disk:
            disk.write(table((5, MIB, starts[-1] - MIB)) if logical else
                       table(*((0x83, start + MIB, size) for start, size in spans)))
            for number, (start, size) in enumerate(spans if logical else []):
                disk.seek(start)
                link = [(5, at - MIB, more + MIB) for at, more in spans[number + 1:number + 2]]
                disk.write(table((0x83, MIB, size), *link))

    def fetch(self, path):
        """Returns the exit code, the answer and the unpacked directory."""
        directory = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        code, answer = self.nodes.ctl("backup", "get", "web", path, f"{directory}.tar", timeout=SLOW)
        self.assertTrue(os.path.exists(f"{directory}.tar"), answer)
        self.shell(f"tar --acls --xattrs --xattrs-include='*' --warning=no-timestamp "
                   f"-xpf {directory}.tar -C {directory}")
        return code, answer, directory / path.rpartition("/")[2]

    def check_tree(self, volume, kind):
        code, answer, unpacked = self.fetch(f"{volume}/tree")
        self.assertEqual((code, len(answer.get("warnings", []))), (0, kind in ("ntfs", "vfat")), answer)
        found, expected = describe(unpacked, FEATURES[kind]), self.expected[kind]
        self.assertEqual({key: (expected.get(key), found.get(key)) for key in expected | found
                          if expected.get(key) != found.get(key)}, {}, volume)

    def test_trees_come_back_and_what_is_lost_is_named(self):
        self.start_node()
        with self.new_volume("ext4", 30) as root:
            (root / "sick/skipped").mkdir(parents=True)
            for name in ("locked", "lost Büro", "sound", *(f"skipped/{'n' * 100}{n}" for n in range(3))):
                (root / "sick" / name).write_text(name)
            os.mknod(root / "sick/socket", stat.S_IFSOCK)
            self.shell(f"chattr +i {root}/sick/locked; printf x | dd of={root}/lastlog bs=1M seek=4 status=none")
        self.shell(f"""printf '%s\\n' 'clri "sick/lost Büro"' 'zap_block -f sick/skipped -p 1 0' |
                       debugfs -w -f - {self.images[0]} 2>&1""")
        with self.new_volume("ntfs", 15) as root:
            self.write_profile(root / "Ann")
        self.join_partitions(logical=False)
        self.back_up_disk()

        self.check_tree("web.1", "ext4")
        self.check_tree("web.2", "ntfs")
        self.assertEqual(self.get("web.1/lastlog"), bytes(4 * MIB) + b"x")
        self.assertLess((self.directory / "fetched").stat().st_blocks * 512, MIB)
        self.check_damaged_directory()
        self.check_profile()

    def check_damaged_directory(self):
        code, answer, unpacked = self.fetch("web.1/sick")
        self.assertEqual((code, (unpacked / "sound").read_text()), (REFUSED, "sound"))
        self.assertRegex(answer["error"]["message"], "incomplete: cannot read .*sick/lost Büro: ")
        self.assertEqual(sorted({text.partition(": ")[0].rstrip("/") for text in answer["warnings"]}),
                         ["cannot read sick/lost Büro", "cannot read sick/skipped", "sick/locked", "sick/socket"])
        listing = self.nodes.ctl("backup", "files", "web", "web.1/sick/skipped")[1]
        self.assertIn("the directory is damaged", listing["warnings"][-1])

        api, values = Api(self.node.url), {"vm": "web", "path": "web.1/sick"}
        self.addCleanup(api.close)
        report = api.post("backup/files", **values, check=True).body
        self.assertEqual((report["op"], report["warnings"]), ("fail", answer["warnings"]))
        whole = api.raw("GET", with_query("backup/get", {**values, "ignore_unreadable": True})).body
        with tarfile.open(fileobj=io.BytesIO(whole)) as archive:
            self.assertEqual(archive.extractfile("./sick/sound").read(), b"sound")
        with self.assertRaises(http.client.IncompleteRead) as cut:
            api.raw("GET", with_query("backup/get", values))
        self.assertEqual(len(cut.exception.partial), len(whole))

    def write_profile(self, profile):
        (profile / "OneDrive/Documents").mkdir(parents=True)
        self.local = {"OneDrive/short": b"short", "OneDrive/Documents/long": self.random.randbytes(300_000)}
        for name, data in self.local.items():
            (profile / name).write_bytes(data)
        others = {"OneDrive/online": ONEDRIVE, "OneDrive/offline": ONEDRIVE, "compact": COMPACT_OS, "alias": APP_ALIAS,
                  "unknown": UNKNOWN}
        for name in others:
            (profile / name).write_text("stub")
        os.truncate(profile / "OneDrive/online", MIB)
        os.setxattr(profile / "OneDrive/offline", "system.ntfs_attrib", struct.pack("<I", 0x1000))
        for name, tag in (others | dict.fromkeys([*self.local, "OneDrive/Documents", "OneDrive"], ONEDRIVE)).items():
            set_reparse_point(profile / name, tag)

    def check_profile(self):
        checked = self.nodes.ctl("backup", "files", "web", "web.2/Ann", "--check", timeout=SLOW)
        code, answer, unpacked = self.fetch("web.2/Ann")
        self.assertEqual((checked[0], checked[1]["warnings"]), (code, answer["warnings"]))
        self.assertEqual({str(path.relative_to(unpacked)): path.read_bytes() for path in unpacked.rglob("*")
                          if not path.is_dir()}, self.local)
        self.assertEqual((code, sorted(text.partition(": ")[0] for text in answer["warnings"])), (REFUSED, [
            "Ann", "Ann/alias",
            *(f"cannot read Ann/{name}" for name in ("OneDrive/offline", "OneDrive/online", "compact", "unknown"))]))
        self.assertEqual(self.get("web.2/Ann/OneDrive/short"), b"short")
        self.assertIn("remote", self.refusal(self.nodes, "backup", "get", "web", "web.2/Ann/OneDrive/online",
                                             str(self.directory / "no")))

    @full
    def test_trees_come_back_from_every_file_system_in_a_logical_partition(self):
        self.start_node()
        for kind in MKFS:
            with self.new_volume(kind, 200):
                pass
        self.new_fat(200)
        self.join_partitions(logical=True)
        self.back_up_disk()
        for number, kind in enumerate([*MKFS, "vfat"], 5):
            with self.subTest(kind):
                self.check_tree(f"web.{number}", kind)

    @full
    def test_thin_volumes_namesakes_and_clones_have_their_own_files(self):
        self.start_node()
        for kind in ("ext4", "btrfs"):
            with self.new_volume(kind, 100) as root:
                (root / "which").write_text("first\n")
        self.join_partitions(logical=False)
        self.back_up_written_disks("echo 'global { thin_check_executable = \"\" } activation { monitoring = 0 }' "
                                   ">/tmp/lvm.conf; export LVM_SYSTEM_DIR=/tmp" + LVM_WRITER, "abc", "160M")
        self.assertEqual({name: one["problem"] or self.get(f"{name}/which").decode().strip()
                          for name, one in self.files().items()},
                         {"web.1": "first", "web.2": "first", "vg-root": "a", "vg-home": "a", "vg-earlier": "earlier",
                          "vg.b-root": "b", "vg.c-root": "c"})
        for volume, kind in (("vg-root", "ext4"), ("vg-home", "btrfs"), ("vg.c-root", "ext4")):
            self.check_tree(volume, kind)

    @full
    def test_a_damaged_piece_of_the_backup_costs_only_its_files(self):
        self.start_node()
        (self.directory / "far").write_bytes(self.random.randbytes(4 * MIB))
        (self.directory / "near").write_text("near")
        commands = ["mkdir d", "cd d", "write near near", *(f"write near {n}" for n in range(110)),
                    *(f"sif {n} mode 0" for n in range(110)), "setb 1 70000", "write far far"]
        (self.directory / "commands").write_text("\n".join(commands) + "\n")
        self.shell("mke2fs -q -t ext4 -b 4096 -O ^metadata_csum,^has_journal disk.raw 400M; "
                   "debugfs -w -f commands disk.raw 2>&1")
        self.back_up_disk()
        pack = max(self.target.glob("default/web.*/data/*/*"), key=lambda path: path.stat().st_size)
        with pack.open("r+b") as file:
            file.seek(pack.stat().st_size // 2)
            file.write(bytes(100))
        code, answer, unpacked = self.fetch("web/d")
        self.assertEqual((code, (unpacked / "near").read_text()), (REFUSED, "near"))
        self.assertRegex(answer["error"]["message"], r"a part of the backup: .* is damaged.*; and 109 more$")
        self.assertEqual(sum(text.startswith("cannot read") for text in answer["warnings"]), 100)


if __name__ == "__main__":
    main()
