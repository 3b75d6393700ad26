"""The port through which the service layer commits commands and receives their outcomes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from rucket.model.records import Record


class Committer(Protocol):
    """Submits commands from within the node process."""

    async def commit(self, command: Record) -> Record:
        """See `Commits.commit`."""
        ...


class Commits(Protocol):
    """Submits commands from a gateway to the log."""

    async def commit(self, command: Record) -> Record:
        """Commits `command` and returns its outcome (`rucket.state.commands`,
        `rucket.state.outcomes`).

        On return, the command is durable, as defined by `rucket.store.sync_strategy`, and is
        visible in every later index snapshot. A command that is retried with the same commit ID is
        applied only once and returns the original outcome.

        Raises:
            StorageFullError: there is no space for the commit. The command was not applied.
            DeviceUnavailableError: the log's disk rejects writes. The command was not applied.
            OverloadedError: too many commands are queued. The command was not applied.
            MajorityLostError: the cluster has no leader. The command was not applied.
            CommitUnknownError: the outcome is unknown. Once the command may have reached a log,
                every failure is reported this way, including a refused retry.
        """
        ...

    async def sync(self) -> None:
        """Waits until everything in the index at the time of the call is durable.

        Returns immediately if the server is configured to sync every commit before acknowledging
        it.

        Raises:
            CommitUnknownError: the request timed out.
        """
        ...

    async def ready(self) -> bool:
        """Whether a commit would be accepted now."""
        ...
