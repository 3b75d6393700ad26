"""Object reads on a node whose local copy is behind the database."""

from types import SimpleNamespace

import pytest

from rucket.model.errors import AccessDenied, MajorityLostError
from rucket.ports.index import Table
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.provisional_reads import BARRIER_INTERVAL_S, ProvisionalReads


class Gateway:
    """Checks a permission in the local copy before the lookup, as authentication does."""

    def __init__(self, node):
        self.node, self.now_s, self.barrier_count, self.is_isolated = node, 0, 0, False
        clock = SimpleNamespace(monotonic_s=lambda: self.now_s)
        self._reads = ProvisionalReads(SimpleNamespace(index=node.index, clock=clock), self)

    async def read_barrier(self):
        if self.is_isolated:
            raise MajorityLostError("no peer is reachable")
        self.barrier_count += 1
        await self.node.read_barrier()

    async def get(self):
        return (await self._reads.serve(self._attempt, lambda: None)).body

    async def _attempt(self):
        index = self.node.index
        if index.read(lambda rows: rows.get(Table.BUCKETS, b"bucket")) != b"public":
            raise AccessDenied
        return S3Response(body=await index.look_up(lambda rows: rows.get(Table.OBJECTS, b"key")))


@pytest.fixture
async def gateway(node):
    node.write(Table.OBJECTS, b"key", b"old")
    gateway = Gateway(node)
    await gateway.get()
    return gateway


async def test_a_read_sees_the_newest_write_without_another_barrier(node, gateway):
    node.write(Table.OBJECTS, b"key", b"new")

    assert await gateway.get() == b"new"
    assert gateway.barrier_count == 1


async def test_a_revocation_and_a_grant_take_effect_at_once(node, gateway):
    node.write(Table.BUCKETS, b"bucket", b"private")
    for _ in range(2):
        with pytest.raises(AccessDenied):
            await gateway.get()

    node.write(Table.BUCKETS, b"bucket", b"public")
    assert await gateway.get() == b"old"


async def test_a_node_that_cannot_pass_a_barrier_stops_serving(gateway):
    gateway.is_isolated = True
    gateway.now_s += BARRIER_INTERVAL_S

    with pytest.raises(MajorityLostError):
        await gateway.get()
