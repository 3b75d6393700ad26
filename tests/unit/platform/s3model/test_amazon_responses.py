"""The model accepts what Amazon S3 is recorded or documented to return, and nothing more."""

from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from rucket_platform.s3model import model
from rucket_platform.s3model.model.content import Content, etag_of, md5
from rucket_platform.s3model.model.exchange import Call, Exchange, Response
from rucket_platform.s3model.model.rules import RULES
from rucket_platform.s3model.model.state import Bucket

NOW = datetime(2026, 2, 21, tzinfo=UTC)


class Store:
    """Gives invented responses to the model. Each method returns the names of the differences."""

    def __init__(self, versioning=""):
        self.bucket, self.clock, self.etags = Bucket("b", versioning=versioning), count(1), {}

    def respond(self, operation, given, status=200, code="", **fields):
        now_s = next(self.clock)
        fields = {"HTTPStatusCode": status, "Headers": {}, **fields}
        exchange = Exchange(
            Call(operation, given), Response(status, code, fields, now_s, now_s, NOW)
        )
        model.apply(self.bucket, exchange)
        return [difference.name for difference in exchange.differences]

    def version(self, name):
        return {"VersionId": name} if self.bucket.versioning else {}

    def put(self, name):
        self.etags[name] = etag_of(name.encode())
        given = {"Key": "k", "Body": Content(name.encode())}
        assert not self.respond("PutObject", given, ETag=self.etags[name], **self.version(name))

    def start(self, name, key="k"):
        fields = {"UploadId": name, "Bucket": "b", "Key": key}
        assert not self.respond("CreateMultipartUpload", {"Key": key}, **fields)

    def complete(self, name):
        upload, part = {"Key": "k", "UploadId": name}, {"PartNumber": 1}
        etag, self.etags[name] = etag_of(name.encode()), f'"{md5(md5(name.encode())).hex()}-1"'
        given = upload | part | {"Body": Content(name.encode())}
        assert not self.respond("UploadPart", given, ETag=etag)
        given = upload | {"MultipartUpload": {"Parts": [part | {"ETag": etag}]}}
        fields = {"ETag": self.etags[name], "Bucket": "b", "Key": "k", **self.version(name)}
        assert not self.respond("CompleteMultipartUpload", given, **fields)

    def read(self, name, given=(), **changes):
        fields = {"Body": name.encode(), "ContentLength": len(name), "ETag": self.etags[name]}
        fields |= {"AcceptRanges": "bytes", "Metadata": {}, "LastModified": NOW}
        fields |= self.version(name) | changes
        return self.respond("GetObject", {"Key": "k", **dict(given)}, **fields)


@pytest.mark.parametrize("versioning", ["", "Enabled"])
@pytest.mark.parametrize(("current", "other"), [("older", "newer"), ("newer", "older")])
def test_either_overlapping_upload_may_prevail_but_not_both(versioning, current, other):
    store = Store(versioning)
    store.start("older")
    store.start("newer")
    store.complete("newer")
    store.complete("older")

    assert store.read(current) == []
    if versioning:
        assert store.read(other, {"VersionId": other}) == []
    assert "content/GetObject" in store.read(other)


def test_an_upload_that_nothing_has_overtaken_must_prevail():
    store = Store("Enabled")
    store.put("old")
    store.start("new")
    store.complete("new")

    assert "content/GetObject" in store.read("old")


def test_a_deletion_may_prevail_over_an_upload_that_started_earlier():
    store = Store()
    store.start("slow")
    store.respond("DeleteObject", {"Key": "k"}, 204)
    store.complete("slow")

    assert store.respond("GetObject", {"Key": "k"}, 404, "NoSuchKey") == []


def test_an_unrelated_difference_does_not_rule_out_the_order_of_the_start():
    store = Store("Enabled")
    store.start("older")
    store.put("newer")
    store.complete("older")

    assert store.read("newer", AcceptRanges=None) == ["range/GetObject"]


@pytest.mark.parametrize(("key", "differences"), [("a/1", []), ("a", ["list-paging"])])
def test_only_a_page_of_uploads_that_ends_in_a_prefix_may_omit_its_marker(key, differences):
    store, given = Store(), {"Delimiter": "/", "MaxUploads": 1}
    store.start("first", key)
    store.start("second", "b")
    page = {"Uploads": [{"Key": "a", "UploadId": "first", "Initiated": NOW}]}
    page = {"CommonPrefixes": [{"Prefix": "a/"}]} if "/" in key else page
    page |= {"Bucket": "b", "Delimiter": "/", "IsTruncated": True, "NextKeyMarker": ""}

    names = store.respond("ListMultipartUploads", given, **page)

    assert [name.partition("/")[0] for name in names] == differences
    assert differences or store.bucket.cursor.markers == {"KeyMarker": "a/"}


def test_a_future_date_may_be_ignored_but_the_current_date_may_not():
    store, future = Store(), NOW + timedelta(days=1)
    store.put("data")
    store.read("data")
    copy = {"Key": "copy", "CopySource": {"Key": "k"}, "CopySourceIfModifiedSince": future}
    result = {"ETag": store.etags["data"], "LastModified": NOW}
    refusal = {"Headers": {"etag": store.etags["data"]}}

    assert store.read("data", {"IfModifiedSince": future}) == []
    assert store.respond("GetObject", {"Key": "k", "IfModifiedSince": future}, 304, **refusal) == []
    assert store.respond("CopyObject", copy, CopyObjectResult=result) == []
    assert store.respond("CopyObject", copy, 412, "PreconditionFailed") == []
    assert store.read("data", {"IfModifiedSince": NOW}) == ["read-if-modified/GetObject"]


def test_a_copy_takes_its_redirect_from_the_request_without_a_directive():
    store = Store()
    store.put("data")
    copy = {"Key": "k", "CopySource": {"Key": "k"}, "WebsiteRedirectLocation": "/other"}
    result = {"ETag": store.etags["data"], "LastModified": NOW}
    store.respond("CopyObject", copy, CopyObjectResult=result)

    assert store.read("data", Headers={"x-amz-website-redirect-location": "/other"}) == []


@pytest.mark.parametrize("operation", ["GetObject", "DeleteObject"])
def test_only_an_invented_version_id_may_be_an_invalid_argument(operation):
    store = Store("Enabled")
    store.put("real")
    store.respond("DeleteObject", {"Key": "k", "VersionId": "real"}, 204, VersionId="real")

    def refuse(version_id):
        given = {"Key": "k", "VersionId": version_id}
        return store.respond(operation, given, 400, "InvalidArgument")

    assert refuse("invented") == []
    assert refuse("real") != []


def test_a_batch_may_report_a_missing_version_as_an_error():
    store, missing = Store("Enabled"), {"Key": "k", "VersionId": "missing"}
    store.put("data")
    given, errors = {"Delete": {"Objects": [missing]}}, [missing | {"Code": "NoSuchVersion"}]

    assert store.respond("DeleteObjects", given, Errors=errors) == []
    assert store.read("data") == []


@pytest.mark.parametrize(("status", "code"), [(400, "MalformedXML"), (404, "NoSuchUpload")])
def test_an_empty_list_of_parts_for_a_missing_upload_has_two_valid_errors(status, code):
    given = {"Key": "k", "UploadId": "missing", "MultipartUpload": {"Parts": []}}

    assert Store().respond("CompleteMultipartUpload", given, status, code) == []


def test_every_rule_with_evidence_has_an_address():
    assert all(bool(rule.url) == (rule.evidence != "none") for rule in RULES.values())
