"""In-memory regions with real restriction lanes. The test decides when object data arrives."""

import asyncio
import json
from dataclasses import replace

from rucket.jobs.regions.ports import StreamPorts
from rucket.jobs.regions.restrictions.lane import RestrictionLane
from rucket.model.buckets.configurations import encode_configuration
from rucket.model.errors import AccessDenied, LogPositionLostError, RegionUnreachableError
from rucket.model.messages.region_messages import (
    PROTOCOL_VERSION,
    Batch,
    RegionHandshake,
    decode_message,
    encode_message,
)
from rucket.model.records import Content, StreamPosition
from rucket.policy.access_control_list import canned_acl
from rucket.policy.requester import ANONYMOUS
from rucket.service.authorization.decision import EMPTY_CONTEXT, Access, authorize
from rucket.service.commits import committed
from rucket.service.geo.membership.former_peers import record_removal_of_peers
from rucket.service.geo.permissions.grant_order import announced_position
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state import commands
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.rows import applied_position, find_bucket
from rucket.state.versions.object_versions import find_version
from tests.unit.service.site_buckets import METADATA

OWNER = METADATA.owner_id


def public(*prefixes, bucket="bucket"):
    resources = [f"arn:aws:s3:::{bucket}/{prefix}*" for prefix in prefixes]
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resources}
    return json.dumps({"Version": "2012-10-17", "Statement": [allow]}).encode()


def acl(name):
    return encode_configuration(canned_acl(name, OWNER, OWNER))


class Region:
    """The client's view of one site."""

    def __init__(self, site, name, others):
        site.gateway = replace(
            site.gateway,
            settings=replace(site.gateway.settings, region=name, other_regions=tuple(others)),
            open_log=lambda: self,
        )
        self.site, self.name, self.links = site, name, {}

    def read(self, after, last, _size_bytes_max):
        return self.site._log.entries[after:last]

    def close(self):
        pass

    def bucket(self, name="bucket"):
        return find_bucket(self.site.index, name)

    def version(self, key):
        return find_version(self.site.index, self.bucket().bucket_id, key, None)[0]

    async def commit(self, kind, *fields, bucket="bucket", **named):
        bucket_id = self.bucket(bucket).bucket_id
        return committed(await self.site.commit(kind, bucket_id, *fields, **named))

    async def create(self, bucket="bucket"):
        await self.site.commit(commands.CreateBucket, bucket, OWNER, "", self.name)

    async def put(self, key, bucket="bucket"):
        row = METADATA, Content(b"x")
        await self.commit(commands.PutObject, key, *row, bucket=bucket, bucket_name=bucket)

    async def delete(self, key):
        await self.commit(commands.DeleteObject, key, bucket_name="bucket")

    async def change(self, key, **attributes):
        changes = commands.ObjectChanges(**attributes)
        named = {"bucket_name": "bucket", "bypasses_governance": True}
        await self.commit(commands.ChangeObject, key, None, changes, **named)

    async def configure(self, name, document, bucket="bucket"):
        await self.commit(commands.PutBucketConfiguration, bucket, name, document, bucket=bucket)

    def allows(self, key, requester=ANONYMOUS, bucket="bucket", action="s3:GetObject"):
        info = self.bucket(bucket)
        found = find_version(self.site.index, info.bucket_id, key, None)
        access = Access(requester, action, key if "Object" in action else None, EMPTY_CONTEXT)
        try:
            authorize(access, info, found and found[0])
        except AccessDenied:
            return False
        return True


class Link:
    """One direction between two regions. It is the lane's peer, log reader and task runner."""

    def __init__(self, sender, receiver):
        self.sender, self.receiver, self.name = sender, receiver, receiver.name
        self.is_cut, self.batches, self._first = False, [], 1
        self.restart()

    def restart(self):
        site = self.sender.site
        ports = site.gateway, self, site.index, self, site._outgoing, self, None
        self.lane = RestrictionLane(StreamPorts(*ports))

    def truncate_log(self):
        self._first = len(self.sender.site._log.entries) + 1

    async def run_lane(self, step_count=40):
        for _ in range(step_count):
            self.sender.site.gateway.clock.now_ms += 1000
            await self.lane.step()

    async def deliver(self):
        """Does what the replication stream does once the link has capacity."""
        sender, receiver = self.sender.site, self.receiver.site
        position = StreamPosition(*applied_position(sender.index))
        await sender.send(receiver)
        await IncomingChanges(receiver.gateway).apply(Batch(self.sender.name, (), (), position))
        await self.note(position=position)
        await self.run_lane(4)

    async def note(self, *notes, position=None):
        await self.sender.site.commit(
            commands.NoteStream, STREAM_PREFIX + self.name, position, notes
        )

    async def run_blocking(self, work, *arguments):
        result = work(*arguments)
        return await result if asyncio.iscoroutine(result) else result

    def __getattr__(self, name):
        return getattr(self.sender.site.gateway.tasks, name)

    def read(self, after, last, _size_bytes_max):
        if after + 1 < self._first:
            raise LogPositionLostError(after, self._first)
        return self.sender.site._log.entries[after:last][:10]

    def handshake(self, _name):
        version = cluster_version(self.receiver.site.index)
        announced = announced_position(self.receiver.site.index, self.sender.name)
        return RegionHandshake(
            PROTOCOL_VERSION, self.name, self.name, 0, cluster_version=version, announced=announced
        )

    async def send_changes(self, batch):
        if self.is_cut:
            raise RegionUnreachableError("the link is cut")
        self.batches.append(batch)
        received = decode_message(encode_message(batch), Batch)
        return await IncomingChanges(self.receiver.site.gateway).apply(received)


async def deliver_all(*regions):
    for _ in range(2):
        for region in regions:
            for link in region.links.values():
                await link.run_lane(4)
                await link.deliver()


async def connected(sites, *names, last_version=NEWEST_CLUSTER_VERSION):
    """Returns regions that all have ``bucket/secret``. The first region wrote it."""
    versions = [*[NEWEST_CLUSTER_VERSION] * (len(names) - 1), last_version]
    regions = [
        Region(await sites.add(name, version), name, sorted({*names} - {name}))
        for name, version in zip(names, versions, strict=True)
    ]
    for one in regions:
        one.links = {other.name: Link(one, other) for other in regions if other is not one}
    await regions[0].create()
    await regions[0].put("secret")
    await deliver_all(*regions)
    return regions


async def remove(region, name):
    del region.links[name]
    settings = replace(
        region.site.gateway.settings, other_regions=tuple(region.links), region_rank=0
    )
    region.site.gateway = replace(region.site.gateway, settings=settings)
    await record_removal_of_peers(region.site.gateway)
