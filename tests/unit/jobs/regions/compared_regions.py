"""Regions in one process whose streams skip every change, so that only comparisons replicate."""

from __future__ import annotations

from contextlib import asynccontextmanager
from dataclasses import replace
from inspect import isawaitable

import msgspec

from rucket.jobs.regions.comparison import RegionComparison
from rucket.jobs.regions.comparison_pass import ComparisonPorts
from rucket.model.errors import RegionUnreachableError
from rucket.model.messages.comparison_messages import CompareReply, CompareRequest
from rucket.model.messages.key_messages import KeyReply
from rucket.model.messages.region_messages import (
    Batch,
    RegionHandshake,
    decode_message,
    encode_message,
)
from rucket.model.records import Content, StreamPosition
from rucket.observe.metrics.comparison_metrics import ComparisonMetrics
from rucket.service.commits import new_commit_id
from rucket.service.geo.comparison.reports import request_comparison, view_comparison
from rucket.service.geo.comparison.responder import respond_to_comparison
from rucket.service.geo.progress.stream_notes import SENT, STREAM_PREFIX
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.recovery.key_histories import read_histories
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.commands import (
    DeleteObject,
    JoinRegions,
    NoteStream,
    PutObject,
    RaiseClusterVersion,
)
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version
from tests.unit.fakes import SETTINGS, FakeClock, FakeCommits, FakeIndex, FakeRandom, Node
from tests.unit.state.applied_log import metadata

INTERVAL_S = 3600
_FAR_FUTURE_HLC = 2**62


class Region:
    """A region. It is also the `PeerRegion` port through which the other regions reach it."""

    def __init__(self, deployment, name):
        self.name, self._deployment = name, deployment
        self.is_down = False
        self.jobs = {}

    async def start_empty(self, index=None):
        deployment, self.index = self._deployment, index or FakeIndex()
        self.context = replace(
            deployment.node.gateway,
            index=self.index,
            commits=RegionCommits(FakeCommits(self.index, deployment.clock), self.name),
            clock=deployment.clock,
            random=deployment.random,
        )
        self.restart()
        await self.commit(RaiseClusterVersion, NEWEST_CLUSTER_VERSION)
        await self.commit(JoinRegions, self.name)
        await self.set_stream_positions()

    async def set_stream_positions(self, hlc=_FAR_FUTURE_HLC):
        others = self.context.settings.other_regions
        note = SENT.update(dict.fromkeys(others, hlc))
        for name in others:
            await self.commit(NoteStream, STREAM_PREFIX + name, StreamPosition(1, hlc), (note,))

    def restart(self):
        peers = {name: each for name, each in self._deployment.regions.items() if each is not self}
        key = self.name.encode().ljust(32)
        settings = replace(SETTINGS, region=self.name, other_regions=tuple(peers), sealing_key=key)
        context = self.context = replace(self.context, settings=settings)
        outgoing = OutgoingChanges(self.name, self.index, context.blobs, context.encryption, key)
        ports = context, context.tasks, self.index, outgoing
        self.jobs = {
            name: RegionComparison(ComparisonPorts(*ports, peer), ComparisonMetrics(), INTERVAL_S)
            for name, peer in peers.items()
        }

    async def commit(self, kind, *fields, **named):
        self._deployment.clock.now_ms += 1
        command = kind(new_commit_id(self.context), *fields, **named)
        return await self.context.commits.commit(command)

    @property
    def bucket(self):
        return self.index.read(lambda rows: find_bucket(rows, "bucket"))

    async def put(self, key, content=None, **fields):
        row = msgspec.structs.replace(metadata(), **fields), content or Content(b"x")
        await self.commit(PutObject, self.bucket.bucket_id, key, *row, **self._location())

    async def delete(self, key, version=None):
        bucket_id = self.bucket.bucket_id
        await self.commit(DeleteObject, bucket_id, key, version=version, **self._location())

    def _location(self):
        return {"bucket_name": "bucket", "versioning": self.bucket.versioning}

    def newest(self, key):
        found = self.bucket and find_version(self.index, self.bucket.bucket_id, key, None)
        return found and found[0]

    async def verify(self):
        token = await request_comparison(self.context)
        await self._deployment.run()
        return view_comparison(self.context, token)

    async def compare(self, request):
        if self.is_down:
            raise RegionUnreachableError(f"region {self.name} is not responding")
        sent = encode_message(request)
        reply = await respond_to_comparison(self.context, decode_message(sent, CompareRequest))
        received = encode_message(reply)
        self._deployment.request_count += 1
        self._deployment.sent_bytes += len(sent) + len(received)
        return decode_message(received, CompareReply)

    async def read_keys(self, request):
        if request.history_from is not None:
            return read_histories(self.index, self.name, request)
        # The reply covers no object, so the sender assumes that this region has them all.
        return KeyReply((), Batch(self.name, (), ()), 0, "")

    def handshake(self, _name):
        now_ms, version = self._deployment.clock.now_ms, cluster_version(self.index)
        return RegionHandshake(1, self.name, self.name, now_ms, cluster_version=version)

    async def send_changes(self, batch):
        return await IncomingChanges(self.context).apply(batch)


class Deployment:
    """The regions, which share a clock."""

    def __init__(self, names):
        self.node, self.clock, self.random = Node(), FakeClock(), FakeRandom()
        self.node.tasks.run_blocking, self.node.tasks.sleep = _run_inline, self._sleep
        self.regions = {name: Region(self, name) for name in names}
        self.sent_bytes = self.request_count = 0

    async def _sleep(self, seconds):
        self.clock.now_ms += round(seconds * 1000)

    async def run(self, seconds=8):
        """Runs each job until it pauses, once for every second."""
        for _ in range(seconds):
            self.clock.now_ms += 1000
            for region in self.regions.values():
                for job in () if region.is_down else region.jobs.values():
                    while not (await job.step()).pause_s:
                        pass

    def remove(self, region):
        del self.regions[region.name]
        for survivor in self.regions.values():
            survivor.restart()


async def _run_inline(work, *arguments):
    result = work(*arguments)
    return await result if isawaitable(result) else result


@asynccontextmanager
async def empty_regions(names=("eu", "us")):
    """Yields a new deployment, followed by each of its regions."""
    deployment = Deployment(names)
    try:
        for region in deployment.regions.values():
            await region.start_empty()
        yield deployment, *deployment.regions.values()
    finally:
        deployment.node.tasks.close()
