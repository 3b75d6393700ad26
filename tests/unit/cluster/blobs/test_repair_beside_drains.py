"""Repair shares a node's files with drains, the quarantine and a tight space budget."""

from dataclasses import replace

import pytest

from rucket import blob_deletion
from rucket.cluster.blobs import surplus_deletion
from rucket.cluster.blobs.replica_repair import ReplicaRepairer
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.store.blobs.evacuation.draining import copy_blob
from rucket.store.blobs.failover_readers import UNREADABLE
from tests.unit.cluster.blobs.damaged_holder import (
    DATA,
    REPLICAS,
    Holder,
    store_fragments,
)
from tests.unit.cluster.blobs.slot_store import running_store
from tests.unit.cluster.loopback_cluster import damage, read, running_cluster, write


def test_repair_stores_no_fragment_between_the_comparison_and_the_deletion_of_a_drain(
    tmp_path, monkeypatch
):
    with running_store(tmp_path) as store:
        blob_id, own, keeper = store.put(), store.nodes[0].own, store.keepers[0]
        file_id = slot_ids(blob_id)[0]
        fragment, source, stored = read(own, file_id), own.holder_of(file_id), []

        def repair_instead_of_deleting(*_):
            own.delete(file_id)
            keeper.repairer.queue_repair(file_id)
            for _ in range(20):
                keeper.repairer.step()
            stored.append(own.head_of(file_id, 1) is not None)

        monkeypatch.setattr(blob_deletion, "remove_device_copies", repair_instead_of_deleting)
        list(copy_blob(own, source, file_id, len(fragment), lambda at, n: fragment[at : at + n]))

        assert stored == [False]
        store.repair()
        assert store.census(blob_id).count() == 12


def test_an_unreadable_fragment_counts_only_if_the_blob_is_complete(tmp_path):
    with running_store(tmp_path) as store:
        file_ids, keeper = slot_ids(store.put()), store.keepers[0]
        arguments = keeper.own, keeper.members, keeper.clock, file_ids[0], UNREADABLE
        assert surplus_deletion.is_counted(*arguments)
        assert not surplus_deletion.is_surplus(keeper.own, keeper.members, file_ids[0])

        store.nodes[1].own.delete(file_ids[1])

        assert not surplus_deletion.is_counted(*arguments)


def test_a_blob_that_cannot_lose_a_node_is_repaired_on_a_nearly_full_disk(tmp_path):
    with running_store(tmp_path) as store:
        blob_id, keeper = store.put(), store.keepers[0]
        keeper.own.delete(slot_ids(blob_id)[0])
        assert store.census(blob_id).spare_count == 3
        keeper.available_bytes = 0

        keeper.run()

        assert store.census(blob_id).count() == 12


@pytest.mark.parametrize("is_coded", [True, False])
def test_repair_uses_the_intact_blocks_of_a_quarantined_file(tmp_path, is_coded):
    cluster = running_cluster(tmp_path, 4) if is_coded else running_cluster(tmp_path, 3, REPLICAS)
    with cluster as cluster:
        holder = Holder(cluster, tmp_path)
        blob_id = store_fragments(holder) if is_coded else write(cluster.blobs[-1], DATA)
        holder.refer_to(blob_id)
        intact = read(holder.own, blob_id)
        damage(holder.node, blob_id, 1000)
        holder.quarantine.isolate(blob_id, b"{}")
        cluster.nodes[0].own.delete(blob_id)
        damage(cluster.nodes[1], blob_id, len(intact) - 1)
        ports = replace(holder.repairer._ports, reinstate=holder.quarantine.reinstate)
        holder.repairer = ReplicaRepairer(ports)

        for _ in range(3):
            holder.clock.now_ms += 60_000
            holder.repair()

        assert read(holder.own, blob_id) == intact
