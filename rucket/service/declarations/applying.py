"""Creates the declared items that are missing, and applies the declared access that has changed.

Each item is compared with the index, and every command leaves a consistent state. A restart after a
crash therefore completes the work, and nodes can start concurrently.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import S3Error
from rucket.service.audit.changes import server_task
from rucket.service.declarations.access.deciding import Decision
from rucket.service.declarations.access.enforcing import (
    enforce_access,
    record_access,
    settle_access,
)
from rucket.service.declarations.buckets import review_bucket
from rucket.service.declarations.identities import review_group, review_policy, review_user
from rucket.service.declarations.limits import review_limits
from rucket.service.declarations.plan import catch_up
from rucket.service.declarations.region_requests import for_restrictions
from rucket.service.identity.users import find_requester

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import Declarations, Review

_ROUNDS_MAX: Final = 8
"""The maximum number of times that an item is compared with the stored state.

An extra round is needed whenever another node commits a step first.
"""

_logger = logging.getLogger(__name__)


async def apply_declarations(
    context: ServiceContext, declarations: Declarations, node: str = ""
) -> None:
    """Applies the declarations, and logs the items that differ or cannot be created.

    Args:
        node: The name of this node in its cluster.

    Raises:
        OperatingError: The node cannot read or commit now. The call can be repeated.
    """
    await catch_up(context)
    with server_task("ApplyDeclarations"):
        decision = await record_access(context, declarations, node, is_caught_up=True)
        current = decision.current_declarations()
        # A replaced key must make room for its successor.
        await enforce_access(context, decision, may_widen=True, kind="key/")
        # Changed attachments and policies can name new identities.
        for title, review in _items(context, replace(current, buckets=())):
            await _apply(context, title, review, is_final=False)
        for _ in range(2):  # One setting of a bucket can forbid another until it has changed too.
            await enforce_access(context, decision, may_widen=True)
        for title, review in _items(context, current):
            await _apply(context, title, review, is_final=True)
        await settle_access(context, decision)


async def restrict_access(context: ServiceContext, declarations: Declarations, node: str) -> None:
    """Applies the restrictions in the declarations, which cannot undo another region's revocation.

    Raises:
        OperatingError: The node cannot read or commit now. The call can be repeated.
    """
    context = for_restrictions(context)
    await catch_up(context)
    with server_task("ApplyDeclarations"):
        decision = await record_access(context, declarations, node, is_caught_up=False)
        await enforce_access(context, decision, may_widen=False)
        await settle_access(context, decision)


def is_anything_missing(
    context: ServiceContext, declarations: Declarations, node: str = ""
) -> bool:
    """Returns whether `apply_declarations` might create an item or widen any access."""
    decision = Decision(context, declarations, node)
    if any(not (each.is_settled or each.is_held) for each in decision.records.values()):
        return True
    try:
        return any(review().steps for _, review in _items(context, decision.current_declarations()))
    except S3Error:
        return True


def _items(
    context: ServiceContext, declarations: Declarations
) -> list[tuple[str, Callable[[], Review]]]:
    """Returns each item's title and comparison function, in dependency order."""
    root = find_requester(context, context.settings.users[0].name)
    assert root is not None, "the first configured user is the root user"
    return [
        *(
            (
                f"account {each.name}",
                partial(review_limits, context, each.canonical_id, each.limits),
            )
            for each in declarations.accounts
        ),
        *(
            (f"policy {each.name}", partial(review_policy, context, root, each))
            for each in declarations.policies
        ),
        *(
            (f"group {each.name}", partial(review_group, context, root, each))
            for each in declarations.groups
        ),
        *(
            (f"user {each.name}", partial(review_user, context, root, each))
            for each in declarations.users
        ),
        *(
            (f"bucket {each.name}", partial(review_bucket, context, root, each))
            for each in declarations.buckets
        ),
    ]


async def _apply(
    context: ServiceContext, title: str, review_item: Callable[[], Review], *, is_final: bool
) -> None:
    await context.tasks.sleep(0)
    reason = "Concurrent requests keep modifying the item."
    for _ in range(_ROUNDS_MAX):
        try:
            review = review_item()
            for step in review.steps:
                await step.commit()
                _logger.info("Declared %s: created %s.", title, step.subject)
        except S3Error as error:
            reason = str(error)
        else:
            if not review.steps:
                for difference in review.differences if is_final else ():
                    _logger.warning(
                        "The existing %s differs from its declaration in the settings and was "
                        "left unchanged. %s Update the declaration, or apply the declared values "
                        "through the API.",
                        title,
                        difference,
                    )
                return
        await catch_up(context)
    if not is_final:
        return
    _logger.error(
        "The declared %s could not be fully created. Fix the problem and restart the server. "
        "Cause: %s",
        title,
        reason,
    )
