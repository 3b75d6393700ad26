"""`ok-to-stop`, `safe-to-destroy`, `lost-objects` and a dead disk, on four real servers."""

from __future__ import annotations

import json
import os
import shutil
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.cluster import Cluster, await_health, destroy_disk
from tests.support.polling import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

NAMES = ("one", "two", "three", "four")
BODY = os.urandom(1 << 20)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Each node has two disks. The objects are stored in 2+2 fragments."""
    # Repair would otherwise replace the duplicates that a test creates, ten seconds after a write.
    timers = {"rucket.cluster.blobs.surplus_deletion.SETTLED_S": 3600.0}
    made = Cluster(tmp_path_factory.mktemp("safety"), names=NAMES, timers=timers)
    for name, server in made.servers.items():
        disks = [made.directory / f"{name}-{disk}" for disk in "ab"]
        devices = [{"path": str(disk)} for disk in disks]
        server.config["storage"] = {**server.config["storage"], "devices": devices}
    with ExitStack() as stack:
        made.start(stack)
        made.client("one").create_bucket(Bucket="safe")
        yield made


def _put(cluster: Cluster, key: str) -> dict[str, Path]:
    """Stores an object, and returns the path of each node's fragment."""

    def is_erasure_coded() -> bool:
        cluster.client("one").put_object(Bucket="safe", Key=key, Body=BODY)
        return cluster.request("one", "locate", "safe", key)["blobs"][0]["kept_as"] == "2+2"

    wait_until(is_erasure_coded, "all nodes take fragments")
    cluster.await_stored("one", "safe", key)
    blob_id = cluster.request("one", "locate", "safe", key)["blobs"][0]["blob_id"]
    return {name: next(cluster.directory.glob(f"{name}-?/**/{blob_id}")) for name in NAMES}


def _await_exit(cluster: Cluster, exit_code: int, *words: str, text: str = "") -> dict[str, Any]:
    """A busy machine can make a node seem down for a moment, so the command is repeated."""
    runs = []

    def has_result() -> bool:
        runs.append(cluster._run("one", *words))
        return runs[-1].returncode == exit_code and text in runs[-1].stdout + runs[-1].stderr

    wait_until(has_result, f"{words} exits with {exit_code} and reports {text!r}")
    return json.loads(runs[-1].stdout or "{}")


def test_a_healthy_cluster_can_spare_one_node_but_not_its_quorum(cluster: Cluster) -> None:
    """Only a node without data passes the strict check."""
    _put(cluster, "healthy")

    assert _await_exit(cluster, 0, "ok-to-stop", "two")["checked_blobs"] >= 1
    _await_exit(cluster, 0, "safe-to-destroy", "two")
    _await_exit(cluster, 1, "safe-to-destroy", "two", "--strict", text="full redundancy")
    _await_exit(cluster, 1, "ok-to-stop", "two", "three", "four", text="a quorum needs 2")
    _await_exit(cluster, 1, "ok-to-stop", "five", text="no node named 'five'")
    assert _await_exit(cluster, 0, "lost-objects") == {"objects": []}


def test_the_checks_count_distinct_fragments_on_disk(cluster: Cluster) -> None:
    """All nodes have a file and report nothing missing, but three files are the same fragment."""
    files = _put(cluster, "fragile")
    for name in ("three", "four"):
        shutil.copy(files["one"], files[name])

    refusal = _await_exit(cluster, 1, "ok-to-stop", "two", text="would be unreadable")
    assert "fragile" in [each["key"] for each in refusal["objects"]]
    await_health(cluster, "cluster?maintenance=true", 412, "two")
    _await_exit(cluster, 1, "remove-node", "two", "--force", text="the cluster still needs it")

    shutil.copy(files["one"], files["two"])
    (lost,) = _await_exit(cluster, 1, "lost-objects", text="fragile")["objects"]
    assert (lost["bucket"], lost["key"], lost["present_count"]) == ("safe", "fragile", 1)
    cluster.client("one").delete_object(Bucket="safe", Key="fragile")
    _await_exit(cluster, 0, "lost-objects")


def test_the_data_of_a_dead_disk_is_rebuilt_on_the_other_disk(cluster: Cluster) -> None:
    """No command is needed, and the rebuilt fragment is still found after a restart."""
    file = _put(cluster, "on-a-dead-disk")["two"]
    dead = cluster.directory / file.relative_to(cluster.directory).parts[0]
    spare = dead.with_name("two-b" if dead.name == "two-a" else "two-a")

    destroy_disk(dead)
    wait_until(lambda: any(spare.glob(f"**/{file.name}")), "the fragment is rebuilt")
    cluster.servers["two"].kill()
    cluster.servers["two"].start()

    cluster.await_stored("two", "safe", "on-a-dead-disk")
    assert len(list(spare.glob(f"**/{file.name}"))) == 1
