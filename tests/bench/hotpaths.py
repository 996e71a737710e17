#!/usr/bin/env python3
"""Measures the README's table of the five hot paths: hotpaths.py BUILD [--smoke], or --programs to list what it runs.

Each row compares Blixard's code with the ordinary way. Both sides are in one program and have the same compiler
options. They run in turn for several rounds; the times are medians, and the gain is the median of the rounds' ratios.
"""
import argparse
import json
import pathlib
import statistics
import subprocess
from typing import NamedTuple

ROUNDS = 9
ROUND_SECONDS = 0.3
NANOSECONDS = {"ns": 1, "us": 1e3, "ms": 1e6}


class HotPath(NamedTuple):
    name: str
    operation: str
    program: str  # below tests/bench
    hot: str  # the names of its benchmarks
    ordinary: str
    gain_min: float | None = None
    nanoseconds_max: float | None = None


HOT_PATHS = [
    HotPath("Metrics", "count an event", "metrics/metrics_bench",
            "counter_hot/real_time/threads:1", "counter_ordinary_lookup/real_time/threads:1", 20, 3),
    HotPath("Node state", "read the leader flag", "status_page/status_page_bench",
            "flag<hot>/real_time/threads:1", "flag<ordinary>/real_time/threads:1", None, 1),
    HotPath("Routing", "forward a put of 256 B", "routing/transport_bench", "forward_hot", "forward_ordinary"),
    HotPath("Raft batching", "replicate an entry, no I/O", "raft/raft_bench",
            "replicated_hot/256", "replicated_ordinary/1", 10),
    HotPath("Caches", "place a VM on 1,000 nodes", "cache/cache_bench",
            "plan_cached/1000/manual_time", "plan_full_scan/1000/manual_time", 50),
]


def nanoseconds(program: pathlib.Path, benchmark: str, seconds: float) -> float:
    """Runs one benchmark, and returns its time per operation."""
    output = subprocess.run([program, f"--benchmark_filter=^{benchmark}$", f"--benchmark_min_time={seconds}",
                             "--benchmark_format=json"], capture_output=True, text=True, check=False)
    results = json.loads(output.stdout or "{}").get("benchmarks", []) if output.returncode == 0 else []
    if len(results) != 1 or results[0].get("error_occurred"):
        raise SystemExit(f"{program.name} did not measure {benchmark}: {results or output.stderr}")
    [result] = results
    if "entries/s" in result:  # an iteration is a whole batch
        return 1e9 / result["entries/s"]
    return result["real_time"] * NANOSECONDS[result["time_unit"]]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("build", type=pathlib.Path, nargs="?")
    what.add_argument("--programs", action="store_true")
    parser.add_argument("--smoke", "--quick", action="store_true", help="one short round")
    parser.add_argument("--json", type=pathlib.Path, help="also write the rows for e2e/table.py to this file")
    args = parser.parse_args()
    if args.programs:
        print(*(pathlib.Path(path.program).name for path in HOT_PATHS))
        return
    rounds, seconds = (1, 0.01) if args.smoke else (ROUNDS, ROUND_SECONDS)
    print(f"{'HOT PATH':15}{'OPERATION':28}{'BLIXARD':>12}{'ORDINARY':>14}{'GAIN':>9}  RANGE")
    rows = []
    for path in HOT_PATHS:
        program = args.build / "tests/bench" / path.program
        pairs = [[nanoseconds(program, side, seconds) for side in (path.hot, path.ordinary)] for _ in range(rounds)]
        gains = [ordinary / hot for hot, ordinary in pairs]
        hot, ordinary, gain = (statistics.median(values) for values in (*zip(*pairs), gains))
        print(f"{path.name:15}{path.operation:28}{hot:9,.1f} ns{ordinary:11,.0f} ns{gain:7.1f} x"
              f"  {min(gains):.1f} to {max(gains):.1f}", flush=True)
        rows.append({"metric": path.operation, "unit": "ns", "ours": hot, "ordinary": ordinary, "ratio": gain,
                     "target": path.gain_min and f">= {path.gain_min} x",
                     "met": path.gain_min and gain >= path.gain_min})
        if path.nanoseconds_max:
            rows.append({"metric": "  its time", "unit": "ns", "ours": hot, "target": f"<= {path.nanoseconds_max}",
                         "met": hot <= path.nanoseconds_max})
    if args.json:
        args.json.write_text(json.dumps({"rows": rows}))


if __name__ == "__main__":
    main()
