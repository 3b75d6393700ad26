"""Signing in with an access key, the session cookie, and signing out."""

import base64
import json
import uuid
from datetime import UTC, datetime

import httpx
import pytest

from rucket.runtime.system import SystemClock
from tests.console.client import ConsoleClient, text_of
from tests.console.servers import console_url
from tests.support.server import ALICE, ROOT


@pytest.fixture
def visitor(console_server):
    with ConsoleClient(console_url(console_server)) as client:
        yield client


@pytest.fixture
def key(iam):
    name = f"user-{uuid.uuid4().hex[:8]}"
    iam.create_user(UserName=name)
    return iam.create_access_key(UserName=name)["AccessKey"]


def _is_signed_in(client):
    return "sign-in" not in client.get("/buckets").url.path


def test_a_visitor_is_sent_to_the_sign_in_page_and_back(visitor):
    form = visitor.get("/buckets?search=a%20b")

    assert form.url.path == "/sign-in"
    response = visitor.try_sign_in(ROOT.access_key, ROOT.secret_key, next=form.url.params["next"])
    assert response.headers["location"] == "/buckets?search=a%20b"


@pytest.mark.parametrize(
    "target", ["//example.org", "/\\example.org", "https://example.org/", "/\t/x"]
)
def test_signing_in_never_leads_to_another_site(visitor, target):
    response = visitor.try_sign_in(ALICE.access_key, ALICE.secret_key, next=target)

    assert response.headers["location"] == "/"


def test_the_cookie_is_encrypted_and_lasts_twelve_hours_at_most(visitor):
    response = visitor.try_sign_in(ALICE.access_key, ALICE.secret_key)

    value, *attributes = response.headers["set-cookie"].split("; ")
    raw = base64.urlsafe_b64decode(value.partition("=")[2] + "==")
    assert b"alice" not in raw.lower()
    assert {"HttpOnly", "SameSite=lax"} <= set(attributes)
    age_s = next(int(each[8:]) for each in attributes if each.startswith("Max-Age="))
    assert 11 * 3600 < age_s <= 12 * 3600


def test_the_s3_port_does_not_echo_the_cookie_to_an_uploaded_page(console, console_server):
    # Browsers send a host's cookies to all its ports.
    name, value = next(each for each in console.http.cookies.items() if "session" in each[0])
    now = datetime.fromtimestamp(SystemClock().wall_ms() // 1000, UTC)
    scope = f"{now:%Y%m%d}/{console_server.region}/s3/aws4_request"
    query = {
        "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
        "X-Amz-Credential": f"{ALICE.access_key}/{scope}",
        "X-Amz-Date": f"{now:%Y%m%dT%H%M%SZ}",
        "X-Amz-Expires": "3600",
        "X-Amz-SignedHeaders": "cookie;host",
        "X-Amz-Signature": "0" * 64,
    }

    response = console.http.get(f"{console_server.endpoint}/any", params=query)

    assert name in response.request.headers["cookie"]
    assert "SignatureDoesNotMatch" in response.text
    assert value not in response.text


def test_a_visitor_cannot_make_the_console_buffer_a_large_form(visitor):
    response = visitor.try_sign_in(ROOT.access_key, ROOT.secret_key, padding="x" * 17_000)

    assert response.status_code == 400
    assert "larger than 16 KiB" in text_of(response)


def test_an_altered_cookie_is_not_a_session(console):
    cookie = next(each for each in console.http.cookies.jar if each.name.endswith("session"))
    cookie.value = cookie.value[:40] + cookie.value[40:50].swapcase() + cookie.value[50:]

    assert not _is_signed_in(console)


def test_a_wrong_secret_and_an_unknown_key_get_the_same_message(visitor, key):
    for access_key in (key["AccessKeyId"], "NOSUCHKEY", "a/b,c\r\n", "ключ"):
        response = visitor.try_sign_in(access_key, "wrong-secret")

        assert response.status_code == 403
        assert "The access key or the secret key is wrong" in text_of(response)
        assert "wrong-secret" not in response.text


def test_repeated_failures_from_one_address_are_slowed_down(console_server, key):
    transport = httpx.HTTPTransport(local_address="127.0.9.1", verify=False)
    url = console_url(console_server)
    with ConsoleClient(url, transport=transport) as guesser, ConsoleClient(url) as owner:
        responses = [guesser.try_sign_in(key["AccessKeyId"], "wrong") for _ in range(12)]

        assert [each.status_code for each in responses[:5]] == [403] * 5
        slowed = next(each for each in responses if each.status_code == 429)
        assert f"Try again in {slowed.headers['retry-after']} s" in text_of(slowed)
        assert _is_signed_in(owner.sign_in(key["AccessKeyId"], key["SecretAccessKey"]))


@pytest.mark.parametrize("change", ["deactivate", "delete"])
def test_the_session_ends_with_its_key(sign_in, iam, key, change):
    client = sign_in(key["AccessKeyId"], key["SecretAccessKey"])
    assert _is_signed_in(client)
    named = {"UserName": key["UserName"], "AccessKeyId": key["AccessKeyId"]}

    if change == "delete":
        iam.delete_access_key(**named)
    else:
        iam.update_access_key(**named, Status="Inactive")

    assert "Your session has ended" in text_of(client.get("/buckets"))
    assert client.get("/buckets", htmx=True).status_code == 401


def test_signing_out_ends_copies_of_the_cookie_but_no_other_session(sign_in, visitor):
    leaving, staying = sign_in(), sign_in()
    visitor.http.cookies = leaving.http.cookies
    assert _is_signed_in(visitor)

    assert "You have signed out." in text_of(leaving.post("/sign-out"))

    assert [_is_signed_in(each) for each in (leaving, visitor, staying)] == [False, False, True]


def test_a_policy_can_forbid_signing_in(visitor, iam, key):
    denial = {"Effect": "Deny", "Action": "sts:GetSignInToken", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [denial]})
    iam.put_user_policy(UserName=key["UserName"], PolicyName="no-console", PolicyDocument=document)

    response = visitor.try_sign_in(key["AccessKeyId"], key["SecretAccessKey"])

    assert response.status_code == 403
    assert "no-console" in text_of(response)


def test_a_change_needs_the_token_of_its_own_session(sign_in):
    client, other = sign_in(), sign_in()

    for headers in (
        {"x-csrf-token": ""},
        {"x-csrf-token": "not base64"},
        {"x-csrf-token": other.csrf_token},
        {"sec-fetch-site": "same-site"},
    ):
        assert client.post("/sign-out", headers=headers).status_code == 403
    assert _is_signed_in(client)


def test_another_site_cannot_sign_a_visitor_in(visitor):
    form = {"access_key": ROOT.access_key, "secret_key": ROOT.secret_key}

    assert visitor.post("/sign-in", data=form).status_code == 403
    assert not _is_signed_in(visitor)


@pytest.mark.parametrize("path", ["/sign-in", "/no-such-page", "/static/0/console.js"])
def test_every_response_has_the_security_headers(visitor, path):
    headers = visitor.get(path).headers

    assert "default-src 'none'; script-src 'self'" in headers["content-security-policy"]
    assert "frame-ancestors 'none'" in headers["content-security-policy"]
    assert "unsafe" not in headers["content-security-policy"]
    assert headers["x-content-type-options"] == "nosniff"
    assert headers["cache-control"] == "no-store"
