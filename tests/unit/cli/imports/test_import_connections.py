"""The source's credentials, timeouts and charges, against servers on loopback."""

import json
import os
import re
import threading
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qsl

import pytest

from rucket.cli.imports import connections
from rucket.cli.imports.connections import SourceEndpoint, SourceOptions
from rucket.importer.objects import renewal
from rucket.importer.objects.connection import CredentialsError, OutageError, RejectedError
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.runtime.system import SystemClock
from tests.support.stub_server import StubHandler, StubServer

_ROLE = "arn:aws:iam::123456789012:role/reader"
_LISTING = {"versions": "", "max-keys": "1000"}


class _Aws(StubHandler):
    """Serves as both S3 and STS."""

    def _key(self):
        return re.search(r"Credential=([^/]+)", self.headers["authorization"])[1]

    def do_GET(self):
        server = self.server
        server.keys.append(self._key())
        server.may_respond.wait(server.delay_s)
        if self._key() in server.expired:
            self.respond(400, b"<Error><Code>ExpiredToken</Code></Error>")
        elif "paid" in self.path and self.headers["x-amz-request-payer"] != "requester":
            self.respond(403, b"<Error><Code>AccessDenied</Code></Error>")
        else:
            self.respond(200, self.headers["authorization"].encode())

    do_HEAD = do_GET

    def do_POST(self):
        sessions = self.server.sessions
        sessions.append((self._key(), dict(parse_qsl(self.read_body().decode()))["RoleArn"]))
        expiry = datetime.fromtimestamp(SystemClock().wall_ms() / 1000, UTC) + self.server.lifetime
        self.respond(
            200,
            "<AssumeRoleResponse><AssumeRoleResult><Credentials>"
            f"<AccessKeyId>session-{len(sessions)}</AccessKeyId><SessionToken>t</SessionToken>"
            f"<SecretAccessKey>s</SecretAccessKey><Expiration>{expiry.isoformat()}</Expiration>"
            "</Credentials></AssumeRoleResult></AssumeRoleResponse>".encode(),
        )


@pytest.fixture
def aws(tmp_path, monkeypatch):
    for name in [each for each in os.environ if each.startswith(("AWS_", "RUCKET_SOURCE_"))]:
        monkeypatch.delenv(name)
    with StubServer(_Aws) as server:
        server.keys, server.sessions, server.expired = [], [], set()
        server.lifetime, server.delay_s = timedelta(hours=1), 0
        server.may_respond, server.config = threading.Event(), tmp_path / "config"
        for name, value in {
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": server.url,
            "AWS_CONFIG_FILE": server.config,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "BOTO_CONFIG": os.devnull,
            "AWS_PROFILE": "for-rucket",
            "AWS_ACCESS_KEY_ID": "ambient",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "RUCKET_SOURCE_ACCESS_KEY": "variable",
            "RUCKET_SOURCE_SECRET_KEY": "secret",
            "no_proxy": "*",
        }.items():
            monkeypatch.setenv(name, str(value))
        _write_profiles(server, "first")
        yield server
        server.may_respond.set()


def _write_profiles(aws, key):
    aws.config.write_text(
        f"[profile old]\naws_access_key_id = {key}\naws_secret_access_key = secret\n"
        f"[profile reader]\nrole_arn = {_ROLE}\nsource_profile = old\n"
        f"[profile process]\ncredential_process = cat {aws.config}.json\n"
    )


@pytest.fixture
async def connect(aws):
    defaults = SourceOptions(retry_seconds=0, listing_timeout=60)
    with ExitStack() as stack:
        yield lambda **options: SourceEndpoint(aws.url, replace(defaults, **options)).open(stack)


@pytest.mark.parametrize(
    ("options", "key", "sessions"),
    [
        ({}, "variable", []),
        ({"source_profile": "old"}, "first", []),
        ({"source_profile": "default"}, "ambient", []),
        ({"source_profile": "reader"}, "session-1", [("first", _ROLE)]),
        ({"source_role": _ROLE}, "session-1", [("variable", _ROLE)]),
        ({"source_role": _ROLE, "source_profile": "old"}, "session-1", [("first", _ROLE)]),
    ],
)
async def test_the_options_select_the_credentials(aws, connect, options, key, sessions):
    await connect(**options).call("GET", "bucket/key", {})

    assert (aws.keys, aws.sessions) == ([key], sessions)


async def test_a_session_is_renewed_before_it_expires(aws, connect, monkeypatch):
    monkeypatch.setattr(renewal, "POLL_INTERVAL_S", 0)
    aws.lifetime = timedelta(minutes=5)
    source = connect(source_role=_ROLE)
    aws.lifetime = timedelta(hours=1)
    for _ in range(3):
        await source.call("GET", "bucket/key", {})

    assert aws.keys == ["session-2"] * 3


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_an_expired_key_is_replaced_from_the_rewritten_file(aws, connect, method):
    source = connect(source_profile="old")
    aws.expired.add("first")
    _write_profiles(aws, "second")
    await source.call(method, "bucket/key", {})

    assert aws.keys == ["first", "second"]


async def test_errors_without_a_code_do_not_each_start_a_session(aws, connect, monkeypatch):
    monkeypatch.setattr(renewal, "POLL_INTERVAL_S", 3600)
    aws.expired |= {f"session-{number}" for number in range(9)}
    source = connect(source_role=_ROLE)
    for _ in range(3):
        with pytest.raises(RejectedError):
            await source.call("HEAD", "bucket/key", {})

    assert len(aws.sessions) == 2


async def test_an_expired_key_without_a_successor_names_the_profile(aws, connect):
    aws.expired.add("first")
    with pytest.raises(CredentialsError, match=r"ExpiredToken\. Check the AWS profile old"):
        await connect(source_profile="old").call("GET", "bucket/key", {})
    assert aws.keys == ["first"]


async def test_a_failed_renewal_matters_only_after_the_key_has_expired(aws, connect, monkeypatch):
    monkeypatch.setattr(renewal, "POLL_INTERVAL_S", 0)
    output = aws.config.with_suffix(".json")
    key = {"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "secret"}
    expiry = datetime.fromtimestamp(SystemClock().wall_ms() / 1000, UTC) + timedelta(minutes=5)
    output.write_text(json.dumps(key | {"Expiration": expiry.isoformat()}))
    source = connect(source_profile="process")
    output.unlink()
    await source.call("GET", "bucket/key", {})

    aws.expired.add("process")
    with pytest.raises(OperatingError, match="credentials from the AWS profile process"):
        await source.call("GET", "bucket/key", {})


async def test_an_unknown_profile_never_falls_back_to_another_key(connect):
    with pytest.raises(ConfigurationError, match=r"\(typo\) could not be found"):
        connect(source_profile="typo")


async def test_only_listings_get_the_long_timeout(aws, connect, monkeypatch):
    monkeypatch.setattr(connections, "_TIMEOUT_S", 0.05)
    source, aws.delay_s = connect(), 0.2
    assert (await source.call("GET", "bucket", _LISTING)).status == 200

    aws.delay_s = 60
    with pytest.raises(OutageError, match="Check the address"):
        await source.open("GET", "bucket/key", {})
    source.listing_timeout_s = 0.05
    with pytest.raises(OutageError, match="raise --listing-timeout"):
        await source.open("GET", "bucket", _LISTING)


async def test_requester_pays_needs_consent_and_is_signed(connect):
    with pytest.raises(RejectedError, match="--requester-pays"):
        await connect().call("GET", "paid", _LISTING)

    response = await connect(requester_pays=True).call("GET", "paid/key", {})
    assert b"x-amz-request-payer" in response.body
