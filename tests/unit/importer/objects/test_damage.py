"""A damaged version is named and skipped, and an outage is never mistaken for damage."""

import random

import pytest

from rucket.ports.http_peer import PeerLostError
from tests.unit.importer.objects.stores import error


def _lose(_):
    raise PeerLostError("reset")


_DAMAGE = {
    "unreadable": lambda _: error(503, "SlowDownRead"),
    "internal error": lambda _: error(500, "InternalError"),
    "truncated": lambda response: (*response[:2], b""),
    "reset": _lose,
}


def _damage(source, kind="unreadable"):
    source.alter = lambda key, _, response: key.startswith("bad") and _DAMAGE[kind](response)


@pytest.mark.parametrize("kind", _DAMAGE)
async def test_damaged_versions_stop_no_others_and_need_consent(stores, kind):
    stores.source.put("good", bytes(30))
    for number in range(70):
        stores.source.put(f"bad{number}")
    stores.source.put("last")
    _damage(stores.source, kind)
    report = await stores.run(finishes=True, concurrency=4)
    assert (report.error, report.copied, report.failed, report.finished) == ("", 2, 70, False)
    assert "may be damaged" in report.problems[0].reason

    assert (await stores.run(finishes=True, accepts_missing=True)).finished
    assert [key for key, *_ in await stores.history()] == ["good", "last"]


async def test_damage_does_not_delay_deletions_and_tag_changes(stores):
    source = stores.source
    deleted, tagged, unlisted = map(source.put, ("deleted", "tagged", "bad-unlisted"))
    await stores.run()
    for number in range(3):
        source.put(f"bad{number}")
    source.versions.remove(deleted)
    source.versions.remove(unlisted)
    tagged.tags["a"] = "b"
    _damage(source)
    report = await stores.run(finishes=True, rechecks=True, accepts_missing=True)

    assert (report.removed, report.updated, report.failed, report.finished) == (1, 1, 4, True)
    assert [key for key, *_ in await stores.history()] == ["bad-unlisted", "tagged"]


@pytest.mark.parametrize("parameter", ["versionId", "tagging"])
async def test_an_outage_behind_a_working_listing_cannot_be_accepted(stores, parameter):
    stores.source.put("empty", b"")
    for key in "abc":
        stores.source.put(key)
    stores.source.alter = lambda key, query, _: (
        key in {*"abc"} and parameter in query and error(503, "ServiceUnavailable")
    )
    report = await stores.run(finishes=True, accepts_missing=True)

    assert "keep failing" in report.error
    assert (report.failed, report.finished) == (0, False)


async def test_a_bucket_whose_only_version_is_unreadable_can_finish(stores):
    stores.source.put("bad")
    _damage(stores.source)

    assert (await stores.run(finishes=True, accepts_missing=True)).finished


async def test_a_throttled_version_is_not_damaged(stores):
    stores.source.put("good")
    stores.source.put("hot")
    stores.source.alter = lambda key, *_: key == "hot" and error(429, "TooManyRequests")
    report = await stores.run(finishes=True, accepts_missing=True)

    assert (report.failed, report.finished) == (1, False)


async def test_heavy_throttling_loses_no_version(stores):
    generator, stores.retry_s = random.Random(1), 60
    for number in range(30):
        stores.source.put(str(number))
    stores.source.alter = lambda key, *_: (
        key and generator.random() < 0.6 and error(503, "SlowDown")
    )
    report = await stores.run()

    assert (report.error, report.failed, report.copied) == ("", 0, 30)
