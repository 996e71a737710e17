#!/usr/bin/env python3
"""Tests in Chromium that signing out ends a session everywhere, and that signing in works in every state of a cluster.

A copy of the session's two halves stands for whoever has taken them from the browser.
"""
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "lib"), str(HERE.parent / "api")]
import nginx_test  # noqa: E402
from api import KEY_HEADER, Api, Console, Events, tls_context  # noqa: E402
from browser import ENTER, Browser  # noqa: E402
from harness import BIN, Case, Cluster, eventually, full, main  # noqa: E402
from released import LEVEL_MIN, RELEASED, needs_release  # noqa: E402

SIGNED_OUT = "^Sign in to Blixard"
DOWNLOAD = """const [name, done] = arguments;
    import('/data/api.js').then(({ download }) => download('cluster backup', {}, name))
      .then(done, e => done(`${e}`));"""


class Sessions(Case):
    def setUp(self):
        super().setUp()
        self.b = Browser(self.directory)
        self.addCleanup(self.b.end)

    def closing(self, what):
        self.addCleanup(what.close)
        return what

    def create_vm(self, node):
        node.ok("vm", "create", "cat", "--memory", "32M", "--node", str(node.number), "--command", "cat")
        node.ok("wait", "vm", "cat")

    def sign_in(self, url, token):
        """Returns a copy of the session."""
        self.b.go(url)
        self.b.fill("Token", token + ENTER)
        self.b.sees("Sign out")
        [cookie] = self.b.call("/cookie")
        key = self.b.run("return localStorage['session-key']")
        self.assertNotIn("blx1", cookie["value"] + key)
        return {"Cookie": f"{cookie['name']}={cookie['value']}", KEY_HEADER: key}

    def sign_out(self, name="tester"):
        self.b.click("Sign out " + name)
        self.b.sees(SIGNED_OUT)

    def client(self, node, session):
        api = self.closing(Api(node.url, tls=tls_context(node.data / "tls/ca.pem")))
        api.headers = session
        return api

    def status(self, node, session):
        return self.client(node, session).raw("GET", "/v1/whoami?stale=true").status

    def new_window(self):
        """Returns the window that was current."""
        before = self.b.call("/window")
        self.switch_to(self.b.call("/window/new", {"type": "window"})["handle"])
        return before

    def switch_to(self, window):
        self.b.call("/window", {"handle": window})

    def use_console(self, url):
        self.b.go(url + "/#/vm/default/cat")
        self.b.sees("^Live", ".connection")
        text = "typed in the browser"

        def is_echoed():
            self.b.run("document.querySelector('.xterm-helper-textarea')?.focus()")
            if self.b.run("return document.activeElement.matches('.xterm-helper-textarea')"):
                self.b.keys(text + ENTER)
            return text in "".join(self.node.ok("vm", "logs", "cat")["lines"])
        eventually("the VM has received the input", is_echoed)

    def check_download(self):
        saved = self.directory / "saved"
        self.b.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(saved))
        self.b.call("/execute/async", {"script": DOWNLOAD, "args": ["state"]})
        [file] = eventually("the browser has saved the file",
                            lambda: [one for one in saved.glob("[!.]*") if one.suffix != ".crdownload"])
        self.node.ok("cluster", "backup", str(self.directory / "direct"))
        self.assertEqual(file.read_bytes()[:8], (self.directory / "direct").read_bytes()[:8])

    def open_streams(self, node, session):
        """Returns a function that waits until the node has closed them."""
        api = self.client(node, session)
        events, console = self.closing(Events(api)), self.closing(Console(api, name="cat"))
        self.assertEqual((events.status, console.status), (200, 101))

        def wait_for_end():
            while (last := events.next())[0] != "failure":
                self.assertIsNotNone(last[0])
            self.assertEqual((last[1]["error"]["message"], events.next()), ("the session has ended", (None, None)))
            console.next(Console.CLOSE)
        return wait_for_end

    def test_signing_out_ends_the_session_in_every_window_and_on_every_node(self):
        nodes = self.cluster(2)
        self.node = nodes[0]
        self.create_vm(self.node)
        session = self.sign_in(self.node.url, self.node.login.token)
        halves = [{name: value} for name, value in session.items()]
        self.assertEqual([self.status(node, sent) for node in nodes for sent in (session, *halves)],
                         [200, 401, 401] * 2)
        self.check_download()
        first = self.new_window()
        self.use_console(self.node.url)
        second = self.b.call("/window")
        wait_for_end = self.open_streams(nodes[1], session)

        self.switch_to(first)
        self.sign_out()
        wait_for_end()
        self.assertEqual([self.status(node, session) for node in nodes], [401, 401])
        self.switch_to(second)
        self.b.sees(SIGNED_OUT)
        self.assertEqual([event["kind"] for event in self.node.ok("event", "list", "--kind", "token")["events"]][-2:],
                         ["token.sign_in", "token.sign_out"])
        self.assertEqual(self.b.console_errors(), [])

    @full
    def test_two_nodes_on_one_host_have_their_own_sessions_which_outlast_a_restart(self):
        nodes = self.cluster(2)
        sessions = [self.sign_in(node.url, node.login.token) for node in nodes]
        first = self.new_window()
        nodes[0].terminate()
        nodes[0].start()
        nodes.wait_ready()
        self.b.go(nodes[0].url)
        self.b.sees("^Live from", ".connection")
        # This window learns of the end only from its node.
        self.client(nodes[1], sessions[0]).ok("logout")
        self.b.sees(SIGNED_OUT)
        self.switch_to(first)
        self.b.sees("^Live from", ".connection")
        self.assertEqual([self.status(nodes[0], session) for session in sessions], [401, 200])

    @full
    def test_signing_out_and_in_works_without_a_leader(self):
        nodes = self.cluster(3)
        self.node, token = nodes[0], nodes[0].login.token
        stored = self.sign_in(self.node.url, token)
        for node in nodes[1:]:
            node.kill()
        self.b.sees("has no majority", ".banner")
        self.sign_out()
        self.assertEqual(self.status(self.node, stored), 401)
        local = self.sign_in(self.node.url, token)
        self.b.sees("has no majority", ".banner")
        self.assertEqual(self.status(self.node, local), 200)

        for node in nodes[1:]:
            node.start()
        nodes.wait_ready()
        eventually("all nodes know of the end", lambda: [self.status(node, stored) for node in nodes] == [401] * 3)
        self.b.sees("^Live from", ".connection")
        self.assertEqual([self.status(node, local) for node in nodes], [200, 401, 401])

        # A session that the node has lost leads to the sign-in, even without a leader.
        for node in nodes:
            node.kill()
        self.node.start()
        self.b.sees(SIGNED_OUT)
        local = self.sign_in(self.node.url, token)
        self.sign_out()
        self.assertEqual(self.status(self.node, local), 401)

    @full
    @needs_release
    def test_during_an_update_the_old_cookie_is_cleared_and_sessions_work(self):
        nodes = Cluster(self.directory, ["--backend", "process"])
        self.clusters.append(nodes)
        nodes.program = RELEASED
        self.node, other = nodes.add(), nodes.add()
        nodes.wait_ready()
        self.create_vm(other)
        token = self.node.login.token
        self.b.go(self.node.url)
        self.b.fill("Token", token + ENTER)
        self.b.sees("Sign out")
        self.assertEqual([cookie["value"] for cookie in self.b.call("/cookie")], [token])

        def update(node):
            node.terminate()
            node.program = BIN
            node.start()
            nodes.wait_ready()
        update(self.node)
        self.b.sees(SIGNED_OUT)
        self.assertEqual(self.b.call("/cookie"), [])
        self.assertEqual(self.node.ok("cluster", "status")["level"], LEVEL_MIN)
        session = self.sign_in(self.node.url, token)
        self.use_console(self.node.url)
        self.check_download()
        wait_for_end = self.open_streams(self.node, session)
        self.sign_out()
        wait_for_end()

        session = self.sign_in(self.node.url, token)
        update(other)
        eventually("the level has risen", lambda: self.node.ok("cluster", "status")["level"] > LEVEL_MIN)
        self.assertEqual(self.status(self.node, session), 200)
        self.sign_out()
        self.assertEqual([self.status(node, session) for node in nodes], [401, 401])

    @full
    def test_a_session_works_behind_nginx(self):
        proxy = nginx_test.Nginx.proxy(self, lambda location: location)
        self.create_vm(self.node)
        session = self.sign_in(proxy.url, self.node.ok("token", "create", "alice")["token"])
        self.use_console(proxy.url)
        self.check_download()
        self.sign_out("alice")
        self.assertEqual(self.status(self.node, session), 401)


if __name__ == "__main__":
    main()
