#!/usr/bin/env python3
"""Tests PUT /v1/vm/import, whose body has the ranges of the source's files that the node asks for."""
import contextlib
import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
import vmware_export  # noqa: E402
from api import Api, authorization, connect  # noqa: E402
from harness import SharedCluster, eventually, main  # noqa: E402

DISK = counting_disk.image() + os.urandom(3 << 20)


def body_of(files, headers=(), disks=()):
    joined = b"".join(files.values())
    index = {"files": [{"name": name, "bytes": len(data)} for name, data in files.items()],
             "headers": headers, "disks": disks}
    return json.dumps(index).encode() + b"\n" + b"".join(joined[at:at + size] for at, size in (*headers, *disks))


class Import(SharedCluster):
    flags = ("--backend", "qemu", "--disk", "10G", "--memory", "4G", "--vcpus", "8", "--http", "127.0.0.1:0")

    def setUp(self):
        super().setUp()
        self.url = self.nodes[0].ready["http"]
        self.raw = self.directory / "web.raw"
        self.raw.write_bytes(DISK)

    def put(self, body, **members):
        with contextlib.closing(Api(self.url)) as api:
            return api.put("vm/import", body, **members)

    def send(self, files, **members):
        """Returns the last answer, and the size of all requests."""
        needs, sent = {}, 0
        while needs is not None:
            body = body_of(files, **needs)
            answer = self.put(body, **members).body
            needs, sent = answer.get("result", {}).get("needs"), sent + len(body)
        return answer, sent

    def begin(self, body, size):
        """Sends only `size` bytes of the body."""
        connection = connect(self.url)
        connection.sendall(b"PUT /v1/vm/import HTTP/1.1\r\n%sContent-Length: %d\r\n\r\n"
                           % (authorization(self.url), len(body)))
        connection.sendall(body[:size])
        return connection

    def assert_has_disks(self, answer, count):
        self.assertEqual(answer["op"], "ok", answer)
        self.assertEqual([(self.nodes[0].data / "disks" / disk["id"] / "data").read_bytes() == DISK
                          for disk in answer["result"]["disks"]], [True] * count)

    def test_an_ova_is_checked_without_its_disk_and_uploaded_once(self):
        ova = vmware_export.ova_of(self.raw)
        files = {ova.name: ova.read_bytes()}
        answer, sent = self.send(files, network="default", check=True)
        self.assertEqual(answer["result"], self.nodes.ok("vm", "import", str(ova), "--network", "default", "--check"))
        self.assertLess(sent, 500_000)
        answer, sent = self.send(files, network="lab")
        self.assertIn("no network 'lab'", answer["error"]["message"])
        self.assertLess(sent, 500_000)
        answer, sent = self.send(files, network="default")
        self.assert_has_disks(answer, 1)
        self.assertLess(sent, len(files[ova.name]) + 500_000)

    def test_disks_of_each_format_and_their_other_files_are_imported(self):
        subprocess.run(["sh", "-ec", """
            make() { qemu-img convert -f raw web.raw -O "$@"; }
            make vmdk -o subformat=monolithicFlat a.vmdk; make vhdx -o block_size=1M b.vhdx; make vdi c.vdi
            make vpc -o force_size d.vhd; make qcow2 e.base; make qcow2 -B e.base -F qcow2 e.qcow2"""],
                       cwd=self.directory, check=True)
        files = {file.name: file.read_bytes() for file in self.directory.glob("[a-e]*.*")}
        self.assert_has_disks(self.send(files)[0], 5)

    def test_a_file_on_the_node_is_never_read(self):
        for name, text in (("1.conf", f"scsi0: {self.raw}"), ("a.vmdk", f'createType="vmfs"\nRW 8 VMFS "{self.raw}"')):
            answer, _ = self.send({str(self.directory / name): text.encode()})
            self.assertIn("is not in the upload", answer["error"]["message"])
        for flag in ("files", "ssh_key", "user_data", "network_config"):
            self.assertIn("has no parameter", self.put(b"{}", **{flag: self.raw}).body["error"]["message"])

    def test_a_malformed_or_excessive_body_is_refused(self):
        files = {"a.raw": bytes(512)}
        for body in (b"", b"x" * 200_000, b"[]\n", b'{"files": [1]}\n', b'{"files": [{"name": "a", "bytes": -1}]}\n',
                     body_of(files, [[1, 511]]), body_of(files, [[0, 512]] * 2), body_of(files, [[0, 512]])[:-1],
                     body_of(files, [], [[0, 513]]), body_of(files) + b"x"):
            self.assertIn("must be a line of JSON", self.put(body).body["error"]["message"], body[:100])
        self.assertEqual(self.put(body_of(files, [[0, 512]], [[1, 511]]), name="other").body["result"]["needs"],
                         {"headers": [[0, 512]], "disks": [[0, 512]]})
        self.assertEqual(self.put(body_of({f"{n}.raw": b"x" for n in range(129)})).status, 413)
        self.assertEqual(self.send({f"{n}.xml": DISK for n in range(5)})[0]["error"]["code"], "too_large")

    def test_an_interrupted_upload_leaves_nothing(self):
        files, needs = {"cut.raw": DISK}, {}
        while not needs.get("disks"):
            needs = self.put(body_of(files, **needs)).body["result"]["needs"]

        def uploads():
            return list(self.nodes[0].data.glob("images/upload-*"))
        with self.begin(body_of(files, **needs), 1 << 20):
            eventually("the upload has begun", uploads)
            eventually("it is a task", lambda: [task for task in self.nodes.ok("task", "list")["tasks"]
                                                if (task["tenant"], task["vm"]) == ("default", "cut")])
        eventually("the upload is gone", lambda: not uploads())
        self.assert_has_disks(self.send(files)[0], 1)

    def test_the_number_of_requests_is_limited(self):
        with contextlib.ExitStack() as waiting:
            for _ in range(17):
                waiting.enter_context(self.begin(b"{}", 1))
            eventually("a request is refused", lambda: self.put(b"{}").status == 429)
        eventually("a request is read again", lambda: self.put(b"{}").status == 400)


if __name__ == "__main__":
    main()
