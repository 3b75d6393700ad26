"""A region with a log and blobs in memory, and a peer that stores the objects that it receives."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from rucket.jobs.regions.replication import RegionStream, StreamPorts
from rucket.model.errors import (
    CommitUnknownError,
    LogPositionLostError,
    OperatingError,
    RegionRejectedError,
)
from rucket.model.messages.key_messages import KeyReply
from rucket.model.messages.region_messages import (
    PROTOCOL_VERSION,
    Batch,
    BatchResponse,
    RegionHandshake,
    Result,
    SentVersion,
    UploadState,
)
from rucket.model.records import Content, Extent
from rucket.service.encryption.object_encryption import NO_ENCRYPTION
from rucket.service.geo.progress.arrival import arrival_status
from rucket.service.geo.progress.status import view_regions
from rucket.service.geo.sending.outgoing import SMALL_SIZE_BYTES_MAX, OutgoingChanges
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import JoinRegions, MoveContent, PutObject, RaiseClusterVersion
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version, name_of
from tests.unit.fakes import NOW_MS, SETTINGS, FakeBlobReader, Node
from tests.unit.state.applied_log import FIRST_MS, AppliedLog, metadata

SMALL, LARGE = 100, SMALL_SIZE_BYTES_MAX + 1
IN_PIECES = 8 * 1024 * 1024 + 1
"""The size of an object that is too large for a single request."""


class StoringPeer:
    """The `PeerRegion` port. `objects` holds the last data that arrived for each key."""

    name = "eu"

    def __init__(self):
        self.is_full, self.now_ms = False, NOW_MS
        self.wipe()

    def wipe(self):
        self.heard, self.acls = None, {}
        self.objects, self.others, self._versions, self._pieces = {}, [], set(), {}

    def handshake(self, _name):
        return RegionHandshake(PROTOCOL_VERSION, self.name, self.name, self.now_ms, self.heard)

    def send_changes(self, batch):
        self.heard = batch.told or self.heard
        return BatchResponse(tuple(map(self._merge, batch.changes)))

    def _merge(self, change):
        if not isinstance(change, SentVersion):
            self.others.append(change)
        elif name_of(change.metadata) not in self._versions:
            data = change.data or self._pieces.get(change.upload_id)
            if data is None:
                return Result.WANTED
            if self.is_full:
                raise RegionRejectedError("the disk is full")
            self.objects[change.key] = data
            self._versions.add(name_of(change.metadata))
        else:
            self.acls[change.key] = change.metadata.acl
        return Result.TAKEN

    def read_keys(self, request):
        return KeyReply((), Batch(self.name, (), ()), len(request.objects), "")

    def open_upload(self, request):
        return UploadState(request.name.encode())

    def send_piece(self, _name, upload_id, _number, data):
        self._pieces[upload_id] = data


class Gauges:
    """Replaces `RegionMetrics`."""

    record_count = lag_s = pending_count = 0

    def is_behind_by(self, _region, record_count, lag_s):
        self.record_count, self.lag_s = record_count, lag_s

    def has_pending(self, _region, version_count):
        self.pending_count = version_count

    def __getattr__(self, _name):
        return lambda *_, **__: None


class RegionPair:
    """The sending region. It is also the stream's log reader, blob store and commit port.

    Attributes:
        errors: The error that reading an object raises, by key.
        before_read: Actions to run between reading a row and opening its blob, one for each read.
        fails_commit: Returns whether a commit of the stream is lost.
    """

    def __init__(self, version):
        self.log, self.peer, self.node = AppliedLog(), StoringPeer(), Node()
        self.node.tasks.run_blocking = _run_inline
        self.index = self.log.index
        self.objects, self.errors, self.before_read, self._blobs = {}, {}, [], {}
        self.fails_commit = lambda: False
        self._first = 1
        self.apply(RaiseClusterVersion, version)
        self.apply(JoinRegions, SETTINGS.region)
        self.log.make_bucket()
        self.context = replace(
            self.node.gateway,
            index=self.index,
            offloading_index=self.index,
            open_log=lambda: self,
            commits=self,
            settings=replace(SETTINGS, other_regions=("eu",)),
        )
        self.outgoing = OutgoingChanges("us", self.index, self, NO_ENCRYPTION, bytes(32))
        self._start()

    def _start(self):
        self.gauges = Gauges()
        ports = self.context, self.node.tasks, self.index, self, self.outgoing, self.peer
        self.stream = RegionStream(StreamPorts(*ports, self.gauges))

    def restart(self):
        """Replaces the stream, as a restart or a new leader does."""
        self.stream.reset()
        self._start()

    def apply(self, kind, *fields, **named):
        """Commits a command, and returns the command and its timestamp."""
        command = kind(self.log.new_id(), *fields, **named)
        return command, self.log.committed(command).hlc

    def put(self, key, size_bytes=SMALL):
        self.objects[key] = self.log.new_id().ljust(size_bytes)
        row = metadata(size_bytes=size_bytes), self._store(key)
        return self.apply(PutObject, 1, key, *row, bucket_name="bucket")

    def move(self, key):
        """Replaces an object's blob, as a lifecycle transition or re-encoding does."""
        found, content = self.version(key)
        self.apply(MoveContent, 1, key, name_of(found), content, self._store(key), "STANDARD_IA")

    def _store(self, key):
        self._blobs = {blob: owner for blob, owner in self._blobs.items() if owner != key}
        blob_id = self.log.new_id()
        self._blobs[blob_id] = key
        return Content(extents=(Extent(blob_id, len(self.objects[key])),))

    def version(self, key):
        return find_version(self.index, 1, key, None)

    def truncate_log(self):
        self._first = len(self.log.entries) + 1

    async def run(self, step_count=80, step_ms=10_000):
        """Runs the stream as the job runner does, while time passes."""
        for _ in range(step_count):
            self.log.now_ms += step_ms
            self.node.clock.now_ms = self.peer.now_ms = FIRST_MS + self.log.now_ms
            with suppress(OperatingError):
                await self.stream.step()

    def status(self, key):
        bucket = find_bucket(self.index, "bucket")
        return arrival_status(self.index, self.context.settings, bucket, key, self.version(key)[0])

    async def view(self):
        return (await view_regions(self.context)).regions[0]

    async def claims_no_lag(self):
        view = await self.view()
        return view.state == "following" and not (view.lag_s or view.waiting_records)

    def open(self, blob_id):
        if self.before_read:
            self.before_read.pop(0)()
        key = self._blobs.get(blob_id)
        if key is None or key in self.errors:
            raise self.errors.get(key, FileNotFoundError(blob_id.hex()))
        return FakeBlobReader(self.objects[key])

    def read(self, after, last, _size_bytes_max):
        if after + 1 < self._first:
            raise LogPositionLostError(after, self._first)
        return self.log.entries[after:last]

    def close(self):
        pass

    async def commit(self, command):
        await asyncio.sleep(0)
        if self.fails_commit():
            raise CommitUnknownError("the node is down")
        return self.log.apply(command)


async def _run_inline(work, *arguments):
    """Replaces the worker threads, so that the order of the tasks is deterministic."""
    await asyncio.sleep(0)
    return work(*arguments)


@asynccontextmanager
async def synced_pair(version=NEWEST_CLUSTER_VERSION):
    """Yields two regions whose first full sync has finished."""
    pair = RegionPair(version)
    try:
        await pair.run()
        yield pair
    finally:
        pair.stream.reset()
        pair.node.tasks.close()
