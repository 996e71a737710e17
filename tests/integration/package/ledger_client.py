"""A client of ledger_server.py that records every acknowledged commit, and so every outage.

It sends the next number at a fixed rate, each on a new connection and without waiting for the previous answer. A hung
connection therefore does not prolong the measured outage, which is exact to about INTERVAL_SECONDS.
"""
import concurrent.futures
import contextlib
import itertools
import socket
import threading
import time

INTERVAL_SECONDS = 0.25
CONNECT_SECONDS = 0.9  # less than the time after which TCP sends its SYN again
ANSWER_SECONDS = 10


class LedgerClient:
    def __init__(self, address: str, port: int) -> None:
        self._server = (address, port)
        self._answers: list[tuple[float, int]] = []  # (time.monotonic(), number); only appended to
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._send_numbers)

    def __enter__(self) -> "LedgerClient":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _send_numbers(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(int(2 * ANSWER_SECONDS / INTERVAL_SECONDS)) as threads:
            for number in itertools.count(1):
                if self._stopped.wait(INTERVAL_SECONDS):
                    return
                threads.submit(self._commit, number)

    def _commit(self, number: int) -> None:
        line = f"{number}\n".encode()
        with contextlib.suppress(OSError), socket.create_connection(self._server, CONNECT_SECONDS) as connection:
            connection.settimeout(ANSWER_SECONDS)
            connection.sendall(line)
            if connection.recv(32) == line:
                self._answers.append((time.monotonic(), number))

    def acknowledged(self) -> set[int]:
        return {number for _, number in self._answers[:]}

    def outages(self, since: float) -> list[float]:
        """Returns the seconds between consecutive acknowledgements from `since` until now, longest first."""
        times = [since, *sorted(at for at, _ in self._answers[:] if at > since), time.monotonic()]
        return sorted((later - earlier for earlier, later in itertools.pairwise(times)), reverse=True)
