"""An OpenID Connect issuer that can misbehave, and a server that trusts it."""

import asyncio
import base64
import hashlib
import json
from contextlib import contextmanager
from urllib.parse import parse_qsl

import jwt

from rucket.runtime.system import SystemClock
from tests.console.servers import running_server
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.service.sessions.store import FakeKeySource, private_key


class Issuer(StubHandler):
    """The test chooses the claims of the ID token by passing them as the authorization code."""

    def do_GET(self):
        url = f"http://{self.headers['host']}"
        names = ("authorization_endpoint", "token_endpoint", "jwks_uri")
        if self.path == "/jwks_uri":
            self.respond_json(
                200, json.loads(asyncio.run(FakeKeySource(["first"]).fetch_key_set()))
            )
        else:
            self.respond_json(200, {"issuer": url, **{name: f"{url}/{name}" for name in names}})

    def do_POST(self):
        form = dict(parse_qsl(self.read_body().decode()))
        claims = json.loads(form["code"])
        challenge = base64.urlsafe_b64encode(
            hashlib.sha256(form["code_verifier"].encode()).digest()
        )
        is_client = (
            self.headers["authorization"] == f"Basic {base64.b64encode(b'console:s%26').decode()}"
        )
        if not is_client or claims.pop("challenge") != challenge.decode().rstrip("="):
            self.respond_json(200, {"error": "invalid_grant"})
            return
        key = private_key(claims.pop("key", "first"))
        self.respond_json(
            200,
            {"id_token": jwt.encode(claims, jwt.Key.load(key, "ES256"), headers={"kid": "first"})},
        )


@contextmanager
def sign_on_server(directory, handler=Issuer):
    (directory / "secret").write_text("s&\n")
    with StubServer(handler) as issuer:
        url = issuer.url
        trusted = {"url": url, "audiences": ["console", "cli"], "policies_claim": "policy"}
        oidc = {"issuer": url, "client_id": "console", "label": "Okta"}
        config = {
            "auth": {"issuers": [{**trusted, "max_session_s": 7200, "timeout_s": 60}]},
            "console": {"oidc": {**oidc, "client_secret_file": str(directory / "secret")}},
        }
        with running_server(directory, config) as running:
            yield running


def claims_for(host, request):
    """Returns the claims of a valid token for an authorization request."""
    now_s = SystemClock().wall_ms() // 1000
    return {
        "iss": f"http://{host}",
        "aud": request["client_id"],
        "sub": "00u1",
        "preferred_username": "Ada <Lovelace>",
        "policy": "AmazonS3ReadOnlyAccess",
        "iat": now_s,
        "exp": now_s + 600,
        "nonce": request["nonce"],
        "challenge": request["code_challenge"],
    }
