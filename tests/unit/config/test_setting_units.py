"""Sizes and durations with units."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from pydantic import BaseModel

from rucket.config.settings import Settings
from rucket.config.tables.storage import ScrubSettings, SyncSettings, WalSettings
from rucket.validation.units import parse_quantity, unit_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pydantic.fields import FieldInfo


@pytest.mark.parametrize(
    ("setting", "text", "meant"),
    [
        ("size_bytes", "64MiB", 64 * 1024**2),
        ("size_bytes_max", "1.5 GiB", 1536 * 1024**2),
        ("size_bytes", "5GB", 5 * 10**9),
        ("size_bytes", "10 b", 10),
        ("max_bytes_per_s", "32MiB/s", 32 * 1024**2),
        ("interval_s", "7d", 7 * 86_400),
        ("interval_s", "1h30m", 5400),
        ("interval_s", "250ms", 0.25),
        ("period_ms", "2s", 2000),
        ("cycle_days", "2w", 14),
        ("cycle_days", "12h", 0.5),
    ],
)
def test_a_unit_is_reckoned_in(setting: str, text: str, meant: float) -> None:
    """In what the setting is a number of."""
    found = parse_quantity(setting, text)

    assert found == meant
    assert isinstance(found, type(meant))


@pytest.mark.parametrize("value", [5, 0.5, "5", "1e3", "64MiB of", "MiB", "7d", "5 parsec", None])
def test_anything_else_stays_as_it_is(value: object) -> None:
    """Its type says what is wrong with it."""
    assert parse_quantity("size_bytes", value) is value


def test_settings_take_units_wherever_they_are_sizes_or_durations() -> None:
    """And numbers, as before."""
    assert WalSettings.model_validate(
        {"segment_size_bytes": "64MiB", "segment_age_s": "1d"}
    ) == WalSettings(segment_size_bytes=64 * 1024**2, segment_age_s=86_400)
    assert SyncSettings.model_validate({"period_ms": "1s", "idle_ms": 7}).period_ms == 1000
    assert ScrubSettings.model_validate({"cycle_days": "14d"}).cycle_days == 14


def test_every_number_with_a_unit_has_one_that_is_known() -> None:
    """By its name; and no text is taken for such."""
    fields = list(_fields(Settings))
    numbers = {name for name, field in fields if field.annotation in {int, float, int | None}}

    assert {name for name, _ in fields if unit_of(name)} <= numbers
    assert {name for name in numbers if "bytes" in name} <= set(filter(unit_of, numbers))
    assert len(set(filter(unit_of, numbers))) > 25


def _fields(model: type[BaseModel]) -> Iterator[tuple[str, FieldInfo]]:
    for name, field in model.model_fields.items():
        yield name, field
        if isinstance(field.annotation, type) and issubclass(field.annotation, BaseModel):
            yield from _fields(field.annotation)
