"""The limits of a process are read from its cgroups."""

from __future__ import annotations

import os

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rucket.runtime.container_limits import read_limits

MIB = 1024 * 1024
V2 = "30 20 0:26 {root} {mount} rw shared:4 - cgroup2 cgroup2 rw\n"
V1 = (
    "31 20 0:27 {root} {mount}/cpu rw - cgroup cgroup rw,cpu,cpuacct\n"
    "32 20 0:28 {root} {mount}/memory rw - cgroup cgroup rw,memory\n"
)


@pytest.fixture(autouse=True)
def _large_host(monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(64)))
    monkeypatch.setattr(os, "sysconf", {"SC_PHYS_PAGES": MIB, "SC_PAGE_SIZE": 4096}.get)


def _limits(tmp_path, mounts, groups, files, root="/"):
    mount = tmp_path / "sys fs"
    escaped = str(mount).replace(" ", r"\040")
    (tmp_path / "mountinfo").write_text(mounts.format(root=root, mount=escaped))
    (tmp_path / "cgroup").write_text(groups)
    for name, text in files.items():
        (mount / name).parent.mkdir(parents=True, exist_ok=True)
        (mount / name).write_text(f"{text}\n")
    return read_limits(tmp_path)


def test_the_host_is_the_limit_without_cgroups(tmp_path):
    assert read_limits(tmp_path) == (64, 4096 * MIB)


def test_the_lowest_limit_of_nested_groups_applies(tmp_path):
    files = {
        "pod/cpu.max": "150000 100000",
        "pod/memory.max": 1024 * MIB,
        "pod/app/cpu.max": "max 100000",
        "pod/app/memory.max": "max",
        "pod/app/memory.high": 512 * MIB,
        "other/cpu.max": "1000 100000",
    }

    assert _limits(tmp_path, V2, "0::/pod/app\n", files) == (1.5, 512 * MIB)


@pytest.mark.parametrize("group", ["/", "/../outside"])
def test_a_cgroup_namespace_shows_the_limits_at_the_mount_point(tmp_path, group):
    files = {"cpu.max": "200000 100000", "memory.max": 300 * MIB}

    assert _limits(tmp_path, V2, f"0::{group}\n", files) == (2, 300 * MIB)


def test_version_1_is_read_when_only_a_part_of_the_hierarchy_is_mounted(tmp_path):
    groups = "4:memory:/docker/abc/app\n3:cpu,cpuacct:/docker/abc/app\n0::/\n"
    files = {
        "cpu/cpu.cfs_quota_us": 50_000,
        "cpu/cpu.cfs_period_us": 100_000,
        "cpu/app/cpu.cfs_quota_us": -1,
        "cpu/app/cpu.cfs_period_us": 100_000,
        "memory/app/memory.limit_in_bytes": 9223372036854771712,
        "memory/app/memory.stat": f"cache 0\nhierarchical_memory_limit {512 * MIB}",
    }

    assert _limits(tmp_path, V1, groups, files, "/docker/abc") == (0.5, 512 * MIB)


@settings(max_examples=30, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.text("0123456789-max \n:/\0"), st.text("0123456789-max \n:/.\0"))
def test_unexpected_contents_never_prevent_a_start(tmp_path, content, group):
    files = {"cpu.max": content, "memory.max": content}

    cores, memory_bytes = _limits(tmp_path, V2, f"0::{group}", files)

    assert 0 < cores <= 64
    assert 0 < memory_bytes <= 4096 * MIB
