"""Validates the names, paths, tags and policy documents of IAM requests.

Source: IAM API Reference, as recorded in botocore's service model.
"""

from __future__ import annotations

import re
import unicodedata
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    InvalidInput,
    LimitExceeded,
    MalformedPolicy,
    MalformedPolicyDocument,
    ValidationError,
)
from rucket.policy.identity_policy import check_identity_policy
from rucket.policy.trust_document import check_trust_policy
from rucket.state.iam import quotas

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.state.iam.kinds import Tag

SHORT_NAME: Final = re.compile(r"[A-Za-z0-9_+=,.@-]{1,64}")
"""The name of a user or role."""

LONG_NAME: Final = re.compile(r"[A-Za-z0-9_+=,.@-]{1,128}")
"""The name of a group or policy."""

PATH: Final = re.compile(r"/|/[!-~]{1,510}/")
POLICY_PATH: Final = re.compile(r"(?=.{1,512}$)(/[A-Za-z0-9.,+@=_-]+)*/")
PATH_PREFIX: Final = re.compile(r"/[!-\x7f]{0,511}")
ROLE_DESCRIPTION: Final = re.compile(r"[\t\n\r -~\xa1-\xff]{0,1000}")
POLICY_DESCRIPTION: Final = re.compile(r"[^\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]{0,1000}")
VERSION_ID: Final = re.compile(r"v[1-9][0-9]*(\.[A-Za-z0-9-]*)?")
CLIENT_ID: Final = re.compile(r"[^\x00-\x1f\ufffe\uffff]{1,255}")
THUMBPRINT: Final = re.compile(r"[!-~]{40}")

_DOCUMENT_LENGTH_MAX: Final = 131_072
_TAG_KEY_LENGTH_MAX: Final = 128
_TAG_VALUE_LENGTH_MAX: Final = 256


def validate_parameter(parameter: str, text: str, pattern: re.Pattern[str]) -> str:
    """Validates a parameter's value against a pattern and returns the value.

    Raises:
        ValidationError: The value does not match `pattern`.
    """
    if pattern.fullmatch(text) is None:
        raise ValidationError(f"{parameter} must match {pattern.pattern}")
    return text


def check_tags(tags: Sequence[Tag], *, ignores_case: bool) -> None:
    """Checks the tags of one request.

    Raises:
        ValidationError, InvalidInput: A tag is invalid, or a key is repeated.
        LimitExceeded: There are too many tags.
    """
    if len(tags) > quotas.TAGS_MAX:
        raise LimitExceeded(f"Cannot exceed quota for TagsPerEntity: {quotas.TAGS_MAX}")
    for tag in tags:
        check_tag_key(tag.key)
        if len(tag.value) > _TAG_VALUE_LENGTH_MAX or not _is_tag_text(tag.value):
            raise ValidationError(
                f"The value of tag {tag.key} is invalid. Use at most {_TAG_VALUE_LENGTH_MAX} "
                "characters. Only letters, digits, spaces and the symbols _.:/=+-@ are allowed."
            )
        if tag.key.lower().startswith("aws:"):
            raise InvalidInput("Tag keys that begin with aws: are reserved.")
    if len({tag.key.lower() if ignores_case else tag.key for tag in tags}) < len(tags):
        raise InvalidInput(
            "Duplicate tag keys found. Tag keys of users and roles are case-insensitive."
        )


def check_tag_key(key: str) -> None:
    """Raises `ValidationError` unless `key` is a valid tag key."""
    if not 0 < len(key) <= _TAG_KEY_LENGTH_MAX or not _is_tag_text(key):
        raise ValidationError(
            f"A tag key must have 1 to {_TAG_KEY_LENGTH_MAX} characters. Only letters, digits, "
            "spaces and the symbols _.:/=+-@ are allowed."
        )


def _is_tag_text(text: str) -> bool:
    return all(each in "_.:/=+-@" or unicodedata.category(each)[0] in "LZN" for each in text)


def identity_document(text: str, size_max: int) -> bytes:
    """Validates an inline or managed policy and returns it encoded for storage.

    Raises:
        ValidationError, LimitExceeded: The document is too large.
        MalformedPolicyDocument: The document is invalid.
    """
    return _document(text, "PolicySize", size_max, check_identity_policy)


def trust_document(text: str) -> bytes:
    """Like `identity_document`, for a trust policy."""
    return _document(text, "ACLSizePerRole", quotas.TRUST_SIZE_MAX, check_trust_policy)


def _document(text: str, quota: str, size_max: int, check: Callable[[bytes], object]) -> bytes:
    if len(text) > _DOCUMENT_LENGTH_MAX:
        raise ValidationError(f"A policy may have at most {_DOCUMENT_LENGTH_MAX} characters.")
    document = text.encode()
    if quotas.policy_size(document) > size_max:
        raise LimitExceeded(f"Cannot exceed quota for {quota}: {size_max}")
    try:
        check(document)
    except MalformedPolicy as error:
        raise MalformedPolicyDocument(error.message) from error
    return document
