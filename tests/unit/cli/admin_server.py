"""An admin API that checks signatures and answers as it was told."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rucket.model.errors import S3Error
from rucket.runtime.system import SystemClock
from rucket.wire.sigv4 import authentication
from rucket.wire.sigv4.canonical_request import SignedRequest
from tests.support.stub_server import StubHandler, StubServer, server_tls


@dataclass(frozen=True, slots=True)
class Received:
    """A request whose signature was right."""

    access_key_id: str
    method: str
    path: str
    body: Any


@dataclass(slots=True)
class AdminServer:
    """What the server does and has seen."""

    secrets: dict[str, str]
    status: int = 200
    answer: object = None
    location: str = ""
    received: list[Received] = field(default_factory=list)
    endpoint: str = ""
    session_tokens: list[str] = field(default_factory=list)


@contextmanager
def admin_server(secrets: dict[str, str], tls: Path | None = None) -> Iterator[AdminServer]:
    """A server on loopback, for users with these access keys and secrets; over TLS with the
    `cert.pem` and `key.pem` of a directory.
    """
    state = AdminServer(secrets)

    class Handler(StubHandler):
        def handle_any(self) -> None:
            body = self.read_body()
            access_key_id = _signer(self, body, state.secrets)
            answer: object
            if access_key_id is None:
                status, answer = 403, {"error": {"code": "AccessDenied", "message": "Denied"}}
            else:
                state.received.append(
                    Received(access_key_id, self.command, self.path, json.loads(body or b"null"))
                )
                state.session_tokens.append(self.headers.get("x-amz-security-token", ""))
                status, answer = state.status, state.answer
            content = b"" if answer is None else json.dumps(answer).encode()
            self.respond(status, content, {"location": state.location} if state.location else {})

        do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = handle_any

    with StubServer(Handler, tls=server_tls(tls)) as server:
        state.endpoint = server.url
        yield state


def _signer(handler: StubHandler, body: bytes, secrets: dict[str, str]) -> str | None:
    """The access key id of a request that is signed as it should be, body included."""
    path, _, query = handler.path.partition("?")
    headers = {name.lower(): value for name, value in handler.headers.items()}
    request = SignedRequest(handler.command, path.encode(), query.encode(), headers)
    if headers.get("x-amz-content-sha256") != hashlib.sha256(body).hexdigest():
        return None
    try:
        parsed = authentication.parse(request, "us-east-1")
        assert parsed is not None
        secret = secrets[parsed.access_key_id]
        authentication.verify(request, parsed, secret, SystemClock().wall_ms())
    except S3Error, KeyError:
        return None
    return parsed.access_key_id
