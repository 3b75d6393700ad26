"""Signing in through an issuer that can misbehave. `tests.clients` uses a real issuer."""

import html
import json
import re

import httpx
import pytest

from rucket.runtime.system import SystemClock
from tests.console.client import ConsoleClient, text_of
from tests.console.issuer import claims_for, sign_on_server
from tests.console.servers import client_of, console_url

CALLBACK = "/sign-in/oidc/callback"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with sign_on_server(tmp_path_factory.mktemp("sign-on")) as running:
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
    claims = claims_for(url.netloc.decode(), url.params)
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
