"""Builds bucket replication for the maintenance process, with a log follower for each target."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.bucket_replication.follower import Follower, replication_job, unknown_targets_job
from rucket.jobs.bucket_replication.held_keys import HeldKeys
from rucket.jobs.bucket_replication.large_objects import LargeObjects
from rucket.jobs.bucket_replication.local_target import LocalTarget
from rucket.jobs.bucket_replication.sender import Lanes, Sender
from rucket.jobs.pacing.throttle import Throttle
from rucket.jobs.stream_backlog import BacklogWatch
from rucket.observe.metrics.replication_metrics import ReplicationMetrics
from rucket.ports.transfer_window import TRANSFERS_MAX
from rucket.service.bucket_replication.targets import LARGE_SIZE_BYTES_MIN
from rucket.wire.s3_client.replication_target import PARTS_AT_ONCE, RemoteTarget
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.jobs.runner import Job
    from rucket.service.bucket_replication.targets import ReplicaTarget
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.old_state import OldStateGuard

LARGE_OBJECT_CONCURRENCY: Final = 2
"""How many large objects can be sent to a target at once, in addition to small objects."""


def build_replication(
    settings: Settings, context: ServiceContext, guard: OldStateGuard, resources: JobResources
) -> tuple[list[Job], list[BacklogWatch]]:
    """Builds the replication jobs and their backlog monitors.

    The jobs replicate to local buckets and to each configured target. A further job warns about
    rules that refer to unknown targets.

    Raises:
        ConfigurationError: a target's CA file cannot be loaded.
    """
    replication, metrics = settings.replication, ReplicationMetrics()
    throttle = Throttle(context.clock, resources.threads, replication.max_bytes_per_s)
    jobs, backlogs = [unknown_targets_job(context)], []
    for target in (None, *replication.targets):
        name = "" if target is None else target.name
        large_count = 0 if target is None else LARGE_OBJECT_CONCURRENCY
        tails = resources.open_log(), resources.open_log()
        # Each target has a dedicated thread pool, because a target may be slow.
        thread_count = 1 if target is None else TRANSFERS_MAX + large_count * PARTS_AT_ONCE + 1
        peer = None if target is None else resources.connect_replication_target(target)
        tasks = resources.create_tasks(thread_count, is_traced=True)
        destination: ReplicaTarget = LocalTarget(context)
        lanes = Lanes(math.inf)
        if target is not None and peer is not None:
            from rucket.wire.s3_client.peer import S3Peer

            credentials = SigningCredentials(
                target.access_key, target.secret_key.get_secret_value(), target.region
            )
            s3 = S3Peer(peer, credentials, tasks, context.clock)
            destination = RemoteTarget(context, name, s3, throttle.wait_s)
            lanes = Lanes(LARGE_SIZE_BYTES_MIN)
        observer = metrics.for_target(name)
        held, concurrency = HeldKeys(context, guard), replication.objects_at_once
        sender = Sender(context, name, destination, observer, concurrency, held, lanes)
        follower, large_objects = Follower(sender, tails[0], tasks), LargeObjects(sender)
        backlogs.append(BacklogWatch(context, tasks, follower, tails[1]))
        title = name or "this server"
        step = follower.step if large_count else partial(_both, follower, large_objects, lanes)
        jobs.append(replication_job(title, step, observer, held, is_local=target is None))
        jobs += [
            replication_job(f"{title}, large objects {number}", large_objects.step, observer)
            for number in range(1, large_count + 1)
        ]
    return jobs, backlogs


async def _both(follower: Follower, large_objects: LargeObjects, lanes: Lanes) -> int:
    """Runs the only job of the local target, which rarely has deferred keys."""
    count = await follower.step()
    return count + (await large_objects.step() if lanes.deferred else 0)
