"""The message with which a region shares an operator's declaration that regions are away."""

from __future__ import annotations

from rucket.model.records import Record


class AbsenceNotice(Record, frozen=True):
    """Asks another surviving region to carry out `rucket geo away` too.

    Attributes:
        is_away: False if the declaration is cancelled.
        is_forced: Whether the declaration also applies to regions that respond.
        is_planned: Whether the receiver only reports which of the regions respond.
    """

    regions: tuple[str, ...]
    is_away: bool = True
    is_forced: bool = False
    is_planned: bool = False
