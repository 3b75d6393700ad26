"""Fixtures that the unit tests of several packages share."""

import pytest

from tests.unit.service.replicating_sites import Sites


@pytest.fixture
async def sites():
    """Creates in-memory regions, and stops their threads after the test."""
    created = Sites()
    yield created
    for site in created.all:
        site.node.tasks.close()
