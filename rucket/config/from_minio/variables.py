"""The ``MINIO_*`` variables of a server."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

_OFF: Final = frozenset({"off", "false", "f", "no", "0", "disabled"})


def is_off(text: str) -> bool:
    """Returns whether a switch is off. Compose lists and Docker's env files keep its quotes."""
    return text.strip(" \r\"'").lower() in _OFF


@dataclass(slots=True)
class Variables:
    """The ``MINIO_*`` variables that have a value. Tracks which variables were read."""

    values: dict[str, str]
    used: set[str] = field(default_factory=set)

    def first(self, *names: str) -> tuple[str, str]:
        """Returns the name and value of the first variable that is set, or two empty strings."""
        for name in names:
            if name in self.values:
                self.used.add(name)
                return name, self.values[name]
        return "", ""

    def get(self, name: str) -> str:
        """Returns a variable's value, or an empty string."""
        return self.first(name)[1]
