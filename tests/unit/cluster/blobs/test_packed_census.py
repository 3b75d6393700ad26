"""`ok-to-stop` checks packed blobs by segment, without hiding a loss."""

from __future__ import annotations

import asyncio
import os
import threading
from collections import Counter
from dataclasses import replace
from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
from rucket.model.messages.holding_messages import decode_held, decode_packed_ids, encode_held
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.ports.cluster import NodeReport
from rucket.service.admin.node_safety import Check, is_at_risk
from rucket.service.admin.redundancy_survey import survey_for_stop
from rucket.state.commands import ChangeClusterNode
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.node_blobs import NodeBlobs
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import running_cluster
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import Node as FakeNode
from tests.unit.store.blobs.replica_node import segment_of

_REPLICAS = segment_of([10] * 20) + segment_of([10] * 20, b"ghijkl")
_IDS = [blob_id for blob_id, _ in _REPLICAS]


@pytest.fixture
def keeping(tmp_path, monkeypatch):
    monkeypatch.setattr("rucket.service.admin.redundancy_survey.RECHECK_DELAYS_S", ())
    with running_cluster(tmp_path, 3) as cluster:
        keeping = Keeping(cluster, tmp_path)
        for node in cluster.nodes:
            node.index = keeping.log.index
            node.own._table.devices[0].blobs.pack_replicas(_REPLICAS)
            keeping.log.committed(ChangeClusterNode(keeping.log.new_id(), node.name, node.name))
        for blob_id in _IDS:
            keeping.put(blob_id.hex(), blob_id, 10)
        yield keeping


def _at_risk(keeping):
    """Returns the blobs that would be unreadable without the local node."""

    async def check():
        backlog = ClusterRepairBacklog(keeping.members, NodeReport, dict, keeping.own)
        node = FakeNode()
        gateway = replace(
            node.gateway, index=keeping.log.index, cluster=FakeCluster(), repair_backlog=backlog
        )
        is_finding = partial(is_at_risk, check=Check.STOP)
        found = await survey_for_stop(gateway, is_finding, [keeping.node.name])
        node.tasks.close()
        assert found.checked_count == len(_IDS)
        return [each.blob_id for each in found.findings]

    return asyncio.run(check())


def test_each_holder_receives_one_request_at_the_same_time(keeping, monkeypatch):
    requests, both, send = Counter(), threading.Barrier(2), ReplicaClient._send_request

    def counted(client, method, path, *rest, **options):
        if method == "POST":
            requests[path] += 1
            both.wait(30)
        return send(client, method, path, *rest, **options)

    monkeypatch.setattr(ReplicaClient, "_send_request", counted)
    monkeypatch.setattr(NodeBlobs, "head_of", None)

    assert _at_risk(keeping) == []
    assert requests == {"/packed": 2}


def test_a_mirror_that_was_just_removed_is_noticed(keeping):
    for node in keeping.cluster.nodes[:2]:
        assert _at_risk(keeping) == []
        next(node.directory.rglob(f"{b'ghijkl'.hex()}.mirror")).unlink()

    assert _at_risk(keeping) == _IDS[20:]


@pytest.mark.parametrize("is_replaced", [False, True])
def test_an_open_mirror_that_was_just_moved_away_is_noticed(keeping, is_replaced):
    assert _at_risk(keeping) == []

    for node in keeping.cluster.nodes[:2]:
        path = next(node.directory.rglob(f"{b'ghijkl'.hex()}.mirror"))
        path.rename(node.directory / "moved-away")
        if is_replaced:
            path.write_bytes(bytes(100_000))

    assert _at_risk(keeping) == _IDS[20:]


def test_a_mirror_that_ends_within_its_last_record_is_noticed(keeping):
    for node in keeping.cluster.nodes[:2]:
        path = next(node.directory.rglob(f"{b'ghijkl'.hex()}.mirror"))
        os.truncate(path, path.read_bytes().rindex(_REPLICAS[-1][1]) + 5)

    assert _at_risk(keeping) == _IDS[-1:]


def test_neither_a_deleted_replica_nor_a_lost_device_counts(keeping):
    first, second, _ = keeping.cluster.nodes
    first.own.delete(_IDS[7])
    second.marks.set_flag(0, DeviceFlag.LOST, str(second.directory), "unmounted")

    assert _at_risk(keeping) == [_IDS[7]]


@given(st.binary(max_size=40))
def test_a_message_is_rejected_or_decoded_exactly(body):
    for round_trip in (
        lambda: b"".join(decode_packed_ids(body)),
        lambda: encode_held(_IDS[:2], decode_held(body, _IDS[:2])),
    ):
        try:
            assert round_trip() == body
        except MalformedMessageError:
            continue
