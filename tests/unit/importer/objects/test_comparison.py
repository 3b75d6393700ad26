"""A finished import can be compared with its source, and can receive selected versions."""

import pytest

from rucket.importer.objects.caveats import MISLEADING_ETAGS
from rucket.importer.objects.comparison import BucketComparison
from tests.unit.importer.objects.stores import error


async def _finish_without(stores, *omitted):
    """Imports as a release with a paging fault did."""
    source, everything = stores.source, stores.source.versions
    source.versions = [each for each in everything if each not in omitted]
    assert (await stores.run(finishes=True)).finished
    source.versions = everything
    stores.clock.now_ms += 5000


async def _compare(stores):
    job = stores.job(is_dry_run=True)
    return await BucketComparison(job, "data", "data", lambda _: None).compare()


async def _copy(stores, *selection, **options):
    shown = []
    comparison = BucketComparison(stores.job(**options), "data", "data", shown.append)
    report = await comparison.copy(selection)
    assert report.error == ""
    return [each.version_id for each in shown], [each.version_id for each in report.problems]


async def test_a_comparison_names_each_difference_and_changes_nothing(stores):
    source = stores.source
    source.is_versioned = False
    *_, omitted, deleted_later = (source.put(k) for k in ("kept", "changed", "omitted", "later"))
    await _finish_without(stores, omitted)
    source.versions.remove(deleted_later)
    await stores.request("PUT", "/changed", b"new")
    before, targets = await stores.history(), []
    stores.after_request = targets.append
    report = await _compare(stores)

    assert [(each.key, each.status) for each in report.differences] == [
        ("changed", "different"),
        ("omitted", "missing"),
    ]
    assert (report.equal, report.only_in_rucket, report.error) == (1, 1, "")
    assert not any("changes" in each for each in targets)
    assert await stores.history() == before


@pytest.mark.parametrize("size_bytes", [5, 30, 70])
async def test_a_whole_key_is_added_with_its_ids_and_order(stores, size_bytes):
    source = stores.source
    source.put("kept")
    omitted = [source.put("a", body) for body in (bytes(size_bytes), None, b"2" * size_bytes)]
    await _finish_without(stores, *omitted)
    before = await stores.history()

    preview = await _copy(stores, ("a", None), is_dry_run=True)
    assert await stores.history() == before
    assert await _copy(stores, ("a", None)) == preview == (["v4", "v2", "v3"], [])
    assert await stores.history() == source.history()
    assert (await _compare(stores)).equal == 4
    assert await _copy(stores, ("a", None)) == ([], [])


async def test_only_the_selected_versions_are_added(stores):
    versions = [stores.source.put(key) for key in ("a", "a", "a", "ab")]
    await _finish_without(stores, *versions[:2], versions[3])

    assert await _copy(stores, ("a", "v1"), ("a", "wrong")) == (["v1"], ["wrong"])
    assert [name for _, name, _ in await stores.history()] == ["v3", "v1"]


@pytest.mark.parametrize(("method", "status"), [("PUT", 200), ("DELETE", 404)])
async def test_an_added_version_stays_behind_a_later_write(stores, method, status):
    stores.source.put("kept")
    await _finish_without(stores, stores.source.put("a", b"old"))
    await stores.request(method, "/a", b"new" if method == "PUT" else b"")

    assert await _copy(stores, ("a", None)) == (["v2"], [])
    current = await stores.request("GET", "/a")
    assert (current.status, current.body == b"old") == (status, False)
    assert (await stores.request("GET", "/a?versionId=v2")).body == b"old"


@pytest.mark.parametrize("is_dry_run", [False, True])
async def test_a_version_that_would_change_the_current_object_is_refused(stores, is_dry_run):
    source = stores.source
    source.put("a", b"imported")
    omitted = [source.put("a", b"newer"), source.put("deleted"), source.put("deleted", None)]
    await _finish_without(stores, *omitted)
    before = await stores.history()

    result = await _copy(stores, ("a", None), ("deleted", "v3"), is_dry_run=is_dry_run)
    assert result == ([], ["v2", "v3"])
    assert await stores.history() == before


async def test_a_running_import_accepts_no_selected_versions(stores):
    stores.source.put("a")
    await stores.run()
    comparison = BucketComparison(stores.job(), "data", "data", lambda _: None)

    assert "rucket import objects" in (await comparison.copy([("a", None)])).error


async def test_a_comparison_refuses_a_source_address_that_now_routes_to_rucket(stores):
    stores.source.put("kept")
    await _finish_without(stores, stores.source.put("omitted"))
    stores.source.handle = stores._handle

    assert "routes to Rucket" in (await _compare(stores)).error


async def test_a_comparison_distrusts_listings_that_omit_an_existing_version(stores):
    source = stores.source
    for key in ("a", "b"):
        source.put(key)
    await _finish_without(stores, source.put("c"))
    source.arrange = lambda versions: [each for each in versions if each.key == "a"]
    report = await _compare(stores)

    assert [(each.key, each.status) for each in report.differences] == [("b", "unknown")]
    assert (report.unknown, report.only_in_rucket) == (1, 0)


async def test_a_comparison_says_which_part_of_the_bucket_it_covers(stores):
    stores.source.is_versioned = False
    stores.source.put("a")
    await _finish_without(stores)
    job = stores.job(is_dry_run=True, prefix="a")
    report = await BucketComparison(job, "data", "data", lambda _: None).compare()

    assert any("only the current objects" in each for each in report.warnings)
    assert any("start with 'a'" in each for each in report.warnings)


@pytest.mark.parametrize("is_dry_run", [False, True])
async def test_adding_versions_names_what_the_copies_lose(stores, is_dry_run):
    source = stores.source
    source.put("kept")
    encrypted = source.put("a", headers={"x-amz-server-side-encryption": "AES256"})
    await _finish_without(stores, encrypted)
    job = stores.job(is_dry_run=is_dry_run, skips_locks=True, accepts_losses=True)
    report = await BucketComparison(job, "data", "data", lambda _: None).copy([("a", None)])

    assert any("stored unencrypted" in each for each in report.warnings)
    assert any("legal holds were neither copied" in each for each in report.warnings)


async def test_a_preview_refuses_a_locked_source_if_rucket_cannot_lock(stores):
    source = stores.source
    source.put("kept")
    await _finish_without(stores, source.put("a"))
    lock = b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    source.alter = lambda _, query, __: (
        (200, {}, lock + b"</ObjectLockConfiguration>")
        if "object-lock" in query
        else query.keys() & {"retention", "legal-hold"} and error(404, "NoSuchObjectLegalHold")
    )
    comparison = BucketComparison(stores.job(is_dry_run=True), "data", "data", lambda _: None)

    assert "--skip-locks" in (await comparison.copy([("a", None)])).error


async def test_etags_that_an_earlier_release_kept_without_their_encryption_are_named(stores):
    stores.source.put("plain")
    version = stores.source.put("a", etag="f" * 32)
    await stores.run(has_opaque_etags=True)
    version.headers["x-amz-server-side-encryption"] = "aws:kms"
    report = await stores.run(finishes=True)

    assert report.warnings[MISLEADING_ETAGS] == 1
    assert MISLEADING_ETAGS in (await _compare(stores)).warnings


async def test_a_preview_refuses_version_ids_for_a_bucket_without_versioning(stores):
    stores.source.put("kept")
    await stores.run(finishes=True, is_current_only=True)
    stores.source.put("a")

    assert await _copy(stores, ("a", None), is_dry_run=True) == ([], ["v2"])
    assert await _copy(stores, ("a", None), is_current_only=True) == (["null"], [])


async def test_a_damaged_version_that_is_no_longer_listed_does_not_stop_a_comparison(stores):
    source = stores.source
    source.put("kept")
    damaged = source.put("damaged")
    await _finish_without(stores, source.put("omitted"))
    source.versions.remove(damaged)
    source.alter = lambda key, *_: key == "damaged" and error(503, "SlowDownRead")
    report = await _compare(stores)

    assert (report.error, report.equal, report.missing, report.unknown) == ("", 1, 1, 1)
