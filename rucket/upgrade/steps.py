"""The conversions that a node runs after its store is upgraded, and before it starts any job.

To add a conversion, write a module in this package and list its function in `STEPS`. A step runs on
every node at every start, so it must return quickly if nothing is left to convert. It must also be
safe to repeat after a crash at any point, and while other nodes run the same step.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.datadir.data_directory import DataDirectory
    from rucket.service.context import ServiceContext

    Step = Callable[[ServiceContext, DataDirectory], Awaitable[None]]

STEPS: Final[Sequence[Step]] = ()

_RETRY_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


async def run_steps(
    context: ServiceContext, directory: DataDirectory, steps: Sequence[Step] = STEPS
) -> None:
    """Runs the steps in order. A step that raises `OperatingError` is retried until it succeeds."""
    for step in steps:
        logged = ""
        while True:
            try:
                await step(context, directory)
                break
            except OperatingError as error:
                if str(error) != logged:
                    logged = str(error)
                    _logger.warning(
                        "background jobs cannot start, because the data of an earlier release "
                        "cannot be converted yet (will retry): %s",
                        error,
                    )
            await context.tasks.sleep(_RETRY_INTERVAL_S)
