"""A copy of an encrypted object is encrypted, also if the request does not ask for that."""

from base64 import b64encode
from dataclasses import replace
from hashlib import md5

import pytest

from rucket.service.encryption.named_keys import NamedKeys
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.s3 import multipart
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import RaiseClusterVersion
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE
from tests.unit.in_process_client import Client
from tests.unit.service.encryption.keys import ring
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.encryption_requests import HEADER

SECRET = b"secret " * 3000
COPY = {"x-amz-copy-source": "/bucket/source"}


async def store_source(method, *, has_master_key=True):
    setting = Setting()
    gateway = setting.node.gateway
    await gateway.commits.commit(RaiseClusterVersion(b"v" * 16, NEWEST_CLUSTER_VERSION))
    kms = NamedKeys({"main": b"k" * 32}, gateway.random)
    encryption = ObjectEncryption(
        ring() if has_master_key else None, key_service=kms, clock=gateway.clock
    )
    client = Client(make_app(replace(gateway, encryption=encryption)), ALICE)
    await client.request("PUT", "/bucket")
    assert (await client.request("PUT", "/bucket/source", SECRET, {HEADER: method})).status == 200
    return client


class Upload:
    def __init__(self, client, upload_id):
        self.client, self.path, self.etags = client, f"/bucket/copy?uploadId={upload_id}", {}

    @classmethod
    async def start(cls, client):
        started = await client.request("POST", "/bucket/copy?uploads")
        return cls(client, started.texts("UploadId")[0])

    async def put(self, number, body):
        response = await self.client.request("PUT", f"{self.path}&partNumber={number}", body)
        self.etags[number] = response.headers["etag"]

    async def copy(self, number):
        response = await self.client.request("PUT", f"{self.path}&partNumber={number}", b"", COPY)
        if response.status == 200:
            self.etags[number] = response.texts("ETag")[0]
        return response

    async def complete(self):
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            for number, etag in sorted(self.etags.items())
        )
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
        return await self.client.request("POST", self.path, body.encode())


@pytest.fixture(autouse=True)
def _small_parts(monkeypatch):
    monkeypatch.setattr(multipart, "PART_SIZE_BYTES_MIN", 1)


async def read_copy(client):
    response = await client.request("GET", "/bucket/copy")
    return response.headers.get(HEADER), response.body


@pytest.mark.parametrize("method", ["AES256", "aws:kms"])
async def test_a_copy_uses_sse_s3_if_nothing_selects_an_encryption(method):
    client = await store_source(method)

    await client.request("PUT", "/bucket/copy", b"", COPY)

    assert await read_copy(client) == ("AES256", SECRET)


@pytest.mark.parametrize("method", ["AES256", "aws:kms"])
async def test_a_part_copy_encrypts_the_earlier_and_later_parts_of_its_upload(method):
    client = await store_source(method)
    upload = await Upload.start(client)
    await upload.put(1, b"before")
    await upload.copy(2)
    await upload.put(3, b"after")

    assert (await upload.complete()).status == 200

    assert await read_copy(client) == ("AES256", b"before" + SECRET + b"after")


async def test_a_server_without_a_master_key_keeps_the_kms_key_of_the_source():
    client = await store_source("aws:kms", has_master_key=False)
    await client.request("PUT", "/bucket/copy", b"", COPY)
    assert await read_copy(client) == ("aws:kms", SECRET)

    upload = await Upload.start(client)
    await upload.put(1, b"before")
    await upload.copy(2)
    await upload.complete()
    assert await read_copy(client) == ("aws:kms", b"before" + SECRET)


async def test_a_copy_that_nothing_can_encrypt_is_refused():
    gateway = Setting().node.gateway
    settings = replace(gateway.settings, customer_keys_without_tls=True)
    client = Client(make_app(replace(gateway, settings=settings)), ALICE)
    await client.request("PUT", "/bucket")
    key = {"algorithm": "AES256", "key": b64encode(bytes(32)).decode()}
    key["key-md5"] = b64encode(md5(bytes(32), usedforsecurity=False).digest()).decode()
    own = {f"{HEADER}-customer-{name}": value for name, value in key.items()}
    source = {name.replace("x-amz-", "x-amz-copy-source-"): value for name, value in own.items()}
    await client.request("PUT", "/bucket/source", SECRET, own)

    refused = await client.request("PUT", "/bucket/copy", b"", COPY | source)
    selected = await client.request("PUT", "/bucket/copy", b"", COPY | source | own)

    assert (refused.error_code, selected.status) == ("InvalidRequest", 200)


async def test_a_completion_notices_that_its_upload_has_just_been_encrypted(monkeypatch):
    client = await store_source("AES256")
    upload = await Upload.start(client)
    await upload.put(1, SECRET)
    find_parts = multipart._find_parts

    async def copy_first(*arguments):
        monkeypatch.setattr(multipart, "_find_parts", find_parts)
        await upload.copy(1)  # The ETag stays the same.
        return await find_parts(*arguments)

    monkeypatch.setattr(multipart, "_find_parts", copy_first)
    assert (await upload.complete()).status == 200

    assert await read_copy(client) == ("AES256", SECRET)


async def test_a_completion_does_not_overwrite_a_part_that_is_replaced_meanwhile(monkeypatch):
    client = await store_source("AES256")
    upload = await Upload.start(client)
    await upload.put(1, b"old")
    await upload.copy(2)
    commit = multipart.commit_new_blobs

    async def replace_first(*arguments):
        monkeypatch.setattr(multipart, "commit_new_blobs", commit)
        await upload.put(1, b"new")
        return await commit(*arguments)

    monkeypatch.setattr(multipart, "commit_new_blobs", replace_first)
    assert (await upload.complete()).texts("Code") == ["InvalidPart"]
    assert (await upload.complete()).status == 200

    assert await read_copy(client) == ("AES256", b"new" + SECRET)
