#!/usr/bin/env python3
"""A backup is the whole cluster at one moment, whoever writes meanwhile; restored, it goes on as
another one, in which no number of the former one comes again.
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

AT_ONCE = 4  # actors/node_state/backup.hpp, open_max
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
    """Puts the keys n/0, n/1, ... one after the other, and says how many were acknowledged."""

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
        """Into a folder of that name: (exit code, stderr, the node that may be started there)."""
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
        """Each time the same operation: the answer."""
        line = json.dumps({"cmd": ["kv", "put", "once", "v"], "client": "me", "seq": 1})
        code, out, err = run("ctl", "--connect", node.address, "--jsonl", stdin=line + "\n")
        self.assertEqual(code, 0, err)
        return json.loads(out)

    def fill(self, cluster):
        """Makes a state of several pieces; one of its values."""
        for i in range(30):
            value = base64.b64encode(self.random.randbytes(75_000)).decode()
            cluster.ok("kv", "put", f"filler/{i}", value)
        return value

    @full
    def test_under_writes_it_has_all_that_was_acknowledged_and_nothing_of_a_later_moment(self):
        cluster = self.cluster(3)
        last = self.fill(cluster)
        writer = Writer(cluster)
        for node in cluster:
            eventually("writes go on", lambda goal=writer.done + 5: writer.done >= goal)
            before, file = writer.done, self.directory / f"of-{node.number}"
            told = node.ok("cluster", "backup", str(file))
            self.assertEqual(told, {"bytes": file.stat().st_size})
            after = writer.done
            code, err, restored = self.restore(file, f"restored-{node.number}")
            self.assertEqual(code, 0, err)
            alone = restored.add()  # with --bootstrap, which does nothing here
            self.assertEqual(alone.ok("kv", "get", "filler/29")["value"], last)
            found = [i["key"] for i in alone.ok("kv", "list", "n/")["items"]]
            self.assertEqual(found, [f"n/{i:06}" for i in range(len(found))], "of one moment")
            self.assertGreaterEqual(len(found), before)
            self.assertLessEqual(len(found), after + 1)
            alone.end()
        writer.stop()
        self.assertEqual([p.name for p in self.directory.glob("*.tmp")], [])

    def test_restored_it_has_keys_vms_labels_quotas_and_answers_and_goes_on_counting(self):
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
        # What comes behind the backup is lost, but its numbers are taken.
        later = node.ok("vm", "create", "later", *words)
        version = node.ok("kv", "put", "later", "v")["version"]
        node.end()

        (self.directory / "restored" / "node1").mkdir(parents=True)
        for kept in ("disks", "vms"):
            shutil.move(node.data / kept, self.directory / "restored" / "node1" / kept)
        code, err, restored = self.restore(file, "restored")
        self.assertEqual(code, 0, err)
        back = restored.add()
        self.assertEqual(self.put_once(back)["index"], once["index"], "the first answer")
        self.assertEqual(back.ok("kv", "get", "once")["value"], "changed")
        self.assertEqual(back.ok("quota", "show", "default")["vms"], 4)
        vms = back.ok("vm", "list", "--label", "tier=web")["vms"]
        self.assertEqual(sorted(v["name"] for v in vms), ["db", "web"])
        for name in ("web", "db"):
            back.ok("wait", "vm", name, "--timeout", "60")
        self.assertGreater(back.ok("vm", "create", "new", *words)["id"], later["id"])
        self.assertGreater(back.ok("kv", "put", "new", "v")["version"], version)

    @full
    def test_a_vm_whose_disk_was_not_restored_waits_and_says_so(self):
        node = self.cluster(1, "--vcpus", "8")[0]
        node.ok("vm", "create", "db", "--disk", "1M", "--memory", "32M", "--command", WRITER)
        node.ok("wait", "vm", "db", "--timeout", "60")
        node.ok("cluster", "backup", str(self.directory / "today"))
        node.end()
        _, _, restored = self.restore(self.directory / "today", "restored")
        back = restored.add()
        lost = "its disk is not on this node any more"
        eventually("it says so", lambda: lost in back.ok("vm", "show", "db")["reason"])
        back.ok("vm", "start", "db", "--accept-loss")
        back.ok("wait", "vm", "db", "--timeout", "60")

    @full
    def test_what_a_node_hands_out_at_a_time_is_bounded(self):
        cluster = self.cluster(1)
        self.fill(cluster)

        def begin(wire):
            wire.send(frame(QUERY, field(70, b"")))
            return fields(wire.receive()[2][80])[1]

        wires = [Wire(cluster[0], hello()) for _ in range(AT_ONCE)]
        self.addCleanup(lambda: [w.socket.close() for w in wires])
        self.assertEqual(len({begin(wire) for wire in wires}), AT_ONCE)
        file = str(self.directory / "one-more")
        code, answer = cluster[0].ctl("cluster", "backup", file)
        self.assertEqual((code, answer["error"]["code"]), (1, "overloaded"))
        self.assertGreater(answer["error"]["retry_after_ms"], 0)
        eventually(
            "those with which nobody goes on end",
            lambda: cluster[0].ctl("cluster", "backup", file)[0] == 0,
        )
        for _ in range(AT_ONCE + 1):
            cluster.ok("cluster", "backup", file)

    def test_bad_input_is_told_by_its_cause(self):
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
        for content, said in (
            (whole[:-20], "bad is damaged: it ends too early"),
            (changed, "bad is damaged: its content is not what was written"),
            (b"blixard", "bad is damaged: it does not start with a snapshot header"),
            (newer, "bad has a newer format than this version supports"),
        ):
            bad.write_bytes(content)
            code, err, nothing = self.restore(bad, "nothing")
            self.assertEqual(code, 1)
            self.assertIn(said, err)
            self.assertFalse((nothing.directory / "node1").exists(), "nothing was made")
        self.assertIn("No such file", self.restore(self.directory / "none", "nothing")[1])
        code, _, err = run("restore", str(file), "--data-dir", str(node.data))
        self.assertEqual(code, 1)
        self.assertIn("is not empty: it has", err)
        for words, said in (
            ((), "there is no file to restore"),
            ((str(file),), "--data-dir is missing"),
            ((str(file), "more", "--data-dir", "d"), "only one file can be restored"),
            ((str(file), "--data-dir", "d", "--id", "0"), "a node's id cannot be 0"),
            ((str(file), "--data-dir", "d", "--id", "x"), '--id: "x" is not a whole number'),
            ((str(file), "--datadir", "d"), "did you mean --data-dir"),
        ):
            code, out, err = run("restore", *words)
            self.assertEqual((code, out), (2, ""), words)
            self.assertIn(said, err)
        self.assertEqual(node.ctl("cluster", "backup", str(self.directory / "no/file"))[0], 3)
        self.assertEqual(node.ok("kv", "get", "k")["value"], "v" * 1000)


if __name__ == "__main__":
    main()
