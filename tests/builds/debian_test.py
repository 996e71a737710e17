#!/usr/bin/env python3
"""Runs the README's commands in minimal, fully updated roots of Debian 12 and 13, where they have to install everything
that they need. Only micromamba and the host's CA certificates are there, for scripts/toolchain.
"""
import os
import re
import shutil
import sys

from fresh_checkout import ROOT, FreshCheckout

sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import debian_root  # noqa: E402
from suite import main  # noqa: E402

# Unlike chroot, pivot_root still allows the user namespaces that some tests need. The shell stays as process 1, to reap
# orphans.
ENTER = """mount --bind "$0" "$0" && cd "$0" && mount -t proc proc proc && mount --rbind /dev dev &&
mount --rbind /sys sys && mkdir -p root/.cache/ccache && mount --bind "$1" root/.cache/ccache &&
pivot_root . mnt && cd /src && umount --lazy /mnt && bash -c "$2"; exit"""
# mmdebstrap adds the suites with updates only for the releases that it knows to be stable.
UPDATE = r"""sed -i -E '2,$d; s|^(.*[^/])/? (\w+) main$|&\n\1 \2-updates main\n\1-security \2-security main|' \
/etc/apt/sources.list && apt-get update --error-on=any && DEBIAN_FRONTEND=noninteractive apt-get full-upgrade -y"""

ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "HOME": "/root", "MAMBA_SSL_VERIFY": "/host-ca.crt"}


class Debian12(FreshCheckout):
    release = 12

    def shell(self, line):
        cache = debian_root.CACHE / f"debian{self.release}-ccache"
        os.makedirs(cache, exist_ok=True)
        return self.succeed("unshare", "--mount", "--pid", "--kill-child", "bash", "-c", ENTER, self.directory / "root",
                            cache, line, env=ENVIRONMENT)

    def test_the_scripts_run_test_and_package(self):
        debian_root.install(self.release, ["ca-certificates"], self.directory / "root", "--variant=minbase",
                            "--dpkgopt=force-unsafe-io", "--customize-hook=upload /etc/hosts /etc/hosts")
        shutil.copy("/etc/ssl/certs/ca-certificates.crt", self.directory / "root/host-ca.crt")
        shutil.copy(shutil.which("micromamba"), self.directory / "root/usr/local/bin")
        self.copy_to(self.directory / "root/src")
        for line, expected in (
                (UPDATE, r"-security"),
                ("scripts/toolchain --install && scripts/toolchain && g++ -dumpversion", r"(?m)^16\b"),
                ("printf '%s\\n' 'vm create first --disk 64M --wait' 'vm exec first -- uname -a' | scripts/run",
                 "Linux first "),
                ("scripts/test", r"\d{4} passed, 0 failed"),
                ("scripts/package", r"(?m)^/src/build/package/blixard_.*\.deb$"),
                ("apt-get install -y --no-install-recommends ./build/package/*.deb && blixard version",
                 r"(?m)^blixard \d\S+$")):
            with self.subTest(line):
                output = self.shell(line)
                self.assertRegex(output, expected)
                self.assertEqual(re.findall(r".*warning: .*\[-W.*", output), [])


class Debian13(Debian12):
    release = 13


if __name__ == "__main__":
    main()
