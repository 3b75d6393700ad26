"""Response documents. Source: S3 API Reference, the page of each operation.

botocore reads the documents back: what a client sees is what counts.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, unquote_plus
from xml.etree import ElementTree as ET

import pytest
from botocore.loaders import Loader
from botocore.model import ServiceModel
from botocore.parsers import create_parser
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Raw

from rucket.model.errors import AccessDenied, S3Error
from rucket.model.hlc import HlcTimestamp
from rucket.model.records import (
    BucketInfo,
    Checksum,
    MultipartUpload,
    ObjectMetadata,
    ObjectSummary,
    Part,
)
from rucket.service.s3.listing import ListingQuery, ObjectPage
from rucket.service.s3.objects import DeletedObject
from rucket.service.s3.upload_listing import ListedUpload, PartPage, UploadPage, UploadQuery
from rucket.service.s3.version_listing import VersionPage, VersionQuery
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.xml import writer
from rucket.wire.xml.escaping import escape
from rucket.wire.xml.reader import ObjectToDelete

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.service.s3.listing import ListedObject

NOW_MS = 1_369_353_600_000
NOW = HlcTimestamp.of(NOW_MS).value
ALICE, BOB = "a" * 64, "b" * 64
OWNERS = {ALICE: "Alice & Co", BOB: "Bob"}
CRC32 = Checksum("CRC32", "AAAAAA==", "COMPOSITE")
XML_CHARACTERS = st.characters(
    codec="utf-8",
    exclude_categories=("Cc", "Cs"),
    exclude_characters="\ufffe\uffff",
    include_characters="\t\n\r",
)
KEYS = st.text(st.characters(codec="utf-8"), min_size=1, max_size=30)
NO_PAGE = ObjectPage([], [], None)
UPLOAD = MultipartUpload(
    b"u" * 16, NOW, BOB, ObjectMetadata(b"", 0, 0, "", ALICE), "CRC32", "COMPOSITE"
)


def entry(
    key: str, owner_id: str = "", *, size_bytes: int = 0, checksum: Checksum | None = None
) -> ListedObject:
    """An object in a listing."""
    return key, ObjectSummary(Raw(), NOW, size_bytes, "e", owner_id, checksum=checksum)


@lru_cache
def service_model() -> ServiceModel:
    """S3 as botocore describes it."""
    return ServiceModel(Loader().load_service_model("s3", "service-2"), "s3")


def seen_by_client(operation: str, document: bytes) -> dict[str, Any]:
    """What botocore makes of a document; times as datetimes."""
    response = {"status_code": 200, "headers": {}, "body": document}
    shape = service_model().operation_model(operation).output_shape
    assert shape is not None
    parsed: dict[str, Any] = create_parser("rest-xml").parse(response, shape)
    del parsed["ResponseMetadata"]
    return parsed


def iso(value: Any) -> str:
    """A datetime as S3 wrote it."""
    return value.strftime("%Y-%m-%dT%H:%M:%S.000Z")  # type: ignore[no-any-return]


def test_list_buckets() -> None:
    """Owner, buckets, and where the next page begins."""
    buckets = [BucketInfo(1, "one", ALICE, NOW, "")]
    document = writer.write_list_all_my_buckets(
        ALICE, "Alice & Co", buckets, lambda _: "eu", "o", "token"
    )

    parsed = seen_by_client("ListBuckets", document)

    assert parsed["Owner"] == {"ID": "a" * 64, "DisplayName": "Alice & Co"}
    assert [bucket["Name"] for bucket in parsed["Buckets"]] == ["one"]
    assert iso(parsed["Buckets"][0]["CreationDate"]) == "2013-05-24T00:00:00.000Z"
    assert (parsed["Prefix"], parsed["ContinuationToken"]) == ("o", "token")


def test_optional_elements_are_left_out() -> None:
    """What there isn't, isn't there."""
    document = writer.write_list_all_my_buckets(ALICE, "Alice & Co", [], str)

    assert seen_by_client("ListBuckets", document).keys() == {"Owner", "Buckets"}


@pytest.mark.parametrize("location", ["", "eu-west-3"])
def test_location(location: str) -> None:
    """us-east-1 is an empty element."""
    root = ET.fromstring(writer.write_location_constraint(location))

    assert root.tag == f"{{{writer.NAMESPACE}}}LocationConstraint"
    assert (root.text or "") == location


@pytest.mark.parametrize("is_bucket_key_enabled", [False, True])
def test_bucket_encryption(is_bucket_key_enabled: bool) -> None:  # noqa: FBT001
    """One rule, in which everything is said."""
    document = writer.write_server_side_encryption_configuration(
        "AES256", is_bucket_key_enabled=is_bucket_key_enabled
    )

    assert seen_by_client("GetBucketEncryption", document)["ServerSideEncryptionConfiguration"] == {
        "Rules": [
            {
                "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"},
                "BucketKeyEnabled": is_bucket_key_enabled,
            }
        ]
    }


def test_list_objects() -> None:
    """Version 1, with everything in it."""
    query = ListingQuery(1, "p", "/", "m", 2)
    page = ObjectPage([entry("p<1>", ALICE, size_bytes=5)], ["p/&/"], "p/&/")

    parsed = seen_by_client(
        "ListObjects", writer.write_list_bucket("b", query, page, OWNERS, {}, url_encoded=False)
    )

    assert iso(parsed["Contents"][0].pop("LastModified")) == "2013-05-24T00:00:00.000Z"
    assert parsed == {
        "Name": "b",
        "Prefix": "p",
        "Marker": "m",
        "NextMarker": "p/&/",
        "Delimiter": "/",
        "MaxKeys": 2,
        "IsTruncated": True,
        "Contents": [
            {
                "Key": "p<1>",
                "ETag": '"e"',
                "Size": 5,
                "StorageClass": "STANDARD",
                "Owner": {"ID": "a" * 64, "DisplayName": "Alice & Co"},
            }
        ],
        "CommonPrefixes": [{"Prefix": "p/&/"}],
    }


def test_empty_prefix_and_marker_are_echoed_but_no_empty_delimiter() -> None:
    """As S3 does it."""
    document = writer.write_list_bucket("b", ListingQuery(1), NO_PAGE, {}, {}, url_encoded=False)

    assert b"<Prefix></Prefix><Marker></Marker>" in document
    assert b"Delimiter" not in document
    assert b"EncodingType" not in document


def test_list_objects_v2() -> None:
    """Tokens as they are, keys and prefixes counted together, owners as each entry has them."""
    entries = [
        entry("1", ALICE),
        entry("2", BOB),
        entry("3", checksum=CRC32),
    ]
    document = writer.write_list_bucket_v2(
        "b",
        ListingQuery(1),
        ObjectPage(entries, ["x/"], "x/"),
        OWNERS,
        {},
        url_encoded=False,
        token="t<1",
        next_token="t2",
        start_after="s",
    )

    parsed = seen_by_client("ListObjectsV2", document)

    assert parsed["KeyCount"] == 4
    assert (parsed["ContinuationToken"], parsed["NextContinuationToken"]) == ("t<1", "t2")
    assert parsed["StartAfter"] == "s"
    owners = [entry.get("Owner", {}).get("DisplayName") for entry in parsed["Contents"]]
    assert owners == ["Alice & Co", "Bob", None]
    assert parsed["Contents"][2]["ChecksumAlgorithm"] == ["CRC32"]
    assert parsed["Contents"][2]["ChecksumType"] == "COMPOSITE"


@given(keys=st.lists(st.text(XML_CHARACTERS, min_size=1, max_size=8), min_size=1, max_size=4))
def test_every_key_of_a_page_is_escaped_where_one_needs_it(keys: list[str]) -> None:
    """Plain keys and others, in any mixture, come back as they were."""
    entries = [entry(key) for key in keys]
    document = writer.write_list_bucket_v2(
        "b", ListingQuery(1), ObjectPage(entries, [], None), {}, {}, url_encoded=False
    )

    parsed = seen_by_client("ListObjectsV2", document)

    assert [shown["Key"] for shown in parsed["Contents"]] == keys


@given(key=KEYS)
def test_url_encoded_listing_gives_any_key_back(key: str) -> None:
    """Even characters that XML can't carry."""
    query, page = ListingQuery(1, key, key, key, 1), ObjectPage([entry(key)], [key], key)
    document = writer.write_list_bucket("b", query, page, {}, {}, url_encoded=True)

    parsed = seen_by_client("ListObjects", document)

    assert parsed["EncodingType"] == "url"
    for name in ("Marker", "NextMarker", "Delimiter", "Prefix"):
        assert unquote(parsed[name]) == key
    assert unquote(parsed["Contents"][0]["Key"]) == key
    assert unquote(parsed["CommonPrefixes"][0]["Prefix"]) == key


@pytest.mark.parametrize(
    ("operation", "write"),
    [
        (
            "ListObjects",
            lambda prefix: writer.write_list_bucket(
                "b", ListingQuery(1, prefix), NO_PAGE, {}, {}, url_encoded=True
            ),
        ),
        (
            "ListObjectsV2",
            lambda prefix: writer.write_list_bucket_v2(
                "b", ListingQuery(1, prefix), NO_PAGE, {}, {}, url_encoded=True
            ),
        ),
        (
            "ListMultipartUploads",
            lambda prefix: writer.write_list_multipart_uploads(
                "b",
                UploadQuery(1, prefix),
                UploadPage([], [], is_truncated=False),
                {},
                url_encoded=True,
            ),
        ),
        (
            "ListObjectVersions",
            lambda prefix: writer.write_list_versions(
                "b", VersionQuery(1, prefix), VersionPage(), {}, url_encoded=True
            ),
        ),
    ],
)
@pytest.mark.parametrize("prefix", ["50%", "a%2Fb", "a+b", "a b/é&", "a\x01", "%+"])
def test_a_prefix_is_right_whether_it_is_decoded(
    operation: str, write: Callable[[str], bytes], prefix: str
) -> None:
    """As Java does, with a plus for a space, or botocore, or not at all where that can be."""
    shown = seen_by_client(operation, write(prefix))["Prefix"]

    assert unquote_plus(shown) == unquote(shown) == prefix
    if not set(prefix) & set("%+\x01"):
        assert shown == prefix


def test_url_encoding_keeps_slashes_and_writes_no_plus() -> None:
    """A space is %20, a plus %2B."""
    document = writer.write_list_bucket_v2(
        "b", ListingQuery(1), NO_PAGE, {}, {}, url_encoded=True, start_after="a b/c+é"
    )

    assert b"<StartAfter>a%20b/c%2B%C3%A9</StartAfter>" in document


def test_delete_result() -> None:
    """What was deleted, what became a delete marker, and what failed."""
    marker = DeletedObject("m", is_delete_marker=True)
    results: list[tuple[ObjectToDelete, DeletedObject | S3Error]] = [
        (ObjectToDelete("a&b"), DeletedObject("hidden")),
        (ObjectToDelete("d", "v2"), AccessDenied("No <way>")),
        (ObjectToDelete("c", "v"), marker),
    ]

    assert seen_by_client("DeleteObjects", writer.write_delete(results, str)) == {
        "Deleted": [
            {"Key": "a&b"},
            {"Key": "c", "VersionId": "v", "DeleteMarker": True, "DeleteMarkerVersionId": "m"},
        ],
        "Errors": [{"Key": "d", "VersionId": "v2", "Code": "AccessDenied", "Message": "No <way>"}],
    }


def test_copy_results() -> None:
    """Both kinds of copy answer with the same elements."""
    document = writer.write_copy("CopyObjectResult", "e", NOW_MS, CRC32)

    parsed = seen_by_client("CopyObject", document)["CopyObjectResult"]

    assert iso(parsed.pop("LastModified")) == "2013-05-24T00:00:00.000Z"
    assert parsed == {"ETag": '"e"', "ChecksumCRC32": "AAAAAA==", "ChecksumType": "COMPOSITE"}
    document = writer.write_copy("CopyPartResult", "e", NOW_MS, None)
    part = seen_by_client("UploadPartCopy", document)
    assert part["CopyPartResult"]["ETag"] == '"e"'


def test_multipart_results() -> None:
    """An upload begins and ends."""
    begun = writer.write_initiate_multipart_upload("b", "k&", "u")
    ended = writer.write_complete_multipart_upload("http://h/b/k?&", "b", "k&", "e-2", CRC32)

    assert seen_by_client("CreateMultipartUpload", begun) == {
        "Bucket": "b",
        "Key": "k&",
        "UploadId": "u",
    }
    assert seen_by_client("CompleteMultipartUpload", ended) == {
        "Location": "http://h/b/k?&",
        "Bucket": "b",
        "Key": "k&",
        "ETag": '"e-2"',
        "ChecksumCRC32": "AAAAAA==",
        "ChecksumType": "COMPOSITE",
    }


def test_list_parts() -> None:
    """Parts with their checksums."""
    page = PartPage([(1, Part(NOW, 7, "e", CRC32))], is_truncated=True)
    document = writer.write_list_parts("b", "k", UPLOAD, page, OWNERS, after=0, limit=1)

    parsed = seen_by_client("ListParts", document)

    assert iso(parsed["Parts"][0].pop("LastModified")) == "2013-05-24T00:00:00.000Z"
    assert parsed == {
        "Bucket": "b",
        "Key": "k",
        "UploadId": "75" * 16,
        "Initiator": {"ID": "b" * 64, "DisplayName": "Bob"},
        "Owner": {"ID": "a" * 64, "DisplayName": "Alice & Co"},
        "StorageClass": "STANDARD",
        "PartNumberMarker": 0,
        "NextPartNumberMarker": 1,
        "MaxParts": 1,
        "IsTruncated": True,
        "ChecksumAlgorithm": "CRC32",
        "ChecksumType": "COMPOSITE",
        "Parts": [{"PartNumber": 1, "ETag": '"e"', "Size": 7, "ChecksumCRC32": "AAAAAA=="}],
    }


def test_list_multipart_uploads() -> None:
    """Uploads with who began them."""
    query = UploadQuery(1, "p ", "/", "k ", limit=1)
    listed = [ListedUpload("p +", UPLOAD)]
    page = UploadPage(
        listed, ["p /"], is_truncated=False, next_key_marker="p +", next_upload_id_marker=b"\x02"
    )
    document = writer.write_list_multipart_uploads("b", query, page, OWNERS, "u", url_encoded=True)

    parsed = seen_by_client("ListMultipartUploads", document)

    assert parsed["KeyMarker"] == "k%20"
    assert parsed["NextKeyMarker"] == "p%20%2B"
    assert parsed["Prefix"] == "p "
    assert parsed["CommonPrefixes"] == [{"Prefix": "p%20/"}]
    assert (parsed["UploadIdMarker"], parsed["NextUploadIdMarker"]) == ("u", "02")
    upload = parsed["Uploads"][0]
    assert iso(upload["Initiated"]) == format_iso8601(NOW_MS)
    assert (upload["Key"], upload["ChecksumAlgorithm"]) == ("p%20%2B", "CRC32")
    assert (upload["Initiator"]["DisplayName"], upload["Owner"]["DisplayName"]) == (
        "Bob",
        "Alice & Co",
    )


@given(st.text(XML_CHARACTERS))
def test_escaped_text_is_read_back(text: str) -> None:
    """Everything that XML can carry survives a strict parser, CR included."""
    assert (ET.fromstring(f"<k>{escape(text)}</k>".encode()).text or "") == text


@given(st.text(st.characters(codec=None, exclude_categories=())))
def test_escaped_text_is_always_utf_8(text: str) -> None:
    """Characters that XML can't carry become references, lone surrogates included."""
    escaped = escape(text).encode("utf-8")

    assert not set(escaped) & (set(range(32)) - {9, 10})


def test_control_characters_become_references() -> None:
    """As S3 writes them, though no XML 1.0 parser takes them."""
    assert escape("a\x01\x00\ufffe\ud800") == "a&#x1;&#x0;&#xFFFE;&#xD800;"


def test_a_deleted_key_costs_nobody_the_answer() -> None:
    """Strict parsers refuse characters that XML can't hold, as references, too."""
    results = [(ObjectToDelete(key), DeletedObject()) for key in ("a\x01b", "c")]

    parsed = seen_by_client("DeleteObjects", writer.write_delete(results, str))

    assert [deleted["Key"] for deleted in parsed["Deleted"]] == ["a\ufffdb", "c"]
