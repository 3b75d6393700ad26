"""Two nodes on one machine cannot be given the same data directory."""

from typing import Any

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology


def _stack(*paths: str) -> dict[str, Any]:
    nodes = [
        {"name": "one", "port": port, "metrics_port": port + 1, "devices": [{"path": path}]}
        for port, path in zip((9000, 9010), paths, strict=True)
    ]
    return {"regions": [{"name": "eu", "nodes": nodes[:1]}, {"name": "us", "nodes": nodes[1:]}]}


@pytest.mark.parametrize("path", ["/mnt/a", "/mnt/a/", "/mnt/b/../a"])
def test_a_directory_that_two_local_nodes_share_is_refused(path: str) -> None:
    with pytest.raises(TopologyError, match=r"also the data directory of regions\[0\]"):
        read_topology(_stack("/mnt/a", path))


def test_equal_relative_paths_are_separate_directories() -> None:
    assert len(read_topology(_stack("data", "data")).regions) == 2


def test_a_further_device_that_another_local_node_uses_is_refused() -> None:
    stack = _stack("data", "/mnt/a")
    stack["regions"][0]["nodes"][0]["devices"].append({"path": "/mnt/a"})

    with pytest.raises(TopologyError, match=r"also a device of regions\[0\]"):
        read_topology(stack)
