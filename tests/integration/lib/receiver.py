"""The receiving ends of notifications, on loopback: a webhook receiver and a mail server."""
import contextlib
import http.server
import json
import pathlib
import subprocess
import threading

from certificates import make_server_certificate
from harness import free_port


class Receiver(http.server.ThreadingHTTPServer):
    """Records the requests by path, and answers with `status`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body, status = self.rfile.read(int(self.headers["Content-Length"] or 0)), self.server.status
            self.server.requests.append((self.path, status, self.headers, body))
            self.send_response(status)
            self.end_headers()

        do_GET = do_POST

        def log_message(self, *_):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.requests, self.status = [], 200
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def got(self, path, status=200):
        return [request[2:] for request in self.requests if request[:2] == (path, status)]

    def alerts(self, status=200):
        """Returns (message id, kind, node, resolved) for each alert that was posted to /json."""
        messages = [json.loads(body) for _, body in self.got("/json", status)]
        return [(m["id"], a["kind"], a["node"], a["resolved"]) for m in messages for a in m["alerts"]]


@contextlib.contextmanager
def mail_server(directory, user, password):
    """Runs mail_server.py, and yields its URL and the file of its CA."""
    ca, port = make_server_certificate(directory), free_port()
    command = [pathlib.Path(__file__).with_name("mail_server.py"), directory, str(port), user, password]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
        try:
            assert server.stdout.readline() == b"ready\n"
            yield f"smtp://127.0.0.1:{port}", ca
        finally:
            server.kill()
