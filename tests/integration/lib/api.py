"""Clients for a node's HTTP API that use only the standard library: requests, server-sent events and WebSocket.

`Api.get` and `Api.post` validate every response against the node's own OpenAPI description.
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

from harness import TIMEOUT, Node

Response = collections.namedtuple("Response", "status headers body")
KEY_HEADER = "Blixard-Session-Key"
TYPES = {"object": dict, "array": list, "string": str, "integer": int, "number": (int, float), "boolean": bool}


def schema_errors(document, schema, value, where="answer"):
    """Returns the ways in which `value` violates `schema`. A key that the schema does not declare is a violation."""
    if "$ref" in schema:
        return schema_errors(document, document["components"]["schemas"][schema["$ref"].rpartition("/")[2]], value,
                             where)
    if "anyOf" in schema:
        return min((schema_errors(document, one, value, where) for one in schema["anyOf"]),
                   key=lambda errors: (sum(" lacks " not in error for error in errors), len(errors)))
    if "type" not in schema or (value is None and schema.get("nullable")):
        return []
    is_of_type = isinstance(value, TYPES[schema["type"]]) and isinstance(value, bool) == (schema["type"] == "boolean")
    if not is_of_type or value not in schema.get("enum", [value]):
        return [f"{where} is {value!r}, not {schema.get('enum', schema['type'])}"]
    if isinstance(value, list):
        return [errors for one in value for errors in schema_errors(document, schema["items"], one, where + "[]")]
    if not isinstance(value, dict):
        return []
    found = [f"{where} lacks {key}" for key in schema.get("required", ()) if key not in value]
    for key, one in value.items():
        member_schema = schema.get("properties", {}).get(key, schema.get("additionalProperties", False))
        if member_schema is False:
            found.append(f"{where}.{key} is not described")
        elif member_schema is not True:
            found += schema_errors(document, member_schema, one, f"{where}.{key}")
    return found


def tls_context(ca, *own):
    """Returns a TLS context for nodes that present their node certificates, which contain no host name. `own` is the
    client's certificate and key, if any.
    """
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.load_verify_locations(ca)
    if own:
        tls.load_cert_chain(*own)
    return tls


def credentials_for(url):
    """Returns the token and the TLS context of the tests' user (enrollment.py) on the node that serves this URL, or
    (None, None) if the node has no such user.
    """
    login = next((node.login for node in reversed(Node.instances) if node.url == url), None)
    return (login.token, tls_context(login.ca_file)) if login else (None, None)


def authorization(url):
    """Returns the header line for a request that a test writes itself."""
    return b"Authorization: Bearer %s\r\n" % credentials_for(url)[0].encode()


def connect(url, tls=None, source=None):
    tls = tls or credentials_for(url)[1]
    where = urllib.parse.urlsplit(url)
    connection = socket.create_connection((where.hostname, where.port), TIMEOUT, source and (source, 0))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # or the first request waits for a delayed ACK
    return tls.wrap_socket(connection, server_hostname=where.hostname) if tls else connection


def with_query(path, members):
    query = {k: json.dumps(v) if isinstance(v, bool) else v for k, v in members.items()}
    return f"/v1/{path}?{urllib.parse.urlencode(query, doseq=True)}".rstrip("?")


class Api:
    """One keep-alive connection. `headers` are sent with every request. By default it acts as the tests' user."""

    document = None  # the OpenAPI description; all nodes of one build serve the same one
    tried = set()  # paths that have returned 200

    def __init__(self, url, token=None, tls=None, source=None):
        if not tls:
            own_token, tls = credentials_for(url)
            token = token or own_token
        self.url, self.tls, self.source = url, tls, source
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc)

    def close(self):
        self.connection.close()

    def raw(self, method, path, body=None, headers=None):
        self.connection.sock = self.connection.sock or connect(self.url, self.tls, self.source)
        self.connection.request(method, path, body, {**self.headers, **(headers or {})})
        response = self.connection.getresponse()
        data = response.read()
        is_json = data and response.headers["Content-Type"] == "application/json"
        return Response(response.status, response.headers, json.loads(data) if is_json else data)

    def get(self, path, /, **members):
        return self.checked(path, "get", self.raw("GET", with_query(path, members)), "fields" in members)

    def post(self, path, /, idempotency_key=None, **members):
        headers = {"Content-Type": "application/json"}
        if idempotency_key:
            headers["Idempotency-Key"] = idempotency_key
        response = self.raw("POST", f"/v1/{path}", json.dumps(members), headers)
        return self.checked(path, "post", response, "fields" in members)

    def put(self, path, body, /, **members):
        return self.checked(path, "put", self.raw("PUT", with_query(path, members), body))

    def ok(self, path, /, **members):
        """Runs a command that must succeed and returns its result. The HTTP method comes from the OpenAPI description.
        """
        response = (self.get if "get" in self.description()["paths"][f"/v1/{path}"] else self.post)(path, **members)
        assert response.status == 200, (path, members, response.status, response.body)
        return response.body["result"]

    def sign_in(self, token):
        """Exchanges the token for a session, as the web UI does. Returns the headers that hold its two halves."""
        response = self.post("login", token=token)
        assert response.status == 200, response.body
        return {"Cookie": response.headers["Set-Cookie"].partition(";")[0], KEY_HEADER: response.headers[KEY_HEADER]}

    def description(self):
        if Api.document is None:
            response = self.raw("GET", "/v1/openapi.json")
            Api.document = response.body if response.status == 200 else None
        return Api.document

    def checked(self, path, method, response, may_omit_keys=False):
        if document := self.description():
            schema = {"$ref": "Failure"}
            if response.status == 200:
                Api.tried.add(f"/v1/{path}")
                schema = document["paths"][f"/v1/{path}"][method]["responses"]["200"]
                schema = schema["content"]["application/json"]["schema"]
            errors = [error for error in schema_errors(document, schema, response.body)
                      if not (may_omit_keys and error.startswith("answer.result") and " lacks " in error)]
            assert not errors, f"{path} returned a response that violates the OpenAPI description: {errors}"
        return response


class Stream:
    """A GET request with a streaming response. `body` is set only if the request was rejected."""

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
        """Returns (kind, data) of the next message, or (None, None) at the end of the stream."""
        fields = {}
        while line := self.file.readline().decode().rstrip("\n"):
            name, _, fields[name] = line.partition(": ")
        self.last_id = fields.get("id", self.last_id)
        return fields.get("event"), json.loads(fields.get("data", "null"))

    def skip_to_pulse(self):
        """Reads up to the next pulse, so that `last_id` covers all events received so far."""
        while (kind := self.next()[0]) != "pulse":
            assert kind == "event", kind

    def until(self, is_last):
        """Returns the events up to and including the first one for which `is_last` is true."""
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
        """Returns the payload of the next frame with this opcode."""
        while (response := self.frame())[0] != opcode:
            pass
        return json.loads(response[1]) if opcode == self.TEXT else response[1]

    def wait_for_output(self, text):
        while text not in self.output:
            self.next(self.BINARY)
