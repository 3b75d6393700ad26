import pytest

from tests.support.memory_store import memory_store


@pytest.fixture
def store():
    with memory_store() as server:
        yield server
