"""The forms for rate limits and account quotas, which bucket and operations pages share."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rucket.console.page import FormError
from rucket.console.revisions import require_revision, revision_of
from rucket.validation.units import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.console.page import Page

_UNITS: Final = ("KiB", "MiB", "GiB", "TiB", "PiB")
_DIGITS_MAX: Final = 18


@dataclass(frozen=True, slots=True)
class LimitForm:
    """A form with one optional number for each field of a setting in the admin API."""

    labels: Mapping[str, str]
    minimum: int

    async def load(self, page: Page, path: str) -> dict[str, Any]:
        """Returns the setting, with the `fields` and the `revision` that the template needs."""
        stored = await page.api.admin("GET", path)
        fields = [(name, label, _exact(name, stored[name])) for name, label in self.labels.items()]
        return {**stored, "fields": fields, "revision": revision_of(self._text(stored))}

    async def save(self, page: Page, path: str) -> None:
        """Stores the submitted form. An empty field removes its limit."""
        form = await page.form()
        limits = {name: self._parse(name, form.get(name, "").strip()) for name in self.labels}
        require_revision(self._text(await page.api.admin("GET", path)), form.get("revision", ""))
        await page.api.admin("PUT", path, json=limits)

    def _text(self, stored: Mapping[str, Any]) -> str:
        return " ".join(str(stored[name]) for name in self.labels)

    def _parse(self, name: str, text: str) -> int | None:
        if not text:
            return None
        is_number = text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX
        value = int(text) if is_number else parse_quantity(name, text)
        if isinstance(value, int | float) and value >= self.minimum:
            return int(value)
        expected = "a size such as 50 MiB" if "bytes" in name else "a whole number"
        raise FormError(
            f"{self.labels[name]}: enter {expected}, with a minimum of {self.minimum}. For no "
            "limit, leave the field empty.",
            name,
        )


def _exact(name: str, value: int | None) -> str:
    """Formats a limit without rounding, so that saving the form again does not change it."""
    if value is None:
        return ""
    for power, unit in reversed(list(enumerate(_UNITS, start=1))):
        if "bytes" in name and value and value % 1024**power == 0:
            return f"{value // 1024**power} {unit}"
    return str(value)


RATES: Final = LimitForm(
    {
        "read_requests_per_s": "Reads per second",
        "write_requests_per_s": "Writes per second",
        "read_bytes_per_s": "Download size per second",
        "write_bytes_per_s": "Upload size per second",
    },
    minimum=1,
)
QUOTA: Final = LimitForm({"max_bytes": "Size limit", "max_objects": "Object limit"}, minimum=0)
