#!/usr/bin/env python3
"""Tests images: adding them from a file, a node or a URL, starting VMs from them on any node, and rejecting files that
are not images.
"""
import base64
import functools
import hashlib
import http.server
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import threading
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
from disk import bytes_sent_by, guard_of  # noqa: E402
from harness import BIN, Case, environment, eventually, main, run  # noqa: E402
from partition import Link  # noqa: E402

SMALL = ("--memory", "32M", "--vcpus", "1")


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Images(Case):
    def start(self, nodes, *flags):
        return self.cluster(nodes, "--backend", "qemu", "--disk", "10G", "--memory", "4G", *flags)

    def file(self, name, data):
        path = self.directory / name
        path.write_bytes(data)
        return str(path)

    def printed(self, cluster, name):
        code, answer = cluster.ctl("vm", "logs", name, "-n", "1000")
        return counting_disk.printed_numbers(answer["result"]["lines"]) if code == 0 else []

    def wait_for_count(self, cluster, name, beyond=0):
        """Waits until the guest has printed a number greater than `beyond`, and returns all its numbers."""
        return eventually(
            lambda: f"{name} counts: {cluster.ctl('vm', 'show', name)}",
            lambda: max(self.printed(cluster, name), default=0) > beyond and self.printed(cluster, name),
        )

    def holders(self, cluster, name):
        return sorted(cluster.ok("image", "show", name)["files"][0]["nodes"])

    def refused(self, nodes, *words):
        code, answer = nodes.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        return answer["error"]

    def test_a_vm_starts_from_an_image_on_any_node_and_keeps_its_writes(self):
        cluster = self.start(3)
        raw = self.file("disk.raw", counting_disk.image(100))
        subprocess.run(
            ["qemu-img", "convert", "-O", "qcow2", raw, self.directory / "disk.qcow2"], check=True
        )
        cluster[0].ok("image", "add", "counter", str(self.directory / "disk.qcow2"))
        eventually("two nodes have the image", lambda: len(self.holders(cluster, "counter")) == 2)
        other = ({1, 2, 3} - set(self.holders(cluster, "counter"))).pop()

        vm = cluster.ok(
            "vm", "create", "web", "--image", "counter", "--node", str(other), "--disk", "8M", *SMALL
        )
        self.assertEqual((vm["base_image"], vm["disk_bytes"]), ("counter", 8 << 20))
        self.assertEqual(self.wait_for_count(cluster, "web", 101)[0], 101)
        cluster.ok("wait", "vm", "web")  # web uses the image until its node has reported the start
        self.assertIn(other, self.holders(cluster, "counter") + [other])
        cluster.ok("vm", "create", "later", "--image", "counter", "--stopped", *SMALL)
        in_use = self.refused(cluster, "image", "delete", "counter")
        self.assertEqual((in_use["code"], "later" in in_use["message"]), ("invalid_state", True))
        cluster.ok("vm", "delete", "later")
        cluster.ok("image", "delete", "counter")  # web's disk does not depend on the image

        eventually(
            lambda: f"both replicas are in sync: {cluster.ok('vm', 'show', 'web')}",
            lambda: [c["state"] for c in cluster.ok("vm", "show", "web")["disks"][0]["copies"]]
            == ["sync", "sync"],
        )
        before = self.wait_for_count(cluster, "web", 105)[-1]
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        disk = cluster.ok("vm", "show", "web")["disks"][0]
        on_disks = {
            counting_disk.stored_count(
                (cluster.node(c["node"]).data / "disks" / disk["id"] / "data").read_bytes()
            )
            for c in disk["copies"]
        }
        self.assertGreaterEqual(min(on_disks), before)
        cluster.ok("vm", "start", "web")
        self.assertGreater(self.wait_for_count(cluster, "web", before + 1)[-1], before)

        self.assertEqual(cluster.ok("image", "list")["images"], [])

    def test_a_new_replica_is_made_from_the_image_on_its_node_and_then_compared(self):
        cluster = self.start(2)
        size = 16 << 20
        data = counting_disk.image().ljust(1 << 20, b"\0") + self.random.randbytes(size)
        raw = self.file("disk.raw", data)
        subprocess.run(["qemu-img", "convert", "-O", "qcow2", raw, self.directory / "disk.qcow2"], check=True)
        for kind in ("raw", "qcow2"):
            with self.subTest(kind):
                image = cluster[0].ok("image", "add", kind, str(self.directory / f"disk.{kind}"))
                eventually("both nodes have the image", lambda kind=kind: len(self.holders(cluster, kind)) == 2)
                with open(cluster[1].data / "images" / image["files"][0]["sha256"], "r+b") as file:
                    file.seek(size // 2)
                    file.write(b"damage")
                vm = cluster.ok("vm", "create", kind, "--image", kind, "--node", "1", *SMALL)
                eventually("both replicas are in sync", lambda kind=kind: [
                    c["state"] for c in cluster.ok("disk", "show", kind)["copies"]] == ["sync"] * 2)
                replica = cluster[1].data / "disks" / cluster.ok("disk", "show", kind)["id"] / "data"
                self.assertTrue(replica.read_bytes()[1 << 20:len(data)] == data[1 << 20:])
                self.assertEqual(replica.stat().st_mode & 0o777, 0o600)
                self.assertTrue(0 < bytes_sent_by(guard_of(cluster[0], vm["id"])) < size / 20)

    def test_a_file_that_is_not_an_image_is_rejected_with_a_hint(self):
        cluster = self.start(1)
        node = cluster[0]
        text = self.file("page.html", b"<html>404 not found</html>\n" * 100)
        self.assertIn("is a text file", self.refused(node, "image", "add", "a", text)["message"])
        vmdk = self.file("disk.vmdk", b"KDMV" + bytes(100_000))
        wrong = self.refused(node, "image", "add", "a", vmdk)
        self.assertIn(f"qemu-img convert -O qcow2 '{vmdk}'", wrong["hint"])
        on_node = self.refused(node, "image", "add", "a", "--on-node", vmdk)
        self.assertIn(f"qemu-img convert -O qcow2 '{vmdk}'", on_node["hint"])
        backed = str(self.directory / "backed.qcow2")
        raw = self.file("disk.raw", counting_disk.image())
        subprocess.run(
            ["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", raw, backed], check=True
        )
        self.assertIn("another file", self.refused(node, "image", "add", "a", backed)["message"])
        cut = self.directory / "cut.qcow2"
        subprocess.run(["qemu-img", "convert", "-O", "qcow2", raw, cut], check=True)
        os.truncate(cut, cut.stat().st_size - 65536)
        self.assertIn(f"{cut} is incomplete", self.refused(node, "image", "add", "a", cut)["message"])

        hashed = hashlib.sha256(counting_disk.image()).hexdigest()
        other = self.refused(node, "image", "add", "a", raw, "--sha256", "0" * 64)
        self.assertIn(hashed, other["message"])
        node.ok("image", "add", "a", raw, "--sha256", hashed)
        self.assertEqual(self.refused(node, "image", "add", "a", raw)["code"], "already_exists")
        node.ok("image", "add", "b", "--on-node", raw)
        small = self.refused(node, "vm", "create", "web", "--image", "a", "--disk", "512K")
        self.assertIn("needs a disk of 1M", small["message"])
        self.assertEqual(
            self.refused(node, "vm", "create", "web", "--image", "none")["code"], "not_found"
        )
        self.assertEqual(list((node.data / "images").glob("*-*")), [], "nothing is left over")

    def serve_directory(self):
        """Serves the test's directory over HTTP, and returns its URL."""
        serve = functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.directory)
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), serve)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def test_a_vendors_image_comes_from_the_mirror_and_is_checked_against_its_list(self):
        def publish(directory, file, list_name, line, data, listed=None):
            where = self.directory / directory
            where.mkdir(parents=True)
            (where / file).write_bytes(data)
            digest = (hashlib.sha512 if "512" in list_name else hashlib.sha256)
            (where / list_name).write_text("".join(line.format(digest(content).hexdigest(), name) for name, content in (
                (file.replace("amd64", "arm64").replace("latest", "9.4"), b"other"), (file, listed or data))))

        images = {name: counting_disk.image(n) for n, name in enumerate(("debian13", "ubuntu2404", "almalinux9"))}
        debian = "cloud.debian.org/images/cloud"
        publish(f"{debian}/trixie/latest", "debian-13-generic-amd64.qcow2", "SHA512SUMS", "{}  {}\n",
                images["debian13"])
        publish(f"{debian}/bookworm/latest", "debian-12-generic-amd64.qcow2", "SHA512SUMS", "{}  {}\n",
                images["debian13"], listed=b"a newer file")
        publish("cloud-images.ubuntu.com/releases/noble/release", "ubuntu-24.04-server-cloudimg-amd64.img",
                "SHA256SUMS", "{} *{}\n", images["ubuntu2404"])
        publish("repo.almalinux.org/almalinux/9/cloud/x86_64/images", "AlmaLinux-9-GenericCloud-latest.x86_64.qcow2",
                "CHECKSUM", "{}  {}\n", images["almalinux9"])
        publish("cloud-images.ubuntu.com/releases/resolute/release", "x", "SHA256SUMS", " " * (1 << 20), b"")
        url = self.serve_directory()
        cluster = self.cluster(1, "--backend", "qemu", "--image-mirror", url + "/", env={"no_proxy": "127.0.0.1"})
        for name, data in images.items():
            self.assertEqual(cluster.ok("image", "add", name)["files"][0]["sha256"], hashlib.sha256(data).hexdigest())
        self.assertIn("debian-12-generic-amd64.qcow2 has the sha512",
                      self.refused(cluster, "image", "add", "debian12")["message"])
        self.assertRegex(self.refused(cluster, "image", "add", "ubuntu2204")["message"], f"^{url}/.*SHA256SUMS: .*404")
        self.assertEqual(self.refused(cluster, "image", "add", "ubuntu2604")["code"], "too_large")
        self.assertIn("debian13", self.refused(cluster, "image", "add", "debian99")["hint"])
        self.assertEqual(len(cluster.ok("image", "list")["images"]), len(images))

        self.assertIn("nobody can log in", cluster.ctl(
            "vm", "create", "closed", "--image", "debian13", "--stopped")[1]["warnings"][0])
        several = run("ctl", "--connect", cluster[0].address, "vm", "create", "c1", "c2", "--image", "debian13",
                      "--stopped")[1]
        self.assertEqual(several.count("nobody can log in"), 1, several)
        self.file("key.pub", b"ssh-ed25519 " + base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(32)))
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = unused.getsockname()[1]
        _, out, _ = run("ctl", "--connect", cluster[0].address, "vm", "create", "open", "--image", "debian13", *SMALL,
                        "--user", "me", "--ssh-key", f"{self.directory}/key.pub", "--port", f"{port}:22")
        self.assertRegex(out, r"to log in: `ssh -p \d+ me@localhost`")
        self.assertNotIn("nobody", out)

    def test_the_hint_for_a_refused_file_or_url_produces_an_image(self):
        cluster = self.cluster(1, env={"no_proxy": "127.0.0.1"})
        url = self.serve_directory()
        raw = self.file("disk.raw", counting_disk.image())
        self.file("passphrase", b"secret")
        subprocess.run("""
            set -e; gzip -k disk.raw; qemu-img convert -O vmdk disk.raw disk.vmdk
            # qemu-img times its key derivation, and gives up if that took less than one tick of the kernel.
            for attempt in $(seq 50); do
                qemu-img convert -O qcow2 --object secret,id=k,file=passphrase \\
                    -o encrypt.format=luks,encrypt.key-secret=k,encrypt.iter-time=10 disk.raw "it's locked.qcow2" &&
                    break
            done
            qemu-img create -q -f qcow2 -F raw -b disk.raw top.qcow2
            qemu-img convert -O qcow2 -o data_file=data.raw disk.raw apart.qcow2
            qemu-img convert -O qcow2 disk.raw dirty.qcow2""", shell=True, cwd=self.directory, check=True)
        with open(self.directory / "dirty.qcow2", "r+b") as dirty:  # as after a crash with lazy reference counts
            os.pwrite(dirty.fileno(), b"\1", 79)
            os.pwrite(dirty.fileno(), bytes(2), 2 * 65536 + 10)
        downloads = self.directory / "downloads"
        downloads.mkdir()
        for n, (source, cause, verb, result) in enumerate((
            ("it's locked.qcow2", "is encrypted", "decrypts", "it's locked.qcow2.qcow2"),
            ("top.qcow2", "its backing file", "merges", "top.qcow2.whole"),
            ("apart.qcow2", "its data file", "merges", "apart.qcow2.whole"),
            ("dirty.qcow2", "needs a repair", "repairs", "dirty.qcow2"),
            (f"{url}/disk.raw.gz?a=1&b='", "compressed with gzip", "unpacks", "disk.raw.gz.img"),
            (f"{url}/disk.vmdk", "a VMware disk", "converts", "disk.vmdk.qcow2"),
        )):
            with self.subTest(source):
                is_url = source.startswith(url)
                file = self.directory / source.split("/")[-1].split("?")[0]
                wrong = self.refused(cluster, "image", "add", f"i{n}", source if is_url else file,
                                     "--sha256", hashlib.sha256(file.read_bytes()).hexdigest())
                self.assertIn(cause, wrong["message"])
                where = downloads if is_url else self.directory
                subprocess.run(wrong["hint"].split(f" {verb} ")[0], shell=True, cwd=where, check=True,
                               capture_output=True, env={**os.environ, "no_proxy": "127.0.0.1"})
                subprocess.run(["qemu-img", "compare", "-q", raw, where / result], check=True)
                cluster.ok("image", "add", f"i{n}", where / result)

    def test_an_image_is_downloaded_from_a_web_server_and_its_hash_is_verified(self):
        cluster = self.cluster(1, env={"no_proxy": "127.0.0.1"})
        data = counting_disk.image()
        self.file("disk.raw", data)
        url = self.serve_directory() + "/disk.raw"
        checksum = ("--sha256", hashlib.sha256(data).hexdigest())
        self.assertIn("--sha256", self.refused(cluster, "image", "add", "web", url)["message"])
        missing = self.refused(cluster, "image", "add", "web", url + "x", *checksum)
        self.assertIn("404", missing["message"])
        self.assertNotIn("cannot reach", missing.get("hint", ""))
        silent = socket.socket()  # bound but not listening
        silent.bind(("127.0.0.1", 0))
        self.addCleanup(silent.close)
        offline = self.refused(cluster, "image", "add", "web", "http://%s:%d/d" % silent.getsockname(), *checksum)
        self.assertRegex(offline["hint"], "image add NAME FILE.*vm create web")
        dead_url = f"http://127.0.0.1:{silent.getsockname()[1]}/disk.raw"
        self.assertEqual(
            self.refused(cluster, "image", "add", "web", dead_url, *checksum)["code"], "unavailable"
        )
        silent.listen()  # now it accepts connections but never responds
        late = self.refused(cluster, "image", "add", "web", dead_url, *checksum, "--timeout", "2")
        self.assertEqual(late["code"], "timeout")
        silent.settimeout(30)
        with silent.accept()[0] as download:
            download.settimeout(30)
            while download.recv(4096):  # until the node closes the connection
                pass
        image = cluster.ok("image", "add", "web", url, *checksum)
        self.assertEqual(image["files"][0]["sha256"], checksum[1])
        # A checksum file in the format that Debian publishes.
        sums = f"{hashlib.sha512(b'').hexdigest()}  disk.qcow2\n{hashlib.sha512(data).hexdigest()}  disk.raw\n"
        file = self.file("SHA512SUMS", sums.encode())
        image = cluster.ok("image", "add", "again", url, "--sums", file)
        self.assertEqual(image["files"][0]["sha256"], checksum[1])
        wrong = self.refused(cluster, "image", "add", "third", url, "--sha512", "0" * 128)
        self.assertIn("has the sha512 " + hashlib.sha512(data).hexdigest(), wrong["message"])

    def test_an_interrupted_upload_resumes_where_it_stopped(self):
        cluster = self.cluster(1)
        node = cluster[0]
        path = self.file("disk.raw", counting_disk.image().ljust(32 << 20, b"x"))  # zeroes would not be sent
        link = Link()  # stalls the upload, so that it cannot finish before it is interrupted
        self.addCleanup(link.close)
        link.target, link.bytes_left = node.address, 8 << 20
        client = subprocess.Popen(
            [BIN, "ctl", "--connect", link.address, "image", "add", "large", path],
            env=environment(), stderr=subprocess.DEVNULL,
        )  # fmt: skip
        self.addCleanup(client.wait)
        self.addCleanup(client.kill)
        partial = eventually("the node has written the part that the marker replaces", lambda: [
            file for file in (node.data / "images").glob("upload-*") if file.stat().st_size >= counting_disk.BYTES])
        client.kill()
        client.wait()
        link.close()
        mark = counting_disk.image(begin=77)  # this marker survives only if the upload resumes instead of restarting
        with open(partial[0], "r+b") as file:
            file.write(mark)
        image = node.ok("image", "add", "large", path, timeout=60)
        marked = hashlib.sha256(mark.ljust(32 << 20, b"x")).hexdigest()
        self.assertEqual(image["files"][0]["sha256"], marked)

    def test_a_full_disk_refuses_an_image_and_keeps_nothing_of_it(self):
        small = self.file("small.img", b"")
        with open(small, "r+b") as file:
            file.truncate(16 << 20)
        images = self.directory / "node1" / "images"
        images.mkdir(parents=True)
        formatted = shutil.which("mkfs.ext4") and subprocess.run(["mkfs.ext4", "-q", small], check=False)
        mount = ["mount", "-o", "loop", small, images]
        if not formatted or subprocess.run(mount, capture_output=True, check=False).returncode != 0:
            self.skipTest("mounting is not permitted")
        self.addCleanup(subprocess.run, ["umount", "--lazy", images], check=False)
        cluster = self.cluster(1)
        large = self.file("large.raw", counting_disk.image() + b"x" * (20 << 20))
        for words in ((large,), ("--on-node", large)):
            refused = self.refused(cluster, "image", "add", "large", *words)
            self.assertEqual(refused["code"], "disk_full", refused)
            self.assertEqual([p for p in images.iterdir() if p.is_file() and p.name != "owner"], [])
        cluster.ok("image", "add", "fits", self.file("fits.raw", counting_disk.image()))


if __name__ == "__main__":
    main()
