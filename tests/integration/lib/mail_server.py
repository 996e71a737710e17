#!/usr/bin/env python3
"""An SMTP server on loopback that requires STARTTLS and a password, and stores mail in DIRECTORY/mail.

    mail_server.py DIRECTORY PORT USER PASSWORD    DIRECTORY has server.pem and server.key
"""
import pathlib
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Mailbox
from aiosmtpd.smtp import AuthResult

directory, port, user, password = pathlib.Path(sys.argv[1]), *sys.argv[2:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(directory / "server.pem", directory / "server.key")


def authenticate(_server, _session, _envelope, _mechanism, given):
    return AuthResult(success=(given.login.decode(), given.password.decode()) == (user, password), handled=False)


Controller(Mailbox(directory / "mail"), hostname="127.0.0.1", port=int(port), tls_context=tls, require_starttls=True,
           auth_required=True, authenticator=authenticate, ready_timeout=60).start()
print("ready", flush=True)
signal.pause()
