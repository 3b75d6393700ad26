"""Validates tags, CORS rules and default retention periods by the same rules as S3.

Source: S3 API Reference, and S3 User Guide, "Elements of a CORS configuration".
"""

from __future__ import annotations

import string
import unicodedata
from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import (
    CorsConfiguration,
    ObjectLockConfiguration,
    Tag,
)
from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import (
    InvalidRequest,
    InvalidRetentionPeriod,
    InvalidTag,
    MalformedXML,
)
from rucket.model.invalid_field import InvalidField

if TYPE_CHECKING:
    from collections.abc import Sequence


CORS_RULES_MAX = 100
BUCKET_TAGS_MAX = 50
OBJECT_TAGS_MAX = 10
_TAG_KEY_LENGTH_MAX = 128
_TAG_VALUE_LENGTH_MAX = 256
_COMMON_TAG_CHARACTERS = frozenset(f"{string.ascii_letters}{string.digits} _.:/=+-@")
_TAG_CHARACTERS = "characters, which may be letters, digits, spaces and _.:/=+-@"
_TOO_MANY_WILDCARDS = "the value has too many '*' wildcards (the limit is 1)"
_CORS_METHODS = ("GET", "PUT", "POST", "DELETE", "HEAD")
RETENTION_DAYS_MAX = 36_500
RETENTION_YEARS_MAX = 100


def check_tags(tags: Sequence[Tag], count_max: int) -> dict[str, str]:
    """Validates tags and returns them by key.

    Raises:
        InvalidTag: there are too many tags, a key is repeated, or a key or value is invalid.
    """
    if len(tags) > count_max:
        subject = "Bucket tag count" if count_max == BUCKET_TAGS_MAX else "Object tags"
        raise InvalidTag(f"{subject} cannot be greater than {count_max}") from InvalidField(
            "", f"S3 allows at most {count_max} tags"
        )
    checked: dict[str, str] = {}
    for tag in tags:
        if not tag.key or len(tag.key) > _TAG_KEY_LENGTH_MAX or not _is_tag_text(tag.key):
            raise InvalidTag(
                "The TagKey you have provided is invalid", TagKey=tag.key
            ) from InvalidField(
                tag.key, f"a tag key must have 1 to {_TAG_KEY_LENGTH_MAX} {_TAG_CHARACTERS}"
            )
        if len(tag.value) > _TAG_VALUE_LENGTH_MAX or not _is_tag_text(tag.value):
            raise InvalidTag(
                "The TagValue you have provided is invalid", TagKey=tag.key
            ) from InvalidField(
                tag.key, f"a tag value must have at most {_TAG_VALUE_LENGTH_MAX} {_TAG_CHARACTERS}"
            )
        if tag.key.lower().startswith("aws:"):
            raise InvalidTag(
                "System tags cannot be added/updated by requester",
                TagKey=tag.key,
            ) from InvalidField(tag.key, "the tag prefix aws: is reserved by S3")
        if tag.key in checked:
            raise InvalidTag("Cannot provide multiple Tags with the same key", TagKey=tag.key)
        checked[tag.key] = tag.value
    return checked


def _is_tag_text(text: str) -> bool:
    """Whether `text` contains only characters that S3 allows in a tag.

    These are Unicode letters, marks, digits, spaces and some punctuation. Commas are rejected,
    because they suggest a wrongly formatted tag list.
    """
    others = set(text) - _COMMON_TAG_CHARACTERS
    return not others or all(unicodedata.category(each)[0] in "LMNZ" for each in others)


def check_cors_rules(cors: CorsConfiguration) -> CorsConfiguration:
    """Checks that the CORS rules use only supported methods, and that each origin or header
    contains at most one ``*``.
    """
    if not 1 <= len(cors.cors_rule) <= CORS_RULES_MAX:
        raise MalformedXML from InvalidField("CORSRules", f"S3 allows 1 to {CORS_RULES_MAX} rules")
    for position, rule in enumerate(cors.cors_rule):
        path = f"CORSRules[{position}]"
        if not rule.allowed_method or not rule.allowed_origin:
            raise MalformedXML from InvalidField(
                path, "AllowedOrigins and AllowedMethods must not be empty"
            )
        for n, method in enumerate(rule.allowed_method):
            if method not in _CORS_METHODS:
                raise InvalidRequest(
                    "Found unsupported HTTP method in CORS config. Unsupported method is " + method
                ) from InvalidField(
                    f"{path}.AllowedMethods[{n}]",
                    f"the value must be one of {', '.join(_CORS_METHODS)}, not {method!r}",
                )
        for n, origin in enumerate(rule.allowed_origin):
            if origin.count("*") > 1:
                raise InvalidRequest(
                    f'AllowedOrigin "{origin}" can not have more than one wildcard.'
                ) from InvalidField(f"{path}.AllowedOrigins[{n}]", _TOO_MANY_WILDCARDS)
        for n, header in enumerate(rule.allowed_header):
            if header.count("*") > 1:
                raise InvalidRequest(
                    f'AllowedHeader "{header}" can not have more than one wildcard.'
                ) from InvalidField(f"{path}.AllowedHeaders[{n}]", _TOO_MANY_WILDCARDS)
        for n, header in enumerate(rule.expose_header):
            if "*" in header:
                raise InvalidRequest(
                    "ExposeHeader contains a wildcard, which isn't supported."
                ) from InvalidField(
                    f"{path}.ExposeHeaders[{n}]", "the value must not contain wildcards"
                )
            if not is_header_value(header):
                raise InvalidRequest("ExposeHeader must be a valid header name.") from InvalidField(
                    f"{path}.ExposeHeaders[{n}]", "the value must be a header name"
                )
    return cors


def check_default_retention(lock: ObjectLockConfiguration) -> ObjectLockConfiguration:
    """Validates the default retention period, and returns the configuration to store."""
    default = lock.rule.default_retention if lock.rule else None
    if lock.rule is not None:
        if default is None or (default.days is None) == (default.years is None):
            raise MalformedXML from InvalidField(
                "Rule.DefaultRetention", "this entry needs exactly one of Days, Years"
            )
        period, period_max = (
            (default.days, RETENTION_DAYS_MAX)
            if default.days is not None
            else (default.years, RETENTION_YEARS_MAX)
        )
        if not 1 <= (period or 0) <= period_max:
            raise InvalidRetentionPeriod from InvalidField(
                f"Rule.DefaultRetention.{'Years' if default.days is None else 'Days'}",
                f"the value must be 1 to {period_max}, not {period}",
            )
    return ObjectLockConfiguration(rule=lock.rule)
