"""A course in which a download stalls on each node, while its object and another one are deleted.

A run fails unless garbage collection removes exactly the blob that the download does not read.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from rucket.ports.index import Table
from rucket.service.data import reading
from tests.simulation.consensus.cluster import replaced
from tests.simulation.product.features import region as regions
from tests.simulation.product.features.plan import PLAIN
from tests.simulator.errors import SimulationError

_SIZE_BYTES = 20_000
_PIECE_SIZE_BYTES = 8192
_COLLECTION_S = 15.0
_SETTLE_S = 3.0


class SlowReadError(SimulationError):
    """Garbage collection has removed the data of a download."""


async def read_slowly(deployment, workload):
    """Runs the course."""
    (region,) = deployment.regions.values()
    with (
        replaced(reading, "PIECE_SIZE_BYTES", _PIECE_SIZE_BYTES),
        replaced(reading, "LAST_PIECE_SIZE_BYTES_MAX", _PIECE_SIZE_BYTES),
        replaced(regions, "_REQUEST_TIMEOUT_S", 2 * _COLLECTION_S),
    ):
        for node in region.nodes:
            await _read_on(deployment, workload, region, node.running_gateways()[0])


async def _read_on(deployment, workload, region, gateway):
    def blob_ids(table):
        return {key for key, _ in region.contents.snapshot.scan(table, b"", None, 10)}

    async def put(path):
        await deployment.until(partial(workload.put, region, path, _SIZE_BYTES), "a write")

    path, unrelated = f"/{PLAIN}/read", f"/{PLAIN}/unrelated"
    await put(path)
    await deployment.until(partial(blob_ids, Table.BLOB_REFERENCES), "the blob of the object")
    needed = blob_ids(Table.BLOB_REFERENCES)
    may_continue = deployment.tasks.promise()
    download = await _start_download(deployment, region, gateway, path, may_continue)

    await put(unrelated)
    for each in (path, unrelated):
        await deployment.until(partial(workload.delete, region, each), "a deletion")
    await deployment.until(lambda: not blob_ids(Table.BLOB_REFERENCES), "the deletions")
    await deployment.until(
        lambda: blob_ids(Table.GARBAGE) <= needed, "the removal of unrelated garbage", _COLLECTION_S
    )
    await deployment.sleep(_SETTLE_S)
    if blob_ids(Table.GARBAGE) != needed:
        raise SlowReadError("a blob was removed during its download")

    may_continue.set_result(None)
    response = await download
    if response is None or len(response.body) != _SIZE_BYTES:
        raise SlowReadError("the download has failed")
    await deployment.until(lambda: not blob_ids(Table.GARBAGE), "garbage collection", _COLLECTION_S)


async def _start_download(deployment, region, gateway, path, may_continue):
    """Starts a GET whose client stalls after the first message, until `may_continue` is set."""
    has_stalled = deployment.tasks.promise()

    async def stall(send, message):
        await send(message)
        if not has_stalled.done():
            has_stalled.set_result(None)
            await may_continue

    def serve(scope, receive, send):
        return gateway.app(scope, receive, partial(stall, send))

    with replaced(region, "pick_gateway", lambda: replace(gateway, app=serve)):
        task = deployment.tasks.spawn(region.send("GET", path), "stalled client")
        await has_stalled
    return task
