"""Clients of a node's HTTP API, of the standard library alone: requests, server-sent events, a WebSocket.

Every answer that `Api` gets is compared with the node's own OpenAPI description.
"""
import base64
import collections
import hashlib
import http.client
import json
import os
import socket
import ssl
import struct
import urllib.parse

from harness import TIMEOUT

Response = collections.namedtuple("Answer", "status headers body")
TYPES = {"object": dict, "array": list, "string": str, "integer": int, "number": (int, float), "boolean": bool}


def schema_errors(document, schema, value, where="answer"):
    """How a value differs from its schema. A key that the schema does not name is a difference."""
    if "$ref" in schema:
        return schema_errors(document, document["components"]["schemas"][schema["$ref"].rpartition("/")[2]], value,
                             where)
    if "anyOf" in schema:
        return min((schema_errors(document, one, value, where) for one in schema["anyOf"]), key=len)
    if "type" not in schema or (value is None and schema.get("nullable")):
        return []
    is_of_type = isinstance(value, TYPES[schema["type"]]) and isinstance(value, bool) == (schema["type"] == "boolean")
    if not is_of_type or value not in schema.get("enum", [value]):
        return [f"{where} is {value!r}, not {schema.get('enum', schema['type'])}"]
    if isinstance(value, list):
        return [wrong for one in value for wrong in schema_errors(document, schema["items"], one, where + "[]")]
    if not isinstance(value, dict):
        return []
    found = [f"{where} lacks {key}" for key in schema.get("required", ()) if key not in value]
    for key, one in value.items():
        its = schema.get("properties", {}).get(key, schema.get("additionalProperties", False))
        if its is False:
            found.append(f"{where}.{key} is not described")
        elif its is not True:
            found += schema_errors(document, its, one, f"{where}.{key}")
    return found


def tls_context(ca, *own):
    """For nodes that show their own certificates, which name no host. `own`: the client's certificate and key."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.load_verify_locations(ca)
    if own:
        tls.load_cert_chain(*own)
    return tls


def connect(url, tls=None, source=None):
    where = urllib.parse.urlsplit(url)
    connection = socket.create_connection((where.hostname, where.port), TIMEOUT, source and (source, 0))
    return tls.wrap_socket(connection, server_hostname=where.hostname) if tls else connection


def with_query(path, members):
    words = {k: json.dumps(v) if isinstance(v, bool) else v for k, v in members.items()}
    return f"/v1/{path}?{urllib.parse.urlencode(words, doseq=True)}".rstrip("?")


class Api:
    """One connection, kept alive. `headers` go with every request."""

    document = None  # the same for all nodes of one program
    tried = set()  # paths that have answered 200

    def __init__(self, url, token=None, tls=None, source=None):
        self.url, self.tls, self.source = url, tls, source
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc)

    def close(self):
        self.connection.close()

    def raw(self, method, path, body=None, headers=None):
        self.connection.sock = self.connection.sock or connect(self.url, self.tls, self.source)
        self.connection.request(method, path, body, {**self.headers, **(headers or {})})
        got = self.connection.getresponse()
        data = got.read()
        is_json = data and got.headers["Content-Type"] == "application/json"
        return Response(got.status, got.headers, json.loads(data) if is_json else data)

    def get(self, path, **members):
        return self.checked(path, "get", self.raw("GET", with_query(path, members)))

    def post(self, path, idempotency_key=None, **members):
        headers = {"Content-Type": "application/json"}
        if idempotency_key:
            headers["Idempotency-Key"] = idempotency_key
        return self.checked(path, "post", self.raw("POST", f"/v1/{path}", json.dumps(members), headers))

    def ok(self, path, **members):
        """The result of a command that must succeed, by the method that the description names."""
        got = (self.get if "get" in self.description()["paths"][f"/v1/{path}"] else self.post)(path, **members)
        assert got.status == 200, (path, members, got.status, got.body)
        return got.body["result"]

    def description(self):
        if Api.document is None:
            got = self.raw("GET", "/v1/openapi.json")
            Api.document = got.body if got.status == 200 else None
        return Api.document

    def checked(self, path, method, got):
        if document := self.description():
            schema = {"$ref": "Failure"}
            if got.status == 200:
                Api.tried.add(f"/v1/{path}")
                schema = document["paths"][f"/v1/{path}"][method]["responses"]["200"]
                schema = schema["content"]["application/json"]["schema"]
            wrong = schema_errors(document, schema, got.body)
            assert not wrong, f"{path} does not answer as OpenAPI says: {wrong}"
        return got


class Stream:
    """A GET whose answer goes on: its status and headers; `body` if it was refused."""

    def __init__(self, api, path, members, headers):
        self.socket = connect(api.url, api.tls, api.source)
        head = {"Host": urllib.parse.urlsplit(api.url).netloc, **api.headers, **headers}
        lines = [f"GET {with_query(path, members)} HTTP/1.1", *(f"{k}: {v}" for k, v in head.items()), "", ""]
        self.socket.sendall("\r\n".join(lines).encode())
        self.file = self.socket.makefile("rb")
        self.status = int(self.file.readline().split()[1])
        self.headers = http.client.parse_headers(self.file)
        self.body = json.loads(self.file.read(int(self.headers["Content-Length"]))) if self.status >= 400 else None

    def close(self):
        self.file.close()
        self.socket.close()


class Events(Stream):
    def __init__(self, api, last_id=None, **members):
        super().__init__(api, "event/follow", members, {} if last_id is None else {"Last-Event-ID": last_id})
        self.last_id = last_id

    def next(self):
        """(kind, data) of the next message; (None, None) at the end."""
        fields = {}
        while line := self.file.readline().decode().rstrip("\n"):
            name, _, fields[name] = line.partition(": ")
        self.last_id = fields.get("id", self.last_id)
        return fields.get("event"), json.loads(fields.get("data", "null"))

    def skip_to_pulse(self):
        """Reads on until `last_id` is behind all that has come."""
        while (kind := self.next()[0]) != "pulse":
            assert kind == "event", kind

    def until(self, is_last):
        """The events up to one for which that is true."""
        events, pulses = [], 0
        while not events or not is_last(events[-1]):
            kind, data = self.next()
            pulses += kind == "pulse"
            assert kind in ("event", "pulse") and pulses < 10 * TIMEOUT, (kind, data, events)
            events += [data] if kind == "event" else []
        return events


class Console(Stream):
    TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
    path = "vm/console"

    def __init__(self, api, headers=None, **members):
        key = base64.b64encode(os.urandom(16)).decode()
        super().__init__(api, self.path, members, {
            "Connection": "keep-alive, Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": 13,
            "Sec-WebSocket-Key": key, **(headers or {})})
        proof = hashlib.sha1(f"{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode()).digest()
        assert self.status != 101 or self.headers["Sec-WebSocket-Accept"] == base64.b64encode(proof).decode()
        self.output = b""

    def send(self, data, opcode=BINARY):
        mask = os.urandom(4)
        masked = bytes(b ^ mask[i % 4] for i, b in enumerate(data))
        length = bytes([0x80 | len(data)]) if len(data) < 126 else struct.pack("!BH", 0x80 | 126, len(data))
        self.socket.sendall(bytes([0x80 | opcode]) + length + mask + masked)

    def frame(self):
        first, length = self.file.read(2)
        if length >= 126:
            length = int.from_bytes(self.file.read(2 if length == 126 else 8), "big")
        data = self.file.read(length)
        self.output += data if first & 15 == self.BINARY else b""
        return first & 15, data

    def next(self, opcode):
        """The next frame of that kind."""
        while (got := self.frame())[0] != opcode:
            pass
        return json.loads(got[1]) if opcode == self.TEXT else got[1]

    def wait_for_output(self, text):
        while text not in self.output:
            self.next(self.BINARY)
