"""The documented key rotation on a real cluster and in two real regions."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack

import pytest

from rucket.datadir.key_registry import KeyRegistry
from rucket.disk.os_disk import OsDisk
from rucket.service.encryption.key_ring import MasterKey
from tests.support.clients import client_of
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import Regions
from tests.support.server import RucketProcess, ServerProcessError, start_together

OLD, NEW, OTHER = "11" * 32, "22" * 32, "33" * 32
OLD_ID, NEW_ID = (MasterKey(bytes.fromhex(key)).key_id.hex() for key in (OLD, NEW))


def _configure(server, first, *previous):
    encryption = {"enabled": True, "master_key": first, "previous_keys": list(previous)}
    server.config["storage"] = {**server.config["storage"], "encryption": encryption}


def _restart(server, *keys):
    server.stop()
    _configure(server, *keys)
    server.start()


def _list(server, *options):
    return run_rucket("admin", "master-key", "list", "-c", str(server.config_path), *options).stdout


def _await_keys(server, expected):
    def matches():
        keys = json.loads(_list(server, "-f", "json") or "{}").get("keys", ())
        return {key["id"]: (key["state"], key["rows"]) for key in keys} == expected

    wait_until(matches, f"the keys are {expected}")


def _registry_path(server):
    return server.data_dir / "keys" / "encryption.json"


def _required_keys(server):
    return [key.id for key in KeyRegistry(OsDisk(), str(_registry_path(server))).read()]


def _await_done(server):
    message = f"key rotation: done. Master key {OLD_ID} is no longer in use"
    wait_until(lambda: message in server.log_tail(100_000), "the rotation is done")


@pytest.mark.slow
def test_every_node_serves_every_object_throughout_a_rotation(tmp_path):
    cluster, objects, backups = Cluster(tmp_path), {}, str(tmp_path / "backups")
    first, *others = servers = list(cluster.servers.values())

    def write_and_read():
        clients = [client_of(server) for server in servers]
        for client in clients:
            key, body = f"key-{len(objects)}", os.urandom(20_000)
            client.put_object(Bucket="bucket", Key=key, Body=body)
            objects[key] = body
        for client in clients:
            for key, body in objects.items():
                assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == body

    with ExitStack() as stack:
        for server in servers:
            _configure(server, OLD)
        cluster.start(stack)
        client_of(first).create_bucket(Bucket="bucket")
        write_and_read()
        _await_keys(first, {OLD_ID: ("active", 3)})
        assert run_rucket("backup", backups, "-c", str(first.config_path)).returncode == 0

        _restart(first, NEW, OLD)
        write_and_read()
        _await_keys(first, {OLD_ID: ("active", 6), NEW_ID: ("pending", 0)})
        assert "waiting for all nodes to have the same first key" in _list(first)
        for server in others:
            _restart(server, NEW, OLD)
            write_and_read()
        _await_keys(first, {NEW_ID: ("active", 12), OLD_ID: ("unused", 0)})
        for server in servers:
            _restart(server, NEW)
            write_and_read()

        # A replacement disk has no key registry that would refuse an outdated configuration.
        first.stop()
        _registry_path(first).unlink()
        _configure(first, OLD)
        first.spawn()
        _await_keys(first, {NEW_ID: ("active", 21), OLD_ID: ("pending", 0)})
        assert not first.is_ready()
        # The gateway reports `pending` from its configuration, possibly before maintenance starts.
        wait_until(lambda: not _required_keys(first), "the node releases the outdated key")
        _restart(first, NEW)
        write_and_read()

    # The backup from before the rotation needs the old key, but only during the restore.
    restored = RucketProcess(tmp_path / "restored")
    _configure(restored, NEW)
    with restored:
        refused = run_rucket("restore", backups, "-c", str(restored.config_path))
        assert refused.returncode != 0
        assert OLD_ID in refused.stderr
        restored.stop()
        _configure(restored, NEW, OLD)
        restored.spawn()
        restored.wait_live()
        assert not restored.is_ready()  # The store refuses clients until the restore has finished.
        assert run_rucket("restore", backups, "-c", str(restored.config_path)).returncode == 0
        _await_keys(restored, {NEW_ID: ("active", 3), OLD_ID: ("unused", 0)})
        _restart(restored, NEW)
        body = client_of(restored).get_object(Bucket="bucket", Key="key-0")["Body"]
        assert body.read() == objects["key-0"]


@pytest.mark.slow
def test_a_node_that_stopped_before_it_released_a_wrong_key_explains_how_to_start(tmp_path):
    cluster = Cluster(tmp_path)
    first, *others = servers = list(cluster.servers.values())
    with ExitStack() as stack:
        for server in servers:
            _configure(server, NEW)
        cluster.start(stack)
        client_of(first).create_bucket(Bucket="bucket")
        client_of(first).put_object(Bucket="bucket", Key="key", Body=b"data")
        _await_keys(first, {NEW_ID: ("active", 1)})
        for server in servers:
            server.stop()

        # Without a majority, the node cannot confirm that no object needs the wrong key.
        _registry_path(first).unlink()
        _configure(first, OLD)
        first.spawn()
        first.wait_live()
        first.stop()
        start_together(others, stack)

        _configure(first, NEW)
        with pytest.raises(ServerProcessError, match="delete that file on this node only"):
            first.start()
        _await_keys(others[0], {NEW_ID: ("active", 1)})
        _registry_path(first).unlink()
        first.start()

        assert _required_keys(first) == [NEW_ID]
        assert client_of(first).get_object(Bucket="bucket", Key="key")["Body"].read() == b"data"


@pytest.mark.slow
def test_a_region_rotates_its_key_independently_and_rewraps_hidden_conflicts(tmp_path):
    regions = Regions(tmp_path)
    rotating, other = regions.servers.values()
    _configure(rotating, OLD)
    _configure(other, OTHER)
    with ExitStack() as stack:
        regions.start(stack)
        client_of(rotating).create_bucket(Bucket="bucket")
        wait_until(lambda: client_of(other).list_buckets()["Buckets"], "the bucket is replicated")
        other.stop()
        client_of(rotating).put_object(Bucket="bucket", Key="key", Body=b"loser")
        rotating.stop()
        other.start()
        client_of(other).put_object(Bucket="bucket", Key="key", Body=b"winner")
        rotating.start()
        _await_keys(rotating, {OLD_ID: ("active", 2)})

        _restart(rotating, NEW, OLD)
        client_of(other).put_object(Bucket="bucket", Key="during", Body=os.urandom(20_000))
        _await_done(rotating)
        _restart(rotating, NEW)

        _await_keys(rotating, {NEW_ID: ("active", 3)})
        regions.await_same("bucket")
