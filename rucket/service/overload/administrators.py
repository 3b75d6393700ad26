"""Decides who may use the reserves of a gateway's limits."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.authorization.admin_actions import allows_admin_actions, is_in_root_account

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceSettings


def is_administrator(settings: ServiceSettings, requester: Requester) -> bool:
    """Returns whether a requester is the root user, or has policies that name an admin action.

    The result grants no permission, so conditions and Deny statements are not evaluated.
    """
    if requester.is_root:
        return True
    if not is_in_root_account(settings, requester):
        return False
    layers = list(requester.limits)
    if requester.identity is not None:
        layers.append(requester.identity.policies)
    return bool(layers) and all(
        any(allows_admin_actions(policy.document) for policy in layer) for layer in layers
    )
