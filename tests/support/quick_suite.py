"""A pytest plugin that gives the tests of `make test` the marker `quick`.

These are the tests below the paths in `tests/quick_suite.txt` that are not marked as `thorough` or
`slow`. `make test-all` runs all other tests, so no test runs twice or not at all.
"""

import pytest

from tests.support.paths import REPOSITORY

PATHS = tuple((REPOSITORY / "tests" / "quick_suite.txt").read_text().split())
_PREFIXES = tuple(str(REPOSITORY / path) + "/" * path.endswith("/") for path in PATHS)
_EXCLUDING_MARKERS = frozenset({"thorough", "slow", "long"})


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    for item in items:
        markers = (marker.name for marker in item.iter_markers())
        if str(item.path).startswith(_PREFIXES) and _EXCLUDING_MARKERS.isdisjoint(markers):
            item.add_marker(pytest.mark.quick)
