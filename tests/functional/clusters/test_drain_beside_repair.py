"""Real nodes drain a disk while they repair, expire objects and crash, and get an added disk."""

import random
import shutil
from contextlib import ExitStack
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError

from tests.support.cluster import NAMES, QUICK_REBALANCING, Cluster, destroy_disk
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres

pytestmark = pytest.mark.slow

_SIZES = (50_000, 1_200_000, 2_500_000) * 4
_BODIES = {f"kept/{n}": random.Random(n).randbytes(size) for n, size in enumerate(_SIZES)}
_WAIT_S = 150.0


@pytest.fixture(params=["raft", "postgres"])
def cluster(request, tmp_path):
    with ExitStack() as stack:
        if request.param == "raft":
            yield Cluster(tmp_path, timers=QUICK_REBALANCING)
        else:
            postgres = stack.enter_context(Postgres())
            settings = postgres.settings(postgres.new_user())
            yield DatabaseCluster(tmp_path, settings, timers=QUICK_REBALANCING)


def _disk(cluster, name, number):
    return cluster.directory / f"{name}-disk-{number}"


def _set_disks(cluster, name, numbers, draining=None):
    devices = [{"path": str(_disk(cluster, name, n)), "draining": n == draining} for n in numbers]
    cluster.servers[name].config["storage"] |= {
        "devices": devices,
        "assume_separate_disks": True,
        "encryption": {"master_key": "5a" * 32},
    }


def _eventually(request, **arguments):
    return wait_until(lambda: request(Bucket="bucket", **arguments), retry_on=(ClientError,))


def _write(cluster, bodies):
    for key, body in bodies.items():
        put = cluster.client(NAMES[1]).put_object
        _eventually(put, Key=key, Body=body, ServerSideEncryption="AES256")


def _verify(cluster, name):
    get = cluster.client(name).get_object
    for key, body in _BODIES.items():
        assert _eventually(get, Key=key)["Body"].read() == body


def _layout(cluster, key="kept/1"):
    return cluster.request(NAMES[1], "locate", "bucket", key)["blobs"][0]["kept_as"]


def _restart(cluster, name):
    cluster.servers[name].kill()
    cluster.servers[name].start()


def _await_log(server, text):
    wait_until(lambda: text in server.log_path.read_text(), server.log_tail, _WAIT_S)


def test_a_drain_beside_repair_and_a_crash_costs_no_fragment(cluster):
    for name in NAMES:
        _set_disks(cluster, name, range(3))
        cluster.servers[name].config["cluster"] |= {"fragments": "4+2"}
    drained, damaged, other = NAMES
    with ExitStack() as stack:
        cluster.start(stack)
        _eventually(cluster.client(other).create_bucket)
        probe = {"kept/1": _BODIES["kept/1"]}
        wait_until(lambda: _write(cluster, probe) or _layout(cluster) == "4+2", "4+2 is used")
        _write(cluster, _BODIES | {f"expired/{n}": _BODIES["kept/1"] for n in range(4)})
        for key in _BODIES:
            cluster.await_stored(other, "bucket", key)
        past = datetime(2020, 1, 1, tzinfo=UTC)
        rule = {"Status": "Enabled", "Filter": {"Prefix": "expired/"}, "Expiration": {"Date": past}}
        _eventually(
            cluster.client(other).put_bucket_lifecycle_configuration,
            LifecycleConfiguration={"Rules": [rule]},
        )

        cluster.servers[drained].kill()
        # Repair on this node must rebuild fragments of the same blobs that the drain moves.
        files = (each for each in _disk(cluster, drained, 1).rglob("?" * 32) if each.is_file())
        fragments = sorted(each for each in files if each.stat().st_size > 250_000)
        assert fragments
        for path in fragments[::2]:
            path.unlink()
        _set_disks(cluster, drained, range(3), draining=0)
        destroy_disk(_disk(cluster, damaged, 2))
        cluster.servers[drained].start()
        _restart(cluster, drained)
        _await_log(cluster.servers[drained], "is empty")

        cluster.servers[drained].kill()
        shutil.rmtree(_disk(cluster, drained, 0))
        _set_disks(cluster, drained, (1, 2))
        cluster.servers[drained].start()
        _verify(cluster, drained)
        for key in _BODIES:
            cluster.await_stored(other, "bucket", key)
        cluster.servers[other].kill()
        _verify(cluster, drained)


def test_an_added_disk_changes_the_layout_only_with_consent(cluster):
    for name in NAMES:
        _set_disks(cluster, name, [0])
        cluster.servers[name].config["cluster"] |= {"out_after_s": 5.0}
    grown = cluster.servers[NAMES[0]]
    with ExitStack() as stack:
        cluster.start(stack)
        _eventually(cluster.client(NAMES[1]).create_bucket)
        _write(cluster, _BODIES)
        wait_until(
            lambda: cluster.request(NAMES[1], "list-nodes")["placement"]["agreed"],
            "the cluster has formed",
        )

        _set_disks(cluster, NAMES[0], range(2))
        _restart(cluster, NAMES[0])
        _await_log(grown, "cluster.accepted_tolerance to 1")
        _restart(cluster, NAMES[0])
        _write(cluster, {"new": _BODIES["kept/1"]})
        assert (_layout(cluster), _layout(cluster, "new")) == ("copies", "copies")

        grown.config["cluster"]["accepted_tolerance"] = 1
        _restart(cluster, NAMES[0])
        wait_until(lambda: _layout(cluster) == "2+2", "the objects are re-encoded", _WAIT_S)
        _verify(cluster, NAMES[2])
