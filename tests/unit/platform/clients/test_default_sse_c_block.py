"""The SSE-C block that the server adds to a bucket is not drift."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rucket_platform.clients.bucket_settings import read_setting

DEFAULT = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
BLOCK = {"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}


@pytest.mark.parametrize(("rule", "declared"), [(DEFAULT, {"Rules": [DEFAULT]}), ({}, None)])
def test_a_bucket_that_blocks_customer_keys_matches_its_declaration(rule, declared):
    response = {"ServerSideEncryptionConfiguration": {"Rules": [rule | BLOCK]}}
    client = SimpleNamespace(get_bucket_encryption=lambda **_: response)

    assert read_setting(client, "bucket", "encryption", declared) == declared
