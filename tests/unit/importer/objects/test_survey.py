"""An import finishes only with every version, whatever the source's paging omits."""

import random

import pytest

from rucket.importer.objects.listing import ADDED_MARKER_PREFIX
from tests.unit.importer.objects.paging import PagingFaults
from tests.unit.importer.objects.stores import error, xml

_KEYS = [
    *(f"lake/hour={hour:02}%3A00/part-{n}" for hour in range(3) for n in range(7)),
    *("photos.json", "photos-2024/a", "photos-2024/b", "zebra"),
    *(f"photos/{n:02}" for n in range(25)),
]


def _fill(source, generator=None):
    for key in _KEYS:
        source.put(key, b"1")
    if source.is_versioned:
        for number in range(30):
            source.put("busy", None if number % 7 == 3 else b"%d" % number)
        source.put("photos.json", None)
    for key in generator.sample(_KEYS, 5) if generator else ():
        source.put(key, b"2")


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize(
    "faults",
    [
        PagingFaults(plain_marker=True),
        PagingFaults(no_version_marker=True),
        PagingFaults(ignores_version_marker=True),
        PagingFaults(tree_order=True),
        PagingFaults(skipped_count=1),
        PagingFaults(drops_last=True),
    ],
    ids=lambda faults: next(name for name, value in vars(faults).items() if value),
)
async def test_an_import_finishes_with_every_version_despite_a_paging_fault(
    stores, faults, is_versioned
):
    source = stores.source
    source.is_versioned, source.faults = is_versioned, faults
    _fill(source)
    report = await stores.run(finishes=True, page_size=16)

    assert (report.error, report.problems, report.finished) == ("", [], True)
    assert await stores.history() == source.history()


@pytest.mark.parametrize(
    "seed", [*range(8), *(pytest.param(n, marks=pytest.mark.slow) for n in range(8, 300))]
)
async def test_seeded_paging_faults_never_finish_an_incomplete_import(stores, seed):
    generator, source = random.Random(seed), stores.source
    source.is_versioned, source.faults = generator.random() < 0.7, PagingFaults.from_seed(seed)
    source.page_size, page_size = generator.choice([(1000, 12), (1000, 21), (14, 1000)])
    _fill(source, generator)
    if generator.random() < 0.5:
        await stores.run(page_size=page_size)
        for key in generator.sample(_KEYS, 4):
            source.put(f"{key}x")
    report = await stores.run(finishes=True, accepts_missing=True, page_size=page_size)

    assert report.removed == 0
    if report.finished:
        assert await stores.history() == source.history()
    else:
        assert report.error or report.problems


async def test_the_last_pass_copies_a_new_key_that_its_first_listing_omits(stores):
    source = stores.source
    for number in range(20):
        source.put(f"{number:02}")
    await stores.run(page_size=20)
    source.faults = PagingFaults(skipped_count=1)
    source.put("20")
    source.put("21")
    report = await stores.run(finishes=True, page_size=20)

    assert (report.error, report.finished) == ("", True)
    assert (report.versions, report.unchanged, report.copied, report.confirmed) == (22, 20, 2, 22)
    assert await stores.history() == source.history()


async def test_a_key_that_only_list_objects_shows_keeps_the_import_unfinished(stores):
    stores.source.put("a")
    stores.source.put("b")
    stores.source.alter = lambda _, query, sent: (
        "versions" in query
        and (
            *sent[:2],
            sent[2].replace(b"<Version><Key>b<", b"<Version><Key>a<").replace(b"v2", b"v1"),
        )
    )
    report = await stores.run(finishes=True, accepts_missing=True)

    assert [(each.key, "disagree" in each.reason) for each in report.problems] == [("b", True)]
    assert not report.finished


async def test_a_direct_request_overrules_a_stale_entry_in_one_listing(stores):
    stores.source.put("a")
    stale = xml("Contents", Key="b", Size=1, ETag="0", LastModified="2020-01-01T00:00:00Z").encode()
    stores.source.alter = lambda _, query, sent: (
        "list-type" in query and (*sent[:2], sent[2].replace(b"<Enc", stale + b"<Enc"))
    )
    report = await stores.run(finishes=True)

    assert (report.finished, report.disputed_keys, report.confirmed) == (True, 1, 1)


async def test_an_import_does_not_finish_if_the_second_listing_is_denied(stores):
    stores.source.put("a")
    stores.source.alter = lambda _, query, __: "list-type" in query and error(403, "AccessDenied")
    report = await stores.run(finishes=True)

    assert "AccessDenied" in report.error
    assert not report.finished


@pytest.mark.parametrize(("is_versioned", "count"), [(False, 2), (True, 3)])
async def test_the_last_pass_lists_a_correct_source_as_rarely_as_possible(
    stores, is_versioned, count
):
    stores.source.is_versioned = is_versioned
    stores.source.put("a")
    await stores.run()
    stores.source.put("b")

    assert (await stores.run(finishes=True)).finished
    starts = [q for _, q in stores.source.requests if len(q) == 3 and q.get("max-keys", "1") != "1"]
    assert len(starts) == count


async def test_a_key_that_google_has_deleted_stays_deleted(stores):
    source = stores.source
    source.is_google = True
    source.arrange = lambda versions: sorted(versions, key=lambda v: (v.key, v.modified_ms))
    for key, body in (
        ("gone", b"1"),
        ("gone", b"2"),
        ("gone", None),
        ("back", b"3"),
        ("back", None),
    ):
        source.put(key, body)
    await stores.run()
    assert (await stores.request("GET", "/back")).status == 404
    source.put("back", b"4")
    report = await stores.run(finishes=True)

    assert (report.error, report.finished) == ("", True)
    assert await stores.history() == [
        ("back", "v6", b"4"),
        ("back", "v4", b"3"),
        ("gone", f"{ADDED_MARKER_PREFIX}v2", None),
        ("gone", "v2", b"2"),
        ("gone", "v1", b"1"),
    ]


@pytest.mark.parametrize(
    "response", [error(501, "NotImplemented"), (200, {}, b"<ListBucketResult/>")]
)
async def test_a_key_without_a_latest_version_is_not_deleted_without_proof(stores, response):
    stores.source.put("a")
    stores.source.alter = lambda _, query, sent: (
        response if "list-type" in query else (*sent[:2], sent[2].replace(b"t>True", b"t>False"))
    )
    await stores.run()

    assert await stores.history() == stores.source.history()
