"""Every kind of stream note keeps its stored bytes, and its handling of unexpected values.

Never change a key or value in `stream_notes.json`, because released data contains them. For a new
kind, add an entry to `KINDS_OF_NOTES`, and copy the result from this test's failure.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.golden.stream_notes import KINDS_OF_NOTES, observe

_PINNED = json.loads(Path(__file__).with_name("stream_notes.json").read_text())


@pytest.mark.parametrize("kind", KINDS_OF_NOTES, ids=lambda kind: kind.name)
async def test_a_note_is_stored_and_read_as_pinned(kind):
    """The readers also receive an empty value, an invalid value and no value."""
    assert await observe(kind) == _PINNED.get(kind.name)


def test_every_pinned_note_is_tested():
    """A kind cannot disappear unnoticed."""
    assert list(_PINNED) == [kind.name for kind in KINDS_OF_NOTES]
