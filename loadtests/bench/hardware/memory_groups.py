"""Uses cgroups to limit the memory of a store, including its page cache. Requires root."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware.cpu_groups import ROOT, remove_group


@contextmanager
def memory_group(limit_bytes: int, name: str = "store") -> Iterator[Path]:
    """Yield the directory of a new cgroup with a memory limit. Its processes must exit first.

    Raises:
        EndpointError: The cgroup could not be created.
    """
    parent, limit_name = ROOT, "memory.max"
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        if ":memory:" in line:
            parent, limit_name = ROOT / "memory" / line.partition(":/")[2], "memory.limit_in_bytes"
    group = parent / f"rucket-bench-{os.getpid()}-{name}"
    try:
        group.mkdir()
    except OSError as error:
        raise EndpointError(f"cannot create a cgroup: {error}. Run as root") from error
    try:
        (group / limit_name).write_text(str(limit_bytes))
        yield group
    finally:
        remove_group(group)
