"""The data of every release opens completely, in every mode that the release had."""

import itertools
import json
import shutil
import sys
from contextlib import ExitStack

import pytest
from botocore.exceptions import ClientError

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.support.forked_rucket import run_rucket
from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until
from tests.support.server import Credentials, start_together
from tests.upgrade import sample
from tests.upgrade.deployments import (
    ARCHIVES,
    FIRST_RELEASES,
    REGIONS,
    RELEASES,
    Deployment,
    is_since,
    releases_with,
)

_WAIT_S = 120


def _archives(*modes, first=RELEASES[0]):
    """Only the oldest archive of each mode is checked in every run of CI."""
    cases = []
    for mode in modes:
        oldest, *others = (each for each in releases_with(mode) if is_since(each, first))
        cases.append(pytest.param(mode, oldest, marks=pytest.mark.thorough))
        cases += [pytest.param(mode, each, marks=pytest.mark.slow) for each in others]
    return pytest.mark.parametrize(("mode", "release"), cases)


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def _unpack(mode, release, directory, stack):
    deployment = Deployment(mode, directory, stack)
    return deployment.servers, deployment.unpack(ARCHIVES / f"{release}-{mode}.tar.xz")


def _check(server, manifest, expected):
    found = sample.observe(server, manifest["keys"])
    assert sample.differences(expected, found) == [], server.log_tail()


def _query(server, *words):
    result = run_rucket(*words, "-c", str(server.config_path), "--format", "json")
    return json.loads(result.stdout or "{}")


def _await_newest_format(server):
    def formats():
        identities = server.directory.rglob("rucket.json")
        return {json.loads(each.read_text())["format_version"] for each in identities}

    wait_until(lambda: formats() == {NEWEST_CLUSTER_VERSION}, lambda: str(formats()))


def test_every_release_has_an_archive_of_each_of_its_modes():
    names = {f"{each}-{mode}.tar.xz" for mode in FIRST_RELEASES for each in releases_with(mode)}

    assert {path.name for path in ARCHIVES.iterdir()} == names


def test_a_missing_or_changed_value_is_a_difference():
    expected = {"key": {"Tags": ["a"]}, "reads": "AccessDenied"}

    assert not sample.differences(expected, {**expected, "key": {"Tags": ["a"], "New": 1}})
    assert len(sample.differences(expected, {"key": {"Tags": []}, "reads": True})) == 2
    assert len(sample.differences(expected, {})) == 2


@_archives("server", "cluster", "database", "machine")
def test_a_killed_deployment_opens_with_all_data_and_permissions(mode, release, tmp_path, stack):
    servers, manifest = _unpack(mode, release, tmp_path, stack)

    start_together(servers, stack, _WAIT_S)

    for server in servers:
        _check(server, manifest, manifest["seen"])
        _await_newest_format(server)
    sample.client(servers[-1]).put_object(Bucket="plain", Key="new", Body=b"new")
    assert sample.client(servers[0]).get_object(Bucket="plain", Key="new")["Body"].read() == b"new"


@_archives("cluster")
def test_a_node_that_lags_and_one_other_node_upgrade_without_the_third(
    mode, release, tmp_path, stack
):
    (first, absent, lagging), manifest = _unpack(mode, release, tmp_path, stack)

    start_together([first, lagging], stack, _WAIT_S)

    _check(lagging, manifest, manifest["seen"])
    start_together([absent], stack, _WAIT_S)
    first.kill()
    _check(absent, manifest, manifest["seen"])


@_archives("regions")
def test_the_unsent_changes_of_two_regions_arrive(mode, release, tmp_path, stack):
    servers, manifest = _unpack(mode, release, tmp_path, stack)
    # The other region must not be able to supply what this region has lost.
    for server, expected in zip(servers, manifest["alone"], strict=True):
        if not is_since(release, "b32f4d4"):  # It listed its own region, not the bucket's home.
            for bucket in expected["carol's buckets"]["Buckets"]:
                del bucket["BucketRegion"]
        start_together([server], stack, _WAIT_S)
        _check(server, manifest, expected)
        server.kill()

    start_together(servers, stack, _WAIT_S)

    def contents(server):
        s3 = sample.client(server)
        keys = [each["Key"] for each in s3.list_objects_v2(Bucket="apart")["Contents"]]
        return {key: s3.get_object(Bucket="apart", Key=key)["Body"].read() for key in keys}

    def is_revoked(server):
        member = sample.client(server, Credentials("member", *manifest["keys"]["member"]))
        return sample.outcome(member.list_buckets) == "InvalidAccessKeyId"

    written = {name: name.encode() * 2000 for name in REGIONS}
    for server in servers:
        wait_until(
            lambda it=server: contents(it) == {**written, "both": written[REGIONS[1]]},
            server.log_tail,
            _WAIT_S,
            retry_on=(ClientError,),
        )
        wait_until(lambda it=server: is_revoked(it), "the deleted key is refused")
    conflicts = wait_until(lambda: _query(servers[0], "geo", "conflicts")["versions"], "a conflict")
    assert [each["key"] for each in conflicts] == ["both"]


@_archives("server", "machine", "database", "regions")
def test_a_backup_is_restored(mode, release, tmp_path, stack):
    _check_backup(mode, release, tmp_path, stack)


@_archives("cluster", first="503679c")
def test_the_backup_of_a_cluster_is_restored(mode, release, tmp_path, stack):
    _check_backup(mode, release, tmp_path, stack)


def _check_backup(mode, release, directory, stack):
    _, manifest = _unpack(mode, release, directory / "old", stack)
    was_region, mode = mode == "regions", mode.replace("regions", "server")
    first, *_ = servers = Deployment(mode, directory / "new", stack).servers
    restore = ("restore", str(directory / "old/backup"), "-c", str(first.config_path))
    first.write_config()
    if mode != "server":
        start_together(servers, stack, _WAIT_S)

    result = run_rucket(*restore)

    assert result.returncode == 0, result.stderr
    if mode == "server":
        first.spawn()
        stack.callback(first.kill)
        if was_region:  # The other region might have revoked permissions since the backup.
            override = ("geo", "serve", "--yes", "-c", str(first.config_path))
            wait_until(lambda: run_rucket(*override).returncode == 0, first.log_tail)
        first.wait_ready(_WAIT_S)
    expected = manifest["backed up"]
    if mode != "server":  # The backup of a cluster omits unfinished uploads.
        expected = {name: value for name, value in expected.items() if ": upload of " not in name}
    if was_region:  # The restored server has no other region to replicate to.
        for value in expected.values():
            if isinstance(value, dict):
                value.pop("ReplicationStatus", None)
    _check(first, manifest, expected)


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("mode", "release", "stride"),
    [
        # Each case takes minutes, so the release suite has only the upgrade from the last release.
        ("server", "8492525", 1),
        pytest.param("server", "6bf55c4", 1, marks=pytest.mark.long),
        pytest.param("server", "503679c", 1, marks=pytest.mark.long),
        # Several nodes take hundreds of steps, and their order differs in each run.
        pytest.param("cluster", "503679c", 11, marks=pytest.mark.long),
        pytest.param("machine", "3a9c29a", 11, marks=pytest.mark.long),
        pytest.param("database", "1e9dd9d", 11, marks=pytest.mark.long),
    ],
)
def test_an_upgrade_that_is_killed_at_any_step_continues(mode, release, stride, tmp_path):
    for step in itertools.count(1, stride):
        with ExitStack() as stack:
            servers, manifest = _unpack(mode, release, directory := tmp_path / "attempt", stack)
            was_killed = _start_until_step(servers, directory / "counter", step, stack)

            start_together(servers, stack, _WAIT_S)

            _check(servers[-1], manifest, manifest["seen"])
        shutil.rmtree(directory)
        if not was_killed:
            break
    assert step > 3, "the upgrade has several steps"


def _start_until_step(servers, counter, step, stack):
    """Returns whether a server was killed before all servers were ready. Kills the others."""
    module = "tests.upgrade.killed_server"
    for server in servers:
        server.command = (sys.executable, "-m", module, str(counter), str(step))
        server.environment = {"PYTHONPATH": str(REPOSITORY)}
        server.spawn()
        stack.callback(server.kill)

    def is_killed():
        return any(each.returncode is not None for each in servers)

    wait_until(lambda: is_killed() or all(it.is_ready() for it in servers), "the start", _WAIT_S)
    was_killed = is_killed()
    for server in servers:
        assert server.returncode in (None, -9), server.log_tail()
        server.kill()
        server.command, server.environment = None, {}
    return was_killed
