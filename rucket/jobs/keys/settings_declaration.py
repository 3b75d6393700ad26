"""Prepares the shared settings that a node declares together with its master keys."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import SHARED_SETTINGS_VERSION
from rucket.ports.monitoring import Severity
from rucket.service.admin.settings_problems import settings_problems
from rucket.service.settings_checks.key_evidence import KmsKeyTrial, is_sealing_key_disproved
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import DeclaredSettings
from rucket.state.keys.shared_settings import (
    SEALING_KEY,
    differences,
    kms_key_name,
    kms_setting,
    shared_settings,
)

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

BATCHES_PER_STEP: Final = 10

_logger = logging.getLogger(__name__)


class SettingsDeclaration:
    """Tries the keys that are not in force on the stored data, once after each start.

    The trial also runs before an upgrade is finalized, so that its result is ready by then.
    """

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._trial: KmsKeyTrial | None = None
        self._is_sealing_key_disproved = False
        self._logged: set[str] = set()

    @property
    def has_work(self) -> bool:
        """Whether `step` should be called again without a pause."""
        return self._trial is not None and bool(self._trial.unchecked)

    async def step(self) -> DeclaredSettings | None:
        """Continues the trial, and returns the settings to declare, if any.

        Raises:
            OperatingError: The cluster has no majority, or the index is unreadable.
        """
        context, values = self._context, self._context.settings.shared_values
        stored = context.index.read(shared_settings)
        if not values and not stored.by_node:
            return None  # This server has never had a KMS key.
        trial = self._trial = self._trial or await self._start_trial()
        for _ in range(BATCHES_PER_STEP):
            if trial.unchecked:
                await trial.step()
        if context.index.read(cluster_version) < SHARED_SETTINGS_VERSION:
            return None
        disproved = [SEALING_KEY] if self._is_sealing_key_disproved else []
        return DeclaredSettings(
            dict(values),
            unchecked=tuple(map(kms_setting, sorted(trial.unchecked))),
            disproved=(*disproved, *map(kms_setting, sorted(trial.disproved))),
        )

    async def _start_trial(self) -> KmsKeyTrial:
        context, values = self._context, self._context.settings.shared_values
        if context.cluster is not None:
            await context.cluster.read_barrier()  # A stale index lacks the newest evidence.
        differing = differences(values, context.index.read(shared_settings).in_force)
        if SEALING_KEY in differing and SEALING_KEY in values:
            self._is_sealing_key_disproved = await context.index.query(
                is_sealing_key_disproved, context.settings.sealing_key
            )
        return KmsKeyTrial(context, filter(None, map(kms_key_name, differing)))

    def log_problems(self) -> None:
        """Logs each new difference, because the root key may not work on a node that differs."""
        problems = [each for each in settings_problems(self._context) if each.is_confirmed]
        for each in problems:
            if each.summary not in self._logged:
                level = logging.ERROR if each.severity is Severity.CRITICAL else logging.WARNING
                _logger.log(
                    level, "a shared setting differs: %s. %s", each.summary, each.description
                )
        self._logged = {each.summary for each in problems}
