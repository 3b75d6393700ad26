"""Stores how far each peer's object changes have arrived. No I/O."""

from typing import Final

from rucket.model.grant_order import DeliveryProgress
from rucket.state.notes import Note
from rucket.state.rows import ExtensibleCodec

PROGRESS: Final = Note("grant-order", b"", ExtensibleCodec(DeliveryProgress, 6), None)
