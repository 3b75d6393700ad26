"""The request handlers for the policy editor, shared by all pages that edit a policy."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.console.inputs import as_folder, parse_path, parse_place
from rucket.console.page import FormError
from rucket.console.policy_text import compact, submitted_policy

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_READ: Final = ["s3:GetBucketLocation", "s3:GetObject", "s3:ListBucket"]
_WRITE: Final = [
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
]
_ACCOUNT_ID: Final = re.compile("[0-9]{12}")


class _Addition(msgspec.Struct):
    policy: str
    template: str
    value: str


async def check(page: Page) -> Response:
    """Validates the policy in the editor without storing it."""
    text = submitted_policy((await page.form()).get("policy", ""))
    request = {
        "type": page.query.get("type", ""),
        "bucket": page.query.get("bucket", ""),
        "policy": compact(text),
    }
    result = await page.api.admin("POST", "/_admin/v1/account/policy/check", json=request)
    return page.render("identity/policy_check.html", result=result)


async def add_statement(page: Page) -> Response:
    """Adds a statement from a template to the policy in the editor, keeping existing statements."""
    addition = await page.json(_Addition)
    text = addition.policy.strip()
    policy = json.loads(submitted_policy(text)) if text else {"Version": "2012-10-17"}
    statements = _statements(page, addition.template, addition.value.strip())
    existing = policy.get("Statement", [])
    policy["Statement"] = [*(existing if isinstance(existing, list) else [existing]), *statements]
    return page.json_response({"policy": json.dumps(policy, indent=2, ensure_ascii=False)})


def _statements(page: Page, template: str, value: str) -> list[dict[str, Any]]:
    """Builds a template's statements. `value` is what the user entered for the template."""
    actions = _READ + _WRITE if template.endswith("write") else _READ
    if template not in ("read", "write"):
        return [_statement(page, template, value, actions)]
    if not value:
        raise FormError("Enter the name of the bucket.")
    bucket, path = parse_place(value, "", page.s3_url)
    if not (pattern := _folder_pattern(path)).removesuffix("*"):
        return [{"Effect": "Allow", "Action": actions, "Resource": _resources(bucket)}]
    arn = f"arn:aws:s3:::{bucket}"
    on_objects = [action for action in actions if "Bucket" not in action]
    condition = {"StringLike": {"s3:prefix": pattern}}
    return [
        {"Effect": "Allow", "Action": on_objects, "Resource": f"{arn}/{pattern}"},
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": arn, "Condition": condition},
    ]


def _folder_pattern(path: str) -> str:
    if "*" in path or "?" in path:
        raise FormError("Enter a folder without the wildcards * and ?, such as public/images.")
    return f"{as_folder(path, '')}*"


def _statement(page: Page, template: str, value: str, actions: list[str]) -> dict[str, Any]:
    bucket, account_id = page.query.get("bucket", ""), page.user.account_id
    if template == "public":
        pattern = _folder_pattern(parse_path(value, "", bucket, page.s3_url))
        resource = f"arn:aws:s3:::{bucket}/{pattern}"
        return {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resource}
    if template == "tls":
        return {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:*",
            "Resource": _resources(bucket),
            "Condition": {"Bool": {"aws:SecureTransport": "false"}},
        }
    if template in ("account-read", "account-write"):
        allowed = {"Effect": "Allow", "Principal": _account(value)}
        return {**allowed, "Action": actions, "Resource": _resources(bucket)}
    if template == "trust-account":
        principal = _account(value or account_id)
        return {"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}
    if template == "trust-oidc":
        provider = value.removeprefix("https://").rstrip("/")
        if not provider:
            raise FormError("Enter the URL of the OpenID Connect issuer.")
        return {
            "Effect": "Allow",
            "Principal": {"Federated": f"arn:aws:iam::{account_id}:oidc-provider/{provider}"},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringEquals": {f"{provider}:sub": "REPLACE-WITH-SUBJECT"}},
        }
    raise FormError("Choose a template.")


def _resources(bucket: str) -> list[str]:
    return [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]


def _account(account_id: str) -> dict[str, str]:
    if not _ACCOUNT_ID.fullmatch(account_id):
        raise FormError("Enter the 12-digit ID of the account.")
    return {"AWS": f"arn:aws:iam::{account_id}:root"}
