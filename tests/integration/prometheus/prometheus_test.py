#!/usr/bin/env python3
"""Has a real Prometheus scrape three real nodes with the manual's configuration, and runs an operator's queries.

Needs BLIXARD_BIN (ctest sets it), and Debian's prometheus package for prometheus and promtool. Every wait polls
until a deadline. Everything listens on 127.0.0.1, and only processes started here are killed.
"""
import http.server
import json
import math
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Cluster, fetch, free_port, full, main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
DASHBOARD = ROOT / "metrics/alerts/dashboard.json"
RULES = ROOT / "metrics/alerts/rules.yml"
MANUAL = ROOT / "apps/manual/how-to/monitoring.md"
DEADLINE_SECONDS = 60
KEYS = 20


def eventually(what, condition, seconds=DEADLINE_SECONDS):
    """Polls `condition` until it returns a true value, and returns that value. Fails at the deadline."""
    end = time.monotonic() + seconds
    while True:
        result = condition()
        if result:
            return result
        if time.monotonic() > end:
            raise AssertionError(f"not within {seconds} s: {what() if callable(what) else what}")
        time.sleep(seconds / 600)


def panel_queries(cluster):
    """Returns the panel's title and the expression of each of the dashboard's queries."""
    panels = [panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["type"] != "row"]
    return [(panel["title"], target["expr"].replace("$cluster", cluster))
            for panel in panels for target in panel["targets"] or [{"expr": "the_panel_has_no_query"}]]


class ExamplePage(http.server.BaseHTTPRequestHandler):
    """Serves a sample /metrics/vms page with series that a process VM lacks: guest, agent, NICs, replicas and backups.
    Unit tests check that these files match what a node writes.
    """

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        for part in ("stats/page.txt", "consensus/backup_page.txt"):
            self.wfile.write((ROOT / "tests/unit" / part).read_bytes())

    def log_message(self, *_):
        pass


class Prometheus:
    """A Prometheus with the manual's configuration after `settings`. From `example` it scrapes only /metrics/vms."""

    def __init__(self, directory, targets, example, settings):
        self.address = f"127.0.0.1:{free_port()}"
        config = directory / "prometheus.yml"
        [text] = re.findall(r"(?s)```yaml\n(.*?)```", MANUAL.read_text())
        for addresses in (targets, [*targets, example]):
            text = text.replace("['127.0.0.1:9464']", json.dumps(addresses), 1)
        config.write_text(settings + text.replace("/usr/share/blixard/alerts", str(RULES.parent)))
        subprocess.run(["promtool", "check", "config", config], check=True, stdout=subprocess.DEVNULL)
        self.log = open(directory / "prometheus.log", "wb")
        self.process = subprocess.Popen(
            ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={directory / 'tsdb'}",
             f"--web.listen-address={self.address}", "--log.level=warn"],
            stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)

    def samples(self, query):
        status, body = fetch(self.address, "/api/v1/query?" + urllib.parse.urlencode({"query": query}))
        return json.loads(body)["data"]["result"] if status == 200 else []

    def query(self, query):
        """Returns the samples of an instant query as floats."""
        return [float(sample["value"][1]) for sample in self.samples(query)]

    def close(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(timeout=30)
            except subprocess.TimeoutExpired:
                self.process.kill()
        self.process.wait()
        self.log.close()


class Scraped(unittest.TestCase):
    settings = ""  # for Prometheus

    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(tempfile.mkdtemp(prefix="blixard-prometheus."))
        cls.addClassCleanup(shutil.rmtree, cls.directory, ignore_errors=True)
        cls.nodes = Cluster(cls.directory, ["--vm-metrics", "on"])  # as the manual says for the dashboard
        cls.addClassCleanup(cls.nodes.end)
        for _ in range(3):
            cls.nodes.add()
        cls.nodes.wait_ready()
        example = http.server.HTTPServer(("127.0.0.1", 0), ExamplePage)
        threading.Thread(target=example.serve_forever, daemon=True).start()
        cls.addClassCleanup(example.server_close)
        cls.addClassCleanup(example.shutdown)
        cls.prometheus = Prometheus(cls.directory, [node.metrics for node in cls.nodes],
                                    f"127.0.0.1:{example.server_port}", cls.settings)
        cls.addClassCleanup(cls.prometheus.close)
        for key in range(KEYS):
            cls.nodes[key % 3].ok("kv", "put", f"key{key}", "value")

    def ctl(self, *words):
        self.nodes[0].ok(*words)

    def wait_for_panels(self, seconds=DEADLINE_SECONDS):
        """Waits until each query has returned a number, for all clusters and for the manual's."""
        empty = panel_queries(".*") + panel_queries("main")

        def have_data():
            empty[:] = [one for one in empty if not any(map(math.isfinite, self.prometheus.query(one[1])))]
            if empty:
                self.ctl("kv", "put", "key0", "value")  # an idle cluster has no latencies
            return not empty
        eventually(lambda: f"these panels have data: {sorted(dict(empty))}", have_data, seconds)


@full
class DefaultInterval(Scraped):
    def test_each_panel_has_data_after_a_few_scrapes(self):
        self.ctl("vm", "create", "shown", "--backend", "process", "--command", "sleep 600")
        self.wait_for_panels(seconds=600)


class PrometheusTest(Scraped):
    """The tests run in the order of their names, because the last ones kill nodes."""

    settings = "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\n"

    def wait_for_value(self, query, expected):
        """Waits until the query returns exactly one sample, with the value `expected`."""
        eventually(lambda: f"{query} is {expected}; it is {self.prometheus.query(query)}",
                   lambda: self.prometheus.query(query) == [float(expected)])

    def wait_until_true(self, condition):
        """Waits until a PromQL comparison returns a sample, which means that it is true for some series."""
        eventually(condition, lambda: self.prometheus.query(condition))

    def test_1_all_nodes_are_scraped(self):
        self.wait_for_value('sum(up{job="blixard"})', 3)
        self.wait_for_value('sum(up{job="blixard-vms"})', 4)

        def errors():
            _, body = fetch(self.prometheus.address, "/api/v1/targets")
            return [target["lastError"] for target in json.loads(body)["data"]["activeTargets"]]

        # On a busy machine a single scrape may exceed its timeout of one second.
        eventually(lambda: f"no target has an error: {errors()}", lambda: errors() == [""] * 7)

    def test_1_there_is_one_leader_and_all_agree_on_it(self):
        self.wait_for_value("sum(blixard_raft_is_leader)", 1)
        self.wait_for_value("sum(blixard_raft_has_leader)", 3)
        self.wait_for_value('count(count_values("leader", blixard_raft_leader_id))', 1)
        self.wait_for_value("max(blixard_raft_term) - min(blixard_raft_term)", 0)
        self.wait_for_value('count(blixard_raft_members{kind="voter"} == 3)', 3)

    def test_1_commands_are_counted_at_each_stage(self):
        self.wait_for_value(f"count(blixard_state_keys == {KEYS})", 3)
        self.wait_until_true(f'sum(blixard_raft_proposals_total{{outcome="applied"}}) >= {KEYS}')
        self.wait_until_true(f"sum(blixard_raft_commit_duration_seconds_count) >= {KEYS}")
        self.wait_for_value("max(blixard_raft_applied_index) - min(blixard_raft_applied_index)", 0)
        self.wait_for_value("max(blixard_raft_commit_index) - min(blixard_raft_commit_index)", 0)
        self.wait_until_true("sum(blixard_router_forwarded_total) > 0")
        for metric in ("wal_fsync_duration_seconds_count", "wal_syncs_total", "wal_records_total",
                       "wal_written_bytes_total", "wal_sync_entries_count",
                       "state_apply_duration_seconds_count", "net_connections"):
            with self.subTest(metric):
                self.wait_for_value(f"count(blixard_{metric} > 0)", 3)

    def test_1_consensus_traffic_is_seen_by_class_and_peer(self):
        for name in ("sent", "received"):
            self.wait_for_value(f'count(blixard_router_{name}_total{{class="critical"}} > 0)', 3)
        self.wait_for_value('count(blixard_router_queued_frames{class="low"})', 3)
        self.wait_for_value("count(blixard_raft_follower_lag_entries)", 2)
        self.wait_for_value("sum(blixard_raft_follower_lag_entries)", 0)
        self.wait_until_true("count(blixard_raft_heartbeat_gap_seconds_count > 0) >= 2")

    def test_1_histograms_give_quantiles(self):
        p50 = ("histogram_quantile(0.5, sum by (le) "
               "(rate(blixard_raft_heartbeat_gap_seconds_bucket[30s])))")
        self.wait_until_true(f"{p50} > 0.001")
        self.wait_until_true(f"{p50} < 1")

    def test_1_the_inventory_is_the_same_on_every_node(self):
        self.wait_for_value('count(blixard_cluster_nodes{state="ready"} == 3)', 3)
        for resource in ("vcpus", "memory_bytes"):
            self.wait_until_true(f"min(blixard_cluster_capacity_{resource}) > 0")
            self.wait_for_value(f"max(blixard_cluster_capacity_{resource}) - "
                                f"min(blixard_cluster_capacity_{resource})", 0)
        self.wait_for_value("sum(blixard_cluster_vms)", 0)
        self.wait_until_true("min(blixard_vm_lease_remaining_seconds) > 0")

    def test_1_each_query_of_the_dashboard_shows_something(self):
        self.ctl("vm", "create", "shown", "--backend", "process", "--command", "sleep 600")
        self.wait_for_panels()
        self.check_panels_with_one_sample_a_minute()
        self.wait_for_value('blixard_vm_running{tenant="default",vm="shown"}', 1)
        self.wait_until_true('blixard_vm_host_memory_bytes{vm="shown"} > 1e5')
        self.wait_until_true('rate(blixard_vm_cpu_seconds_total{vm="shown"}[1m]) < 0.5')
        self.assertEqual(self.prometheus.query('blixard_vm_network_sent_bytes_total{vm="shown"}'), [])
        self.check_with_promtool("/metrics/vms")
        self.ctl("vm", "delete", "shown")
        self.wait_for_value("sum(blixard_cluster_vms)", 0)
        self.wait_for_value("count(blixard_vm_running)", 1)

    def check_panels_with_one_sample_a_minute(self):
        """Has promtool repeat the current samples at Prometheus's default interval, which takes no real time."""
        queries = panel_queries("main")
        names = {word for _, query in queries for word in re.findall(r"\w+", query)}
        series = [{"series": "{%s}" % ",".join(f"{key}={json.dumps(value)}" for key, value in one["metric"].items()),
                   "values": f"{one['value'][1]}x10"}
                  for one in self.prometheus.samples('{__name__=~"%s"}' % "|".join(names))]
        checks = [{"expr": f"group({query})", "eval_time": "9m30s", "exp_samples": [{"value": 1}]}
                  for _, query in queries]
        scenario = self.directory / "panels.yml"  # JSON is YAML
        scenario.write_text(
            json.dumps({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": checks}]}))
        checked = subprocess.run(["promtool", "test", "rules", scenario], capture_output=True, text=True, check=False)
        self.assertEqual(checked.returncode, 0, checked.stdout + checked.stderr)

    def test_1_a_real_problem_reaches_the_general_alert(self):
        self.ctl("quota", "set", "lab", "--vms", "1")
        self.ctl("vm", "create", "lab/only", "--stopped")
        self.wait_until_true('ALERTS{alertname="BlixardProblem",cluster="main",kind="quota.reached",severity="info"}')
        self.ctl("vm", "delete", "lab/only")
        self.wait_for_value("sum(blixard_cluster_vms)", 0)

    def test_1_each_vm_alert_matches_the_unhealthy_vm(self):
        conditions = re.findall(r"expr: >-\n +(.*\btenant, vm\b.*)", RULES.read_text())
        self.assertEqual(len(conditions), 5)
        for condition in conditions:
            self.wait_until_true(f'({condition}) and on (tenant, vm) blixard_vm_running{{tenant="shop",vm="db"}}')

    def test_1_processes_and_build_are_described(self):
        self.wait_for_value("count(count by (version) (blixard_build_info))", 1)
        self.wait_for_value("count(process_resident_memory_bytes > 1e6)", 3)
        self.wait_for_value("count(process_open_fds > 5)", 3)
        self.wait_for_value("count(time() - process_start_time_seconds < 600)", 3)
        self.wait_until_true("min(process_cpu_seconds_total) > 0")
        self.wait_until_true('sum(blixard_cache_entries{cache="summary"}) >= 0')

    def test_1_promtool_reports_no_problems(self):
        self.check_with_promtool("/metrics")

    def check_with_promtool(self, path):
        for node in self.nodes:
            status, text = fetch(node.metrics, path)
            self.assertEqual(status, 200)
            checked = subprocess.run(["promtool", "check", "metrics"], input=text, text=True,
                                     stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
            self.assertEqual((checked.returncode, checked.stdout), (0, ""))

    def test_2_another_leader_is_seen_when_the_leader_is_killed(self):
        is_leader = {node.number: "\nblixard_raft_is_leader 1\n" in fetch(node.metrics, "/metrics")[1]
                     for node in self.nodes}
        [leader] = [node for node in self.nodes if is_leader[node.number]]
        leader.kill()
        self.wait_for_value('sum(up{job="blixard"})', 2)
        self.wait_for_value("sum(blixard_raft_is_leader)", 1)
        self.wait_for_value("sum(blixard_raft_has_leader)", 2)
        for node in self.nodes:
            if node is not leader:
                eventually(f"node {node.number} is ready", node.is_ready)

    def test_3_a_node_without_a_quorum_is_live_but_not_ready_and_reports_why(self):
        running = [node for node in self.nodes if node.process.poll() is None]
        running[0].kill()
        last = running[1]
        eventually("the last node is not ready", lambda: fetch(last.metrics, "/readyz")[0] == 503)
        status, body = fetch(last.metrics, "/readyz")
        self.assertEqual(status, 503)
        answer = json.loads(body)
        self.assertIs(answer["ready"], False)
        self.assertTrue(answer["reasons"])
        self.assertEqual(fetch(last.metrics, "/livez")[0], 200)
        self.wait_for_value("sum(blixard_raft_is_leader)", 0)


if __name__ == "__main__":
    main()
