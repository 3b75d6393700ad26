"""The cases for jobs that deliver changes, or that keep the records of such deliveries."""

from __future__ import annotations

import json
import math
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING

from rucket.disk.os_disk import OsDisk
from rucket.jobs.bucket_replication.follower import Follower, end_unknown_streams
from rucket.jobs.bucket_replication.held_keys import HeldKeys
from rucket.jobs.bucket_replication.local_target import LocalTarget
from rucket.jobs.bucket_replication.sender import Lanes, Sender
from rucket.jobs.delivery.access_logs import AccessLogDelivery
from rucket.jobs.delivery.audit_delivery import AuditDelivery
from rucket.jobs.delivery.event_delivery import STREAM, EventDelivery
from rucket.jobs.delivery.log_follower import FollowerPorts, LogFollower
from rucket.jobs.delivery.notification_delivery import Destination, NotificationDelivery
from rucket.jobs.regions.expiry import expire_history
from rucket.jobs.regions.replication import RegionStream, StreamPorts
from rucket.model.buckets.configurations import (
    LOGGING,
    POLICY,
    BucketLoggingStatus,
    LoggingEnabled,
    encode_configuration,
)
from rucket.model.buckets.notifications import (
    NOTIFICATION,
    NotificationConfiguration,
    NotificationRule,
    NotificationTarget,
    StoredNotifications,
)
from rucket.model.buckets.replication import (
    ReplicationConfiguration,
    ReplicationDestination,
    ReplicationRule,
)
from rucket.model.messages.region_messages import (
    PROTOCOL_VERSION,
    BatchResponse,
    RegionHandshake,
    Result,
    SentVersion,
)
from rucket.model.records import NULL_VERSION, Tombstone
from rucket.net.notifications.messages import encode_message
from rucket.runtime.system_threads import SystemThreads
from rucket.service.bucket_replication.configuring import put_rules
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.s3.buckets import put_configuration, put_versioning
from rucket.state.commands import Audited, CreateBucket, encode_command
from rucket.state.rows import find_object
from rucket.state.versions.tombstones import put_tombstone
from rucket.store.access_log_spool import AccessLogSpool, AccessLogWriter, SpoolLimits
from rucket.store.index.sqlite_index import SqliteIndex
from tests.benchmarks.growth.server import OWNER_ID, Ignored, key_of
from tests.benchmarks.region_comparison import equal_regions
from tests.unit.jobs.delivery.access_log_fakes import POLICY as DELIVERY_POLICY
from tests.unit.jobs.delivery.access_log_fakes import Counts
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.region_messages import Batch
    from rucket.model.records import StreamPosition
    from tests.benchmarks.growth.server import Server

_LINES_PER_FILE = 50


class _Sink:
    def __init__(self) -> None:
        self.count = 0

    def deliver(self, events: Sequence[object]) -> None:
        self.count += len(events)

    send = deliver

    def keep_alive(self) -> None:
        pass


async def events(server: Server) -> None:
    """Delivers an event for each object."""
    gateway, resources, sink = server.gateway, server.resources, _Sink()
    readers = resources.open_index(), resources.open_log()
    ports = FollowerPorts(*readers, gateway.commits, gateway.tasks, gateway.clock, gateway.random)
    delivery = EventDelivery(LogFollower(STREAM, ports), sink, Ignored(), gateway.tasks, 100)
    await delivery.step()
    await server.put_objects()
    with server.measured():
        while await delivery.step():
            pass
    assert sink.count >= server.count


async def notifications(server: Server) -> None:
    """Delivers a bucket notification for each object."""
    gateway, resources, sink = server.gateway, server.resources, _Sink()
    target = NotificationTarget("hook", "webhook", frozenset("*"))
    rule = NotificationRule("all", target.id, ("s3:ObjectCreated:*",))
    stored = encode_configuration(StoredNotifications(NotificationConfiguration(), (rule,)))
    await put_configuration(gateway, await server.create_bucket(), NOTIFICATION, stored)
    await server.put_objects()
    readers = resources.open_index(), resources.open_log()
    ports = FollowerPorts(*readers, gateway.commits, gateway.tasks, gateway.clock, gateway.random)
    encode = partial(encode_message, region="", node_id="")
    destination = Destination(target, sink, encode, 100, gateway.tasks)
    delivery = NotificationDelivery(destination, ports, gateway.settings, Ignored())
    with server.measured():
        while await delivery.step():
            pass
    assert sink.count >= server.count


async def audit(server: Server) -> None:
    """Delivers the audit record of a new bucket for each object."""
    gateway, count = server.gateway, 0
    changes = [CreateBucket(server.new_id(), f"b-{each}", OWNER_ID) for each in range(server.count)]
    await server.commit_all(
        [Audited(each.commit_id, encode_command(each), b'{"id":1}', ("file",)) for each in changes]
    )
    delivery = AuditDelivery(gateway, "file", Ignored(), Ignored(), gateway.tasks)
    with server.measured():
        while delivered := await delivery.step():
            count += delivered
    assert count == server.count


async def access_logs(server: Server) -> None:
    """Delivers a log line for each object."""
    gateway, directory = server.gateway, server.settings.storage.directory.access_logs
    await server.put_objects()
    policy = json.dumps(DELIVERY_POLICY).encode()
    await put_configuration(gateway, await server.create_bucket("logs"), POLICY, policy)
    status = encode_configuration(BucketLoggingStatus(LoggingEnabled("logs")))
    await put_configuration(gateway, await server.create_bucket(), LOGGING, status)
    limits = SpoolLimits(math.inf, 1 << 40, 1 << 40)
    writer = AccessLogWriter(OsDisk(), directory, gateway.clock, gateway.random, limits)
    for _ in range(server.count // _LINES_PER_FILE):
        writer.write(
            [f"{OWNER_ID} bucket [01/Jan/2026:00:00:00 +0000]\n".encode()] * _LINES_PER_FILE
        )
        writer.finish()
    counts = Counts()
    with server.measured():
        await AccessLogDelivery(gateway, AccessLogSpool(OsDisk(), directory), counts).step()
    assert counts.delivered_count == server.count


async def _replicate_locally(server: Server) -> None:
    for name in ("bucket", "copy"):
        await put_versioning(server.gateway, await server.create_bucket(name), "Enabled")
    destination = ReplicationDestination(bucket="arn:aws:s3:::copy")
    rule = ReplicationRule(id="a", status="Enabled", prefix="", destination=destination)
    configuration = ReplicationConfiguration("role", (rule,))
    await put_rules(server.gateway, await server.create_bucket(), configuration)


async def bucket_replication(server: Server) -> None:
    """Replicates all objects to another bucket."""
    gateway = server.gateway
    await _replicate_locally(server)
    sender = Sender(
        gateway,
        "",
        LocalTarget(gateway),
        Ignored(),
        4,
        HeldKeys(gateway, OldStateGuard(gateway)),
        Lanes(math.inf),
    )
    follower = Follower(sender, server.resources.open_log(), gateway.tasks)
    await follower.step()
    await server.put_objects()
    with server.measured():
        while await follower.step():
            pass
    copy = await server.create_bucket("copy")
    assert await gateway.index.look_up(find_object, copy.bucket_id, key_of(server.count - 1))


async def replication_targets(server: Server) -> None:
    """Checks the replication rules of a bucket with many objects."""
    await _replicate_locally(server)
    await server.put_objects()
    with server.measured():
        assert await end_unknown_streams(server.gateway) == []


class _Region:
    """A region that has no data and accepts every change."""

    name = "other"

    def __init__(self, server: Server) -> None:
        self._clock = server.gateway.clock
        self._position: StreamPosition | None = None
        self.keys: set[str] = set()

    def handshake(self, _own_name: str) -> RegionHandshake:
        now_ms = self._clock.wall_ms()
        return RegionHandshake(PROTOCOL_VERSION, self.name, self.name, now_ms, self._position)

    def send_changes(self, batch: Batch) -> BatchResponse:
        self._position = batch.told or self._position
        results = []
        for change in batch.changes:
            is_version = isinstance(change, SentVersion)
            if is_version and change.data is not None:
                self.keys.add(change.key)
            results.append(Result.WANTED if is_version and change.data is None else Result.TAKEN)
        return BatchResponse(tuple(results))


async def region_replication(server: Server) -> None:
    """Sends all objects to an empty region."""
    gateway, resources, region = server.gateway, server.resources, _Region(server)
    await server.put_objects()
    index, lock = resources.open_index(), SystemThreads().lock()
    outgoing = OutgoingChanges(
        gateway.settings.region, index, server.own, gateway.encryption, bytes(32), lock
    )
    readers = resources.open_index(), resources.open_log()
    stream = RegionStream(
        StreamPorts(gateway, gateway.tasks, *readers, outgoing, region, Ignored())
    )
    with server.measured():
        while len(region.keys) < server.count:
            await stream.step()
    stream.reset()


async def history(server: Server) -> None:
    """Expires a tombstone for each object."""
    with server.node.index.transaction() as transaction:
        for number in range(server.count):
            put_tombstone(transaction, "bucket", key_of(number), NULL_VERSION, Tombstone(0, "a"))
    with server.measured():
        assert await expire_history(server.later, OldStateGuard(server.later), 0) == server.count


async def region_refetch(server: Server) -> None:
    """Finds that all data of a region is lost, and fetches it from the other region."""

    def open_index(name: str) -> SqliteIndex:
        return server.stack.enter_context(closing(SqliteIndex(str(server.root / name), OsDisk())))

    async with regions_with_bucket(open_index=open_index) as (deployment, eu, us):
        for number in range(server.count):
            await eu.upload(f"key-{number}", bytes(20_000))
        assert (await eu.verify()).result == "equal"
        eu.blobs.blobs.clear()
        with server.measured():
            await us.verify()
            for _ in range(server.count):
                if len(eu.blobs.blobs) == server.count:
                    break
                await deployment.run(1)
        assert len(eu.blobs.blobs) == server.count


async def region_comparison(server: Server) -> None:
    """Compares two equal regions in both directions."""
    deployment = await equal_regions(server.root, server.count, server.stack)
    with server.measured():
        assert (await deployment.regions["eu"].verify()).result == "equal"
