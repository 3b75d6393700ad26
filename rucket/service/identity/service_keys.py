"""Creates, lists, changes and deletes service keys. The caller authorizes the request."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import (
    EntityAlreadyExists,
    InvalidArgument,
    LimitExceeded,
    MalformedPolicy,
)
from rucket.policy.identity_policy import check_identity_policy
from rucket.ports.index import Table
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.service_key_secrets import seal_secret
from rucket.service.identity.user_administration import check_field
from rucket.service.identity.users import has_owner, user_created_hlc
from rucket.service.repeated_requests import writes_to_commit
from rucket.state.commands import PutEntities
from rucket.state.credentials.key_uses import KEY_USE
from rucket.state.credentials.service_keys import (
    DISABLED_BY,
    ID_TAKEN,
    OWNED_KEY,
    PROPERTIES,
    SERVICE_KEY,
    ServiceKey,
    ServiceKeyRecord,
    find_service_key,
    is_disabled_by_owner,
    user_block_name,
)
from rucket.state.regions.entities import ENTITY, entity_row_key, kind_prefix
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.identity.user_administration import NewAccessKey

KEYS_PER_USER_MAX: Final = 1000
POLICY_SIZE_BYTES_MAX: Final = 4096

_INSTANCE_BYTES: Final = 8
_KEYS_PER_SLICE: Final = 100
_TEXT_LENGTHS_MAX: Final = {"name": 64, "description": 256}
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")


class KeyProperties(msgspec.Struct, frozen=True):
    """New values for the fields of `ServiceKey`. None keeps the current value or the default."""

    name: str | None = None
    description: str | None = None
    policy: bytes | None = None
    expires_ms: int | None = None
    is_disabled: bool | None = None

    def specified_fields(self) -> dict[str, object]:
        """Returns the fields that are not None."""
        fields = msgspec.structs.asdict(self)
        return {field: value for field, value in fields.items() if value is not None}


_DEFAULTS: Final = KeyProperties("", "", b"", 0, is_disabled=False)


async def create_service_key(
    context: ServiceContext,
    user_id: str,
    new: NewAccessKey,
    properties: KeyProperties,
    *,
    is_owner: bool = False,
) -> None:
    """Creates a service key for the user who has the given canonical ID.

    Args:
        is_owner: Whether the requester is that user.

    Raises:
        InvalidArgument, MalformedPolicy: A value is invalid.
        EntityAlreadyExists: Another key has the ID.
        LimitExceeded: The user has too many keys.
    """
    settings, key_id = context.settings, new.access_key_id
    check_field("access_key_id", key_id)
    check_field("secret_access_key", new.secret_access_key)
    _check(context, properties)
    if any(user.access_key_id == key_id for user in settings.users):
        raise EntityAlreadyExists(ID_TAKEN.message)
    with context.index.snapshot() as snapshot:
        _check_capacity(snapshot, user_id)
        created_hlc = user_created_hlc(settings, snapshot, user_id)
        was_blocked = DISABLED_BY.get(snapshot, key_id, user_block_name(user_id))
    record = ServiceKeyRecord(
        seal_secret(new.secret_access_key, key_id, settings.sealing_key),
        context.random.token_bytes(_INSTANCE_BYTES).hex(),
        user_id,
        created_hlc or 0,
        context.clock.wall_ms(),
    )
    writes = _property_writes(
        key_id, record, _DEFAULTS.specified_fields() | properties.specified_fields()
    )
    writes += [SERVICE_KEY.write(key_id, record), OWNED_KEY.write(user_id, True, key_id)]  # noqa: FBT003
    if properties.is_disabled:
        writes.append(DISABLED_BY.write(key_id, value=True, name=record.party(is_owner=is_owner)))
    if was_blocked:
        writes.append(DISABLED_BY.write(key_id, None, user_block_name(user_id)))
    await _commit(context, writes)


async def update_service_key(
    context: ServiceContext,
    key: ServiceKey,
    properties: KeyProperties,
    secret: str | None,
    *,
    is_owner: bool = False,
) -> None:
    """Updates the given properties of a service key, and replaces its secret if one is given.

    Args:
        is_owner: Whether the requester acts as the key's owner, and not as an administrator.

    Raises:
        InvalidArgument, MalformedPolicy: A value is invalid, or there is nothing to change.
    """
    _check(context, properties)
    key_id = key.access_key_id
    writes = _property_writes(key_id, key.record, properties.specified_fields())
    if secret is not None:
        check_field("secret_access_key", secret)
        sealed = seal_secret(secret, key_id, context.settings.sealing_key)
        writes.append(SERVICE_KEY.write(key_id, msgspec.structs.replace(key.record, secret=sealed)))
    if not writes:
        raise InvalidArgument("The request does not specify any changes. Set at least one field.")
    with context.index.snapshot() as snapshot:
        writes += _party_writes(snapshot, key, properties, is_owner=is_owner)
        changes = writes_to_commit(context.settings, snapshot, writes)
    if changes:
        await _commit(context, changes)


def _party_writes(
    snapshot: Snapshot, key: ServiceKey, properties: KeyProperties, *, is_owner: bool
) -> list[EntityWrite]:
    """Returns the writes that record who has changed the status of a key."""
    if properties.is_disabled is None:
        return []
    if is_owner and key.is_disabled and not is_disabled_by_owner(snapshot, key):
        return []  # Disabling the key again must not entitle the owner to enable it.
    party = key.record.party(is_owner=is_owner)
    return [DISABLED_BY.write(key.access_key_id, properties.is_disabled, party)]


async def delete_service_key(context: ServiceContext, key: ServiceKey) -> None:
    """Deletes a key, which also ends the sessions that were started with it."""
    key_id = key.access_key_id
    with context.index.snapshot() as snapshot:
        regions = [entity.key.name for entity in KEY_USE.entities_of(snapshot, key_id)]
        names = (key.record.party(is_owner=each) for each in (True, False))
        parties = [name for name in names if DISABLED_BY.get(snapshot, key_id, name) is not None]
        stays_blocked = key.is_disabled and not is_disabled_by_owner(snapshot, key)
    writes = _property_writes(key_id, key.record, dict.fromkeys(PROPERTIES))
    writes += [SERVICE_KEY.write(key_id, None), OWNED_KEY.write(key.record.user_id, None, key_id)]
    writes += [DISABLED_BY.write(key_id, None, party) for party in parties]
    if stays_blocked:
        block = user_block_name(key.record.user_id)
        writes.append(DISABLED_BY.write(key_id, value=True, name=block))
    await _commit(context, writes + [KEY_USE.write(key_id, None, region) for region in regions])


def list_service_keys(
    snapshot: Snapshot, user_id: str | None, after: str, limit: int
) -> tuple[list[ServiceKey], str]:
    """Returns a page of service keys in ID order, for one user or, without a user ID, for all
    users.

    Deleted keys count towards `limit`, so a page can be short or empty even if more pages follow.

    Returns:
        The keys and the marker for the next page. The marker is empty on the last page.
    """
    if user_id is None:
        prefix, last = kind_prefix(SERVICE_KEY.number), SERVICE_KEY.key(after)
    else:
        prefix, last = entity_row_key(OWNED_KEY.key(user_id)), OWNED_KEY.key(user_id, after)
    rows = snapshot.scan(
        Table.ENTITIES, entity_row_key(last) + b"\0", prefix_end(prefix), limit + 1
    )
    entity_keys = [ENTITY.decode(value).key for _, value in rows[:limit]]
    key_ids = [key.owner if user_id is None else key.name for key in entity_keys]
    found = [key for key_id in key_ids if (key := find_service_key(snapshot, key_id)) is not None]
    keys = [key for key in found if user_id in (None, key.record.user_id)]
    return keys, key_ids[-1] if len(rows) > limit else ""


async def all_service_keys(context: ServiceContext, user_id: str) -> list[ServiceKey]:
    """Returns all service keys of a user in ID order."""
    keys: list[ServiceKey] = []
    after = ""
    while True:
        with context.index.snapshot() as snapshot:
            page, after = list_service_keys(snapshot, user_id, after, _KEYS_PER_SLICE)
            keys += [key for key in page if has_owner(context.settings, snapshot, key)]
        if not after:
            return keys
        await context.tasks.sleep(0)


def _check(context: ServiceContext, properties: KeyProperties) -> None:
    for field, length_max in _TEXT_LENGTHS_MAX.items():
        text = getattr(properties, field) or ""
        if len(text) > length_max or _CONTROL_CHARACTER.search(text):
            raise InvalidArgument(
                f"The {field} must not be longer than {length_max} characters or contain control "
                "characters."
            )
    if properties.expires_ms and properties.expires_ms <= context.clock.wall_ms():
        raise InvalidArgument("The expiration is in the past. Choose a later time.")
    if properties.policy:
        if len(properties.policy) > POLICY_SIZE_BYTES_MAX:
            raise MalformedPolicy(
                f"The policy of a service key must not exceed {POLICY_SIZE_BYTES_MAX} bytes."
            )
        check_identity_policy(properties.policy)


def _check_capacity(snapshot: Snapshot, user_id: str) -> None:
    owned = OWNED_KEY.entities_of(snapshot, user_id)
    if sum(entity.value is not None for entity in owned) >= KEYS_PER_USER_MAX:
        raise LimitExceeded(
            f"A user can have at most {KEYS_PER_USER_MAX} service keys. Delete the keys that have "
            "expired or are no longer needed."
        )


def _property_writes(
    key_id: str, record: ServiceKeyRecord, values: dict[str, object]
) -> list[EntityWrite]:
    return [PROPERTIES[name].write(key_id, each, record.instance) for name, each in values.items()]


async def _commit(context: ServiceContext, writes: Iterable[EntityWrite]) -> None:
    committed(await context.commits.commit(PutEntities(new_commit_id(context), tuple(writes))))
