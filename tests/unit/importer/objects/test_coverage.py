"""A pass names what it does not cover, and changes nothing outside its scope."""

import pytest

from rucket.importer.objects.source_listing import list_buckets
from rucket.ports.http_peer import PeerLostError
from tests.unit.importer.objects.stores import error


async def _run_store(stores, **options):
    names = {name: name for name in stores.source.buckets}
    return await stores.job(**options).run(names, is_whole_store=True)


async def test_a_vanished_bucket_is_named_and_blocks_the_last_pass(stores):
    source = stores.source
    source.buckets = ["data", "tenant"]
    await _run_store(stores)
    source.buckets, source.deleted_buckets = ["data"], ["tenant"]

    _, tenant = await _run_store(stores)
    assert (tenant.error, ["no longer has" in each for each in tenant.warnings]) == ("", [True])
    data, tenant = await _run_store(stores, finishes=True)
    assert "rucket import abandon tenant" in tenant.error
    assert not data.finished
    assert "abandon tenant" in (await stores.run_all({"tenant": "tenant"}))[0].error
    await stores.rucket.root.request("POST", "/tenant?x-rucket-import", b'{"action":"abandon"}')
    assert [each.finished for each in await _run_store(stores, finishes=True)] == [True]


async def test_a_renamed_import_and_a_new_bucket_block_a_last_pass_over_all_buckets(stores):
    await stores.run_all({"data": "renamed"})
    stores.source.buckets = ["data", "late"]
    job = stores.job(finishes=True)
    data, late, renamed = await job.run({"data": "data"}, is_whole_store=True)

    assert "data:renamed" in renamed.error
    assert "created during the last pass" in late.error
    assert not data.finished


@pytest.mark.parametrize("needs_limit", [False, True])
async def test_buckets_are_listed_with_or_without_a_limit(stores, needs_limit):
    stores.source.alter = lambda _, query, __: (
        ("max-buckets" in query) != needs_limit and error(400, "InvalidArgument")
    )

    assert await list_buckets(stores.job().source) == ["data"]


async def test_a_prefix_limits_copies_and_removals(stores):
    source = stores.source
    kept = [source.put(key) for key in ("a/1", "a/2", "b/1")]
    await stores.run()
    source.versions = [kept[0]]
    source.put("a/3")
    source.put("b/2")
    report = await stores.run(prefix="a/")

    assert (report.copied, report.removed) == (1, 1)
    assert [key for key, _, _ in await stores.history()] == ["a/1", "a/3", "b/1"]
    report = await stores.run(prefix="a/", finishes=True)
    assert ("'b/1'" in report.error, report.finished) == (True, False)


async def test_current_only_copies_and_follows_the_current_objects(stores):
    source = stores.source
    for key, body in (("a", b"1"), ("a", b"2"), ("b", b"3"), ("c", b"4"), ("c", None)):
        source.put(key, body)
    await stores.run(is_current_only=True)
    source.put("b", None)

    assert (await stores.run(is_current_only=True, finishes=True)).finished
    assert await stores.history() == [("a", "null", b"2")]


async def test_current_only_never_deletes_a_copied_history(stores):
    stores.source.put("a", b"1")
    stores.source.put("a", b"2")
    await stores.run()
    report = await stores.run(is_current_only=True, finishes=True)

    assert "--current-only would delete" in report.error
    assert await stores.history() == stores.source.history()


@pytest.mark.parametrize("finishes", [False, True])
async def test_a_failed_search_for_vanished_buckets_stops_only_the_last_pass(stores, finishes):
    def refuse(target):
        if target.startswith("/?"):
            raise PeerLostError("lost")

    stores.after_request = refuse
    data, others = await _run_store(stores, finishes=finishes)

    assert (bool(others.error), bool(others.warnings)) == (finishes, not finishes)
    assert not data.finished
