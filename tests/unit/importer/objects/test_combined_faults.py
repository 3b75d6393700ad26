"""An import stays complete and keeps its copies if several things go wrong at once."""

import re

import pytest

from rucket.importer.objects.source_listing import list_buckets
from rucket.ports.http_peer import PeerLostError
from tests.unit.importer.objects.paging import PagingFaults
from tests.unit.importer.objects.stores import error, xml


async def test_a_last_pass_fails_if_a_bucket_changes_while_another_is_repeated(stores):
    source, buckets = stores.source, {"data": "data", "other": "other"}
    source.put("a")
    await stores.run_all(buckets)
    handle, count = source.handle, 0

    async def with_writer(method, target, *rest):
        nonlocal count
        if target.startswith("/other?list-type") and "prefix" not in target:
            count += 1
        source.versions = source.versions[-1:]
        if target.startswith("/other") and count > 1:
            source.put("late")
        if target.startswith("/data") and ("max-keys=625" in target or "/b" in target):
            source.put("b", id="b", modified_ms=0)
        if target.startswith("/data?versions") and "prefix=b" in target:
            source.put("b", id="b", modified_ms=0)
        return await handle(method, target, *rest)

    source.handle = with_writer
    data, other = await stores.run_all(buckets, finishes=True)

    assert (data.error, data.finished, other.finished) == ("", False, False)
    assert "changed during the last pass" in other.error


@pytest.mark.parametrize(("source_page_size", "count"), [(1000, 1100), (10, 25)])
async def test_a_listing_that_ends_inside_the_last_key_does_not_finish(
    stores, source_page_size, count
):
    source = stores.source
    source.page_size = source_page_size
    for _ in range(count):
        source.put("busy", None)
    source.alter = lambda _, __, sent: (*sent[:2], sent[2].replace(b"ted>True", b"ted>False"))
    report = await stores.run(finishes=True, accepts_missing=True, page_size=16)

    assert not report.finished
    assert ["disagree" in each.reason for each in report.problems] == [True]


async def test_two_objects_that_are_listed_under_one_name_are_not_merged(stores):
    source = stores.source
    source.is_versioned = False
    source.put("a b", b"1")
    source.put("a+b", b"2")
    source.alter = lambda _, __, sent: (*sent[:2], sent[2].replace(b"%2B", b"+"))
    report = await stores.run(finishes=True)

    assert not report.finished
    assert [(each.key, "same key and ID" in each.reason) for each in report.problems] == [
        ("a b", True)
    ]


async def test_versions_that_are_listed_without_ids_need_consent(stores):
    source = stores.source
    source.put("a", b"old")
    source.put("a", b"new", id="null")
    source.alter = lambda _, __, sent: (*sent[:2], re.sub(rb"<VersionId>.*?Id>", b"", sent[2]))

    assert not (await stores.run(finishes=True)).finished
    assert (await stores.run(finishes=True, accepts_missing=True)).finished


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize("failure", [error(503, "SlowDownRead"), error(403, "InvalidObjectState")])
async def test_an_unreadable_key_that_a_listing_skips_does_not_stop_the_others(
    stores, is_versioned, failure
):
    source = stores.source
    source.is_versioned, source.faults = is_versioned, PagingFaults(skipped_count=1)
    for number in range(24):
        source.put(f"{number:02}")
    source.alter = lambda key, *_: key == "10" and failure
    report = await stores.run(finishes=True, accepts_missing=True, page_size=16)

    assert (report.error, [each.key for each in report.problems]) == ("", ["10"])
    assert (report.copied, report.finished) == (23, True)


async def test_a_copy_from_current_only_stays_until_its_version_has_been_copied(stores):
    source = stores.source
    for key in ("damaged", "healthy"):
        source.put(key)
    await stores.run(is_current_only=True)
    source.alter = lambda key, query, _: (
        key == "damaged" and query.get("versionId") != "null" and error(503, "SlowDownRead")
    )
    report = await stores.run(finishes=True, accepts_missing=True)

    assert (report.error, report.finished) == ("", True)
    assert await stores.history() == [("damaged", "null", b"data"), ("healthy", "v2", b"data")]


async def test_current_only_warns_that_the_new_bucket_is_not_versioned(stores):
    stores.source.put("a")
    report = await stores.run(is_current_only=True)

    assert any("Versioning is Enabled in the source" in each for each in report.warnings)


async def test_a_last_pass_refuses_a_source_address_that_now_routes_to_rucket(stores):
    stores.source.put("a")
    await stores.run()
    stores.source.put("b")
    stores.source.handle = stores._handle
    report = await stores.run(finishes=True)

    assert "routes to Rucket" in report.error
    assert not report.finished


async def test_a_bucket_listing_that_stops_at_the_limit_is_repeated_without_it(stores):
    source = stores.source
    source.buckets = [f"b{number:04}" for number in range(1001)]
    source.alter = lambda _, query, sent: (
        "max-buckets" in query
        and (*sent[:2], sent[2].replace(b"<Bucket><Name>b1000</Name></Bucket>", b""))
    )

    assert await list_buckets(stores.job().source) == source.buckets


async def test_a_disputed_gzip_object_is_requested_in_its_stored_encoding(stores):
    source = stores.source
    source.is_versioned, source.faults = False, PagingFaults(skipped_count=1)
    for number in range(24):
        source.put(f"{number:02}")
    handle = source.handle

    async def like_gunzip(method, target, headers, body):
        if "range" in headers and headers["accept-encoding"] != "gzip":
            raise PeerLostError("the connection was closed")
        return await handle(method, target, headers, body)

    source.handle = like_gunzip
    report = await stores.run(finishes=True, page_size=16)

    assert (report.error, report.copied, report.finished) == ("", 24, True)


async def test_a_pass_warns_if_its_source_is_a_rucket_that_hides_its_imports(stores):
    stores.source.put("a")
    await stores.run()
    denial = error(403, "AccessDenied", "User is not authorized to perform: admin:ImportObjects")
    stores.source.alter = lambda _, query, __: "x-rucket-import" in query and denial

    assert any("compared with itself" in each for each in (await stores.run()).warnings)


async def test_a_dry_run_names_unknown_fields_in_the_lock_of_the_bucket(stores):
    rule = xml("Rule", xml("DefaultRetention", Mode="COMPLIANCE", Days=1, MinimumDays=9))
    document = xml("ObjectLockConfiguration", rule, ObjectLockEnabled="Enabled").encode()
    stores.source.alter = lambda _, query, __: "object-lock" in query and (200, {}, document)
    report = await stores.run(is_dry_run=True)

    assert any(each.endswith("the Object Lock field MinimumDays") for each in report.warnings)
