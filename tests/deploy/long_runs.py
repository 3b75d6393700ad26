"""Stories that are told in containers only in long runs."""

import pytest

from tests.deploy.project import CONTAINERS, IMAGE, PROCESSES

_CONTAINED = [pytest.param(CONTAINERS, marks=pytest.mark.long)] if IMAGE else []

on_every_substrate_in_long_runs = pytest.mark.parametrize(
    "project", [PROCESSES, *_CONTAINED], indirect=True
)
"""`on_every_substrate`, for what `tests/containers/test_substrate.py` shows without an engine run,
and for what is the same on both.
"""
