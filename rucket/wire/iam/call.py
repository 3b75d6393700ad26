"""An IAM or STS request in progress: its parameters and its authorization."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import DryRunOperation, ValidationError
from rucket.service.authorization.decision import authorize_action
from rucket.wire.http.headers import parse_number
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

IAM: Final = "https://iam.amazonaws.com/doc/2010-05-08/"
STS: Final = "https://sts.amazonaws.com/doc/2011-06-15/"
PAGING: Final = "MaxItems Marker"
LIMIT_MAX: Final = 1000

_DEFAULT_LIMIT: Final = 100

type Value = str | bool | dict[str, Value] | list[Value] | tuple[tuple[str, str], ...]
"""A value to render as XML. A dict is rendered as named elements, a list as a sequence of members,
and a tuple as a map.
"""


class Operation(NamedTuple):
    """An action of the IAM or STS API.

    Attributes:
        parameters: The names of the accepted parameters, separated by spaces.
        namespace: The XML namespace of the response.
        is_anonymous: Whether the action accepts unsigned requests.
    """

    run: Callable[[Call], Awaitable[Value]]
    parameters: str
    namespace: str = IAM
    is_anonymous: bool = False


class Call:
    """An IAM or STS request in progress.

    The methods that read parameters raise `ValidationError` for a missing or invalid value.
    """

    def __init__(
        self,
        request: S3Request,
        context: ServiceContext,
        parameters: Mapping[str, str],
        access_key_id: str = "",
    ) -> None:
        self.context = context
        self.requester = request.requester
        self.request = request
        self.access_key_id = access_key_id
        self._parameters = parameters
        self.action = parameters.get("Action", "")

    def text(self, name: str, default: str | None = None) -> str:
        """Returns a parameter, which is required unless it has a default."""
        value = self._parameters.get(name) or default
        if value is None:
            raise ValidationError(f"The request must contain the parameter {name}.")
        return value

    def optional(self, name: str) -> str | None:
        """Returns a parameter's value (possibly empty), or None if the parameter is absent."""
        return self._parameters.get(name)

    def number(self, name: str, low: int, high: int, default: int) -> int:
        """Returns an integer parameter in the range from `low` to `high`."""
        number = parse_number(self.text(name, str(default)))
        if number is None or not low <= number <= high:
            raise ValidationError(f"The parameter {name} must be a number from {low} to {high}.")
        return number

    def choice(self, name: str, *choices: str, default: str | None = None) -> str:
        """Returns a parameter that must be one of `choices`."""
        value = self.text(name, default)
        if value not in choices and value != default:
            raise ValidationError(f"The parameter {name} must be one of {', '.join(choices)}.")
        return value

    def flag(self, name: str) -> bool:
        """Returns a Boolean parameter, which is false by default."""
        return self.choice(name, "true", "false", default="false") == "true"

    def stop_if_dry_run(self) -> None:
        """Ends a request with ``DryRun=true``. Call this after all checks and before the change.

        Raises:
            DryRunOperation: As in EC2, this is an error, so that no log shows a successful change.
        """
        if self.flag("DryRun"):
            raise DryRunOperation

    def structures(self, name: str) -> list[dict[str, str]]:
        """Returns the members of a list parameter. Each member is a dictionary of its fields."""
        members: dict[int, dict[str, str]] = {}
        for key, value in self._parameters.items():
            if key.partition(".")[0] != name or (key == name and not value):
                continue  # SDKs send an empty list as the bare name.
            position, _, field = key.removeprefix(f"{name}.member.").partition(".")
            number = parse_number(position)
            if number is None:
                raise ValidationError(
                    f"The parameter {name} must be a list, starting with {name}.member.1."
                )
            members.setdefault(number, {})[field] = value
        return [members[number] for number in sorted(members)]

    def members(self, name: str) -> list[str]:
        """Returns the members of a list of strings."""
        members = self.structures(name)
        if any(member.keys() != {""} for member in members):
            raise ValidationError(f"The parameter {name} must be a list of strings.")
        return [member[""] for member in members]

    def page(self) -> tuple[str, int]:
        """Returns the pagination marker and the maximum number of items that the request asks
        for.
        """
        return self.text("Marker", ""), self.number("MaxItems", 1, LIMIT_MAX, _DEFAULT_LIMIT)

    def arn(self, resource: str) -> str:
        """Returns the ARN of an IAM resource, such as ``role/x``, in the requester's account."""
        return f"arn:aws:iam::{self.requester.account_id}:{resource}"

    def authorize(
        self, resource: str, keys: Mapping[str, tuple[str, ...]] | None = None, action: str = ""
    ) -> None:
        """Checks that the requester may perform an action on a resource.

        Args:
            resource: An ARN, or the last part of an ARN in the requester's account.
            keys: The values of the condition keys that the operation adds, by lowercase name.
            action: The action with its service prefix. By default, the action of the request.

        Raises:
            AccessDenied: No policy allows the action, or a policy denies it.
        """
        access = access_of(self.request, action or f"iam:{self.action}")
        arn = resource if resource.startswith("arn:") else self.arn(resource)
        authorize_action(access.with_values(keys) if keys else access, arn)


def pagination_elements(marker: str | None) -> dict[str, Value]:
    """Returns the pagination elements of a response. `marker` is None on the last page."""
    if marker is None:
        return {"IsTruncated": False}
    return {"IsTruncated": True, "Marker": marker}
