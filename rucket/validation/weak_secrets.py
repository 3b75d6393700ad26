"""Decides which secret keys anyone could guess."""

from __future__ import annotations

from typing import Final

STRONG_SECRET_LENGTH_MIN: Final = 8

PUBLISHED_SECRETS: Final = ("minioadmin", "rucket123")
"""The default secrets of MinIO and of earlier Rucket releases."""


def is_weak_secret(secret: str) -> bool:
    """Returns whether a secret key is short or publicly known."""
    return len(secret) < STRONG_SECRET_LENGTH_MIN or secret in PUBLISHED_SECRETS
