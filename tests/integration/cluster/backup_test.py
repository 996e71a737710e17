#!/usr/bin/env python3
"""Tests cluster backups. A backup is a consistent snapshot of the cluster's state, even under concurrent writes.
Restoring it creates a new cluster that never reuses an id or version of the old one.
"""
import base64
import json
import pathlib
import shutil
import struct
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Cluster, ctl, eventually, full, main, run  # noqa: E402
from wire import QUERY, Wire, field, fields, frame, hello  # noqa: E402

OPEN_BACKUPS_MAX = 4  # actors/node_state/cluster_backup.hpp, open_max
WRITER = "sh -c 'echo $BLIXARD_VM >> data; exec sleep 100000'"


def crc32c(data):
    """As in runtime/consensus/storage/checksum.hpp."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


class Writer(threading.Thread):
    """Writes the keys n/0, n/1, ... in order. `done` counts the acknowledged writes."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.done, self.stopping = cluster, 0, threading.Event()
        self.start()

    def run(self):
        while not self.stopping.is_set():
            words = ("kv", "put", f"n/{self.done:06}", str(self.done))
            if ctl(self.cluster.nodes, *words)[0] == 0:
                self.done += 1

    def stop(self):
        self.stopping.set()
        self.join()


class Backup(Case):
    def restore(self, file, name, *flags):
        """Restores into the directory `name`. Returns (exit code, stderr, a cluster whose first node can be started).
        """
        cluster = Cluster(self.directory / name, ["--backend", "process", "--vcpus", "8"])
        self.clusters.append(cluster)
        cluster.directory.mkdir(exist_ok=True)
        code, out, err = run(
            "restore", str(file), "--data-dir", str(cluster.directory / "node1"), "--others-are-off",
            *flags,
        )
        self.assertEqual(out == "", code != 0, out + err)
        return code, err, cluster

    def put_once(self, node):
        """Sends a put with a fixed client id and sequence number, and returns the response."""
        line = json.dumps({"cmd": ["kv", "put", "once", "v"], "client": "me", "seq": 1})
        code, out, err = run("ctl", "--connect", node.address, "--jsonl", stdin=line + "\n")
        self.assertEqual((code, json.loads(out)["op"]), (0, "ok"), out + err)
        return json.loads(out)

    def fill(self, cluster):
        """Makes the state several chunks large, and returns the last value written."""
        for i in range(30):
            value = base64.b64encode(self.random.randbytes(75_000)).decode()
            cluster.ok("kv", "put", f"filler/{i}", value)
        return value

    @full
    def test_a_backup_under_writes_is_consistent_and_has_all_acknowledged_writes(self):
        cluster = self.cluster(3)
        last = self.fill(cluster)
        writer = Writer(cluster)
        for node in cluster:
            eventually("writes succeed", lambda goal=writer.done + 5: writer.done >= goal)
            before, file = writer.done, self.directory / f"of-{node.number}"
            result = node.ok("cluster", "backup", str(file))
            self.assertEqual(result, {"bytes": file.stat().st_size})
            after = writer.done
            code, err, restored = self.restore(file, f"restored-{node.number}")
            self.assertEqual(code, 0, err)
            alone = restored.add()  # starts with --bootstrap, which is ignored here
            self.assertEqual(alone.ok("kv", "get", "filler/29")["value"], last)
            found = [i["key"] for i in alone.ok("kv", "list", "n/")["items"]]
            self.assertEqual(found, [f"n/{i:06}" for i in range(len(found))], "the backup must have no gaps")
            self.assertGreaterEqual(len(found), before)
            self.assertLessEqual(len(found), after + 1)
            alone.end()
        writer.stop()
        self.assertEqual([p.name for p in self.directory.glob("*.tmp")], [])

    def test_a_restore_keeps_keys_vms_labels_quotas_and_responses_and_reuses_no_ids(self):
        cluster = self.cluster(1, "--vcpus", "8")
        node = cluster[0]
        words = ("--memory", "32M", "--label", "tier=web", "--command", WRITER)
        node.ok("vm", "create", "web", *words)
        node.ok("vm", "create", "db", "--disk", "1M", *words)
        for name in ("web", "db"):
            node.ok("wait", "vm", name, "--timeout", "60")
        node.ok("quota", "set", "default", "--vms", "4")
        once = self.put_once(node)
        node.ok("kv", "put", "once", "changed")
        file = self.directory / "today"
        node.ok("cluster", "backup", str(file))
        # Changes after the backup are lost, but their ids and versions must not be reused.
        later = node.ok("vm", "create", "later", *words)
        version = node.ok("kv", "put", "later", "v")["version"]
        node.end()

        (self.directory / "restored" / "node1").mkdir(parents=True)
        for kept in ("disks", "vms"):
            shutil.move(node.data / kept, self.directory / "restored" / "node1" / kept)
        code, err, restored = self.restore(file, "restored")
        self.assertEqual(code, 0, err)
        restored_node = restored.add()
        self.assertEqual(self.put_once(restored_node)["index"], once["index"],
                         "a repeated command must get its first response")
        self.assertEqual(restored_node.ok("kv", "get", "once")["value"], "changed")
        self.assertEqual(restored_node.ok("quota", "show", "default")["vms"], 4)
        vms = restored_node.ok("vm", "list", "--label", "tier=web")["vms"]
        self.assertEqual(sorted(v["name"] for v in vms), ["db", "web"])
        for name in ("web", "db"):
            restored_node.ok("wait", "vm", name, "--timeout", "60")
        self.assertGreater(restored_node.ok("vm", "create", "new", *words)["id"], later["id"])
        self.assertGreater(restored_node.ok("kv", "put", "new", "v")["version"], version)

    @full
    def test_a_vm_whose_disk_was_not_restored_waits_and_reports_why(self):
        node = self.cluster(1, "--vcpus", "8")[0]
        node.ok("vm", "create", "db", "--disk", "1M", "--memory", "32M", "--command", WRITER)
        node.ok("wait", "vm", "db", "--timeout", "60")
        node.ok("cluster", "backup", str(self.directory / "today"))
        node.end()
        _, _, restored = self.restore(self.directory / "today", "restored")
        restored_node = restored.add()
        lost = "its disk is not on this node any more"
        eventually("the VM's reason reports the missing disk",
                   lambda: lost in restored_node.ok("vm", "show", "db")["reason"])
        restored_node.ok("vm", "start", "db", "--accept-loss")
        restored_node.ok("wait", "vm", "db", "--timeout", "60")

    @full
    def test_the_number_of_concurrent_backups_is_limited(self):
        cluster = self.cluster(1)
        self.fill(cluster)

        def begin(wire):
            wire.send(frame(QUERY, field(70, b"")))
            return fields(wire.receive()[2][80])[1]

        wires = [Wire(cluster[0], hello()) for _ in range(OPEN_BACKUPS_MAX)]
        self.addCleanup(lambda: [w.socket.close() for w in wires])
        self.assertEqual(len({begin(wire) for wire in wires}), OPEN_BACKUPS_MAX)
        file = str(self.directory / "one-more")
        code, answer = cluster[0].ctl("cluster", "backup", file)
        self.assertEqual((code, answer["error"]["code"]), (1, "overloaded"))
        self.assertGreater(answer["error"]["retry_after_ms"], 0)
        eventually(
            "the abandoned backups expire",
            lambda: cluster[0].ctl("cluster", "backup", file)[0] == 0,
        )
        for _ in range(OPEN_BACKUPS_MAX + 1):
            cluster.ok("cluster", "backup", file)

    def test_each_kind_of_bad_input_gets_its_own_error(self):
        node = self.cluster(1)[0]
        file = self.directory / "today"
        node.ok("kv", "put", "k", "v" * 1000)
        node.ok("cluster", "backup", str(file))
        whole = file.read_bytes()
        newer = bytearray(whole)
        newer[12:16] = struct.pack("<I", 2)
        newer[8:12] = struct.pack("<I", crc32c(newer[12 : struct.unpack("<I", newer[16:20])[0]]))
        changed = bytearray(whole)
        changed[len(whole) // 2] ^= 1
        bad = self.directory / "bad"
        for content, message in (
            (whole[:-20], "bad is damaged: it is truncated"),
            (changed, "bad is damaged: its content is not what was written"),
            (b"blixard", "bad is damaged: it does not start with a snapshot header"),
            (newer, "bad has a newer format than this version supports"),
        ):
            bad.write_bytes(content)
            code, err, nothing = self.restore(bad, "nothing")
            self.assertEqual(code, 1)
            self.assertIn(message, err)
            self.assertFalse((nothing.directory / "node1").exists(), "nothing may be created")
        self.assertIn("No such file", self.restore(self.directory / "none", "nothing")[1])
        code, _, err = run("restore", str(file), "--data-dir", str(node.data))
        self.assertEqual(code, 1)
        self.assertIn("stop the node first", err)
        self.assertIn("is not empty: it contains", run("restore", str(file), "--data-dir", str(file.parent))[2])
        for words, message in (
            ((), "there is no file to restore"),
            ((str(file),), "--data-dir is missing"),
            ((str(file), "more", "--data-dir", "d"), "only one file can be restored"),
            ((str(file), "--data-dir", "d", "--id", "0"), "a node's id cannot be 0"),
            ((str(file), "--data-dir", "d", "--id", "x"), '--id: "x" is not a whole number'),
            ((str(file), "--datadir", "d"), "did you mean --data-dir"),
        ):
            code, out, err = run("restore", *words)
            self.assertEqual((code, out), (2, ""), words)
            self.assertIn(message, err)
        self.assertEqual(node.ctl("cluster", "backup", str(self.directory / "no/file"))[0], 3)
        self.assertEqual(node.ok("kv", "get", "k")["value"], "v" * 1000)


if __name__ == "__main__":
    main()
