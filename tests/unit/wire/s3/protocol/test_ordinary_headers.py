"""Which headers say that a request asks for nothing besides its operation."""

from __future__ import annotations

from rucket.wire.s3.protocol.common_headers import COMMON_HEADERS
from tests.support.service_model import MODEL

LOOKED_AT_IN_ANY_CASE = {
    "content-encoding",
    "content-length",
    "content-md5",
    "content-type",
    "range",
    "x-amz-checksum-crc32",
    "x-amz-checksum-mode",
    "x-amz-sdk-checksum-algorithm",
}


def test_what_asks_for_something_is_not_ordinary() -> None:
    """Of all headers that S3's operations take, only those are that nobody skips."""
    shapes = [MODEL.operation_model(name).input_shape for name in MODEL.operation_names]
    taken = {
        member.serialization["name"].lower()
        for shape in shapes
        if shape is not None
        for member in shape.members.values()
        if member.serialization.get("location") == "header"
    }

    assert len(taken) > 50
    assert taken & COMMON_HEADERS == LOOKED_AT_IN_ANY_CASE
