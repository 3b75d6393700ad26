"""Reports the declared access that is not in force, and notices when an operator has ended that."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError
from rucket.ports.tasks import next_change_poll
from rucket.service.audit.changes import server_task
from rucket.service.declarations.access.deciding import Decision
from rucket.service.declarations.access.enforcing import settle_access
from rucket.service.declarations.region_requests import for_restrictions
from rucket.state.access.authorization_epoch import authorization_epoch

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import Declarations

SUPERSEDED: Final = "a file with an earlier value"
DIFFERENT: Final = "a different stored value"
CONTESTED: Final = "a name that two regions claim"
_POLL_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


def unmet_declarations(decision: Decision) -> dict[str, str]:
    """Returns the cause for each item that is not fully in force, by the item's title."""
    causes = {}
    for key, record in decision.records.items():
        if key in decision.contested:
            causes[decision.item(key).title] = CONTESTED
        elif not record.is_settled and not decision.is_agreed(key):
            is_superseded = record.is_held and bool(record.fingerprint)
            causes[decision.item(key).title] = SUPERSEDED if is_superseded else DIFFERENT
        elif decision.is_superseded(key):
            causes[decision.item(key).title] = SUPERSEDED
    return causes


async def check_access(
    context: ServiceContext, declarations: Declarations, node: str = ""
) -> dict[str, str]:
    """Ends the limits that are no longer needed, and returns `unmet_declarations`.

    Raises:
        OperatingError: The node cannot read or commit now. The call can be repeated.
    """
    context = for_restrictions(context)
    decision = Decision(context, declarations, node)
    with server_task("ApplyDeclarations"):
        await settle_access(context, decision)
    return unmet_declarations(decision)


async def watch_access(
    context: ServiceContext,
    declarations: Declarations,
    node: str,
    report: Callable[[Mapping[str, str]], None],
) -> NoReturn:
    """Calls `check_access` after each change to a bucket or an identity."""
    checked_epoch, reported = None, dict[str, str]()
    while True:
        try:
            if (epoch := context.index.read(authorization_epoch)) != checked_epoch:
                causes = await check_access(context, declarations, node)
                for title, cause in sorted(causes.items() - reported.items()):
                    _logger.warning(
                        "The declaration of %s is not fully in force because of %s. Run `rucket "
                        "admin problems` for the next steps.",
                        title,
                        cause,
                    )
                report(causes)
                checked_epoch, reported = epoch, causes
        except OperatingError as error:
            _logger.debug("The declared access could not be checked: %s", error)
        await next_change_poll(context.tasks, _POLL_INTERVAL_S)
