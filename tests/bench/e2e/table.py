#!/usr/bin/env python3
"""Prints all benchmark results as one table: table.py DIRECTORY [--json FILE] [--partial]

Reads the JSON files that the benchmarks wrote to DIRECTORY (compare.json, NAME_bench.json and so on). Each result is
shown next to its baseline from the same run: the ordinary implementation, etcd or the floor. RATIO compares the two,
in the direction that the row's TARGET uses. A row has a target only if somebody could reach it. A result that a
measured limit holds back is marked "limit" instead, and the other rows are informational. A result that was not
written is shown as "missing" and counts as not met. details.txt lists all Google Benchmark results, including those
without a row.
"""
import argparse
import json
import pathlib
import re
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from backups import FIRST_RATIO, RESTORE_RATIO, relative_speed
from compare import ETCD, FLOOR, LIMIT, OURS, P50, RATE, SERVER_CPU, Report
from disks import GUARD_GROWTH
from images import FETCH_RATIO, READ_SHARE, SENT_SHARE, start_seconds
from large_snapshot import GAP_P999_MS
from standby import FETCHED_SHARE_MAX, START_RATIO_MAX

COLUMNS = ("group", "metric", "unit", "ours", "ordinary", "etcd", "floor", "ratio", "target", "met")

# The microbenchmark rows: (program, name, unit, field, hot, ordinary or None, target). `program` omits the suffix
# _bench. `hot` and `ordinary` are regular expressions for Google Benchmark names. A target (">= N", "<= N") applies to
# the hot value; with the suffix "x", it applies to how many times better that is than the ordinary one.
NS, RATE_OF_BYTES, RATE_OF_ITEMS = "ns", "bytes_per_second", "items_per_second"
LESS_IS_BETTER = (NS, "allocs", "allocs/entry", "locks", "torn")
HOT_PATHS = [
    ("metrics", "counter event, 2 threads on one counter", "ns", NS,
     "counter_hot/.*threads:2", "counter_ordinary_lookup/.*threads:2", "<= 5"),
    ("metrics", "  allocations", "", "allocs",
     "counter_hot/.*threads:1", "counter_ordinary_lookup/.*threads:1", "<= 0"),
    ("metrics", "  locks", "", "locks", "counter_hot/.*threads:1", "counter_ordinary_lookup/.*threads:1", "<= 0.001"),
    ("metrics", "  while its node is scraped", "ns", NS,
     "counter_hot_while_scraped.*", "counter_hot/.*threads:1", "<= 3"),
    ("metrics", "scrape of 5,000 series", "ns", NS, "scrape_5000_series", None, "<= 10e6"),
    ("status_page", "status read, writer at 1 MHz", "ns", NS, "status_while_written<hot>/.*threads:1",
     "status_while_written<ordinary>/.*threads:1", "<= 10"),
    ("status_page", "  2 readers, one also writes", "ns", NS, "status_beside_writer<hot>/.*",
     "status_beside_writer<ordinary>/.*", ">= 10 x"),
    ("status_page", "  locks", "", "locks", "status_beside_writer<hot>/.*", "status_beside_writer<ordinary>/.*",
     "<= 0.001"),
    ("status_page", "  torn reads seen", "", "torn", "never_torn/iterations.*", "torn_control/.*", "<= 0"),
    ("status_page", "  reads checked", "", "iterations", "never_torn/iterations.*", "torn_control/.*", ">= 1e9"),
    ("transport", "frames of 128 B, pipelined", "/s", RATE_OF_ITEMS,
     "pipelined_hot/.*bytes:128.*", "pipelined_ordinary/.*bytes:128.*", ">= 1.4 x"),
    ("transport", "  allocations per frame sent", "", "allocations_per_frame_sent",
     "pipelined_hot/.*bytes:128.*", None, "<= 0.01"),
    ("transport", "  copied after the read, share", "", "moved_share", "pipelined_hot/.*bytes:128.*", None, "<= 0.01"),
    ("transport", "allocations to forward a put", "", "allocs", "forward_hot", "forward_ordinary", "<= 0"),
    ("transport", "frames of 64 KiB, pipelined", "B/s", RATE_OF_BYTES,
     "pipelined_hot/.*bytes:65536.*", "pipelined_ordinary/.*bytes:65536.*", None),
    ("disks", "two replicas, vs. two local files: synced write of 4 KiB", "", "to_two_files",
     "synced_write/.*", None, ">= 0.7"),
    ("disks", "  sequential writes of 1 MiB", "", "to_two_files", "sequential_write/.*", None, ">= 0.8"),
    ("disks", "two replicas, vs. one file: synced write of 4 KiB", "", "to_threads", "synced_write/.*", None, None),
    ("disks", "  sequential writes of 1 MiB", "", "to_threads", "sequential_write/.*", None, None),
    ("disks", "  sequential reads of 1 MiB", "", "to_threads", "sequential_read/.*", None, ">= 0.85"),
    ("disks", "scattered writes over 100 GiB, vs. two regions", "", "to_two_regions",
     "scattered_write/.*", None, LIMIT),
    ("disks", "reads of 4 KiB, vs. QEMU's thread pool: one in flight", "", "to_threads",
     "scattered_read_depth_1/.*", None, ">= 0.7"),
    ("disks", "  on busy cores", "", "to_threads", "read_on_busy_cores/.*", None, ">= 0.6"),
    ("disks", "  16 in flight", "", "to_threads", "scattered_read_depth_16/.*", None, ">= 0.8"),
    ("disks", "  128 in flight", "", "to_threads", "scattered_read_depth_128/.*", None, None),
    *(("disks", f"reads of 4 KiB, vs. io_uring: {depth} in flight", "", "to_io_uring",
       f"scattered_read_depth_{depth}/.*", None, None) for depth in (1, 16, 128)),
    *(("disks", f"{what}, {ms} ms to the replica", "/s", "per_second", f"{name}/{ms}/.*", None, None)
      for what, name in (("writes of 4 KiB, 128 in flight", "distant_write_depth_128"),
                         ("synced writes of 4 KiB", "distant_synced_write")) for ms in (1, 5)),
    ("disks", "one replica: reads of 4 KiB, 16 in flight, vs. io_uring", "", "threads", "plain_read/.*", None, LIMIT),
    ("disks", "  the same with Linux AIO, which is not used", "", "native", "plain_read/.*", None, None),
    ("disks", "allocations of the relay per write", "", "allocs", "relay_request/.*", None, "<= 0"),
    ("network", "CPU of a new VM on another host, 10,000 VMs / none", "", "distant", "new_vm/.*", None, "<= 1.5"),
    ("network", "  on one of the two hosts", "", "local", "new_vm/.*", None, "<= 1.5"),
    ("stats", "300 guests, share of a core", "%", "percent", "two_minutes/vms:300/guests:1", None, "<= 1"),
    ("stats", "  300 processes", "%", "percent", "two_minutes/vms:300/guests:0", None, "<= 1"),
    ("routing", "lanes, one frame through", "ns", NS, "lanes_hot", "lanes_ordinary", None),
    ("routing", "critical behind 100,000 low", "ns", NS, "lanes_overtake/100000", None, "<= 1000"),
    ("routing", "buffer of 64 KiB", "ns", NS, "buffer_pool_hot/65536", "buffer_ordinary/65536", None),
    ("raft", "append of 64 x 256 B, encoded", "B/s", RATE_OF_BYTES,
     "encode_hot/.*64/bytes:256", "encode_ordinary/.*64/bytes:256", ">= 1.4 x"),
    ("raft", "  allocations per entry", "", "allocs/entry",
     "encode_hot/.*64/bytes:256", "encode_ordinary/.*64/bytes:256", "<= 0"),
    ("raft", "append of 64 x 256 B, decoded", "B/s", RATE_OF_BYTES,
     "decode_hot/.*64/bytes:256", "decode_ordinary/.*64/bytes:256", ">= 1.4 x"),
    ("raft", "append of 64 x 256 B, encoded, and its log records with CRC", "B/s", RATE_OF_BYTES,
     "encode_and_checksum", None, ">= 1e9"),
    ("wal", "256 B entries, header and CRC", "B/s", RATE_OF_BYTES, "encode/256", None, None),
    ("wal", "write and sync, entries in a batch: 64", "/s", RATE_OF_ITEMS,
     "store_append/64/real_time", "store_append/1/real_time", ">= 10 x"),
    ("raft", "allocations per replicated entry, batches of 256", "", "allocs/entry",
     "replicated_hot/256", "replicated_ordinary/1", "<= 0.05"),
    ("raft", "entries replicated by the core alone, without encoding", "/s", "entries/s",
     "replicate_and_commit/256", "replicate_and_commit/1", None),
    ("cache", "summary of 1,000,000 VMs, hit", "ns", NS,
     "summary_hit/1000000", "summary_by_adding_up/1000000", "<= 200"),
    ("cache", "identical creates, 10,000 nodes", "ns", NS,
     "plan_cached/10000/manual_time", "plan_full_scan/10000/manual_time", ">= 50 x"),
    ("cache", "  cache misses, share", "", "planned", "plan_cached/10000/manual_time", None, None),
    ("cache", "1,000 concurrent requests", "ns", NS, "thousand_misses_hot", "thousand_misses_ordinary", None),
    ("cache", "  plans made", "", "planned", "thousand_misses_hot", None, "<= 1"),
    ("state", "put applied, 100,000 keys", "ns", NS, "apply_put/100000", "ordinary_put/100000", None),
    ("state", "longest put during a snapshot of 1,000,000 keys", "ns", NS, "pause_by_snapshot/1000000/.*", None,
     "<= 5e6"),
    ("firewall", "1,000 rules / none, routed: TCP throughput", "", "stream", "thousand_rules/routed/.*", None,
     ">= 0.9"),
    ("firewall", "  new connections", "", "connections", "thousand_rules/routed/.*", None, ">= 0.9"),
    ("firewall", "  with another address in each rule", "", "connections", "thousand_rules/routed_addresses/.*", None,
     ">= 0.9"),
    ("firewall", "  with another label in each rule", "", "connections", "thousand_rules/routed_labels/.*", None, None),
    ("firewall", "protected hosts / unprotected: TCP throughput", "", "stream", "host_protection/.*", None, ">= 0.95"),
    ("firewall", "  new connections", "", "connections", "host_protection/.*", None, ">= 0.95"),
    ("policy", "longest check for due backups: 10,000 VMs, 100 nodes", "ms", "longest_look_ms", "a_night/100/10000",
     None, None),
    ("events", "memory of a full event table", "MB", "MB", "full_stream/120000/8/.*", None, "<= 45"),
    ("events", "  with the longest names", "MB", "MB", "full_stream/120000/63/.*", None, "<= 45"),
    ("failover", "check that any one node may fail: 10,000 VMs, 1,000 nodes", "ns", NS, "whole_survey/1000/10000", None,
     "<= 300e6"),
    ("failover", "  if all VMs are spread over zones", "ns", NS, "whole_survey_of_spread_vms/1000/10000", None, None),
]
TO_NS = {"ns": 1, "us": 1e3, "ms": 1e6, "s": 1e9}


def short(value: float | None) -> str:
    """Formats a number with three significant digits."""
    if value is None:
        return ""
    for limit, suffix in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= limit:
            return f"{value / limit:.3g}{suffix}"
    return f"{value:.3g}"


def is_met(value: float, target: str) -> bool | None:
    if target == LIMIT:
        return None
    wanted = float(target.split()[1])
    return value >= wanted if target.startswith(">=") else value <= wanted


# ---------------------------------------------------------------- the hot paths

def load_benchmarks(directory: pathlib.Path) -> dict[str, list[Report]]:
    """Returns each program's successful results. A program that was interrupted left invalid JSON, and has none."""
    found = {}
    for path in sorted(directory.glob("*_bench.json")):
        try:
            results = json.loads(path.read_text()).get("benchmarks", [])
        except json.JSONDecodeError:
            results = []
        found[path.stem.removesuffix("_bench")] = [r for r in results if not r.get("error_occurred")]
    return found


def value_of(results: list[Report], name: str, field: str) -> float | None:
    """Returns a field of the matching benchmark. Times are per thread: Google Benchmark divides the run's time by the
    iterations of all threads, so they are multiplied by the number of threads.
    """
    for r in results:
        if re.fullmatch(name, r["name"]):
            if field == NS:
                return r["real_time"] * TO_NS[r["time_unit"]] * r.get("threads", 1)
            return r.get(field)
    return None


def hot_path_rows(directory: pathlib.Path) -> Iterator[Report]:
    benchmarks = load_benchmarks(directory)
    for group, metric, unit, field, hot, ordinary, target in HOT_PATHS:
        results = benchmarks.get(group, [])
        ours = value_of(results, hot, field)
        theirs = value_of(results, ordinary, field) if ordinary else None
        ratio = None
        if ours and theirs and unit:  # a ratio of counts near zero says nothing
            ratio = ours / theirs if field not in LESS_IS_BETTER else theirs / ours
        checked = ratio if target and target.endswith("x") else ours
        if target and checked is None:
            yield {"group": group, "metric": metric, "unit": unit, "target": target, "met": False, "missing": True}
            continue
        yield {"group": group, "metric": metric, "unit": unit, "ours": ours, "ordinary": theirs, "ratio": ratio,
               "target": target, "met": is_met(checked, target) if target and checked is not None else None}


# ---------------------------------------------------------------- end to end

NAMES = {RATE: ("", "/s"), P50: (", p50", "us")}


def wanted(found: Report | None) -> str | None:
    if found and found.get("is_limit"):
        return LIMIT
    target = found.get("target") if found else None
    return None if target is None else f">= {target:g} x" if target > 0 else f"<= {-target:g} x"


def end_to_end_rows(report: Report) -> Iterator[Report]:
    """Yields the rates against etcd, and whatever has a target. compare.txt and the plot have the rest."""
    for r in report["rows"]:
        if r["metric"] not in NAMES:
            continue
        suffix, unit = NAMES[r["metric"]]
        clients = "1 client" if r["clients"] == 1 else f"{r['clients']} clients"
        base = {"group": "end to end", "metric": f"{r['load']}, {clients}{suffix}", "unit": unit, "ours": r[OURS]}
        for other in (ETCD, FLOOR):
            against = r.get("to_" + other)
            if against and (wanted(against) or (other, r["metric"]) == (ETCD, RATE)):
                yield {**base, other: r[other], "ratio": against["ratio"], "target": wanted(against),
                       "met": against["met"]}


def memory_rows(report: Report) -> Iterator[Report]:
    for when, what, target in (("fresh_rss_bytes", "after startup", None), ("rss_bytes", "after all loads", LIMIT)):
        ours, etcd = (max(report[when][system]) / 2**20 for system in (OURS, ETCD))
        yield {"group": "end to end", "metric": f"memory of the largest node, {what}", "unit": "MiB", "ours": ours,
               "etcd": etcd, "ratio": ours / etcd, "target": target}


def availability_rows(report: Report) -> Iterator[Report]:
    for name, unit, value, target, floor in report["results"]:
        text = None if target is None else f"<= {target:g}"
        yield {"group": "availability", "metric": name, "unit": unit, "ours": value, "floor": floor, "target": text,
               "met": None if text is None else is_met(value, text)}


def catching_up_rows(report: Report) -> Iterator[Report]:
    for name, p99, normal, target in report["results"]:
        text = f"<= {target:g} x"
        yield {"group": "catching up", "metric": name, "unit": "us", "ours": p99, "ordinary": normal,
               "ratio": p99 / normal, "target": text, "met": is_met(p99 / normal, text)}


def forwarding_rows(report: Report) -> Iterator[Report]:
    for what, added, bare, ratio, target in report["results"]:
        yield {"group": "forwarding", "metric": what, "unit": "us", "ours": added, "floor": bare, "ratio": ratio,
               "target": f"<= {target:g} x", "met": is_met(ratio, f"<= {target}")}


def beside_lists_rows(report: Report) -> Iterator[Report]:
    for what, beside, alone, ratio, target in report["results"]:
        yield {"group": "during lists", "metric": what, "unit": "us", "ours": beside, "ordinary": alone, "ratio": ratio,
               "target": f"<= {target:g} x", "met": is_met(ratio, f"<= {target}")}


def permissions_rows(report: Report) -> Iterator[Report]:
    for what, ours, without, ratio, target in report["results"]:
        yield {"group": "permissions", "metric": f"instructions of a {what}, with 1,000 users vs. none", "unit": "",
               "ours": ours, "ordinary": without, "ratio": ratio,
               "target": f"<= {target:g} x", "met": is_met(ratio, f"<= {target}")}


def events_rows(report: Report) -> Iterator[Report]:
    for what, events, whole, share, target in report["results"]:
        yield {"group": "events", "metric": f"instructions for the events of a {what}, vs. all", "unit": "",
               "ours": events, "ordinary": whole, "ratio": share, "target": target, "met": is_met(share, target)}
    yield from metric_rows({"results": report["totals"]})


def metric_rows(report: Report) -> Iterator[Report]:
    for what, value, target in report["results"]:
        yield {"metric": what, "unit": "", "ours": value, "target": target,
               "met": is_met(value, target) if target else None}


def against_raft_rows(report: Report) -> Iterator[Report]:
    yield from metric_rows(report)
    for load in report["loads"]:
        ours, peer = load["medians"][OURS], load["medians"].get(load["peer"], {})
        for metric, unit, key in ((load["what"], "/s", RATE), ("  the servers' CPU time for each", "us", SERVER_CPU)):
            yield {"metric": metric, "unit": unit, "ours": ours[key], "ordinary": peer.get(key)}


def warm_rows(report: Report) -> Iterator[Report]:
    for size, title in (("one", "one warm start"), ("many", f"{report['many']} in parallel")):
        ours, plain_qemu = report[f"warm_{size}"], report[f"plain_qemu_{size}"]
        for key, what, unit, target in (("runs_s", "until running", "s", LIMIT),
                                        ("answers_s", "first HTTP response", "s", f"<= {report['targets'][size]} x"),
                                        ("pss_mib", "memory per VM (PSS)", "MiB", None)):
            ratio = ours[key] / plain_qemu[key]
            yield {"group": "warm starts", "metric": f"{title}: {what}", "unit": unit, "ours": ours[key],
                   "ordinary": plain_qemu[key], "ratio": ratio, "target": target,
                   "met": is_met(ratio, target) if target else None}
    warm, cold = report["warm_one"]["answers_s"], report["cold"]["answers_s"]
    yield {"group": "warm starts", "metric": "one warm start: first HTTP response, vs. a boot", "unit": "s",
           "ours": warm, "ordinary": cold, "ratio": warm / cold, "target": None, "met": None}


def suspend_rows(report: Report) -> Iterator[Report]:
    yield {"group": "suspend", "metric": f"suspend ({report['mebibytes']} MiB), vs. a plain write", "unit": "s",
           "ours": report["suspend_s"], "ordinary": report["write_s"],
           "ratio": report["suspend_s"] / report["write_s"], "target": None, "met": None}
    share = report["resume_s"] / report["boot_s"]
    yield {"group": "suspend", "metric": "resume, vs. a boot", "unit": "s", "ours": report["resume_s"],
           "ordinary": report["boot_s"], "ratio": share, "target": f"<= {report['resume_target']:g} x",
           "met": share <= report["resume_target"]}


def paired_rows(report: Report) -> Iterator[Report]:
    """Yields the rows of a report whose results are with_qemu.Metric."""
    for what, unit, ours, theirs, target in report["results"]:
        ratio = ours / theirs if theirs else None
        met = None if target is None else is_met(ours / theirs if target.endswith("x") else ours, target)
        yield {"metric": what, "unit": unit, "ours": ours, "ordinary": theirs, "ratio": ratio, "target": target,
               "met": met}


def images_rows(report: Report) -> Iterator[Report]:
    fetched, carried = statistics.median(report["fetch_s"]), statistics.median(report["floor_s"])
    yield {"group": "images", "metric": f"{report['mebibytes']} MiB from another node", "unit": "s", "ours": fetched,
           "floor": carried, "ratio": report["fetch_ratio"], "target": f">= {FETCH_RATIO:g} x",
           "met": report["fetch_ratio"] >= FETCH_RATIO}
    yield {"group": "images", "metric": "heartbeat gap p99.9 meanwhile", "unit": "ms", "ours": report["gap_ms"],
           "target": f"<= {GAP_P999_MS:g}", "met": report["gap_ms"] <= GAP_P999_MS}
    seconds, wanted = statistics.median(report["start_s"]), start_seconds(report)
    yield {"group": "images", "metric": "vm create to QEMU", "unit": "s", "ours": seconds, "target": f"<= {wanted:g}",
           "met": seconds <= wanted}
    for metric, name, most in (("new replica: share of the image sent, if its node has it", "sent_share", SENT_SHARE),
                               ("  share of the data read on the source, if not", "read_share", READ_SHARE)):
        yield {"group": "images", "metric": metric, "unit": "", "ours": report[name], "target": f"<= {most:g}",
               "met": report[name] <= most}


def backups_rows(report: Report) -> Iterator[Report]:
    for metric, name, least in (("first backup", "first_s", FIRST_RATIO),
                                ("backup after 1 % has changed", "next_s", None),
                                ("restore", "restore_s", RESTORE_RATIO)):
        ours, theirs = statistics.median(report[name]), statistics.median(report[f"restic_{name}"])
        ratio = relative_speed(report, name)
        target = {"target": f">= {least} x", "met": ratio >= least} if least else {}
        yield {"group": "backups", "metric": metric, "unit": "s", "ours": ours, "ordinary": theirs, "ratio": ratio,
               **target}


def standby_rows(report: Report) -> Iterator[Report]:
    for metric, name, most in (("share fetched after 1 % has changed", "fetched_share", FETCHED_SHARE_MAX),
                               ("time until QEMU starts, ten times the data / once", "start_ratio", START_RATIO_MAX)):
        yield {"group": "standby", "metric": metric, "unit": "", "ours": report[name], "target": f"<= {most:g}",
               "met": report[name] <= most}


def large_index_rows(report: Report) -> Iterator[Report]:
    for task in ("browse", "restore", "standby"):
        yield {"group": "large index", "metric": f"{task}: traffic / size of the index", "unit": "",
               "ours": report[task]["downloads"], "target": "<= 2.5", "met": report[task]["downloads"] <= 2.5}


def disks_rows(report: Report) -> Iterator[Report]:
    for what, ours, theirs, ratio, target in report["results"]:
        yield {"group": "disk of a guest", "metric": what, "unit": "us", "ours": ours, "ordinary": theirs,
               "ratio": ratio, "target": target, "met": is_met(ratio, target)}
    during, without = map(statistics.median, zip(*report["longest_us"]))
    yield {"group": "disk of a guest", "metric": "two replicas: longest synced write during a snapshot, vs. without",
           "unit": "us", "ours": during, "ordinary": without}
    before, after = report["guard_kib"]
    yield {"group": "disk of a guest", "metric": "a guard's memory after large reads, vs. before", "unit": "KiB",
           "ours": after, "ordinary": before, "ratio": after / before, "target": f"<= {GUARD_GROWTH} x",
           "met": after / before <= GUARD_GROWTH}


def network_rows(report: Report) -> Iterator[Report]:
    for what, unit, ours, bridge, ratio, target in report["results"]:
        metric = "  round trip" if unit == "us" else f"{what}: throughput"
        yield {"group": "network", "metric": metric, "unit": unit, "ours": ours, "ordinary": bridge,
               "ratio": ratio, "target": target, "met": is_met(ratio, target)}


def many_nodes_rows(report: Report) -> Iterator[Report]:
    for what, value, ratio, target in report["results"]:
        text = None if target is None else f">= {target:g} x"
        yield {"group": "many nodes", "metric": what, "unit": "", "ours": value, "ordinary": value / ratio,
               "ratio": ratio, "target": text, "met": None if text is None else is_met(ratio, text)}


def large_snapshot_rows(report: Report) -> Iterator[Report]:
    for what, unit, value, target in report["results"]:
        yield {"group": "large snapshot", "metric": what, "unit": unit, "ours": value, "target": f"<= {target:g}",
               "met": value <= target}


# ---------------------------------------------------------------- the whole table

# These may be absent: they cannot run on every host, or (the first two) take too long for scripts/bench.
OPTIONAL = ("large_snapshot", "cluster_size", "network", "suspend", "screen", "many_viewers", "imports", "limits",
            "warm", "web_ui", "stacks", "many_vms", "nomad", "against_release", "against_raft", "terraform_plan",
            "rebuilds", "against_ceph", "distant_replica")
END_TO_END: dict[str, Callable[[Report], Iterable[Report]]] = {
    "compare": lambda report: [*end_to_end_rows(report), *memory_rows(report)], "availability": availability_rows,
    "catching_up": catching_up_rows, "forwarding": forwarding_rows, "beside_lists": beside_lists_rows,
    "images": images_rows, "disks": disks_rows, "backups": backups_rows, "standby": standby_rows,
    "network": network_rows, "many_nodes": many_nodes_rows, "cluster_size": many_nodes_rows, "events": events_rows,
    "suspend": suspend_rows, "warm": warm_rows, "permissions": permissions_rows, "large_snapshot": large_snapshot_rows,
    "against_raft": against_raft_rows, "large_index": large_index_rows,
    **dict.fromkeys(("hotpaths", "against_ceph", "distant_replica"), lambda report: report["rows"]),
    **dict.fromkeys(("screen", "many_viewers", "imports", "limits", "rebuilds", "http_api", "migrations", "web_ui",
                     "stacks", "terraform_plan", "many_vms", "long_lists"), paired_rows),
    **dict.fromkeys(("nomad", "against_release"), metric_rows)}


def rows_of(directory: pathlib.Path) -> list[Report]:
    rows: list[Report] = []
    for name, to_rows in END_TO_END.items():
        path = directory / f"{name}.json"
        if path.exists():
            found = to_rows(json.loads(path.read_text()))
        elif name in OPTIONAL:
            found = [{"metric": f"not run: tests/bench/e2e/{name}.py", "unit": "", "target": None, "met": None}]
        else:
            found = [{"metric": "all results", "target": "to be run", "met": False, "missing": True}]
        rows += [{"group": name.replace("_", " "), "program": name, **row} for row in found]
    return rows + [{"program": f"{row['group']}_bench", **row} for row in hot_path_rows(directory)]


def cells(r: Report) -> tuple[str, ...]:
    if r.get("missing"):
        return (r["group"], r["metric"], r.get("unit", ""), "missing", "", "", "", "", r["target"], "NO")
    met = {None: "", True: "yes", False: "NO"}[r.get("met")]
    numbers = [short(r.get(c)) for c in ("ours", "ordinary", "etcd", "floor")]
    ratio = "" if r.get("ratio") is None else f"{r['ratio']:.3g}"
    return (r["group"], r["metric"], r["unit"], *numbers, ratio, r.get("target") or "", met)


def print_table(rows: list[Report]) -> None:
    lines = [tuple(c.upper() for c in COLUMNS), *map(cells, rows)]
    widths = [max(map(len, column)) for column in zip(*lines)]
    for line in lines:
        print("  ".join(t.ljust(w) if i in (0, 1, 2, 9) else t.rjust(w)
                        for i, (t, w) in enumerate(zip(line, widths))).rstrip())
    with_target = [r for r in rows if r.get("met") is not None]
    print(f"{sum(r['met'] for r in with_target)} of {len(with_target)} targets met, "
          f"and {sum(r.get('target') == LIMIT for r in rows)} results at a limit")


def write_details(directory: pathlib.Path) -> None:
    lines = []
    for group, results in load_benchmarks(directory).items():
        for r in results:
            counters = " ".join(f"{k}={short(v)}" for k, v in r.items()
                                if isinstance(v, float) and k not in ("real_time", "cpu_time"))
            lines.append(f"{group:10} {r['name']:50} {r['real_time']:12.4g} {r['time_unit']}  {counters}")
    (directory / "details.txt").write_text("\n".join(lines) + "\n")


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("directory", type=pathlib.Path)
    parser.add_argument("--json", type=pathlib.Path, default=None, help="write the rows here")
    parser.add_argument("--partial", action="store_true", help="leave out the benchmarks that were not run")
    options = parser.parse_args(arguments)
    rows = rows_of(options.directory)
    if options.partial:
        rows = [row for row in rows if row.get("ours") is not None or row.get("ratio") is not None]
    print_table(rows)
    write_details(options.directory)
    for path in sorted(options.directory.glob("*.json")):
        age = time.time() - path.stat().st_mtime
        if age > 900 and path != options.json:
            print(f"{path.name} is from an earlier run ({age / 60:.0f} min ago)")
    if options.json:
        options.json.write_text(json.dumps({"time": int(time.time()), "rows": rows}, indent=1) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
