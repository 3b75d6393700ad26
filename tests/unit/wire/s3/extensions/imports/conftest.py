from dataclasses import replace

import pytest

from tests.unit.fakes import Node
from tests.unit.wire.s3.extensions.imports.destination import Destination


@pytest.fixture
def begin():
    """Creates a node with a bucket, and begins an import into the bucket."""

    async def create(versioning="Enabled", *, is_locked=False, **context):
        node = Node()
        destination = Destination(replace(node.gateway, **context))
        return await destination.create(versioning, is_locked=is_locked)

    return create
