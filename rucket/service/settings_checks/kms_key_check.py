"""Tries a KMS key on the stored objects when its fingerprint is no evidence.

The store has no fingerprints until an upgrade is finalized. A region records only its own keys, and
the objects of the other regions arrive later.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError, ServiceUnavailable
from rucket.service.settings_checks.key_evidence import KmsKeyTrial
from rucket.service.shared_work import SharedWork

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_WAIT_S: Final = 3.0

_logger = logging.getLogger(__name__)


class KmsKeyCheck:
    """The trials of one process. The first upload with a key starts the trial of that key."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._trials: dict[str, tuple[KmsKeyTrial, SharedWork]] = {}

    async def require(self, name: str, *, is_in_force: bool) -> None:
        """Raises ServiceUnavailable unless the key may encrypt new data.

        Args:
            is_in_force: Whether the key matches its fingerprint. Such a key is usable during a long
                trial, unless it has failed on an object.
        """
        if name not in self._trials:
            trial = KmsKeyTrial(self._context, [name])
            run = partial(self._run, name, trial)
            self._trials[name] = trial, SharedWork(self._context.tasks, "try KMS key", run)
        trial, work = self._trials[name]
        if trial.unchecked and not (is_in_force and work.is_running):
            await work.wait(_WAIT_S)
        if trial.disproved:
            raise ServiceUnavailable(
                "This node's key in storage.encryption.kms_keys decrypts none of the objects that "
                "are encrypted under its name. Restart the node with the key of those objects."
            )
        if trial.unchecked and (trial.failed or not is_in_force):
            raise ServiceUnavailable(
                "This node is checking the KMS key against the stored objects. Please try again."
            )

    async def _run(self, name: str, trial: KmsKeyTrial) -> None:
        try:
            if self._context.cluster is not None:
                await self._context.cluster.read_barrier()  # A stale index lacks evidence.
            while trial.unchecked:
                await trial.step()
        except OperatingError as error:  # The next upload continues the trial.
            _logger.debug("cannot check the KMS key %s yet: %s", name, error)
        if trial.disproved:
            _logger.error(
                "the KMS key %s decrypts none of the objects under its name. Uploads with it "
                "get 503. Give storage.encryption.kms_keys the same value on all nodes and in all "
                "regions, and restart",
                name,
            )
            if (note_failure := self._context.encryption.note_kms_failure) is not None:
                await self._context.tasks.run_blocking(note_failure, name)
