"""IAM users with narrow permissions, for the console's tests."""

import json
import uuid
from typing import Any


def unique(prefix: str) -> str:
    return f"{prefix}-{uuid.uuid4().hex[:10]}"


def allow(action: str | list[str], resource: str = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def new_user(iam: Any, *statements: dict[str, Any], name: str = "") -> tuple[str, str]:
    """Creates a user with an inline policy, and returns its access key and secret."""
    name = name or unique("user")
    iam.create_user(UserName=name)
    if statements:
        iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


def home_folder(bucket: str, *parents: str) -> list[dict[str, Any]]:
    """Returns statements that allow working in ``home/USER/``, and listing the given parents."""
    arn, pattern = f"arn:aws:s3:::{bucket}", "home/${aws:username}/*"
    return [
        allow("s3:ListBucket", arn, Condition={"StringLike": {"s3:prefix": [*parents, pattern]}}),
        allow(["s3:GetObject", "s3:PutObject"], f"{arn}/{pattern}"),
    ]
