"""The managed policies that are available to every account, by ARN.

Only the parts that apply to Rucket are included. The policies whose names start with
``Rucket`` allow parts of the admin API. The last five are equivalent to MinIO's built-in
policies.

Source: AWS Managed Policy Reference, and MinIO documentation, "Access Management".
"""

from __future__ import annotations

import json
from typing import Final


def _allow_policy(*actions: str, resource: str | list[str] = "*") -> bytes:
    statement = {"Effect": "Allow", "Action": actions, "Resource": resource}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()


_S3: Final = ["arn:aws:s3:::*"]
_ADMIN_READ_ACTIONS: Final = ("admin:Check*", "admin:Get*", "admin:List*", "admin:Simulate*")
_ADMIN_OPERATOR_ACTIONS: Final = tuple(
    f"admin:{name}"
    for name in """
    AddNode FinishUpgrade ForgetDevice PauseJob PauseRebalance RemoveNode RetryReplication
    RetrySetAsideEvents SetNodeMaintenance StartJob
    """.split()
)
"""The actions that the ``RucketOperator`` policy allows in addition to the read-only actions.

None of them creates credentials or gives access to bucket contents.
"""

DENY_ALL: Final = json.dumps(
    {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "*", "Resource": "*"}]}
).encode()
"""Stands in for a boundary or a session policy that no longer exists."""

MANAGED_POLICIES: Final = {
    f"arn:aws:iam::aws:policy/{name}": document
    for name, document in {
        "AdministratorAccess": _allow_policy("*"),
        "AmazonS3FullAccess": _allow_policy("s3:*", "s3-object-lambda:*"),
        "AmazonS3ReadOnlyAccess": _allow_policy(
            "s3:Get*", "s3:List*", "s3:Describe*", "s3-object-lambda:Get*", "s3-object-lambda:List*"
        ),
        "IAMFullAccess": _allow_policy("iam:*"),
        "IAMReadOnlyAccess": _allow_policy("iam:Get*", "iam:List*", "iam:Simulate*"),
        "RucketAdminReadOnly": _allow_policy(*_ADMIN_READ_ACTIONS),
        "RucketOperator": _allow_policy(*_ADMIN_READ_ACTIONS, *_ADMIN_OPERATOR_ACTIONS),
        "consoleAdmin": _allow_policy("admin:*", "iam:*", "s3:*"),
        "diagnostics": _allow_policy("admin:GetServerInfo", "admin:ListDevices", "admin:ListNodes"),
        "readonly": _allow_policy(
            "s3:GetBucketLocation", "s3:GetObject", "s3:GetObjectVersion", resource=_S3
        ),
        "readwrite": _allow_policy("s3:*", resource=_S3),
        "writeonly": _allow_policy("s3:PutObject", resource=_S3),
    }.items()
}
