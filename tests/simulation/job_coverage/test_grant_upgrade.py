"""A power failure at any point of the upgrade of grants leaves no grant unbound."""

from __future__ import annotations

import json
from contextlib import closing

import pytest

from rucket.model.buckets.configurations import POLICY
from rucket.service.commits import new_commit_id
from rucket.service.identity import grant_upgrade
from rucket.state.commands import PutBucketConfiguration
from rucket.state.rows import find_bucket
from tests.simulation.job_coverage.server import Server

_BUCKETS = ("first", "second", "third")
_ARN = "arn:aws:iam::111111111111:user/ann"


def _policy(bucket: str, principal: str) -> bytes:
    allow = {"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "s3:ListBucket"}
    return json.dumps({"Statement": {**allow, "Resource": f"arn:aws:s3:::{bucket}"}}).encode()


class _OldServer(Server):
    async def _run_gateway(self, process):
        await super()._run_gateway(process)
        if self.is_armed:
            self.is_armed, context = False, self._new_context(process)
            context.tasks.spawn_essential(self._store_legacy_policies(context), "legacy")

    async def _store_legacy_policies(self, context):
        for name in _BUCKETS:
            bucket = context.index.read(lambda snapshot, name=name: find_bucket(snapshot, name))
            fields = bucket.bucket_id, name, POLICY, _policy(name, _ARN)
            await context.commits.commit(PutBucketConfiguration(new_commit_id(context), *fields))
        self.machine.crash_at_operation(self.operation_count, self.fail)
        await context.tasks.sleep(3600)

    def fail(self):
        self.failure_count += 1
        self.cut_power()

    def policies(self):
        with self.onlooker() as context, context.index.snapshot() as snapshot:
            return [find_bucket(snapshot, name).configurations.get(POLICY) for name in _BUCKETS]


@pytest.mark.parametrize("operation_count", range(1, 5))
def test_every_grant_is_bound_despite_a_power_failure(monkeypatch, operation_count):
    monkeypatch.setattr(grant_upgrade, "POLICIES_PER_COMMAND", 1)
    server = _OldServer(f"grants-{operation_count}", {})
    server.is_armed, server.failure_count, server.operation_count = False, 0, operation_count

    async def steps():
        for name in _BUCKETS:
            await server.do(f"PUT /{name}")
        server.is_armed = True
        server.gateways[0].kill()
        await server.until(lambda: server.failure_count)
        await server.until(server.running_gateways)
        await server.client_tasks.sleep(10)

    with closing(server.scheduler):
        server.run(steps())

        assert server.policies() == [_policy(name, f"{_ARN}#=0") for name in _BUCKETS]
