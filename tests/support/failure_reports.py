"""A pytest plugin that pauses the garbage collector while pytest reports a test.

pytest parses the source of a failed test. A finalizer that logs a traceback re-enters the parser,
which raises a `SystemError` in some builds of Python 3.11 (CPython issue 106905). The run would
then end without the name of the failed test.
"""

import gc

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return (yield)
    finally:
        if was_enabled:
            gc.enable()
