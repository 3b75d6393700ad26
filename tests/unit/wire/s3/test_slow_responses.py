"""What a client hears while a copy takes long. Source: S3 API Reference, CopyObject."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import StorageFullError
from rucket.wire.app import make_app
from rucket.wire.s3.slow_responses import SIZE_BYTES
from tests.unit.fakes import ALICE, SETTINGS
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.encryption_requests import SSE_C

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.ports.commits import Commits

SILENCE_S_MAX = 0.05
COPY = {"x-amz-copy-source": "/bucket/source"}


class _SlowCommits:
    """The `Commits` of a node, whose answers take their time."""

    def __init__(self, commits: Commits, delay_s: float) -> None:
        self._commits = commits
        self._delay_s = delay_s
        self.sync = commits.sync
        self.ready = commits.ready

    async def commit(self, command: Record) -> Record:
        """See `Commits.commit`."""
        await asyncio.sleep(self._delay_s)
        return await self._commits.commit(command)


def _slow_client(setting: Setting, delay_s: float) -> Client:
    """One of the same node."""
    gateway = setting.node.gateway
    slow = replace(gateway, commits=_SlowCommits(gateway.commits, delay_s))
    return Client(make_app(slow, setting.records, SILENCE_S_MAX), ALICE)


async def _with_source() -> Setting:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/source", b"bytes")
    return setting


@pytest.mark.parametrize("delay_s", [0.0, 0.5], ids=["quick", "slow"])
async def test_a_copy_that_takes_long_begins_to_answer(delay_s: float) -> None:
    """With white space, which readers of XML skip; one that doesn't answers as ever."""
    setting = await _with_source()
    client = _slow_client(setting, delay_s)
    answer = await client.request("PUT", "/bucket/copy", b"", COPY)
    assert answer.status == 200
    assert answer.xml.tag == "CopyObjectResult"
    assert answer.xml.findtext("ETag")
    assert (len(answer.body) == SIZE_BYTES) == bool(delay_s)
    assert answer.body.startswith(b"<?xml")
    if delay_s:
        assert answer.body.partition(b"\n")[2].startswith(b"   ")
    assert (await setting.alice.request("GET", "/bucket/copy")).body == b"bytes"


async def test_a_copy_that_fails_late_says_so_in_its_document() -> None:
    """The status has been sent by then; early it is the error's."""
    setting = await _with_source()
    setting.node.commits.failure = StorageFullError("the disk is full")
    early = await setting.alice.request("PUT", "/bucket/copy", b"", COPY)
    late = await _slow_client(setting, 0.5).request("PUT", "/bucket/copy", b"", COPY)
    assert (early.status, late.status) == (503, 200)
    assert early.error_code == late.error_code == "ServiceUnavailable"
    assert not setting.records.crashes


_VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


async def test_a_slow_copy_and_a_slow_completion_report_their_versions() -> None:
    setting = await _with_source()
    alice, slow = setting.alice, _slow_client(setting, 0.2)
    await alice.request("PUT", "/bucket?versioning", _VERSIONING)
    source = await alice.request("PUT", "/bucket/source", b"bytes")
    upload_id = (await alice.request("POST", "/bucket/parts?uploads")).texts("UploadId")[0]
    upload = f"/bucket/parts?uploadId={upload_id}"
    part = await slow.request("PUT", f"{upload}&partNumber=1", b"", COPY)
    parts = (
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>"
        f"<ETag>{part.texts('ETag')[0]}</ETag></Part></CompleteMultipartUpload>"
    )
    answers = {
        "copy": await slow.request("PUT", "/bucket/copy", b"", COPY),
        "parts": await slow.request("POST", upload, parts.encode()),
    }
    for key, answer in answers.items():
        head = await alice.request("HEAD", f"/bucket/{key}")
        assert answer.headers["x-amz-version-id"] == head.headers["x-amz-version-id"]
    source_version = source.headers["x-amz-version-id"]
    for answer in (part, answers["copy"]):
        assert answer.headers["x-amz-copy-source-version-id"] == source_version


async def test_a_slow_copy_keeps_its_encryption_headers() -> None:
    setting = await _with_source()
    settings = replace(SETTINGS, customer_keys_without_tls=True)
    setting.node.gateway = setting.node.with_settings(settings)
    quick = await _slow_client(setting, 0).request("PUT", "/bucket/a", b"", COPY | SSE_C)
    slow = await _slow_client(setting, 0.5).request("PUT", "/bucket/b", b"", COPY | SSE_C)
    names = [name for name in SSE_C if not name.endswith("-key")]
    assert [slow.headers[name] for name in names] == [quick.headers[name] for name in names]
