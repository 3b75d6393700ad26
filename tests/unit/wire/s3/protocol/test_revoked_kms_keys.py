"""A running gateway stops using a key that the KMS has revoked."""

from dataclasses import replace

import pytest

from rucket.model.errors import AccessDenied
from rucket.service.encryption.named_keys import NamedKeys
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, FakeClock
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.encryption_requests import HEADER

_SOURCE = {"x-amz-copy-source": "/bucket/key"}
_KMS = {HEADER: "aws:kms"}


class _RevocableKeys(NamedKeys):
    is_revoked = False
    request_count = 0

    def decrypt_key(self, key_id, sealed, context):
        self.request_count += 1
        if self.is_revoked:
            raise AccessDenied
        return super().decrypt_key(key_id, sealed, context)


@pytest.mark.parametrize(
    ("method", "path", "headers"),
    [
        ("GET", "/bucket/key", {}),
        ("PUT", "/bucket/copy", _SOURCE),
        ("PUT", "/bucket/upload?partNumber=1&uploadId={}", {}),
    ],
)
async def test_a_cached_key_is_used_for_at_most_ten_seconds(method, path, headers):
    gateway, clock = Setting().node.gateway, FakeClock()
    keys = _RevocableKeys({"photos": bytes(32)}, gateway.random)
    encryption = ObjectEncryption(key_service=keys, clock=clock)
    client = Client(make_app(replace(gateway, encryption=encryption)), ALICE)
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket/key", b"cat", _KMS)
    upload = await client.request("POST", "/bucket/upload?uploads", b"", _KMS)
    path = path.format(upload.xml.findtext("{*}UploadId"))

    async def status_after(elapsed_ms):
        clock.now_ms += elapsed_ms
        return (await client.request(method, path, b"", headers)).status

    assert (await status_after(9_000), keys.request_count) == (200, 0)
    keys.is_revoked = True
    assert [await status_after(1_000), await status_after(0)] == [403, 403]
    keys.is_revoked = False
    assert [await status_after(0), await status_after(9_000)] == [200, 200]
    assert keys.request_count == 3
