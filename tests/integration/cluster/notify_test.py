#!/usr/bin/env python3
"""Tests notifications against a real SMTP server and a webhook receiver, both on loopback."""
import base64
import email
import email.policy
import hmac
import json
import pathlib
import shlex
import socket
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, eventually, main, run  # noqa: E402
from receiver import Receiver, mail_server  # noqa: E402

HOSTILE = "/no/<!channel> ```grüße =?x?=\r\nBcc: eve@example.org"
ONLY_VMS = ("--kind", "vm")  # this machine's disk may be nearly full, which would be another alert


class Notify(Case):
    def start(self, size):
        self.receiver = self.enterContext(Receiver())
        self.nodes = self.cluster(size, env={"no_proxy": "*"})
        self.nodes.ok("cluster", "set", "--notify-after", "2s")

    def secret(self, text):
        """Returns the flags for a secret in a file as a Windows editor saves it."""
        file = self.directory / "secret"
        file.write_bytes(b"\xef\xbb\xbf" + text.encode() + b"\r\n")
        return "--secret-file", str(file)

    def start_mail_server(self):
        url, ca = self.enterContext(mail_server(self.directory, "ops", "pass word"))
        recipients = ("--to", "a@example.org", "--to", "b@example.org")
        return ("--smtp", url, *recipients, "--user", "ops"), ("--ca-file", str(ca))

    def mails(self):
        return [email.message_from_bytes(file.read_bytes(), policy=email.policy.default)
                for file in self.directory.glob("mail/new/*")]

    def failure_of_test(self, name):
        code, answer = self.nodes.ctl("notify", "test", name)
        self.assertNotEqual(code, 0)
        return "; ".join(filter(None, map(answer["error"].get, ("message", "hint"))))

    def test_each_kind_of_target_gets_a_failure_as_plain_text(self):
        self.start(1)
        smtp, ca = self.start_mail_server()
        self.nodes.ok("notify", "create", "mail", *smtp, *ca, *self.secret("pass word"), *ONLY_VMS)
        for name, flags in (("json", self.secret("key")), ("slack", ()), ("ntfy", ())):
            self.nodes.ok("notify", "create", name, "--webhook", f"{self.receiver.url}/{name}", "--format", name,
                          *flags, *ONLY_VMS)
        self.nodes.ok("vm", "create", "job", "--restart", "never", "--command", shlex.quote(HOSTILE))

        headers, body = eventually("the JSON arrives", lambda: self.receiver.got("/json"))[0]
        signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
        self.assertEqual(headers["webhook-signature"],
                         "v1," + base64.b64encode(hmac.digest(b"key", signed, "sha256")).decode())
        (alert,) = json.loads(body)["alerts"]
        self.assertEqual((alert["kind"], alert["name"], alert["severity"]), ("vm.failed", "job", "critical"))

        text = json.loads(eventually("the chat message arrives", lambda: self.receiver.got("/slack"))[0][1])["text"]
        self.assertIn("&lt;!channel&gt; '''grüße", text)
        self.assertEqual(text.count("```"), 2)

        headers, body = eventually("the ntfy message arrives", lambda: self.receiver.got("/ntfy"))[0]
        self.assertEqual((headers["Priority"], headers["Bcc"], body.count(b"\n")), ("urgent", None, 1))

        (mail,) = eventually("the mail arrives", self.mails)
        self.assertRegex(mail["Subject"], r"^\[Blixard\] critical: VM job has failed: .*grüße =\?x\?=")
        self.assertEqual((mail["X-RcptTo"], mail["Bcc"]), ("a@example.org, b@example.org", None))
        self.assertIn("<!channel> ```grüße", mail.get_content())

        self.nodes.ok("vm", "delete", "job", "--yes")
        eventually("the resolution arrives", lambda: any("resolved" in m["Subject"] for m in self.mails()))
        for command in (("notify", "list"), ("event", "list")):
            self.assertNotRegex(str(self.nodes.ok(*command)), "pass word|/slack")

    def test_a_test_names_what_is_wrong_and_a_failing_target_shows_in_the_status(self):
        self.start(1)
        smtp, ca = self.start_mail_server()
        self.nodes.ok("notify", "create", "untrusted", *smtp, *self.secret("pass word"), *ONLY_VMS)
        self.nodes.ok("notify", "create", "denied", *smtp, *ca, *self.secret("wrong"), *ONLY_VMS)
        self.nodes.ok("notify", "create", "hook", "--webhook", self.receiver.url + "/json", *ONLY_VMS)
        self.assertRegex(self.failure_of_test("untrusted"), "certificate.*; give the target its CA with --ca-file")
        self.assertIn("535 5.7.8 Authentication credentials invalid", self.failure_of_test("denied"))
        self.receiver.status = 404
        self.assertRegex(self.failure_of_test("hook"), "status 404[^;]*$")
        self.assertRegex(run("cluster", "status", "--connect", self.nodes[0].address)[1], "hook.*status 404")
        self.receiver.status = 200
        self.nodes.ok("notify", "test", "hook")
        for name in ("untrusted", "denied"):
            self.nodes.ok("notify", "delete", name)
        self.assertEqual(self.nodes.ok("cluster", "status")["failing_notifications"], [])
        self.assertEqual(self.mails(), [])

    def test_a_target_is_changed_and_its_password_stays_with_its_server(self):
        self.start(1)
        smtp, ca = self.start_mail_server()
        self.nodes.ok("notify", "create", "mail", *smtp, *ca, *self.secret("pass word"), *ONLY_VMS)
        before = self.nodes.ok("notify", "set", "mail", "--to", "c@example.org", "--no-from", "--no-kind")
        self.assertEqual((before["from"], before["kinds"], list(before["secret_settings"])),
                         ("c@example.org", [], ["secret_file", "ca_file"]))
        for flags, refusal in ((("--smtp", "smtp://localhost:1"), "not sent to another server"),
                               (("--tls", "off"), "cannot be combined with --user"), (("--no-user",), "together"),
                               (("--webhook", self.receiver.url), "keeps its type"), ((), "no setting given"),
                               (("--kind", "vm", "--no-kind"), "cannot be combined")):
            self.assertIn(refusal, self.nodes.ctl("notify", "set", "mail", *flags)[1]["error"]["message"])
        self.assertEqual(self.nodes.ok("notify", "test", "mail")["settings"], before["settings"])
        self.assertEqual({mail["X-RcptTo"] for mail in self.mails()}, {"c@example.org"})
        self.assertEqual(self.nodes.ctl("notify", "set", "post", "--no-kind")[1]["error"]["code"], "not_found")

    def test_a_password_is_not_sent_to_a_mail_server_without_tls(self):
        self.start(1)
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        heard = []

        def serve():
            with listener.accept()[0] as client:
                client.sendall(b"220 ready\r\n")
                for line in client.makefile("rb"):
                    heard.append(line.split()[0])
                    client.sendall(b"250-hello\r\n250 AUTH PLAIN\r\n" if heard == [b"EHLO"] else b"221 bye\r\n")

        threading.Thread(target=serve, daemon=True).start()
        self.nodes.ok("notify", "create", "mail", "--smtp", f"smtp://127.0.0.1:{listener.getsockname()[1]}",
                      "--to", "a@example.org", "--user", "ops", *self.secret("pass word"), *ONLY_VMS)
        self.assertIn("TLS", self.failure_of_test("mail"))
        self.assertEqual(set(heard) - {b"QUIT"}, {b"EHLO"})

    def test_a_message_survives_its_leader_and_a_lost_majority_is_reported(self):
        self.start(3)
        self.nodes.ok("notify", "create", "ops", "--webhook", self.receiver.url + "/json", "--kind", "node", "--kind",
                      "cluster")
        self.nodes.ok("notify", "create", "pulse", "--heartbeat", self.receiver.url + "/pulse", "--every", "1s")
        eventually("there are heartbeats", lambda: len(self.receiver.got("/pulse")) >= 2)
        self.receiver.status = 503
        self.nodes.make_leader(self.nodes[1])
        self.nodes[2].kill()
        refused = eventually("the leader tries to report the node", lambda: [
            alert for alert in self.receiver.alerts(503) if alert[1:] == ("node.down", 3, False)])[0]

        self.nodes[1].kill()
        self.receiver.status = 200

        def has_arrived(*alert):
            return [each for each in self.receiver.alerts() if each[1:] == alert]

        eventually("the last node reports", lambda: has_arrived("cluster.no_majority", 1, False))
        self.nodes[2].start()
        eventually("the new leader delivers the message", lambda: refused in self.receiver.alerts())
        eventually("the node is reported as back", lambda: has_arrived("node.down", 3, True))
        eventually("the majority is reported as back", lambda: has_arrived("cluster.no_majority", 1, True))


if __name__ == "__main__":
    main()
