"""Passes converge on the source's history, and never trust a bad listing."""

import itertools
import random

import pytest

from rucket.ports.http_peer import PeerLostError
from tests.unit.fakes import NOW_MS
from tests.unit.importer.objects.stores import error

_KEYS = ["a b", "a+b", "a%2Fb", "/a", "a//b", "../é", "a/", "\x01<&", "\U0001f600", "\uff5e"]


def _is_last_listing(query):
    return query.get("max-keys") == "625"


@pytest.mark.parametrize("seed", range(12))
async def test_passes_converge_despite_quirks_and_lost_responses(stores, seed):
    generator, source = random.Random(seed), stores.source
    source.page_size = generator.choice([1, 4, 1000])
    source.is_versioned, source.separates_markers = seed % 4 != 0, seed % 4 == 1
    if seed % 3 == 0:
        source.arrange = lambda versions: sorted(versions, key=lambda each: each.key[::-1])

    def lose_some(*_):
        if generator.random() < 0.05:
            raise PeerLostError("lost")

    source.alter = stores.after_request = lose_some
    for is_last in (False, False, True):
        for key in generator.choices(_KEYS, k=12):
            is_marker = source.is_versioned and generator.random() < 0.3
            body = None if is_marker else generator.randbytes(generator.choice([0, 5, 30, 70]))
            source.put(key, body, **({"id": "null"} if generator.random() < 0.2 else {}))
        source.versions.remove(generator.choice(source.versions))
        report = await stores.run(finishes=is_last)

        assert (report.error, report.problems) == ("", [])
        assert await stores.history() == source.history()
    assert (report.finished, report.confirmed) == (True, len(source.versions))


@pytest.mark.parametrize("step_ms", [0, -1000, 10**7])
async def test_the_order_survives_equal_reversed_and_future_dates(stores, step_ms):
    for number, body in enumerate([b"1", None, b"2", None, b"3"]):
        stores.source.put("key", body, modified_ms=NOW_MS + number * step_ms)

    assert (await stores.run(finishes=True)).finished
    assert await stores.history() == stores.source.history()


async def test_a_listing_with_the_oldest_version_first_is_ordered_by_date(stores):
    stores.source.arrange = lambda versions: versions[::-1]
    for body in (b"1", b"2", b"3"):
        stores.source.put("key", body)
    await stores.run()

    assert await stores.history() == stores.source.history()


async def test_a_later_pass_reads_only_the_version_that_was_omitted(stores):
    source = stores.source
    versions = [source.put("key", modified_ms=NOW_MS - 5000) for _ in range(4)]
    source.arrange = lambda listed: [each for each in listed if each is not versions[1]]
    await stores.run()
    source.arrange = list
    await stores.run()

    assert {query["versionId"] for key, query in source.requests if key} == {versions[1].id}
    assert await stores.history() == source.history()


@pytest.mark.parametrize(
    "damage",
    [
        lambda _: b"<ListVersionsResult/>",
        lambda _: b"",
        lambda _: b"<Other/>",
        lambda _: error(200, "InternalError")[2],
        lambda body: body[:-30],
        lambda body: body.replace(b"<IsTruncated>True", b"<IsTruncated>false"),
        lambda body: body.replace(b"NextKeyMarker", b"Other"),
        lambda body: body.replace(b"IdMarker>v2<", b"IdMarker>v1<").replace(
            b"Marker>b<", b"Marker>a<"
        ),
        lambda body: body.replace(b"DeleteMarker", b"Other"),
    ],
)
async def test_a_bad_listing_removes_nothing(stores, damage):
    source = stores.source
    source.page_size = 1
    for key, body in (("a", b"1"), ("b", None), ("c", b"2"), ("deleted", b"3")):
        source.put(key, body)
    await stores.run()
    before = source.history()
    del source.versions[0]
    source.alter = lambda _, query, sent: (
        "max-keys" in query and query["max-keys"] != "1" and (200, {}, damage(sent[2]))
    )

    assert "listing" in (await stores.run()).error
    assert not (await stores.run(finishes=True, accepts_missing=True)).finished
    assert await stores.history() == before


async def test_a_listing_that_always_ends_early_cannot_finish(stores):
    stores.source.page_size = 1
    stores.source.put("a")
    stores.source.put("b")
    stores.source.alter = lambda _, __, sent: (*sent[:2], sent[2].replace(b"d>True", b"d>false"))

    assert "more keys after the end" in (await stores.run(finishes=True)).error


@pytest.mark.parametrize(
    "response", [(404, {}, b"Not found"), error(403, "AccessDenied"), error(404, "NoSuchBucket")]
)
async def test_only_a_specific_error_confirms_a_deletion(stores, response):
    stores.source.put("a")
    stores.source.put("b")
    await stores.run()
    del stores.source.versions[0]
    stores.source.alter = lambda key, *_: key and response

    assert not (await stores.run(finishes=True)).finished
    assert len(await stores.history()) == 2


async def test_an_emptied_source_needs_consent_and_other_writers_keep_their_objects(stores):
    await stores.request("PUT", "")
    await stores.request("PUT", "/own", b"own")
    stores.source.put("a")
    assert "--change-used-buckets" in (await stores.run()).error
    assert (await stores.request("PUT", "/own", b"own")).status == 200
    await stores.run(changes_used_buckets=True)
    stores.source.versions.clear()

    assert "--allow-empty-source" in (await stores.run()).error
    assert (await stores.run(allows_empty_source=True)).removed == 1
    stores.source.put("own", id="null")
    assert [each.key for each in (await stores.run()).problems] == ["own"]
    assert await stores.history() == [("own", "null", b"own")]


async def test_a_finished_import_refuses_further_passes(stores):
    stores.source.put("a")
    await stores.run(finishes=True)
    await stores.request("DELETE", "/a?versionId=v1")

    assert "is finished" in (await stores.run()).error
    assert await stores.history() == []


async def test_a_write_during_the_last_pass_keeps_every_bucket_unfinished(stores):
    stores.source.put("a")
    first_pages = itertools.count(1)

    def write_before_the_last_listing(_, query, __):
        # Each bucket is listed in this way before its copy, and again for the confirmation.
        if query.get("max-keys") == "625" and "versions" in query and next(first_pages) == 3:
            stores.source.put("a")

    stores.source.alter = write_before_the_last_listing
    one, two = await stores.run_all({"one": "one", "two": "two"}, finishes=True)

    assert "Stop all writers" in two.error
    assert (one.finished, two.finished) == (False, False)


async def test_an_object_that_changes_during_a_pass_is_left_to_the_next_pass(stores):
    source = stores.source
    source.is_versioned = False
    source.put("a", b"old")
    source.alter = lambda _, query, sent: (
        _is_last_listing(query) and source.put("a", b"new") and sent
    )
    report = await stores.run()

    assert (report.deferred, report.copied, report.failed) == (1, 0, 0)


async def test_tags_are_compared_only_by_a_recheck(stores):
    version = stores.source.put("a", tags={"state": "old"})
    await stores.run()
    version.tags = {"state": "new"}

    assert (await stores.run()).rechecked == 0
    assert (await stores.run(rechecks=True, skips_tags=True)).updated == 0
    assert (await stores.run(rechecks=True)).updated == 1
    assert (await stores.request("GET", "/a?tagging")).texts(".//Value") == ["new"]


async def test_a_dry_run_counts_the_differences_and_changes_nothing(stores):
    first, second = stores.source.put("a"), stores.source.put("b")
    assert (await stores.run(is_dry_run=True)).copied == 2
    assert (await stores.request("HEAD", "")).status == 404
    await stores.run()
    before = await stores.history()
    stores.source.versions.remove(first)
    second.tags = {"a": "b"}
    stores.source.put("c")
    report = await stores.run(is_dry_run=True, finishes=True, rechecks=True)

    assert (report.copied, report.updated, report.removed, report.finished) == (1, 1, 1, False)
    assert await stores.history() == before


@pytest.mark.parametrize(
    ("parameter", "response", "reason", "is_acceptable"),
    [
        ("versionId", error(403, "InvalidObjectState"), "archived", True),
        ("versionId", error(400, "InvalidRequest", "Server Side Encryption"), "SSE-C", True),
        ("tagging", error(403, "AccessDenied"), "--skip-tags", True),
        ("tagging", error(500, "InternalError"), "InternalError", True),
        ("versionId", error(429, "SlowDown"), "SlowDown", False),
    ],
)
async def test_an_unreadable_version_is_named(stores, parameter, response, reason, is_acceptable):
    stores.source.put("bad")
    stores.source.put("good")
    stores.source.alter = lambda key, query, _: key == "bad" and parameter in query and response
    for options in ({"is_dry_run": True}, {"finishes": True}):
        report = await stores.run(**options)
        (problem,) = report.problems
        assert (problem.key, report.copied, report.finished) == ("bad", 1, False)
        assert reason in problem.reason

    assert (await stores.run(finishes=True, accepts_missing=True)).finished == is_acceptable


async def test_a_pass_stops_if_the_source_stays_down(stores):
    for number in range(50):
        stores.source.put(str(number))
    stores.source.alter = lambda key, *_: key and error(503, "SlowDown")
    report = await stores.run(concurrency=2)

    assert "keep failing" in report.error
    assert report.failed < 5


@pytest.mark.parametrize("is_always_omitted", [False, True])
async def test_no_such_key_does_not_prove_that_a_delete_marker_is_gone(stores, is_always_omitted):
    source = stores.source
    version, marker = source.put("a"), source.put("a", None)
    await stores.run()

    def alter(key, query, sent):
        if key and not query and marker not in source.versions:
            return 200, {}, version.body
        if key:
            return error(404, "NoSuchKey")
        if is_always_omitted or "prefix" not in query:
            return *sent[:2], sent[2].replace(b"DeleteMarker", b"Other")
        return None

    source.alter = alter
    report = await stores.run()
    assert (report.removed, "still exists" in report.error) == (0, is_always_omitted)
    source.versions.remove(marker)
    await stores.run()
    assert await stores.history() == source.history()


async def test_a_write_to_an_earlier_bucket_keeps_the_import_unfinished(stores):
    stores.source.put("a")
    stores.after_request = lambda target: target == "/two" and stores.source.put("late")
    one, two = await stores.run_all({"one": "one", "two": "two"}, finishes=True)

    assert "Stop all writers" in one.error
    assert (one.finished, two.finished) == (False, False)


@pytest.mark.parametrize("statuses", [("Suspended", "Enabled"), ("Enabled", "Suspended")])
async def test_a_different_versioning_status_is_reported(stores, statuses):
    stores.source.put("a")
    warnings = []
    for status in statuses:
        stores.source.alter = lambda _, query, sent, status=status: (
            "versioning" in query and (*sent[:2], sent[2].replace(b"Enabled", status.encode()))
        )
        warnings.append(any("Versioning" in each for each in (await stores.run()).warnings))

    assert warnings == [False, True]


async def test_a_dry_run_warns_before_encrypted_data_is_stored_unencrypted(stores):
    stores.source.put("a", headers={"x-amz-server-side-encryption": "AES256"})
    stores.source.put("b")
    warnings = (await stores.run(is_dry_run=True, accepts_losses=True)).warnings

    assert [count for text, count in warnings.items() if "unencrypted" in text] == [1]
