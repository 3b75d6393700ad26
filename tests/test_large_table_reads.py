"""The indexes of the tests reject a large-table read on the event loop."""

import pytest

from rucket.jobs.reclaiming.garbage_age import measure_garbage
from tests.unit.service.world import World

_DIRECT_QUERY = """
async def query(find, *arguments):
    with index.snapshot() as snapshot:
        return find(snapshot, *arguments)
"""


def test_a_coroutine_of_the_server_must_use_the_asynchronous_methods():
    world = World()
    assert world.run(measure_garbage(world.gateway)) == (0, 0)
    module = {"__name__": "rucket.jobs.example", "index": world.index}
    exec(_DIRECT_QUERY, module)  # The check depends on the name of the module.
    world.index.query = module["query"]

    with pytest.raises(AssertionError, match="example:4 reads the large table GARBAGE"):
        measure_garbage(world.gateway).send(None)
