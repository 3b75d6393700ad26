"""Runs the cases of the growth benchmark, and some further cases, on a metered database."""

import asyncio
import tempfile
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from rucket.backup.cluster_backup import back_up_cluster, open_target
from rucket.daemon.repair.index_repair import IndexRepair
from rucket.daemon.wiring.storage_jobs import build_scrubber
from rucket.database.reads.remote_reader import RemoteSnapshot
from rucket.database.reads.split_reader import SplitIndexReader
from rucket.datadir.host import SYSTEM_HOST
from rucket.disk.os_disk import OsDisk
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.jobs.reclaiming.reference_audit import ReferenceAudit
from rucket.jobs.regions.expiry import expire_history
from rucket.model.buckets.compatibility import COMPATIBILITY, BucketCompatibility
from rucket.model.buckets.configurations import (
    LIFECYCLE,
    AbortIncompleteMultipartUpload,
    LifecycleConfiguration,
    LifecycleExpiration,
    LifecycleRule,
    NoncurrentVersionExpiration,
    encode_configuration,
)
from rucket.model.records import NULL_VERSION, Tombstone
from rucket.ports.database import stored_key
from rucket.ports.index import SMALL_TABLES, Table
from rucket.ports.jobs import JobName
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.s3.buckets import put_configuration, put_versioning
from rucket.service.s3.multipart import create_upload
from rucket.state.versions.tombstones import put_tombstone
from tests.benchmarks.database.meter import Cost, MeteredDatabase, MeteredNode
from tests.benchmarks.growth import cases, cluster_cases
from tests.benchmarks.growth.server import OWNER_ID, Ignored, Server, key_of, running_server
from tests.unit.database.reads.index_database import IndexCopy, IndexDatabase
from tests.unit.fakes import FakeIndex
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket
from tests.unit.state.applied_log import metadata

COUNT = 300

EMBEDDED_ONLY = {JobName.CHECKPOINTS, "snapshot-loading"}
"""The work that a node with a database never does."""


class _CountingClock:
    """Measures durations in blocking calls, so that the machine's speed changes no batch size."""

    def __init__(self, clock, tasks):
        self._clock, self._tasks = clock, tasks

    def monotonic_s(self):
        return 1000 + self._tasks.call_count / 10_000

    def __getattr__(self, name):
        return getattr(self._clock, name)


class DatabaseServer(Server):
    """Ignores the embedded store that it starts."""

    async def start(self, **storage):
        await super().start(**storage)
        database = self.database
        self.node = SimpleNamespace(store=database)
        self.gateway, self.later = (
            replace(database.attach(each), clock=_CountingClock(each.clock, database.tasks))
            for each in (self.gateway, self.later)
        )
        self.parts = replace(self.parts, context=self.gateway, commits=database)
        for name in ("open_index", "open_log", "open_log_outline"):
            setattr(self.resources, name, getattr(database, name))


class _RegionSnapshot(RemoteSnapshot):
    def __init__(self, index, source):
        super().__init__(source, len)
        self._index = index

    def get_with_attachment(self, table, key):
        read = self._index if table in SMALL_TABLES else super()
        return read.get_with_attachment(table, key)

    def scan(self, table, *bounds):
        return (self._index if table in SMALL_TABLES else super()).scan(table, *bounds)


class _RegionIndex(FakeIndex):
    """Counts the reads of large tables, but not the commits."""

    def __init__(self, meter, tasks):
        super().__init__()
        self._meter, self._source = meter, MeteredDatabase(IndexDatabase(self, len), meter)
        self.look_up = SplitIndexReader(IndexCopy(self), self._source, tasks, None).look_up

    def is_remote(self):
        return True

    @contextmanager
    def snapshot(self):
        before = self._meter.total
        yield _RegionSnapshot(self, self._source)
        self._meter.total += Cost(statements=2 * (self._meter.total != before))


def _regions(server):
    return regions_with_bucket(
        open_index=lambda _: _RegionIndex(server.meter, server.database.tasks)
    )


async def region_comparison(server):
    """Repairs a region that lacks all objects, and then compares the equal regions."""
    async with _regions(server) as (_, eu, us):
        for number in range(server.count):
            await eu.put(key_of(number))
        with server.measured():
            await eu.verify()
        assert us.newest(key_of(server.count - 1))


async def region_refetch(server):
    """Finds that all data of a region is lost, and fetches it from the other region."""
    async with _regions(server) as (deployment, eu, us):
        for number in range(server.count):
            await eu.upload(key_of(number), bytes(100))
        assert (await eu.verify()).result == "equal"
        eu.blobs.blobs.clear()
        with server.measured():
            await us.verify()
            for _ in range(server.count):
                if len(eu.blobs.blobs) < server.count:
                    await deployment.run(1)
        assert len(eu.blobs.blobs) == server.count


async def history(server):
    """Expires a tombstone for each object."""
    index = FakeIndex()
    for number in range(server.count):
        put_tombstone(index, "bucket", key_of(number), NULL_VERSION, Tombstone(0, "a"))
    rows = index.scan(Table.TOMBSTONES, b"", None, server.count)
    server.database.data._write({stored_key(Table.TOMBSTONES, k): (v, b"") for k, v in rows})
    with server.measured():
        assert await expire_history(server.later, OldStateGuard(server.later), 0) == server.count


async def backup(server):
    """Creates a full backup."""
    settings, tasks = server.settings, server.parts.tasks
    await server.put_objects()
    target = open_target(settings.backup, str(server.root / "backup"), tasks)
    host = replace(SYSTEM_HOST, read_index=lambda _: closing(server.database.open_index()))
    with server.measured():
        result = await back_up_cluster(
            settings, server.gateway, tasks, target, 1, skip_damaged=False, host=host
        )
    assert result.backup.blob_count == server.count


async def scrub(server):
    """Verifies all rows, and the blobs of a cluster node that holds all blobs."""
    cluster = cluster_cases.PeerCluster(server, "abc")
    await cluster.put_objects(is_holder=True, is_stored=True)
    repair = IndexRepair(server.settings.storage.directory, OsDisk(), is_member=True)
    ports = server.settings, server.gateway, print, server.throttle, server.resources, repair
    scrubber = build_scrubber(*ports, cluster.members)
    with server.measured():
        while scrubber.progress < 1:
            await scrubber.step()


async def reference_audit(server):
    """Verifies that every referenced blob has a reference count."""
    await server.put_objects()
    with server.measured():
        assert await ReferenceAudit(server.gateway, bool)._scan()


async def _apply_rule(server, **action):
    rule = LifecycleRule(id="a", status="Enabled", prefix="", **action)
    document = encode_configuration(LifecycleConfiguration(rule=(rule,)))
    await put_configuration(server.gateway, await server.create_bucket(), LIFECYCLE, document)
    with server.measured():
        assert await LifecyclePass(server.later, Ignored()).run() == server.count


async def lifecycle_markers(server):
    """Adds a delete marker to each object."""
    await put_versioning(server.gateway, await server.create_bucket(), "Enabled")
    await server.put_objects()
    await _apply_rule(server, expiration=LifecycleExpiration(days=1))


async def lifecycle_versions(server):
    """Deletes the noncurrent versions of one key."""
    await put_versioning(server.gateway, await server.create_bucket(), "Enabled")
    for blob_id in server.write_blobs(server.count + 1):
        await server.put_objects([blob_id])
    await _apply_rule(server, noncurrent_version_expiration=NoncurrentVersionExpiration(1))


async def _start_uploads(server):
    bucket = await server.create_bucket()
    keys = map(key_of, range(server.count))
    await asyncio.gather(
        *(create_upload(server.gateway, bucket, key, metadata(), OWNER_ID, None) for key in keys)
    )
    return bucket


async def lifecycle_uploads(server):
    """Aborts uploads under a rule."""
    await _start_uploads(server)
    await _apply_rule(server, abort_incomplete_multipart_upload=AbortIncompleteMultipartUpload(1))


async def lifecycle_idle_uploads(server):
    """Aborts uploads that have been idle."""
    document = encode_configuration(BucketCompatibility(expire_uploads=True))
    await put_configuration(server.gateway, await _start_uploads(server), COMPATIBILITY, document)
    with server.measured():
        assert await LifecyclePass(server.later, Ignored()).run() == server.count


CASES = {str(name): case for name, case in cases.CASES.items() if name not in EMBEDDED_ONLY} | {
    str(JobName.REGION_COMPARISON): region_comparison,
    str(JobName.REGION_REFETCH): region_refetch,
    str(JobName.HISTORY): history,
    str(JobName.BACKUP): backup,
    str(JobName.SCRUB): scrub,
    "reference-audit": reference_audit,
    "lifecycle, delete markers": lifecycle_markers,
    "lifecycle, one key": lifecycle_versions,
    "lifecycle, uploads": lifecycle_uploads,
    "lifecycle, idle uploads": lifecycle_idle_uploads,
}


async def run_case(name, meter, count=COUNT):
    async with MeteredNode(meter, SYSTEM_HOST.clock) as database:

        def create(*arguments):
            server = DatabaseServer(*arguments)
            server.database, server.meter = database, meter
            return server

        with tempfile.TemporaryDirectory(prefix="rucket-budget-") as root:
            async with running_server(Path(root), count, meter.measured, create) as server:
                await CASES[name](server)
