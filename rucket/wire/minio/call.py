"""The context of a MinIO admin API request.

The handlers do not define their own permissions. They either run IAM operations, or perform the
same permission checks as Rucket's IAM and admin APIs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from rucket.model.errors import AccessDenied, InvalidArgument
from rucket.service.authorization.admin_actions import authorize_admin_action, decide_admin_action
from rucket.service.identity.principals import find_policy_id
from rucket.state.iam.kinds import RecordType
from rucket.wire.admin.documents import decode_document
from rucket.wire.iam import api as iam
from rucket.wire.iam.call import LIMIT_MAX, Call
from rucket.wire.iam.subjects import authorize_for, find_subject, subject_of_policy
from rucket.wire.minio.errors import not_found
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.service.context import GatewayContext
    from rucket.wire.iam.subjects import Keys, Subject
    from rucket.wire.s3.protocol.operation import S3Request


LIST_ITEMS_MAX = 50_000
"""The maximum number of items in a listing. MinIO's API has no pagination."""

ITEMS_PER_SLICE = 50
"""The number of items after which a listing lets other requests run."""


class Route(NamedTuple):
    """A MinIO admin API operation.

    Attributes:
        run: Returns the value to send as JSON, or None for an empty response.
        decrypts, encrypts: Whether the request body and the response body are encrypted.
        status: The status of a successful response.
        is_for_any_account: Whether requesters outside the root user's account may use the route.
    """

    run: Callable[[AdminCall], Awaitable[object]]
    decrypts: bool = False
    encrypts: bool = False
    status: int = 200
    is_for_any_account: bool = False


class AdminCall:
    """An authenticated request with its decrypted body.

    Attributes:
        audit_parameters: Receives the names that the request refers to, as IAM parameters for the
            audit log.
    """

    def __init__(
        self,
        request: S3Request,
        context: GatewayContext,
        body: bytes,
        audit_parameters: dict[str, str],
    ) -> None:
        self.request = request
        self.requester = request.requester
        self.context = context
        self.body = body
        self.audit_parameters = audit_parameters

    def parameter(self, name: str) -> str:
        """Returns a required query parameter."""
        if value := self.request.query.single(name):
            return value
        raise InvalidArgument(f"The request must contain the parameter {name}.")

    def parameters(self, name: str) -> list[str]:
        """Returns the distinct values of a query parameter that may be repeated."""
        return list(dict.fromkeys(filter(None, self.request.query.get_all(name))))

    def document[T](self, document_type: type[T]) -> T:
        """Decodes the JSON body. As in Go, a field with the value null counts as absent."""
        fields = decode_document(self.body, dict[str, msgspec.Raw])
        present = {name: value for name, value in fields.items() if bytes(value) != b"null"}
        return decode_document(msgspec.json.encode(present), document_type)

    def as_iam(self, action: str, **parameters: str) -> Call:
        """Converts this request to a call of the given IAM action."""
        return Call(self.request, self.context, {"Action": action, **parameters})

    async def iam(self, action: str, **parameters: str) -> Any:
        """Authorizes and runs an IAM operation, and returns its result."""
        return await iam.run(self.as_iam(action, **parameters))

    async def iam_list(self, action: str, elements: str, **parameters: str) -> list[Any]:
        """Runs a paginated IAM operation, and returns the items from all pages.

        Args:
            elements: The names of the lists in a page, separated by spaces.
        """
        items: list[Any] = []
        marker = ""
        while True:
            page = await self.iam(action, **parameters, MaxItems=str(LIMIT_MAX), Marker=marker)
            items += (item for element in elements.split() for item in page[element])
            if len(items) > LIST_ITEMS_MAX:
                raise InvalidArgument(
                    f"The result has more than {LIST_ITEMS_MAX} items. Use the IAM action "
                    f"{action}, which supports pagination."
                )
            if not (marker := page.get("Marker", "")):
                return items
            await self.context.tasks.sleep(0)

    def find(self, subject_type: str, name: str) -> Subject | None:
        """Looks up a user, group or policy by name, ignoring case. Does not check permissions."""
        if subject_type != RecordType.POLICY:
            return find_subject(self.as_iam(""), subject_type, name)
        with self.context.index.snapshot() as snapshot:
            policy_id = find_policy_id(snapshot, self.requester.account_id, name)
            return None if policy_id is None else subject_of_policy(snapshot, policy_id)

    def subject(
        self, subject_type: str, name: str, action: str, keys: Keys | None = None
    ) -> Subject:
        """Returns the user, group or policy with exactly this name, and authorizes an IAM action.

        Raises:
            AccessDenied: The action is not allowed, whether or not the subject exists.
            MinioError: The subject does not exist.
        """
        subject = self.find(subject_type, name)
        if subject is None or subject.name != name:
            self.as_iam(action).authorize(f"{subject_type}/{name}", keys)
            raise not_found(subject_type, name)
        self.authorize(action, subject, keys)
        return subject

    def authorize(self, action: str, subject: Subject, keys: Keys | None = None) -> None:
        """Raises AccessDenied unless the requester may perform an IAM action on a subject."""
        authorize_for(self.as_iam(action), subject, keys)

    def is_allowed(self, action: str, subject: Subject) -> bool:
        """Returns whether an IAM action is allowed. Used for optional parts of a response."""
        unaudited = msgspec.structs.replace(self.request, trail=None)
        try:
            authorize_for(Call(unaudited, self.context, {"Action": action}), subject)
        except AccessDenied:
            return False
        return True

    def authorize_admin(self, action: str, bucket: str = "") -> None:
        """Raises AccessDenied unless an ``admin:`` action is allowed."""
        authorize_admin_action(self.context.settings, access_of(self.request, action), bucket)

    def is_admin_allowed(self, action: str) -> bool:
        """Like `is_allowed`, for an ``admin:`` action."""
        access = access_of(self.request, action)
        return decide_admin_action(self.context.settings, access).is_allowed


def parse_enabled_status(status: str) -> bool:
    """Parses the status of a user or group."""
    if status not in ("enabled", "disabled"):
        raise InvalidArgument("The status must be `enabled` or `disabled`.")
    return status == "enabled"
