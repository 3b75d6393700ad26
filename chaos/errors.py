"""Errors that prevent a scenario from reaching a verdict."""

from __future__ import annotations

from rucket_platform.errors import PlatformError


class ChaosError(PlatformError):
    """A scenario cannot run as requested. The message explains what to do."""


class NoTargetNodeError(ChaosError):
    """No node is currently available as the target of a fault."""
