"""Adds one of everything to the sample cluster: disks, images, backups, networks, a tenant and notifications.

The tenant "shop" has a viewer, vera. The guests with disks are boot sectors that only count.
"""
import counting_disk
import restic
from demo_cluster import DemoCluster
from harness import eventually, free_port

SMALL_VM = "--image debian-12 --memory 32M --stop-timeout 1"


class FurnishedCluster(DemoCluster):
    def __init__(self, directory):
        super().__init__(directory)
        self.directory = directory
        self.nodes.flags += ["--backend", "qemu", "--disk", "200G", "--network", "off"]
        self.restic = restic.Restic(directory)
        self.nodes.env = self.restic.env

    def start(self):
        super().start()
        image, secrets = self.directory / "counter.raw", self.restic.secrets
        image.write_bytes(counting_disk.image(is_slow=True))
        (self.directory / "backups").mkdir()
        for line in (
            f"image add debian-12 {image}",
            "network create backend --subnet 10.80.0.0/24 --tenant shop --inbound deny",
            "network create office --subnet 10.81.0.0/24 --tenant office",
            f"vm create cart --tenant shop {SMALL_VM} --network backend --label tier=web",
            f"vm create orders --tenant shop {SMALL_VM} --network backend --label tier=db --stopped",
            f"vm create files --tenant office {SMALL_VM} --network office --stopped",
            "disk create uploads --size 20G --tenant shop",
            "rule create db-in --tenant shop --to tier=db --from tier=web --port 5432",
            f"service create storefront --tenant shop --select tier=web --publish {free_port()}:80",
            "quota set shop --vms 2 --memory 8G",
            "access grant vera viewer --tenant shop",
            f"notify create ops --webhook http://127.0.0.1:{free_port()}/hook",
            f"policy create nightly --tenant shop --label tier=web --to {self.directory}/backups --secrets {secrets} "
            "--test off --at 02:00 --zone UTC --local-target on",
            "wait vm cart --tenant shop",
            "snapshot create cart cart@before-upgrade --tenant shop",
            "backup run cart --tenant shop",
        ):
            self.shell("blixard " + line)
        self.tokens["vera"] = self.nodes.ok("token", "create", "vera", "--days", "3")["token"]
        eventually("no task is running", lambda: not self.nodes.ok("task", "list")["tasks"])
