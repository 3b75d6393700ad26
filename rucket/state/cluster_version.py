"""The cluster version: the version of the rules of `apply`, placement and messages.

Nodes are upgraded one after the other, and all have to make the same rows of the same log. So new
rules and new kinds of rows of a release count from the command on that raises the cluster version;
the leader proposes it once every node has said that it knows the new one. A server on its own
proposes it at its start. With `storage.finish_upgrades` set to manual, both wait for an operator.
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

OLDEST: Final = 2
"""Of a log that says nothing of it."""

NEWEST: Final = 4
"""The one that this release knows, and all before it. Raised once by every release that has new
rules, or stores something which the one before doesn't know, or would drop: a table, a command, a
field. It is the format_version of the data directory, too.
"""

CLUSTER_VERSION: Final = b"cluster_version"

_U16 = struct.Struct(">H")


def cluster_version(snapshot: Snapshot) -> int:
    """The version of the rules in force."""
    value = snapshot.get(Table.META, CLUSTER_VERSION)
    return OLDEST if value is None else int(_U16.unpack(value)[0])


def require_known(version: int, what: str) -> None:
    """Returns if this release knows the rules of a cluster version.

    Args:
        what: the log or index that says it is in force.

    Raises:
        UnknownFormatError: it doesn't.
    """
    if version > NEWEST:
        raise UnknownFormatError(what, version, NEWEST, "cluster version")


def raise_cluster_version(
    command: RaiseClusterVersion, hlc: int, transaction: Transaction
) -> Outcome:
    """Raises the cluster version, which never goes down.

    Raises:
        UnknownFormatError: this release would break the rules from here on.
    """
    require_known(command.version, "the log")
    current = cluster_version(transaction)
    if command.version > current:
        transaction.put(Table.META, CLUSTER_VERSION, _U16.pack(command.version))
    return Committed(hlc, existed=command.version <= current)
