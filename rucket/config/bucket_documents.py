"""Converts the settings of a declared bucket to the documents that S3 operations store."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import msgspec
import msgspec.inspect

if TYPE_CHECKING:
    from collections.abc import Mapping


def json_bytes(document: Mapping[str, Any]) -> bytes:
    """Encodes a table as JSON. TOML dates become strings."""
    return json.dumps(msgspec.to_builtins(document), separators=(",", ":")).encode()
