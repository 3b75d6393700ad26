"""Resolves the ARNs of notification targets, and restricts which accounts may use a target.

The restriction is needed because messages are sent with the operator's credentials.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidArgument
from rucket.service.bucket_replication.target_users import is_listed_owner

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.notifications import NotificationTarget
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings

_MINIO_ARN: Final = re.compile(r"arn:minio:sqs:[^:]*:(?P<id>[^:]+:[^:]+)")
_AWS_ARN: Final = re.compile(
    r"arn:aws[a-z-]*:(?:(?:sqs|sns):[^:]*:[^:]*|lambda:[^:]*:[^:]*:function):(?P<name>[^:]+)"
)


def is_minio_arn(arn: str) -> bool:
    """Returns whether an ARN has the form ``arn:minio:sqs:REGION:NAME:TYPE``."""
    return _MINIO_ARN.fullmatch(arn) is not None


def usable_targets(
    settings: ServiceSettings, snapshot: Snapshot, owner_id: str
) -> list[NotificationTarget]:
    """Returns the targets that an owner's buckets may use."""
    return [
        target
        for target in settings.notification_targets
        if is_listed_owner(settings, snapshot, target.users, owner_id)
    ]


def resolve_target(arn: str, usable: Sequence[NotificationTarget]) -> NotificationTarget:
    """Returns the target that an ARN refers to.

    Raises:
        InvalidArgument: The ARN is malformed, or does not identify one of the `usable` targets. The
            error does not reveal whether other accounts have a target with that name.
    """
    if minio := _MINIO_ARN.fullmatch(arn):
        found = [target for target in usable if target.id == minio["id"]]
    elif aws := _AWS_ARN.fullmatch(arn):
        found = [target for target in usable if target.name == aws["name"]]
    else:
        raise InvalidArgument(
            "The ARN is not well formed. Use arn:minio:sqs::NAME:TYPE or "
            "arn:aws:sqs:REGION:ACCOUNT:NAME.",
            ArgumentName="Arn",
            ArgumentValue=arn,
        )
    if len(found) == 1:
        return found[0]
    if found:
        advice = f"Several targets have this name. Use {' or '.join(each.arn for each in found)}."
    elif usable:
        advice = f"This bucket can use {', '.join(each.arn for each in usable)}."
    else:
        advice = (
            "This bucket cannot use any target. Ask the operator to add a target under "
            "[notifications] in the server's settings, and to allow the bucket's owner to use it."
        )
    raise InvalidArgument(
        f"Unable to validate the following destination configurations: {arn}. {advice}",
        ArgumentName="Arn",
        ArgumentValue=arn,
    )
