"""Quotas through the S3 API and the admin API."""

from __future__ import annotations

import json
from collections import deque
from typing import TYPE_CHECKING, Any

import pytest

from rucket.state.buckets import quota_counters
from tests.unit.in_process_client import Transfer
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.form_parts import HEADERS, field

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer

_QUOTA = "/_admin/v1/buckets/bucket/quota"
_MIB = 1024 * 1024
_COPY = {"x-amz-copy-source": "/bucket/key"}


async def _limit(setting: Setting, **limits: object) -> dict[str, Any]:
    await setting.alice.request("PUT", "/bucket", headers={"x-amz-acl": "public-read-write"})
    response = await setting.root.request("PUT", _QUOTA, json.dumps(limits).encode())
    assert response.status == 200, response.body
    return json.loads(response.body)


async def _start_upload(setting: Setting) -> str:
    response = await setting.alice.request("POST", "/bucket/large?uploads")
    return f"/bucket/large?uploadId={response.texts('UploadId')[0]}"


def _assert_refused(response: Answer) -> None:
    assert (response.status, response.error_code) == (403, "QuotaExceeded")


async def test_every_way_to_add_bytes_is_refused_with_the_limit_and_the_usage() -> None:
    setting = Setting()
    await _limit(setting, max_bytes=10)
    alice = setting.alice
    assert (await alice.request("PUT", "/bucket/key", b"123456")).status == 200
    part = await _start_upload(setting) + "&partNumber=1"
    head = b'--B\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n'
    form = field("key", "form") + head + b"123456\r\n--B--\r\n"

    for response in (
        await alice.request("PUT", "/bucket/other", b"123456"),
        await alice.request("PUT", "/bucket/other", headers=_COPY),
        await alice.request("PUT", part, b"123456"),
        await alice.request("PUT", part, headers=_COPY),
        await setting.nobody.request("POST", "/bucket", form, HEADERS),
    ):
        _assert_refused(response)
        assert response.texts("Message")[0].startswith(
            "The bucket's quota for bytes is 10. Its usage is 6, and this request would add 6."
        )
    assert (await alice.request("PUT", "/bucket/key", b"1234567890")).status == 200


async def test_a_failed_precondition_is_reported_before_the_quota() -> None:
    setting = Setting()
    await _limit(setting, max_bytes=1)
    await setting.alice.request("PUT", "/bucket/key", b"1")

    response = await setting.alice.request("PUT", "/bucket/key", b"12", {"if-none-match": "*"})

    assert response.status == 412


@pytest.mark.parametrize("is_part", [False, True])
async def test_a_body_that_cannot_fit_is_not_read(*, is_part: bool) -> None:
    setting = Setting()
    await _limit(setting, max_bytes=_MIB)
    target = await _start_upload(setting) + "&partNumber=1" if is_part else "/bucket/key"
    transfer = Transfer(deque([bytes(_MIB)] * 8))

    await setting.alice.exchange(
        "PUT", target, transfer, bytes(8 * _MIB), {"expect": "100-continue"}
    )

    _assert_refused(transfer.answer())
    assert transfer.received_count == 0


async def test_a_form_upload_ends_soon_after_it_has_outgrown_the_quota() -> None:
    setting = Setting()
    await _limit(setting, max_bytes=_MIB)
    head = b'--B\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n'
    pieces = [field("key", "key") + head, *[bytes(_MIB)] * 32, b"\r\n--B--\r\n"]
    transfer = Transfer(deque(pieces))

    await setting.nobody.exchange("POST", "/bucket", transfer, b"".join(pieces), HEADERS)

    _assert_refused(transfer.answer())
    assert transfer.received_count < 28, "the server drains up to 16 MiB after the refusal"


async def test_the_blob_of_a_write_that_lost_the_race_for_space_is_removed() -> None:
    setting = Setting()
    await _limit(setting, max_bytes=100_000)

    class Overtaken(Transfer):
        async def receive(self):
            if not self.received_count:
                await setting.alice.request("PUT", "/bucket/first", b"1")
            return await super().receive()

    transfer = Overtaken(deque([bytes(100_000)]))
    await setting.alice.exchange("PUT", "/bucket/key", transfer, bytes(100_000), {})

    _assert_refused(transfer.answer())
    assert transfer.received_count
    assert not setting.node.blobs.blobs


async def test_the_owner_of_a_bucket_cannot_change_its_quota() -> None:
    setting = Setting()
    await _limit(setting, max_objects=0)

    assert (await setting.alice.request("PUT", _QUOTA, b'{"max_objects": 9}')).status == 403
    assert (await setting.alice.request("DELETE", _QUOTA)).status == 403
    await setting.alice.request("PUT", "/bucket")

    _assert_refused(await setting.alice.request("PUT", "/bucket/key"))
    _assert_refused(await setting.alice.request("POST", "/bucket/key?uploads"))


async def test_an_omitted_limit_is_kept_and_null_removes_a_limit() -> None:
    setting = Setting()
    await _limit(setting, max_bytes=10)

    both = await _limit(setting, max_objects=2)
    one = await _limit(setting, max_bytes=None)

    assert (both["max_bytes"], both["max_objects"]) == (10, 2)
    assert (one["max_bytes"], one["max_objects"]) == (None, 2)
    await setting.alice.request("PUT", "/unlimited")
    listed = await setting.root.request("GET", "/_admin/v1/quotas")
    assert json.loads(listed.body) == {"quotas": [one], "next": ""}
    assert (await setting.root.request("DELETE", _QUOTA)).status == 204
    listed = await setting.root.request("GET", "/_admin/v1/quotas")
    assert json.loads(listed.body)["quotas"] == []


async def test_setting_a_quota_waits_until_existing_uploads_are_counted(monkeypatch) -> None:
    monkeypatch.setattr(quota_counters, "ROWS_PER_STEP", 1)

    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    for _ in range(3):
        await setting.alice.request("PUT", await _start_upload(setting) + "&partNumber=1", b"12")

    view = await _limit(setting, max_bytes=5)

    assert (view["upload_bytes"], view["used_objects"], view["is_counting"]) == (6, 3, False)


@pytest.mark.parametrize(
    "body",
    [b"{}", b'{"max_bytes": -1}', b'{"max_objects": 9223372036854775808}', b'{"max_bytes": "1"}'],
)
async def test_invalid_limits_are_refused(body: bytes) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")

    assert (await setting.root.request("PUT", _QUOTA, body)).status == 400
