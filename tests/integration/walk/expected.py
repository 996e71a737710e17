"""The model: what the cluster must contain after the steps so far, and which state allows which command."""
import dataclasses
import pathlib

from pattern import BYTES, Progress

STATES_PAGE = pathlib.Path(__file__).resolve().parents[3] / "apps/manual/reference/vm-states.md"
# The words by which an error must name the state that is the obstacle.
REASONS = {
    "absent": "there is no ", "new": "has no node yet", "stopped": "is stopped", "pending": "waiting for a node",
    "starting": "is starting", "running": "is running", "paused": "is paused", "stalled": "paused by its node",
    "stopping": "is stopping", "suspending": "is being suspended", "suspended": "is suspended",
    "migrating": "is migrating", "in trash": "is in the trash",
}
UNKNOWN = object()  # for Vm.memory: the guest may or may not have booted again


def read_table():
    """Returns {command: the states that allow it}, from the manual's page, which the product generates."""
    section = STATES_PAGE.read_text().partition("## Allowed commands")[2]
    head, _, *rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in section.splitlines() if "|" in line]
    return {command.strip("`"): {state for state, cell in zip(head[1:], row[1:]) if cell}
            for row in rows for command in row[0].split(", ")}


@dataclasses.dataclass(frozen=True)
class Slot:
    """A name for VMs. The VMs that have it one after the other also share the names of their snapshots and backups."""
    key: str
    name: str
    tenant: str
    disks: tuple[str, ...]  # the names of the disks that it can attach

    @property
    def of_tenant(self):
        return () if self.tenant == "default" else ("--tenant", self.tenant)

    @property
    def words(self):
        return (self.name, *self.of_tenant)

    @property
    def snapshot_words(self):
        return (f"{self.name}@s", *self.of_tenant)


SLOTS = {slot.key: slot for slot in (
    Slot("web", "web", "default", ("data", "logs")),
    Slot("db", "db", "default", ("data", "logs")),
    Slot("long", "a-name-of-the-maximum-length-".ljust(63, "x"), "shop", ("ledger",)),
)}


@dataclasses.dataclass(eq=False)
class Disk:
    is_system_disk: bool = False
    markers: frozenset = frozenset()
    flushed: Progress = Progress()  # the least that every replica and every later copy must have
    origin: int | None = None  # the writes in the copy that it was made from, until its guest may boot a second time
    is_in_rounds: bool = False  # whether its last round is known to be one of the VM that has it now
    megabytes: int = BYTES >> 20
    replicas: int = 0  # while it is detached; 0 if it has never had a file


@dataclasses.dataclass(eq=False)
class Vm:
    state: str
    system: Disk
    replicas: int = 2
    group: str = ""
    network: str = "default"
    attached: dict = dataclasses.field(default_factory=dict)  # Disk by name
    memory: object = 0  # the marker that the guest remembers
    passing: tuple = ()  # the states that it may still be in, if the last step did not wait

    @property
    def disks(self):
        return {"": self.system, **self.attached}


@dataclasses.dataclass
class Copy:
    """A snapshot or a backup."""
    of: Vm
    disks: dict  # (Disk, its content and size at that time) by name
    memory: object = None
    pools: dict = dataclasses.field(default_factory=dict)  # by disk name; only for backups
    group: str = ""  # the VM's at that time

    @classmethod
    def made_of(cls, vm, memory=None):
        return cls(vm, {name: (disk, dataclasses.replace(disk)) for name, disk in vm.disks.items()}, memory,
                   group=vm.group)


@dataclasses.dataclass
class World:
    vms: dict = dataclasses.field(default_factory=dict)  # these five are by Slot
    trash: dict = dataclasses.field(default_factory=dict)  # only the last VM of each name
    snapshots: dict = dataclasses.field(default_factory=dict)
    files: dict = dataclasses.field(default_factory=dict)  # backups in local files
    backups: dict = dataclasses.field(default_factory=dict)  # the newest backups on the target
    detached: dict = dataclasses.field(default_factory=dict)  # Disk by name
    has_network: bool = False
    has_rule: bool = False
    has_standby: bool = False
    unused_rollbacks: set[str] = dataclasses.field(default_factory=set)  # VMs that a backup replaced before a start
    lost_backups: set[str] = dataclasses.field(default_factory=set)  # VMs of which the standby may still have copies
    last_marker: int = 0
    # The kinds of problems that may be listed: those of the test machine, and those that outlast their faults.
    excused: set = dataclasses.field(default_factory=lambda: {"pool.filling", "node.unconfined"})

    def state_of(self, slot):
        if slot in self.vms:
            return self.vms[slot].state
        return "in trash" if slot in self.trash else "absent"

    def forget_origins(self):
        """Is called before each step, which may boot a VM again. A disk records only its last boot."""
        for vm in self.vms.values():
            for disk in vm.disks.values() if vm.state not in ("new", "stopped") else ():
                disk.origin = None

    def user_of(self, disk_name):
        """Returns the slot of the VM that has the disk, or None."""
        return next((slot for slot, vm in self.vms.items() if disk_name in vm.attached), None)
