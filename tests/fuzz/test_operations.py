"""Each operation of S3, with each header and parameter that it can have: missing, or odd."""

from __future__ import annotations

import os
import random
from typing import TYPE_CHECKING
from urllib.parse import quote, urlsplit

import pytest

from tests.fuzz.mutation import ODD_VALUES
from tests.fuzz.whole_requests import Bucket
from tests.support.service_model import MODEL, Writer

if TYPE_CHECKING:
    from botocore.model import OperationModel

VALUES_EACH = int(os.environ.get("RUCKET_FUZZ_EXAMPLES", "250")) // 80
_SEED = 20_261_218
_LONG = b"a" * 3000
_SENDABLE = [value for value in ODD_VALUES if not set(value) & set(b"\r\n")]


@pytest.fixture(scope="module")
def writer() -> Writer:
    """One for all: making one takes longer than a test."""
    return Writer()


def _names(operation: OperationModel, location: str) -> list[str]:
    shape = operation.input_shape
    members = shape.members.values() if shape else ()
    found = [member.serialization for member in members]
    return [each["name"] for each in found if each.get("location") == location]


@pytest.mark.parametrize("name", MODEL.operation_names)
async def test_an_operation_stands_whatever_it_is_sent(writer: Writer, name: str) -> None:
    """The answer is whole and isn't our mistake, and what is refused changes nothing."""
    operation = MODEL.operation_model(name)
    sent = writer.request_of(operation)
    url, generator = urlsplit(sent.url), random.Random(_SEED)
    target = f"{url.path}?{url.query}" if url.query else url.path
    body = sent.body if isinstance(sent.body, bytes) else b""
    headers = {
        header.lower(): value if isinstance(value, str) else value.decode()
        for header, value in sent.headers.items()
    }

    bucket = Bucket()
    await bucket.fill()
    for header in _names(operation, "header"):
        kept = {key: value for key, value in headers.items() if key != header.lower()}
        await bucket.request(bucket.alice, sent.method, target, body, kept)
        for value in generator.sample(_SENDABLE, VALUES_EACH):
            odd = {**kept, header.lower(): value.decode("latin-1")}
            await bucket.request(bucket.alice, sent.method, target, body, odd)
    separator = "&" if url.query else "?"
    for parameter in _names(operation, "querystring"):
        for value in generator.sample(ODD_VALUES, VALUES_EACH):
            odd_target = f"{target}{separator}{parameter}={quote(value)}"
            await bucket.request(bucket.alice, sent.method, odd_target, body, headers)
    for odd_body in (b"", b"<", body[:-1], body * 2, b"\xff" + body, _LONG):
        await bucket.request(bucket.alice, sent.method, target, odd_body, headers)
