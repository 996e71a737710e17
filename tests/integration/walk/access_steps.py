"""The operations of the walk that concern who reaches a VM, and what the VM reaches. See steps.py."""
from harness import ctl
from rig import Mismatch
from steps import operation


@operation
def disconnect_and_connect(s):
    network = s.vm.network if s.vm else "default"
    s.act("vm set", "--disconnect", network)
    s.settle()
    if (shown := s.shown()["disconnected"]) != [network]:
        raise Mismatch("the NIC is not disconnected", shown)
    s.act("vm set", "--no-disconnect")


def run_as(s, token, *words):
    s.rig.script.append(f"# with the token of {token['name']}: blixard {' '.join(words)}")
    env = {**s.rig.cluster[0].client_env, "BLIXARD_TOKEN": token["token"]}
    return ctl(s.rig.cluster.running(), *words, env=env)[1]


@operation
def offboard(s):
    """An admin's tokens end with her, except for a standalone one. What she has changed stays."""
    def token_by(parent, name, *flags):
        return s.rig.result_of(("token", "create"), run_as(s, parent, "token", "create", name, *flags))

    for name, role, tenant in (("leaver", "admin", "*"), ("job", "viewer", "*"), ("lead", "admin", s.slot.tenant)):
        s.rig.ok("access", "grant", name, role, "--tenant", tenant)
    leaver = s.rig.ok("token", "create", "leaver")
    lead, job = token_by(leaver, "lead"), token_by(leaver, "job", "--standalone")
    grant = ("access", "grant", "job", "operator", "--tenant", s.slot.tenant)
    if (answers := [run_as(s, lead, *grant, *flags)["op"] for flags in ((), ("--existing-user",))]) != ["fail", "ok"]:
        raise Mismatch("a role for another tenant's user needs no confirmation", answers)
    s.rig.ok("access", "offboard", "leaver")
    answers = [run_as(s, token, "vm", "show", *s.slot.words).get("error", {}).get("code")
               for token in (leaver, lead, job)]
    if answers != ["unauthenticated", "unauthenticated", None if s.vm else "not_found"]:
        raise Mismatch("offboarding has ended the wrong tokens", answers)
    for name in ("lead", "job"):
        s.rig.ok("access", "offboard", name)
