"""Bad input to the IAM API; `tests/functional/access/test_iam.py` has what clients do with it."""

from __future__ import annotations

import asyncio
import hashlib
from urllib.parse import urlencode

import pytest

from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ALICE, NOW_MS
from tests.unit.in_process_client import HOST, Answer
from tests.unit.wire.app_setting import Setting


async def ask(**parameters: str) -> Answer:
    """The answer to Alice."""
    body = urlencode(parameters).encode()
    credentials = SigningCredentials(ALICE.access_key_id, ALICE.secret_access_key, service="iam")
    signed = SignedRequest("POST", b"/", b"", {"host": HOST})
    headers = sign_headers(signed, credentials, NOW_MS, hashlib.sha256(body).hexdigest())
    return await Setting().nobody.request("POST", "/", body, headers)


@pytest.mark.parametrize("count", ["0", "1001", "-1", "ten", "9" * 5000])
def test_a_page_of_users_has_up_to_a_thousand(count: str) -> None:
    """Other sizes are refused, however long the number is."""
    answer = asyncio.run(ask(Action="ListUsers", MaxItems=count))

    assert answer.status == 400
    assert b"<Code>ValidationError</Code>" in answer.body
    assert b"MaxItems must be a number from 1 to 1000." in answer.body


def test_a_page_of_users_may_have_a_size() -> None:
    """One in the range."""
    answer = asyncio.run(ask(Action="ListUsers", MaxItems="1000"))

    assert answer.status == 200
