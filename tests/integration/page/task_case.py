"""The base class of the tests of the web UI's main tasks.

The cluster has no VMs at first. alice is its admin, and otto an operator of the tenant "shop". Its mirror of the
vendors' images is a local directory.
"""
import functools
import http.server
import os
import threading

import counting_disk
from demo_cluster import DemoCluster
from harness import eventually
from page_case import DESKTOP, PHONE, PageCase


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class EmptyCluster(DemoCluster):
    vms = ()

    def __init__(self, directory):
        super().__init__(directory)
        self.served = directory / "served"
        self.served.mkdir()
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0),
                                                      functools.partial(QuietFiles, directory=self.served))
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.mirror = f"http://127.0.0.1:{self.server.server_port}"
        self.nodes.flags += ["--backend", "qemu", "--disk", "200G", "--network", "off", "--image-mirror", self.mirror]
        self.nodes.env = {"no_proxy": "127.0.0.1"}

    def start(self):
        super().start()
        self.shell("blixard access grant otto operator --tenant shop")
        self.tokens["otto"] = self.nodes.ok("token", "create", "otto")["token"]
        (self.served / "counter.raw").write_bytes(counting_disk.image())
        self.shell(f"blixard image add counter {self.served}/counter.raw")


class TaskCase(PageCase):
    cluster_class = EmptyCluster

    def setUp(self):
        super().setUp()
        self.b.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(self.directory / "saved"))

    def both_users(self):
        """Signs in as the admin and then as the operator, and yields a tenant in which that user works."""
        for user, tenant in (("alice", "default"), ("otto", "shop")):
            self.open("")
            self.sign_in(user)
            yield tenant

    def look(self, name):
        """Inspects what is shown on a desktop and on a phone, once per name. With `SHOTS`, each in both themes."""
        if name in vars(self).setdefault("seen", set()):
            return
        self.seen.add(name)
        self.close_toasts()
        looks = [(PHONE, False), (DESKTOP, True)] * ("SHOTS" in os.environ) + [(PHONE, True), (DESKTOP, False)]
        for size, dark in looks:
            self.b.screen(*size, dark=dark)
            self.inspect(f"{name}-{size[0]}-{'dark' if dark else 'light'}")

    def create(self, vm, flags="--image counter"):
        self.delete_later(vm)
        return self.blixard(f"vm create {vm} --memory 32M --stop-timeout 1 --wait {flags}")

    def delete_later(self, vm):
        self.addCleanup(self.demo.nodes.ctl, "vm", "delete", vm, "--now", "--force", "--wait")

    def console(self, vm):
        return "\n".join(self.demo.nodes.ctl("vm", "logs", vm, "-n", "10000")[1].get("result", {}).get("lines", []))

    def counts(self, vm):
        """Returns the numbers that a counting guest has printed, once there are any."""
        return eventually(f"{vm} counts", lambda: counting_disk.printed_numbers([self.console(vm)]))

    def count_after_going_back(self, vm):
        """Waits until the guest's counter has jumped back, and returns the number at which it continued."""
        def jumps():
            numbers = self.counts(vm)
            return [after for before, after in zip(numbers, numbers[1:]) if after < before]
        return eventually(f"{vm} has gone back", jumps)[-1]

    def downloaded(self, name):
        file = self.directory / "saved" / name
        eventually(f"the browser has saved {name}", lambda: file.exists() and file.stat().st_size > 0)
        data = file.read_bytes()
        file.unlink()
        return data
