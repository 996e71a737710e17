#!/usr/bin/env python3
"""Runs Schemathesis, which generates requests from the OpenAPI document and checks the responses against it.

Generated requests may name any path or address. So the node runs as nobody, in a network that has only loopback and a
read-only root that has no other program. It therefore has no backend.
"""
import json
import os
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
from debian_root import CACHE  # noqa: E402
from harness import BIN, Case, environment, main  # noqa: E402
from suite import SEED  # noqa: E402

SCHEMATHESIS = "schemathesis==4.32.5"
# These act on the host, take a path or an address, remove the node, or never end.
EXCLUDED = ("cluster/(maintain|power-off|join|remove)|node/(drain|evacuate)|image/add|pool/add|backup/.*|apply|"
            "policy/(create|set|run|forget)|notify/(create|test)|sso/set|sign-in|event/follow|"
            "vm/(exec|copy|console|screen|import)")
# It is process 1 of its namespaces, so the node ends with it.
CONFINED = r"""
ip link set lo up
mkdir root; mount -t tmpfs -o mode=755 none root
mkdir root/tmp root/proc root/dev
install "$BLIXARD" root/blixard
cp -L --parents $(ldd "$BLIXARD" | grep -o '/[^ ]*') root
for device in null urandom; do touch root/dev/$device; mount --bind /dev/$device root/dev/$device; done
mount -t proc -o ro none root/proc
mount -t tmpfs -o noexec,size=4G none root/tmp
mount -o remount,ro root
env -i HOME=/tmp "$(command -v chroot)" --userspec 65534:65534 --groups '' root \
  /blixard node --id 1 --data-dir /tmp/data --bootstrap --backend qemu --network off >node.log 2>&1 &
node=$!
ctl() { "$BLIXARD" ctl --connect 127.0.0.1:7001 -o json "$@"; }
until ctl cluster status | grep -q '"level":6'; do kill -0 $node; sleep 0.5; done
ctl node show 1 | grep -q '"backends":\[\]'
for name in a b c; do
  ctl vm create $name --stopped; ctl disk create d$name --size 1M; ctl rule create $name --port 80; ctl kv put $name 1
done >/dev/null
"$@"
ctl kv put alive 1
"""


def schemathesis():
    program = CACHE / SCHEMATHESIS / "bin/schemathesis"
    if not program.exists():
        subprocess.run([sys.executable, "-m", "venv", program.parents[1]], check=True)
        subprocess.run([program.with_name("pip"), "install", "--quiet", SCHEMATHESIS], check=True)
    return program


class Fuzz(Case):
    def test_generated_requests_get_described_responses(self):
        if os.getuid() != 0:
            self.skipTest("confining the node needs root")
        # A wait that runs out answers 504.
        (self.directory / "schemathesis.toml").write_text(
            'checks.not_a_server_error.expected-statuses = ["2xx", "4xx", "504"]\n')
        done = subprocess.run(
            ["unshare", "--net", "--mount-proc", "--pid", "--kill-child", "bash", "-euc", CONFINED, "confined",
             schemathesis(), "run", "http://127.0.0.1:7080/v1/openapi.json", "--seed", str(SEED),
             "--exclude-path-regex", f"^/v1/({EXCLUDED})$", "--generation-database", "none", "--phases", "fuzzing",
             "--max-examples", "25", "--no-shrink", "--continue-on-failure", "--request-timeout", "60",
             "--suppress-health-check", "all", "--report-har-path", "requests.har",
             "--checks", "not_a_server_error,content_type_conformance,response_schema_conformance"],
            cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
            env=environment(BLIXARD=BIN, SCHEMATHESIS_HOOKS=str(HERE / "fuzz_hooks.py"), PYTHONDONTWRITEBYTECODE="1",
                            no_proxy="*"))
        self.assertEqual(done.returncode, 0, done.stdout[-20_000:] + done.stderr)
        tried, succeeded = set(), set()
        for entry in json.loads((self.directory / "requests.har").read_text())["log"]["entries"]:
            path = entry["request"]["url"].partition("?")[0]
            tried.add(path)
            if entry["response"]["status"] == 200:
                succeeded.add(path)
        print(f"{len(succeeded)} of {len(tried)} operations have succeeded")
        self.assertGreater(len(succeeded), len(tried) / 2, "too few requests get past the first checks")


if __name__ == "__main__":
    main()
