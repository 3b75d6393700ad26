"""Prepares types that several threads decode.

msgspec analyzes a type on first use, and crashes the process if another thread decodes that type
meanwhile. A module-level `Decoder` avoids the race too.
"""

from __future__ import annotations

import msgspec


def analyze_types(*kinds: type) -> None:
    """Makes msgspec analyze the types now. Call this function while a module is being imported."""
    for kind in kinds:
        msgspec.json.Decoder(kind)
