"""Converts stored users to the current record format after an upgrade
(`rucket.state.rules.user_conversion`).
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError
from rucket.model.names import ID_SIZE_BYTES
from rucket.state.commands import ConvertUsers
from rucket.state.rules.user_conversion import has_users_to_convert
from rucket.upgrade.completion import POLL_INTERVAL_S, is_upgraded

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.commits import Committer
    from rucket.ports.index import IndexReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks

_logger = logging.getLogger(__name__)


async def finish_user_conversion(
    tasks: Tasks,
    store: Committer,
    index: IndexReader,
    random: Random,
    is_leader: Callable[[], bool],
) -> None:
    """Commits conversion batches while this node is the leader, until all users are converted."""
    has_warned = False
    while not index.read(is_upgraded):
        if index.read(has_users_to_convert) and is_leader():
            try:
                await store.commit(ConvertUsers(random.token_bytes(ID_SIZE_BYTES)))
                continue
            except OperatingError as error:
                if not has_warned:
                    _logger.warning(
                        "Requests must wait, because users cannot be converted to the new format. "
                        "The conversion will be retried: %s",
                        error,
                    )
                has_warned = True
        await tasks.sleep(POLL_INTERVAL_S)
