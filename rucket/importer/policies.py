"""Translates and compares the policy documents in a MinIO export."""

from __future__ import annotations

import json
from typing import Any, Final

from rucket.model.errors import MalformedPolicy
from rucket.policy.actions import ACTIONS
from rucket.policy.bucket_policy import check_policy
from rucket.policy.wildcards import Pattern
from rucket.service.minio.policy_translation import is_empty_policy, translate_policy
from rucket.service.minio.s3_action_translation import matched_by

_VERSION: Final = "2012-10-17"
_ALL_BUCKETS: Final = "arn:aws:s3:::*"
_DEPTH_MAX: Final = 10
_DIAGNOSTICS: Final = (
    "BandwidthMonitor ConsoleLog OBDInfo Profiling Prometheus ServerInfo ServerTrace TopLocksInfo"
)
_ANONYMOUS_KEYS: Final = frozenset(
    "aws:currenttime aws:epochtime aws:referer aws:securetransport aws:sourceip aws:useragent "
    "s3:delimiter s3:max-keys s3:prefix".split()
)
"""Condition keys whose values are the same whether or not a request is signed."""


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


def are_equal(first: dict[str, Any] | None, second: dict[str, Any] | None) -> bool:
    """Compares two policies, ignoring statement IDs and the order of all lists."""
    return _statement_set(first) == _statement_set(second)


def translate_identity_policy(document: dict[str, Any], notes: list[str]) -> dict[str, Any]:
    """Translates a MinIO policy to an IAM policy, and adds the differences to `notes`.

    The result never allows more than the original.

    Raises:
        MalformedPolicy: The policy cannot be translated.
    """
    return _translate(document, notes, is_bucket_policy=False)


def _translate(
    document: dict[str, Any], notes: list[str], *, is_bucket_policy: bool
) -> dict[str, Any]:
    translation = translate_policy(encode(document), is_bucket_policy=is_bucket_policy)
    notes += [*translation.losses, *translation.notes]
    translated: dict[str, Any] = json.loads(translation.document)
    return translated


def translate_bucket_policy(
    document: dict[str, Any], bucket: str, notes: list[str]
) -> dict[str, Any] | None:
    """Translates a MinIO bucket policy, or returns None if the policy allows nothing.

    The result never allows more than the original.

    MinIO applies a bucket policy only to anonymous requests, whereas Rucket applies it to all
    requests. The difference is harmless if the policy only allows what anyone could do without a
    signature. Such a policy keeps its form, so that ``mc anonymous`` still recognizes it. In all
    other policies, each statement gets a condition that limits it to anonymous requests.

    Raises:
        MalformedPolicy: The policy cannot be translated.
    """
    if is_empty_policy(encode(document)):
        return None
    public = []
    for number, statement in enumerate(as_list(document.get("Statement")), start=1):
        if _applies_to_anonymous(statement):
            public.append(statement)
        else:
            notes.append(
                f"Statement {number} was left out, because it names specific principals. Such a "
                "statement has no effect in MinIO, which applies bucket policies only to "
                "anonymous requests."
            )
    if not public:
        return None
    translated = _translate({"Statement": public}, notes, is_bucket_policy=True)["Statement"]
    is_plain = all(map(_is_plain_allow, translated))
    resources = [sorted(as_list(each.get("Resource")), key=str) for each in public]
    statements = [
        converted
        for each in translated
        # `mc anonymous set none` would not remove a statement for the implied version actions.
        if not (is_plain and _is_implied(each) and sorted(each.get("Resource", ())) in resources)
        and (converted := _for_bucket(each, bucket, is_plain=is_plain)) is not None
    ]
    if not any(each["Effect"] == "Allow" for each in statements):
        return None
    policy = {"Version": _VERSION, "Statement": statements}
    check_policy(encode(policy), bucket)
    return policy


def encode(document: object) -> bytes:
    """Encodes a policy without whitespace."""
    return json.dumps(document, separators=(",", ":")).encode()


def _applies_to_anonymous(statement: dict[str, Any]) -> bool:
    """Returns whether a principal matches anonymous requests, whose user name is empty."""
    principal = statement.get("Principal")
    names = as_list(principal.get("AWS") if isinstance(principal, dict) else principal)
    if not names:
        raise MalformedPolicy("A statement in the bucket policy has no principal.")
    return any(isinstance(name, str) and set(name) <= {"*"} for name in names)


def _is_implied(statement: dict[str, Any]) -> bool:
    return str(statement.get("Sid")).startswith("ImpliedByMinio")


def _is_plain_allow(statement: dict[str, Any]) -> bool:
    keys = {key.lower() for keys in statement.get("Condition", {}).values() for key in keys}
    has_variables = b"${" in encode(statement)
    return statement["Effect"] == "Allow" and keys <= _ANONYMOUS_KEYS and not has_variables


def _for_bucket(statement: dict[str, Any], bucket: str, *, is_plain: bool) -> dict[str, Any] | None:
    """Converts an identity policy statement. Returns None if it cannot apply to the bucket."""
    if "NotAction" in statement:
        actions = sorted(ACTIONS - matched_by(as_list(statement["NotAction"])))
    else:
        actions = [text for text in as_list(statement["Action"]) if matched_by([text])]
    converted = {"Effect": statement["Effect"], "Principal": {"AWS": ["*"]}, "Action": actions}
    if "NotResource" in statement:
        converted["NotResource"] = statement["NotResource"]
    else:
        converted["Resource"] = [
            _ALL_BUCKETS if each == "*" else each
            for each in statement["Resource"]
            if Pattern(each.removeprefix(_ALL_BUCKETS[:-1])).can_match_bucket(bucket)
        ]
    condition = dict(statement.get("Condition", {}))
    if not is_plain:
        equals = condition.get("StringEquals", {})
        types = [values for key, values in equals.items() if key.lower() == "aws:principaltype"]
        if types and "Anonymous" not in as_list(types[0]):
            return None
        other_conditions = {
            key: each for key, each in equals.items() if key.lower() != "aws:principaltype"
        }
        condition["StringEquals"] = other_conditions | {"aws:PrincipalType": ["Anonymous"]}
    if condition:
        converted["Condition"] = condition
    return converted if actions and converted.get("Resource", True) else None


def _statement_set(document: dict[str, Any] | None) -> frozenset[object] | None:
    if document is None:
        return None
    return frozenset(
        _unordered({**each, "Sid": ""} if isinstance(each, dict) else each, 0)
        for each in as_list(document.get("Statement"))
    )


def _unordered(value: object, depth: int) -> object:
    """Converts parsed JSON to nested sets, so that comparisons ignore order.

    A single value is treated the same as a list that contains only that value.
    """
    if depth > _DEPTH_MAX:
        raise MalformedPolicy("The policy is nested too deeply.")
    if isinstance(value, dict):
        return frozenset((name, _unordered(each, depth + 1)) for name, each in value.items())
    return frozenset(
        _unordered(each, depth + 1) if isinstance(each, dict | list) else each
        for each in as_list(value)
    )


def as_list(value: object) -> list[Any]:
    """Returns the values of a policy element, which may be absent or a single value."""
    if value is None:
        return []
    return value if isinstance(value, list) else [value]
