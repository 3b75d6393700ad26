"""With `server.aws_bucket_defaults`, new buckets block SSE-C until their owner allows it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rucket.service.context import ApiBehavior
from rucket.wire.app import make_app
from tests.unit.fakes import SETTINGS, Node
from tests.unit.in_process_client import Client
from tests.unit.wire.encryption_requests import SSE_C

ALLOW = (
    b"<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes>"
    b"<EncryptionType>NONE</EncryptionType>"
    b"</BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>"
)


async def _with_bucket(*, as_aws: bool) -> Client:
    settings = replace(
        SETTINGS, api=ApiBehavior(aws_bucket_defaults=as_aws), customer_keys_without_tls=True
    )
    client = Client(make_app(Node(settings).gateway))
    await client.request("PUT", "/bucket")
    return client


@pytest.mark.parametrize(("as_aws", "status"), [(True, 403), (False, 200)])
async def test_a_new_bucket_blocks_customer_keys_only_with_the_aws_defaults(as_aws, status):
    client = await _with_bucket(as_aws=as_aws)
    assert (await client.request("PUT", "/bucket/plain", b"x")).status == 200
    copy = {**SSE_C, "x-amz-copy-source": "/bucket/plain"}
    assert (await client.request("PUT", "/bucket/a", b"x", SSE_C)).status == status
    assert (await client.request("PUT", "/bucket/b", b"", copy)).status == status
    assert (await client.request("POST", "/bucket/c?uploads", b"", SSE_C)).status == status


async def test_only_an_explicit_request_allows_customer_keys():
    client = await _with_bucket(as_aws=True)
    assert (await client.request("DELETE", "/bucket?encryption")).status == 204
    shown = await client.request("GET", "/bucket?encryption")
    assert shown.texts("Rule/BlockedEncryptionTypes/EncryptionType") == ["SSE-C"]
    assert (await client.request("PUT", "/bucket?encryption", ALLOW)).status == 200
    assert (await client.request("PUT", "/bucket/a", b"x", SSE_C)).status == 200


async def test_the_block_does_not_make_a_copy_onto_itself_legal():
    client = await _with_bucket(as_aws=True)
    await client.request("PUT", "/bucket/a", b"x")
    copied = await client.request("PUT", "/bucket/a", b"", {"x-amz-copy-source": "/bucket/a"})
    assert copied.error_code == "InvalidRequest"
