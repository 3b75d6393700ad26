"""Uses cgroups to give each local node the same share of a CPU core. Requires root.

Source: Linux, Documentation/admin-guide/cgroup-v2.rst and Documentation/scheduler/sched-bwc.rst.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError
from rucket_platform.errors import WaitTimeout
from rucket_platform.wait import poll

ROOT = Path("/sys/fs/cgroup")
PERIOD_US = 10_000
"""The CPU quota period.

It is short because a node that has used its quota stalls until the next period.
"""
EMPTY_TIMEOUT_S = 30.0


class CpuGroup:
    """A cgroup for the processes of a node. It initially has no CPU limit.

    Args:
        parent: The parent cgroup, in either a v1 or a v2 hierarchy.

    Raises:
        EndpointError: The cgroup could not be created.
    """

    def __init__(self, parent: Path, name: str, *, is_unified: bool) -> None:
        self._directory = parent / name
        self._is_unified = is_unified
        try:
            self._directory.mkdir()
        except OSError as error:
            raise EndpointError(
                f"cannot create a cgroup: {error}. Make sure that you run the benchmark as root"
            ) from error

    @property
    def command_prefix(self) -> tuple[str, ...]:
        """A command prefix that runs a command and its children in this cgroup."""
        return prefix_for(self._directory)

    def limit(self, cores: float | None, period_us: int = PERIOD_US) -> None:
        """Limit the cgroup's total CPU use to `cores`. None removes the limit."""
        quota = None if cores is None else round(cores * period_us)
        if self._is_unified:
            text = "max" if quota is None else str(quota)
            (self._directory / "cpu.max").write_text(f"{text} {period_us}")
            return
        (self._directory / "cpu.cfs_period_us").write_text(str(period_us))
        (self._directory / "cpu.cfs_quota_us").write_text(str(-1 if quota is None else quota))

    def prioritize(self) -> None:
        """Let the cgroup get its whole quota, even if other programs keep the machine busy."""
        name, weight = ("cpu.weight", 10_000) if self._is_unified else ("cpu.shares", 102_400)
        (self._directory / name).write_text(str(weight))

    def remove(self) -> None:
        """Wait for the cgroup's processes to exit, then delete the cgroup."""
        remove_group(self._directory)


def prefix_for(group: Path) -> tuple[str, ...]:
    """Return a command prefix that runs a command and its children in a cgroup."""
    return "sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs")


def remove_group(group: Path) -> None:
    """Wait for a cgroup's processes to exit, then delete the cgroup."""
    if not poll(lambda: not (group / "cgroup.procs").read_text(), timeout_s=EMPTY_TIMEOUT_S):
        raise WaitTimeout(
            f"cannot delete the cgroup {group}, because its processes did not exit "
            f"within {EMPTY_TIMEOUT_S:g} s"
        )
    group.rmdir()


@contextmanager
def cpu_groups(count: int, root: Path = ROOT) -> Iterator[list[CpuGroup]]:
    """Create `count` cgroups and delete them on exit. Their processes must exit first.

    Raises:
        EndpointError: The CPU controller is unavailable, or a cgroup could not be created.
    """
    parent, is_unified = _find_parent(root)
    with ExitStack() as stack:
        groups = []
        for number in range(count):
            name = f"rucket-bench-{os.getpid()}-{number + 1}"
            group = CpuGroup(parent, name, is_unified=is_unified)
            stack.callback(group.remove)
            groups.append(group)
        yield groups


def _find_parent(root: Path) -> tuple[Path, bool]:
    """Return the parent directory for new cgroups, and whether it uses cgroup v2."""
    enabled = root / "cgroup.subtree_control"
    if enabled.exists() and "cpu" in enabled.read_text().split():
        return root, True
    if (root / "cpu" / "cpu.cfs_quota_us").exists():
        return root / "cpu", False
    raise EndpointError(
        f"cannot find a cgroup CPU controller in {root}. Run the benchmark as root and outside a "
        "container. To enter a network namespace, use `nsenter --net=FILE`, because `ip netns "
        "exec` hides cgroups."
    )
