"""The default guest as users have it, and beside it the one of most tests: without the agent, it boots sooner."""
import functools
import os
import pathlib
import subprocess

SCRIPT = pathlib.Path(__file__).resolve().parents[3] / "scripts/guest"


@functools.cache
def directory(agent=False):
    usual = subprocess.run([SCRIPT, "--print"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    return pathlib.Path(usual if agent else usual + "-no-agent")


def make(agent=False):
    """Its folder. The first time, that needs the outside."""
    subprocess.run([SCRIPT, "--agent" if agent else "--no-agent"], check=True, stdout=subprocess.DEVNULL,
                   env={**os.environ, "BLIXARD_GUEST_DIR": str(directory(agent))})
    return directory(agent)


def with_agent():
    """What `vm create` needs to boot that one."""
    made = make(agent=True)
    return "--kernel", str(made / "vmlinuz"), "--initrd", str(made / "initrd.img")


if __name__ == "__main__":
    make()
    make(agent=True)
