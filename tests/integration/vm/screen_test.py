#!/usr/bin/env python3
"""Tests the screen of a real guest, always through the node that does not run it: screenshots, viewers, permissions and
the web UI.
"""
import contextlib
import pathlib
import shutil
import stat
import struct
import sys
import unittest
import zlib

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests/integration/lib"), str(ROOT / "tests/integration/page")]
import painting_disk  # noqa: E402
from api import Api, tls_context  # noqa: E402
from browser import CONTROL, ENTER, ESCAPE, Browser  # noqa: E402
from harness import Case, Cluster, eventually, full, main, run  # noqa: E402
from painting_disk import BLUE, GREEN, RED, SIZE, key_of  # noqa: E402
from vnc import Viewer  # noqa: E402

BOOT_SECONDS = 120  # the guest is emulated, and the machine may be busy
VIEWERS_MAX, NODE_VIEWERS_MAX = 8, 32
# A fake VNC viewer. It records its socket's path and directory mode, sends one key, and exits immediately.
VIEWER = f"""#!{sys.executable}
import os, socket, struct, sys
line = socket.socket(socket.AF_UNIX)
line.connect(sys.argv[1])
for length, reply in ((12, b"RFB 003.008\\n"), (2, b"\\1"), (4, b"\\1"), (24, b"")):
    assert len(line.recv(length, socket.MSG_WAITALL)) == length
    line.sendall(reply)
open(sys.argv[0] + ".saw", "w").write(f"{{sys.argv[1]}} {{os.stat(os.path.dirname(sys.argv[1])).st_mode}}")
line.sendall(b"".join(struct.pack("!BBxxI", 4, down, ord("{RED}")) for down in (1, 0)))
"""
CORNER = """
    const canvas = document.querySelector('.display canvas');
    return canvas?.width === 640 && [...canvas.getContext('2d').getImageData(0, 0, 1, 1).data].slice(0, 3);
"""


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


def painted(png):
    """Validates a PNG and returns the key that painted its first pixel."""
    assert png.startswith(b"\x89PNG\r\n\x1a\n")
    chunks, at = {}, 8
    while at < len(png):
        end = at + 8 + int.from_bytes(png[at:at + 4], "big")
        assert zlib.crc32(png[at + 4:end]) == int.from_bytes(png[end:end + 4], "big")
        chunks[png[at + 4:at + 8]] = chunks.get(png[at + 4:at + 8], b"") + png[at + 8:end]
        at = end + 4
    assert b"IEND" in chunks and struct.unpack("!II", chunks[b"IHDR"][:8]) == SIZE
    return key_of(*zlib.decompress(chunks[b"IDAT"])[1:4])


class Screen(Case):
    def setUp(self):
        super().setUp()
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--http", "127.0.0.1:0", "--disk", "4G",
                                              "--vcpus", "8"])
        self.clusters.append(self.nodes)
        for _ in range(2):
            self.nodes.add()
        self.nodes.wait_ready()
        eventually("both nodes are ready",
                   lambda: [n["state"] for n in self.nodes.ok("node", "list")["nodes"]] == ["ready"] * 2)
        self.tokens = {}
        for name, role in (("olga", "operator"), ("vic", "viewer")):
            self.nodes.ok("access", "grant", name, role, "--tenant", "default")
            self.tokens[name] = self.nodes.ok("token", "create", name)["token"]
        self.tls = tls_context(self.nodes[0].login.ca_file)
        (self.directory / "paints.raw").write_bytes(painting_disk.image())
        self.nodes.ok("image", "add", "paints", str(self.directory / "paints.raw"))
        self.nodes.ok("vm", "create", "pc", "--image", "paints", "--memory", "64M", "--stop-timeout", "1")
        self.other = self.nodes.node(3 - self.wait_for_phase("running")["node"])
        self.wait_for_output("^")

    def vm(self, verb, *words):
        return self.other.ok("vm", verb, "pc", *words, timeout=BOOT_SECONDS)

    def refusal(self, *words):
        error = self.other.ctl("vm", *words)[1]["error"]
        return f"{error['message']}: {error.get('hint')}"

    def wait_for_phase(self, phase):
        return self.nodes.ok("wait", "vm", "pc", f"--for={phase}", "--timeout", str(BOOT_SECONDS))

    def wait_for_output(self, text):
        def printed():
            return "".join(self.nodes.ok("vm", "logs", "pc")["lines"])
        eventually(lambda: f"the guest prints {text}, not {printed()!r}",
                   lambda: printed().endswith(text), BOOT_SECONDS)

    def screenshot(self):
        return painted(pathlib.Path(self.vm("screen", str(self.directory))["file"]).read_bytes())

    def api(self, name):
        api = Api(self.other.ready["http"], self.tokens[name], self.tls)
        self.addCleanup(api.close)
        return api

    def viewer(self, name="olga", vm="pc"):
        viewer = Viewer(self.api(name), name=vm)
        self.addCleanup(viewer.close)
        return viewer

    def open_with(self, program):
        env = {"BLIXARD_TOKEN": self.tokens["olga"], "BLIXARD_CONNECT": self.other.address, "BLIXARD_VIEWER": program}
        return run("vm", "screen", "pc", "--open", env=env)

    def test_the_screen_and_keyboard_work_from_any_node_and_across_a_migration(self):
        self.check_screenshot_file()
        self.check_viewer_limit()
        self.check_viewer_role_gets_only_screenshots()
        self.check_local_viewer_socket()
        self.check_web_ui_across_migration()
        self.check_screen_off_at_next_start()

    @full
    def test_a_node_limits_the_total_viewers_of_its_vms(self):
        full = [f"pc{number}" for number in range(NODE_VIEWERS_MAX // VIEWERS_MAX)]
        for name in full:
            self.nodes.ok("vm", "create", name, "--image", "paints", "--memory", "64M", "--replicas", "1",
                          "--node", str(3 - self.other.number))
        for name in full:
            self.nodes.ok("wait", "vm", name, "--timeout", str(BOOT_SECONDS))
            eventually("a screenshot succeeds",
                       lambda: self.other.ctl("vm", "screen", name, str(self.directory))[0] == 0)
        viewers = [self.viewer(vm=name).greet() for name in full for _ in range(VIEWERS_MAX)]
        self.assertEqual(self.viewer().read_close_frame(),
                         (1013, "the screens on this VM's node have 32 viewers, which is the limit per node"))
        self.screenshot()
        viewers[0].close()
        eventually("a slot is free again", lambda: self.viewer().frame()[0] == Viewer.BINARY)

    def check_screenshot_file(self):
        self.assertIs(self.vm("show")["screen"], True)
        got = self.vm("screen", str(self.directory))
        file = self.directory / "pc.png"
        self.assertEqual(got, {"file": str(file), "bytes": file.stat().st_size, "width": 640, "height": 400})
        self.assertGreater(got["bytes"], 64 << 10, "the file must span several chunks")
        painted(file.read_bytes())
        self.assertIn("not a regular file", self.refusal("screen", "pc", "/dev/null"))
        self.assertIn(f"directory {self.directory / 'no'} does not exist",
                      self.refusal("screen", "pc", str(self.directory / "no" / "pc.png")))
        self.assertIn("there is no VM", self.refusal("screen", "nobody", str(file)))
        self.assertEqual([path.name for path in self.directory.glob("pc.png*")], ["pc.png"])

    def check_viewer_limit(self):
        viewers = [self.viewer().greet() for _ in range(VIEWERS_MAX)]
        viewers[0].press(BLUE)
        self.wait_for_output(BLUE)
        eventually("another viewer sees the change", lambda: viewers[1].painted() == BLUE)
        self.assertEqual(self.viewer().read_close_frame(), (1013, "the screen has 8 viewers, which is the limit"))
        self.assertEqual(self.screenshot(), BLUE)
        viewers[-1].press(GREEN)  # sent just before disconnecting
        for viewer in viewers:
            viewer.send(b"", Viewer.CLOSE)
            viewer.read_close_frame()
        self.wait_for_output(BLUE + GREEN)

    def check_viewer_role_gets_only_screenshots(self):
        got = self.api("vic").raw("GET", "/v1/vm/screen?name=pc")
        self.assertEqual((got.status, got.headers["Content-Type"], painted(got.body)), (200, "image/png", GREEN))
        self.assertEqual(self.api("olga").raw("POST", "/v1/vm/screen", "{}").status, 405)
        refused = self.viewer("vic")
        self.assertEqual((refused.status, refused.body["error"]["message"]),
                         (403, "vic is viewer in default, and opening a live screen requires the operator role"))

        def screen_events():
            events = self.nodes.ok("event", "list", "--kind", "vm.screen")["events"]
            return [(event["who"], "refused to open its screen" in event["text"]) for event in events]
        wanted = [("olga", False), ("vic", True)]
        eventually(lambda: f"events name both users; got {screen_events()}", lambda: sorted(screen_events()) == wanted)

    def check_local_viewer_socket(self):
        program = self.directory / "viewer"
        program.write_text(VIEWER)
        program.chmod(0o755)
        self.assertEqual(self.open_with(str(program)), (0, "", ""))
        self.wait_for_output(RED)
        socket, mode = (self.directory / "viewer.saw").read_text().split()
        self.assertEqual((stat.S_IMODE(int(mode)), pathlib.Path(socket).parent.exists()), (0o700, False))
        code, _, err = self.open_with("no-such-viewer")
        self.assertNotEqual(code, 0)
        self.assertIn("no-such-viewer failed", err)

    def check_web_ui_across_migration(self):
        b = Browser(self.directory)
        self.addCleanup(b.end)

        def wait_for_colour(key):
            eventually(lambda: f"the web UI shows {key}; its text is {b.text('.display')!r}",
                       lambda: key_of(*(b.run(CORNER) or (0, 0, 0))) == key)

        def has_loaded_viewer():
            return b.run("return performance.getEntriesByType('resource').some(e => e.name.endsWith('/novnc.js'))")

        b.screen(1280, 800)
        b.go(self.other.ready["http"] + "/#/vm/default/pc")
        b.fill("Token", self.tokens["vic"] + ENTER)
        wait_for_colour(RED)
        self.assertEqual((has_loaded_viewer(), "Ctrl-Alt-Del" in b.text()), (False, False))
        b.click("Sign out vic")
        b.fill("Token", self.tokens["olga"] + ENTER)
        b.find("button", "Ctrl-Alt-Del")
        b.keys("t" + BLUE)
        wait_for_colour(BLUE)
        self.vm("migrate", "--live", "--verify")
        self.wait_for_phase("running")
        eventually("the web UI has reconnected", lambda: self.has_viewer(self.other))
        b.find("button", "Ctrl-Alt-Del")
        wait_for_colour(BLUE)
        b.keys("t" + GREEN)
        wait_for_colour(GREEN)
        [canvas] = b.run("return document.querySelector('.display canvas')").values()
        b.call(f"/element/{canvas}/click", {})
        self.wait_for_output("*")
        b.click("Ctrl-Alt-Del")
        self.wait_for_output("^")
        b.keys(RED)
        wait_for_colour(RED)
        b.keys("]", holding=CONTROL)
        b.click("Show console")
        b.sees(r"\^d", ".xterm-accessibility-tree")
        eventually("no viewer is connected", lambda: not self.has_viewer(self.other))
        b.keys(ESCAPE)
        self.assertEqual(b.console_errors(), [])
        self.other = self.nodes.node(3 - self.other.number)

    def has_viewer(self, node):
        """Whether the QEMU on that node has a client on its VNC socket."""
        vm = self.vm("show")
        if vm["node"] != node.number or not vm["pid"] or vm["move"]:  # during a migration, the pid may be the old one
            return False
        own = set()
        for path in pathlib.Path(f"/proc/{vm['pid']}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # QEMU has just closed it
                own.add(path.readlink().name)
        rows = [line.split() for line in pathlib.Path(f"/proc/{vm['pid']}/net/unix").read_text().splitlines()]
        return any(row[-1].endswith("screen.sock") and row[5] == "03" and f"socket:[{row[6]}]" in own for row in rows)

    def check_screen_off_at_next_start(self):
        viewer = self.viewer().greet()
        self.assertEqual(self.vm("set", "--screen", "off")["next_start"], {"screen": False})
        self.vm("suspend")
        self.assertEqual(viewer.read_close_frame()[0], 1001)
        self.assertIn("is not running", self.refusal("screen", "pc", str(self.directory)))
        self.vm("resume")
        self.assertEqual(self.screenshot(), RED)
        self.vm("stop", "--force")
        self.wait_for_phase("stopped")
        self.vm("start")
        self.assertIs(self.wait_for_phase("running")["screen"], False)
        self.assertEqual(self.refusal("screen", "pc", str(self.directory)),
                         "VM 'pc' has no screen: `vm set pc --screen on` gives it one at its next start")
        self.assertIn("has no screen", self.open_with("true")[2])


if __name__ == "__main__":
    main()
