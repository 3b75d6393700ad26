"""A region serves its local reads on the fast path, with the same responses as the application."""

from dataclasses import replace

import pytest

from rucket.model.errors import RegionUnreachableError
from rucket.model.records import StreamPosition
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.geo.progress.pending import PENDING, PendingVersion
from rucket.service.geo.requests.bucket_placement import PlacementChange, set_bucket_placement
from rucket.state.commands import EndStream, NoteStream
from rucket.state.rows import JOINED_REGION_NAME, find_object
from rucket.state.versions.object_versions import name_of
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import SETTINGS
from tests.unit.wire.twin_gateways import Read, Twins

READ = Read("/bucket/key")


class UnreachableRegion:
    request_count = 0

    def forward(self, _request):
        self.request_count += 1
        raise RegionUnreachableError("far")


@pytest.fixture
async def twins():
    settings = replace(SETTINGS, other_regions=("far",))
    async with Twins(settings, {"far": UnreachableRegion()}, cluster=FakeCluster()) as twins:
        await twins.write("PUT", "/bucket")
        await twins.write("PUT", READ.target, b"first")
        with twins.index.transaction() as transaction:
            transaction.put(Table.META, JOINED_REGION_NAME, settings.region.encode())
        await twins.cache(READ)
        yield twins


async def _place(twins, **fields):
    await set_bucket_placement(twins.context, "bucket", PlacementChange(**fields))


async def test_a_cached_replication_status_follows_the_stream(twins):
    metadata = twins.index.read(lambda snapshot: find_object(snapshot, 1, "key"))
    pending = PendingVersion(1, "bucket", "key", name_of(metadata), 5, "refused")
    steps = [
        (NoteStream, {"position": StreamPosition(1, metadata.hlc - 1)}, b"PENDING"),
        (NoteStream, {"position": StreamPosition(2, metadata.hlc)}, b"COMPLETED"),
        (NoteStream, {"position": None, "notes": (pending.note,)}, b"PENDING"),
        (
            NoteStream,
            {"position": None, "notes": (PENDING[pending.note_name].deletion(),)},
            b"COMPLETED",
        ),
        (EndStream, {}, b"PENDING"),
    ]
    for kind, fields, status in steps:
        await twins.context.commits.commit(kind(new_commit_id(twins.context), "geo/far", **fields))

        await twins.cache(READ)

        assert b"x-amz-replication-status: " + status in twins.caching.written


async def test_a_cached_read_is_forwarded_once_the_home_region_must_serve_it(twins):
    await _place(twins, reads="HomeRegion", home_region=SETTINGS.region)
    await twins.cache(READ)

    await _place(twins, home_region="far")

    assert (await twins.read(READ), twins.caching.fallback) == (503, "region")


@pytest.mark.parametrize("reads", ["LocalFirst", "Any"])
async def test_only_a_missing_object_is_requested_from_another_region(twins, reads):
    far = twins.context.peer_regions["far"]
    await _place(twins, reads=reads, home_region="far")

    await twins.cache(READ)
    assert far.request_count == 0
    await twins.caching.exchange(Read("/bucket/missing"))
    assert far.request_count == 1


@pytest.mark.parametrize(
    ("consistency", "expected"),
    [
        ("Local", (200, "cache")),
        ("Regional", (503, "application")),
        ("Global", (503, "application")),
    ],
)
async def test_only_local_consistency_needs_no_majority(twins, consistency, expected):
    await _place(twins, consistency=consistency)
    await twins.cache(READ)
    gateway = twins.caching
    gateway.has_lease, gateway.context.cluster.lost = False, "no leader"

    _, report = await gateway.exchange(READ)

    assert (report.status, gateway.served_by) == expected
