"""Archived objects, by the clock of the log."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import Restoration
from rucket.state.outcomes import Rejected
from rucket.state.versions.archives import is_archived, request_restoration
from tests.unit.state.applied_log import metadata

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata


def archived(restoration: Restoration | None = None) -> ObjectMetadata:
    return msgspec.structs.replace(metadata(), storage_class="GLACIER", restoration=restoration)


def test_a_restore_has_a_beginning_and_an_end() -> None:
    """Before and after there is nothing to read; others always are to be read."""
    found = archived(Restoration(10, 20))

    assert [is_archived(found, now_ms) for now_ms in (9, 10, 19, 20)] == [True, False, False, True]
    assert is_archived(archived(), 10)
    assert not is_archived(metadata(), 10)


def test_a_second_request_moves_the_end() -> None:
    """Not while the first is being carried out; after its end it is a first one again."""
    present, wanted = archived(Restoration(10, 20)), Restoration(30, 40)

    outcomes = [request_restoration(present, wanted, now_ms << 16) for now_ms in (9, 10, 20)]

    assert outcomes == [Rejected("RestoreAlreadyInProgress"), Restoration(10, 40), wanted]
    refusal = request_restoration(metadata(), wanted, 10 << 16)
    assert isinstance(refusal, Rejected)
    assert refusal.code == "InvalidObjectState"
