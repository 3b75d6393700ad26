"""Records that a peer below cluster version 5 cannot enforce groups and permissions boundaries."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.feature_versions import IAM_VERSION
from rucket.service.region_support import LACKS_IAM
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION
from rucket.state.iam.indexing import supports_iam_records

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.commands import StreamNote


def iam_support_note(snapshot: Snapshot, stream: str, peer_version: int) -> StreamNote | None:
    """Returns the note that the stream to a peer must store, or None if its note is current."""
    # A new cluster has the oldest version only for the moments before it raises the version.
    is_behind = OLDEST_CLUSTER_VERSION < peer_version < IAM_VERSION
    is_behind = is_behind and supports_iam_records(snapshot)
    if is_behind == LACKS_IAM.exists(snapshot, stream):
        return None
    return LACKS_IAM.update(b"1") if is_behind else LACKS_IAM.deletion()
