#!/usr/bin/env python3
"""The workload that runs in the guest: commits each number that a client sends to SQLite, and only then echoes it.

    ledger_server.py serve    listens on PORT
    ledger_server.py audit    prints as JSON the result of SQLite's integrity check, and the numbers whose row is intact

A transaction appends a row and changes one of many accounts, so it writes to two distant places of the database.
"""
import contextlib
import hashlib
import json
import socket
import sqlite3
import sys

PORT = 5432
DATABASE = "/srv/ledger.db"
ACCOUNTS = 4000
SCHEMA = f"""PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; BEGIN;
CREATE TABLE IF NOT EXISTS entries (number INTEGER PRIMARY KEY, payload BLOB);
CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance INTEGER, padding BLOB);
WITH RECURSIVE ids(id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids WHERE id + 1 < {ACCOUNTS})
  INSERT OR IGNORE INTO accounts SELECT id, 0, zeroblob(2000) FROM ids;
COMMIT;"""


def payload(number: int) -> bytes:
    return hashlib.sha256(str(number).encode()).digest() * 32


def commit(database: sqlite3.Connection, number: int) -> None:
    with database:
        database.execute("INSERT INTO entries VALUES (?, ?)", (number, payload(number)))
        database.execute("UPDATE accounts SET balance = balance + ? WHERE id = ?", (number, number * 997 % ACCOUNTS))


def serve(database: sqlite3.Connection) -> None:
    database.executescript(SCHEMA)
    listener = socket.create_server(("", PORT), backlog=256)
    while True:
        client, _ = listener.accept()
        with client, contextlib.suppress(OSError):
            client.settimeout(0.5)  # a client behind a failed host never sends its number
            line = client.recv(32)
            if line.endswith(b"\n"):  # a health check sends nothing
                commit(database, int(line))
                client.sendall(line)


def audit(database: sqlite3.Connection) -> None:
    database.execute("BEGIN")
    integrity = [text for text, in database.execute("PRAGMA integrity_check")]
    rows = database.execute("SELECT number, payload FROM entries").fetchall()
    [[balance]] = database.execute("SELECT sum(balance) FROM accounts")
    if balance != sum(number for number, _ in rows):
        integrity.append("a transaction is incomplete")
    json.dump({"integrity": integrity, "numbers": [number for number, data in rows if data == payload(number)]},
              sys.stdout)


if __name__ == "__main__":
    {"serve": serve, "audit": audit}[sys.argv[1]](sqlite3.connect(sys.argv[2] if sys.argv[2:] else DATABASE))
