"""What a child process has of its supervisor, and what it hasn't."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

PREPARED = """
import ctypes, json, os
from pathlib import Path
from prometheus_client import REGISTRY
from rucket.daemon.supervising.process import prepare_children
from rucket.daemon.supervising.subsystems import SUBSYSTEMS
before = set(os.listdir("/proc/self/fd"))
metrics = {metric.name for metric in REGISTRY.collect()}
roles = ["rucket.daemon.roles." + name for name in ("node", "gateway", "maintenance")]
prepare_children(roles + [name for names in SUBSYSTEMS.values() for name in names])


class Allocated(ctypes.Structure):  # mallinfo(3)
    names = "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost"
    _fields_ = [(name, ctypes.c_int) for name in names.split()]


libc = ctypes.CDLL(None)
libc.mallinfo.restype = Allocated
libc.malloc.argtypes = [ctypes.c_size_t]
mapped = libc.mallinfo().hblks
libc.malloc(16 * 1024**2)
print(json.dumps({
    "threads": len(os.listdir("/proc/self/task")),
    "descriptors": sorted(set(os.listdir("/proc/self/fd")) - before),
    "metrics": sorted({metric.name for metric in REGISTRY.collect()} - metrics),
    "variables": [name for name in os.environ if "rucket" in name.lower()],
    "environment": Path("/proc/self/environ").read_bytes().decode(),
    "mapped": libc.mallinfo().hblks - mapped,
}))
"""


def _prepared(**variables: str) -> dict[str, object]:
    """What a process has that children can be forked from."""
    inherited = {name: value for name, value in os.environ.items() if "RUCKET" not in name.upper()}
    ran = subprocess.run(
        [sys.executable, "-c", PREPARED],
        env={**inherited, **variables},
        capture_output=True,
        check=True,
    )
    seen: dict[str, object] = json.loads(ran.stdout)
    return seen


def test_imports_leave_nothing_that_a_fork_would_break() -> None:
    """No thread, no open file, and no metric before it is known where metrics are kept."""
    seen = _prepared()

    assert seen["threads"] == 1
    assert seen["descriptors"] == []
    assert seen["metrics"] == []


def test_children_inherit_no_settings() -> None:
    """They could be secrets, and anybody who may look at a process sees its first environment."""
    seen = _prepared(RUCKET__AUTH__SECRET_KEY="hidden1", rucket__a__b="hidden2", LANG="C.UTF-8")

    assert seen["variables"] == []
    assert "hidden" not in str(seen["environment"])
    assert "LANG=C.UTF-8" in str(seen["environment"])


@pytest.mark.parametrize(
    ("variables", "mapped"),
    [
        ({}, 0),
        ({"MALLOC_MMAP_THRESHOLD_": "1048576"}, 1),
        ({"GLIBC_TUNABLES": "glibc.malloc.mmap_threshold=1048576"}, 1),
    ],
)
def test_the_allocator_keeps_buffers_unless_the_operator_says_otherwise(
    variables: dict[str, str], mapped: int
) -> None:
    """Who sets glibc's variables knows why. What is mapped for itself is given back at once."""
    assert _prepared(**variables)["mapped"] == mapped
