"""A server with a fake log and fake notification targets."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import replace
from functools import partial

from rucket.jobs.delivery.log_follower import FollowerPorts
from rucket.jobs.delivery.notification_cleanup import NotificationCleanup, UndefinedSink
from rucket.jobs.delivery.notification_delivery import Destination, NotificationDelivery
from rucket.jobs.delivery.notification_retries import NotificationRetries
from rucket.model.buckets.notifications import NotificationTarget
from rucket.model.errors import DeliveryFailedError, LogPositionLostError
from rucket.net.notifications.messages import encode_message
from rucket.net.notifications.minio_messages import encode_minio_message
from rucket.ports.log import LogEntry
from rucket.service.notifications.origins import AttributedCommits
from rucket.state.commands import encode_command
from rucket.state.rows import applied_position
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, BOB, ROOT, SETTINGS, Node
from tests.unit.in_process_client import Client

HOOK = NotificationTarget("PRIMARY", "webhook", frozenset({"alice"}))
QUEUE = NotificationTarget("PRIMARY", "amqp", frozenset({"*"}))
TOPIC = NotificationTarget("orders", "kafka", frozenset({"*"}))
AWS_ARN = "arn:aws:sqs:us-east-1:123456789012:orders"
CREATED, REMOVED = "s3:ObjectCreated:*", "s3:ObjectRemoved:*"


def rule(arn=HOOK.arn, *events, rule_id="", filters=(), **named_filters):
    conditions = "".join(
        f"<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>"
        for name, value in (*filters, *named_filters.items())
    )
    return (
        f"<QueueConfiguration><Id>{rule_id}</Id><Queue>{arn}</Queue>"
        + "".join(f"<Event>{name}</Event>" for name in events or (CREATED,))
        + f"<Filter><S3Key>{conditions}</S3Key></Filter></QueueConfiguration>"
    )


class Sink:
    """A `MessageSink` and its `NotificationMetrics`."""

    def __init__(self):
        self.batches = []
        self.accepted_max = 1 << 30
        self.counts = Counter()
        self.last_loss_s = self.age_s = 0

    def send(self, messages):
        if len(self.batches) >= self.accepted_max:
            raise DeliveryFailedError("the target is down")
        self.batches.append([json.loads(message.body) for message in messages])

    def close(self):
        pass

    def set_aside(self, count):
        self.counts["set aside"] = count

    def keep_alive(self):
        pass

    @property
    def records(self):
        return [message["Records"][0] for batch in self.batches for message in batch]

    @property
    def events(self):
        return [(each["eventName"], each["s3"]["object"]["key"]) for each in self.records]

    @property
    def keys(self):
        return [key for _, key in self.events]

    def delivered(self, count):
        self.counts["delivered"] += count

    def failed(self):
        self.counts["failed"] += 1

    def refused(self):
        self.counts["refused"] += 1

    def lost(self, count):
        self.counts["lost"] += count

    def set_last_loss(self, time_s):
        self.last_loss_s = time_s

    def set_backlog(self, _, age_s):
        self.age_s = age_s


class World:
    """A server. It is also the `Commits` port that records the log, and the log's reader."""

    def __init__(self, **settings):
        self.node = Node(replace(SETTINGS, notification_targets=(HOOK, QUEUE, TOPIC), **settings))
        self.index = self.node.index
        self.entries = []
        self.first_kept = 1
        self.gateway = replace(
            self.node.gateway, commits=AttributedCommits(self), open_log=lambda: self
        )
        application = make_app(self.gateway)
        self.root, self.alice, self.bob, self.nobody = (
            Client(application, user) for user in (ROOT, ALICE, BOB, None)
        )

    async def commit(self, command):
        outcome = await self.node.commits.commit(command)
        self.entries.append(LogEntry(*applied_position(self.index), encode_command(command)))
        return outcome

    def read(self, after, last, _):
        if after + 1 < self.first_kept:
            raise LogPositionLostError(after, self.first_kept)
        return self.entries[after:last]

    def close(self):
        pass

    async def configure(self, *rules, client=None):
        client = client or self.alice
        await client.request("PUT", "/photos")
        body = f"<NotificationConfiguration>{''.join(rules)}</NotificationConfiguration>"
        return await client.request("PUT", "/photos?notification", body.encode())

    async def put(self, *keys):
        for key in keys:
            assert (await self.alice.request("PUT", f"/photos/{key}", b"x")).status == 200

    def delivery(self, sink, target=HOOK, batch_size_max=1, *, metrics=None):
        gateway = self.gateway
        encode = partial(encode_message, region="eu", node_id="node")
        ports = FollowerPorts(self.index, self, self, gateway.tasks, gateway.clock, gateway.random)
        destination = Destination(target, sink, encode, batch_size_max, gateway.tasks)
        return NotificationDelivery(destination, ports, gateway.settings, metrics or sink)

    def minio_jobs(self, sink, target=HOOK, batch_size_max=1, set_aside_bytes_max=1 << 20):
        """Returns the delivery and the retries of a target with MinIO's format."""
        gateway = self.gateway
        encode = partial(encode_minio_message, region="eu", node_id="node", endpoint="")
        ports = FollowerPorts(self.index, self, self, gateway.tasks, gateway.clock, gateway.random)
        destination = Destination(
            target,
            sink,
            encode,
            batch_size_max,
            gateway.tasks,
            has_minio_events=True,
            set_aside_bytes_max=set_aside_bytes_max,
        )
        arguments = destination, ports, gateway.settings, sink
        return NotificationDelivery(*arguments), NotificationRetries(*arguments)

    async def drain(self, delivery):
        self.node.clock.now_ms += 2000  # The position is recorded once per second.
        while await delivery.step():
            pass

    async def delivered(self, target=HOOK, batch_size_max=1, **options):
        """Delivers everything as a new leader would."""
        sink = Sink()
        await self.drain(self.delivery(sink, target, batch_size_max, **options))
        return sink

    def upkeep(self, *targets):
        def follow(target_id):
            target = NotificationTarget(*target_id.split(":"), frozenset("*"))
            return self.delivery(UndefinedSink(target_id), target, metrics=Sink())

        settings = replace(SETTINGS, notification_targets=targets)
        return NotificationCleanup(replace(self.gateway, settings=settings), follow)
