"""Buckets and listings over HTTP, in process."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, BOB, SETTINGS, Node
from tests.unit.in_process_client import Client

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer


def new_clients(*, region: str = "") -> tuple[Client, Client]:
    """Returns the clients of Alice and Bob for a new node."""
    settings = replace(SETTINGS, region=region or SETTINGS.region)
    application = make_app(Node(settings).gateway)
    return Client(application, ALICE), Client(application, BOB)


async def put_keys(client: Client, keys: list[str]) -> None:
    """Makes a bucket with these (unencoded, plain) keys."""
    await client.request("PUT", "/bucket")
    for key in keys:
        assert (await client.request("PUT", f"/bucket/{key}", b"x")).status == 200


def keys_of(answer: Answer) -> list[str]:
    """The keys of a listing."""
    return answer.texts("Contents/Key")


class TestBuckets:
    """Making, finding and removing buckets."""

    async def test_a_bucket_belongs_to_its_creator(self) -> None:
        """Others can neither use nor take it, and don't see it in their list."""
        alice, bob = new_clients()
        created = await alice.request("PUT", "/bucket")
        again = await alice.request("PUT", "/bucket")
        taken = await bob.request("PUT", "/bucket")

        assert (created.status, created.headers["location"]) == (200, "/bucket")
        assert again.status == 200
        assert (taken.status, taken.error_code) == (409, "BucketAlreadyExists")
        assert (await bob.request("HEAD", "/bucket")).status == 403
        assert (await bob.request("DELETE", "/bucket")).error_code == "AccessDenied"
        assert (await bob.request("GET", "/")).texts("Buckets/Bucket/Name") == []
        assert (await alice.request("GET", "/")).texts("Buckets/Bucket/Name") == ["bucket"]

    async def test_only_an_empty_bucket_goes(self) -> None:
        """BucketNotEmpty, then 204, then NoSuchBucket."""
        alice, _bob = new_clients()
        await put_keys(alice, ["key"])

        full = await alice.request("DELETE", "/bucket")
        await alice.request("DELETE", "/bucket/key")
        empty = await alice.request("DELETE", "/bucket")
        gone = await alice.request("DELETE", "/bucket")

        assert (full.status, full.error_code) == (409, "BucketNotEmpty")
        assert empty.status == 204
        assert "content-length" not in empty.headers
        assert gone.error_code == "NoSuchBucket"

    @pytest.mark.parametrize("name", ["ab", "UPPER", "under_score", "192.168.0.1", "minio"])
    async def test_bad_names_are_refused(self, name: str) -> None:
        """InvalidBucketName."""
        alice, _bob = new_clients()
        answer = await alice.request("PUT", f"/{name}")

        assert (answer.status, answer.error_code) == (400, "InvalidBucketName")

    @pytest.mark.parametrize(
        ("region", "constraint", "location"),
        [
            ("us-east-1", "", ""),
            ("us-east-1", "us-east-1", "us-east-1"),
            ("eu-1", "", "eu-1"),
            ("eu-1", "eu-1", "eu-1"),
        ],
    )
    async def test_the_location_is_what_was_asked_for(
        self, region: str, constraint: str, location: str
    ) -> None:
        """Or else the region, which is written as nothing for us-east-1."""
        document = (
            "<CreateBucketConfiguration><LocationConstraint>"
            f"{constraint}</LocationConstraint></CreateBucketConfiguration>"
        )

        alice, _bob = new_clients(region=region)
        await alice.request("PUT", "/bucket", document.encode() if constraint else b"")

        answer = await alice.request("GET", "/bucket?location")
        head = await alice.request("HEAD", "/bucket")

        assert (answer.xml.text or "") == location
        assert head.headers["x-amz-bucket-region"] == region

    async def test_another_region_is_refused(self) -> None:
        """There is one region here."""
        document = (
            b"<CreateBucketConfiguration><LocationConstraint>mars-1</LocationConstraint>"
            b"</CreateBucketConfiguration>"
        )

        alice, _bob = new_clients()
        answer = await alice.request("PUT", "/bucket", document)

        assert answer.error_code == "IllegalLocationConstraintException"

    async def test_lists_of_buckets_go_page_by_page(self) -> None:
        """In order of names; no token when the last page is exactly full."""
        alice, _bob = new_clients()
        for name in ("delta", "alpha", "charlie", "bravo"):
            await alice.request("PUT", f"/{name}")

        first = await alice.request("GET", "/?max-buckets=2")
        token = first.xml.findtext("ContinuationToken", "")
        second = await alice.request("GET", f"/?continuation-token={token}&max-buckets=2")
        with_prefix = await alice.request("GET", "/?prefix=ch")

        assert first.texts("Buckets/Bucket/Name") == ["alpha", "bravo"]
        assert second.texts("Buckets/Bucket/Name") == ["charlie", "delta"]
        assert second.xml.find("ContinuationToken") is None
        assert with_prefix.texts("Buckets/Bucket/Name") == ["charlie"]

    async def test_lists_of_buckets_are_of_one_region(self) -> None:
        """There are none in another one, and no such region is refused."""
        alice, _bob = new_clients(region="eu-1")
        await alice.request("PUT", "/bucket")

        here = await alice.request("GET", "/?bucket-region=eu-1")
        elsewhere = await alice.request("GET", "/?bucket-region=us-east-1")
        nowhere = await alice.request("GET", "/?bucket-region=Mars%201")

        assert here.texts("Buckets/Bucket/BucketRegion") == ["eu-1"]
        assert (elsewhere.status, elsewhere.texts("Buckets/Bucket/Name")) == (200, [])
        assert (nowhere.status, nowhere.error_code) == (400, "InvalidArgument")


class TestListings:
    """ListObjects, ListObjectsV2 and ListObjectVersions."""

    async def test_version_one_goes_on_by_marker(self) -> None:
        """NextMarker only with a delimiter; owners are shown."""
        alice, _bob = new_clients()
        await put_keys(alice, ["a", "b/1", "b/2", "c"])

        plain = await alice.request("GET", "/bucket?max-keys=2")
        rolled = await alice.request("GET", "/bucket?max-keys=2&delimiter=/")
        rest = await alice.request("GET", "/bucket?delimiter=/&marker=b/")

        assert keys_of(plain) == ["a", "b/1"]
        assert plain.xml.find("NextMarker") is None
        assert plain.texts("Contents/Owner/DisplayName") == ["Alice", "Alice"]
        assert rolled.texts("CommonPrefixes/Prefix") == ["b/"]
        assert rolled.xml.findtext("NextMarker") == "b/"
        assert keys_of(rest) == ["c"]

    async def test_version_two_goes_on_by_token(self) -> None:
        """The token wins over start-after; both are echoed."""
        alice, _bob = new_clients()
        await put_keys(alice, ["a", "b", "c", "d"])

        first = await alice.request("GET", "/bucket?list-type=2&max-keys=2")
        token = first.xml.findtext("NextContinuationToken", "")
        second = await alice.request(
            "GET", f"/bucket?list-type=2&continuation-token={token}&start-after=c"
        )

        assert first.xml.findtext("IsTruncated") == "true"
        assert first.xml.findtext("KeyCount") == "2"
        assert first.xml.find("Contents/Owner") is None
        assert keys_of(second) == ["c", "d"]
        assert second.xml.findtext("ContinuationToken") == token
        assert second.xml.findtext("StartAfter") == "c"
        assert second.xml.find("NextContinuationToken") is None

    @pytest.mark.parametrize(
        "query",
        [
            "max-keys=blah",
            "max-keys=-1",
            "max-keys=99999999999",
            "encoding-type=utf-7",
            "list-type=3",
            "list-type=2&continuation-token=made-up",
            "versions&version-id-marker=null",
        ],
    )
    async def test_bad_parameters_are_refused(self, query: str) -> None:
        """InvalidArgument."""
        alice, _bob = new_clients()
        await alice.request("PUT", "/bucket")

        answer = await alice.request("GET", f"/bucket?{query}")

        assert (answer.status, answer.error_code) == (400, "InvalidArgument")

    async def test_keys_can_be_encoded(self) -> None:
        """encoding-type=url encodes keys and prefixes, and keeps slashes."""
        alice, _bob = new_clients()
        await put_keys(alice, ["a%20b", "p%2Bq/c"])

        answer = await alice.request("GET", "/bucket?list-type=2&encoding-type=url&delimiter=/")

        assert keys_of(answer) == ["a%20b"]
        assert answer.texts("CommonPrefixes/Prefix") == ["p%2Bq/"]
        assert answer.xml.findtext("EncodingType") == "url"

    async def test_every_object_is_its_own_null_version(self) -> None:
        """Without versioning, a key has one version, the latest."""
        alice, _bob = new_clients()
        await put_keys(alice, ["a", "b", "c"])

        first = await alice.request("GET", "/bucket?versions&max-keys=2")
        rest = await alice.request("GET", "/bucket?versions&key-marker=b&version-id-marker=null")

        assert first.texts("Version/Key") == ["a", "b"]
        assert set(first.texts("Version/VersionId")) == {"null"}
        assert set(first.texts("Version/IsLatest")) == {"true"}
        assert first.xml.findtext("NextKeyMarker") == "b"
        assert first.xml.findtext("NextVersionIdMarker") == "null"
        assert rest.texts("Version/Key") == ["c"]

    async def test_the_owner_has_full_control_of_an_object(self) -> None:
        """GetObjectAcl shows one grant; a missing object is NoSuchKey."""
        alice, _bob = new_clients()
        await put_keys(alice, ["key"])

        acl = await alice.request("GET", "/bucket/key?acl")
        tags = await alice.request("GET", "/bucket/key?tagging")
        missing = await alice.request("GET", "/bucket/missing?acl")

        assert acl.texts("AccessControlList/Grant/Permission") == ["FULL_CONTROL"]
        assert acl.xml.findtext("Owner/ID") == ALICE.canonical_id
        assert tags.texts("TagSet/Tag") == []
        assert missing.error_code == "NoSuchKey"
