"""Whose requests are refused, in the log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.daemon.telemetry.rejected_requests import LINES_MAX, TRACKED_CLIENTS_MAX, AuthFailureLog
from rucket.wire.s3.protocol.request_observer import RequestReport

if TYPE_CHECKING:
    import pytest

SIGNED = {"authorization": "AWS4-HMAC-SHA256 Credential=ALICEKEY/20261224/eu/s3/aws4_request, …"}


def _report(
    code: str = "SignatureDoesNotMatch",
    headers: dict[str, str] = SIGNED,
    target: str = "/photos/a",
    at_s: int = 0,
) -> RequestReport:
    return RequestReport(
        at_s * 1000,
        "ID",
        "10.0.0.7",
        "",
        "GetObject",
        "GET",
        target,
        403,
        code,
        0,
        0,
        0.0,
        headers=headers,
    )


def test_one_line_names_key_operation_and_address(caplog: pytest.LogCaptureFixture) -> None:
    """And the next one, a minute later, how many there were in between."""
    refused = AuthFailureLog()
    for second in range(61):
        refused.record(_report(at_s=second))
    first, second_line = caplog.messages
    assert first.startswith(
        "GetObject request with access key ALICEKEY from 10.0.0.7 was refused with error "
        "SignatureDoesNotMatch: "
    )
    assert "59 similar messages were suppressed" in second_line


def test_keys_are_found_wherever_requests_have_them(caplog: pytest.LogCaptureFixture) -> None:
    """In older signatures and in URLs; the signature itself isn't shown."""
    refused = AuthFailureLog()
    refused.record(_report(headers={"authorization": "AWS BOBKEY:c2lnbmF0dXJl"}))
    refused.record(
        _report(headers={}, target="/b/k?X-Amz-Credential=EVEKEY%2F2026&X-Amz-Signature=ab")
    )
    refused.record(_report(headers={}, target="/b/k?AWSAccessKeyId=DAVEKEY&Signature=ab"))
    refused.record(_report(headers={"authorization": "AWS4 Credential=a\x1b[31m/…"}))
    keys = [message.split()[5] for message in caplog.messages]
    assert keys == ["BOBKEY", "EVEKEY", "DAVEKEY", "a\\x1b[31m"]


def test_what_is_allowed_and_what_a_policy_denies_isnt_told(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Denials are a policy at work; the access log has them."""
    refused = AuthFailureLog()
    refused.record(_report(code="AccessDenied"))
    refused.record(_report(code="NoSuchKey"))
    assert caplog.messages == []


def test_who_tries_many_keys_fills_neither_log_nor_memory(caplog: pytest.LogCaptureFixture) -> None:
    """A minute later there is room for others."""
    refused = AuthFailureLog()
    for number in range(3 * TRACKED_CLIENTS_MAX):
        refused.record(_report(headers={"authorization": f"AWS KEY{number}:x"}))
    assert len(refused._logged) <= TRACKED_CLIENTS_MAX
    assert len(caplog.messages) == LINES_MAX
    refused.record(_report(at_s=61))
    assert "ALICEKEY" in caplog.messages[-1]


def test_an_unknown_key_is_shortened_because_it_may_be_a_secret(
    caplog: pytest.LogCaptureFixture,
) -> None:
    refused = AuthFailureLog()
    for key in ("my-secret-in-the-wrong-field", "RKIAVRGATQUCA3T6HKTL"):
        refused.record(_report("InvalidAccessKeyId", {"authorization": f"AWS {key}:x"}))
    keys = [message.split()[5] for message in caplog.messages]
    assert keys == ["my-s...", "RKIAVRGATQUCA3T6HKTL"]
