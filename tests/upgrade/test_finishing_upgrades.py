"""Upgrades that are finished by hand: until then the release before can be used again."""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import rucket
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket_platform.stacks.outputs import RegionOutputs
from rucket_platform.stacks.upgrades import finalize_upgrades, regions_with_pending_upgrade
from tests.functional.previous_release import (
    SIZES,
    VERSION_BEFORE,
    Writer,
    await_version_before,
    check_objects,
    run_release,
    unpack_release,
)
from tests.support.clients import client_of
from tests.support.cluster import NAMES, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, ServerProcessError

if TYPE_CHECKING:
    import subprocess

    from mypy_boto3_s3 import S3Client

BY_HAND = {"RUCKET__STORAGE__FINISH_UPGRADES": "manual"}
UNFINISHED = "rucket_upgrade_unfinished"
_SIGNED_AS = ("us-east-1", ROOT.access_key, ROOT.secret_key)


@pytest.fixture(scope="module")
def release_before(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source of the release before this one."""
    directory = tmp_path_factory.mktemp("released")
    unpack_release(directory)
    return directory


@pytest.fixture(scope="module")
def next_release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source of a release after this one, with a cluster version and a table more."""
    directory = tmp_path_factory.mktemp("next")
    source = Path(rucket.__file__).parent
    shutil.copytree(source, directory / "rucket")  # with its bytecode, which takes seconds to make
    for module, before, after in (
        (
            "state/cluster_version.py",
            f"NEWEST_CLUSTER_VERSION: Final = {NEWEST_CLUSTER_VERSION}",
            f"NEWEST_CLUSTER_VERSION: Final = {NEWEST_CLUSTER_VERSION + 1}",
        ),
        ("ports/index.py", "    REGISTERS = 22\n", "    REGISTERS = 22\n    PLANTED = 99\n"),
    ):
        path = directory / "rucket" / module
        text = path.read_text()
        assert before in text
        path.write_text(text.replace(before, after))
    return directory


def finish(server: RucketProcess, *options: str) -> subprocess.CompletedProcess[str]:
    """Runs `rucket cluster finish-upgrade`."""
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    command = ("cluster", "finish-upgrade", "-e", server.endpoint, *options)
    return run_rucket(*command, environment=keys)


def put_objects(client: S3Client, prefix: str) -> dict[str, bytes]:
    """Writes objects of all sizes."""
    bodies = {f"{prefix}-{size}": os.urandom(size) for size in SIZES}
    for key, body in bodies.items():
        client.put_object(Bucket="shared", Key=key, Body=body)
    return bodies


def get_objects(client: S3Client) -> dict[str, bytes]:
    """Reads all objects."""
    listed = client.list_objects_v2(Bucket="shared")["Contents"]
    return {
        each["Key"]: client.get_object(Bucket="shared", Key=each["Key"])["Body"].read()
        for each in listed
    }


@pytest.mark.parametrize("releases", ["before and this", "this and next"])
def test_a_server_goes_back_to_the_release_before_until_its_upgrade_is_finished(
    tmp_path: Path, release_before: Path, next_release: Path, releases: str
) -> None:
    """With all that was written in between; afterwards the release before refuses the data."""
    old, new = (release_before, None) if releases == "before and this" else (None, next_release)
    server = RucketProcess(tmp_path, {"server": {"workers": 1}})
    run_release(server, old)
    with server:
        client_of(server).create_bucket(Bucket="shared")
        bodies = put_objects(client_of(server), "old")
    run_release(server, new, **BY_HAND)
    with server:
        bodies |= put_objects(client_of(server), "held")
        wait_until(lambda: f"{UNFINISHED} 1.0" in server.metrics(), "the metric says so")
    run_release(server, old)
    with server:
        assert get_objects(client_of(server)) == bodies
        bodies |= put_objects(client_of(server), "back")
    run_release(server, new, **BY_HAND)
    with server:
        region = RegionOutputs("eu", (server.endpoint,), (), *_SIGNED_AS)
        assert "isn't finalized: you can finalize it now" in finish(server, "--dry-run").stdout
        assert regions_with_pending_upgrade([region]) == ["eu"]
        assert list(finalize_upgrades([region])) == ["eu: the upgrade is finalized"]
        assert regions_with_pending_upgrade([region]) == []
        again = finish(server)
        assert again.returncode == 0, again.stderr
        assert get_objects(client_of(server)) == bodies
        wait_until(lambda: f"{UNFINISHED} 0.0" in server.metrics(), "the metric follows")
    run_release(server, old)
    with pytest.raises(ServerProcessError, match="a newer Rucket wrote it"):
        server.start()


@pytest.mark.slow
def test_a_cluster_goes_back_to_the_release_before_until_its_upgrade_is_finished(
    tmp_path: Path, release_before: Path
) -> None:
    """Node by node in both directions, under writes; a node that has lost its data meanwhile goes
    back as well.
    """
    cluster = Cluster(tmp_path)

    def restart(name: str, source: Path | None, *, is_emptied: bool = False) -> None:
        server = cluster.servers[name]
        server.stop()
        if is_emptied:
            shutil.rmtree(server.data_dir)
        run_release(server, source, **({} if source else BY_HAND))
        server.start()
        wait_until(lambda: cluster.view(name)["is_ready"], f"{name} follows")

    for server in cluster.servers.values():
        run_release(server, release_before)
    with ExitStack() as stack:
        cluster.start(stack)
        await_version_before(cluster)
        cluster.client("one").create_bucket(Bucket="shared")
        with Writer(cluster) as writer:
            for name in NAMES[:2]:
                restart(name, None)
            # Each node finds those that were restarted again by itself.
            wait_until(
                lambda: "run an earlier release: three." in finish(cluster.servers["one"]).stderr,
                "one node is missing",
            )
            assert finish(cluster.servers["one"]).returncode == 1
            restart("three", None, is_emptied=True)
            can_be_finished = "not finished: run rucket cluster finish-upgrade to finalize it"
            wait_until(lambda: cluster.view("one")["upgrade"] == can_be_finished, "none is")
            assert cluster.view("one")["cluster_version"] == VERSION_BEFORE
            for name in NAMES:
                restart(name, release_before)
        assert writer.failed == []
        check_objects(cluster, writer.kept)
        for server in cluster.servers.values():
            server.stop()
            run_release(server, None, **BY_HAND)
        cluster.start(stack)
        # Refused until the nodes have found each other.
        wait_until(lambda: not finish(cluster.servers["two"]).returncode, "it can be finished")
        wait_until(
            lambda: (
                {cluster.view(name)["cluster_version"] for name in NAMES}
                == {NEWEST_CLUSTER_VERSION}
            ),
            "all nodes have finished the upgrade",
        )
        assert cluster.view("one")["upgrade"] == ""
        cluster.servers["two"].stop()
        run_release(cluster.servers["two"], release_before)
        with pytest.raises(ServerProcessError, match="a newer Rucket wrote it"):
            cluster.servers["two"].start()


def test_a_new_cluster_has_nothing_to_finish(tmp_path: Path) -> None:
    """No release before has its data."""
    cluster = Cluster(tmp_path)
    for server in cluster.servers.values():
        run_release(server, None, **BY_HAND)
    with ExitStack() as stack:
        cluster.start(stack)
        wait_until(
            lambda: cluster.view("one")["cluster_version"] == NEWEST_CLUSTER_VERSION,
            "the newest counts",
        )
