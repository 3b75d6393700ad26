"""A damaged replica or fragment stays in use until its replacement is durable."""

import pytest

from rucket.model.errors import CorruptionError
from tests.unit.cluster.blobs.damaged_holder import (
    DATA,
    REPLICAS,
    Holder,
    store_fragments,
)
from tests.unit.cluster.loopback_cluster import damage, read, running_cluster, write


@pytest.mark.parametrize("offset", [1000, 700_000])
def test_a_fragment_stays_readable_and_supplies_its_own_repair(tmp_path, offset):
    with running_cluster(tmp_path, 4) as cluster:
        holder = Holder(cluster, tmp_path)
        blob_id = store_fragments(holder)
        fragment = read(holder.own, blob_id)
        cluster.nodes[0].stop()
        damage(cluster.nodes[1], blob_id, len(fragment) - 1)
        damage(holder.node, blob_id, offset)

        holder.scrub()
        assert read(cluster.blobs[2], blob_id) == DATA
        holder.repair()

        assert read(holder.own, blob_id) == fragment
        assert not (holder.directory / blob_id.hex()).read_bytes().startswith(fragment)


def test_replicas_that_are_all_damaged_in_different_blocks_repair_each_other(tmp_path):
    with running_cluster(tmp_path, 3, REPLICAS) as cluster:
        holder, blob_id = Holder(cluster, tmp_path), write(cluster.blobs[-1], DATA)
        holder.refer_to(blob_id)
        cluster.nodes[0].stop()
        damage(cluster.nodes[1], blob_id, 100)
        damage(holder.node, blob_id, 1_200_000)

        holder.scrub()
        assert read(cluster.blobs[1], blob_id) == DATA
        holder.repair()

        assert read(holder.own, blob_id) == DATA


def test_a_damaged_record_in_a_segment_does_not_hide_its_replacement(tmp_path):
    data = DATA[:9000]
    with running_cluster(tmp_path, 3, REPLICAS) as cluster:
        holder, blob_id = Holder(cluster, tmp_path), write(cluster.blobs[-1], data)
        holder.refer_to(blob_id, len(data))
        with next(holder.node.directory.rglob("*.seg")).open("r+b") as segment:
            segment.seek(segment.read(100_000).index(data))
            segment.write(b"damage")

        holder.scrub()
        holder.repair()

        assert read(holder.own, blob_id) == data


def test_a_replacement_resumes_after_a_restart(tmp_path):
    with running_cluster(tmp_path, 3, REPLICAS) as cluster:
        holder, blob_id = Holder(cluster, tmp_path), write(cluster.blobs[-1], DATA)
        holder.refer_to(blob_id)
        damage(holder.node, blob_id, 200_000)
        holder.scrub()

        holder.repairer = holder.start()
        holder.scrubber()._load()
        holder.repair()

        assert read(holder.own, blob_id) == DATA


def test_a_fragment_that_cannot_be_rebuilt_is_kept_and_reported(tmp_path):
    with running_cluster(tmp_path, 4) as cluster:
        holder = Holder(cluster, tmp_path)
        blob_id = store_fragments(holder)
        for server in cluster.nodes[1:]:
            damage(server, blob_id, 700_000)

        holder.scrub()
        holder.repair()

        assert holder.unrecoverable == [blob_id]
        assert holder.own.head_of(blob_id, 100) is not None
        with pytest.raises(CorruptionError):
            read(holder.own, blob_id)

        damage(cluster.nodes[1], blob_id, 700_000)  # Undoes the damage.
        holder.run()
        assert read(holder.own, blob_id)
