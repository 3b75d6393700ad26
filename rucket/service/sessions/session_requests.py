"""The parameters of a new session and their limits. This module performs no I/O.

Source: AWS Security Token Service API Reference, and IAM User Guide, "Pass session tags in AWS
STS".
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from rucket.model.errors import MalformedPolicy, MalformedPolicyDocument, ValidationError
from rucket.model.identifiers.session_names import SESSION_NAME
from rucket.policy.identity_policy import check_identity_policy

POLICY_LENGTH_MAX: Final = 2048
POLICY_ARNS_MAX: Final = 10
TAGS_MAX: Final = 50

_EXTERNAL_ID: Final = re.compile(r"[\w+=,.@:/-]{2,1224}", re.ASCII)
_TAG_KEY: Final = re.compile(r"[\w .:/=+@-]{1,128}")
_TAG_VALUE: Final = re.compile(r"[\w .:/=+@-]{0,256}")


@dataclass(frozen=True, slots=True)
class SessionRequest:
    """The parameters of a request for a session. Omitted parameters are empty.

    Attributes:
        role_arn: Empty to keep the caller's identity.
        policy: The inline session policy.

    Raises:
        ValidationError: A value is malformed or too large.
    """

    role_arn: str = ""
    name: str = ""
    duration_s: int = 0
    policy: str = ""
    policy_arns: tuple[str, ...] = ()
    external_id: str = ""
    source_identity: str = ""
    tags: tuple[tuple[str, str], ...] = ()
    transitive_keys: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        for name, value in ("RoleSessionName", self.name), ("SourceIdentity", self.source_identity):
            if value and SESSION_NAME.fullmatch(value) is None:
                raise ValidationError(
                    f"{name} must have 2 to 64 characters. Only letters, digits and the symbols "
                    "_+=,.@- are allowed."
                )
        if self.role_arn and not self.name:
            raise ValidationError("The request must contain the parameter RoleSessionName.")
        if self.external_id and _EXTERNAL_ID.fullmatch(self.external_id) is None:
            raise ValidationError(
                "ExternalId must have 2 to 1224 characters. Only letters, digits and the symbols "
                "_+=,.@:/- are allowed."
            )
        if len(self.policy) > POLICY_LENGTH_MAX:
            raise ValidationError(
                f"The session policy has {len(self.policy)} characters, but the limit is "
                f"{POLICY_LENGTH_MAX}. Use PolicyArns for larger policies."
            )
        if len(self.policy_arns) > POLICY_ARNS_MAX:
            raise ValidationError(f"PolicyArns may have at most {POLICY_ARNS_MAX} members.")
        self._check_tags()

    def _check_tags(self) -> None:
        if max(len(self.tags), len(self.transitive_keys)) > TAGS_MAX:
            raise ValidationError(f"A session may have at most {TAGS_MAX} tags.")
        for key, value in self.tags:
            if _TAG_KEY.fullmatch(key) is None or _TAG_VALUE.fullmatch(value) is None:
                raise ValidationError(
                    "A tag needs a key of 1 to 128 characters and a value of at most 256 "
                    "characters. Both may contain letters, digits, spaces and _.:/=+-@"
                )
            if key.lower().startswith("aws:"):
                raise ValidationError(f"The tag key {key} is reserved, because it starts with aws:")
        keys = {key.lower() for key, _ in self.tags}
        if len(keys) < len(self.tags):
            raise ValidationError("Two tags have the same key. Tag keys are case-insensitive.")
        if not keys.issuperset(key.lower() for key in self.transitive_keys):
            raise ValidationError("Every key in TransitiveTagKeys must also appear in Tags.")

    def packed_policy(self) -> bytes:
        """Validates and minifies the inline policy. Returns empty bytes if there is no policy.

        Raises:
            MalformedPolicyDocument: The policy is invalid.
        """
        if not self.policy:
            return b""
        try:
            check_identity_policy(self.policy.encode())
        except MalformedPolicy as error:
            raise MalformedPolicyDocument(error.message) from error
        # Strings are kept as they are, so that numbers and escapes keep their spelling.
        return re.sub(r'("(?:[^"\\]|\\.)*")|\s+', r"\1", self.policy).encode()

    def condition_values(self) -> dict[str, str | tuple[str, ...] | None]:
        """Returns the condition keys that describe the request."""
        return {
            "sts:RoleSessionName": self.name or None,
            "sts:ExternalId": self.external_id or None,
            "sts:SourceIdentity": self.source_identity or None,
            "sts:DurationSeconds": str(self.duration_s) if self.duration_s else None,
            "sts:TransitiveTagKeys": self.transitive_keys or None,
            "aws:TagKeys": tuple(key for key, _ in self.tags) or None,
            **{f"aws:RequestTag/{key}": value for key, value in self.tags},
        }
