"""Translates the identity policies in a MinIO export."""

from __future__ import annotations

import json
from typing import Any, Final

from rucket.service.minio.policy_comparison import are_equal, encode
from rucket.service.minio.policy_translation import translate_policy

_ALL_BUCKETS: Final = "arn:aws:s3:::*"
_DIAGNOSTICS: Final = (
    "BandwidthMonitor ConsoleLog OBDInfo Profiling Prometheus ServerInfo ServerTrace TopLocksInfo"
)


def _allow(*actions: str) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": list(actions), "Resource": [_ALL_BUCKETS]}


_BUILT_IN: Final = {
    "consoleAdmin": [
        {"Effect": "Allow", "Action": ["admin:*"]},
        {"Effect": "Allow", "Action": ["kms:*"]},
        _allow("s3:*"),
    ],
    "diagnostics": [_allow(*(f"admin:{name}" for name in _DIAGNOSTICS.split()))],
    "readonly": [_allow("s3:GetBucketLocation", "s3:GetObject")],
    "readwrite": [_allow("s3:*")],
    "writeonly": [_allow("s3:PutObject")],
}
"""The statements of MinIO's built-in policies, as they appear in an export."""


def is_built_in(name: str, document: dict[str, Any]) -> bool:
    """Returns whether a policy is one of MinIO's built-in policies and has not been replaced."""
    return name in _BUILT_IN and are_equal(document, {"Statement": _BUILT_IN[name]})


def translate_identity_policy(document: dict[str, Any], notes: list[str]) -> dict[str, Any]:
    """Translates a MinIO policy to an IAM policy, and adds the differences to `notes`.

    The result never allows more than the original.

    Raises:
        MalformedPolicy: The policy cannot be translated.
    """
    translation = translate_policy(encode(document))
    notes += [*translation.losses, *translation.notes]
    translated: dict[str, Any] = json.loads(translation.document)
    return translated
