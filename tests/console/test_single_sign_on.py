"""Signing in through an issuer that can misbehave. `tests.clients` uses a real issuer."""

import asyncio
import base64
import hashlib
import html
import json
import re
from urllib.parse import parse_qsl

import httpx
import jwt
import pytest

from rucket.runtime.system import SystemClock
from tests.console.client import ConsoleClient, text_of
from tests.console.servers import client_of, console_url, running_server
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.service.sessions.store import FakeKeySource, private_key

CALLBACK = "/sign-in/oidc/callback"


class _Issuer(StubHandler):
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


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    directory = tmp_path_factory.mktemp("sign-on")
    (directory / "secret").write_text("s&\n")
    with StubServer(_Issuer) as issuer:
        url = issuer.url
        trusted = {"url": url, "audiences": ["console", "cli"], "policies_claim": "policy"}
        oidc = {"issuer": url, "client_id": "console", "label": "Okta"}
        config = {
            "auth": {"issuers": [{**trusted, "max_session_s": 7200, "timeout_s": 60}]},
            "console": {"oidc": {**oidc, "client_secret_file": str(directory / "secret")}},
        }
        with running_server(directory, config) as running:
            yield running


@pytest.fixture
def visitor(server):
    with ConsoleClient(console_url(server)) as client:
        yield client


def _authorize(visitor, **changes):
    """Starts a sign-in, and returns the parameters with which the issuer sends the browser back."""
    started = visitor.get("/sign-in/oidc?next=/buckets%3Fa=b", follow_redirects=False)
    url = httpx.URL(started.headers["location"])
    assert url.params["redirect_uri"] == visitor.http.base_url.join(CALLBACK)
    now_s = SystemClock().wall_ms() // 1000
    claims = {
        "iss": f"http://{url.netloc.decode()}",
        "aud": url.params["client_id"],
        "sub": "00u1",
        "preferred_username": "Ada <Lovelace>",
        "policy": "AmazonS3ReadOnlyAccess",
        "iat": now_s,
        "exp": now_s + 600,
        "nonce": url.params["nonce"],
        "challenge": url.params["code_challenge"],
    }
    return {"state": url.params["state"], "code": json.dumps(claims | changes)}


def test_a_user_gets_the_longest_session_that_the_issuers_settings_allow(server, visitor):
    client_of(server, "s3").create_bucket(Bucket="reports")
    assert "Continue with Okta" in text_of(visitor.get("/"))
    returned = _authorize(visitor)

    page = visitor.get(CALLBACK, params=returned)

    assert page.url.raw_path == b"/buckets?a=b"
    assert "Ada <Lovelace>" in text_of(page)
    assert "reports" in text_of(visitor.get("/buckets"))
    assert "not available after single sign-on" in text_of(visitor.get("/identity/service-keys"))
    cookie = next(each for each in visitor.http.cookies.jar if each.name.endswith("session"))
    assert 6600 < cookie.expires - SystemClock().wall_ms() // 1000 <= 7800
    assert visitor.get(CALLBACK, params=returned).status_code == 400


@pytest.mark.parametrize(
    ("claims", "parameters", "message"),
    [
        ({}, {"state": "forged"}, "was started in another browser"),
        ({}, {"iss": "https://other.example.com"}, "an unexpected identity provider"),
        ({}, {"error": "access_denied"}, "refused the sign-in: access_denied"),
        ({"nonce": "replayed"}, {}, "a token that was not issued for this sign-in attempt"),
        ({"aud": "cli"}, {}, "a token that was not issued for this sign-in attempt"),
        ({"challenge": "stolen"}, {}, "did not complete the sign-in"),
        ({"key": "forged"}, {}, "signature"),
        ({"exp": 1}, {}, "expired"),
        ({"policy": ""}, {}, "polic"),
    ],
)
def test_a_response_that_is_not_for_this_sign_in_is_refused(visitor, claims, parameters, message):
    page = visitor.get(CALLBACK, params=_authorize(visitor, **claims) | parameters)

    assert page.status_code >= 400
    assert message in text_of(page)
    assert visitor.get("/buckets").url.path == "/sign-in"


def test_a_share_link_outlasts_the_session(server, visitor):
    s3 = client_of(server, "s3")
    s3.create_bucket(Bucket="shared")
    s3.put_object(Bucket="shared", Key="a", Body=b"data")
    visitor.get(CALLBACK, params=_authorize(visitor))
    visitor.read_csrf_token()

    page = visitor.post("/buckets/shared/objects/share?key=a", data={"expires": "604800"})
    visitor.post("/sign-out")

    url = html.unescape(re.search(r'id="link-url"[^>]* value="([^"]+)"', page.text)[1])
    assert visitor.get(url).content == b"data"
