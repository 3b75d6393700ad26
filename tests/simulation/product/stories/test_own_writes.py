"""A client of one region sees its own writes and deletes, however far replication lags."""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING

import pytest

from tests.simulation.product.stories.coordinated import (
    NAMES,
    CoordinatedRegions,
    run_coordinated,
    texts,
)
from tests.simulation.tiers import slow_except

if TYPE_CHECKING:
    from tests.simulation.http_exchange import HttpResponse

TAGS = "<Tagging><TagSet><Tag><Key>k</Key><Value>tagged</Value></Tag></TagSet></Tagging>"
CORS = (
    "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>"
    "<AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>"
)
VERSIONING = "<VersioningConfiguration><Status>{}</Status></VersioningConfiguration>"
RETENTION = (
    "<Retention><Mode>GOVERNANCE</Mode>"
    "<RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>"
)
DENY_READS = (
    '{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*",'
    ' "Action": "s3:GetObject", "Resource": "arn:aws:s3:::BUCKET/*"}]}'
)


class Client:
    """A client that uses one bucket through one region, and checks every change at once."""

    def __init__(self, regions: CoordinatedRegions, region: str, bucket: str) -> None:
        self._regions = regions
        self._region = region
        self._bucket = bucket

    async def do(self, method: str, target: str, body: str = "", **headers: str) -> HttpResponse:
        """Send a request that must succeed. Underscores in header names stand for hyphens."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        request = f"{method} /{self._bucket}{target}"
        return await self._regions.do(self._region, request, body, named)

    async def status(self, method: str, target: str) -> int:
        """Return the status of a request without a body."""
        return (await self._regions.send(self._region, f"{method} /{self._bucket}{target}")).status

    async def expect(self, key: str, body: str | None) -> None:
        """Check an object with GET and a listing. None means that it must be missing."""
        where = f"{self._bucket}/{key} in {self._region}"
        response = await self._regions.send(self._region, f"GET /{self._bucket}/{key}")
        assert (None if response.status == 404 else response.body.decode()) == body, where
        listed = texts(await self.do("GET", f"?list-type=2&prefix={key}"), "Key")
        assert (key in listed) == (body is not None), where

    async def expect_no_version(self, key: str, version: str) -> None:
        """Check with HEAD and a listing that a version is gone."""
        assert await self.status("HEAD", f"/{key}?versionId={version}") == 404, self._bucket
        assert version not in texts(await self.do("GET", f"?versions=&prefix={key}"), "VersionId")

    async def put(self, key: str, body: str, **headers: str) -> str:
        """Write an object, check it, and return its version ID."""
        response = await self.do("PUT", f"/{key}", body, **headers)
        await self.expect(key, body)
        return response.headers.get("x-amz-version-id", "null")

    async def delete_many(self, *objects: str) -> None:
        """Send a DeleteObjects request with these entries."""
        entries = "".join(f"<Object>{each}</Object>" for each in objects)
        await self.do("POST", "?delete=", f"<Delete>{entries}</Delete>")

    async def write_and_delete(self) -> None:
        """Create, replace and delete objects in every way."""
        await self.put("old", "replaced")
        await self.put("new", "created", if_none_match="*")
        etag = (await self.do("HEAD", "/new")).headers["etag"]
        await self.put("new", "swapped", if_match=etag)
        copied = await self.do("PUT", "/copy", x_amz_copy_source=f"{self._bucket}/new")
        await self.expect("copy", "swapped")
        path = f"/{self._bucket}/parts"
        complete = await self._regions.begin_upload(self._region, path, "joined")
        await self._regions.do(self._region, *complete)
        await self.expect("parts", "joined")
        await self.do("DELETE", "/copy", if_match=texts(copied, "ETag")[0].replace("&quot;", '"'))
        await self.expect("copy", None)
        await self.do("DELETE", "/doomed")
        await self.expect("doomed", None)
        await self.delete_many("<Key>parts</Key>", "<Key>listed</Key>")
        await self.expect("parts", None)
        await self.expect("listed", None)

    async def change_in_place(self) -> None:
        """Change the tags and the ACL of an object that all regions have."""
        await self.do("PUT", "/kept?tagging=", TAGS)
        assert texts(await self.do("GET", "/kept?tagging="), "Value") == ["tagged"]
        assert (await self.do("GET", "/kept")).headers["x-amz-tagging-count"] == "1"
        await self.do("DELETE", "/kept?tagging=")
        assert "x-amz-tagging-count" not in (await self.do("GET", "/kept")).headers
        await self.do("PUT", "/kept?acl=", x_amz_acl="public-read")
        assert b"AllUsers" in (await self.do("GET", "/kept?acl=")).body

    async def configure_bucket(self) -> None:
        """Change settings of the bucket, including one that affects reads of objects."""
        await self.do("PUT", "?cors=", CORS)
        assert await self.status("GET", "?cors=") == 200
        await self.do("DELETE", "?cors=")
        assert await self.status("GET", "?cors=") == 404
        await self.do("PUT", "?policy=", DENY_READS.replace("BUCKET", self._bucket))
        assert await self.status("GET", "/untouched") == 403
        await self.do("DELETE", "?policy=")
        await self.expect("untouched", "initial")

    async def rename(self) -> None:
        """Rename an object, which is possible only without versioning."""
        await self.do("PUT", "/moved?renameObject=", x_amz_rename_source=f"{self._bucket}/old")
        await self.expect("old", None)
        await self.expect("moved", "replaced")

    async def delete_versions(self, replicated: str) -> None:
        """Delete new versions, a delete marker, and a version that all regions have."""
        first, second = await self.put("twice", "first"), await self.put("twice", "second")
        marker = (await self.do("DELETE", "/twice")).headers["x-amz-version-id"]
        await self.do("DELETE", f"/twice?versionId={marker}")
        await self.expect("twice", "second")
        await self.do("DELETE", f"/twice?versionId={second}")
        await self.expect_no_version("twice", second)
        await self.expect("twice", "first")
        third = await self.put("twice", "third")
        await self.delete_many(
            *(f"<Key>twice</Key><VersionId>{each}</VersionId>" for each in (first, third))
        )
        await self.expect("twice", None)
        await self.do("DELETE", f"/single?versionId={replicated}")
        await self.expect_no_version("single", replicated)
        await self.expect("single", None)

    async def lock_and_unlock(self) -> None:
        """A legal hold and a retention each protect a new version until they are lifted."""
        version = await self.put("held", "held")
        named = f"/held?versionId={version}"
        await self.do("PUT", f"{named}&legal-hold=", "<LegalHold><Status>ON</Status></LegalHold>")
        assert (await self.do("HEAD", named)).headers["x-amz-object-lock-legal-hold"] == "ON"
        assert await self.status("DELETE", named) == 403
        await self.do("PUT", f"{named}&legal-hold=", "<LegalHold><Status>OFF</Status></LegalHold>")
        await self.do("PUT", f"{named}&retention=", RETENTION)
        assert (await self.do("HEAD", named)).headers["x-amz-object-lock-mode"] == "GOVERNANCE"
        assert await self.status("DELETE", named) == 403
        await self.do("DELETE", named, x_amz_bypass_governance_retention="true")
        await self.expect_no_version("held", version)


@pytest.mark.parametrize(
    "reads", slow_except(["Nearest", "LocalFirst", "Any", "HomeRegion"], "Nearest", "Any")
)
@pytest.mark.parametrize("consistency", ["Regional", "Global"])
def test_a_client_sees_each_of_its_changes_at_once(consistency: str, reads: str) -> None:
    """Every operation is checked at home and away, with and without Object Lock."""
    cases = {
        f"{region}-{'locked' if is_locked else 'plain'}": (region, is_locked)
        for region, is_locked in product(("eu", "us"), (False, True))
    }

    async def check(regions: CoordinatedRegions, bucket: str, single: str) -> None:
        region, is_locked = cases[bucket]
        client = Client(regions, region, bucket)
        await client.write_and_delete()
        await client.change_in_place()
        await client.configure_bucket()
        if is_locked:
            await client.lock_and_unlock()
        else:
            await client.rename()
            await client.do("PUT", "?versioning=", VERSIONING.format("Enabled"))
        await client.delete_versions(single)

    async def story(regions: CoordinatedRegions) -> None:
        singles = {}
        for bucket, (_, is_locked) in cases.items():
            await regions.create_bucket(bucket, consistency, reads, is_locked=is_locked)
            for key in ("old", "doomed", "listed", "kept", "untouched", "single"):
                written = await regions.do("eu", f"PUT /{bucket}/{key}", "initial")
                singles[bucket] = written.headers.get("x-amz-version-id", "null")
        await regions.converge()
        regions.stall_replication()
        for task in [
            regions.tasks.spawn(check(regions, *each), "client") for each in singles.items()
        ]:
            await task
        await regions.converge()
        for bucket in cases:
            versions = texts(await regions.do("ap", f"GET /{bucket}?versions="), "Key")
            assert not {"twice", "single", "held"} & set(versions)

    run_coordinated(story)


@pytest.mark.parametrize("reads", ["LocalFirst", "Any", "HomeRegion"])
def test_an_object_that_was_read_from_another_region_can_be_changed(reads, monkeypatch):
    """The region fetches the object first. Otherwise a delete would be acknowledged and lost."""
    # Reads skip a region that the stream cannot reach, but here the streams only lag.
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("far", "Regional", reads)
        await regions.converge()
        regions.stall_replication()
        for key in ("deleted", "tagged", "source"):
            await regions.do("eu", f"PUT /far/{key}", key)
            await regions.do("us", f"HEAD /far/{key}")
        client = Client(regions, "us", "far")
        await client.do("PUT", "/tagged?tagging=", TAGS)
        await client.do("PUT", "/copy", x_amz_copy_source="far/source")
        await client.expect("copy", "source")
        await client.do("DELETE", "/deleted")
        await client.expect("deleted", None)
        await regions.converge()
        await Client(regions, "eu", "far").expect("deleted", None)

    run_coordinated(story)


def test_a_version_is_deleted_in_a_region_that_has_not_received_it() -> None:
    """A load balancer can send the delete to any region, including the home region."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("locked", "Regional", is_locked=True)
        await regions.converge()
        regions.stall_replication()
        for writer, deleter in product(NAMES, NAMES):
            version = await Client(regions, writer, "locked").put(writer + deleter, "data")
            await regions.do(deleter, f"DELETE /locked/{writer}{deleter}?versionId={version}")
        await regions.converge()
        assert texts(await regions.do("us", "GET /locked?versions="), "Key") == []

    run_coordinated(story)


def test_a_multi_delete_that_needs_several_messages_deletes_every_version(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The home region has received only some of the versions."""
    monkeypatch.setattr("rucket.service.geo.sending.outgoing._CHANGES_MAX", 1)
    monkeypatch.setattr("rucket.service.geo.requests.key_sync._CHANGES_PER_MESSAGE", 5)
    monkeypatch.setattr("rucket.service.geo.requests.key_sync._KEYS_PER_ROUND", 5)

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("locked", "Regional", is_locked=True)
        await regions.converge()
        client = Client(regions, "us", "locked")
        versions = {f"old{each}": await client.put(f"old{each}", "data") for each in range(6)}
        await regions.converge()
        regions.stall_replication()
        versions |= {f"new{each}": await client.put(f"new{each}", "data") for each in range(6)}
        await client.delete_many(
            *(f"<Key>{key}</Key><VersionId>{each}</VersionId>" for key, each in versions.items())
        )
        for region in ("us", "eu"):
            assert texts(await regions.do(region, "GET /locked?versions="), "Key") == []

    run_coordinated(story)


def test_a_version_is_not_deleted_while_the_home_region_is_unreachable() -> None:
    """The client gets a retryable error, and can still write."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("locked", "Regional", is_locked=True)
        await regions.converge()
        regions.isolate("eu")
        client = Client(regions, "us", "locked")
        version = await client.put("key", "data")
        assert await client.status("DELETE", f"/key?versionId={version}") == 503
        await regions.converge()
        await client.expect("key", "data")

    run_coordinated(story)
