"""`rucket login` against scripted responses. `tests/clients` has the flow with a real issuer."""

import json
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from rucket.cli.login import commands
from rucket.cli.login.cache import LoginCache, LoginOptions, SavedLogin, TemporaryCredentials
from rucket.cli.login.flow import LoginFlow
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.net.services.issuer_client import IssuerClient
from rucket.ports.issuers import IssuerError
from tests.unit.fakes import FakeClock

URL = "https://login.example.com"
OPTIONS = LoginOptions(URL, "rucket", "https://s3.example.com")
DEVICE = {"device_code": "d", "user_code": "CODE", "verification_uri": URL, "expires_in": 60}
PENDING = {"error": "authorization_pending"}
FOREVER_MS = 4 * 10**12


@pytest.fixture
def responses(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Any]:
    """The responses to the next POST requests. The server is down when the list is empty."""
    script: list[Any] = []

    def respond(_: IssuerClient, method: str, *_request: object) -> tuple[int, bytes]:
        if method == "GET":
            endpoints = dict.fromkeys(("token_endpoint", "device_authorization_endpoint"), URL)
            return 200, json.dumps({"issuer": URL, **endpoints}).encode()
        if not script:
            raise IssuerError("connection refused")
        return 200, json.dumps(script.pop(0)).encode()

    monkeypatch.setattr(IssuerClient, "_request", respond)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return script


def sign_in(pauses: list[float]) -> str:
    clock = FakeClock()

    def sleep(seconds: float) -> None:
        pauses.append(seconds)
        clock.now_ms += int(seconds * 1000)

    return LoginFlow(OPTIONS, clock, sleep).sign_in(lambda *_: None).id_token


def run(*arguments: str) -> str:
    return CliRunner().invoke(commands.app, arguments, catch_exceptions=False).stdout


def save(expires_ms: int) -> LoginCache:
    cache, due = LoginCache("default"), TemporaryCredentials("KEY", "s", "t", "arn", expires_ms, 0)
    with cache.locked():
        cache.write(SavedLogin(OPTIONS, "old", due))
    return cache


def test_polling_slows_down_on_request(responses: list[Any]) -> None:
    responses += [DEVICE, PENDING, {"error": "slow_down"}, {"id_token": "token"}]
    pauses: list[float] = []

    assert sign_in(pauses) == "token"
    assert pauses == [5, 5, 10]


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ([DEVICE, *[PENDING] * 100], "the sign-in code expired"),
        ([DEVICE, {"error": "access_denied"}], "access_denied"),
        ([DEVICE, {"access_token": "x"}], "missing the field id_token"),
        ([{"error": "invalid_client\x1b"}], r"invalid_client \("),
        (["<html>"], "not a JSON object"),
    ],
)
def test_a_failed_sign_in_gives_the_reason(
    responses: list[Any], script: list[Any], reason: str
) -> None:
    responses += script

    with pytest.raises(IssuerError, match=reason):
        sign_in([])


def test_an_outage_loses_neither_valid_credentials_nor_a_new_refresh_token(
    responses: list[Any],
) -> None:
    cache = save(FOREVER_MS)
    responses.append({"id_token": "token", "refresh_token": "new"})

    assert json.loads(run("--credential-process"))["AccessKeyId"] == "KEY"
    assert cache.read().refresh_token == "new"


@pytest.mark.usefixtures("responses")
def test_an_expired_damaged_or_exposed_cache_is_not_used() -> None:
    cache = save(1)
    with pytest.raises(OperatingError, match="expired and cannot be renewed"):
        run("--credential-process")
    cache.path.write_text("{")
    with pytest.raises(OperatingError, match="not signed in"):
        run("--credential-process")
    cache.path.parent.chmod(0o755)
    with pytest.raises(OperatingError, match="chmod 700"):
        run("--credential-process")


@pytest.mark.usefixtures("responses")
@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("", "the first sign-in needs"),
        ("--profile ../x", "--profile"),
        ("--logout --credential-process", "any option except --profile"),
        (f"--issuer http://login.example.com --client-id a -e {URL}", "https"),
        (f"--issuer {URL} --client-id a -e s3.example.com", "--endpoint"),
        (f"--issuer {URL} --client-id a -e {URL} --ca-file /missing.pem", "--ca-file"),
    ],
)
def test_wrong_options_are_refused(arguments: str, reason: str) -> None:
    with pytest.raises(ConfigurationError, match=reason):
        run(*arguments.split())


@pytest.mark.parametrize("refused", ["code_challenge", "code_verifier"])
def test_a_pkce_parameter_that_the_issuer_refuses_is_omitted(monkeypatch, refused):
    def post(_client, _url, form, _authorization):
        error = {"error": "invalid_request", "error_description": f"{refused} is not needed"}
        return 200, json.dumps(error if refused in form else DEVICE | {"id_token": "t"}).encode()

    endpoints = dict.fromkeys(("token_endpoint", "device_authorization_endpoint"), URL)
    discovery = endpoints | {"code_challenge_methods_supported": ["S256"]}
    monkeypatch.setattr(IssuerClient, "discover", lambda _: discovery)
    monkeypatch.setattr(IssuerClient, "post", post)

    assert sign_in([]) == "t"
