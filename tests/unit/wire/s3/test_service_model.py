"""Each operation of S3, as the newest botocore knows it, is itself here or is refused.

botocore writes the requests, from its model of the service: an operation that it learns is tried
here from that day on.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

import pytest

from tests.support.service_model import MODEL, Writer
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from botocore.awsrequest import AWSPreparedRequest

    from rucket.wire.s3.protocol.request_observer import RequestReport
    from tests.unit.in_process_client import Answer, Client

SAME_REQUEST = {
    "GetBucketLifecycle": "GetBucketLifecycleConfiguration",
    "GetBucketNotification": "GetBucketNotificationConfiguration",
    "PutBucketLifecycle": "PutBucketLifecycleConfiguration",
    "PutBucketNotification": "PutBucketNotificationConfiguration",
}
"""Names that S3 has given up, and those that it uses now."""

ANSWERS_TO_STRANGERS = {
    "CreateBucket": "BucketAlreadyExists",
    "DeleteObjects": "",  # it refuses each key for itself
    "ListBuckets": "",
}
"""What isn't refused as a whole to a user who may do nothing in a bucket."""

NOT_FOR_YOU = frozenset({"AccessDenied", "NoSuchUpload"})

REFUSALS = frozenset({"NotImplemented", "MethodNotAllowed"})


@pytest.fixture(scope="module")
def writer() -> Writer:
    """One for all: making one takes longer than a test."""
    return Writer()


class Outcome(NamedTuple):
    """What became of a request, and of the bucket."""

    answer: Answer
    report: RequestReport
    commit_count: int


def send(sent: AWSPreparedRequest, *users: str) -> list[Outcome]:
    """Sends a request to a bucket of Alice's, once as each user."""
    url = urlsplit(sent.url)
    target = f"{url.path}?{url.query}" if url.query else url.path
    headers = {
        header.lower(): value if isinstance(value, str) else value.decode()
        for header, value in sent.headers.items()
    }
    body = sent.body if isinstance(sent.body, bytes) else b""

    async def scenario() -> list[Outcome]:
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"precious")
        outcomes = []
        for user in users:
            before = len(setting.node.commits.commands)
            client: Client = getattr(setting, user)
            answer = await client.request(sent.method, target, body, headers)
            commit_count = len(setting.node.commits.commands) - before
            outcomes.append(Outcome(answer, setting.records.reports[-1], commit_count))
        return outcomes

    return asyncio.run(scenario())


@pytest.mark.thorough
@pytest.mark.parametrize("name", MODEL.operation_names)
def test_an_operation_is_itself_or_refused(writer: Writer, name: str) -> None:
    """It never becomes another one that is told by less, as PutObject is."""
    (outcome,) = send(writer.request_of(MODEL.operation_model(name)), "alice")

    if outcome.report.operation != SAME_REQUEST.get(name, name):
        assert outcome.report.operation == "Unknown"
        assert outcome.report.error_code in REFUSALS
        assert outcome.answer.status in {405, 501}
        assert outcome.commit_count == 0


@pytest.mark.thorough
@pytest.mark.parametrize("name", MODEL.operation_names)
def test_an_operation_asks_who_may_do_it(writer: Writer, name: str) -> None:
    """A stranger and nobody are refused whatever they try in somebody's bucket."""
    outcomes = send(writer.request_of(MODEL.operation_model(name)), "bob", "nobody")

    stranger, nobody = (outcome.report for outcome in outcomes)
    if stranger.operation != "Unknown":
        if name in ANSWERS_TO_STRANGERS:
            assert stranger.error_code == ANSWERS_TO_STRANGERS[name]
        else:
            assert stranger.error_code in NOT_FOR_YOU
        assert nobody.error_code in NOT_FOR_YOU
    assert [outcome.commit_count for outcome in outcomes] == [int(name == "CreateBucket"), 0]
