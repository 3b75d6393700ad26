"""What has to be true of several regions once all is well again: they show the same, and nothing is
lost that somebody was told is there.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any

import msgspec
from zstandard import ZstdDecompressor

from rucket.model.names import BlobId
from rucket.ports.index import Table
from rucket.state.rows import BUCKET, CONFLICT, CONTENT, OBJECT, bucket_prefix, prefix_end
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.copies import without_copies
from rucket.state.versions.object_versions import name_of
from tests.simulation.final_checks import RowsDisagreeError
from tests.simulation.product.conflicts.revocations import identities
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import Content, ObjectMetadata, VersionName
    from rucket.ports.blobs import Blobs
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from tests.simulation.product.conflicts.deployment import WitnessedServer

_ROW_COUNT_MAX = 100_000


class RegionsDisagreeError(SimulationError):
    """Two regions show something else."""


class WriteLostError(SimulationError):
    """What somebody has written is gone, and nobody who knew of it removed it."""


def shown(gateway: ServiceContext) -> dict[str, Any]:
    """What clients see in a region: users, buckets with their settings, and versions with their
    bytes. Blocks.
    """
    found: dict[str, Any] = {}
    with gateway.index.snapshot() as snapshot:
        found |= {f"user {subject}": value for subject, value in identities(snapshot).items()}
        for _, value in snapshot.scan(Table.BUCKETS, b"", None, _ROW_COUNT_MAX):
            bucket = BUCKET.decode(value)
            state = bucket_state(snapshot, bucket.name)
            assert state is not None, "it was listed"
            documents = dict(sorted(bucket.configurations.items()))
            alone = msgspec.structs.replace(bucket, bucket_id=0, configurations=documents)
            found[f"bucket {bucket.name}"] = msgspec.structs.replace(state, bucket=alone)
            prefix = bucket_prefix(bucket.bucket_id)
            for table in (Table.OBJECTS, Table.OBJECT_VERSIONS):
                for key, row in snapshot.scan(table, prefix, prefix_end(prefix), _ROW_COUNT_MAX):
                    place = f"{table.name} {bucket.name} {key[len(prefix) :]!r}"
                    whole = snapshot.get_with_attachment(table, key)
                    assert whole is not None, "it was listed"
                    digest = _digest(gateway.blobs, CONTENT.decode(whole[1]))
                    found[place] = _as_elsewhere(OBJECT.decode(row)), digest
    return found


def _as_elsewhere(metadata: ObjectMetadata) -> ObjectMetadata:
    """A version without what is each region's own."""
    return msgspec.structs.replace(without_copies(metadata), placement_group=0, arrived_hlc=0)


def _digest(blobs: Blobs, content: Content) -> str:
    digest = hashlib.sha256(content.inline or b"")
    for extent in content.extents:
        try:
            reader = blobs.open(BlobId(extent.blob_id))
        except FileNotFoundError as error:
            raise RowsDisagreeError(f"a version lacks its bytes: {error}") from error
        try:
            data = reader.read(extent.offset, extent.size_bytes)
            if extent.compression is not None:  # Each region compresses on its own.
                data = ZstdDecompressor().stream_reader(data, read_across_frames=True).read()
            digest.update(data)
        finally:
            reader.close()
    return digest.hexdigest()


def difference(views: Mapping[str, Mapping[str, Any]]) -> str:
    """Something that isn't the same everywhere; empty if all is."""
    places = sorted({place for view in views.values() for place in view})
    for place in places:
        entries = {name: view.get(place) for name, view in views.items()}
        if len({repr(entry) for entry in entries.values()}) > 1:
            return f"{place}: " + "; ".join(f"{name}: {entry}" for name, entry in entries.items())
    return ""


def check_nothing_lost(
    regions: Sequence[WitnessedServer], gateways: Sequence[ServiceContext]
) -> int:
    """Looks for every version that was ever made, where that was; says how many are conflicts.
    Others needn't keep what has lost: who hears of it after what came later never knew it.

    Raises:
        WriteLostError: one isn't there, and was neither replaced nor removed by who had seen it.
    """
    replaced = {name for region in regions for name in region.region_witness.replaced}
    conflict_count = 0
    for region, gateway in zip(regions, gateways, strict=True):
        with gateway.index.snapshot() as snapshot:
            versions, conflicts = _versions(snapshot), _conflicts(snapshot)
        conflict_count += len(conflicts)
        for name, metadata in region.region_witness.made.items():
            if name in replaced or name in versions or name in conflicts:
                continue
            if metadata.is_delete_marker and metadata.is_null_version:
                continue  # who deletes loses nothing
            raise WriteLostError(f"{region.name} has lost {metadata}")
    return conflict_count


def _versions(snapshot: Snapshot) -> set[VersionName]:
    return {
        name_of(OBJECT.decode(value))
        for table in (Table.OBJECTS, Table.OBJECT_VERSIONS)
        for _, value in snapshot.scan(table, b"", None, _ROW_COUNT_MAX)
    }


def _conflicts(snapshot: Snapshot) -> set[VersionName]:
    """Those that are kept."""
    rows = snapshot.scan(Table.CONFLICTS, b"", None, _ROW_COUNT_MAX)
    conflicts = [CONFLICT.decode(value) for _, value in rows]
    return {name_of(conflict.metadata) for conflict in conflicts if conflict.is_hidden}
