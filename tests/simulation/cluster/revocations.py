"""Creates and revokes access keys, and checks that every node obeys each change at once.

A PUT skips the read barrier, so a lagging node checks it against an old index.
"""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.model.errors import NoSuchAccessKey, NoSuchUser, UserAlreadyExists
from rucket.ports.transport import ConnectionLostError
from rucket.service.identity import user_administration as users
from rucket.state.rows import find_access_key, find_user
from rucket.wire.sigv4.signer import SigningCredentials
from tests.simulation.cluster.situations import Situation
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.service.context import ServiceContext
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.cluster.node import Node

_USER = _BUCKET = "tenant"
_SECRET = "secret-of-the-tenant"
_BODY_SIZES_BYTES = (10, 3000)
_ROUND_COUNT = 2
_NODE_COUNT_MAX = 3


class RevokedKeyWroteError(SimulationError):
    """A PUT that began after the revocation of its key was acknowledged has stored an object."""


class ValidKeyRefusedError(SimulationError):
    """A PUT that began after the creation of its key was acknowledged was refused."""


class Revocations:
    """A tenant with one permanent key, and with temporary keys that are named by number."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._random = cluster.scheduler.random_stream("revocations")
        self._owner = cluster.new_s3_client(credentials=SigningCredentials("permanent", _SECRET))

    async def prepare(self) -> None:
        """Creates the user, the permanent key and the bucket."""

        async def create_user(gateway: ServiceContext) -> bool:
            with suppress(UserAlreadyExists):
                await users.create_user(gateway, users.UserRequest(_USER), None)
            return gateway.index.read(lambda snapshot: find_user(snapshot, _USER)) is not None

        async def create_bucket() -> bool:
            return (await self._owner.send("PUT", f"/{_BUCKET}"))[1].status == HTTPStatus.OK

        await self._administer(create_user)
        await self.create("permanent")
        await self._cluster.until_answered(create_bucket)

    async def run(self) -> None:
        """Changes keys at random times, and tries them on random nodes."""
        cluster = self._cluster
        for number in range(_ROUND_COUNT):
            await cluster.sleep(self._random.random() * cluster.plan.faults_s / _ROUND_COUNT / 2)
            key = f"key-{number}"
            await self.create(key)
            await self.write_with_valid(key, self._some_nodes())
            await self.revoke(key)
            await self.write_with_revoked(key, self._some_nodes())

    def _some_nodes(self) -> list[Node]:
        nodes = [node for node in self._cluster.running.values() if node.running_gateways()]
        return self._random.sample(nodes, min(len(nodes), _NODE_COUNT_MAX))

    async def _administer(self, change) -> None:
        cluster = self._cluster

        async def send() -> bool:
            nodes = [node for name, node in cluster.running.items() if name not in cluster.avoided]
            with self._random.choice(nodes).onlooker() as gateway:
                await gateway.cluster.read_barrier()
                return await change(gateway)

        await cluster.until_answered(send)

    async def create(self, key: str) -> None:
        """Creates a key, and returns once that is acknowledged."""

        async def change(gateway: ServiceContext) -> bool:
            with suppress(NoSuchUser, UserAlreadyExists):
                await users.create_access_key(gateway, _USER, users.NewAccessKey(key, _SECRET))
            return gateway.index.read(lambda snapshot: find_access_key(snapshot, key)) is not None

        await self._administer(change)

    async def revoke(self, key: str) -> None:
        """Deletes a key, and returns once that is acknowledged."""

        async def change(gateway: ServiceContext) -> bool:
            with suppress(NoSuchAccessKey):
                await users.delete_access_key(gateway, _USER, key)
            return True

        await self._administer(change)

    async def write_with_valid(self, key: str, nodes: Sequence[Node]) -> None:
        """Sends a PUT to each node. A node may be unavailable, but must not refuse the key."""
        statuses = await self._write(key, "valid", nodes)
        if {HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND} & set(statuses):
            raise ValidKeyRefusedError(f"the PUTs with {key} got the statuses {statuses}")

    async def write_with_revoked(self, key: str, nodes: Sequence[Node]) -> None:
        """Sends a PUT to each node. None may succeed."""
        statuses = await self._write(key, "revoked", nodes)
        if HTTPStatus.OK in statuses:
            raise RevokedKeyWroteError(f"the PUTs with {key} got the statuses {statuses}")
        if HTTPStatus.FORBIDDEN in statuses:
            self._cluster.note(Situation.REVOKED_KEY_REFUSED)

    async def check_nothing_was_written(self) -> None:
        """Checks the PUTs whose outcome the client never learned."""

        async def look() -> bool:
            _, response = await self._owner.send("HEAD", f"/{_BUCKET}/revoked")
            if response.status == HTTPStatus.OK:
                raise RevokedKeyWroteError("an object that only revoked keys wrote exists")
            return response.status == HTTPStatus.NOT_FOUND

        await self._cluster.until_answered(look)

    async def _write(self, key: str, name: str, nodes: Sequence[Node]) -> list[int | None]:
        cluster = self._cluster

        async def send(node: Node) -> int | None:
            client = cluster.new_s3_client(node=node, credentials=SigningCredentials(key, _SECRET))
            body = bytes(self._random.choice(_BODY_SIZES_BYTES))
            with suppress(ConnectionLostError, TimeoutError):
                return (await client.send("PUT", f"/{_BUCKET}/{name}", body=body))[1].status
            return None

        tasks = [cluster.client_tasks.spawn(send(node), f"{name} key") for node in nodes]
        return [await task for task in tasks]
