#!/usr/bin/env python3
"""Tests that the web UI follows the signed-in user: their roles, their tenant, and the loss of their own access."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from demo_cluster import PAGE_FLAGS  # noqa: E402
from harness import Cluster, main, without_init  # noqa: E402
from results_test import ShopCase  # noqa: E402


class Roles(ShopCase):
    def offered(self):
        self.b.keys(":")
        self.b.sees("vm list", ".palette")
        return self.b.run("return [...document.querySelectorAll('.palette code')].map(one => one.innerText)")

    def test_an_open_page_follows_a_change_of_role_and_says_when_there_is_none(self):
        b = self.b
        self.stopped("shop/web")
        self.addCleanup(self.blixard, "access grant otto operator --tenant shop")
        self.sign_in("otto")
        self.open("vm/shop/web")
        b.sees("Start Edit", "main .buttons")
        self.blixard("access grant otto viewer --tenant shop")
        b.sees("^(?!.*(Start|Edit|Create VM)).*web")
        self.blixard("access revoke otto")
        b.sees("^You have no role .*signed in as otto")
        self.look("no-role")
        b.call("/refresh", {})
        b.sees("^You have no role")
        self.blixard("access grant otto operator --tenant shop")
        b.sees("Live.*Start Edit")

    def test_commands_are_those_of_the_role_and_use_the_users_tenant(self):
        b, probes = self.b, {"vm list", "vm stop", "access grant", "node drain", "cluster rekey", "notify list"}
        self.stopped("web", "shop/web")
        for user, expected in (("alice", probes), ("bob", {"vm list"}),
                               ("tina", {"vm list", "vm stop", "access grant"}), ("otto", {"vm list", "vm stop"})):
            self.open("")
            self.sign_in(user)
            self.assertEqual(probes & set(self.offered()), expected, user)
        self.open_command("vm rename")
        self.assertEqual(b.value("Tenant"), "shop")
        b.fill("Name", "web")
        b.fill("New name", "front")
        self.submit("Run")
        self.assertEqual([(vm["tenant"], vm["name"]) for vm in self.blixard("vm list")["vms"]],
                         [("default", "web"), ("shop", "front")])
        self.sign_in("alice")
        self.open_command("cluster power-off")
        self.assertEqual(b.text("dialog footer .buttons"), "Close Run")

    def test_a_new_person_needs_a_name_that_is_free_and_in_latin_letters(self):
        b = self.b
        self.sign_in("tina")
        self.open("access")
        b.click("Add a person")
        b.fill("Name or mail address", "Иван")
        b.sees("needs Latin letters", "dialog")
        self.assertEqual(b.count("dialog .primary:disabled"), 1)
        b.fill("Name or mail address", "bob@example.org")
        self.assertNotIn("--", b.sees("'bob' is taken.*Grant a role", "dialog .error")[0])
        self.assertEqual(b.count("dialog .primary:disabled"), 1)
        self.look("name-taken")
        b.fill("Name or mail address", "carl")
        b.fill("Tenant", "Shop")
        b.sees("^carl becomes operator of shop. Names of tenants are in lower case.$", ".dry-run")
        self.addCleanup(self.blixard, "access offboard carl")
        b.click("Add", "dialog .primary")
        b.sees("carl is now operator of shop", "dialog")
        users = self.blixard("access list")["names"]
        roles = {user["name"]: [one["tenant"] for one in user["roles"]] for user in users}
        self.assertEqual((roles["bob"], roles["carl"]), (["*"], ["shop"]))

    def test_removing_your_own_access_warns_and_removing_that_of_others_does_not(self):
        b = self.b
        for user, role, other in (("alice", "admin of all tenants", "otto"), ("tina", "admin of shop", "otto")):
            self.open("")
            self.sign_in(user)
            self.open("access")
            self.act(other, "Revoke operator of shop")
            b.sees("Revoke operator", "dialog")
            self.assertNotIn("your own", b.text("dialog"))
            self.open("access")
            self.act(user, f"Revoke {role}")
            b.sees("This is your own access", "dialog [role=alert]")
            self.look("own-role")
            self.open("access")
            token = b.sees(r"(\w{6}) in use here", "[aria-label=Tokens]")[1]
            self.act(token, "Revoke")
            b.sees("you will be signed out", "dialog [role=alert]")
            self.open_command("token revoke")
            b.fill("ID", token)
            b.sees("you will be signed out", "dialog [role=alert]")

    @without_init("it has no TLS")
    def test_without_tls_nothing_is_offered_that_needs_it(self):
        (self.directory / "plain").mkdir()
        nodes = Cluster(self.directory / "plain", ["--http", "127.0.0.1:0", "--backend", "process", *PAGE_FLAGS])
        self.addCleanup(nodes.end)
        self.addCleanup(self.b.go, self.url)
        self.url = nodes.add().ready["http"]
        nodes.wait_ready()
        for path, text in (("nodes", "1 node ready"), ("access", "no TLS.*Tokens.*Set a quota")):
            self.open(path)
            self.assertNotRegex(self.b.sees(f".*{text}.*", "main")[0],
                                "Add a host|Create a token|Grant a role|Add a person")
        self.assertFalse({"node invite", "token create"} & set(self.offered()))


if __name__ == "__main__":
    main()
