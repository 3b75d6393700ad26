"""The cluster version, which selects the rules for `apply`, placement and messages.

During a rolling upgrade, all nodes must derive the same rows from the same log. A release's new
rules and row types therefore take effect only with the command that raises the cluster version. The
leader proposes that command once every node has reported support for the new version. A standalone
server proposes it at startup. If `storage.finish_upgrades` is set to manual, both wait for an
operator. A new store, and a store that is older than the previous release, never wait
(`rucket.upgrade.version_raising`).
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.errors import UnknownFormatError
from rucket.ports.index import Table
from rucket.state.outcomes import Committed

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import RaiseClusterVersion
    from rucket.state.outcomes import Outcome

OLDEST_CLUSTER_VERSION: Final = 2
"""The version at the start of every log, which applies until a command raises it."""

NEWEST_CLUSTER_VERSION: Final = 10
"""The newest cluster version that this release supports.

Increment this in every release that changes the rules, or that stores a table, command or field
that the previous release would not understand or would drop. This number is also the
`format_version` of the data directory.
"""

PREVIOUS_CLUSTER_VERSION: Final = NEWEST_CLUSTER_VERSION - 1
"""The cluster version of the previous release. No request or job ever sees an older version."""

CLUSTER_VERSION: Final = b"cluster_version"

_U16 = struct.Struct(">H")


def cluster_version(snapshot: Snapshot) -> int:
    """Returns the active cluster version."""
    value = snapshot.get(Table.META, CLUSTER_VERSION)
    return OLDEST_CLUSTER_VERSION if value is None else int(_U16.unpack(value)[0])


def require_supported_version(version: int, source: str) -> None:
    """Checks that this release supports a cluster version.

    Args:
        source: The name of the log or index that uses the version, for the error message.

    Raises:
        UnknownFormatError: The version is newer than this release supports.
    """
    if version > NEWEST_CLUSTER_VERSION:
        raise UnknownFormatError(source, version, NEWEST_CLUSTER_VERSION, "cluster version")


def raise_cluster_version(
    command: RaiseClusterVersion, hlc: int, transaction: Transaction
) -> Outcome:
    """Raises the cluster version. The version never decreases.

    Raises:
        UnknownFormatError: This release does not support the new version.
    """
    require_supported_version(command.version, "the log")
    current = cluster_version(transaction)
    if command.version > current:
        transaction.put(Table.META, CLUSTER_VERSION, _U16.pack(command.version))
    return Committed(hlc, existed=command.version <= current)
