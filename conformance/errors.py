"""Errors that prevent a conformance run from producing results."""

from __future__ import annotations

from rucket_platform.errors import PlatformError


class SuiteError(PlatformError):
    """The suite cannot be fetched or run. The message explains what to do."""


class ResultsError(PlatformError):
    """A results file or an expectations file is missing or invalid."""
