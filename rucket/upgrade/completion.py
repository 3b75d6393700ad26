"""Decides whether a store may serve requests and run jobs.

A store is *upgraded* once it has at least the cluster version of the previous release, and the rows
of older versions have been converted. The rest of the server relies on that. An empty index also
counts as not upgraded, until it has applied the command that sets the first version.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.state.cluster_version import PREVIOUS_CLUSTER_VERSION, cluster_version
from rucket.state.rules.user_conversion import has_users_to_convert

if TYPE_CHECKING:
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.ports.tasks import Tasks

POLL_INTERVAL_S: Final = 0.05


def is_upgraded(snapshot: Snapshot) -> bool:
    """Returns whether the index has applied all commands that must precede requests and jobs."""
    has_version = cluster_version(snapshot) >= PREVIOUS_CLUSTER_VERSION
    return has_version and not has_users_to_convert(snapshot)


async def await_upgrade(tasks: Tasks, index: IndexReader) -> None:
    """Waits until the index is upgraded. The node process logs the reason for a long wait."""
    while True:
        with suppress(OperatingError):  # The node process reports an unreadable index.
            if index.read(is_upgraded):
                return
        await tasks.sleep(POLL_INTERVAL_S)
