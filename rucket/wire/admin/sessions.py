"""The admin API that revokes temporary credentials."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.service.admin.user_names import stored_user_name
from rucket.service.sessions import revocation
from rucket.service.sessions.key_rotation import SessionKeys
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import RouteTable

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import ServiceContext

routes: Final = RouteTable()


class Revocation(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """Selects the sessions to revoke. If `subject` is set, only that subject's sessions from the
    given issuer are selected.
    """

    access_key_id: str | None = None
    user: str | None = None
    role_arn: str | None = None
    issuer: str | None = None
    subject: str | None = None
    all: bool = False


@routes.add("POST /_admin/v1/sessions/revoke", "admin:RevokeSessions")
async def _revoke(context: ServiceContext, request: Request) -> Response:
    """Revokes the selected sessions.

    Raises:
        S3Error: The selection is ambiguous, or names something that does not exist.
    """
    selection = decode_document(await request.body(), Revocation)
    match selection:
        case Revocation(None, None, None, None, None, all=True):
            await context.singleton(SessionKeys).delete_all()
        case Revocation(str(access_key_id), None, None, None, None, all=False):
            await revocation.revoke_session(context, access_key_id)
        case Revocation(None, str(user), None, None, None, all=False):
            await revocation.revoke_user(context, stored_user_name(context, user))
        case Revocation(None, None, str(role_arn), None, None, all=False):
            await revocation.revoke_role(context, role_arn)
        case Revocation(None, None, None, str(issuer), subject, all=False):
            await revocation.revoke_web_identity(context, issuer, subject)
        case _:
            raise InvalidArgument(
                "Specify exactly one of the following: an access key ID, a user, a role ARN, "
                "an issuer or `all`. A subject can be specified only together with an issuer."
            )
    # Without this field, the command line of release 0.7.0 prints a warning.
    known = {} if selection.subject is None else {"is_subject_known": True}
    return json_response({"revoked": selection, **known})
