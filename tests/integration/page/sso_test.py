#!/usr/bin/env python3
"""Tests single sign-on against a real OpenID Connect provider (provider.mjs), in Chromium and with `blixard login`."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
from browser import Browser  # noqa: E402
from certificates import make_server_certificate  # noqa: E402
from harness import BIN, TIMEOUT, Case, Cluster, environment, eventually, free_port, full, main, run  # noqa: E402
from npm import modules_with  # noqa: E402
from released import LEVEL_MIN, RELEASED, needs_release  # noqa: E402

PROVIDER = "oidc-provider@9.17.0"


class SingleSignOn(Case):
    def setUp(self):
        super().setUp()
        cluster = Cluster(self.directory, ["--backend", "process"], {"no_proxy": "*"})
        self.clusters.append(cluster)
        for cluster.program in (RELEASED, BIN) if "during_an_update" in self.id() else (BIN,):
            self.node = cluster.add()
        cluster.wait_ready()
        self.ca, self.port = make_server_certificate(self.directory), free_port()
        shutil.copy(HERE / "provider.mjs", self.directory)
        (self.directory / "node_modules").symlink_to(modules_with(PROVIDER))
        self.start_provider()
        (self.directory / "secret").write_text("client secret+&=\n")
        self.login_code = self.node.ok(
            "sso", "set", "--issuer", f"https://localhost:{self.port}", "--client-id", "blixard", "--secret-file",
            str(self.directory / "secret"), "--ca-file", str(self.ca))["login_code"]
        self.node.ok("access", "grant", "group:shop-team", "operator", "--tenant", "shop")
        for tenant in ("shop", "crm"):
            self.node.ok("vm", "create", f"{tenant}-db", "--tenant", tenant, "--stopped", "--command", "sleep 1000")
        self.browser = Browser(self.directory)
        self.addCleanup(self.browser.end)

    def start_provider(self):
        self.provider = subprocess.Popen(["node", "provider.mjs", str(self.port), self.node.url + "/"], text=True,
                                         cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.addCleanup(self.provider.stdout.close)
        self.addCleanup(self.stop_provider)
        self.assertIn("ready\n", self.provider.stdout)

    def stop_provider(self):
        self.provider.kill()
        self.provider.wait()

    def log_in_at_provider(self, user):
        self.browser.sees("Sign-in", "button")
        self.browser.run("const [form] = document.forms; form.login.value = form.password.value = arguments[0]", user)
        self.browser.click("Sign-in")
        self.browser.click("Continue")

    def sign_in(self, user=None):
        """Without `user`, the browser is still logged in at the provider."""
        if user:
            self.browser.devtools("Network.clearBrowserCookies")
        self.browser.go("about:blank")
        self.browser.go(self.node.url + "/#/vms")
        self.browser.click("Sign in with single sign-on")
        if user:
            self.log_in_at_provider(user)

    def sessions(self):
        return [token for token in self.node.ok("token", "list")["tokens"] if token["session"]]

    def screenshot(self, name):
        if directory := os.environ.get("SCREENSHOTS"):
            self.browser.screenshot(pathlib.Path(directory) / f"{name}.png")

    def test_the_page_signs_in_and_rejects_every_wrong_token(self):
        self.sign_in("bob+chess")
        self.browser.sees("None of your groups has a role: 'chess'")
        self.screenshot("sso-refused")

        self.sign_in("ann+chess+shop-team")
        self.browser.sees("shop-db")
        self.screenshot("sso-signed-in")
        self.assertNotIn("crm-db", self.browser.text())
        self.assertEqual(self.browser.run("return location.search + location.hash"), "#/vms")
        (session,) = self.sessions()
        self.assertRegex(session["name"], "^sso:ann:[0-9a-f]{16}$")
        self.assertEqual([(event["who"][:7], event["error"]) for event in self.node.ok(
            "event", "list", "--kind", "sso.sign_in")["events"]], [("sso:bob", "permission_denied"), ("sso:ann", None)])
        self.node.ok("token", "revoke", session["id"])
        self.browser.sees("Sign in to Blixard")

        for change, message in (({"claims": {"iss": "https://other"}}, "from another issuer"),
                                ({"claims": {"aud": "other"}}, "for another audience"),
                                ({"claims": {"nonce": "other"}}, "nonce is from another sign-in"),
                                ({"claims": {"exp": int(time.time()) - 120}}, "has expired"),
                                ({"claims": {"sub": "other"}}, "about another subject"),
                                ({"alg": "none"}, "signature algorithm"),
                                ({"alg": "HS256"}, "algorithm HS256 is not accepted"),
                                ({"foreignKey": True}, "none of the provider's keys matches")):
            (self.directory / "tamper.json").write_text(json.dumps(change))
            self.sign_in()
            self.browser.sees(message)
        self.browser.go(self.node.url + "/?code=stolen&state=other")
        self.browser.sees("not started in this browser")
        self.assertEqual(self.sessions(), [])

        (self.directory / "tamper.json").unlink()
        self.stop_provider()
        self.sign_in()
        self.browser.sees("Cannot reach the provider.*tokens and certificates still work")
        self.start_provider()  # with a new key
        self.sign_in("ann+chess+shop-team")
        self.browser.sees("shop-db")
        self.assertEqual(self.sessions()[0]["name"], session["name"])
        self.browser.click("Sign out " + session["name"])
        self.browser.sees("Sign in to Blixard")
        eventually("the session has ended", lambda: not self.sessions())

    @full
    def test_the_claims_of_common_providers_and_a_mistyped_issuer(self):
        def sign_in_with(claim, claims, sees, user=None):
            self.node.ok("sso", "set", "--groups-claim", claim)
            (self.directory / "tamper.json").write_text(json.dumps({"claims": claims}))
            self.sign_in(user)
            self.browser.sees(sees)

        self.node.ok("access", "grant", "group:ann@example.org", "viewer", "--tenant", "crm")
        sign_in_with("email", {"email": "ann@example.org", "email_verified": False}, "has not verified", "ann")
        sign_in_with("roles", {"_claim_names": {"roles": "src1"}}, "too many groups")
        self.assertEqual(self.sessions(), [])
        sign_in_with("roles", {"roles": {"shop-team": {"1": "example.org"}}}, "shop-db")

        other = ("sso", "set", "--issuer", f"https://localhost:{self.port}/", "--client-id", "blixard", "--ca-file",
                 str(self.ca))
        self.assertIn("the provider calls itself", self.node.ctl(*other)[1]["error"]["message"])
        self.assertEqual(len(self.sessions()), 1)
        self.node.ok(*other, "--no-check")
        self.assertEqual(self.sessions(), [])

    @full
    @needs_release
    def test_signing_in_and_out_works_during_an_update(self):
        self.assertEqual(self.node.ok("cluster", "status")["level"], LEVEL_MIN)
        self.sign_in("ann+shop-team")
        self.browser.sees("shop-db")
        (session,) = self.sessions()
        self.browser.click("Sign out " + session["name"])
        self.browser.sees("Sign in to Blixard")
        eventually("the session has ended", lambda: not self.sessions())

    def log_in_with_code(self):
        """Returns the environment that has the session."""
        self.browser.devtools("Network.clearBrowserCookies")
        home = {"XDG_CONFIG_HOME": str(self.directory / "config")}
        with subprocess.Popen([BIN, "login", self.login_code], env=environment(**home), text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as login:
            try:
                self.browser.go(re.fullmatch(r"Open (\S+)\n", login.stdout.readline())[1])
                self.browser.sees(login.stdout.readline().split()[-1])
                self.browser.click("Continue")
                self.log_in_at_provider("ann+shop-team")
                self.assertRegex(login.communicate(timeout=TIMEOUT)[0], "logged in as sso:ann:.*operator in shop")
            finally:
                login.kill()
        return home

    def test_the_command_line_has_its_own_client_and_sends_the_secret_as_the_provider_wants(self):
        (self.directory / "cli-secret").write_text("its own secret\n")
        self.node.ok("sso", "set", "--client-id", "only-for-browsers", "--cli-client-id", "terminal",
                     "--cli-secret-file", str(self.directory / "cli-secret"))
        for where in ("form", "header"):
            (self.directory / "secret-in").write_text(where)
            self.log_in_with_code()
        self.assertEqual(len(self.sessions()), 2)
        self.assertNotIn("own secret", str([self.node.ok("sso", "show"), self.node.ok("event", "list")]))

    def test_the_command_line_signs_in_with_a_code_and_needs_the_provider_no_further(self):
        home = self.log_in_with_code()
        self.stop_provider()
        self.assertEqual(run("vm", "start", "shop-db", env=home)[0], 0)  # without --tenant
        self.assertIn("cannot create tokens", run("token", "create", self.sessions()[0]["name"], env=home)[2])
        self.node.ok("sso", "delete")
        self.assertEqual(run("vm", "list", env=home)[0], 4)


if __name__ == "__main__":
    main()
