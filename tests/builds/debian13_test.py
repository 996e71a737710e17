#!/usr/bin/env python3
"""Runs the README's commands in a minimal Debian 13, where they have to install everything that they need."""
import os
import re
import sys

from fresh_checkout import ROOT, FreshCheckout

sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import debian_root  # noqa: E402
from suite import main  # noqa: E402

COMPILER_CACHE = debian_root.CACHE / "debian13-ccache"
# Unlike chroot, pivot_root still allows the user namespaces that some tests need. The shell stays as process 1, to reap
# orphans.
ENTER = """mount --bind "$0" "$0" && cd "$0" && mount -t proc proc proc && mount --rbind /dev dev &&
mount --rbind /sys sys && mkdir -p root/.cache/ccache && mount --bind "$1" root/.cache/ccache &&
pivot_root . mnt && cd /src && umount --lazy /mnt && bash -c "$2"; exit"""


class Debian13(FreshCheckout):
    def shell(self, line):
        return self.succeed("unshare", "--mount", "--pid", "--kill-child", "bash", "-c", ENTER, self.directory / "root",
                            COMPILER_CACHE, line, env={"PATH": "/usr/sbin:/usr/bin", "HOME": "/root"})

    def test_the_scripts_run_test_and_package(self):
        os.makedirs(COMPILER_CACHE, exist_ok=True)
        debian_root.install(13, ["ca-certificates"], self.directory / "root", "--variant=minbase",
                            "--dpkgopt=force-unsafe-io", "--customize-hook=upload /etc/hosts /etc/hosts")
        self.copy_to(self.directory / "root/src")
        for line, expected in (
                ("echo 'cluster status' | scripts/run", "3 of 3 healthy"),
                ("scripts/test", r"\d{4} passed, 0 failed"),
                ("scripts/package", r"(?m)^/src/build/package/blixard_.*\.deb$"),
                ("apt-get install -y --no-install-recommends ./build/package/*.deb && blixard version",
                 r"(?m)^blixard \d\S+$")):
            with self.subTest(line):
                output = self.shell(line)
                self.assertRegex(output, expected)
                self.assertEqual(re.findall(r".*warning: .*\[-W.*", output), [])


if __name__ == "__main__":
    main()
