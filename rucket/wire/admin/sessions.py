"""The admin API that revokes temporary credentials."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.service.sessions import revocation

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


class Revocation(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """Selects the sessions to revoke. If `subject` is set, only that subject's sessions from the
    given issuer are selected.
    """

    access_key_id: str | None = None
    user: str | None = None
    role_arn: str | None = None
    issuer: str | None = None
    subject: str | None = None


async def revoke(context: ServiceContext, selection: Revocation) -> None:
    """Revokes the selected sessions.

    Raises:
        S3Error: The selection is ambiguous, or names something that does not exist.
    """
    match selection:
        case Revocation(str(access_key_id), None, None, None, None):
            await revocation.revoke_session(context, access_key_id)
        case Revocation(None, str(user), None, None, None):
            await revocation.revoke_user(context, user)
        case Revocation(None, None, str(role_arn), None, None):
            await revocation.revoke_role(context, role_arn)
        case Revocation(None, None, None, str(issuer), subject):
            await revocation.revoke_web_identity(context, issuer, subject)
        case _:
            raise InvalidArgument(
                "Specify exactly one of the following: an access key ID, a user, a role ARN or "
                "an issuer. A subject can be specified only together with an issuer."
            )
