"""The ``[declare]`` tables, which list the buckets, users, groups and policies to create.

`rucket.config.declarations` reads the referenced files and validates the documents.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, SecretStr, model_validator

from rucket.config.tables.admin_settings import with_settings
from rucket.config.tables.section import Section
from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.buckets.quotas import QUOTA_SETTING
from rucket.model.buckets.rate_limits import RATE_LIMITS_SETTING
from rucket.service.identity.iam_validation import LONG_NAME, SHORT_NAME
from rucket.state.iam.quotas import ATTACHED_POLICIES_MAX, GROUPS_PER_USER_MAX
from rucket.validation.declared_buckets import DEFAULT_EVENTS, read_name

DOCUMENT_KEYS: Final = frozenset(
    {
        "declare.buckets.acl",
        "declare.buckets.cors",
        "declare.buckets.lifecycle",
        "declare.buckets.policy",
        "declare.buckets.public_access_block",
        "declare.buckets.tags",
        "declare.buckets.website",
        "declare.policies.document",
    }
)
"""The settings whose TOML tables hold a document rather than nested settings."""


Anonymous = Literal["none", "read", "download", "upload", "public"]


def _user_name(text: str) -> str:
    if SHORT_NAME.fullmatch(text) is None:
        raise ValueError(
            f"{text!r} is not a valid user name. Use 1 to 64 characters from A-Z a-z 0-9 _ + = , "
            ". @ -"
        )
    return text


def _record_name(text: str) -> str:
    if LONG_NAME.fullmatch(text) is None:
        raise ValueError(
            f"{text!r} is not a valid name. Use 1 to 128 characters from A-Z a-z 0-9 _ + = , . @ -"
        )
    return text


def _from_json(value: object) -> object:
    if not isinstance(value, str):
        return value
    try:
        return json.loads(value)
    except ValueError as error:
        raise ValueError(f"the document is not valid JSON: {error}") from None


def _acl_from_json(value: object) -> object:
    return _from_json(value) if isinstance(value, str) and "{" in value else value


Document = Annotated[dict[str, Any], BeforeValidator(_from_json)]
"""A JSON object, written as a table or as a string."""


def _check_mutually_exclusive(section: Section, *names: str) -> None:
    given = [name for name in names if getattr(section, name) not in (None, "none")]
    if len(given) > 1:
        raise ValueError(
            f"the settings {given[0]} and {given[1]} cannot be combined. Remove one of them"
        )


class NotificationDeclaration(Section):
    """``[[declare.buckets.notifications]]``. Used by the maintenance process.

    Attributes:
        target: name of a target in ``[notifications]``. If targets of different types share the
            name, use ``NAME:TYPE``.
        events: events to send.
        prefix: send events only for keys with this prefix.
        suffix: send events only for keys with this suffix.
    """

    target: str
    events: tuple[str, ...] = Field(default=DEFAULT_EVENTS, min_length=1)
    prefix: str = ""
    suffix: str = ""


@with_settings(*ADMIN_SETTINGS)
class BucketDeclaration(Section):
    """``[[declare.buckets]]``. Used by the maintenance process.

    Attributes:
        name: name of the bucket. The bucket belongs to the root user.
        versioning: enable versioning.
        object_lock: enable Object Lock, which also enables versioning and cannot be undone.
        retention_mode: mode of the default retention. Requires `object_lock` and a period.
        retention_days: default retention period of new versions.
        retention_years: default retention period in years, instead of `retention_days`.
        anonymous: access without credentials. ``read`` allows reading objects, ``download`` also
            allows listing them, ``upload`` allows writing and deleting them, and ``public`` allows
            all of these.
        policy: bucket policy, as a table or a JSON string. Cannot be combined with `anonymous`.
        policy_file: JSON file with the bucket policy.
        lifecycle: lifecycle rules in the JSON format of the AWS CLI, as a table or a string.
        cors: CORS rules in the JSON format of the AWS CLI, as a table or a string.
        website: website configuration in the JSON format of the AWS CLI, as a table or a string.
        acl: a canned ACL such as ``public-read``, or a table with ``Grants`` in the JSON format of
            the AWS CLI. The bucket's owner cannot
            read anonymous uploads that an ACL allows, so use `anonymous` for those.
        ownership: Object Ownership setting. ``BucketOwnerEnforced`` disables ACLs.
        public_access_block: public access block in the JSON format of the AWS CLI, as a table or
            a string. Omitted options are off.
        tags: tags of the bucket.
        encryption: default encryption of new objects. ``AES256`` requires a master key, and
            ``aws:kms`` requires a KMS key.
        kms_key_id: KMS key for ``aws:kms``. Default: the server's default KMS key.
        bucket_key_enabled: the ``BucketKeyEnabled`` flag of the default encryption.
        notifications: notification rules.
    """

    name: Annotated[str, AfterValidator(read_name)]
    versioning: bool = False
    object_lock: bool = False
    retention_mode: Literal["GOVERNANCE", "COMPLIANCE"] | None = None
    retention_days: int | None = Field(default=None, ge=1, le=36_500)
    retention_years: int | None = Field(default=None, ge=1, le=100)
    anonymous: Anonymous = "none"
    policy: Document | None = None
    policy_file: Path | None = None
    lifecycle: Document | None = None
    cors: Document | None = None
    website: Document | None = None
    acl: Annotated[dict[str, Any] | str, BeforeValidator(_acl_from_json)] | None = None
    ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"] | None = None
    public_access_block: Document | None = None
    tags: dict[str, str] | None = None
    encryption: Literal["AES256", "aws:kms"] | None = None
    kms_key_id: str | None = None
    bucket_key_enabled: bool = False
    notifications: tuple[NotificationDeclaration, ...] = ()

    @model_validator(mode="after")
    def _check(self) -> Self:
        _check_mutually_exclusive(self, "anonymous", "policy", "policy_file")
        _check_mutually_exclusive(self, "retention_days", "retention_years")
        if self.bucket_key_enabled and self.encryption is None:
            raise ValueError("bucket_key_enabled requires the setting `encryption`")
        period = "retention_days" if self.retention_years is None else "retention_years"
        if (self.retention_mode is None) != (getattr(self, period) is None):
            raise ValueError(f"set both retention_mode and {period}, or neither")
        if self.retention_mode is not None and not self.object_lock:
            raise ValueError(
                "a default retention period requires Object Lock. Set `object_lock = true`"
            )
        if self.object_lock and "versioning" in self.model_fields_set and not self.versioning:
            raise ValueError(
                "object_lock requires versioning. Remove the setting `versioning = false`"
            )
        if self.kms_key_id is not None and self.encryption != "aws:kms":
            raise ValueError('kms_key_id requires encryption = "aws:kms"')
        return self


class PolicyDeclaration(Section):
    """``[[declare.policies]]``. Used by the maintenance process.

    Attributes:
        name: name of the managed policy.
        document: policy document, as a table or a JSON string.
        document_file: JSON file with the policy document.
    """

    name: Annotated[str, AfterValidator(_record_name)]
    document: Document | None = None
    document_file: Path | None = None

    @model_validator(mode="after")
    def _check(self) -> Self:
        _check_mutually_exclusive(self, "document", "document_file")
        if self.document is None and self.document_file is None:
            raise ValueError("the policy has no content. Set document or document_file")
        return self


class GroupDeclaration(Section):
    """``[[declare.groups]]``. Used by the maintenance process.

    Attributes:
        name: name of the IAM group.
        policies: names of up to 10 declared or built-in policies to attach.
    """

    name: Annotated[str, AfterValidator(_record_name)]
    policies: tuple[str, ...] = Field(default=(), max_length=ATTACHED_POLICIES_MAX)


@with_settings(RATE_LIMITS_SETTING)
class UserDeclaration(Section):
    """``[[declare.users]]``. Used by the maintenance process. The supervisor reads the files.

    Attributes:
        name: name of the IAM user, who belongs to the root user's account.
        access_key: access key. Default: the user's name.
        access_key_file: file that contains the access key.
        secret_key: secret key. A user without a secret key gets no access key.
        secret_key_file: file that contains the secret key.
        policies: names of up to 10 declared or built-in policies to attach.
        groups: names of up to 10 declared groups to join.
    """

    name: Annotated[str, AfterValidator(_user_name)]
    access_key: str | None = None
    access_key_file: Path | None = None
    secret_key: SecretStr | None = None
    secret_key_file: Path | None = None
    policies: tuple[str, ...] = Field(default=(), max_length=ATTACHED_POLICIES_MAX)
    groups: tuple[str, ...] = Field(default=(), max_length=GROUPS_PER_USER_MAX)

    @model_validator(mode="after")
    def _check(self) -> Self:
        _check_mutually_exclusive(self, "access_key", "access_key_file")
        _check_mutually_exclusive(self, "secret_key", "secret_key_file")
        has_access_key = self.access_key is not None or self.access_key_file is not None
        if has_access_key and self.secret_key is None and self.secret_key_file is None:
            raise ValueError("the access key has no secret. Set secret_key or secret_key_file")
        return self


@with_settings(QUOTA_SETTING, RATE_LIMITS_SETTING)
class AccountDeclaration(Section):
    """``[[declare.accounts]]``. Used by the maintenance process.

    Attributes:
        name: ``root``, or the name of a user in ``[[auth.users]]``. The quota covers all buckets of
            the account, and all its users share the rate limits.
    """

    name: str


class DeclareSettings(Section):
    """``[declare]``. Used by the maintenance process.

    Attributes:
        buckets: buckets to create.
        policies: managed policies to create.
        groups: IAM groups to create.
        users: IAM users to create.
        accounts: limits to set for the accounts in the settings.
        revision: raise this number to apply access that an earlier file has already declared, or
            to overwrite the changes by hand that `rucket admin problems` reports. A file with a
            lower number than an earlier file can only restrict access.
    """

    buckets: tuple[BucketDeclaration, ...] = ()
    policies: tuple[PolicyDeclaration, ...] = ()
    groups: tuple[GroupDeclaration, ...] = ()
    users: tuple[UserDeclaration, ...] = ()
    accounts: tuple[AccountDeclaration, ...] = ()
    revision: int = Field(default=0, ge=0, le=10**15)

    @property
    def is_empty(self) -> bool:
        """Whether nothing is declared."""
        return not (self.buckets or self.policies or self.groups or self.users or self.accounts)
