"""Moves the stored secrets to the first cluster secret, while a node accepts several secrets.

1. Once all nodes have the same secrets, the first node by name encrypts the stored secrets again.
2. That node marks the database, and records the first secret in the index.
3. Each node checks its own rows, and then stops requiring the other secrets at startup.

Every step is derived from the rows and can be repeated, so a crash needs no recovery.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError, S3Error
from rucket.ports.tasks import next_poll
from rucket.service.admin.cluster_secrets import disagreement, secret_statuses
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.resealing import SUCCESSOR, find_stale_secrets, successors
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.commands import NoteStream, ResealSecrets

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.monitoring import Monitoring
    from rucket.service.context import ServiceContext
    from rucket.state.commands import ResealedSecret

POLL_INTERVAL_S: Final = 1.0
SECRETS_PER_COMMAND: Final = 200


class SecretChange:
    """One node's part in a change of the cluster secret.

    Args:
        secret_ids: The node's secrets, starting with the secret that it uses.
        register_secret: Stores the first secret's fingerprint in the database. This call blocks.
        release: Lets the node start with only its first secret. This call blocks.
    """

    def __init__(
        self,
        context: ServiceContext,
        monitoring: Monitoring,
        secret_ids: Sequence[str],
        register_secret: Callable[[], None],
        release: Callable[[], None],
    ) -> None:
        self._context = context
        self._monitoring = monitoring
        self._secret_ids = secret_ids
        self._claim_database = register_secret
        self._release = release
        self._settled_epoch: int | None = None

    async def run(self) -> NoReturn:
        """Calls `step` periodically."""
        error_reporter = RateLimitedErrorReporter("cluster secret", self._context.clock)
        while True:
            try:
                await self.step()
            except OperatingError as error:
                error_reporter.report(error)
            except S3Error as error:
                error_reporter.report(OperatingError(str(error)))
            await next_poll(self._context.tasks, POLL_INTERVAL_S)

    async def step(self) -> None:
        """Does whatever is possible now.

        Raises:
            OperatingError, S3Error: The cluster, the database or the disk is unavailable.
        """
        context, index = self._context, self._context.index
        if index.read(authorization_epoch) == self._settled_epoch and self._is_recorded():
            return  # Every write of a secret advances the epoch.
        statuses = await secret_statuses(context, self._monitoring)
        if disagreement(statuses):
            return
        if context.cluster is not None:
            await context.cluster.read_barrier()
        epoch = index.read(authorization_epoch)
        stale = await index.query(find_stale_secrets, context.settings.sealing_key, context.random)
        is_coordinator = self._monitoring.nodes()[0] == min(statuses)
        if stale.resealed:
            if is_coordinator:
                await self._reseal(stale.resealed)
            return
        if is_coordinator:
            await self._record()
        if self._is_recorded():
            await context.commits.sync()  # A power failure must not restore the earlier rows.
            await context.tasks.run_blocking(self._release)
            self._settled_epoch = epoch

    async def _reseal(self, secrets: Sequence[ResealedSecret]) -> None:
        context = self._context
        for start in range(0, len(secrets), SECRETS_PER_COMMAND):
            batch = tuple(secrets[start : start + SECRETS_PER_COMMAND])
            committed(await context.commits.commit(ResealSecrets(new_commit_id(context), batch)))

    async def _record(self) -> None:
        context = self._context
        await context.tasks.run_blocking(self._claim_database)
        if not self._is_recorded():
            notes = tuple(SUCCESSOR[it].update(self._secret_ids[0]) for it in self._secret_ids)
            command = NoteStream(new_commit_id(context), SUCCESSOR.stream, None, notes)
            committed(await context.commits.commit(command))

    def _is_recorded(self) -> bool:
        noted = self._context.index.read(successors)
        return all(noted.get(each) == self._secret_ids[0] for each in self._secret_ids)
