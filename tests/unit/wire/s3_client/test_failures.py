"""One table decides what the error of another S3 server means."""

import random

import pytest

from rucket.ports.http_peer import PeerResponse
from rucket.wire.s3_client.failures import FailureKind, classify


@pytest.mark.parametrize(
    ("status", "code", "kind"),
    [
        (400, "ExpiredToken", FailureKind.CREDENTIALS),
        (403, "SignatureDoesNotMatch", FailureKind.SIGNATURE),
        (301, "", FailureKind.REGION),
        (429, "", FailureKind.OUTAGE),
        (522, "", FailureKind.OUTAGE),
        (200, "SlowDown", FailureKind.OUTAGE),
        (200, "InternalError", FailureKind.TRANSIENT),
        (409, "OperationAborted", FailureKind.TRANSIENT),
        (400, "BadDigest", FailureKind.DIGEST),
        (501, "NotImplemented", FailureKind.REJECTED),
        (403, "AccessDenied", FailureKind.REJECTED),
    ],
)
def test_the_status_and_the_code_determine_the_kind(status, code, kind):
    body = f"<Error><Code>{code}</Code><Message>a &amp; b</Message></Error>".encode()

    assert classify(PeerResponse(status, {}, body)) == (kind, code, "a & b", "")


def test_a_malformed_document_never_yields_an_invalid_region():
    generator = random.Random(1)
    pieces = [b"<Region>", b"</Region>", b"<Code>", b"eu-1", b"\r\n", b"\xff", b"&#99999999999;"]
    bodies = (b"".join(generator.choices(pieces, k=4)) for _ in range(2000))
    regions = {classify(PeerResponse(400, {}, body)).region for body in bodies}

    assert {each.replace("eu-1", "") for each in regions} == {""}
    assert "eu-1" in regions
