"""Access logs of buckets: what their lines say, and how they come to where they shall be."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import TYPE_CHECKING

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.jobs.delivery.access_logs import AccessLogDelivery
from rucket.model.errors import EncryptionKeyError, OperatingError, SlowDown, StorageFullError
from rucket.wire.s3.protocol.request_observer import DeletedKey
from rucket.wire.s3.server_access_log import ServerAccessLog
from tests.unit.fakes import NOW_MS, FakeBlobs
from tests.unit.jobs.delivery.access_log_fakes import POLICY, Counts
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from collections.abc import Sequence

NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"


class Spool:
    """Files in memory."""

    def __init__(self, *files: bytes) -> None:
        self.files = {str(number): file for number, file in enumerate(files)}

    def completed_files(self) -> Sequence[str]:
        return list(self.files)

    def started_ms(self, name: str) -> int:
        assert name in self.files
        return NOW_MS - 60_000

    def read(self, name: str) -> bytes:
        return self.files[name]

    def remove(self, name: str) -> None:
        del self.files[name]


async def log_requests(setting: Setting, more: str = "") -> None:
    """Has those to `bucket` logged in `logs`."""
    for name in ("bucket", "logs"):
        await setting.alice.request("PUT", f"/{name}")
    await setting.alice.request("PUT", "/logs?policy", json.dumps(POLICY).encode())
    enabled = f"<TargetBucket>logs</TargetBucket><TargetPrefix>p/</TargetPrefix>{more}"
    document = f"<LoggingEnabled>{enabled}</LoggingEnabled>"
    body = f'<BucketLoggingStatus xmlns="{NAMESPACE}">{document}</BucketLoggingStatus>'
    answer = await setting.alice.request("PUT", "/bucket?logging", body.encode())
    assert answer.status == 200, answer.body


async def delivered_keys(setting: Setting) -> list[str]:
    listing = (await setting.alice.request("GET", "/logs")).xml
    return [element.text or "" for element in listing.iter() if element.tag.endswith("Key")]


async def test_nothing_that_a_client_sends_makes_a_line_of_its_own() -> None:
    """Nor another field."""
    setting = Setting()
    await log_requests(setting)
    answer = await setting.nobody.request(
        "GET",
        "/bucket/%0A%22?versionId=a%20b&password=x&X-Amz-Sec%75rity-Token=y",
        headers={"user-agent": 'a"\xe9\x7f', "referer": "https://me:pass@host/?signature=z"},
    )
    assert answer.status in {400, 403}
    report = setting.records.reports[-1]

    (line,) = ServerAccessLog(setting.node.gateway).lines([report])

    text = line.decode("ascii")
    assert text.count("\n") == 1
    assert text.count('"') == 6
    assert " %250A%2522 " in text
    assert " a%20b " in text
    assert "?versionId=a%20b&password=***&X-Amz-Sec%75rity-Token=*** HTTP/1.1" in text
    assert '"https://host/?signature=***" "a%22%E9%7F"' in text


TEXTS = st.text(st.characters(max_codepoint=255), max_size=40)


@pytest.mark.thorough
@settings(max_examples=200)
@given(
    operation=st.sampled_from(["GetObject", "CopyObject", "Unknown", "UploadPartCopy", "Website"]),
    target=TEXTS,
    values=st.lists(TEXTS, min_size=5, max_size=5),
    deleted=st.lists(st.text(st.characters(exclude_categories=["Cs"]), max_size=5), max_size=2),
)
async def test_every_line_has_its_fields(
    operation: str, target: str, values: list[str], deleted: list[str]
) -> None:
    """Whatever the request was like: a line that can't be made would end the process."""
    names = ("host", "referer", "user-agent", "x-amz-copy-source", "authorization")

    setting = Setting()
    await log_requests(setting)
    report = msgspec.structs.replace(
        setting.records.reports[-1],
        operation=operation,
        target=f"/bucket/{target}",
        headers=dict(zip(names, values, strict=True)),
        deleted=[DeletedKey(key, key) for key in deleted],
    )

    lines = ServerAccessLog(setting.node.gateway).lines([report])

    assert len(lines) >= 1 + len(deleted)
    for line in lines:
        assert re.fullmatch(rb"(?:(?:\[[^]]+\]|\"[ !#-~]+\"|[!#-~]+) ){26}[!-~]+\n", line), line


async def test_a_form_says_in_its_body_who_uploads_what() -> None:
    """The line has it all the same."""
    setting = Setting()
    await log_requests(setting)
    await setting.alice.request(
        "PUT", "/bucket?acl", b"", headers={"x-amz-acl": "public-read-write"}
    )
    parts = [("key", "a/${filename}"), ("file", "x")]
    body = "".join(
        f'--b\r\nContent-Disposition: form-data; name="{name}"; filename="f"\r\n\r\n{value}\r\n'
        for name, value in parts
    )
    answer = await setting.nobody.request(
        "POST",
        "/bucket",
        f"{body}--b--\r\n".encode(),
        {"content-type": "multipart/form-data; boundary=b"},
    )
    assert answer.status == 204, answer.body

    (line,) = ServerAccessLog(setting.node.gateway).lines(setting.records.reports[-1:])

    assert b" REST.POST.OBJECT a/f " in line


async def test_other_buckets_have_no_lines() -> None:
    """Nor have requests that are about none."""
    setting = Setting()
    await log_requests(setting)
    setting.records.reports.clear()
    for target in ("/", "/logs", "/nowhere/key", "/minio/health/live"):
        await setting.alice.request("GET", target)

    assert ServerAccessLog(setting.node.gateway).lines(setting.records.reports) == []


@pytest.mark.parametrize(
    ("source", "count"), [("", 2), ("<PartitionDateSource>DeliveryTime</PartitionDateSource>", 1)]
)
async def test_an_object_has_the_requests_of_one_day_where_names_say_so(
    source: str, count: int
) -> None:
    """By the day on which they came, unless that of the delivery was chosen."""
    setting = Setting()
    partitioned = f"<PartitionedPrefix>{source}</PartitionedPrefix>"
    await log_requests(setting, f"<TargetObjectKeyFormat>{partitioned}</TargetObjectKeyFormat>")
    report = setting.records.reports[-1]
    day_before = msgspec.structs.replace(report, finished_ms=report.finished_ms - 86_400_000)
    gateway, counts = setting.node.gateway, Counts()
    lines = ServerAccessLog(gateway).lines([day_before, report, report])
    spool = Spool(b"".join(lines) + b"\0\0\0\0\n" + lines[0][:50])

    await AccessLogDelivery(gateway, spool, counts).step()

    keys = await delivered_keys(setting)
    assert len({key.rpartition("/")[0] for key in keys}) == len(keys) == count
    assert all("-00-00-00-" in key for key in keys) or count == 1
    assert (counts.delivered_count, counts.refused_count, spool.files) == (3, 0, {})


async def test_what_may_not_be_delivered_is_dropped_and_what_cannot_waits() -> None:
    """A full disk passes; a target that takes nothing any more would hold up all others."""

    class FullBlobs(FakeBlobs):
        def store_all(self, *_: object) -> list:
            raise StorageFullError("full")

        def create(self, *_: object) -> None:
            raise StorageFullError("full")

    setting = Setting()
    await log_requests(setting)
    node, counts = setting.node, Counts()
    (line,) = ServerAccessLog(node.gateway).lines(setting.records.reports[-1:])
    spool = Spool(line * 100, line)
    full = AccessLogDelivery(replace(node.gateway, blobs=FullBlobs()), spool, counts)
    with pytest.raises(StorageFullError):
        await full.step()
    assert (counts.delivered_count, len(spool.files), counts.age_s) == (1, 1, 60)

    delivery = AccessLogDelivery(node.gateway, spool, counts)
    await delivery.step()
    assert (counts.delivered_count, counts.refused_count, counts.age_s) == (101, 0, 0)

    await setting.alice.request("DELETE", "/logs?policy")
    spool.files["later"] = line
    await delivery.step()
    assert (counts.delivered_count, counts.refused_count, spool.files) == (101, 1, {})
    assert len(await delivered_keys(setting)) == 2


@pytest.mark.parametrize("error", [SlowDown(), EncryptionKeyError("00")], ids=["busy", "no key"])
async def test_lines_are_kept_after_a_server_error_and_do_not_block_other_files(error) -> None:
    class FailingBlobs(FakeBlobs):
        def store_all(self, *_: object) -> list:
            raise error

    setting = Setting()
    await log_requests(setting)
    node, counts = setting.node, Counts()
    (line,) = ServerAccessLog(node.gateway).lines(setting.records.reports[-1:])
    spool = Spool(line * 100, line)
    failing = AccessLogDelivery(replace(node.gateway, blobs=FailingBlobs()), spool, counts)
    with pytest.raises(OperatingError):
        await failing.step()
    assert (counts.delivered_count, counts.age_s) == (1, 60)

    await AccessLogDelivery(node.gateway, spool, counts).step()
    assert (counts.delivered_count, counts.refused_count) == (101, 0)


async def test_a_file_that_is_tried_again_hides_no_lines_of_an_older_one() -> None:
    """Another gateway may finish one that it began earlier in between."""

    class FullSpool(Spool):
        is_full = True

        def remove(self, name: str) -> None:
            if self.is_full:
                raise StorageFullError("full")
            super().remove(name)

    setting = Setting()
    await log_requests(setting)
    node, counts = setting.node, Counts()
    (line,) = ServerAccessLog(node.gateway).lines(setting.records.reports[-1:])
    spool = FullSpool(line)
    delivery = AccessLogDelivery(node.gateway, spool, counts)
    with pytest.raises(StorageFullError):
        await delivery.step()
    assert counts.delivered_count == 1

    spool.files = {"older": line * 10, **spool.files}
    spool.is_full = False
    await delivery.step()

    assert (counts.delivered_count, spool.files) == (11, {})


@pytest.mark.parametrize(
    ("more", "code"),
    [
        ("<TargetGrants><Grant/></TargetGrants>", "MalformedXML"),
        ("<TargetObjectKeyFormat/>", "MalformedXML"),
        ("<TargetPrefix>again</TargetPrefix>", "MalformedXML"),
    ],
)
async def test_what_is_not_offered_is_refused(more: str, code: str) -> None:
    """Rather than left out."""
    setting = Setting()
    with pytest.raises(AssertionError, match=code):
        await log_requests(setting, more)


@pytest.mark.parametrize(
    ("action", "deletions"), [("clone", []), ("move", [b"BATCH.DELETE.OBJECT"])]
)
async def test_a_transfer_to_another_bucket_is_logged_for_its_source(action, deletions):
    setting = Setting()
    await log_requests(setting)
    await setting.alice.request("PUT", "/bucket/a", b"x")
    source = {"x-amz-copy-source": "/bucket/a"}
    await setting.alice.request("PUT", "/logs/a", headers=source)
    moved = msgspec.structs.replace(
        setting.records.reports[-1], operation=f"{action.title()}Object"
    )
    refused = msgspec.structs.replace(moved, status=403, error_code="AccessDenied")

    for report, expected in ((moved, deletions), (refused, [])):
        lines = ServerAccessLog(setting.node.gateway).lines([report])
        assert [line.split()[7] for line in lines] == [b"REST.COPY.OBJECT_GET", *expected]
