"""Regions in one process that have their own blobs and master keys, and refetch lost data."""

from __future__ import annotations

import hashlib
from contextlib import asynccontextmanager
from dataclasses import replace

from rucket.jobs.regions.refetch.fetcher import RefetchJob
from rucket.jobs.regions.refetch.scans import DigestCheck, PresenceCheck, SuspectSearch
from rucket.jobs.regions.refetch.watch import LossWatch
from rucket.model.records import Content, Extent, PartSummary
from rucket.service.data.reading import ByteSpan, scan_content
from rucket.service.encryption.key_ring import KeyRing, MasterKey
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.geo.comparison.reports import VerifyRequest, request_comparison, view_comparison
from rucket.service.geo.receiving.uploads import open_upload, store_piece
from rucket.service.geo.refetch.fetching import VersionFetcher
from rucket.service.geo.refetch.sources import DataSources
from rucket.service.suspect_blobs import SuspectQueue
from rucket.state.commands import CreateBucket
from rucket.state.versions.object_versions import find_version
from tests.unit.fakes import FakeBlobs, FakeRandom
from tests.unit.jobs.regions.compared_regions import Deployment, Region
from tests.unit.state.applied_log import OWNER_ID


class RefetchingRegion(Region):
    """It is also the observer of its jobs."""

    def equip(self, number, is_encrypted):
        self.blobs, self.lost, self.devices, self.served_bytes = FakeBlobs(), {}, "", 0
        self.blobs._random = FakeRandom(number + 10)
        ring = KeyRing(MasterKey(bytes([number]) * 32))
        encryption = ObjectEncryption(ring, is_enabled=is_encrypted)
        self.context = replace(self.context, blobs=self.blobs, encryption=encryption)

    def restart(self):
        super().restart()
        context, regions = self.context, self._deployment.regions
        peers = {name: regions[name] for name in context.settings.other_regions}
        fetcher = VersionFetcher(
            context,
            DataSources(context, context.tasks, peers),
            self.reserve_space,
        )
        self.watch = LossWatch(context, self, lambda: self.devices)
        self.jobs |= {
            "search": SuspectSearch(context, context.tasks),
            "presence": PresenceCheck(context, context.tasks),
            "digests": DigestCheck(context, context.tasks),
            "fetch": RefetchJob(context, fetcher, self),
        }

    def reserve_space(self, _storage_class, _size_bytes, _unfinished_bytes):
        return None

    def has_lost(self, region, version_count):
        self.lost[region] = version_count

    def refetched(self):
        pass

    async def open_upload(self, request):
        return await open_upload(self.context, request)

    async def send_piece(self, name, upload_id, number, data):
        await store_piece(self.context, name, upload_id, number, bytes(data))

    async def compare(self, request):
        reply = await super().compare(request)
        if reply is not None and hasattr(reply.body, "crc"):
            self.served_bytes += len(reply.body.data)
        return reply

    async def upload(self, key, *parts, encryption=None, **fields):
        """Stores a version with a blob for each part."""
        context, extents, summaries = self.context, [], []
        encryption = encryption or context.encryption
        record, sealer = encryption.new_object(context.random)
        for number, part in enumerate(parts, 1):
            if len(parts) > 1:
                stream_id, sealer = encryption.new_part(record, context.random)
                summaries.append(PartSummary(number, len(part), None, stream_id))
            stored = part if sealer is None else bytes(sealer.seal(part, is_last=True))
            extents.append(Extent(self.blobs.store_all("STANDARD", [stored])[0], len(stored)))
        etag = hashlib.md5(parts[0]).hexdigest()
        if summaries:
            digests = b"".join(hashlib.md5(part).digest() for part in parts)
            etag = f"{hashlib.md5(digests).hexdigest()}-{len(parts)}"
        fields |= {"size_bytes": sum(map(len, parts)), "etag": etag, "parts": tuple(summaries)}
        await self.put(key, Content(extents=tuple(extents)), encryption=record, **fields)

    def row(self, key, version=None):
        return find_version(self.index, self.bucket.bucket_id, key, version)

    def blob_ids(self, key, version=None):
        return [extent.blob_id for extent in self.row(key, version)[1].extents]

    def lose(self, key, number=0, version=None):
        del self.blobs.blobs[self.blob_ids(key, version)[number]]

    def falsify(self, key):
        """Changes a byte in a way that no block checksum notices."""
        blob_id = self.blob_ids(key)[0]
        data = self.blobs.blobs[blob_id]
        self.blobs.blobs[blob_id] = bytes([data[0] ^ 1]) + data[1:]

    async def report(self, key):
        await self.context.singleton(SuspectQueue).record(self.blob_ids(key))

    async def download(self, key, version=None, encryption=None):
        (metadata, content), context, data = self.row(key, version), self.context, bytearray()
        opener = (encryption or context.encryption).opener(metadata)
        span = ByteSpan(0, metadata.size_bytes)
        await scan_content(context.blobs, context.tasks, content, span, data.extend, opener)
        return bytes(data)

    async def verify_data(self, bytes_per_s_max=0):
        request = VerifyRequest(data=True, max_bytes_per_s=bytes_per_s_max)
        token = await request_comparison(self.context, request)
        await self._deployment.run()
        return view_comparison(self.context, token)


class RefetchingDeployment(Deployment):
    async def run(self, seconds=8):
        for _ in range(seconds):
            for region in self.regions.values():
                await region.watch.poll()
            await super().run(1)


@asynccontextmanager
async def regions_with_bucket(names=("eu", "us"), encrypted=(), versioning="", open_index=None):
    """Yields a new deployment, followed by each of its regions."""
    deployment = RefetchingDeployment(())
    deployment.regions = {name: RefetchingRegion(deployment, name) for name in names}
    regions = list(deployment.regions.values())
    try:
        for number, region in enumerate(regions):
            await region.start_empty(open_index and open_index(region.name))
            region.equip(number, region.name in encrypted)
            region.restart()
        await regions[0].commit(CreateBucket, "bucket", OWNER_ID, versioning=versioning)
        await deployment.run(4)
        yield deployment, *regions
    finally:
        deployment.node.tasks.close()
