"""The CPU limits of local nodes."""

from pathlib import Path

import pytest

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware.cpu_groups import CpuGroup, cpu_groups


@pytest.mark.parametrize(
    ("is_unified", "files"),
    [
        (True, {"cpu.max": ["1200 10000", "max 10000"]}),
        (False, {"cpu.cfs_period_us": ["10000"] * 2, "cpu.cfs_quota_us": ["1200", "-1"]}),
    ],
)
def test_nodes_are_limited_by_either_version_of_cgroups(
    is_unified: bool,  # noqa: FBT001 -- a parameter of the test
    files: dict[str, list[str]],
    tmp_path: Path,
) -> None:
    """And may use all there is again before they end."""
    group = CpuGroup(tmp_path, "node", is_unified=is_unified)

    group.limit(0.12)
    limited = {name: (tmp_path / "node" / name).read_text() for name in files}
    group.limit(None)
    free = {name: (tmp_path / "node" / name).read_text() for name in files}

    assert {name: [limited[name], free[name]] for name in files} == files


def test_a_machine_without_cgroups_is_told_why(tmp_path: Path) -> None:
    """Before any node is started."""
    with pytest.raises(EndpointError, match="as root"), cpu_groups(1, tmp_path):
        pass


@pytest.mark.parametrize(("is_unified", "name"), [(True, "cpu.weight"), (False, "cpu.shares")])
def test_a_prioritized_group_outweighs_other_programs(is_unified, name, tmp_path):
    default_weight = 100 if is_unified else 1024

    CpuGroup(tmp_path, "node", is_unified=is_unified).prioritize()

    assert int((tmp_path / "node" / name).read_text()) == 100 * default_weight
