"""SSE-S3 in headers and buckets: what is asked, what is answered, what is refused."""

from __future__ import annotations

import json
from base64 import b64encode
from dataclasses import replace
from hashlib import md5

import pytest

from rucket.service.encryption.named_keys import NamedKeys
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE
from tests.unit.in_process_client import Client
from tests.unit.service.encryption.keys import ring
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.encryption_requests import AES256, BUCKET_ENCRYPTION, HEADER

COPY_SOURCE_HEADER = "x-amz-copy-source-server-side-encryption"
ASKING = {HEADER: "AES256"}
WITH_KEY = ObjectEncryption(ring())
COMPLETE = (
    '<CompleteMultipartUpload xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Part>'
    "<PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>"
)
WITH_KMS_KEY = AES256.decode().replace("<SSE", "<KMSMasterKeyID>id</KMSMasterKeyID><SSE")


def _client(setting: Setting, encryption: ObjectEncryption) -> Client:
    gateway = replace(setting.node.gateway, encryption=encryption)
    return Client(make_app(gateway), ALICE)


@pytest.mark.parametrize("who", ["request", "bucket", "server"])
async def test_answers_say_that_an_object_is_encrypted(who: str) -> None:
    """PUT, GET, HEAD, copies, and each step of an upload; whoever wants it so."""
    setting = Setting()
    client = _client(setting, WITH_KEY.with_encryption_enabled() if who == "server" else WITH_KEY)
    asking = ASKING if who == "request" else {}
    await client.request("PUT", "/bucket")
    if who == "bucket":
        await client.request("PUT", "/bucket?encryption", AES256)
    answers = [await client.request("PUT", "/bucket/key", b"bytes", asking)]
    answers.append(await client.request("GET", "/bucket/key"))
    assert answers[-1].body == b"bytes"
    answers.append(await client.request("HEAD", "/bucket/key"))
    source = {"x-amz-copy-source": "/bucket/key"}
    answers.append(await client.request("PUT", "/bucket/copy", b"", {**asking, **source}))
    begun = await client.request("POST", "/bucket/big?uploads", b"", asking)
    upload = f"uploadId={begun.texts('UploadId')[0]}"
    part = await client.request("PUT", f"/bucket/big?partNumber=1&{upload}", b"part")
    part_copy = await client.request("PUT", f"/bucket/big?partNumber=2&{upload}", b"", source)
    body = COMPLETE.format(part.headers["etag"]).encode()
    completed = await client.request("POST", f"/bucket/big?{upload}", body)
    repeated = await client.request("POST", f"/bucket/big?{upload}", body)
    answers += [begun, part, part_copy, completed, repeated]

    assert [answer.status for answer in answers] == [200] * len(answers)
    assert [answer.headers.get(HEADER) for answer in answers] == ["AES256"] * len(answers)


async def test_answers_say_nothing_of_what_is_plain() -> None:
    """A key alone encrypts nothing."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")
    answers = [await client.request("PUT", "/bucket/key", b"bytes")]
    answers.append(await client.request("GET", "/bucket/key"))
    answers.append(await client.request("POST", "/bucket/big?uploads"))

    assert not [answer for answer in answers if HEADER in answer.headers]


async def test_an_object_is_encrypted_by_a_copy_onto_itself() -> None:
    """Its encryption changes, which is reason enough for such a copy."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket/key", b"bytes")
    headers = {**ASKING, "x-amz-copy-source": "/bucket/key"}

    copied = await client.request("PUT", "/bucket/key", b"", headers)
    answer = await client.request("GET", "/bucket/key")

    assert copied.status == 200
    assert (answer.body, answer.headers[HEADER]) == (b"bytes", "AES256")


def _customer_headers(key: bytes, prefix: str = HEADER) -> dict[str, str]:
    return {
        f"{prefix}-customer-algorithm": "AES256",
        f"{prefix}-customer-key": b64encode(key).decode(),
        f"{prefix}-customer-key-md5": b64encode(md5(key, usedforsecurity=False).digest()).decode(),
    }


def _customers_client(setting: Setting) -> Client:
    settings = replace(setting.node.gateway.settings, customer_keys_without_tls=True)
    gateway = replace(setting.node.gateway, settings=settings, encryption=WITH_KEY)
    return Client(make_app(gateway), ALICE)


async def test_a_customer_s_key_is_changed_by_a_copy_onto_itself() -> None:
    """A copy without a new key uses the server's master key instead."""
    setting = Setting()
    client = _customers_client(setting)
    old, new = b"o" * 32, b"n" * 32
    source = {"x-amz-copy-source": "/bucket/key"}
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket/key", b"bytes", _customer_headers(old))

    shown = _customer_headers(old, COPY_SOURCE_HEADER)
    headers = {**source, **shown, **_customer_headers(new)}
    rotated = await client.request("PUT", "/bucket/key", b"", headers)
    got = await client.request("GET", "/bucket/key", b"", _customer_headers(new))
    shown = _customer_headers(new, COPY_SOURCE_HEADER)
    opened = await client.request("PUT", "/bucket/key", b"", {**source, **shown})
    got_openly = await client.request("GET", "/bucket/key")

    assert (rotated.status, got.status, got.body) == (200, 200, b"bytes")
    assert (opened.status, got_openly.status, got_openly.body) == (200, 200, b"bytes")
    assert got_openly.headers[HEADER] == "AES256"


async def test_an_upload_that_is_completed_without_its_key_answers_no_digest_of_it() -> None:
    """An empty one would be that of another key to clients that compare."""
    setting = Setting()
    client, key = _customers_client(setting), _customer_headers(b"k" * 32)
    await client.request("PUT", "/bucket")
    begun = await client.request("POST", "/bucket/big?uploads", b"", key)
    upload = f"uploadId={begun.texts('UploadId')[0]}"
    part = await client.request("PUT", f"/bucket/big?partNumber=1&{upload}", b"part", key)
    body = COMPLETE.format(part.headers["etag"]).encode()

    completed = await client.request("POST", f"/bucket/big?{upload}", body)

    assert completed.status == 200
    assert completed.headers[f"{HEADER}-customer-algorithm"] == "AES256"
    assert f"{HEADER}-customer-key-md5" not in completed.headers


@pytest.mark.parametrize(
    ("method", "target", "value", "code"),
    [
        ("PUT", "/bucket/key", "aws:kms", "NotImplemented"),
        ("PUT", "/bucket/key", "aws:kms:dsse", "NotImplemented"),
        ("PUT", "/bucket/key", "rot13", "InvalidArgument"),
        ("GET", "/bucket/key", "AES256", "InvalidRequest"),
        ("PUT", f"/bucket/key?partNumber=1&uploadId={'0' * 32}", "AES256", "InvalidArgument"),
        ("DELETE", "/bucket/key", "AES256", "InvalidArgument"),
    ],
)
async def test_what_is_not_sse_s3_is_refused(
    method: str, target: str, value: str, code: str
) -> None:
    """Never taken for something else."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")

    answer = await client.request(method, target, b"", {HEADER: value})

    assert answer.error_code == code


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({"x-amz-server-side-encryption-customer-algorithm": "AES256"}, "InvalidRequest"),
        ({"x-amz-server-side-encryption-aws-kms-key-id": "key"}, "InvalidArgument"),
        ({HEADER: "aws:kms"}, "NotImplemented"),
        ({HEADER: "aws:kms:dsse"}, "NotImplemented"),
    ],
)
async def test_keys_that_are_not_there_are_refused(headers, code):
    """A customer's key in the clear, one without its method, and any without a key service."""
    setting = Setting()
    client = _client(setting, WITH_KEY.with_encryption_enabled())
    await client.request("PUT", "/bucket")

    answer = await client.request("PUT", "/bucket/key", b"", headers)

    assert answer.error_code == code


async def test_a_policy_is_asked_before_the_kind_of_encryption_is_looked_at() -> None:
    """Who may not write learns that alone, whatever they ask for."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")
    policy = (
        '{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":'
        '"arn:aws:s3:::bucket/*","Condition":{"StringNotEquals":'
        '{"s3:x-amz-server-side-encryption":"AES256"}}}}'
    )
    assert (await client.request("PUT", "/bucket?policy", policy.encode())).status == 204

    refused = await client.request("PUT", "/bucket/key", b"", {HEADER: "rot13"})
    taken = await client.request("PUT", "/bucket/key", b"", {HEADER: "AES256"})

    assert (refused.error_code, taken.status) == ("AccessDenied", 200)


async def test_a_bucket_says_how_it_encrypts_until_that_is_deleted() -> None:
    """What was put comes back, and holds for what is written meanwhile and for nothing else."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/other")
    before = await client.request("PUT", "/bucket/before", b"bytes")

    put = await client.request("PUT", "/bucket?encryption", AES256)
    found = await client.request("GET", "/bucket?encryption")
    meanwhile = await client.request("PUT", "/bucket/meanwhile", b"bytes")
    elsewhere = await client.request("PUT", "/other/key", b"bytes")
    deleted = await client.request("DELETE", "/bucket?encryption")
    missing = await client.request("GET", "/bucket?encryption")
    after = await client.request("PUT", "/bucket/after", b"bytes")
    read = await client.request("GET", "/bucket/meanwhile")

    assert (put.status, deleted.status) == (200, 204)
    rule = "Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm"
    assert found.texts(rule) == ["AES256"]
    assert found.texts("Rule/BucketKeyEnabled") == ["true"]
    assert missing.error_code == "ServerSideEncryptionConfigurationNotFoundError"
    assert HEADER in meanwhile.headers
    assert (read.body, read.headers[HEADER]) == (b"bytes", "AES256")
    assert not [each for each in (before, elsewhere, after) if HEADER in each.headers]


async def test_a_server_that_encrypts_everything_says_so_of_every_bucket() -> None:
    """As S3 does, where no bucket is without."""
    setting = Setting()
    client = _client(setting, WITH_KEY.with_encryption_enabled())
    await client.request("PUT", "/bucket")

    found = await client.request("GET", "/bucket?encryption")

    assert found.texts("Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm") == ["AES256"]
    assert found.texts("Rule/BucketKeyEnabled") == ["false"]


@pytest.mark.parametrize(
    ("document", "code"),
    [
        (BUCKET_ENCRYPTION.format("aws:kms"), "NotImplemented"),
        (BUCKET_ENCRYPTION.format("aws:kms:dsse"), "NotImplemented"),
        (BUCKET_ENCRYPTION.format("rot13"), "MalformedXML"),
        (WITH_KMS_KEY, "InvalidArgument"),
        ("", "MalformedXML"),
    ],
    ids=["kms", "dsse", "unknown", "kms_key", "no_body"],
)
async def test_a_bucket_can_not_encrypt_in_other_ways(document: str, code: str) -> None:
    """It stays as it is."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")

    answer = await client.request("PUT", "/bucket?encryption", document.encode())
    found = await client.request("GET", "/bucket?encryption")

    assert answer.error_code == code
    assert found.error_code == "ServerSideEncryptionConfigurationNotFoundError"


async def test_a_bucket_can_not_encrypt_without_a_master_key() -> None:
    """Neither is it configured so, nor written to in plain once it is and the key has gone."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    refused = await setting.alice.request("PUT", "/bucket?encryption", AES256)
    await _client(setting, WITH_KEY).request("PUT", "/bucket?encryption", AES256)

    written = await setting.alice.request("PUT", "/bucket/key", b"bytes")

    assert (refused.error_code, written.error_code) == ("NotImplemented", "NotImplemented")
    assert (await setting.alice.request("GET", "/bucket/key")).error_code == "NoSuchKey"


@pytest.mark.parametrize("method", ["PUT", "GET", "DELETE"])
async def test_only_its_owner_has_a_say_in_how_a_bucket_encrypts(method: str) -> None:
    """Others are refused before their document is looked at."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket?encryption", AES256)

    for other in (setting.bob, setting.nobody):
        assert (await other.request(method, "/bucket?encryption")).error_code == "AccessDenied"
    missing = await client.request(method, "/missing?encryption", AES256)

    assert missing.error_code == "NoSuchBucket"
    assert (await client.request("GET", "/bucket?encryption")).status == 200


@pytest.mark.parametrize(
    ("asking", "status"), [(ASKING, 200), ({}, 403)], ids=["encrypted", "plain"]
)
async def test_a_policy_that_wants_encryption_lets_an_upload_go_on_that_has_it(
    asking: dict[str, str], status: int
) -> None:
    """Its parts can't ask for any: S3 takes the header with the first request alone."""
    setting = Setting()
    client = _client(setting, WITH_KEY)
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket/source", b"part")
    begun = await client.request("POST", "/bucket/big?uploads", b"", asking)
    upload = f"uploadId={begun.texts('UploadId')[0]}"
    resource = {"Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*"}
    conditions = (
        {"Null": {f"s3:{HEADER}": "true"}},
        {"StringNotEquals": {f"s3:{HEADER}": "AES256"}},
    )
    statements = [{"Effect": "Deny", **resource, "Condition": each} for each in conditions]
    document = json.dumps({"Statement": statements}).encode()
    assert (await client.request("PUT", "/bucket?policy", document)).status == 204

    source = {"x-amz-copy-source": "/bucket/source"}
    part = await client.request("PUT", f"/bucket/big?partNumber=1&{upload}", b"part")
    copied = await client.request("PUT", f"/bucket/big?partNumber=1&{upload}", b"", source)
    body = COMPLETE.format(part.headers.get("etag", "none")).encode()
    answers = [part, copied]
    answers += [await client.request("POST", f"/bucket/big?{upload}", body) for _ in range(2)]

    assert [answer.status for answer in answers] == [status] * 4


async def test_a_policy_denies_what_would_be_refused_anyway() -> None:
    """Who isn't to write so isn't told that nobody can."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    statement = {
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:PutObject",
        "Resource": "arn:aws:s3:::bucket/*",
        "Condition": {"StringNotEquals": {f"s3:{HEADER}": "AES256"}},
    }
    document = json.dumps({"Statement": statement}).encode()
    await setting.alice.request("PUT", "/bucket?policy", document)

    answer = await setting.alice.request("PUT", "/bucket/key", b"x", {HEADER: "AES192"})

    assert (answer.status, answer.error_code) == (403, "AccessDenied")


async def test_a_key_that_was_taken_away_is_told_by_name() -> None:
    """To who reads what is under it."""
    setting = Setting()
    random = setting.node.gateway.random
    keys = {"old": bytes(32), "new": bytes(range(32))}
    before = _client(setting, ObjectEncryption(key_service=NamedKeys(keys, random)))
    asking = {HEADER: "aws:kms", f"{HEADER}-aws-kms-key-id": "old"}
    await before.request("PUT", "/bucket")
    assert (await before.request("PUT", "/bucket/key", b"x", asking)).status == 200

    for service in (NamedKeys({"new": keys["new"]}, random), None):
        now = _client(setting, ObjectEncryption(key_service=service))
        answer = await now.request("GET", "/bucket/key")

        assert (answer.status, answer.error_code) == (400, "KMS.NotFoundException")
        assert "'old'" in answer.xml.findtext("Message", "")
