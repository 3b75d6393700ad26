from contextlib import ExitStack

import pytest

from tests.contract.modes import MODES


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def deployment(mode, tmp_path, stack):
    """A deployment that is not started yet."""
    return MODES[mode](tmp_path / "first", stack)
