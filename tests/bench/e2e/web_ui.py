#!/usr/bin/env python3
"""Measures the web UI with 10,000 VMs: how soon its VM list is usable, and what twenty open pages cost the writes.

    web_ui.py --bin BLIXARD [--smoke] [--json FILE]

Chromium loads the list with an empty cache, and the time ends when the rows are in the document.

Twenty browsers would take this host's cores away from the nodes. The benchmark therefore records the requests of one
Chromium on the overview and on the VM list, and replays each recording ten times over, with an event stream for each
page. All pages use the leader. A VM is changed ten times a second throughout, so the pages never stop refreshing.
Puts come from `bench kv` with 64 clients, alternately with and without the pages.

Exits with 0 if the benchmark ran (even if it missed a target), and with 1 on an error.
"""
from __future__ import annotations

import argparse
import contextlib
import http.client
import itertools
import math
import pathlib
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from compare import LIBRARY, Failed, Report, eprint
from on_cluster import bench, parser_of, result_of, run
from with_qemu import Metric, print_metrics

if TYPE_CHECKING:
    from harness import Cluster, Node  # imported later at run time, once compare.py has set sys.path

Recording = list[tuple[float, str]]  # seconds since its start, and the path of a request
PAGES = 20
LOAD_SECONDS = 2
CONNECT_SECONDS = 0.4  # the pages open their 40 connections before the load starts
NOTE_FIRST_ROW = """new MutationObserver(() => {
    if (document.querySelector('.rows .row')) window.usableMs ??= performance.now();
}).observe(document, { childList: true, subtree: true });"""
SORT_BY_CPU = """const [done] = arguments, began = performance.now();
    new MutationObserver(() => {
        if (document.querySelector('.head .col-cpu [data-shape=up]')) done(performance.now() - began);
    }).observe(document, { childList: true, subtree: true, attributes: true });
    document.querySelector('.head .col-cpu').click();"""
TRANSFERRED = """return ['navigation', 'resource'].flatMap(type => performance.getEntriesByType(type))
    .reduce((sum, entry) => sum + entry.transferSize, 0)"""
REQUESTS_SINCE = """return performance.getEntriesByType('resource').filter(entry => entry.startTime >= arguments[0])
    .map(entry => [(entry.startTime - arguments[0]) / 1000, entry.name.slice(location.origin.length)])"""


@contextlib.contextmanager
def in_threads(*works: Callable[[threading.Event], None]) -> Iterator[None]:
    """Runs each function until its event is set, at the end of the block."""
    stop, errors = threading.Event(), []

    def guarded(work: Callable[[threading.Event], None]) -> None:
        try:
            work(stop)
        except (AssertionError, Failed, OSError) as error:
            errors.append(error)

    threads = [threading.Thread(target=guarded, args=(work,)) for work in works]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    if errors:
        raise Failed(repr(errors[0]))


def change_a_vm(node: Node, stop: threading.Event) -> None:
    import api
    with contextlib.closing(api.Api(node.url)) as client:
        for n in itertools.count():
            client.ok("vm/set", name="vm-0", label=[f"n={n}"], fields="name")
            if stop.wait(0.1):
                return


def replay(node: Node, recording: Recording, seconds: float, phase: float, stop: threading.Event) -> None:
    """Repeats a recording that lasted `seconds`, starting `phase` seconds into it."""
    import api
    began = time.monotonic() - phase
    with contextlib.closing(api.Events(api.Api(node.url), coalesce="true")), \
            contextlib.closing(http.client.HTTPConnection(node.http)) as connection:
        for repeat in itertools.count():
            for at, path in recording:
                if repeat * seconds + at < phase:
                    continue
                if stop.wait(began + repeat * seconds + at - time.monotonic()):
                    return
                connection.request("GET", path)
                if not (body := connection.getresponse().read()).startswith(b'{"op":"ok"'):
                    raise Failed(f"{path}: {body[:200]!r}")


def first_load(browser: Any, node: Node, options: argparse.Namespace) -> list[Metric]:
    from harness import eventually
    browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=NOTE_FIRST_ROW)
    times = []
    for _ in range(options.loads):
        browser.go("about:blank")
        browser.devtools("Network.clearBrowserCache")
        browser.go(f"{node.url}/#/vms")
        times.append(eventually("the list has rows", lambda: browser.run("return window.usableMs")) / 1000)
    browser.sees(f"^{options.vms:,} VMs$", "h1")
    transferred = browser.run(TRANSFERRED)
    sorting_ms = browser.call("/execute/async", {"script": SORT_BY_CPU, "args": []})
    return [Metric(f"until the list of {options.vms:,} VMs is usable", "s", statistics.median(times), None, "<= 1"),
            Metric("transferred for it, with the web UI's own files", "MB", transferred / 1e6, None, "<= 1"),
            Metric("until it is sorted by CPU, which needs all VMs", "s", sorting_ms / 1000, None, "<= 1")]


def record(browser: Any, node: Node, path: str, options: argparse.Namespace) -> Recording:
    browser.go(f"{node.url}/#/{path}")
    load = bench(options.bin, [node], 64, options.seconds + 2)
    time.sleep(2)
    began = browser.run("performance.clearResourceTimings(); return performance.now()")
    result_of(load)
    requests = [(at, url) for at, url in browser.run(REQUESTS_SINCE, began) if at < options.seconds]
    if not requests:
        raise Failed(f"the screen '{path}' has not refreshed")
    return requests


def cost_of_pages(node: Node, recordings: list[Recording], options: argparse.Namespace) -> list[Metric]:
    def page(n: int) -> Callable[[threading.Event], None]:
        return lambda stop: replay(node, recordings[n % 2], options.seconds, options.seconds * n / PAGES, stop)

    def rate(pages: int) -> float:
        with in_threads(*map(page, range(pages))):
            time.sleep(CONNECT_SECONDS)
            return float(result_of(bench(options.bin, [node], 64, LOAD_SECONDS))["ops_per_second"])

    ratios = []
    for number in range(options.rounds):
        rates = {pages: rate(pages) for pages in (0, PAGES)[:: -1 if number % 2 else 1]}
        ratios.append(rates[PAGES] / rates[0])
    requests = PAGES / 2 * sum(map(len, recordings)) / options.seconds
    # Single pairs vary by more than the target allows, so the median needs a confidence interval.
    outside = max(0, int(len(ratios) / 2 - math.sqrt(len(ratios))) - 1)
    ratios.sort()
    eprint(f"95 % confidence interval of the median: {ratios[outside]:.3f} to {ratios[-1 - outside]:.3f}")
    return [Metric(f"puts with {PAGES} open pages / without", "", statistics.median(ratios), None, ">= 0.95"),
            Metric("  their requests", "/s", requests, None, None)]


def measure(cluster: Cluster, options: argparse.Namespace) -> Report:
    sys.path.insert(0, str(LIBRARY.parent / "page"))
    from browser import Browser
    node = cluster.leader()
    lines = (f"vm create vm-{n} --stopped --label app=app-{n % 50} --label env=prod\n" for n in range(options.vms))
    subprocess.run([options.bin, "ctl", "--jsonl", "--strict", "--connect", node.address], input="".join(lines),
                   text=True, stdout=subprocess.DEVNULL, check=True, timeout=600)
    browser = Browser(pathlib.Path(cluster.directory))
    try:
        browser.screen(1280, 800)
        results = first_load(browser, node, options)
        with in_threads(lambda stop: change_a_vm(node, stop)):
            recordings = [record(browser, node, path, options) for path in ("", "vms")]
    finally:
        browser.end()
    with in_threads(lambda stop: change_a_vm(node, stop)):
        return {"results": results + cost_of_pages(node, recordings, options), "recordings": recordings}


def options_of(arguments: Sequence[str]) -> argparse.Namespace:
    options = parser_of(__doc__, "one round with 100 VMs").parse_args(arguments)
    options.vms, options.loads, options.rounds = (100, 1, 1) if options.smoke else (10000, 5, 41)
    options.seconds = 6 if options.smoke else 10  # of a recording; a busy cluster reports a change every 5 s
    return options


if __name__ == "__main__":
    sys.exit(run("web_ui.py", options_of(sys.argv[1:]), measure, print_metrics))
