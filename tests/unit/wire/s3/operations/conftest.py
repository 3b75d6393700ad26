"""An application in memory, with synchronous clients."""

import asyncio

import pytest

from tests.unit.service.sessions.store import Store


@pytest.fixture
def store():
    with asyncio.Runner() as runner:
        created = Store(runner)
        yield created
        created.node.tasks.close()
