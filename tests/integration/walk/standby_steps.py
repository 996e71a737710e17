"""The operations of the walk that keep copies of its own backups, as a standby does. See steps.py.

While the copies exist, the restores of backup_steps.py use them.
"""
import contextlib

from backup_steps import backup_restore_from_target, backup_run
from rig import Mismatch
from step import Refused
from steps import delete_standby, never_due, operation, revive_all


@operation
def standby_refresh(s):
    """The copy of a new backup has its content, whatever has happened to the VM since the last copy."""
    revive_all(s)
    if not s.rig.has_reflinks:
        raise Refused
    with contextlib.suppress(Refused):
        backup_run(s)
    if s.slot not in s.world.backups:
        raise Refused
    if not s.world.has_standby:
        s.rig.ok("policy", "create", "near", "--do", "follow", "--from", str(s.rig.directory / "target"),
                 "--pool", "ssd", "--keep", "2", *never_due())
        s.world.has_standby = True
    # standby.md: "its backups are deleted too | its copies stay; ... each run fails for it"
    if error := s.rig.run("policy", "run", "near", "--wait").get("error"):
        if not s.world.lost_backups.issuperset(error["message"].removeprefix("the run failed for ").split(", ")):
            raise Mismatch("`policy run` was refused", f"{error}; backups were deleted of {s.world.lost_backups}")
    rows = s.rig.read("policy", "show", "near")["covers"]
    if not any((row["tenant"], row["vm"]) == (s.slot.tenant, s.slot.name) and not row["trouble"] for row in rows):
        raise Mismatch("a standby lacks a copy", f"{s.slot.key}: {rows}")
    # standby.md: "and the VM can run on the copy's node"
    if not s.world.backups[s.slot].group:
        s.rig.restic.hold("download")
    try:
        backup_restore_from_target(s)
    finally:
        s.rig.restic.release()


@operation
def standby_delete(s):
    revive_all(s)
    if not s.world.has_standby:
        raise Refused
    delete_standby(s)
