"""The IAM operations that query unsupported features, such as passwords and MFA.

Clients such as OpenTofu make these calls before they delete a user or a role.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import NoSuchEntity
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.links import USER
from rucket.wire.iam.call import PAGING, Operation
from rucket.wire.iam.pages import page_of
from rucket.wire.iam.subjects import authorized_subject

if TYPE_CHECKING:
    from rucket.wire.iam.call import Call, Value


def _empty_list(subject_type: str | None, name: str, parameters: str) -> Operation:
    async def run(call: Call) -> Value:
        if subject_type is None:
            call.authorize("*")
        else:
            authorized_subject(call, subject_type)
        return page_of(call, name, {})

    return Operation(run, f"{parameters} {PAGING}")


async def _missing(entity: str, call: Call) -> Value:
    raise NoSuchEntity(f"The user {authorized_subject(call, USER).name} has no {entity}.")


OPERATIONS: Final = {
    "DeleteLoginProfile": Operation(partial(_missing, "login profile"), "UserName"),
    "GetLoginProfile": Operation(partial(_missing, "login profile"), "UserName"),
    "ListAccountAliases": _empty_list(None, "AccountAliases", ""),
    "ListInstanceProfiles": _empty_list(None, "InstanceProfiles", "PathPrefix"),
    "ListInstanceProfilesForRole": _empty_list(RecordType.ROLE, "InstanceProfiles", "RoleName"),
    "ListMFADevices": _empty_list(USER, "MFADevices", "UserName"),
    "ListSSHPublicKeys": _empty_list(USER, "SSHPublicKeys", "UserName"),
    "ListServiceSpecificCredentials": _empty_list(
        USER, "ServiceSpecificCredentials", "UserName ServiceName"
    ),
    "ListSigningCertificates": _empty_list(USER, "Certificates", "UserName"),
    "ListVirtualMFADevices": _empty_list(None, "VirtualMFADevices", "AssignmentStatus"),
}
