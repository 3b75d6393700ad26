"""A cluster whose nodes are upgraded one after the other from the release before, under writes."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.functional.previous_release import (
    BEFORE,
    VERSION_BEFORE,
    Writer,
    await_version_before,
    check_objects,
    unpack_release,
)
from tests.support.cluster import NAMES, Cluster
from tests.support.polling import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@pytest.fixture
def cluster(tmp_path: Path, commit: str, version: int) -> Iterator[Cluster]:
    """Three nodes of an earlier release."""
    release_before = tmp_path / "released"
    release_before.mkdir()
    unpack_release(release_before, commit)
    cluster = Cluster(tmp_path)
    for server in cluster.servers.values():
        server.command = (sys.executable, "-m", "rucket")
        server.environment["PYTHONPATH"] = str(release_before)
    with ExitStack() as stack:
        cluster.start(stack)
        await_version_before(cluster, version)
        cluster.client("one").create_bucket(Bucket="shared")
        yield cluster


@pytest.mark.parametrize(
    ("commit", "version"),
    [
        pytest.param(BEFORE, VERSION_BEFORE, marks=pytest.mark.slow),
        pytest.param("483398b", 5, marks=pytest.mark.slow),
        pytest.param("1e9dd9d", 6, marks=pytest.mark.slow),
        ("5abf365", 7),
    ],
)
def test_no_write_is_lost_or_refused_while_nodes_of_two_releases_work_together(
    cluster: Cluster, version: int
) -> None:
    """The new release's rules count once its last node runs it, and all nodes hold the same."""
    with Writer(cluster) as writer:
        for name in NAMES:
            server = cluster.servers[name]
            assert len(writer.failed) == 0
            server.stop()
            server.command = None
            server.environment.clear()
            server.start()
            wait_until(lambda name=name: cluster.view(name)["is_ready"], f"{name} follows")
            if name != NAMES[-1]:
                assert cluster.view(name)["cluster_version"] == version
        wait_until(
            lambda: (
                {cluster.view(name)["cluster_version"] for name in NAMES}
                == {NEWEST_CLUSTER_VERSION}
            ),
            "the cluster version goes up",
        )
        written = len(writer.kept)
        wait_until(lambda: len(writer.kept) > written + 5, "writes go on")

    assert writer.failed == []
    assert writer.deleted
    check_objects(cluster, writer.kept)
