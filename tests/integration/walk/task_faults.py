"""Lets a task with several steps lose its client, and then meet one of FAULTS at one of its steps.

The task belongs to a user of its own, who can lose her role. Whatever happens, it must end in a state that the fault
allows, leave no VM locked, and be a problem if it has failed halfway. The caller checks the VMs and their disks.
"""
import contextlib
import dataclasses
import json
import subprocess
import time
from collections.abc import Callable

from harness import BIN, Exited, Timeout, environment, eventually, run

USER = "leaver"
SECONDS = 90


class TaskRun:
    """One command that starts a task of this kind. `busy_node` is lost if the task has no job at that moment."""

    def __init__(self, cluster, kind, words, busy_node):
        self.cluster, self.kind, self.words, self.busy_node = cluster, kind, words, busy_node
        self.env, self.id, self.leader = None, None, None
        self.refusal = None  # the error of a command that has started no task
        self.has_met_fault = False  # the task can end before the chosen step is seen
        self.has_killed_node = False
        self.has_lost_host = False  # on a busy machine, a restart can take so long that the node counts as down
        self.end = {"state": "done", "steps": []}

    def steps_in(self, *states):
        """Returns the first words of the steps that have ended in one of these states."""
        return {step["what"].split()[0] for step in self.end["steps"] if step["state"] in states}

    def read(self, *words):
        """Outlasts an election."""
        return eventually(f"{words} is answered", lambda: self.cluster.ctl(*map(str, words))[1].get("result"), SECONDS)

    def shown(self, task=None):
        return self.read("task", "show", task or self.id)

    def running_tasks(self):
        return self.read("task", "list")["tasks"]

    def wait_for_end(self, task=None, seconds=SECONDS):
        eventually(lambda: f"the task ends: {self.shown(task)}", lambda: self.shown(task)["state"] != "running",
                   seconds)
        return self.shown(task)

    def start_and_kill_client(self):
        with subprocess.Popen([BIN, "ctl", "-o", "json", *self.words], env=environment(**self.env),
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as client:
            try:
                deadline = time.monotonic() + SECONDS
                while not self.id and client.poll() is None:
                    assert time.monotonic() < deadline, f"{self.words} starts no task"
                    self.id = next((task["id"] for task in self.running_tasks() if task["kind"] == self.kind), None)
                    time.sleep(0.01)
            finally:
                client.kill()
            if not self.id:
                answer = json.loads(client.stdout.read())
                self.id, self.refusal = answer.get("result", {}).get("task"), answer.get("error")

    def reach_a_step(self, chance):
        """Returns false if the task has ended first. Most last steps take no time, so they are not waited for."""
        steps = chance.randrange(max(1, self.shown()["total_steps"] - 1))
        time.sleep(chance.random() ** 3 / 4)
        deadline = time.monotonic() + SECONDS
        while (shown := self.shown())["state"] == "running" and shown["done_steps"] < steps:
            assert time.monotonic() < deadline, f"the task does not proceed: {shown}"
            time.sleep(0.01)
        return shown["state"] == "running"

    def meet(self, fault, chance):
        self.cluster.ok("access", "grant", USER, "admin", "--tenant", "*")
        self.env = {**self.cluster.client_env, "BLIXARD_TOKEN": self.cluster.ok("token", "create", USER)["token"],
                    "BLIXARD_CONNECT": ",".join(node.address for node in self.cluster.running())}
        self.leader = self.cluster.leader()
        self.start_and_kill_client()
        if self.id:
            self.has_met_fault = self.reach_a_step(chance)
            if self.has_met_fault:
                fault.inject(self)
            self.end = self.wait_for_end()
            if self.has_killed_node:
                lost = self.read("event", "list", "--kind", "node.down", "--from", self.id)["events"]
                self.has_lost_host = bool(lost)
            self.check_end("failed" if self.has_lost_host else fault.may_end if self.has_met_fault else "done")
        self.cluster.ok("access", "delete", USER)
        return self

    def check_end(self, may_end):
        assert self.end["state"] in ("done", may_end), f"the task has not survived: {self.end['error']}"
        assert not self.steps_in("pending", "running"), f"a finished task has open steps: {self.end}"
        assert not any(vm["task"] for vm in self.read("vm", "list")["vms"]), f"a VM is still locked: {self.end}"
        is_problem = any(problem["kind"] == "task.failed" for problem in self.read("problem", "list")["problems"])
        if self.end["state"] != "failed" or self.steps_in("done"):
            assert is_problem == (self.end["state"] == "failed"), f"task.failed is {is_problem} after {self.end}"
        if is_problem:
            self.cluster.ok("task", "cancel", str(self.id))

    # ---------------------------------------------------------------- the faults

    def node_of_job(self):
        jobs = [task["node"] for task in self.running_tasks() if task["part_of"] == self.id and task["node"]]
        return self.cluster.node(jobs[0] if jobs else self.busy_node)

    def start_again(self, node):
        self.has_killed_node = True
        try:
            node.start()
        except Exited:
            if self.kind != "removal" or node.number != self.busy_node:
                raise

    def restart(self, node):
        node.kill()
        self.start_again(node)

    def lose_host(self):
        """The host stays down until the cluster has noticed it, and has had time to go on without it."""
        def is_down():
            nodes = self.read("cluster", "status")["nodes"]
            return all(one["state"] == "down" for one in nodes if one["id"] == node.number)

        node = self.node_of_job()
        node.end()
        eventually(f"node {node.number} is down", is_down, SECONDS)
        with contextlib.suppress(Timeout):
            self.wait_for_end(seconds=5)
        self.start_again(node)

    def repeat(self):
        """While the task runs, the same command gets that task, or finds that its last step leaves nothing to do."""
        answer = json.loads(run("ctl", "-o", "json", *self.words, "--no-wait", env=self.env, timeout=SECONDS)[1])
        task = answer.get("result", {}).get("task")
        if answer["op"] != "ok" or task not in (None, self.id):
            assert self.shown()["state"] != "running", f"a repeat has not got task {self.id}: {answer}"
        if task:
            assert (end := self.wait_for_end(task))["state"] == "done", f"a repeat has failed: {end}"


@dataclasses.dataclass
class Fault:
    inject: Callable[[TaskRun], object]
    may_end: str = "done"  # the task's state afterwards, unless it is done anyway


FAULTS = {
    "client": Fault(lambda task: None),
    "leader": Fault(lambda task: task.restart(task.leader)),
    "node": Fault(lambda task: task.restart(task.node_of_job())),
    "host": Fault(TaskRun.lose_host, "failed"),
    "repeat": Fault(TaskRun.repeat),
    "cancel": Fault(lambda task: task.cluster.ctl("task", "cancel", str(task.id)), "cancelled"),
    "revoke": Fault(lambda task: task.cluster.ok("access", "revoke", USER), "failed"),
}
