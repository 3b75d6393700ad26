"""An in-memory server that records its audit log."""

from __future__ import annotations

import json
from dataclasses import replace

from rucket.jobs.delivery.audit_delivery import AuditDelivery
from rucket.model.errors import DeliveryFailedError
from rucket.service.audit.changes import AuditedCommits
from rucket.service.audit.request_queue import RequestQueue
from rucket.wire.app import make_app
from rucket.wire.s3.request_audit import RequestAudit
from tests.unit.fakes import ALICE, BOB, ROOT, SETTINGS, Node
from tests.unit.in_process_client import Client


class Sink:
    """An `AuditSink` and its `AuditMetrics`."""

    def __init__(self):
        self.records = []
        self.is_down = False
        self.dropped_count = 0

    def write(self, lines, *, are_changes):
        if self.is_down:
            raise DeliveryFailedError("the sink is down")
        records = [json.loads(line) for line in lines]
        assert {each["type"] for each in records} == {"change" if are_changes else "request"}
        self.records += records

    def dropped(self, count):
        self.dropped_count += count

    def delivered(self, *_):
        pass

    def failed(self):
        pass


class World:
    def __init__(self, scope="all", queue_bytes_max=1 << 20):
        self.node = node = Node(replace(SETTINGS, customer_keys_without_tls=True))
        commits = AuditedCommits(node.commits, ("file", "webhook"))
        self.gateway = gateway = replace(node.gateway, commits=commits)
        self.sink = Sink()
        self.queue = RequestQueue(self.sink, self.sink, node.tasks, queue_bytes_max)
        self.application = make_app(gateway, audit=RequestAudit(gateway, [self.queue], scope))
        self.root, self.alice, self.bob, self.nobody = (
            Client(self.application, user) for user in (ROOT, ALICE, BOB, None)
        )

    async def requests(self):
        await self.queue.flush()
        return self.sink.records

    def delivery(self, sink, name="file"):
        return AuditDelivery(self.node.gateway, name, sink, sink, self.node.tasks)

    async def changes(self, name="file"):
        sink = Sink()
        while await self.delivery(sink, name).step():
            pass
        return sink.records
