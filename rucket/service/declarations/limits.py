"""Compares the declared limits of users and accounts with the stored limits."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.service.admin.limits import put_attribute
from rucket.service.declarations.plan import Review, Step

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import DeclaredLimits


def review_limits(context: ServiceContext, user_id: str, declared: DeclaredLimits) -> Review:
    """Returns a step for each missing limit, and a difference for each limit that has changed."""
    review = Review()
    with context.index.snapshot() as snapshot:
        for kind, value in declared.items():
            stored = kind.get(snapshot, user_id)
            if stored is None:
                put = partial(put_attribute, context, kind, user_id, value)
                review.steps.append(Step(f"the setting {kind.name}", put))
            elif stored != value:
                review.differences.append(
                    f"The setting {kind.name} does not match the declaration."
                )
    return review
