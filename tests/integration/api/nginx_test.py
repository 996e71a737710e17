#!/usr/bin/env python3
"""Uses the API through the real nginx, with the configuration from the manual."""
import hashlib
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
from api import Api, Console, Events  # noqa: E402
from certificates import make_server_certificate  # noqa: E402
from harness import Case, Cluster, eventually, main  # noqa: E402
from ports import free_port  # noqa: E402

sys.path.insert(0, str(ROOT / "tests/integration/cluster"))
from join_test import Host  # noqa: E402

NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin")
CONFIGURATION = """
daemon off; master_process off; pid nginx.pid; error_log nginx.log;
events {}
http {
    access_log off; ssl_certificate server.pem; ssl_certificate_key server.key;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    server { listen 127.0.0.1:%d ssl; %s }
}
"""


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Nginx(Case):
    def closing(self, what):
        self.addCleanup(what.close)
        return what

    def proxy(self, edit):
        """Starts a node with TLS, and nginx in front of it. Returns a client of nginx."""
        self.clusters.append(Cluster(self.directory, []))
        self.node = Host(self.directory, 1)
        self.clusters[0].nodes.append(self.node)
        self.node.setup("init")
        self.node.start()
        self.clusters[0].wait_ready()
        self.node.ok("access", "grant", "alice", "admin", "--tenant", "*")
        [location] = re.findall("```nginx\n(.*?)```", (ROOT / "apps/manual/reference/api.md").read_text(), re.S)
        location = location.replace("https://10.0.0.1:7080", self.node.url)
        location = location.replace("/var/lib/blixard", str(self.node.data))
        port, certificate = free_port(), make_server_certificate(self.directory)
        (self.directory / "nginx.conf").write_text(CONFIGURATION % (port, edit(location)))
        nginx = subprocess.Popen([NGINX, "-p", self.directory, "-c", "nginx.conf", "-e", "nginx.log"])
        self.addCleanup(nginx.wait)
        self.addCleanup(nginx.kill)
        eventually("nginx listens", lambda: is_listening(port))
        return self.closing(Api(f"https://127.0.0.1:{port}", self.node.ok("token", "create", "alice")["token"],
                                ssl.create_default_context(cafile=certificate)))

    def check_requests_events_and_files(self, api):
        events = self.closing(Events(api))
        self.assertEqual(events.status, 200)
        api.headers["Origin"] = api.url  # as a browser sends it
        tag = api.post("vm/create", name="cat", command="cat", memory="32M", wait="running").headers["ETag"]
        self.read_until(events, b"vm.create")
        statuses = [api.raw("POST", "/v1/vm/set", json.dumps({"name": "cat", "priority": n}),
                            {"Content-Type": "application/json", "If-Match": tag}).status for n in (1, 2)]
        self.assertEqual(statuses, [200, 412])
        data = os.urandom(3 << 20)
        added = api.raw("PUT", "/v1/image/add?image=big", data)
        self.assertEqual(added.body["result"]["files"][0]["sha256"], hashlib.sha256(data).hexdigest())
        self.node.ok("cluster", "backup", str(self.directory / "direct"))
        backup = api.raw("GET", "/v1/cluster/backup").body
        self.assertEqual(backup[:8], (self.directory / "direct").read_bytes()[:8])
        self.assertAlmostEqual(len(backup), (self.directory / "direct").stat().st_size, delta=len(backup) // 4)

    def read_until(self, stream, text):
        """nginx wraps a stream in chunks of its own, which this ignores."""
        while text not in (line := stream.file.readline()):
            self.assertTrue(line, "the stream has ended")

    def test_everything_works_with_the_documented_configuration(self):
        api = self.proxy(lambda location: location)
        self.check_requests_events_and_files(api)
        console = self.closing(Console(api, name="cat"))
        self.assertEqual(console.status, 101)
        console.send(b"through nginx\n")
        console.wait_for_output(b"through nginx")

    def test_all_but_consoles_works_with_http_1_0(self):
        self.check_requests_events_and_files(
            self.proxy(lambda location: re.sub("proxy_http_version.*|proxy_set_header (Upgrade|Conn).*", "", location)))


if __name__ == "__main__":
    main()
