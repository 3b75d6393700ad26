"""A power failure at any point of a change of the secret loses no key and releases none early."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket.jobs.keys import secret_change
from rucket.jobs.keys.secret_change import SecretChange
from rucket.model.rotating_key import rotating_key
from rucket.ports.monitoring import NodeStatus
from rucket.service.identity.key_wrapping import count_sealed_keys
from rucket.service.identity.resealing import find_stale_secrets
from tests.simulation.job_coverage.server import Server

_OLD, _NEW, _IDS = bytes(32), b"n" * 32, ("new", "old")


class _ChangingServer(Server):
    sealing_key = _OLD
    is_released = False

    def _service_settings(self):
        return replace(super()._service_settings(), sealing_key=self.sealing_key)

    async def _run_gateway(self, process):
        await super()._run_gateway(process)
        if self.sealing_key == _NEW:
            context = self._new_context(process)
            nodes = SimpleNamespace(
                nodes=lambda: ["a"], status=lambda _: NodeStatus(secret_ids=_IDS)
            )
            change = SecretChange(context, nodes, _IDS, lambda: None, self._release)
            context.tasks.spawn_essential(change.run(), "secret-change")

    def _release(self):
        self.is_released = True

    def stale_secrets(self, key):
        with self.onlooker() as context:
            assert context.index.read(count_sealed_keys) == 3
            return context.index.read(lambda rows: find_stale_secrets(rows, key, context.random))


@pytest.mark.parametrize("operation_count", range(1, 9))
def test_every_key_survives_power_failures(monkeypatch, operation_count):
    monkeypatch.setattr(secret_change, "SECRETS_PER_COMMAND", 1)
    server, failures = _ChangingServer(f"secret-{operation_count}", {}), []

    def cut_power():
        failures.append(server.is_released)
        server.cut_power()

    async def steps():
        for name in ("ann", "bea", "cy"):
            await server.do("POST /_admin/v1/users", b'{"name": "%s"}' % name.encode())
        server.sealing_key = rotating_key([_NEW, _OLD])
        server.machine.crash_at_operation(operation_count, cut_power)
        server.gateways[0].kill()
        await server.until(lambda: server.is_released)
        server.machine.forget_crash()
        server.sealing_key = _OLD  # The task must not repair anything after the next failure.
        server.cut_power()
        await server.until(server.running_gateways)

    with closing(server.scheduler):
        server.run(steps())

        assert failures == [False]
        assert server.stale_secrets(_NEW) == ([], [])
        assert len(server.stale_secrets(_OLD).unreadable) == 3
