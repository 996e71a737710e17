#!/usr/bin/env python3
"""The data directories of every release open, and the cluster gives the answers that the release gave (README.md).

Most of the time is spent waiting: a node that starts from a copied data directory gets no VMs until its previous lease
has expired.
"""
import json
import pathlib
import re
import subprocess
import sys
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "integration/lib"))
from harness import BIN, Case, Cluster, Exited, Node, eventually, run  # noqa: E402
from released import LEVEL_MIN, RELEASES, program, why_unavailable  # noqa: E402
from session import Session  # noqa: E402
from suite import full, main  # noqa: E402

RECORDINGS = pathlib.Path(__file__).with_name("recordings")
ADDRESSES = {1: "127.0.0.1:17901", 2: "127.0.0.1:17902", 3: "127.0.0.1:17903"}  # they are part of the recorded state
SETTINGS = {1: ["--label", "zone=west"]}  # a node registers its settings at each start
ANSWER_SECONDS = 20


def contains(found: Any, expected: Any) -> bool:
    """Whether `found` has every member and element of `expected`. It may have more."""
    if isinstance(expected, dict):
        return isinstance(found, dict) and all(key in found and contains(found[key], expected[key]) for key in expected)
    if isinstance(expected, list):
        return isinstance(found, list) and all(any(contains(one, part) for one in found) for part in expected)
    return found == expected


def ask(command: str | dict[str, Any]) -> Any:
    line = command if isinstance(command, str) else json.dumps(command)
    return json.loads(run("ctl", "--connect", ",".join(ADDRESSES.values()), "--jsonl", stdin=line + "\n")[1] or "{}")


def wrong_answer(question: dict[str, Any]) -> str | None:
    """Repeats a question until it gets the recorded answer. Returns the last answer if it never does."""
    deadline = time.monotonic() + question.get("seconds", ANSWER_SECONDS)
    is_retry = isinstance(question["ask"], dict) and "seq" in question["ask"]  # the first answer must be the old one
    while not contains(answer := ask(question["ask"]), question["answer"]):
        if is_retry or time.monotonic() > deadline:
            return f"{question['ask']}: expected {json.dumps(question['answer'])}, got {json.dumps(answer)}"
        time.sleep(0.5)
    return None


def cluster_in(directory: pathlib.Path) -> Cluster:
    """Returns the three nodes of a recording, without starting them."""
    cluster = Cluster(directory, [])
    for number, address in ADDRESSES.items():
        node = Node(directory, number, SETTINGS.get(number, []))
        node.data, node.address = directory / f"node-{number}", address
        cluster.nodes.append(node)
    return cluster


def unpack(archive: pathlib.Path, directory: pathlib.Path) -> Cluster:
    directory.mkdir()
    subprocess.run(["tar", "--zstd", "-xf", archive, "-C", directory], check=True)
    return cluster_in(directory)


def start(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.start()
    eventually("the cluster answers", lambda: ask("kv get once").get("op") == "ok")


class StoredData(Case):
    def unpack(self, release: str) -> Cluster:
        self.clusters.append(unpack(RECORDINGS / f"data-{release}.tar.zst", self.directory / release))
        return self.clusters[-1]

    def test_the_data_of_every_release_gives_the_recorded_answers(self) -> None:
        for release in RELEASES:
            with self.subTest(release):
                questions = json.loads((RECORDINGS / f"data-{release}.json").read_text())
                self.assertTrue(questions)
                cluster = self.unpack(release)
                try:
                    start(cluster)
                    self.assertEqual([wrong for wrong in map(wrong_answer, questions) if wrong], [])
                finally:
                    cluster.end()

    def leave_uncommitted_tail(self, cluster: Cluster, release: str) -> Node:
        """Runs the release, and ends it with an entry that only the leader has. Returns that node."""
        for node in cluster:
            node.program = program(release)
        start(cluster)
        leader = cluster.leader()
        with Session([leader]) as client:
            self.assertEqual(client.ask("kv put committed 1")["op"], "ok")
            for node in cluster:
                if node is not leader:
                    node.kill()
            self.assertNotEqual(client.ask("kv put tail 1 --timeout 1")["op"], "ok")
        cluster.end()
        return leader

    def test_a_majority_opens_the_first_release_with_an_uncommitted_tail(self) -> None:
        self.check_majority(RELEASES[0])

    @full
    def test_a_majority_opens_each_later_release_with_an_uncommitted_tail(self) -> None:
        for release in RELEASES[1:]:
            with self.subTest(release):
                try:
                    self.check_majority(release)
                finally:
                    for cluster in self.clusters:
                        cluster.end()

    def check_majority(self, release: str) -> None:
        if reason := why_unavailable(release):
            self.skipTest(reason)
        cluster = self.unpack(release)
        leader = self.leave_uncommitted_tail(cluster, release)
        second, missing = (node for node in cluster if node is not leader)
        for node in cluster:
            node.program = BIN
        leader.start()
        second.start()
        eventually("the tail is committed, since only its node can lead", lambda: ask("kv get tail")["op"] == "ok")
        questions = json.loads((RECORDINGS / f"data-{release}.json").read_text())
        reads = [one for one in questions  # except those about the nodes, and those that wait for a VM's start
                 if re.match(r"(?!node)\w+ (list|show)\b", str(one["ask"])) and "seconds" not in one]
        self.assertTrue(reads)
        self.assertEqual([wrong for wrong in map(wrong_answer, reads) if wrong], [])
        cluster.ok("vm", "create", "new", "--protection", "on", "--stopped")
        status = cluster.ok("cluster", "status")
        self.assertEqual(status["level"], LEVEL_MIN)
        self.assertIn(missing.number, status["behind"])
        self.assertEqual(len(set(cluster.digests())), 1)
        missing.start()
        eventually("the missing member has caught up", lambda: missing.ctl("vm", "show", "new", "--stale")[0] == 0)
        self.assertEqual(len(set(cluster.digests())), 1)

    def test_lost_data_is_noticed(self) -> None:
        questions = json.loads((RECORDINGS / f"data-{RELEASES[0]}.json").read_text())
        [listing] = [{**question, "seconds": 0} for question in questions if question["ask"] == "kv list app/"]
        start(self.unpack(RELEASES[0]))
        eventually("the keys are listed", lambda: wrong_answer(listing) is None)
        for damage in ("kv put app/2 other", "kv delete app/2"):
            self.assertEqual(ask(damage)["op"], "ok")
            self.assertIn("kv list app/: expected", wrong_answer(listing) or "")

    def test_a_format_that_the_program_does_not_know_is_noticed(self) -> None:
        cluster = self.unpack(RELEASES[0])
        owner = cluster.node(1).data / "node.json"
        owner.write_text(json.dumps({**json.loads(owner.read_text()), "format": 99}))
        with self.assertRaises(Exited):
            start(cluster)


@full
class Recording(Case):
    def test_the_current_program_can_be_recorded_once(self) -> None:
        record = [str(RECORDINGS.with_name("record")), "next", BIN, str(self.directory)]
        subprocess.run(record, check=True)
        self.assertIn("payroll", (self.directory / "data-next.json").read_text())
        self.assertIn("vm create", json.loads((self.directory / "interface-next.json").read_text())["commands"])
        self.assertIn("must not change", subprocess.run(record, capture_output=True, text=True, check=False).stderr)


if __name__ == "__main__":
    main()
