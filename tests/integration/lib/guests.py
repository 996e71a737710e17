"""Builds the default guest, and a variant without the guest agent that boots faster and that most tests use."""
import functools
import os
import pathlib
import subprocess

SCRIPT = pathlib.Path(__file__).resolve().parents[3] / "scripts/guest"
KERNEL_ARGUMENTS = "cryptomgr.notests"  # the kernel's cryptographic self-tests take a seventh of an emulated boot


@functools.cache
def directory(agent=False):
    usual = subprocess.run([SCRIPT, "--print"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    return pathlib.Path(usual if agent else usual + "-no-agent")


def make(agent=False):
    """Builds the guest and returns its directory. The first build needs Internet access."""
    subprocess.run([SCRIPT, "--agent" if agent else "--no-agent", "--no-browse"], check=True, stdout=subprocess.DEVNULL,
                   env={**os.environ, "BLIXARD_GUEST_DIR": str(directory(agent))})
    return directory(agent)


def make_browser():
    """Builds the guest that browses backups, and returns the environment of a node that uses it."""
    env = {"BLIXARD_GUEST_DIR": str(directory(agent=True))}
    subprocess.run([SCRIPT, "--browse"], check=True, env={**os.environ, **env})
    return env


def with_agent():
    """Returns the `vm create` flags that boot the guest with the agent."""
    made = make(agent=True)
    return "--kernel", str(made / "vmlinuz"), "--initrd", str(made / "initrd.img"), "--append", KERNEL_ARGUMENTS


if __name__ == "__main__":
    make()
    make(agent=True)
