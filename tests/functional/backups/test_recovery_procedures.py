"""The manual's recovery procedures work, and their commands print what the manual shows."""

import json
import os
import re
import shutil
from contextlib import ExitStack

import pytest

from rucket.runtime.system import SystemClock
from rucket.wire.http.timestamps import format_exact_iso8601
from tests.support.clients import client_of
from tests.support.cluster import Cluster, blob_files_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES as REGIONS
from tests.support.regions import Regions, rucket_output
from tests.support.server import RucketProcess
from tests.support.transcripts import Procedure

_NODES = ("node-1", "node-2", "node-3")
_CAT = os.urandom(2 << 20)
_ID = re.compile(r"[0-9a-f]{32,}")
_CLOCK_OFFSET = r" [+-]\d+\.\d s"
_ONE_WORKER = {"server": {"workers": 1}}


def _put_cat(client, body=_CAT):
    client.put_object(Bucket="photos", Key="cat.jpg", Body=body)


def _store_cat(server):
    client = client_of(server)
    client.create_bucket(Bucket="photos")
    _put_cat(client)
    return client


def _cat(server, **options):
    return client_of(server).get_object(Bucket="photos", Key="cat.jpg", **options)["Body"].read()


def _overwrite(path, offset):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"damage")


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def stopped(tmp_path):
    """A server that has stored one object."""
    with RucketProcess(tmp_path / "server", _ONE_WORKER) as server:
        _store_cat(server)
        server.stop()
        yield server


def _start_cluster(directory, stack, names=_NODES):
    cluster = Cluster(directory, names=names)
    cluster.start(stack)
    _store_cat(cluster.servers[names[0]])
    cluster.await_stored(names[0], "photos", "cat.jpg")
    for server in cluster.servers.values():
        assert _cat(server) == _CAT
    wait_until(
        lambda: cluster.request(names[0], "list-nodes")["placement"]["agreed"],
        "all nodes have reported their placement",
    )
    return cluster


@pytest.fixture
def cluster(tmp_path, stack):
    return _start_cluster(tmp_path, stack)


def _follower(cluster):
    leader = cluster.leader(_NODES[0])
    return cluster.servers[next(name for name in reversed(_NODES) if name != leader)]


def _list_nodes(procedure, cluster):
    """Runs the command on the leader, which a busy machine can replace at any time."""

    def leader():
        return cluster.servers[cluster.leader(_NODES[0])]

    # A slow machine causes warnings, and the last report of a lost node can have any figures.
    varying = r"(?m) (healthy|warning)|(?<=failed) .*$|^repair of .*$"
    varying += r"|^(can lose| replicated| metadata| note) .*$"  # These wait for each node's count.
    procedure.run(
        "rucket cluster list-nodes", leader, repeats=True, any_order=True, varying=varying
    )


@pytest.mark.slow
def test_a_cluster_elects_a_leader_when_its_nodes_return(cluster):
    survivor, *others = cluster.servers.values()
    for server in others:
        server.kill()
    options = {"repeats": True, "any_order": True, "varying": _CLOCK_OFFSET + r"|(?<=follower) \d+"}

    with Procedure("disaster-recovery.md#when-the-cluster-has-no-leader") as procedure:
        procedure.run("rucket cluster status", survivor, **options)
        for server in others:
            server.spawn()
        procedure.run("rucket cluster status", survivor, **options)

    assert _cat(survivor) == _CAT


@pytest.mark.slow
def test_an_empty_node_replaces_a_lost_node(cluster):
    def promotion_count():
        return sum(
            each.log_path.read_text().count("new voter") for each in cluster.servers.values()
        )

    lost, earlier_count = _follower(cluster), promotion_count()
    lost.kill()
    shutil.rmtree(lost.data_dir)

    with Procedure("disaster-recovery.md#replacing-a-node") as procedure:
        _list_nodes(procedure, cluster)
        lost.start()
        _list_nodes(procedure, cluster)

    assert blob_files_of(lost, len(_CAT))
    wait_until(lambda: promotion_count() > earlier_count, "the promotion is logged")


@pytest.mark.slow
def test_a_lost_object_is_listed_until_it_is_uploaded_again(cluster):
    server = cluster.servers[_NODES[0]]
    for each in cluster.servers.values():
        for file in blob_files_of(each, len(_CAT)):
            file.unlink()

    with Procedure("disaster-recovery.md#lost-objects") as procedure:
        procedure.run("rucket cluster lost-objects", server, exit_code=1, repeats=True)
        _put_cat(client_of(server))
        procedure.run("rucket cluster lost-objects", server, repeats=True)


@pytest.mark.slow
def test_a_node_replaces_its_damaged_log(cluster):
    damaged = _follower(cluster)
    damaged.stop()
    (log,) = damaged.data_dir.glob("wal/*.wal")
    log.write_bytes(b"?" * 4096)
    damaged.start()

    with Procedure("disaster-recovery.md#damaged-or-outdated-metadata") as procedure:
        _list_nodes(procedure, cluster)
        assert list(damaged.data_dir.glob("damaged-*"))
        procedure.run("rm", damaged)

    assert not list(damaged.data_dir.glob("*damaged-*"))
    assert _cat(damaged) == _CAT


_UNACKNOWLEDGED_COUNT = r"\d+(?= that may never)"


@pytest.mark.slow
def test_the_objects_of_a_stopped_node_can_be_read_from_a_copy(cluster, tmp_path):
    node = _follower(cluster)
    node.stop()
    single = RucketProcess(tmp_path / "single", _ONE_WORKER)
    places = {"/srv/diverged": tmp_path / "diverged", "/srv/copy": single.data_dir}

    with Procedure("disaster-recovery.md#a-node-with-a-different-history", places) as procedure:
        procedure.run("mv", node)
        node.start()
        procedure.run("cp", node)
        procedure.run("rucket cluster recover", node, varying=_UNACKNOWLEDGED_COUNT)

    with single:
        assert _cat(single) == _cat(node) == _CAT


@pytest.mark.slow
def test_two_survivors_of_four_nodes_form_a_new_cluster(tmp_path, stack):
    old = _start_cluster(tmp_path / "old", stack, (*_NODES, "node-4"))

    def only_learner():
        nodes = old.request(_NODES[0], "list-nodes")["nodes"]
        learners = [node["name"] for node in nodes if node["role"] == "learner"]
        return learners[0] if len(learners) == 1 else None

    learner = wait_until(only_learner, "three nodes are voters")
    voter = next(name for name in _NODES if name != learner)
    for server in old.servers.values():
        server.kill()
    best, other = old.servers[voter], old.servers[learner]

    with Procedure("disaster-recovery.md#when-a-majority-is-lost-for-good") as procedure:
        procedure.run("rucket cluster recover", best, exit_code=1, varying=_UNACKNOWLEDGED_COUNT)
        procedure.run("rucket cluster recover", best, varying=_UNACKNOWLEDGED_COUNT)
        procedure.run("rucket cluster keep-blobs", other)
        new = Cluster(tmp_path / "new", names=("node-5", voter, learner))
        sealing_key = (best.data_dir / "keys" / "sealing.key").read_bytes().hex()
        for name, server in new.servers.items():
            server.config["auth"] = {**server.config["auth"], "sealing_key": sealing_key}
            if name in old.servers:
                shutil.move(old.servers[name].data_dir, server.data_dir)
        new.start(stack)
        procedure.run("rucket cluster lost-objects", new.servers[voter], repeats=True)

    assert _cat(new.servers["node-5"]) == _CAT


@pytest.mark.slow
def test_a_dead_device_is_forgotten_and_replaced(tmp_path):
    disks = {f"/mnt/disk{number}": tmp_path / f"disk{number}" for number in (1, 2)}
    first, second = ({"path": str(path)} for path in disks.values())
    devices = [{**first, "storage_classes": ["STANDARD_IA"]}, second]
    server = RucketProcess(tmp_path / "server", {**_ONE_WORKER, "storage": {"devices": devices}})
    with server:
        _store_cat(server)
    shutil.rmtree(second["path"])

    with server, Procedure("devices.md#forgetting-a-dead-device", disks) as procedure:
        procedure.run("rucket admin device list", server)
        procedure.run("rucket admin device forget", server, exit_code=1)
        procedure.run("rucket admin device forget", server)

    disks["/mnt/disk2"].mkdir()
    with server:
        _put_cat(client_of(server))
        assert _cat(server) == _CAT


@pytest.mark.slow
def test_the_intact_blocks_of_a_quarantined_blob_can_be_downloaded(stopped):
    block_bytes = 131_072
    (file,) = blob_files_of(stopped, len(_CAT))
    _overwrite(file, 3 * block_bytes)
    stopped.start()
    rucket_output("admin", "job", "start", "scrub", "-e", stopped.endpoint)
    wait_until((stopped.data_dir / "quarantine" / file.name).exists, "the blob is quarantined")

    with Procedure("disaster-recovery.md#recovering-a-damaged-object") as procedure:
        shown = _ID.search(procedure.next_command)[0]
        procedure.examples |= {shown: file.name, f"/{shown[4:6]}/": f"/{file.name[4:6]}/"}
        output = procedure.run("rucket inspect blob", stopped, exit_code=1)
        procedure.run("mv", stopped)

    assert re.search(r"^damaged blocks +3$", output, re.MULTILINE)
    assert _cat(stopped, Range=f"bytes={4 * block_bytes}-") == _CAT[4 * block_bytes :]


def test_a_lost_index_is_rebuilt(stopped):
    for file in (stopped.data_dir / "index").iterdir():
        file.unlink()

    with Procedure("disaster-recovery.md#rebuilding-the-index") as procedure:
        procedure.run("rucket rebuild-index", stopped)
        procedure.run("rucket verify", stopped)

    assert _cat(stopped.start()) == _CAT


@pytest.mark.slow
def test_a_damaged_log_and_a_missing_log_are_repaired(stopped):
    def assert_start_is_refused():
        assert run_rucket("serve", "-c", str(stopped.config_path)).returncode == 1

    (log,) = stopped.data_dir.glob("wal/*.wal")
    _overwrite(log, log.read_bytes().index(b"photos"))

    with Procedure("disaster-recovery.md#repairing-the-write-ahead-log") as procedure:
        assert_start_is_refused()
        procedure.run("rucket repair log", stopped, exit_code=1)
        procedure.run("rucket repair log", stopped)
        assert _cat(stopped.start()) == _CAT
        stopped.stop()
        for file in (stopped.data_dir / "wal").iterdir():
            file.unlink()
        assert_start_is_refused()
        procedure.run("rucket repair accept-index", stopped, exit_code=1)
        procedure.run("rucket repair accept-index", stopped)

    assert _cat(stopped.start()) == _CAT


def test_a_prefix_is_restored_to_an_earlier_time(tmp_path):
    with RucketProcess(tmp_path, _ONE_WORKER) as server:
        client = client_of(server)
        client.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
        for key in ("2024/cat.jpg", "2024/dog.jpg"):
            client.put_object(Bucket="photos", Key=key, Body=b"good")

        def next_millisecond():
            previous_ms = SystemClock().wall_ms()
            wait_until(lambda: SystemClock().wall_ms() > previous_ms + 1)
            return format_exact_iso8601(previous_ms + 1)

        examples = {"2026-03-01T14:30:00Z": next_millisecond()}
        client.put_object(Bucket="photos", Key="2024/cat.jpg", Body=b"bad")
        client.delete_object(Bucket="photos", Key="2024/dog.jpg")

        with Procedure(
            "disaster-recovery.md#restoring-a-prefix-to-an-earlier-time", examples
        ) as procedure:
            procedure.run("rucket admin objects restore", server)
            procedure.run("rucket admin objects restore", server, varying=r"~\d+")

        for key in ("2024/cat.jpg", "2024/dog.jpg"):
            assert client.get_object(Bucket="photos", Key=key)["Body"].read() == b"good"


def test_a_data_directory_backup_is_restored(stopped, tmp_path):
    examples = {"/mnt/backup": tmp_path / "backup"}
    with Procedure("backup.md#backup-and-restore", examples) as procedure:
        procedure.run("rucket backup", stopped)
        procedure.run("rucket verify", stopped)
    stopped.data_dir.rename(tmp_path / "old")
    stopped.data_dir.mkdir()

    with Procedure("backup.md#data-directory-backups", examples) as procedure:
        procedure.run("rucket restore", stopped)

    assert _cat(stopped.start()) == _CAT


@pytest.mark.slow
def test_a_cluster_backup_is_restored_into_another_deployment(cluster, tmp_path):
    examples = {"/mnt/backup": tmp_path / "backup"}
    settings = cluster.servers[_NODES[0]].config_path
    rucket_output("backup", str(tmp_path / "backup"), "-c", str(settings))

    with RucketProcess(tmp_path / "new", _ONE_WORKER) as server:
        with Procedure("backup.md#cluster-backups", examples) as procedure:
            procedure.run("rucket verify", server)
            procedure.run("rucket restore", server)

        assert _cat(server) == _CAT


@pytest.mark.slow
def test_a_paused_job_is_listed_as_a_notice(stopped):
    rucket_output("admin", "job", "pause", "scrub", "-e", stopped.start().endpoint)
    # The test's machine can have problems of its own, such as a slow disk.
    others = r"(?ms)^(?:NOTICE|WARNING|CRITICAL): (?![^\n]*RucketJobHeld).*?\n\n|(?<=node )\S+"

    with Procedure("troubleshooting.md#listing-the-current-problems") as procedure:
        procedure.run(
            "rucket admin problems", stopped, exit_code=None, repeats=True, varying=others
        )
        procedure.run("rucket admin job resume", stopped)


@pytest.fixture
def regions(tmp_path, stack):
    regions = Regions(tmp_path)
    regions.start(stack)
    _store_cat(regions.servers[REGIONS[1]])
    regions.await_same("photos")
    rucket_output("geo", "verify", "-e", regions.servers[REGIONS[1]].endpoint)
    return regions


# The lag, the counters and the last comparison depend on the timing.
_AFTER_THE_STATE = r"(?m) [\d.]+ s [\d,]+ .*$"


@pytest.mark.slow
def test_a_region_is_added_to_a_store_with_data(tmp_path, stack):
    regions = Regions(tmp_path)
    new, original = regions.servers.values()
    stack.callback(original.kill)
    del original.config["geo"]
    _store_cat(original.start())
    original.stop()
    original.config["geo"] = regions.geo
    regions.start_closed(REGIONS[0], stack)
    assert _cat(original.start()) == _CAT

    def waits():
        return " ".join(regions.geo_command(REGIONS[0], "status")["serving"]["waits"])

    wait_until(lambda: "Run `rucket geo join`" in waits(), "the new region's advice")
    assert not new.is_ready()
    with Procedure("regions.md#setting-up-regions") as procedure:
        procedure.run("rucket geo join", original)
        procedure.run("rucket geo status", original, repeats=True, varying=_AFTER_THE_STATE)
        procedure.run("rucket geo verify", original, repeats=True)

    new.wait_ready()
    assert _cat(new) == _CAT


@pytest.mark.slow
def test_a_region_that_lost_its_disks_is_refilled(regions):
    emptied, other = regions.servers.values()
    emptied.kill()
    shutil.rmtree(emptied.data_dir)
    emptied.start()
    regions.await_same("photos")

    with Procedure("disaster-recovery.md#refilling-a-region") as procedure:
        procedure.run("rucket geo status", other, repeats=True, varying=_AFTER_THE_STATE)
        procedure.run("rucket geo verify", other, repeats=True)


@pytest.mark.slow
def test_a_lost_region_is_removed(regions):
    lost, other = regions.servers.values()
    lost.kill()
    _put_cat(client_of(other))
    reason = rf"|(?<={REGIONS[0]}: ).*"

    with Procedure("disaster-recovery.md#removing-a-lost-region") as procedure:
        procedure.run("rucket geo status", other, repeats=True, varying=_AFTER_THE_STATE + reason)
        other.stop()
        other.config["geo"] = {**regions.geo, "regions": regions.geo["regions"][1:]}
        procedure.run("rucket geo status", other.start(), repeats=True)

    assert _cat(other) == _CAT


@pytest.mark.slow
def test_a_grant_of_a_lost_region_is_held_until_it_is_repeated(regions):
    lost, other = regions.servers.values()
    lost.stop()
    lost.config["geo"] = {**regions.geo, "max_bytes_per_s": 100_000}
    _put_cat(client_of(lost.start()), os.urandom(16 << 20))
    grant = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    policy = json.dumps({"Statement": [{**grant, "Resource": "arn:aws:s3:::photos/*"}]})
    client_of(lost).put_bucket_policy(Bucket="photos", Policy=policy)

    def pending_grants():
        return regions.geo_command(REGIONS[1], "status").get("pending_grants")

    wait_until(pending_grants, "the grant has overtaken the object")
    lost.kill()
    other.stop()
    other.config["geo"] = {**regions.geo, "regions": regions.geo["regions"][1:]}
    jobs = r"(?ms)^JOB .*?(?=^Job history)|(?<=history )\S+(?= changes-lost)"

    with Procedure("regions.md#grants-whose-earlier-changes-were-lost") as procedure:
        procedure.run("rucket admin job list", other.start(), repeats=True, varying=jobs)

    client_of(other).put_bucket_policy(Bucket="photos", Policy=policy)
    wait_until(lambda: not pending_grants(), "the grant is confirmed")


@pytest.mark.slow
def test_a_version_that_lost_a_conflict_is_restored(regions):
    eu, us = regions.servers.values()
    us.kill()
    _put_cat(regions.client(REGIONS[0]), b"earlier")
    eu.kill()
    _put_cat(client_of(us.start()), b"later")
    eu.start()
    (conflict,) = regions.await_conflicts(REGIONS[1])

    with Procedure("disaster-recovery.md#restoring-a-version-that-lost-a-conflict") as procedure:
        procedure.run("rucket geo conflicts", us)
        procedure.examples[_ID.search(procedure.next_command)[0]] = conflict["id"]
        procedure.run("rucket geo restore", us)

    assert [version[3] for version in regions.await_same("photos").values()] == [b"earlier"]
