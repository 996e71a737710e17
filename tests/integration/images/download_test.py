#!/usr/bin/env python3
"""Tests `image add` with a server whose connections break."""
import hashlib
import http.server
import os
import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
from harness import Case, full, main  # noqa: E402

DISK = counting_disk.image(0)[:512] + os.urandom((1 << 20) - 512)
PART = 50_000


class Unreliable(http.server.BaseHTTPRequestHandler):
    """Does the next of `server.steps` for each request, and records the offsets that were asked for."""

    def do_GET(self):
        step = self.server.steps.pop(0)
        first = int(self.headers.get("Range", "bytes=0-").removeprefix("bytes=").rstrip("-"))
        self.server.offsets.append(first)
        if isinstance(step, int):
            self.send_error(step)
            return
        first = 0 if step == "no range" else first
        self.send_response(206 if first else 200)
        self.send_header("Content-Length", str(len(DISK) - first))
        if first:
            self.send_header("Content-Range", f"bytes {first}-{len(DISK) - 1}/{len(DISK)}")
        self.end_headers()
        self.wfile.write(DISK[first:] if step == "rest" else DISK[first:first + PART])

    def log_message(self, *_):
        pass


class Downloads(Case):
    def downloaded(self, *cases):
        """Checks the offsets that each download asks for, and returns the names of the images."""
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Unreliable)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        cluster = self.cluster(1, env={"no_proxy": "127.0.0.1"})
        digest = hashlib.sha256(DISK).hexdigest()
        for name, steps, offsets in cases:
            server.steps, server.offsets = steps, []
            cluster.ctl("image", "add", name, f"http://127.0.0.1:{server.server_port}/disk", "--sha256", digest,
                        timeout=180)
            self.assertEqual(server.offsets, offsets, name)
        images = cluster.ok("image", "list")["images"]
        self.assertEqual([one["files"][0]["sha256"] for one in images], [digest] * len(images))
        return {one["name"] for one in images}

    def test_a_broken_download_is_resumed_and_a_refused_one_is_not(self):
        self.assertEqual(self.downloaded(("resumed", ["cut", 503, "cut", "rest"], [0, PART, PART, 2 * PART]),
                                         ("restarted", ["cut", "no range", "rest"], [0, PART, 0]),
                                         ("slow", ["cut"] * 17 + ["rest"], [n * PART for n in range(18)]),
                                         ("refused", [404, "rest"], [0])), {"resumed", "restarted", "slow"})

    @full
    def test_a_download_ends_after_15_attempts_without_progress(self):
        self.assertEqual(self.downloaded(("hopeless", ["cut"] + [503] * 15 + ["rest"], [0] + [PART] * 15)), set())


if __name__ == "__main__":
    main()
