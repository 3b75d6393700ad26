"""Listings of the platform and the test harnesses are complete, or raise an error."""

from __future__ import annotations

import itertools
import re
from types import SimpleNamespace

import pytest

from rucket_platform.clients import s3
from rucket_platform.clients.emptying import empty_bucket
from rucket_platform.clients.listings import IncompleteListingError, keys_of, pages_of
from tests.support.paths import REPOSITORY


class _Client:
    """Returns scripted pages for every operation, and records the requests."""

    def __init__(self, pages) -> None:
        self._pages = iter(pages)
        self.requests = []

    def __getattr__(self, operation):
        def call(**parameters):
            self.requests.append((operation, parameters))
            return next(self._pages) if operation.startswith("list_") else {}

        return call


def _truncated(token, *keys):
    contents = [{"Key": key} for key in keys]
    return {"IsTruncated": True, "NextContinuationToken": token, "Contents": contents}


def test_empty_pages_do_not_end_a_listing() -> None:
    """Each request carries the token of the page before it."""
    client = _Client([_truncated("1"), _truncated("2", "a"), {"Contents": [{"Key": "b"}]}])
    assert list(keys_of(client, Bucket="one")) == ["a", "b"]
    assert [each.get("ContinuationToken") for _, each in client.requests] == [None, "1", "2"]


def test_buckets_are_listed_until_there_is_no_token() -> None:
    """ListBuckets has no IsTruncated."""
    client = _Client([{"ContinuationToken": "1"}, {"Buckets": [{"Name": "one"}]}])
    assert len(list(pages_of(client, "list_buckets"))) == 2


@pytest.mark.parametrize(
    ("tokens", "reason"),
    [([""], "no continuation"), ("aba", "repeated"), (map(str, itertools.count()), "no new entry")],
)
def test_a_listing_that_cannot_be_completed_is_an_error(tokens, reason) -> None:
    """It neither runs for ever nor returns a partial result."""
    with pytest.raises(IncompleteListingError, match=f"bucket one is incomplete: .*{reason}"):
        list(keys_of(_Client(map(_truncated, tokens)), Bucket="one"))


def test_uploads_after_an_empty_page_are_aborted() -> None:
    """Keys and markers are URL-encoded in the response."""
    first = {"IsTruncated": True, "NextKeyMarker": "a+b", "NextUploadIdMarker": "1"}
    last = {"Uploads": [{"Key": "c+d", "UploadId": "2"}]}
    client = _Client([{}, {**first, "EncodingType": "url"}, {**last, "EncodingType": "url"}])
    empty_bucket(client, "one")
    (_, listing), (_, abort) = client.requests[-2:]
    assert (listing["KeyMarker"], listing["UploadIdMarker"]) == ("a b", "1")
    assert abort == {"Bucket": "one", "Key": "c d", "UploadId": "2"}


def test_a_bucket_is_not_empty_if_versions_follow_an_empty_page(monkeypatch) -> None:
    pages = [{"IsTruncated": True, "NextKeyMarker": "a"}, {"Versions": [{"Key": "b"}]}]
    monkeypatch.setattr(s3, "s3_client", lambda *_, **__: _Client(pages))
    assert s3.Buckets(SimpleNamespace(endpoint="", s3_region="")).has_versions("one")


def test_no_code_reads_a_listing_without_the_checks() -> None:
    """A single request or a boto3 paginator can mistake a partial listing for a complete one."""
    pattern = re.compile(
        r"\.(get_paginator|list_(objects\w*|object_versions|multipart_uploads|parts|buckets))\("
    )
    found = {
        str(path.relative_to(REPOSITORY))
        for folder in ("platform/rucket_platform", "chaos", "conformance", "loadtests")
        for path in (REPOSITORY / folder).rglob("*.py")
        if pattern.search(path.read_text())
    }
    assert found == {
        "chaos/execution.py",  # checks only that the server responds
        "conformance/configuration.py",  # reads only the owner
        "loadtests/bench/fixture_session.py",  # times single requests
        "platform/rucket_platform/targets/reachability.py",  # checks only for access
        "platform/rucket_platform/verify/kit_checks.py",  # checks only that the server responds
        "platform/rucket_platform/verify/node_checks.py",  # checks only that the server responds
        "platform/rucket_platform/stacks/example_commands.py",  # prints an example for users
    }
