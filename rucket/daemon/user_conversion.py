"""Converts stored users to the current record format after an upgrade
(`rucket.state.rules.user_conversion`).
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.names import ID_SIZE_BYTES
from rucket.state.commands import ConvertUsers
from rucket.state.iam.indexing import supports_iam_records
from rucket.state.rules.user_conversion import has_users_to_convert

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.commits import Committer
    from rucket.ports.index import IndexReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks

_POLL_INTERVAL_S: Final = 1.0
_PAUSE_S: Final = 0.1
"""The pause between batches, which leaves time to apply client commands."""

_logger = logging.getLogger(__name__)


async def finish_user_conversion(
    tasks: Tasks,
    store: Committer,
    index: IndexReader,
    random: Random,
    is_leader: Callable[[], bool],
) -> None:
    """Commits conversion batches while this node is the leader, until all users are converted."""
    while True:
        with index.snapshot() as snapshot:
            has_started, has_work = supports_iam_records(snapshot), has_users_to_convert(snapshot)
        if has_started and not has_work:
            return
        pause_s = _POLL_INTERVAL_S
        if has_work and is_leader():
            try:
                await store.commit(ConvertUsers(random.token_bytes(ID_SIZE_BYTES)))
                pause_s = _PAUSE_S
            except OperatingError as error:
                _logger.debug(
                    "Users cannot be converted to the new format at the moment. The conversion "
                    "will be retried: %s",
                    error,
                )
        await tasks.sleep(pause_s)
