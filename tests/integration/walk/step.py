"""What an operation of the walk works with: the cluster, the model, and the VM name that the step is about."""
import dataclasses
import shlex
import time
from random import Random

import checks
from expected import REASONS, UNKNOWN, Slot, World, read_table
from marker_guest import NO_MARKER, with_marker
from rig import SECONDS, Mismatch, Rig

ALLOWED = read_table()


class Refused(Exception):
    pass


@dataclasses.dataclass
class Step:
    rig: Rig
    world: World
    slot: Slot
    random: Random

    @property
    def vm(self):
        return self.world.vms.get(self.slot)

    def shown(self, slot=None):
        return self.rig.read("vm", "show", *(slot or self.slot).words)

    def attempt(self, *words, row=None, slot=None, must=(), may=()):
        """Runs a command and returns its result.

        `row` names the command in the table of allowed operations. `must` and `may` are further reasons, as words of
        the error message, for which the command must or may be refused. False entries are ignored.
        """
        must, may = [reason for reason in must if reason], [reason for reason in may if reason]
        if row:
            slot = slot or self.slot
            states = [self.world.state_of(slot), *getattr(self.world.vms.get(slot), "passing", ())]
            reasons = [REASONS[state] for state in states if state not in ALLOWED[row]]
            could_pass = any(state in ALLOWED[row] for state in states if state != "migrating")
            (may if could_pass else must).extend(reasons)
            # vm-states.md: "given new disks, and not started since". A drain releases a rolled-back VM from its node.
            if states[0] == "stopped" and "new" not in ALLOWED[row]:
                shown = self.shown(slot)
                if not shown["node"] and checks.must_start_to_replicate(shown):
                    may.append(REASONS["new"])
        answer, deadline = self.rig.run(*words), time.monotonic() + SECONDS
        while answer.get("error", {}).get("hint") == "try again in a few seconds" and time.monotonic() < deadline:
            time.sleep(1)
            answer = self.rig.run(*words)
        command = " ".join(words[:2])
        if answer["op"] == "ok" and must:
            raise Mismatch(f"`{command}` was not refused", f"{shlex.join(words)}; expected: {must}")
        if answer["op"] == "ok":
            return answer["result"]
        if answer["op"] == "fail" and any(reason in answer["error"]["message"] for reason in must + may):
            raise Refused
        kind = "gave the wrong reason" if must else "was refused"
        raise Mismatch(f"`{command}` {kind}", f"{shlex.join(words)}: {answer['error']}; expected: {must + may}")

    def act(self, command, *flags, row=None, **reasons):
        """Runs a command that takes the VM's name."""
        return self.attempt(*command.split(), *self.slot.words, *flags, row=row or command, **reasons)

    def settle(self, seconds=SECONDS):
        checks.wait_until_equal(lambda: checks.of_world(self.rig, self.world), seconds)
        checks.note_flushed(self.rig, self.world,
                            {key: vm for key, vm in self.rig.vms().items() if vm["node"] in self.rig.up()})
        for vm in self.world.vms.values():
            vm.passing = ()

    def enter(self, state, *passing, boots=False):
        """Records the VM's new state, and the states through which it gets there."""
        vm = self.vm
        if boots:
            vm.memory = UNKNOWN if vm.passing else NO_MARKER
        vm.passing = (*vm.passing, *passing) if passing and (state != vm.state or boots) else vm.passing
        vm.state = state

    def has_partner(self):
        """Returns true if the VM shares an anti-affinity group, which can leave it without a node."""
        others = [vm for slot, vm in self.world.vms.items() if slot != self.slot and slot.tenant == self.slot.tenant]
        return bool(self.vm and self.vm.group) and any(vm.group == self.vm.group for vm in others)

    def no_node(self):
        return self.has_partner() and "no node can"

    def is_guest_running(self):
        return self.vm and self.vm.state == "running" and self.shown()["phase"] == "running"

    def hurry_guest(self):
        """Has the guest, if it is running, write as fast as it can during the next command."""
        if self.is_guest_running() and not self.vm.passing:
            self.write_marker(hurry=True)
            checks.note_flushed(self.rig, self.world, {(self.slot.tenant, self.slot.name): self.shown()})

    def write_marker(self, slot=None, hurry=False):
        """Has the running guest write a marker, and checks what it remembers."""
        slot = slot or self.slot
        vm = self.world.vms[slot]
        self.world.last_marker += 1
        number = self.world.last_marker
        remembered, written = self.rig.write_marker(slot, number, hurry)
        if vm.memory is not UNKNOWN and remembered != vm.memory:
            raise Mismatch("wrong guest memory", f"{slot.key} remembers marker {remembered} instead of {vm.memory}")
        if written not in (1, len(vm.disks)):
            raise Mismatch("wrong disks in the guest", f"{slot.key} has {written} instead of {len(vm.disks)}")
        vm.memory = number
        for disk in list(vm.disks.values())[:written]:
            disk.markers = with_marker(disk.markers, number)
            disk.is_in_rounds = True
