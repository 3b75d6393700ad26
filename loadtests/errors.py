"""Errors that prevent a load test from producing results."""

from __future__ import annotations

from rucket_platform.errors import PlatformError


class LoadTestError(PlatformError):
    """A load test cannot run, or an input file cannot be read. The message explains what to do."""


class NotSupportedError(LoadTestError):
    """The server reports that it lacks a feature that the workload needs."""
