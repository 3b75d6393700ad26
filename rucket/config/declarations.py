"""Validates the ``[declare]`` tables by the rules of the S3 and IAM APIs, and reads their files.

This runs before the server starts, so an invalid declaration aborts startup before anything is
changed. Other commands that load the settings do not need access to the files.
"""

from __future__ import annotations

import json
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import msgspec

from rucket.config.bucket_documents import json_bytes
from rucket.config.text_files import read_text
from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.buckets import configurations as kinds
from rucket.model.buckets.configurations import Configuration, encode_configuration
from rucket.model.buckets.notifications import (
    NOTIFICATION,
)
from rucket.model.buckets.quotas import QUOTA_SETTING
from rucket.model.buckets.rate_limits import RATE_LIMITS_SETTING
from rucket.model.errors import ConfigurationError, InvalidArgument, S3Error
from rucket.model.invalid_field import InvalidField
from rucket.model.objects.encryption import SSE_KMS
from rucket.policy.bucket_policy import POLICY_SIZE_BYTES_MAX
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.declarations.anonymous import anonymous_policy
from rucket.service.declarations.plan import (
    Declarations,
    DeclaredAccount,
    DeclaredBucket,
    DeclaredGroup,
    DeclaredPolicy,
    DeclaredUser,
    generated_rule_id,
)
from rucket.service.identity.iam_validation import identity_document
from rucket.service.identity.principals import BUILT_IN_PREFIX
from rucket.service.identity.user_administration import NewAccessKey, check_field
from rucket.state.iam.quotas import MANAGED_SIZE_MAX
from rucket.state.iam.user_facts import ACCOUNT_QUOTA, ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from rucket.validation import declared_buckets
from rucket.validation.admin_settings import read_declared
from rucket.validation.declared_policies import read_bucket_policy
from rucket.wire.s3.protocol.server_side_encryption import BUCKET_CONFIGURATION
from rucket.wire.xml.writer import write_server_side_encryption_configuration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.config.tables.declare import (
        AccountDeclaration,
        BucketDeclaration,
        PolicyDeclaration,
        UserDeclaration,
    )
    from rucket.config.tables.section import Section
    from rucket.model.buckets.admin_setting import AdminSetting
    from rucket.policy.access_control_list import AccessControlList
    from rucket.state.regions.entities import EntityKind


class _Location:
    """The position of a declaration in the settings, for error messages."""

    def __init__(self, table: str, number: int, name: str) -> None:
        self._path = f"declare.{table}[{number}]"
        self._name = name

    @contextmanager
    def checking(self, key: str) -> Iterator[None]:
        """Converts a validation error to a `ConfigurationError` that names the setting."""
        try:
            yield
        except (ValueError, S3Error, ConfigurationError) as error:
            raise self.error(key, str(error)) from None

    def read[T: Configuration](self, setting: AdminSetting[T], declared: Section) -> T | None:
        """Returns the document of an admin setting, or None if the setting is not declared."""
        try:
            return read_declared(setting, dict(declared))
        except InvalidField as error:
            raise self.error(error.path, error.reason) from None

    def error(self, key: str, reason: str) -> ConfigurationError:
        """Returns an error that names the setting."""
        return ConfigurationError(f"{self._path}.{key} ({self._name}): {reason}")


def read_declarations(settings: Settings) -> Declarations:
    """Returns the validated declarations. The encryption key file must already be loaded.

    Raises:
        ConfigurationError: A declaration is invalid, or a file cannot be read.
    """
    declare = settings.declare
    buckets = _locations("buckets", [each.name for each in declare.buckets])
    policies = _locations("policies", [each.name for each in declare.policies])
    groups = _locations("groups", [each.name for each in declare.groups])
    users = _locations("users", [each.name for each in declare.users])
    accounts = _locations("accounts", [each.name for each in declare.accounts])
    policy_names = {each.name.lower() for each in declare.policies}
    for location, group in zip(groups, declare.groups, strict=True):
        _check_policy_names(location, group.policies, policy_names)
    for location, user in zip(users, declare.users, strict=True):
        _check_policy_names(location, user.policies, policy_names)
    used_keys = {user.access_key_id for user in settings.auth.configured_users()}
    return Declarations(
        tuple(_bucket(*pair, settings) for pair in zip(buckets, declare.buckets, strict=True)),
        tuple(map(_policy, policies, declare.policies, strict=False)),
        tuple(
            DeclaredGroup(each.name, _resolve_policy_names(each.policies, settings))
            for each in declare.groups
        ),
        tuple(_user(*pair, settings, used_keys) for pair in zip(users, declare.users, strict=True)),
        tuple(_account(*pair, settings) for pair in zip(accounts, declare.accounts, strict=True)),
        declare.revision,
    )


def _locations(table: str, names: Sequence[str]) -> list[_Location]:
    locations = [_Location(table, number, name) for number, name in enumerate(names)]
    first_index: dict[str, int] = {}
    for number, name in enumerate(names):
        with locations[number].checking("name"):
            if (other := first_index.setdefault(name.lower(), number)) != number:
                raise ValueError(
                    f"declare.{table}[{other}] has the same name as this entry. Remove one of "
                    "the two entries"
                )
    return locations


def _read_json(path: Path) -> dict[str, Any]:
    try:
        document = json.loads(read_text(path))
    except json.JSONDecodeError as error:
        raise ValueError(f"{path} is not valid JSON: {error}") from None
    if isinstance(document, dict):
        return document
    raise ValueError(f"{path} must contain a JSON object")


# --- Buckets
def _bucket(location: _Location, bucket: BucketDeclaration, settings: Settings) -> DeclaredBucket:
    documents: dict[str, bytes] = {}
    is_public = False
    with location.checking("policy_file" if bucket.policy_file else "policy"):
        if (policy := _bucket_policy(bucket)) is not None:
            is_public = read_bucket_policy(policy, bucket.name).is_public
            documents[kinds.POLICY] = policy
    if bucket.object_lock:
        documents[kinds.OBJECT_LOCK] = _object_lock(bucket)
    if bucket.lifecycle is not None:
        with location.checking("lifecycle"):
            documents[kinds.LIFECYCLE] = _lifecycle(bucket.lifecycle, settings)
    if bucket.cors is not None:
        with location.checking("cors"):
            documents[kinds.CORS] = encode_configuration(declared_buckets.read_cors(bucket.cors))
    if bucket.website is not None:
        with location.checking("website"):
            documents[kinds.WEBSITE] = encode_configuration(
                declared_buckets.read_website(bucket.website)
            )
    if bucket.tags:
        with location.checking("tags"):
            documents[kinds.TAGGING] = encode_configuration(declared_buckets.read_tags(bucket.tags))
    if bucket.encryption is not None:
        with location.checking("encryption"):
            documents[BUCKET_CONFIGURATION] = _encryption(bucket, settings)
    if bucket.notifications:
        with location.checking("notifications"):
            targets = [each.target.id for each in settings.notifications.targets]
            rules = [dict(rule) for rule in bucket.notifications]
            documents[NOTIFICATION] = encode_configuration(
                declared_buckets.read_notifications(rules, targets)
            )
    for setting in ADMIN_SETTINGS:
        if (document := location.read(setting, bucket)) is not None:
            documents[setting.name] = encode_configuration(document)
    is_versioned = bucket.versioning or bucket.object_lock
    with location.checking("acl"):
        acl = None if bucket.acl is None else declared_buckets.read_acl(bucket.acl)
    # An existing bucket gets its restrictions before its policy.
    documents = _restrictions(location, bucket, acl, is_public=is_public) | documents
    is_private = policy is None and "anonymous" in bucket.model_fields_set
    return DeclaredBucket(bucket.name, is_versioned, documents, is_public, acl, is_private)


def _restrictions(
    location: _Location,
    bucket: BucketDeclaration,
    acl: AccessControlList | None,
    *,
    is_public: bool,
) -> dict[str, bytes]:
    """Returns the public access block and the ownership controls, which must allow the grants."""
    with location.checking("public_access_block"):
        block = declared_buckets.read_public_access_block(bucket.public_access_block or {})
    try:
        declared_buckets.check_access_conflicts(
            acl, bucket.ownership, block, is_policy_public=is_public
        )
    except InvalidField as error:
        raise location.error(error.path, error.reason) from None
    documents = {}
    if bucket.public_access_block is not None:
        documents[kinds.PUBLIC_ACCESS_BLOCK] = encode_configuration(block)
    if bucket.ownership is not None:
        rule = kinds.OwnershipRule(bucket.ownership)
        documents[kinds.OWNERSHIP] = encode_configuration(kinds.OwnershipControls((rule,)))
    return documents


def _bucket_policy(bucket: BucketDeclaration) -> bytes | None:
    policy = bucket.policy if bucket.policy_file is None else _read_json(bucket.policy_file)
    if bucket.anonymous != "none":
        policy = anonymous_policy(bucket.name, bucket.anonymous)
    if policy is None:
        return None
    if len(document := json_bytes(policy)) > POLICY_SIZE_BYTES_MAX:
        raise ValueError(f"the policy must not exceed {POLICY_SIZE_BYTES_MAX:,} bytes")
    return document


def _object_lock(bucket: BucketDeclaration) -> bytes:
    rule = None
    if bucket.retention_mode is not None:
        retention = kinds.DefaultRetention(
            mode=bucket.retention_mode, days=bucket.retention_days, years=bucket.retention_years
        )
        rule = kinds.ObjectLockRule(default_retention=retention)
    return encode_configuration(kinds.ObjectLockConfiguration(rule=rule))


def _lifecycle(document: dict[str, Any], settings: Settings) -> bytes:
    classes = declared_buckets.storage_classes(settings.storage.archive_classes)
    rules = [
        msgspec.structs.replace(rule, id=rule.id or generated_rule_id(number))
        for number, rule in enumerate(
            declared_buckets.read_lifecycle(document, classes).rule, start=1
        )
    ]
    if len({rule.id for rule in rules}) < len(rules):
        raise ValueError("two lifecycle rules have the same ID")
    stored = kinds.StoredLifecycle(
        rule=tuple(rules), transition_default_minimum_object_size="all_storage_classes_128K"
    )
    return encode_configuration(stored)


def _encryption(bucket: BucketDeclaration, settings: Settings) -> bytes:
    encryption = settings.storage.encryption
    if bucket.encryption == SSE_KMS:
        names = [key.get_secret_value().rpartition(":")[0] for key in encryption.kms_keys]
        names += encryption.vault.keys
        name = (bucket.kms_key_id or "").rpartition("key/")[2]
        if not names or (name and name not in names):
            raise ValueError(
                f"this server has no KMS key{f' named {name}' if name else ''}. Add the key to "
                "storage.encryption.kms_keys or storage.encryption.vault.keys"
            )
    elif encryption.master_key is None:
        raise ValueError(
            "this server has no master key. Set storage.encryption.master_key or "
            "storage.encryption.key_file"
        )
    return write_server_side_encryption_configuration(
        bucket.encryption or "",
        kms_key_id=bucket.kms_key_id,
        is_bucket_key_enabled=bucket.bucket_key_enabled,
        blocked=("SSE-C",) if settings.server.aws_bucket_defaults else (),
    )


# --- Identities
def _policy(location: _Location, policy: PolicyDeclaration) -> DeclaredPolicy:
    file = policy.document_file
    with location.checking("document_file" if file else "document"):
        text = json_bytes(_read_json(file) if file else policy.document or {}).decode()
        return DeclaredPolicy(policy.name, identity_document(text, MANAGED_SIZE_MAX))


def _check_policy_names(
    location: _Location, names: Sequence[str], declared: Collection[str]
) -> None:
    with location.checking("policies"):
        for name in names:
            is_built_in = name in MANAGED_POLICIES or BUILT_IN_PREFIX + name in MANAGED_POLICIES
            if not is_built_in and name.lower() not in declared:
                built_in = ", ".join(arn.rpartition("/")[2] for arn in MANAGED_POLICIES)
                raise ValueError(
                    f"there is no policy named {name!r}. Add it to declare.policies, or use a "
                    f"built-in policy: {built_in}"
                )


def _resolve_policy_names(names: Sequence[str], settings: Settings) -> tuple[str, ...]:
    """Replaces the names of built-in policies with their ARNs. Otherwise, anyone who may create a
    policy with such a name could have it attached at the next start.
    """
    declared = {each.name.lower() for each in settings.declare.policies}
    return tuple(
        name if name.lower() in declared or name in MANAGED_POLICIES else BUILT_IN_PREFIX + name
        for name in names
    )


def _user(
    location: _Location, user: UserDeclaration, settings: Settings, used_keys: set[str]
) -> DeclaredUser:
    with location.checking("name"):
        if user.name.lower() == settings.auth.configured_users()[0].name:
            raise ValueError("this name is reserved for the root user. Choose another name")
    groups = {group.name.lower() for group in settings.declare.groups}
    with location.checking("groups"):
        if unknown := [name for name in user.groups if name.lower() not in groups]:
            raise ValueError(f"there is no group named {unknown[0]!r}. Add it to declare.groups")
    policies = _resolve_policy_names(user.policies, settings)
    key, rates = _key(location, user, used_keys), location.read(RATE_LIMITS_SETTING, user)
    limits: dict[EntityKind[Any], object] = {} if rates is None else {USER_RATE_LIMITS: rates}
    return DeclaredUser(user.name, key, policies, user.groups, limits)


def _account(
    location: _Location, account: AccountDeclaration, settings: Settings
) -> DeclaredAccount:
    ids = {user.name: user.canonical_id for user in settings.auth.configured_users()}
    if account.name not in ids:
        raise location.error(
            "name",
            f"the settings have no account with this name. Use one of {', '.join(ids)}, or add "
            "the account to auth.users",
        )
    values: dict[EntityKind[Any], object] = {
        ACCOUNT_QUOTA: location.read(QUOTA_SETTING, account),
        ACCOUNT_RATE_LIMITS: location.read(RATE_LIMITS_SETTING, account),
    }
    limits = {kind: value for kind, value in values.items() if value is not None}
    return DeclaredAccount(account.name, ids[account.name], limits)


def _key(location: _Location, user: UserDeclaration, used_keys: set[str]) -> NewAccessKey | None:
    """Returns the user's access key and secret key.

    Error messages omit both keys, because users sometimes swap them by mistake.
    """
    with location.checking("secret_key_file" if user.secret_key_file else "secret_key"):
        if user.secret_key_file is not None:
            secret = read_text(user.secret_key_file).rstrip("\n")
        elif user.secret_key is not None:
            secret = user.secret_key.get_secret_value()
        else:
            return None
        advice = "8 to 128 printable ASCII characters, without a space at either end"
        _check_key_part(
            "secret_access_key", secret, f"the secret key is invalid: it must have {advice}"
        )
    with location.checking("access_key_file" if user.access_key_file else "access_key"):
        key_id = user.name if user.access_key is None else user.access_key
        if user.access_key_file is not None:
            key_id = read_text(user.access_key_file).rstrip("\n")
        advice = "3 to 128 characters from A-Z a-z 0-9 _ . - (the default is the user's name)"
        _check_key_part(
            "access_key_id", key_id, f"the access key is invalid: it must have {advice}"
        )
        if key_id in used_keys:
            raise ValueError("another user in the settings has this access key. Choose another key")
    used_keys.add(key_id)
    return NewAccessKey(key_id, secret)


def _check_key_part(field: str, text: str, message: str) -> None:
    try:
        check_field(field, text)
    except InvalidArgument:
        raise ValueError(message) from None
