"""A sample request for tests of condition keys."""

from __future__ import annotations

from rucket.policy.condition_keys import PROVIDED_KEYS
from rucket.policy.requester import Requester
from rucket.wire.http.request_target import parse_query
from rucket.wire.s3.protocol.body import NO_BODY
from rucket.wire.s3.protocol.operation import S3Request
from tests.unit.fakes import NOW_MS

ALICE = Requester("a" * 64, "alice", "Alice", account_id="111111111111")
REQUEST = S3Request(
    method="PUT",
    bucket="bucket",
    key="key",
    query=parse_query(b"prefix=a%2F&delimiter=%2F&max-keys=7&versionId=null"),
    headers={
        "authorization": "AWS4-HMAC-SHA256 Credential=…",
        "if-match": '"tag"',
        "if-none-match": "*",
        "referer": "http://example.com/",
        "user-agent": "a browser",
        "x-amz-copy-source": "/from/a%20key?versionId=null",
        "x-amz-date": "20231114T221310Z",
        "x-amz-object-lock-legal-hold": "ON",
        "x-amz-object-lock-mode": "GOVERNANCE",
        "x-amz-object-lock-retain-until-date": "2023-11-16T00:00:00Z",
        "x-amz-tagging": "team=a%20b&x=",
        **{
            key.removeprefix("s3:"): "set"
            for key in PROVIDED_KEYS
            if key.startswith("s3:x-amz-") and key != "s3:x-amz-copy-source"
        },
    },
    requester=ALICE,
    body=NO_BODY,
    raw_path="/bucket/key",
    scheme="https",
    host="",
    request_id="",
    remote="[2001:db8::1]:50000",
    received_ms=NOW_MS,
    tls_version="TLSv1.3",
    region="eu-west-3",
    source_arn="arn:aws:s3:::logged",
    source_account_id="222222222222",
)
