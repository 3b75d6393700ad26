"""A gateway on simulated ports, the log of what it commits, and a target that is another bucket."""

from __future__ import annotations

import dataclasses
import math
from typing import TYPE_CHECKING

from rucket.jobs.bucket_replication.follower import Follower
from rucket.jobs.bucket_replication.held_keys import HeldKeys
from rucket.jobs.bucket_replication.large_objects import LargeObjects
from rucket.jobs.bucket_replication.local_target import LocalTarget
from rucket.jobs.bucket_replication.sender import Lanes, Sender, key_versions
from rucket.model.buckets.configurations import (
    OBJECT_LOCK,
    ObjectLockConfiguration,
    encode_configuration,
)
from rucket.model.buckets.replication import (
    DestinationBucket,
    ReplicationConfiguration,
    ReplicationDestination,
    ReplicationRule,
)
from rucket.model.errors import LogPositionLostError
from rucket.ports.log import LogEntry
from rucket.service.bucket_replication.configuring import put_rules
from rucket.service.bucket_replication.status import replication_status
from rucket.service.bucket_replication.targets import ReplicaRefusedError, TargetUnavailableError
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.s3.buckets import put_configuration, put_versioning
from rucket.state.commands import encode_command
from rucket.state.rows import find_bucket, find_object
from tests.unit.service.world import World

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, ObjectMetadata

HERE, THERE = "here", "there"
_HLC_STEP = 1000 << 16


class ReplicatedWorld(World):
    """`here` and `there` have versions.

    Attributes:
        first: the oldest record that the log still holds.
        is_unreachable: whether the target doesn't answer.
        is_silent: whether it neither answers nor breaks off.
        refused: keys that the target doesn't take.
        arrived: key and stamp of each original that the target has taken, in their order.
    """

    def __init__(self, seed: int = 0) -> None:
        super().__init__(seed)
        settings = dataclasses.replace(self.gateway.settings, replication_targets={})
        self.gateway = dataclasses.replace(self.gateway, settings=settings)
        self.first = 1
        self.is_unreachable = self.is_silent = False
        self.refused: set[str] = set()
        self.arrived: list[tuple[str, int]] = []
        self.sent_count = self.failed_count = 0
        self.behind = 0
        self.lag_s = 0.0

    async def begin(self) -> None:
        """Makes the buckets."""
        for name in (HERE, THERE, "late"):
            await put_versioning(self.gateway, self.make_bucket(name), "Enabled")

    async def lock(self, *names: str) -> None:
        """Has buckets lock objects where that is asked for."""
        stored = encode_configuration(ObjectLockConfiguration(object_lock_enabled="Enabled"))
        for name in names:
            await put_configuration(self.gateway, self.named(name), OBJECT_LOCK, stored)

    def named(self, name: str) -> BucketInfo:
        """The bucket as it is now."""
        with self.index.snapshot() as snapshot:
            found = find_bucket(snapshot, name)
        assert found is not None
        return found

    async def replicate(self, source: str, place: DestinationBucket, **rule: object) -> None:
        """Gives a bucket one rule, for all objects."""
        wanted = ReplicationRule(
            id="rule",
            status="Enabled",
            destination=ReplicationDestination(bucket=f"arn:aws:s3:{place.target}::{place.bucket}"),
            **{"prefix": "", **rule},
        )
        configuration = ReplicationConfiguration("role", (wanted,))
        await put_rules(self.gateway, self.named(source), configuration)

    def follower(self) -> Follower:
        """As after a start."""
        return self.follower_and_aside(math.inf)[0]

    def follower_and_aside(self, large_size_bytes_min: float) -> tuple[Follower, LargeObjects]:
        """The same, with what sends large objects."""
        target, lanes = UnreliableTarget(self), Lanes(large_size_bytes_min)
        sender = Sender(
            self.gateway,
            "",
            target,
            self,
            4,
            HeldKeys(self.gateway, OldStateGuard(self.gateway)),
            lanes,
        )
        return Follower(sender, self, self.tasks), LargeObjects(sender)

    async def catch_up(self, follower: Follower) -> None:
        """Until there is nothing left to do."""
        while await follower.step():
            pass

    def status(self, bucket: str, key: str) -> str | None:
        """Of the current version."""
        found = self.named(bucket)
        with self.index.snapshot() as snapshot:
            metadata = find_object(snapshot, found.bucket_id, key)
            assert metadata is not None
            return replication_status(snapshot, found, key, metadata, "us-east-1")

    async def versions(self, bucket: str, key: str) -> list[ObjectMetadata]:
        """Newest first."""
        return await key_versions(self.gateway, self.named(bucket).bucket_id, key)

    # LogReader
    def read(self, after: int, last: int, size_bytes_max: int) -> Sequence[LogEntry]:
        """See `LogReader.read`."""
        del size_bytes_max
        if after + 1 < self.first:
            raise LogPositionLostError(after, self.first)
        return [
            LogEntry(number, number * _HLC_STEP, encode_command(self.commits.commands[number - 1]))
            for number in range(after + 1, min(last, after + 5) + 1)
        ]

    # TargetMetrics
    def sent(self, size_bytes: int) -> None:
        """See `TargetMetrics.sent`."""
        del size_bytes
        self.sent_count += 1

    def failed(self) -> None:
        """See `TargetMetrics.failed`."""
        self.failed_count += 1

    def is_behind(self, record_count: int, lag_s: float) -> None:
        """See `TargetMetrics.is_behind`."""
        self.behind, self.lag_s = record_count, lag_s


class UnreliableTarget(LocalTarget):
    """One that does what the world says."""

    def __init__(self, world: ReplicatedWorld) -> None:
        super().__init__(world.gateway)
        self._world = world

    async def put_version(self, source, destination, rule):
        """See `ReplicaTarget.put_version`."""
        while self._world.is_silent:
            await self._world.tasks.sleep(1)
        if self._world.is_unreachable:
            raise TargetUnavailableError("away")
        if source.key in self._world.refused:
            raise ReplicaRefusedError("refused")
        await super().put_version(source, destination, rule)
        self._world.arrived.append((source.key, source.metadata.hlc))
