"""A site of three hosts whose VMs are drawn from TEST_SEED, and a record of what it was at its last backups.

    back up all VMs ─► change some ─► save the state ─► change some ─► back up those ─► make the pools 80 % full

Every disk is full of its own random data. Most guests only halt, so their disks must return byte for byte. The
writers run Linux and write during their backups, and the UEFI guest counts in a firmware variable.
"""
import dataclasses
import pathlib
import re
import shutil
import sys

from backed_up import BackedUp  # adds lib/ to sys.path
import disk
import efi_guest
import small_cd
import writing_guest
from harness import STEADY, TIMEOUT, Cluster, eventually, run
from receiver import Receiver

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "cluster"))
import join_test  # noqa: E402

MIB = 1 << 20
SECONDS = 4 * TIMEOUT
POOLS = ("ssd", "hdd")
HALTS = b"\xfa\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector
SLOW_WRITER = writing_guest.WRITER.replace("while true", "while sleep 1")
# At least one VM has each of these.
TRAITS = ("protected", "pinned", "stopped", "tenant", "cd", "network", "one replica", "three replicas", "disk",
          "new disk", "larger disk", "detaches", "renamed", "new settings", "toggled")
SETTINGS = ("--vcpus 2", "--label env=prod", "--watchdog", "--return-memory", "--screen off", "--iops 5000",
            "--bandwidth 100M", "--priority 900", "--restart always", "--restarts 7", "--backoff 9",
            "--stop-timeout 11", "--on-host-stop shutdown", "--track-changes", "--anti-affinity spread --soft",
            "--require !retired", "--services off", "--hostname guest", "--cpu Nehalem-v1")
LATER_SETTINGS = ("--label env=test", "--priority 7", "--iops 9000", "--memory 192M", "--restart never")


class Host(join_test.Host):
    def __init__(self, case, number):
        super().__init__(case.directory, number)
        self.env = case.restic.env

    def setup_flags(self):
        flags = ["qemu" if word == "process" else word for word in super().setup_flags()]
        return [*flags, "--vcpus", "32", "--memory", "4G", "--disk", "1G", *STEADY]


@dataclasses.dataclass
class Disk:
    pool: str
    megabytes: int


@dataclasses.dataclass
class Vm:
    name: str  # with its tenant
    traits: set
    disks: dict = dataclasses.field(default_factory=dict)  # by the trait that adds it; "" is the VM's own
    counted: tuple = ()  # the guest's number before and after its last backup

    @property
    def short_name(self):
        return self.name.rpartition("/")[2]

    @property
    def replicas(self):
        return 1 if "one replica" in self.traits else 3 if "three replicas" in self.traits else 2


def draw_vms(chance, count, writers):
    """The first VM is created only after the state is saved, and the last one is backed up only before."""
    traits = [{trait for trait in TRAITS if chance.random() < 0.12} for _ in range(count)]
    traits[0] = {"late", "disk"}
    traits[1] = traits[1] - {"toggled"} | {"uefi", "stopped"}
    for one in traits[2:2 + writers]:
        one -= {"stopped", "toggled", "cd"}
        one.add("writer")
    for trait in TRAITS:
        chance.choice(traits[2 + writers:-1]).add(trait)
    traits[-1] = {"protected", "pinned", "cd", "disk"}
    vms = [Vm(("shop/" if "tenant" in one else "") + f"vm{number:02}", one) for number, one in enumerate(traits)]
    for vm in vms:
        first = chance.randrange(len(POOLS))
        for at, reason in enumerate(["", *sorted(vm.traits & {"disk", "new disk", "detaches"})], first):
            vm.disks[reason] = Disk(POOLS[at % len(POOLS)], chance.randint(9 if "uefi" in vm.traits else 5, 12))
    return vms


def drive_megabytes(vms, pool):
    """Has room for an uneven share of the disks, and for the temporary files of a backup."""
    return 80 + sum(one.megabytes * vm.replicas for vm in vms for one in vm.disks.values() if one.pool == pool) // 2


def full_name(item):
    return f"{item['tenant']}/{item['name']}".removeprefix("default/")


class GeneratedSite(BackedUp):
    def ok(self, *words):
        return self.hosts.ok(*words, timeout=SECONDS)

    def output_of(self, *words):
        """Runs a command as root on the first host, and returns all that a person would read."""
        code, out, err = run(*words, env=self.hosts[0].client_env, timeout=2 * SECONDS)
        print("$ blixard", *words, f"\n{err}{out}", file=sys.stderr)
        self.assertEqual(code, 0, err + out)
        return err + out

    def host(self, number):
        return next(host for host in self.hosts if host.number == number)

    def vm_with(self, trait):
        return next(vm for vm in self.vms if trait in vm.traits)

    def listed_vms(self):
        return {full_name(vm): vm for vm in self.ok("vm", "list")["vms"]}

    def listed_disks(self):
        return {full_name(one): one for one in self.ok("disk", "list")["disks"] if one["what"] == "disk"}

    def replicas_of(self, shown):
        return [self.host(copy["node"]).data / "disks" / shown["id"] / "data" for copy in shown["copies"]]

    def files_in_pools(self):
        return {path for host in self.hosts for pattern in ("disks/*", "images/job-*")
                for path in host.data.glob(f"pools/*/{pattern}")}

    def export(self):
        """Returns each value of `export` by the keys that lead to it."""
        values, path = {}, []
        for indent, key, value in re.findall(r'(?m)^( *)"?([^#\s][^:"\n]*)"?:?(.*)', self.ok("export")["text"]):
            path[len(indent) // 2:] = [key]
            values[tuple(path)] = value.strip()
        return values

    def console(self, vm):
        return "\n".join(self.hosts.ctl("vm", "logs", vm.name, "-n", "10000")[1].get("result", {}).get("lines", []))

    def count_of(self, vm):
        """Waits until the guest has stored a number, and returns the last one."""
        def last():
            text = self.console(vm)
            return max([writing_guest.last(text, "done"), *efi_guest.printed_numbers([text])])

        return eventually(f"{vm.name} counts", last, SECONDS)

    # ---------------------------------------------------------------- building the site

    def generate(self, count, writers=0):
        efi_guest.require()
        self.vms, self.contents = draw_vms(self.random, count, writers), {}
        print(*self.vms, sep="\n", file=sys.stderr)
        self.drives = {(at, pool): disk.mount_ext4(self, f"{pool}{at}", drive_megabytes(self.vms, pool))
                       for at in range(3) for pool in POOLS}
        self.writer = writers and writing_guest.flags(self.directory, {"writer": SLOW_WRITER.encode()})
        self.start_hosts(Host(self, 1), ["init"])
        self.add_pools(lambda pool, drive: ("pool", "add", pool, str(drive)))
        self.furnish()
        late, *early = self.vms
        for vm in sorted(early, key=lambda vm: ("pinned" not in vm.traits, -vm.replicas)):
            self.create(vm)
        # A policy saves the state first, so it takes a second one to make the state newer than a backup.
        self.ok("policy", "create", "nightly", "--all", "--tenant", "*", "--cluster-state", "off", *self.policy()[5:])
        self.ok("policy", "create", "state", "--label", "with=state", *self.policy()[5:])
        self.run_policy("nightly")
        for vm in self.random.sample(early, count // 2):
            self.ok("vm", "set", vm.name, "--label", "changed=yes", "--restarts", "5")
        saved_ms = self.save_state()

        self.ok("network", "create", "later", "--subnet", "10.30.0.0/24")
        self.create(late)
        for vm in self.vms:
            if self.change(vm) or vm.traits & {"late", "writer"}:
                self.back_up_vm(vm)
        self.assertEqual(self.state_saved_ms(), saved_ms)
        self.wait_for_replicas()
        self.wait_for_problems()
        self.exported, self.identities = self.export(), self.vm_identities()

    def start_hosts(self, first, init):
        self.hosts = Cluster(self.directory, [])
        self.clusters.append(self.hosts)
        self.hosts.nodes.append(first)
        first.setup(*init)
        first.start()
        for number in (first.number + 1, first.number + 2):
            self.hosts.wait_ready().nodes.append(Host(self, number))
            self.hosts[-1].join_and_start(first.invite())

        def has_settled():
            status = self.ok("cluster", "status")
            voters = [n for n in status["nodes"] if n["state"] == "ready" and n["role"] in ("leader", "follower")]
            return len(voters) == 3

        eventually("the three hosts vote", has_settled)

    def add_pools(self, command):
        for (at, pool), drive in self.drives.items():
            self.ok(*command(pool, drive), "--node", str(self.hosts[at].number))

    def furnish(self):
        """Creates everything but the VMs. The snapshot and the detached disk are left over from a deleted VM."""
        (self.directory / "cd").write_bytes(small_cd.image("TOOLS"))
        self.ok("image", "add", "cd", str(self.directory / "cd"))
        self.notify_create = ("notify", "create", "ops", "--webhook", self.enterContext(Receiver()).url)
        self.ok(*self.notify_create)
        for line in ("network create backend --subnet 10.20.0.0/24 --tenant *", "quota set shop --vms 30 --pool ssd=1G",
                     "rule create to-db --to tier=db --port 5432 --network backend",
                     "access grant alice operator --tenant shop"):
            self.ok(*line.split())
        self.create(Vm("gone", {"stopped"}, {"": Disk("default", 1), "disk": Disk(self.random.choice(POOLS), 2)}))
        self.snapshot = "gone@last"
        self.ok("disk", "detach", "gone-disk")
        self.ok("snapshot", "create", self.snapshot)
        self.ok("vm", "delete", "gone", "--now", "--wait")
        del self.contents["gone"]

    def flags_of(self, vm):
        by_trait = {"protected": ("--protection", "on"), "pinned": ("--node", str(self.random.randint(1, 3))),
                    "cd": ("--cdrom", "cd"), "late": ("--network", "later"), "writer": self.writer,
                    "network": ("--network", "backend", "--network", "default", "--label", "tier=db"),
                    "uefi": ("--firmware", "uefi", "--tpm", "--memory", "128M", "--label", "with=state")}
        flags = [word for trait in sorted(vm.traits) for word in by_trait.get(trait, ())]
        flags += " ".join(self.random.sample(SETTINGS, 4)).split()
        return flags if "--memory" in flags else [*flags, "--memory", "32M"]

    def create(self, vm):
        own, image = vm.disks[""], self.directory / "image.raw"
        start = bytes(512) if "writer" in vm.traits else HALTS
        if "uefi" in vm.traits:
            start = efi_guest.disk(image, efi_guest.loader(self.directory)).read_bytes()
        size = (own.megabytes - ("larger disk" in vm.traits)) * MIB
        self.contents[vm.name] = start + self.random.randbytes(size - len(start))
        image.write_bytes(self.contents[vm.name])
        self.ok("image", "add", vm.short_name, str(image))
        self.ok("vm", "create", vm.name, "--image", vm.short_name, "--pool", own.pool, "--replicas", str(vm.replicas),
                "--stopped", *self.flags_of(vm))
        self.add_disks(vm, *sorted(vm.disks.keys() - {"", "new disk"}))
        self.ok("image", "delete", vm.short_name)

    def add_disks(self, vm, *reasons):
        """Starts the stopped VM with more disks, fills them, and leaves it running unless it is a stopped one."""
        new = {f"{vm.name}-{reason.replace(' ', '-')}": vm.disks[reason] for reason in reasons}
        for name, one in new.items():
            self.ok("disk", "create", name, "--size", f"{one.megabytes}M", "--pool", one.pool)
            self.ok("disk", "attach", name, vm.name)
            self.ok("disk", "set", name, *self.random.choice((("--iops", "4000"), ("--protection", "on"))))
        self.ok("vm", "start", vm.name, "--wait")
        self.wait_for_replicas()
        if "uefi" in vm.traits:
            vm.counted = (self.count_of(vm),)
        if new or "stopped" in vm.traits:
            self.ok("vm", "stop", vm.name, "--force", "--wait")
        for name, one in new.items():
            self.contents[name] = self.random.randbytes(one.megabytes * MIB)
            self.overwrite(name, self.contents[name])
        if new and "stopped" not in vm.traits:
            self.ok("vm", "start", vm.name, "--wait")

    def overwrite(self, name, data):
        for path in self.replicas_of(self.listed_disks()[name]):
            with path.open("r+b") as file:
                file.write(data)

    def change(self, vm):
        """Returns whether the VM has changed."""
        if "detaches" in vm.traits or "new disk" in vm.traits:
            self.ok("vm", "stop", vm.name, "--force", "--wait")
            if "detaches" in vm.traits:
                self.ok("disk", "detach", f"{vm.name}-detaches")
                self.ok("backup", "run", f"{vm.name}-detaches")
            self.add_disks(vm, *vm.traits & {"new disk"})
        if "larger disk" in vm.traits:
            self.ok("vm", "set", vm.name, "--disk", f"{vm.disks[''].megabytes}M")
            self.contents[vm.name] += bytes(MIB)
        if "new settings" in vm.traits:
            self.ok("vm", "set", vm.name, *" ".join(self.random.sample(LATER_SETTINGS, 3)).split())
        if "toggled" in vm.traits:
            self.ok("vm", *(("start",) if "stopped" in vm.traits else ("stop", "--force")), vm.name, "--wait")
            vm.traits ^= {"stopped"}
        if "renamed" in vm.traits:
            self.ok("vm", "rename", vm.name, vm.short_name + "b")
            self.contents[vm.name + "b"] = self.contents.pop(vm.name)
            vm.name += "b"
        return vm.traits & {"detaches", "new disk", "larger disk", "new settings", "toggled", "renamed"}

    def shrink_pools(self):
        """Makes each pool 80 % full. Few disks cannot be spread evenly, so a small site keeps room for two more."""
        def pools():
            return {self.drives[one["node"] - 1, one["name"]]: one for one in self.ok("pool", "list")["pools"]
                    if one["name"] in POOLS}

        sizes = {}
        for drive, pool in pools().items():
            reserve = shutil.disk_usage(drive).total // 20  # a node's 5 % include the ballast
            least = 12 * MIB if len(self.vms) >= 20 else 24 * MIB + reserve
            sizes[drive] = pool["allocated_bytes"] + max(pool["allocated_bytes"] // 4, least)
            used = sum(path.stat().st_blocks * 512 for path in drive.glob("*/disks/*/data"))
            disk.leave_room(drive, sizes[drive] - used)
        eventually(lambda: f"the nodes have measured {sizes}: {pools()}",
                   lambda: all(pool["size_bytes"] < sizes[drive] * 1.1 for drive, pool in pools().items()))
        self.output_of("pool", "list")

    def back_up_vm(self, vm):
        before = "writer" in vm.traits and self.count_of(vm)
        self.ok("backup", "run", vm.name)
        if before:
            vm.counted = (before, self.count_of(vm) + 1)

    def state_saved_ms(self):
        return (self.ok("policy", "show", "state")["cluster_state"] or {}).get("good_ms", 0)

    def run_policy(self, name):
        self.hosts.ok("policy", "run", name, "--wait", timeout=2 * SECONDS)

    def save_state(self):
        before = self.state_saved_ms()
        self.run_policy("state")
        eventually("the state is saved", lambda: self.state_saved_ms() > before, SECONDS)
        return self.state_saved_ms()

    # ---------------------------------------------------------------- destroying it

    @staticmethod
    def erase(drive):
        for path in filter(pathlib.Path.is_dir, drive.iterdir()):
            shutil.rmtree(path)

    def delete(self, vm):
        """Deletes the VM with its attached disks, and waits until their room is free."""
        disks = {name: one for name, one in self.listed_disks().items() if one["vm"] == vm.short_name}
        files = [path.resolve() for one in disks.values() for path in self.replicas_of(one)]
        self.ok("vm", "set", vm.name, "--protection", "off")
        self.ok("vm", "stop", vm.name, "--force", "--wait")
        self.ok("vm", "delete", vm.name, "--now", "--wait")
        for name in disks.keys() - {vm.name}:
            self.ok("disk", "set", name, "--protection", "off")
            self.ok("disk", "delete", name)
        eventually("the files are deleted", lambda: not any(path.exists() for path in files))

    # ---------------------------------------------------------------- comparing it

    def problems(self, kind=""):
        """Leaves out what is true of the test machine, and of pools this full."""
        true = ("node.unconfined", "node.drive_slow", "rule.no_effect", "pool.filling")
        return [p for p in self.ok("problem", "list")["problems"]
                if p["kind"].startswith(kind) and p["kind"] not in true]

    def wait_for_problems(self, *expected):
        eventually(lambda: f"the problems are {expected}: {self.problems()}",
                   lambda: sorted((p["kind"], p["name"]) for p in self.problems()) == sorted(expected))
        return self.problems()

    def wait_for_replicas(self):
        def lacking():
            wanted = {vm.name.removesuffix("b"): vm.replicas for vm in self.vms} | {"gone": 2}
            return {name: one["copies"] for name, one in self.listed_disks().items()
                    if not one["name"]  # the files of a deleted VM
                    or [c["state"] for c in one["copies"]] != ["sync"] * wanted[name.split("-")[0].removesuffix("b")]}

        eventually(lambda: f"the replicas are in sync: {lacking()} {self.output_of('pool', 'list')}",
                   lambda: not lacking(), SECONDS)

    def vm_identities(self):
        """Returns what `export` omits."""
        return {name: (vm["uuid"], [(nic["mac"], nic["address"]) for nic in vm["nics"]],
                       [one["name"] for one in vm["disks"]]) for name, vm in self.listed_vms().items()}

    def expect_differences(self, restored, *outputs, has_lost_images=False):
        """Applies "What can differ afterwards" in the manual, and checks that each output reports the difference."""
        self.assertNotIn("the copy keeps", "".join(outputs))
        for vm in restored:
            words = []
            if "pinned" in vm.traits:
                del self.exported["vms", vm.name, "node"]
                words.append("pinned")
            if "cd" in vm.traits and has_lost_images:
                self.exported["vms", vm.name, "cdrom"] = "[none]"
                words.append("CD")
            for output in outputs:
                for word in words:
                    self.assertRegex(output, rf"{vm.name}:(.*\n  )*.*{word}" if len(restored) > 1 else word)

    def assert_as_at_backup(self, restored):
        """Compares the whole site. The guests of `restored` must also have continued from their backups."""
        self.assertCountEqual(self.export().items(), self.exported.items())
        self.assertEqual(self.vm_identities(), self.identities)
        phases = {vm.name: "stopped" if "stopped" in vm.traits else "running" for vm in self.vms}
        eventually(lambda: f"what ran runs: {self.output_of('vm', 'list')}",
                   lambda: {name: vm["phase"] for name, vm in self.listed_vms().items()} == phases, SECONDS)
        self.wait_for_replicas()
        disks, writers = self.listed_disks(), {vm.name: vm for vm in self.vms if "writer" in vm.traits}
        self.assertCountEqual(disks, self.contents)
        for name, shown in disks.items():
            for copy, path in zip(shown["copies"], self.replicas_of(shown)):
                drive = self.drives[self.hosts.nodes.index(self.host(copy["node"])), shown["pool"]]
                self.assertIn(drive, path.resolve().parents)
                data, start = path.read_bytes().ljust(shown["bytes"], b"\0"), 0
                if name in writers:
                    self.assertEqual(writing_guest.records(path, writers[name].counted[0]), [], path)
                    start = (self.count_of(writers[name]) + 2) * writing_guest.BLOCK
                self.assertTrue(data[start:] == self.contents[name][start:], f"{name} differs in {path}")
        for vm in restored:
            self.assert_guest_continues(vm)

    def assert_guest_continues(self, vm):
        if "writer" in vm.traits:
            self.assertIn(writing_guest.last(self.console(vm), "found"), range(vm.counted[0], vm.counted[1] + 1))
        if "uefi" in vm.traits:
            self.ok("vm", "start", vm.name, "--wait")
            self.count_of(vm)
            self.assertGreater(efi_guest.printed_numbers([self.console(vm)])[0], vm.counted[0])
            self.ok("vm", "stop", vm.name, "--force", "--wait")
