"""A power failure at any point of a start never registers a KMS key that fails on the objects."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from rucket.config.shared_settings import shared_values
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.state.keys.shared_settings import kms_setting, shared_settings
from tests.simulation.job_coverage.server import Server
from tests.simulator.process import SimulatedRandom

_SETTING = kms_setting("main")
_DEFAULT_ENCRYPTION = (
    b"<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>"
    b"aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>"
    b"</ServerSideEncryptionConfiguration>"
)


def _keys(digit):
    return {"storage": {"encryption": {"kms_keys": [f"main:{digit * 64}"]}}}


class _UpgradedServer(Server):
    """Declares nothing until `declares` is set, like a server of the previous release."""

    declares = False

    def _service_settings(self):
        values = shared_values(self.config, bytes(32)) if self.declares else {}
        return replace(super()._service_settings(), shared_values=values)

    def _encryption(self):
        random = SimulatedRandom(self.scheduler, "kms")
        return ObjectEncryption(key_service=self.config.storage.encryption.key_service(random))

    def stored(self):
        with self.onlooker() as context:
            return context.index.read(shared_settings)


@pytest.mark.parametrize("operation_count", [1, 5, 10, 20])
def test_only_the_key_that_decrypts_the_objects_is_registered(operation_count):
    server = _UpgradedServer(f"kms-{operation_count}", _keys("1"))

    def restart(digit):
        server.configure(_keys(digit))
        server.cut_power()
        server.machine.crash_at_operation(operation_count, server.cut_power)

    async def steps():
        await server.do("PUT /bucket")
        await server.do("PUT /bucket?encryption=", _DEFAULT_ENCRYPTION)
        await server.do("PUT /bucket/old", b"data")
        server.declares = True

        restart("2")
        await server.until(lambda: any(it.disproved for it in server.stored().by_node.values()))
        server.machine.forget_crash()
        assert not server.stored().in_force
        await server.until_status("PUT /bucket/lost", 503)

        restart("1")
        await server.until(lambda: _SETTING in server.stored().in_force)
        server.machine.forget_crash()
        await server.until_status("PUT /bucket/new", 200)
        assert await server.do("GET /bucket/old") == b"data"
        assert (await server.send("GET /bucket/lost")).status == 404

    with closing(server.scheduler):
        server.run(steps())
