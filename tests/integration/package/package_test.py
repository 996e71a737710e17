#!/usr/bin/env python3
"""Tests the Debian package in a container with systemd, from installation to purge.

The tests run in the order of their names. They boot the guest from scripts/guest under emulation. BLIXARD_PACKAGE names
a package to install instead of one that is built from the checkout.
"""
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest

import repack
from machine import Machine, NoMachine

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import released  # noqa: E402
from debian_root import dependencies_of, this_release  # noqa: E402
from suite import full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
PROFILE = pathlib.Path(os.environ["BLIXARD_BIN"]).parents[1].name
SETTINGS = "etc/blixard/node.toml"
DEADLINE_SECONDS = 120


@functools.cache
def package():
    given = os.environ.get("BLIXARD_PACKAGE")
    return pathlib.Path(given).resolve() if given else pack()


def pack(*flags, **env):
    result = subprocess.run([ROOT / "scripts/package", PROFILE, *flags], check=True, stdout=subprocess.PIPE, text=True,
                            env={**os.environ, **env})
    return pathlib.Path(result.stdout.strip())


class File(unittest.TestCase):
    def test_apt_prefers_the_package_to_the_latest_build_of_earlier_versions(self):
        version = subprocess.check_output(["dpkg-deb", "--field", package(), "Version"], text=True).strip()
        for earlier in ("0.1.0", "0.1.0+99991231.235959.fffffff"):
            subprocess.run(["dpkg", "--compare-versions", version, "gt", earlier], check=True)

    def test_the_package_has_the_manual_with_its_pictures(self):
        listing = subprocess.check_output(["dpkg-deb", "--contents", package()], text=True)
        files = [*(ROOT / "apps/manual").rglob("*.*"), *(ROOT / "apps/page/pictures").iterdir()]
        self.assertGreater(len(files), 50)
        for file in files:
            self.assertIn(f" ./usr/share/doc/blixard/{file.relative_to(ROOT / 'apps')}\n", listing)

    @full
    @unittest.skipUnless(PROFILE == "release", "only the release build is hardened")
    def test_the_program_is_hardened(self):
        headers = subprocess.check_output(["readelf", "-W", "--dynamic", "--segments", "--dyn-syms",
                                           os.environ["BLIXARD_BIN"]], text=True)
        for sign in ("Flags:.* PIE", "GNU_RELRO", "BIND_NOW", "__stack_chk_fail", " __[a-z]+_chk@",
                     "__glibcxx_assert_fail"):
            self.assertTrue(re.search(sign, headers), sign)

    @full
    def test_lintian_finds_nothing(self):
        strict = ["--fail-on=error,warning", "--tag-display-limit=0", "--allow-root"]
        output = subprocess.run(["lintian", *strict, package()],
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        self.assertEqual((output.returncode, output.stdout), (0, ""))

    @full
    def test_the_package_is_reproducible(self):
        first = pack().read_bytes()
        self.assertEqual(pack().read_bytes(), first)


class InContainer(unittest.TestCase):
    release = this_release()

    @classmethod
    def setUpClass(cls):
        cls.deb = package()
        try:
            cls.machine = cls.enterClassContext(Machine(dependencies_of(cls.deb), cls.release))
        except NoMachine as reason:  # the package is not installed yet, so it is not at fault
            raise unittest.SkipTest(f"no systemd can run here: {reason}") from reason
        cls.root = cls.machine.root
        subprocess.run([ROOT / "scripts/guest", "--agent"], check=True, stdout=subprocess.DEVNULL)
        cls.guest = subprocess.check_output([ROOT / "scripts/guest", "--print"], text=True).strip()
        # Copy the guest in, because the container has no Debian mirror to build it from.
        (cls.root / "var/cache/blixard").mkdir()
        subprocess.run(["cp", "-r", cls.guest, cls.root / "var/cache/blixard/guest"], check=True)

    def run_inside(self, *words, **more):
        return self.machine.run(*words, **more).stdout.strip()

    def install(self):
        (self.root / "root/blixard.deb").write_bytes(self.deb.read_bytes())
        return self.run_inside("apt-get", "install", "--yes", "--reinstall", "--allow-downgrades", "/root/blixard.deb")

    def main_pid(self):
        return self.run_inside("systemctl", "show", "--property=MainPID", "--value", "blixard")

    def vm_pids(self):
        """Returns the pids of the container's QEMUs in the host's namespace, because the container has no pgrep."""
        found = subprocess.run(["pgrep", "--ns", str(self.machine.leader), "--nslist", "pid", "qemu-system"],
                               stdout=subprocess.PIPE, text=True, check=False)
        return found.stdout.split()

    def wait_for_output(self, wanted, *words):
        """Repeats a command in the container until its output matches the regular expression `wanted`."""
        end = time.monotonic() + DEADLINE_SECONDS
        while not re.search(wanted, output := self.run_inside(*words, check=False)):
            self.assertLess(time.monotonic(), end, output)
            time.sleep(0.2)

    def wait_for_restart(self, old_pid):
        end = time.monotonic() + DEADLINE_SECONDS
        while self.main_pid() in (old_pid, "0"):
            self.assertLess(time.monotonic(), end, f"process {old_pid} was not replaced")
            time.sleep(0.2)

    def assert_refused(self, deb, *words):
        """Checks that the installation of a package in the container fails, and changes nothing."""
        def installed():
            return self.main_pid(), self.vm_pids(), self.run_inside("dpkg-query", "--show", "--showformat",
                                                                    "${Status} ${Version}", "blixard")

        before = installed()
        done = self.machine.run("apt-get", "install", "--yes", deb, check=False)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        for word in words:
            self.assertIn(word, done.stdout)
        self.assertEqual(installed(), before)


class Service(InContainer):
    def test_2_init_and_the_first_vm_create_works(self):
        for compiler in ("cc", "c++", "clang", "cmake"):
            self.assertNotEqual(self.machine.run("which", compiler, check=False).returncode, 0)
        self.assertIn("sudo blixard init", self.install())
        self.assertEqual(self.run_inside("systemctl", "is-enabled", "blixard"), "enabled")
        self.assertEqual(self.run_inside("systemd-analyze", "verify", "--man=no", "blixard.service"), "")
        self.assertIn("no default route", self.run_inside("blixard", "init", check=False))
        self.assertRegex(self.run_inside("blixard", "init", "--address", "127.0.0.1"),
                         r"node 1 of cluster \w{16} runs on 127.0.0.1:7001\n.*sudo blixard join blx1")
        self.assertEqual(self.run_inside("stat", "-c", "%U %a", "/var/lib/blixard/tls/node.key"), "blixard 600")
        self.assertIn("scheduled on node machine", self.run_inside("blixard", "vm", "create", "web"))
        self.run_inside("blixard", "wait", "vm", "web", "--timeout", DEADLINE_SECONDS)

    def test_3_the_node_has_its_own_user_and_vms_have_none_of_its_capabilities(self):
        [vm] = self.vm_pids()
        self.assertEqual(self.run_inside("stat", "-c", "%U", f"/proc/{self.main_pid()}"), "blixard")

        def capabilities(status):
            return re.findall(r"Cap(?:Prm|Eff|Amb):\t(\w+)", status)

        self.assertEqual(capabilities(self.run_inside("cat", f"/proc/{self.main_pid()}/status")),
                         ["0000000000003400"] * 3)
        self.assertEqual(capabilities(pathlib.Path(f"/proc/{vm}/status").read_text()), ["0" * 16] * 3)

    def test_3_the_token_from_the_tutorial_signs_in_to_the_web_ui(self):
        def curl(path, *words):
            inside = ["nsenter", "--net", f"--target={self.machine.leader}"]  # the container has no curl
            return subprocess.check_output([*inside, "curl", "--silent", "--insecure", "--noproxy", "*", *words,
                                            f"https://127.0.0.1:7080{path}"], text=True)

        self.run_inside("blixard", "access", "grant", "alice", "admin", "--tenant", "*")
        token = re.search(r"blx\S+", self.run_inside("blixard", "token", "create", "alice"))[0]
        cookies = self.root / "root/cookies"
        self.assertIn("<title>Blixard", curl("/"))
        self.assertEqual(json.loads(curl("/v1/vm/list"))["op"], "fail")
        login = curl("/v1/login", "--json", json.dumps({"token": token}), "--cookie-jar", cookies, "--include")
        key = re.search(r"Blixard-Session-Key: \w+", login)[0]
        self.assertIn('"web"', curl("/v1/vm/list", "--cookie", cookies, "--header", key))

    def test_3_the_node_can_query_whether_the_host_is_shutting_down(self):
        asked = ["setpriv", "--reuid=blixard", "--regid=blixard", "--clear-groups", "systemctl", "is-system-running"]
        self.assertRegex(self.run_inside(*asked, check=False), "^(running|degraded)$")

    @full
    def test_3_the_service_takes_backups_within_its_restrictions(self):
        self.run_inside("install", "-d", "-o", "blixard", "/srv/backups")
        (self.root / "root/secrets").write_text("RESTIC_PASSWORD=of a test\n")
        self.run_inside("blixard", "vm", "create", "db", "--disk", "16M")
        self.run_inside("blixard", "wait", "vm", "db", "--timeout", DEADLINE_SECONDS)
        at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
        self.run_inside("blixard", "policy", "create", "nightly", "--vm", "db", "--at", at, "--zone", "Europe/London",
                        "--to", "/srv/backups", "--secrets", "/root/secrets", "--local-target", "on")
        output = self.run_inside("blixard", "backup", "run", "db", check=False)
        self.run_inside("blixard", "vm", "delete", "db", "--force", "--now")
        self.run_inside("blixard", "wait", "vm", "db", "--for", "deleted", "--timeout", DEADLINE_SECONDS)
        self.assertRegex(output, "is good: .* in /srv/backups/default/db")

    @full
    def test_3_apt_accepts_the_signed_repository_but_not_a_changed_one(self):
        home = self.enterContext(tempfile.TemporaryDirectory(prefix="blixard-gpg."))
        self.addCleanup(subprocess.run, ["gpgconf", "--homedir", home, "--kill", "gpg-agent"], check=False)
        subprocess.run(["gpg", "--homedir", home, "--batch", "--quiet", "--passphrase", "", "--quick-generate-key",
                        "Test", "ed25519", "sign", "never"], check=True, stderr=subprocess.DEVNULL)
        repository, sources = self.root / "srv/apt", self.root / "etc/apt/sources.list"
        pack("--repository", repository, GNUPGHOME=home)
        sources.write_text("deb [signed-by=/srv/apt/blixard.asc] file:/srv/apt ./\n")
        update = ("apt-get", "update", "--error-on=any", "-o", "Dir::Etc::SourceParts=-")
        self.run_inside(*update)
        version = self.run_inside("blixard", "version").split()[1]
        self.assertIn("Download complete", self.run_inside(
            "apt-get", "install", "--yes", "--reinstall", "--download-only", f"blixard={version}"))
        release = repository / "InRelease"
        release.write_text(release.read_text().replace("Label: Blixard", "Label: Changed"))
        self.assertRegex(self.run_inside(*update, check=False), "signature")
        sources.write_text("")
        self.run_inside(*update)

    def newer_package(self):
        """Builds a package with a higher version number and returns its path in the container."""
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="blixard-later.")))
        subprocess.run(["dpkg-deb", "--raw-extract", self.deb, directory / "root"], check=True)
        control = directory / "root/DEBIAN/control"
        control.write_text(re.sub(r"(?m)^(Version: .*)$", r"\1.1", control.read_text()))
        subprocess.run(["dpkg-deb", "--build", "-Znone", directory / "root", self.root / "root/later.deb"],
                       stdout=subprocess.DEVNULL, check=True)
        return "/root/later.deb"

    def test_4_an_upgrade_keeps_vms_running(self):
        node, vms = self.main_pid(), self.vm_pids()
        newer, settings = self.newer_package(), self.root / SETTINGS
        valid = settings.read_text()
        settings.write_text(valid + "copies-after = '5m'\n")
        self.assert_refused(newer, "has the key copies_after", "Rename it to replicas_after")
        settings.write_text(valid)
        self.run_inside("apt-get", "install", "--yes", newer)
        self.wait_for_restart(node)
        self.wait_for_output(r"web +running", "blixard", "vm", "list")
        self.assertEqual(self.vm_pids(), vms)

    @full
    def test_5_invalid_settings_leave_the_node_running(self):
        node = self.main_pid()
        settings = self.root / SETTINGS
        for text, mode, reason in (
            ("id = 2\n", 0o644, "holds the data of node 1, not of node 2"),
            ("id = 1\n", 0o600, "node.toml"),  # readable only by root
            ("id = 1\nmemry = '2G'\n", 0o644, "node.toml:2: unknown key memry"),
        ):
            settings.write_text(text)
            settings.chmod(mode)
            output = self.install()
            self.assertIn("NOT restarted", output)
            self.assertIn(reason, output)
            reload = self.machine.run("systemctl", "reload", "blixard", check=False)
            self.assertNotEqual(reload.returncode, 0)
            self.assertEqual(self.main_pid(), node)

    @full
    def test_6_changed_settings_are_applied_by_a_reload(self):
        node, vms = self.main_pid(), self.vm_pids()
        (self.root / SETTINGS).write_text("id = 1\nname = 'other'\n")
        self.run_inside("systemctl", "reload", "blixard")
        self.wait_for_output(r"(?m)^ *1 +other ", "blixard", "node", "list")
        self.wait_for_restart(node)
        self.assertEqual(self.vm_pids(), vms)

    def test_6_a_reload_returns_when_the_node_is_ready(self):
        (self.root / SETTINGS).write_text("id = 1\nname = 'reloaded'\n")
        output = self.run_inside("sh", "-ec", "systemctl reload blixard; blixard node list")
        self.assertRegex(output, r"(?m)^ *1 +reloaded +\S+ +ready ")

    @full
    def test_6_without_a_guest_the_node_starts_and_finds_it_later(self):
        cached, aside = (self.root / "var/cache/blixard" / name for name in ("guest", "aside"))
        cached.rename(aside)  # there is no mirror, so the guest cannot be rebuilt
        self.run_inside("systemctl", "restart", "blixard-guest", "blixard")
        self.assertEqual(self.run_inside("systemctl", "is-failed", "blixard-guest", check=False), "inactive")
        create = ("blixard", "vm", "create", "late")
        self.wait_for_output("has no default guest in /var/cache/blixard/guest", *create)
        shutil.rmtree(cached)
        aside.rename(cached)
        self.wait_for_output("scheduled on node ", *create)

    def test_7_a_removal_keeps_the_data_and_a_purge_keeps_the_disks(self):
        self.assertIn("/var/lib/blixard", self.run_inside("dpkg", "--remove", "blixard"))
        data = self.root / "var/lib/blixard"
        self.assertTrue((data / "disks").exists() or (data / "vms").exists())
        (data / "disks/kept").mkdir(parents=True)
        (data / "disks/kept/data").write_text("precious")
        (data / "mine.qcow2").touch()
        self.assertRegex(self.run_inside("dpkg", "--purge", "blixard"), r"disks in /var/lib/blixard/disks .* are kept")
        self.assertEqual((data / "disks/kept/data").read_text(), "precious")
        self.assertEqual({path.name for path in data.iterdir()} - {"disks", "images", "vms"}, {"mine.qcow2"})
        self.assertFalse((self.root / "etc/blixard").exists())
        shutil.rmtree(data)

    @full
    def test_8_a_host_that_powers_off_shuts_its_vms_down_cleanly(self):
        self.install()
        (self.root / SETTINGS).write_text("id = 1\nbootstrap = true\n")
        cached = self.root / "var/cache/blixard/guest"
        cached.parent.mkdir(exist_ok=True)
        subprocess.run(["cp", "-r", self.guest, cached], check=True)
        self.run_inside("systemctl", "start", "blixard")
        self.run_inside("blixard", "vm", "create", "web")
        self.run_inside("blixard", "wait", "vm", "web", "--timeout", DEADLINE_SECONDS)
        self.run_inside("systemctl", "poweroff", check=False)
        self.machine.process.wait(timeout=DEADLINE_SECONDS)
        [console] = (self.root / "var/lib/blixard/vms").glob("*/console.log")
        self.assertIn("blixard guest powers off", console.read_text(errors="replace"))


@full
@released.needs("69aca02")
@released.needs("8cf9d70")
class OldRelease(InContainer):
    def install_release(self, commit):
        repack.released(self.deb, commit, pathlib.Path(released.program(commit)), self.root / f"root/{commit}.deb")
        self.run_inside("apt-get", "install", "--yes", f"/root/{commit}.deb")

    def test_the_update_is_refused_until_the_node_and_its_guards_are_of_the_previous_release(self):
        (self.root / "root/new.deb").write_bytes(self.deb.read_bytes())
        self.install_release("69aca02")
        self.run_inside("blixard", "init", "--address", "127.0.0.1")
        self.run_inside("blixard", "vm", "create", "web", "--disk", "8M", "--wait", "--timeout", DEADLINE_SECONDS)
        self.assert_refused("/root/new.deb", "the running node has version 0.9.0", "Update all hosts to 0.10.0 first")
        self.install_release("8cf9d70")
        self.wait_for_output('"level":5', "blixard", "ctl", "-o", "json", "cluster", "status")
        self.assert_refused("/root/new.deb", "cannot take them over: web.", "restart them with 0.10.0")
        self.run_inside("blixard", "vm", "restart", "web", "--wait", "--timeout", DEADLINE_SECONDS)
        node, vms = self.main_pid(), self.vm_pids()
        self.run_inside("apt-get", "install", "--yes", "/root/new.deb")
        self.wait_for_restart(node)
        self.wait_for_output(r"web +running", "blixard", "vm", "list")
        self.assertEqual(self.vm_pids(), vms)


@full
class ServiceOnDebian13(Service):
    release = 13


if __name__ == "__main__":
    main()
