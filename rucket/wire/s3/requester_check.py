"""Authenticates a request again after its body has been received.

An operation authorizes a request before it reads the body, and the client controls how long the
body takes to arrive. Without this check, a client could hold a request open and complete it after a
revocation. Object uploads use `rucket.service.s3.reauthorization` instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import ServiceUnavailable
from rucket.state.access.authorization_epoch import authorization_epoch

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.authentication import Authenticated


def confirm_requester(
    context: ServiceContext,
    epoch: int,
    requester: Requester,
    authenticate: Callable[[], Authenticated],
) -> None:
    """Checks that the request's credentials still belong to the same requester, and that the
    requester's policies have not changed.

    Args:
        epoch: The authorization epoch before the request was authenticated.

    Raises:
        ServiceUnavailable: The signer's permissions have changed. Clients retry after this error.
        S3Error: The credentials are no longer valid.
    """
    if context.index.read(authorization_epoch) != epoch and authenticate().requester != requester:
        raise ServiceUnavailable(
            "Your permissions changed while the request was being received. Send it again."
        )
