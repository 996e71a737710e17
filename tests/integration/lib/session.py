"""Wraps `blixard ctl --jsonl`. Many requests can be outstanding, and responses are matched to them by id."""
import json
import queue
import subprocess
import threading

from program import BIN, TIMEOUT, environment


class Session:
    """One ctl process, which tries the given nodes in order.

    Several threads may call `ask`; each waits for its own response.
    """

    def __init__(self, nodes, timeout=None, env=None):
        """`env` holds the credentials, by default those of the first node's client."""
        nodes = list(nodes)
        flags = ["--timeout", str(timeout)] if timeout else []
        self.process = subprocess.Popen(
            [BIN, "ctl", "--connect", ",".join(n.address for n in nodes), *flags, "--jsonl"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
            env=environment(**(env or getattr(nodes[0], "client_env", {}))),
        )
        self.lock = threading.Lock()
        self.waiting, self.next_id = {}, 0
        self.strays = []  # responses that match no request; must stay empty
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def _read(self):
        for line in self.process.stdout:
            answer = json.loads(line)
            with self.lock:
                box = self.waiting.pop(answer.get("id"), None)
            if box is None:
                self.strays.append(answer)
            else:
                box.put(answer)
        with self.lock:
            boxes, self.waiting = list(self.waiting.values()), {}
        for box in boxes:
            box.put(None)

    def send(self, command, **more):
        """Sends one command (a line, or a list of words) and returns the queue that will receive its response."""
        return self.send_all([command], **more)[0]

    def send_all(self, commands, **more):
        """Sends several commands in one write, and returns their queues."""
        boxes, lines = [queue.Queue() for _ in commands], []
        with self.lock:
            for command, box in zip(commands, boxes, strict=True):
                self.next_id += 1
                self.waiting[self.next_id] = box
                lines.append(json.dumps({"id": self.next_id, "cmd": command, **more}) + "\n")
            self.process.stdin.write("".join(lines))
            self.process.stdin.flush()
        return boxes

    def ask(self, command, **more):
        """Sends one command and waits for its response."""
        answer = self.send(command, **more).get(timeout=TIMEOUT)
        if answer is None:
            raise AssertionError(f"ctl exited without responding to {command}")
        return answer

    def kill(self):
        self.process.kill()
        self.close()

    def close(self):
        """Closes the input, waits for outstanding requests to finish, and returns the exit code."""
        with self.lock:
            if not self.process.stdin.closed:
                self.process.stdin.close()
        try:
            code = self.process.wait(TIMEOUT)
        finally:
            if self.process.poll() is None:
                self.process.kill()
                self.process.wait()
        self.reader.join(TIMEOUT)
        self.process.stdout.close()
        return code


class KeptSessions:
    """Runs the reads of all tests on kept connections. Most reads are polls, and a new client with its TLS handshake
    costs far more than the read.
    """

    LIMIT = 8
    VERBS = ("get", "list", "show", "status")
    EXIT_CODES = {"ok": 0, "not_found": 3, "no_leader": 5, "unavailable": 5, "timeout": 7}

    def __init__(self):
        self.lock, self.idle = threading.Lock(), []  # (key, session), the most recently used last

    def read(self, nodes, words):
        """Returns (exit code, JSON response), or None if the command needs a client of its own."""
        is_read = len(words) > 1 and words[1] in self.VERBS and not {"--exit-code", "--follow"} & set(words)
        if not is_read or not nodes or not all(getattr(n, "login", None) and n.is_running() for n in nodes):
            return None
        key = ([(n.address, n.pid) for n in nodes], dict(nodes[0].client_env))
        with self.lock:
            at = next((i for i, (its_key, _) in enumerate(self.idle) if its_key == key), None)
            session = Session(nodes) if at is None else self.idle.pop(at)[1]
        try:
            answer = session.ask([str(word) for word in words])
        except BaseException:
            session.kill()
            raise
        del answer["id"]
        code = self.EXIT_CODES.get(answer["error"]["code"] if "error" in answer else answer["op"])
        if code not in (0, 3):  # a new client might choose another node
            session.kill()
        else:
            with self.lock:
                self.idle.append((key, session))
            self.close(keep=self.LIMIT)
        return None if code is None else (code, answer)

    def close(self, keep=0):
        with self.lock:
            while len(self.idle) > keep:
                self.idle.pop(0)[1].kill()
