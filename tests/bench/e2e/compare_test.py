#!/usr/bin/env python3
"""Tests how compare.py interprets the answers of the systems that it compares."""
import pathlib
import sys
import unittest
import unittest.mock

sys.dont_write_bytecode = True
from compare import Etcd  # noqa: E402


class EtcdTest(unittest.TestCase):
    def test_addresses_start_with_the_leader_and_need_only_one_answer(self):
        etcd = Etcd(pathlib.Path("unused"), "etcd")
        etcd.clients = ["a", "b", "c"]
        with unittest.mock.patch.object(etcd, "leader", side_effect=[1, None, None]):
            self.assertEqual(etcd.addresses(), ["b", "c", "a"])


if __name__ == "__main__":
    unittest.main()
