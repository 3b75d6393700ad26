"""The stores of an import, with size limits that a few bytes can reach."""

import pytest

from rucket.importer.objects import transfer
from tests.unit.importer.objects.stores import Stores


@pytest.fixture
async def stores(monkeypatch):
    monkeypatch.setattr(transfer, "BUFFERED_BYTES_MAX", 10)
    monkeypatch.setattr(transfer, "PIECE_BYTES", 20)
    monkeypatch.setattr(transfer, "REQUEST_BYTES_MAX", 50)
    return Stores()
