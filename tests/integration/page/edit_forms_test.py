#!/usr/bin/env python3
"""Every edit form of the web UI shows the object's settings, and saves exactly what it shows.

The commands, their fields and their examples come from the OpenAPI document, and the objects from edit_cases.py.
"""
import dataclasses
import email
import json
import pathlib
import re
import shlex
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import disk  # noqa: E402
import restic  # noqa: E402
from browser import BACKSPACE, END, ENTER  # noqa: E402
from edit_cases import FORMS, NOT_SETTINGS, STORED, VM  # noqa: E402
from harness import eventually, free_port, full, main  # noqa: E402
from receiver import Receiver, mail_server  # noqa: E402
from task_case import EmptyCluster, TaskCase  # noqa: E402

DRIVER = pathlib.Path(__file__).with_name("form_driver.js").read_text()
MASK = "••••••••"
UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}


def examples_in(help_text):
    """Returns the values after "such as", as in "such as 50G, or +10G to add that much"."""
    value = r"(?!where |one |a prefix)[^\s;]+"
    found = re.search(rf"such as ({value}(?:(?:(?<=,) | or ){value})*)", help_text.replace(", or", " or"))
    words = found[1].split() if found else []
    return [word.rstrip(",") for word in words if word != "or"] + re.findall(r"prefix such as (\w+)", help_text)


def canonical(value):
    """Makes equal values compare equal: 90m and 1h30m, 100M/s and 100M, or a list of one item and that item."""
    if isinstance(value, list):
        return [canonical(item) for item in value] if len(value) != 1 else canonical(value[0])
    text = STORED.get(value, str(value)).removesuffix("/s").strip()
    if re.fullmatch(r"(\d+[smhd])+", text):
        return str(sum(int(count) * UNITS[unit] for count, unit in re.findall(r"(\d+)(\w)", text)))
    return text


class OneNode(EmptyCluster):
    size = 1

    def __init__(self, directory):
        super().__init__(directory)
        self.nodes.flags += ["--label", "zone=a", "--device", "gpu=usb:0529:0001"]
        self.restic = restic.Restic(directory)
        self.nodes.env |= self.restic.env | {"no_proxy": "*"}


class FormCase(TaskCase):
    cluster_class = OneNode

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.smtp, cls.ca = cls.enterClassContext(mail_server(cls.directory, "ops", "pass word"))
        document = cls.b.call("/execute/async", {"args": [cls.demo.tokens["alice"]], "script": """
            fetch('/v1/openapi.json', { headers: { Authorization: `Bearer ${arguments[0]}` } })
              .then(answer => answer.text()).then(arguments[1])"""})
        bodies = {path[4:].replace("/", " "): methods["post"]["requestBody"]["content"]["application/json"]
                  for path, methods in json.loads(document)["paths"].items() if path.endswith("/set")}
        cls.parameters = {command: body["schema"]["properties"] for command, body in bodies.items()}
        for name in ("backups", "other"):
            (cls.directory / name).mkdir()
        (cls.directory / "secret").write_text("secret")
        secrets = pathlib.Path(cls.demo.restic.secrets)
        cls.texts = {"dir": cls.directory, "port": free_port(), "secrets": secrets, "mirror": cls.demo.mirror,
                     "secrets_text": secrets.read_text(), "ca_text": cls.ca.read_text()}
        endpoints = dict.fromkeys(("authorization_endpoint", "token_endpoint", "jwks_uri"), f"{cls.demo.mirror}/keys")
        for provider in "ab":
            file = cls.demo.served / provider / ".well-known/openid-configuration"
            file.parent.mkdir(parents=True)
            file.write_text(json.dumps({"issuer": f"{cls.demo.mirror}/{provider}"} | endpoints))
        (cls.demo.served / "keys").write_text('{"keys": []}')
        cls.demo.shell("blixard network create backend --subnet 10.80.0.0/24 --tenant shop")
        cls.demo.shell("blixard vm create other --tenant shop --stopped")
        cls.created = set()

    def act(self, row, item):
        self.close_toasts()  # they may cover a long table
        super().act(row, item)

    def expand(self, text):
        if isinstance(text, tuple):
            return tuple(map(self.expand, text))
        return re.sub(r"\{(\w+)\}", lambda found: str(self.texts[found[1]]), text) if isinstance(text, str) else text

    def drive(self, function, value):
        script = f"""if (!window.formDriver) {{ {DRIVER} }}
            formDriver.{function}(arguments[0]).catch(String).then(arguments[1])"""
        result = self.b.call("/execute/async", {"script": script, "args": [value]})
        self.assertNotIsInstance(result, str)
        return result

    def stored(self, form):
        """Returns the object's settings and revision from the API. A secret is a mask, or the list of its keys."""
        result = self.demo.nodes.ok(*form.show.split())
        if form.command == "notify set":
            (result,) = (target for target in result["targets"] if target["name"] == form.create.split()[2])
        settings = result.get("changeable_settings") or result["settings"]
        if ttl := (result.get("job") or {}).get("ttl_seconds"):
            settings["ttl"] = f"{ttl}s"
        return settings | {name: keys or MASK for name, keys in result.get("secret_settings", {}).items()}, \
            result["revision"]

    def open_form(self, form):
        """Opens the form, checks that it shows the stored settings, and returns its fields."""
        fields = self.drive("open", form.buttons)
        settings, _ = self.stored(form)
        for name, field in fields.items():
            shown, parameter = field["value"], self.parameters[form.command][name]
            if parameter.get("type") == "array" and not parameter.get("x-text-of-file"):
                shown = [word.removesuffix("=" + MASK) for word in re.findall(r"(?:'[^']*'|[^\s,])+", shown)]
                shown = [shlex.split(word)[0] for word in shown]
            self.assertEqual(canonical(shown or ""), canonical(settings.get(name) or ""), f"{name} is shown")
        return fields

    def save(self, form, name, text, expected, may_refuse=False):
        """Types into one field. An `expected` of None stands for what the empty field says that it means."""
        field = self.open_form(form)[name]
        if field["value"] == text:
            return
        before, revision = self.stored(form)
        again = {other: self.expand(one) for other, one in form.together.get(name, {}).items() if text}
        refused_at, error = self.drive("save", {name: text} | again)
        after, new_revision = self.stored(form)
        what = f"{name} = {text!r}: {error}"
        if error:
            self.assertEqual((may_refuse, refused_at), (True, name), what)
            self.assertEqual(after, before, what)
            return
        if after.get(name) == MASK and text:
            self.assertNotEqual(new_revision, revision, what)
        elif expected is None and name in after:
            default = after["to"][0] if (form.command, name) == ("notify set", "from") else field["meaning"]
            self.assertEqual(canonical(after[name]), canonical(default), what)
        elif expected is not None:
            self.assertEqual(canonical(after.get(name, field["meaning"] or False)), canonical(expected), what)
        own = [name, *form.follows.get(name, "").split()]
        self.assertEqual(*({key: value for key, value in one.items() if key not in own} for one in (after, before)),
                         what)

    def inputs_for(self, form, name, field):
        """Returns what to type into a field, each with what is then stored."""
        if isinstance(field["value"], bool):
            return [(not field["value"],) * 2]
        given = self.expand(form.typed.get(name, ()))
        inputs = [(one, one) for one in examples_in(self.parameters[form.command][name]["x-help"])]
        if given:
            inputs.append(given if isinstance(given, tuple) else (", ".join(given), given) if isinstance(given, list)
                          else (given, given))
        inputs = inputs or [(one, one) for one in field["options"] or () if one not in ("", field["value"])]
        self.assertTrue(inputs, f"edit_cases.py needs a value for {name}")
        return inputs

    def try_field(self, form, name, field):
        for text, expected in self.inputs_for(form, name, field):
            self.save(form, name, text, expected)
        now = self.open_form(form)[name]
        if not isinstance(field["value"], bool) and "" in (now["options"] or [""]):
            self.save(form, name, "", None, name in form.required.split())
        if field["value"] not in ("", MASK) and not (name in ("size", "disk") and name in form.required.split()):
            self.save(form, name, field["value"], field["value"] or None, name == "all")

    def fields_to_try(self, form):
        if form.needs_xfs:
            self.blixard(f"pool add copies {disk.mount_image(self, 'xfs', 400)}")
        if form.create not in self.created:
            self.blixard(self.expand(form.create))
            self.created.add(form.create)
        self.open(form.screen)
        left_out = f"{form.skipped} {NOT_SETTINGS.get(form.command, '')}".split()
        return {name: field for name, field in self.open_form(form).items()
                if name not in left_out and (not form.only or name in form.only.split())}

    def try_forms(self, forms, is_operator=False):
        for form in forms:
            for name, field in self.fields_to_try(form).items():
                if not (is_operator and name in form.for_admins.split()):
                    with self.subTest(f"{form.command}: {name}"):
                        self.try_field(form, name, field)


class Admin(FormCase):
    @full
    def test_every_field_is_changed_and_emptied(self):
        self.try_forms(FORMS)


class Operator(FormCase):
    @full
    def test_every_field_is_changed_and_emptied(self):
        self.sign_in("otto")
        self.try_forms([form for form in FORMS if form.for_admins is not None], is_operator=True)
        self.open(VM.screen)
        self.drive("open", VM.buttons)
        self.assertEqual(self.drive("save", {"publish": "9080:80"})[0], "publish")
        self.assertNotIn("publish", self.stored(VM)[0])


class EditForms(FormCase):
    def test_every_setting_of_every_set_command_has_a_field(self):
        self.assertRegex(self.url, "^https:")
        offered = {command: set(NOT_SETTINGS.get(command, "").split()) for command in self.parameters}
        for form in FORMS:
            offered[form.command] |= set(form.only.split() if form.needs_xfs else self.fields_to_try(form))
        for command, parameters in self.parameters.items():
            rules = [one.get("x-edit", {}) for one in parameters.values()]
            undoing = {name for rule in rules for name in [*rule.get("reset", ()), *rule.get("remove", {}).values()]
                       if parameters.get(name, {}).get("x-edit") is not rule}
            settings = {name for name, one in parameters.items() if not one.get("x-api-only")} - undoing - {"timeout"}
            self.assertEqual(settings - offered[command], set(), f"no form in edit_cases.py tries these of {command}")

    def test_an_operator_changes_and_empties_a_field_of_each_kind(self):
        self.sign_in("otto")
        self.try_forms([dataclasses.replace(VM, only="memory label watchdog health")], is_operator=True)

    def test_a_conflict_merges_lists_by_item_and_shows_the_other_change(self):
        b = self.b
        self.delete_later("shared")
        self.blixard("vm create shared --stopped --command true --env A=1 --env GONE=1 --label a=1 --label gone=1 "
                     "--label 'note=x, y' --require zone=a")
        self.open("vm/default/shared")
        b.click("Edit")
        self.assertEqual(b.value("Label"), "a=1, gone=1, 'note=x, y'")
        b.fill("Label", "a=2, 'note=x, y', mine=1")
        b.click("Programs and files of the host")
        b.fill("Environment", f"A={MASK} MINE=1")
        b.click("Placement")
        b.fill("Require", "zone=a, !mine")
        self.blixard("vm set shared --label a=3 --label theirs=1 --env A=2 --env THEIRS=1 --require !theirs --vcpus 2")
        b.click("Save")
        b.sees(f"vCPUs from 1 to 2 Environment added THEIRS={MASK} Require added !theirs "
               "Label from a=1 to a=3; your input replaces this added theirs=1", "dialog [role=alert]")
        self.look("conflict")
        self.submit("Save")
        vm = self.demo.vm("shared")
        self.assertEqual((vm["labels"], vm["env"], vm["settings"]["require"], vm["vcpus"]),
                         ({"a": "2", "note": "x, y", "mine": "1", "theirs": "1"},
                          {"A": "2", "MINE": "1", "THEIRS": "1"}, ["!mine", "!theirs", "zone=a"], 2))

    def test_ports_of_two_people_are_merged(self):
        self.delete_later("ported")
        self.blixard("vm create ported --stopped --port 6080:80 --port 6081:81")
        self.open("vm/default/ported")
        self.drive("open", ["Edit"])
        self.blixard("vm set ported --port 6082:82")
        self.assertRegex(self.drive("save", {"port": "6080:8080, 6443:443"})[1], r"Port\s+added 6082:82")
        self.submit("Save")
        self.assertEqual(self.demo.vm("ported")["settings"]["port"], ["6080:8080", "6082:82", "6443:443"])

    def test_a_policy_becomes_daily_and_selects_one_vm(self):
        b = self.b
        self.blixard("policy create often --do snapshot --all --every 6h")
        self.addCleanup(self.blixard, "policy delete often")
        self.open("backups?tab=policies")
        self.act("often", "Edit")
        b.click("All")
        b.click("Save")
        b.sees("Tick this", "#field-all-help.error")
        b.click("All")
        b.fill("VM", "web")
        self.assertFalse(b.run("return document.getElementById('field-all').checked"))
        b.fill("At", "04:00")
        b.click("Schedule")
        b.fill("Every", BACKSPACE)
        b.sees("^blixard policy set often --vm web --at 04:00 --every day --keep 24,7d ", "dialog .command pre")
        self.look("policy")
        self.submit("Save")
        settings = self.blixard("policy show often")["settings"]
        self.assertEqual([settings.get(name) for name in ("all", "vm", "at", "every", "keep")],
                         [None, ["web"], "04:00", None, "24,7d"])

    def test_the_clusters_settings_show_a_change_and_merge_another(self):
        b = self.b
        self.blixard("cluster set --verify-every 36h")
        self.open("nodes")
        b.click("Cluster")
        b.click("Change settings")
        self.assertEqual(b.value("Verify every"), "1d12h")
        b.fill("Verify every", BACKSPACE)
        self.look("cluster-settings")
        self.blixard("cluster set --max-migrations 7")
        b.click("Save")
        b.sees("Max migrations from 2 to 7", "dialog [role=alert]")
        self.submit("Save")
        settings = self.blixard("cluster status")["settings"]
        self.assertEqual((settings["verify_every_seconds"], settings["max_migrations"]), (30 * 86400, 7))

    def test_new_objects_take_lists_as_people_type_them_and_a_ping_needs_no_port(self):
        b = self.b
        self.sign_in("otto")
        self.open("networks")
        b.click("Create a rule")
        b.fill("Name", "www")
        b.fill("To", "env=test, team=web")
        b.fill("From address", "192.0.2.0/24")
        b.fill("Port", "80, 443")
        self.submit("Create")
        self.addCleanup(self.blixard, "rule delete www --tenant shop")
        (rule,) = self.blixard("rule list")["rules"]
        self.assertEqual((rule["to"], [port["first"] for port in rule["ports"]]),
                         ({"env": "test", "team": "web"}, [80, 443]))
        b.fill("From", "192.0.2.7")
        b.fill("To", "shop/other" + ENTER)
        b.sees("^(Yes|No) .* --reach other --from-address 192.0.2.7", "main [role=status]")

    def test_mail_with_tls_is_set_up_and_only_its_password_is_replaced(self):
        b = self.b
        self.open("notifications")
        b.click("Add to Targets")
        b.click("Send by mail")
        for label, text in (("Name", "team"), ("Mail server", self.smtp), ("To", "a@example.org, b@example.org"),
                            ("User", "ops"), ("Password", "wrong")):
            b.fill(label, text)
        b.choose("TLS", "required")
        b.click("Your own CA")
        b.run("Object.assign(document.getElementById('field-ca_file'), { value: arguments[0] })"
              ".dispatchEvent(new Event('input'))", self.ca.read_text())
        self.look("mail-new")
        self.submit("Add")
        self.addCleanup(self.blixard, "notify delete team")
        self.act("team", "Send a test message")
        b.click("Send")
        b.sees("credentials invalid", "dialog [role=alert]")
        b.click("Cancel")
        self.act("team", "Edit")
        self.assertEqual([b.value(label) for label in ("Mail server", "To", "Password")],
                         [self.smtp, "a@example.org, b@example.org", MASK])
        b.fill("Mail server", "smtp://localhost:1" + ENTER)
        b.sees("Enter this again", "#field-secret_file-help.error")
        self.look("mail-edit")
        b.fill("Mail server", self.smtp)
        b.click("Password")
        b.keys(END + "pass word")
        b.sees("^blixard notify set team --secret-file FILE$", "dialog .command pre")
        self.submit("Save")
        self.act("team", "Send a test message")
        self.submit("Send")
        mails = [email.message_from_bytes(file.read_bytes()) for file in self.directory.glob("mail/new/*")]
        self.assertIn("a@example.org, b@example.org", [mail["X-RcptTo"] for mail in mails if "test" in mail["Subject"]])
        self.assertNotIn("pass word", str([self.blixard("event list"), self.blixard("notify list")]))

    def test_each_failing_target_counts_as_an_issue(self):
        receiver = self.enterContext(Receiver())
        receiver.status = 500
        for n in range(4):
            self.blixard(f"notify create hook-{n} --webhook {receiver.url}")
            self.addCleanup(self.blixard, f"notify delete hook-{n}")
            self.demo.nodes.ctl("notify", "test", f"hook-{n}")
        self.open("notifications")

        def counts_all():
            failing = len(self.blixard("cluster status")["failing_notifications"])
            return failing >= 4 and self.b.text("h1") == f"{failing} issues need attention"
        eventually(lambda: f"the heading counts all targets; it is {self.b.text('h1')!r}", counts_all)
        self.look("failing-targets")


if __name__ == "__main__":
    main()
