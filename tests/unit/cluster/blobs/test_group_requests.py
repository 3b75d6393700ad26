"""Nodes confirm groups by digest and send runs of blobs, without hiding any loss."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.blobs.census import take_census
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
from rucket.cluster.blobs.surplus_deletion import SurplusDeletion
from rucket.cluster.erasure import Profile, coder_for
from rucket.model.messages.group_messages import (
    GroupDigest,
    decode_bulk_read,
    decode_confirmations,
    decode_digests,
    encode_bulk_read,
    encode_confirmations,
    encode_digests,
)
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.ports.cluster import NodeReport
from rucket.service.admin.node_safety import Check, is_at_risk
from rucket.service.admin.redundancy_survey import survey
from rucket.state.commands import ChangeClusterNode
from rucket.store.blobs.blob_ids import new_coded_blob_id, new_file_blob_id
from rucket.store.blobs.node_blobs import NodeBlobs
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import read, running_cluster
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import Node as FakeNode

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.names import BlobId
    from tests.unit.cluster.loopback_cluster import Node

_COUNT = 6


class _Tokens:
    """Generates the random bytes of IDs that are all in one placement group."""

    def __init__(self, group: int) -> None:
        self._prefix, self._number = group.to_bytes(2, "big"), 0

    def token_bytes(self, size_bytes: int) -> bytes:
        self._number += 1
        return self._prefix + self._number.to_bytes(size_bytes - 2, "big")


@pytest.fixture
def keeping(tmp_path: Path) -> Iterator[Keeping]:
    with running_cluster(tmp_path, 6) as made:
        keeping = Keeping(made, tmp_path)
        for node in made.nodes:
            node.index = keeping.log.index
        keeping.run()
        yield keeping


@pytest.fixture
def requests(monkeypatch: pytest.MonkeyPatch) -> Counter[tuple[str, str]]:
    """Counts the POST requests by node and path."""
    seen: Counter[tuple[str, str]] = Counter()
    ask = ReplicaClient._send_request

    def counted(self: ReplicaClient, method: str, path: str, *rest: Any, **options: Any) -> Any:
        if method == "POST":
            seen[self.name, path] += 1
        return ask(self, method, path, *rest, **options)

    monkeypatch.setattr(ReplicaClient, "_send_request", counted)
    return seen


def _nodes(keeping: Keeping, names: Any) -> list[Node]:
    by_name = {node.name: node for node in keeping.cluster.nodes}
    return [by_name[name] for name in names if name != keeping.node.name]


def _replicas(
    keeping: Keeping, *, is_holder: bool, size_bytes: int = 10
) -> tuple[list[BlobId], list[Node]]:
    """Creates the blobs of one group on all other holders."""
    group = next(each for each in range(99) if keeping.members.should_hold_group(each) == is_holder)
    tokens, holders = _Tokens(group), _nodes(keeping, keeping.members.map.holders_in(group))
    blob_ids = [new_file_blob_id(0, tokens) for _ in range(_COUNT)]
    for node in holders if is_holder else [*holders, keeping.node]:
        node.own.store_replicas([(each, each[:1] * size_bytes) for each in blob_ids])
    for blob_id in blob_ids:
        keeping.put(blob_id.hex(), blob_id, 1)
    keeping.first = len(keeping.log.entries) + 1  # The comparison finds all blobs at once.
    return blob_ids, holders


def _truncate(node: Node, blob_id: BlobId) -> None:
    path = Path(node.files.path(blob_id))
    path.write_bytes(path.read_bytes()[:-1])


def _stored(keeping: Keeping) -> list[BlobId]:
    return [blob_id for blob_id, _ in keeping.own.list_ids(None, 99)]


def test_a_complete_group_is_confirmed_with_one_digest_per_holder(
    keeping: Keeping, requests: Counter[tuple[str, str]]
) -> None:
    _, holders = _replicas(keeping, is_holder=False)

    keeping.run(later_s=3700)

    assert _stored(keeping) == []
    assert requests == {(node.name, "/groups"): 1 for node in holders}


def test_a_digest_hides_no_missing_or_damaged_replica(keeping: Keeping) -> None:
    blob_ids, holders = _replicas(keeping, is_holder=False)
    members = keeping.members
    assert all(
        x.count() == 3 for x in census_of_holders(keeping.own, members, members.map, blob_ids)
    )
    holders[0].own.delete(blob_ids[1])
    _truncate(holders[1], blob_ids[3])

    keeping.run(later_s=3700)

    assert _stored(keeping) == [blob_ids[1], blob_ids[3]]
    assert keeping.surplus_count == 2


def test_a_peer_with_as_many_other_references_confirms_nothing(keeping: Keeping) -> None:
    blob_ids, holders = _replicas(keeping, is_holder=False)
    holders[0].own.delete(blob_ids[2])
    keeping.delete(blob_ids[2].hex())
    asked, members = blob_ids[:3] + blob_ids[4:], keeping.members

    found = census_of_holders(keeping.own, members, members.map, asked)

    assert [each.count() for each in found] == [3, 3, 2, 3, 3]


@pytest.mark.parametrize("duplicated_count", [0, 1, _COUNT])
def test_a_digest_hides_no_duplicate_fragment(keeping: Keeping, duplicated_count: int) -> None:
    members, coder = keeping.members, coder_for(Profile(2, 1))
    group = next(
        x for x in range(99) if members.local_name not in members.map.fragment_holders_in(x, 3)
    )
    tokens, fragments = _Tokens(group), coder.encode(bytes(100))
    blob_ids = [new_coded_blob_id(0, 2, 1, tokens) for _ in range(_COUNT)]
    for position, blob_id in enumerate(reversed(blob_ids)):
        numbers = (0, 1, 1) if position < duplicated_count else (0, 1, 2)
        holders = _nodes(keeping, members.map.fragment_holders_in(group, 3))
        for node, number in zip(holders, numbers, strict=True):
            node.own.store_replicas([(blob_id, fragments[number])])
        keeping.put(blob_id.hex(), blob_id, 100)

    found = census_of_holders(keeping.own, members, members.map, blob_ids)

    exact = take_census(keeping.own, members, blob_ids)
    assert [each.fragment_numbers for each in found] == [each.fragment_numbers for each in exact]
    assert sum(each.count() == 2 for each in found) == duplicated_count


def test_a_refill_takes_one_request_and_one_store_call(
    keeping: Keeping, requests: Counter[tuple[str, str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    blob_ids, _ = _replicas(keeping, is_holder=True)
    taken, take = [], NodeBlobs.store_replicas
    monkeypatch.setattr(NodeBlobs, "store_replicas", lambda *it: (taken.append(it), take(*it)))

    keeping.run()

    assert _stored(keeping) == blob_ids
    assert [(path, count) for (_, path), count in requests.items()] == [("/run", 1)]
    assert len(taken) == 1


def test_a_refill_splits_runs_and_skips_damaged_sources(keeping: Keeping) -> None:
    size_bytes = 1024 * 1024
    blob_ids, holders = _replicas(keeping, is_holder=True, size_bytes=size_bytes)
    for node, blob_id in zip(holders, blob_ids, strict=False):
        _truncate(node, blob_id)

    keeping.run()

    assert all(read(keeping.own, each) == each[:1] * size_bytes for each in blob_ids)
    assert keeping.fetched_bytes == [size_bytes] * _COUNT


def test_a_refill_finds_a_replica_that_only_an_unlikely_node_has(keeping: Keeping) -> None:
    blob_ids, holders = _replicas(keeping, is_holder=True)
    (last,) = _nodes(keeping, keeping.members.map.ranked(blob_ids[0])[-1:])
    last.own.store_replicas([(blob_ids[0], b"data")])
    for node in holders:
        node.own.delete(blob_ids[0])

    keeping.run()

    assert read(keeping.own, blob_ids[0]) == b"data"


def test_repair_rests_while_no_node_can_deliver_a_blob(keeping: Keeping) -> None:
    blob_ids, holders = _replicas(keeping, is_holder=True)
    for node in holders:
        node.own.delete(blob_ids[0])

    assert 0 in [keeping.repairer.step() for _ in range(5)]
    assert keeping.missing[0] == 1


def test_repair_is_notified_of_a_removal_that_races_with_a_placement_change(
    keeping: Keeping, monkeypatch: pytest.MonkeyPatch
) -> None:
    blob_ids, _ = _replicas(keeping, is_holder=False)
    inspected: list[BlobId] = []
    removal = SurplusDeletion(
        keeping.own, keeping.members, keeping.clock, lambda: True, inspected.append
    )
    keeping.clock.now_ms += 60_000
    names, delete = [node.name for node in keeping.cluster.nodes], keeping.own.delete
    monkeypatch.setattr(
        keeping.own, "delete", lambda it: (keeping.cluster.set_nodes(names, names[:3]), delete(it))
    )

    assert removal.remove_surplus(blob_ids) == blob_ids[1:]
    assert inspected == blob_ids[:1]


def test_a_survey_asks_other_nodes_only_if_the_holders_are_not_enough(
    keeping: Keeping, requests: Counter[tuple[str, str]]
) -> None:
    blob_ids, holders = _replicas(keeping, is_holder=False)
    for node in keeping.cluster.nodes:
        keeping.log.committed(ChangeClusterNode(keeping.log.new_id(), node.name, node.name))

    async def at_risk() -> list[bytes]:
        backlog = ClusterRepairBacklog(keeping.members, NodeReport, dict, keeping.own)
        node = FakeNode()
        gateway = replace(
            node.gateway, index=keeping.log.index, cluster=FakeCluster(), repair_backlog=backlog
        )
        is_finding = partial(is_at_risk, check=Check.STOP)
        found = await survey(gateway, is_finding, 99, excluded=[keeping.node.name])
        node.tasks.close()
        return [each.blob_id for each in found.findings]

    assert asyncio.run(at_risk()) == []
    assert requests == {(node.name, "/groups"): 1 for node in holders}

    for node in holders:
        node.own.delete(blob_ids[2])
    assert asyncio.run(at_risk()) == [blob_ids[2]], "only the surplus replica is left"


def test_malformed_messages_are_rejected() -> None:
    first, second = bytes(16), bytes([1] * 16)
    digest = GroupDigest(1, 3, first, second, 2, bytes(32))
    run = encode_bulk_read([first, second], [b"a", b"b"])
    for decode in (
        lambda: decode_digests(encode_digests([digest])[:-1]),
        lambda: decode_digests(encode_digests([digest._replace(blob_count=1001)])),
        lambda: decode_confirmations(encode_confirmations([3]), [digest]),
        lambda: decode_confirmations(encode_confirmations([-1]), [digest]),
        lambda: decode_confirmations(b"", [digest]),
        lambda: decode_bulk_read(run[:-1], [first, second]),
        lambda: decode_bulk_read(run, [first]),
        lambda: decode_bulk_read(run, [first, bytes([2] * 16)]),
        lambda: decode_bulk_read(encode_bulk_read([], []), [first]),
    ):
        with pytest.raises(MalformedMessageError):
            decode()
