"""The console's API client against the real application, without a network."""

import asyncio
from ipaddress import ip_network
from types import SimpleNamespace

import pytest

from rucket.console.api import Api, ApiError
from rucket.console.in_process import BrokenResponseError, Stream
from rucket.ports.asgi import ClientGoneError
from rucket.wire.sigv4.signer import SigningCredentials
from tests.unit.service.sessions.store import Store, policy


@pytest.fixture
def store():
    with asyncio.Runner() as runner:
        yield Store(runner)


def _api(store, caller, host="192.0.2.1", scheme="https"):
    session = caller.session("GetSignInToken")
    options = SimpleNamespace(api=store.application, clock=store.node.clock)
    browser = {"asgi": {}, "headers": [], "scheme": scheme, "client": host and (host, 1234)}
    credentials = SigningCredentials(session.key, session.secret, session_token=session.token)
    return Api(options, browser, credentials)


def _outcome(store, call):
    try:
        store.runner.run(call)
    except ApiError as error:
        return error.code
    return "ok"


def test_admin_networks_see_the_browsers_address(store):
    store.restart(admin_networks=(ip_network("10.0.0.0/8"), ip_network("127.0.0.0/8")))

    outcomes = [
        _outcome(store, _api(store, store.root, host).admin("GET", "/_admin/v1/users"))
        for host in ("10.1.2.3", "192.0.2.1", None)
    ]

    assert outcomes == ["ok", "AccessDenied", "AccessDenied"]


def test_policies_see_the_browsers_address_and_scheme(store):
    condition = {
        "IpAddress": {"aws:SourceIp": "192.0.2.0/24"},
        "Bool": {"aws:SecureTransport": "true"},
    }
    ada = store.user("ada", policy({"Action": "s3:*", "Resource": "*", "Condition": condition}))

    outcomes = [
        _outcome(store, _api(store, ada, *browser).s3("GET", "data", "a/1"))
        for browser in (("192.0.2.1", "https"), ("10.0.0.1", "https"), ("192.0.2.1", "http"))
    ]

    assert outcomes == ["ok", "AccessDenied", "AccessDenied"]


def test_a_refusal_names_the_policy_that_decided(store):
    ada = store.user("ada", policy({"Effect": "Deny", "Action": "s3:*", "Resource": "*"}))

    with pytest.raises(ApiError) as refusal:
        store.runner.run(_api(store, ada).s3("HEAD", "data", "a/1"))

    assert refusal.value.status == 403
    assert "s3:GetObject" in refusal.value.explanation
    assert "ada" in refusal.value.explanation


@pytest.mark.parametrize("key", ["../x", "a//b/", "100% +?#&=", "grüße/日本", " "])
def test_keys_reach_the_api_unchanged(store, key):
    api = _api(store, store.root)

    store.runner.run(api.s3("PUT", "data", key, body=b"x", headers={"x-amz-meta-a": " é  é "}))

    listing = store.runner.run(api.s3("GET", "data", query={"prefix": key}))
    assert [each.text for each in listing.xml.iter("Key")] == [key]


def test_names_cannot_select_another_api_or_add_headers(store):
    api = _api(store, store.root)

    assert _outcome(store, api.s3("GET", "_admin", "v1/users")) == "InvalidBucketName"
    assert _outcome(store, api.s3("GET", "data/a", "1")) == "InvalidBucketName"
    for headers in ({"x-amz-meta-a": "1\r\nb: 2"}, {"x-amz-meta-a\r\nb": "2"}, {"a b": "2"}):
        assert _outcome(store, api.s3("PUT", "data", "k", headers=headers)) == "InvalidArgument"


def test_iam_parameters_may_be_lists_and_structures(store):
    api = _api(store, store.root)
    tags = [{"Key": "team", "Value": "a+b=c"}]

    user = store.runner.run(api.iam("CreateUser", UserName="ada", Path=None, Tags=tags))

    assert user.findtext("User/Tags/member/Value") == "a+b=c"
    assert _outcome(store, api.iam("CreateUser", UserName="ada")) == "EntityAlreadyExists"


def test_an_upload_that_breaks_off_stores_nothing(store):
    api = _api(store, store.root)

    async def pieces():
        yield b"half"
        raise ClientGoneError

    assert _outcome(store, api.open("PUT", "data", "k", body=pieces(), length=8)) != "ok"
    assert _outcome(store, api.s3("GET", "data", "k")) == "NoSuchKey"


async def test_a_response_is_produced_only_as_fast_as_it_is_read():
    sent = []

    async def endless(_scope, _receive, send):
        await send({"type": "http.response.start", "status": 200, "headers": []})
        try:
            while True:
                await send({"type": "http.response.body", "body": b"x", "more_body": True})
                sent.append(1)
        except ClientGoneError:
            sent.append("gone")

    stream = Stream(endless, {}, b"")
    await stream.wait_for_headers()
    async for _ in stream:
        break
    for _ in range(100):
        await asyncio.sleep(0)
    await stream.close()

    assert sent == [1, 1, "gone"]


def test_a_response_that_ends_early_is_an_error():
    async def failing(_scope, _receive, send):
        start = {"type": "http.response.start", "status": 200, "headers": []}
        await send({**start, "body": b"half", "more_body": True})

    async def read():
        return await Stream(failing, {}, b"").read()

    with pytest.raises(BrokenResponseError):
        asyncio.run(read())
