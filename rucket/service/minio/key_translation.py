"""Translates the condition keys and policy variables of a MinIO policy statement."""

from __future__ import annotations

import re
from typing import Any, Final

from rucket.model.errors import MalformedPolicy
from rucket.policy.actions import ACTIONS, ACTIONS_WITHOUT_VERSION, OBJECT_ACTIONS
from rucket.policy.bucket_policy import element_or_negation, parse_string_list
from rucket.policy.condition_keys import PROVIDED_KEYS, TAG_KEYS
from rucket.policy.wildcards import Pattern
from rucket.service.minio.s3_action_translation import matched_by

_VARIABLE: Final = re.compile(r"\$\{([^}]*)\}")
_KEYS: Final = PROVIDED_KEYS - {"s3:versionid"}
"""The condition keys that have the same values in MinIO and Rucket.

``s3:versionid`` is excluded, because MinIO sets it in every request.
"""

_CLAIMS: Final = ("jwt:", "ldap:")
"""The prefixes of the keys that MinIO sets after single sign-on. Rucket never sets them."""

_NEEDS_VALUE: Final = re.compile(r"(ForAnyValue:)?String(Equals|EqualsIgnoreCase|Like)")
_DIFFERENT_OPERATORS: Final = re.compile(r"(Numeric|Date)NotEquals|For\w+:\w*Not\w+|.*BinaryEquals")
"""MinIO evaluates these operators differently, for example if the key is missing."""

_VALUE_IF_MISSING: Final = {
    "aws:referer": "",
    "aws:useragent": "",
    "aws:username": "",
    "s3:authtype": "Anonymous",
    "s3:signatureversion": "",
}
"""MinIO's defaults for keys that Rucket leaves unset, for example when a header is missing."""

_TAG_READS: Final = matched_by(
    f"s3:{name}"
    for name in """
    GetObject GetObjectVersion GetObjectTagging GetObjectVersionTagging DeleteObjectTagging
    DeleteObjectVersionTagging
    """.split()
)
"""The actions for which MinIO sets the existing tags and the request's tags to the stored tags."""

_TAG_WRITES: Final = frozenset(
    {"s3:PutObject", "s3:PutObjectTagging", "s3:PutObjectVersionTagging"}
)
"""The actions for which MinIO sets both kinds of tags to the new tags."""

_SET_ONLY_BY_MINIO: Final = {
    "s3:existingobjecttag": _TAG_WRITES,
    "s3:requestobjecttag": _TAG_READS,
    "s3:requestobjecttagkeys": _TAG_READS,
}
_SET_ONLY_BY_RUCKET: Final = {
    "s3:existingobjecttag": OBJECT_ACTIONS - ACTIONS_WITHOUT_VERSION - _TAG_READS,
    "s3:object-lock-legal-hold": frozenset({"s3:PutObjectLegalHold"}),
    "s3:object-lock-remaining-retention-days": frozenset({"s3:PutObject"}),
}
"""For each key, the actions in which only one of the two servers sets the key to that value."""

_VARIABLES: Final = ("aws:username", "aws:userid", *_CLAIMS)
"""The policy variables that can be translated.

Any other variable might have a value in MinIO but not in Rucket, or vice versa.
"""


class KeyTranslation:
    """A statement whose condition keys have been translated to Rucket's names.

    Attributes:
        statement: The statement without the restrictions that depend on `unknown`. It may be used
            as a Deny statement, but as an Allow statement only if `unknown` is empty.
        unknown: The variables and conditions that Rucket cannot evaluate as MinIO does.
        claims: The single sign-on claims that were left in the statement. Rucket never sets these
            claims, so they are kept only where a missing value cannot grant extra access.
    """

    def __init__(self, original: dict[str, Any], *, allows: bool) -> None:
        self.unknown: set[str] = set()
        self.claims: set[str] = set()
        self._unknown_count = 0
        self._original = original
        self._allows = allows
        self.statement = {name: value for name, value in original.items() if name != "Condition"}
        if "Resource" in original:
            resources = parse_string_list(original["Resource"], "Resource")
            self.statement["Resource"] = self._values(resources, keeps_claims=allows)
        if "NotResource" in original:
            resources = parse_string_list(original["NotResource"], "NotResource")
            self.statement["NotResource"] = self._values(resources, keeps_claims=False)
            if self.unknown:
                del self.statement["NotResource"]
                self.statement["Resource"] = ["*"]
        for operator, name, value in _conditions_of(original):
            keeps_claims = allows and _NEEDS_VALUE.fullmatch(operator) is not None
            self._add_condition(operator, name, value, keeps_claims=keeps_claims)

    def _add_condition(self, operator: str, name: str, value: Any, *, keeps_claims: bool) -> None:
        count = self._unknown_count
        values = self._values(value, keeps_claims=keeps_claims)
        key = self._key(name, keeps_claims=keeps_claims)
        existing = self.statement.get("Condition", {}).get(operator, {})
        if key is None or key in existing or self._could_allow_more(operator, key.lower(), values):
            self.unknown.add(f"{operator} {name}")
        elif count == self._unknown_count:
            if key.lower() == "s3:x-amz-copy-source":  # Rucket's value has no leading slash.
                values = [text.lstrip("/") for text in _texts(values)]
            self.statement.setdefault("Condition", {})[operator] = {**existing, key: values}

    def _could_allow_more(self, operator: str, key: str, values: Any) -> bool:
        """Returns whether a condition could allow a request that MinIO would deny."""
        texts = _texts(values)
        if _DIFFERENT_OPERATORS.fullmatch(operator):
            return True
        if key == "aws:principaltype":  # A service account is an AssumedRole on MinIO.
            return texts != ["Anonymous"]
        if key == "s3:signatureage":  # MinIO sets this key only for presigned requests.
            return self._allows
        is_null = operator == "Null"
        holds_if_missing = "true" in map(str.lower, texts) if is_null else "Not" in operator
        if key == "s3:prefix":  # Rucket also sets this key when an object is read.
            return holds_if_missing != self._allows and _covers_objects(self._original)
        # If a missing key helps the request, the server that omits the key is more permissive.
        is_optional = operator.startswith("ForAllValues:") or operator.endswith("IfExists")
        is_absence_helpful = (holds_if_missing or is_optional) == self._allows
        differing = _SET_ONLY_BY_MINIO if is_absence_helpful else _SET_ONLY_BY_RUCKET
        if actions := differing.get(key.partition("/")[0]):
            return not actions.isdisjoint(_actions_of(self._original))
        if (value := _VALUE_IF_MISSING.get(key)) is not None:
            is_affected = is_null or any(
                Pattern(text, has_variables=False, ignores_case=True).matches(value)
                for text in texts
            )
            return is_affected and holds_if_missing == self._allows
        return False

    def _values(self, value: Any, *, keeps_claims: bool) -> Any:
        """Translates the variables in a string or a list. An unknown variable matches anything."""

        def variable(match: re.Match[str]) -> str:
            is_known = match[1].lower().startswith(_VARIABLES)
            if is_known and (key := self._key(match[1], keeps_claims=keeps_claims)) is not None:
                return f"${{{key}}}"
            self.unknown.add(match[0])
            self._unknown_count += 1
            return "*"

        def translated(text: Any) -> Any:
            return _VARIABLE.sub(variable, text) if isinstance(text, str) else text

        return [*map(translated, value)] if isinstance(value, list) else translated(value)

    def _key(self, name: str, *, keeps_claims: bool) -> str | None:
        lowered = name.lower()
        if "," in name:
            return None  # In IAM, a comma introduces a default value.
        if lowered == "aws:userid":
            return "aws:username"  # A MinIO user's ID is the user's name.
        if keeps_claims and lowered.startswith(_CLAIMS):
            self.claims.add(name)
            return name
        return name if lowered in _KEYS or lowered.startswith(TAG_KEYS) else None


def _texts(values: Any) -> list[str]:
    return [str(each) for each in (values if isinstance(values, list) else [values])]


def _actions_of(statement: dict[str, Any]) -> frozenset[str]:
    actions, excludes = element_or_negation(statement, "Action")
    matched = matched_by(parse_string_list(actions, "Action"))
    return ACTIONS - matched if excludes else matched


def _covers_objects(statement: dict[str, Any]) -> bool:
    actions, excludes = element_or_negation(statement, "Action")
    has_actions = excludes or not OBJECT_ACTIONS.isdisjoint(
        matched_by(parse_string_list(actions, "Action"))
    )
    resources = _texts(statement.get("Resource", "*"))
    return has_actions and any(character in each for each in resources for character in "/*?")


def _conditions_of(statement: dict[str, Any]) -> list[tuple[str, str, Any]]:
    condition = statement.get("Condition", {})
    if not isinstance(condition, dict) or not all(isinstance(v, dict) for v in condition.values()):
        raise MalformedPolicy(
            "The policy's Condition element is invalid. It must map each operator to a JSON object."
        )
    return [(name, *pair) for name, keys in condition.items() for pair in keys.items()]
