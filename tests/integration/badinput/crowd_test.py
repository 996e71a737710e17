#!/usr/bin/env python3
"""Tests a node with many idle client connections. Excess clients are rejected, and they never deprive the log of a file
descriptor or other nodes of a connection.
"""
import pathlib
import resource
import socket
import sys
import threading
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import harness  # noqa: E402
import wire  # noqa: E402
from harness import Case, eventually, main, without_init  # noqa: E402
from wire import Wire  # noqa: E402

OVERLOADED = 9  # messages/errc.hpp
SMALL_SEGMENTS = ("--segment-bytes", "65536")


def open_files(node):
    return len(list(pathlib.Path(f"/proc/{node.pid}/fd").iterdir()))


def hello_error(client):
    """Returns the error code in the reply to the client's hello: 0 if accepted, None if closed without a reply."""
    return None if client.greeting is None else client.greeting[2].get(8, 0)


def is_open(client):
    try:
        while client.recv(4096):
            pass
    except BlockingIOError:
        return True
    except OSError:
        pass
    client.close()
    return False


@without_init("its hundreds of clients are raw sockets that send only a hello")
class ManyClients(Case):
    def setUp(self):
        super().setUp()
        self.clients = []
        self.addCleanup(self.close_clients)
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))

    def close_clients(self):
        for client in self.clients:
            client.socket.close()
        self.clients.clear()

    def connect_clients(self, node, count):
        """Connects `count` clients that send a hello and stay connected. Returns how many were accepted."""
        accepted = 0
        for _ in range(count):
            self.clients.append(Wire(node, wire.hello()))
            accepted += hello_error(self.clients[-1]) == 0
        return accepted

    def fill_segments(self, node, count=3):
        for i in range(count * 65536 // 20_000 + 1):
            node.ok("kv", "put", f"k{i}", "v" * 20_000)

    def with_descriptors(self, command, nodes):
        wrapper = self.directory / "limited"
        wrapper.write_text(f'#!/bin/sh\nulimit {command}\nexec {harness.BIN} "$@"\n')
        wrapper.chmod(0o700)
        with unittest.mock.patch("harness.BIN", str(wrapper)):
            return self.cluster(nodes, *SMALL_SEGMENTS)

    def test_a_low_soft_limit_is_raised(self):
        node = self.with_descriptors("-Sn 200", 1)[0]
        self.assertEqual(self.connect_clients(node, 300), 300)
        self.fill_segments(node)

    def test_with_a_low_descriptor_limit_clients_are_capped_and_the_log_keeps_working(self):
        node = self.with_descriptors("-n 256", 1)[0]
        self.assertIn("enough for 48 clients", node.log())
        self.assertLessEqual(self.connect_clients(node, 300), 48)
        with Wire(node, wire.hello()) as late:
            self.assertIn(hello_error(late), (OVERLOADED, None))
        writer = self.clients[0]
        for i in range(20):
            writer.send(wire.frame(wire.COMMAND, wire.kv_put(b"k", b"v" * 20_000), request=i + 1))
            self.assertIsNotNone(writer.receive())
        self.close_clients()
        eventually("a slot is free again", lambda: self.connect_clients(node, 1))
        self.fill_segments(node)
        self.assertTrue(node.is_running())

    def test_the_log_waits_when_it_runs_out_of_descriptors(self):
        node = self.cluster(1, *SMALL_SEGMENTS)[0]
        node.ok("kv", "put", "a", "1")
        soft, hard = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
        client = Wire(node, wire.hello())
        self.clients.append(client)
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (open_files(node), hard))
        request = 0

        def is_logged():
            nonlocal request
            request += 1
            command = wire.kv_put(b"k", b"v" * 20_000)
            client.send(wire.frame(wire.COMMAND, command, request=request, deadline_ms=300))
            self.assertIsNotNone(client.receive())
            return "commands are refused until a file can be opened" in node.log()

        eventually("the node logs the lack of descriptors", is_logged)
        self.assertTrue(node.is_running())
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (soft, hard))
        eventually("writes succeed again", lambda: node.ctl("kv", "put", "a", "2", timeout=2)[0] == 0)
        self.assertEqual(node.ok("kv", "get", "a")["value"], "2")

    def keep_reconnecting(self, node, count, stop):
        """Keeps `count` clients connected, reconnecting any that the node closes. Every second client sends nothing."""
        host, port = node.address.rsplit(":", 1)
        crowd = [None] * count
        while not stop.wait(0.02):
            for i, client in enumerate(crowd):
                try:
                    if client is None or not is_open(client):
                        crowd[i] = socket.create_connection((host, int(port)), timeout=5)
                        crowd[i].sendall(wire.hello() if i % 2 else b"")
                        crowd[i].setblocking(False)
                except OSError:
                    crowd[i] = None
        for client in filter(None, crowd):
            client.close()

    def test_many_clients_do_not_keep_other_nodes_from_connecting(self):
        cluster = self.with_descriptors("-n 256", 3)
        first = cluster.leader()
        crowded, third = (n for n in cluster if n is not first)
        stop = threading.Event()
        crowd = threading.Thread(target=self.keep_reconnecting, args=(crowded, 300, stop))
        self.addCleanup(crowd.join)
        self.addCleanup(stop.set)
        crowd.start()
        eventually("the node rejects further clients", lambda: self.connect_clients(crowded, 1) == 0)
        first.kill()
        first.start()
        eventually("the node is ready again", first.is_ready)
        third.kill()
        eventually("the two remaining nodes accept a write",
                   lambda: first.ctl("kv", "put", "a", "1", timeout=2)[0] == 0)
        self.assertEqual(self.connect_clients(crowded, 1), 0, "the idle clients must still hold all slots")


if __name__ == "__main__":
    main()
