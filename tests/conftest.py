"""What holds for all tests, in whatever shell they are run."""

from __future__ import annotations

import atexit
import ctypes
import functools
import gc
import os
import signal
import sys
import tempfile
import threading

import pytest
from hypothesis import settings

from rucket.cluster import straws

# A time limit per example would judge the machine, not the code.
settings.register_profile("rucket", deadline=None, derandomize=True)
settings.register_profile("search", deadline=None, print_blob=True)
settings.load_profile("rucket")
"""Every run tries the same examples, so that a change is judged by what it changes. `make search`
tries new ones.
"""

_OF_SOMETHING_ELSE = (
    *("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"),
    *("AWS_PROFILE", "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"),
    *("RUCKET_ACCESS_KEY", "RUCKET_SECRET_KEY", "RUCKET_ENDPOINT"),
)
"""A shell that was told how to reach a server, as by `make credentials`, means that server."""

for _name in os.environ.keys() & set(_OF_SOMETHING_ELSE):
    del os.environ[_name]

# No test may find the developer's AWS profiles, or request credentials from a metadata service.
os.environ.update(
    AWS_CONFIG_FILE=os.devnull,
    AWS_SHARED_CREDENTIALS_FILE=os.devnull,
    AWS_EC2_METADATA_DISABLED="true",
)

# Servers record their mounts here. A record from an earlier run could prevent a start.
_STATE = tempfile.TemporaryDirectory(prefix="rucket-state-", ignore_cleanup_errors=True)
os.environ["XDG_STATE_HOME"] = _STATE.name
atexit.register(_STATE.cleanup)

os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
"""Container images often set it; then each server that a test starts compiles all its modules."""

if threading.current_thread() is threading.main_thread():
    # A shell has what it runs in the background ignore Ctrl-C, and all that is started from there.
    signal.signal(signal.SIGINT, signal.default_int_handler)

straws.sip_hash = functools.lru_cache(maxsize=1 << 18)(straws.sip_hash)
"""All simulated and in-process nodes compute the same hashes for their placement."""

_LIBC = ctypes.CDLL(None)

gc.disable()


@pytest.fixture(scope="session")
def anyio_backend():
    """Runs each `async def` test on a new asyncio event loop."""
    return "asyncio"


def pytest_configure(config):
    config.pluginmanager.import_plugin("tests.support.allowed_skips")
    config.pluginmanager.import_plugin("tests.support.quick_suite")


def pytest_collection_finish() -> None:
    """Let the cyclic collector look at what tests make alone. All modules and thousands of tests
    stay to the end, and looking at them again and again took as long as many tests do.
    """
    gc.collect()
    gc.freeze()
    gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item, nextitem):
    """Hide what outlives a test file from the collector too. Each simulation ends with a full
    collection, which would otherwise visit all caches and late imports of the earlier files.
    """
    result = yield
    if nextitem is not None and nextitem.path != item.path:
        gc.collect()
        gc.freeze()
    return result


def pytest_runtest_logfinish() -> None:
    """Give freed memory back to the kernel after each test. glibc keeps it otherwise, and by
    simulated disks and large bodies a process that runs all tests grows to gigabytes.
    """
    if hasattr(_LIBC, "malloc_trim"):  # other libraries have no such function
        _LIBC.malloc_trim(0)
