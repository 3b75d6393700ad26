"""Chooses the simulator cases that every CI run includes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from collections.abc import Collection


def slow_except(cases: Collection[object], *quick: object) -> list[object]:
    """Returns test parameters that are all marked `slow`, except for the quick cases."""
    assert set(quick) <= set(cases), "a quick case has been renamed or removed"
    return [pytest.param(each, marks=() if each in quick else pytest.mark.slow) for each in cases]
