"""Every declared kind of entity is stored, replicated, synced, restored and verified."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

import msgspec
import pytest

from rucket.model.buckets.quotas import BucketQuota
from rucket.model.buckets.rate_limits import RateLimits
from rucket.model.entities import Entity, EntityKey, EntityWrite
from rucket.model.errors import CorruptionError, RegionRejectedError, UnknownFormatError
from rucket.model.messages.region_messages import Batch, SentEntity
from rucket.model.records import Record
from rucket.model.setting_requests import SettingRequest
from rucket.ports.index import Table
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.identity import iam
from rucket.service.identity.iam_records import create_record
from rucket.service.identity.key_wrapping import wrap_key
from rucket.service.identity.users import find_requester
from rucket.state.access.access_effects import ENTITY_EFFECTS, AccessEffect
from rucket.state.commands import MergeEntities, PutEntities
from rucket.state.credentials.key_uses import KeyUse
from rucket.state.credentials.service_keys import ServiceKeyRecord
from rucket.state.credentials.session_kinds import SessionKey
from rucket.state.declarations import DeclaredLimit, DeclaredSecret, DeclaredValue
from rucket.state.entity_kinds import KINDS, without_repeated_grants
from rucket.state.iam.configured_accounts import ConfiguredAccount
from rucket.state.iam.kinds import (
    DEFAULT_VERSION,
    POLICY_VERSION,
    RECORD,
    RECORD_KINDS,
    IamRecord,
    PolicyVersion,
    RecordType,
    Tag,
    TrustPolicy,
)
from rucket.state.iam.user_facts import INACTIVE_KEY, MEMBERSHIP
from rucket.state.inspection.row_contents import decode_row
from rucket.state.outcomes import Committed, Conflicted, Rejected
from rucket.state.regions.entities import (
    ENTITY,
    EntityKind,
    entity_row_key,
    find_entity,
    latest_or_deleted,
)
from rucket.state.regions.setting_requests import BUCKET_SETTING, SETTING_REQUEST, Setting
from rucket.state.rows import Codec
from tests.unit.fakes import ROOT, SETTINGS, FakeIndex
from tests.unit.service.replicating_sites import Site, Sites, settle

if TYPE_CHECKING:
    from collections.abc import Iterator


class Membership(Record, frozen=True):
    """The value of a kind that only this test declares."""

    role: str


NEW_KIND = EntityKind(999, "membership", ("group", "member"), Codec(Membership), latest_or_deleted)

_BUILT_IN = "arn:aws:iam::aws:policy/IAMReadOnlyAccess"
_VERSION = PolicyVersion(1, "0b", b"{}", 7)

SAMPLES: dict[tuple[int, str], Any] = {
    (1, "user-baseline"): True,
    (2, "user-deletion"): "500000000001",
    (3, "user-root-created"): 7,
    (4, "user-display-name"): "Ada",
    (5, "user-email"): "ada@example.com",
    (6, "user-disabled"): True,
    (7, "user-path"): "/team/",
    (8, "user-inline-policy"): b"{}",
    (9, "user-attached-policy"): True,
    (10, "user-inactive-key"): True,
    (11, "bucket-last-access-setting"): b"{}",
    (20, "iam-record"): IamRecord(RecordType.ROLE, "500000000001", "root", 0, "new"),
    (21, "iam-deleted"): True,
    (22, "iam-name"): "renamed",
    (23, "iam-path"): "/team/",
    (24, "iam-description"): "Reads the logs.",
    (25, "iam-tag"): Tag("Name", "value"),
    (26, "iam-inline-policy"): b"{}",
    (27, "iam-attachment"): True,
    (28, "role-boundary"): _BUILT_IN,
    (29, "role-trust-policy"): TrustPolicy(b"{}", {"arn": "AIDA"}),
    (30, "role-max-session"): 7200,
    (31, "policy-version"): PolicyVersion(2, "0a", b"{}", 7),
    (32, "policy-default-version"): _VERSION,
    (33, "provider-url"): "https://example.com",
    (34, "provider-client-id"): 1,
    (35, "provider-thumbprints"): ["0" * 40],
    (40, "user-name"): "renamed",
    (41, "user-boundary"): _BUILT_IN,
    (42, "user-tag"): Tag("Name", "value"),
    (43, "user-attachment"): True,
    (44, "user-membership"): True,
    (60, "session-key"): SessionKey(wrap_key(bytes(32), SETTINGS.sealing_key), 7),
    (61, "session-revocation"): True,
    (70, "service-key"): ServiceKeyRecord(
        wrap_key(bytes(144), SETTINGS.sealing_key), "i", "u", 1, 2
    ),
    (71, "service-key-policy"): b"{}",
    (72, "service-key-disabled"): True,
    (73, "service-key-expiry"): 7,
    (74, "service-key-name"): "backups",
    (75, "service-key-description"): "Nightly backups",
    (76, "service-key-owner"): True,
    (77, "access-key-use"): KeyUse("i", 7, "s3"),
    (78, "service-key-disabled-by"): True,
    (95, "group-disabled"): True,
    (110, "setting-request"): SettingRequest(b"digest", seen={"us": 7}),
    (111, "former-name-holder"): True,
    (112, "known-subject"): True,
    (113, "kept-key"): 7,
    (114, "configured-account"): ConfiguredAccount(b"fingerprint", is_removed=True),
    (120, "user-rate-limits"): RateLimits(1, 2, 3, 4),
    (121, "account-rate-limits"): RateLimits(write_bytes_per_s=7),
    (122, "account-quota"): BucketQuota(7, 8),
    (130, "declared-value"): DeclaredValue("digest", b"{}", None, 7, is_held=True),
    (131, "declared-before"): True,
    (132, "declared-by-node"): {"user/app": "digest"},
    (133, "declared-secret"): DeclaredSecret(wrap_key(bytes(32), SETTINGS.sealing_key)),
    (134, "declared-limit"): DeclaredLimit((_BUILT_IN,)),
    (999, "membership"): Membership("admin"),
}
"""A value of each kind. The numbers are on disk, so an entry must never change."""

each_kind = pytest.mark.parametrize("kind", [*KINDS.values(), NEW_KIND], ids=lambda kind: kind.name)


@pytest.fixture(autouse=True)
def _declare_new_kind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(KINDS, NEW_KIND.number, NEW_KIND)
    monkeypatch.setitem(ENTITY_EFFECTS, NEW_KIND.number, AccessEffect.PERMISSION)


def _owner(kind, name="owner"):
    return Setting(BUCKET_SETTING, name, "policy").encode() if kind is SETTING_REQUEST else name


def _sample(kind: EntityKind[Any]) -> Any:
    return SAMPLES[kind.number, kind.name]


async def _write_sample(site: Site, kind: EntityKind[Any]) -> EntityKey:
    root = find_requester(site.gateway, ROOT.name)
    assert root is not None
    user = await iam.create_iam_user(site.gateway, root, "owner", "/")
    key_id = (await iam.add_access_key(site.gateway, user)).access_key_id
    name = key_id if kind is INACTIVE_KEY else "name" * (len(kind.key_parts) - 1)
    owner = _owner(kind, user.canonical_id)
    if kind.key_parts[-1] == "policy_id":
        name = _BUILT_IN
    elif kind is MEMBERSHIP:
        name = (await create_record(site.gateway, root, RecordType.GROUP, "group")).record_id
    if kind is RECORD:
        owner = "AROANEW"
    elif kind.number in RECORD_KINDS:
        owner = (await create_record(site.gateway, root, RecordType.ROLE, "owner")).record_id
    if kind is DEFAULT_VERSION:
        await site.commit(PutEntities, (POLICY_VERSION.write(owner, _VERSION, _VERSION.name),))
    write = kind.write(owner, _sample(kind), name)
    assert isinstance(await site.commit(PutEntities, (write,)), Committed)
    return write.key


def _assert_has(site: Site, source: Site, kind: EntityKind[Any], key: EntityKey) -> None:
    assert kind.get(site.index, key.owner, key.name) == _sample(kind)
    assert find_entity(site.index, key) == find_entity(source.index, key)
    assert site.problems() == []


@pytest.mark.thorough
@each_kind
async def test_an_entity_is_stored_and_replicated(sites: Sites, kind: EntityKind[Any]) -> None:
    """It reaches another region through the log."""
    eu, us = await sites.add("eu"), await sites.add("us")
    key = await _write_sample(eu, kind)

    await settle(eu, us)

    _assert_has(eu, eu, kind, key)
    _assert_has(us, eu, kind, key)


@pytest.mark.thorough
@each_kind
async def test_an_entity_is_part_of_a_full_sync(sites: Sites, kind: EntityKind[Any]) -> None:
    """It reaches another region without the log."""
    eu, us = await sites.add("eu"), await sites.add("us")
    key = await _write_sample(eu, kind)

    await eu.sync_fully(us)

    _assert_has(us, eu, kind, key)


@pytest.mark.thorough
@each_kind
async def test_an_entity_is_backed_up_and_restored(sites: Sites, kind: EntityKind[Any]) -> None:
    """It keeps its timestamp."""
    source, target = await sites.add("eu"), await sites.add()
    key = await _write_sample(source, kind)

    await target.restore(source)

    _assert_has(target, source, kind, key)


@pytest.mark.thorough
@each_kind
async def test_a_tombstone_is_synced_and_keeps_an_older_value_out(
    sites: Sites, kind: EntityKind[Any]
) -> None:
    """The value arrives after its deletion."""
    eu, us = await sites.add("eu"), await sites.add("us")
    key = kind.key(_owner(kind))
    await eu.commit(MergeEntities, (Entity(key, None, 2),))

    await eu.sync_fully(us)
    await us.commit(MergeEntities, (Entity(key, kind.codec.encode(_sample(kind)), 1),))

    assert find_entity(us.index, key) == Entity(key, None, 2)


def _orders(kind: EntityKind[Any]) -> Iterator[tuple[Entity, ...]]:
    key, value = kind.key(_owner(kind)), kind.codec.encode(_sample(kind))
    states = (
        Entity(key, value, 2),
        Entity(key, None, 2),
        Entity(key, value, 1, 9),
        Entity(key, None, 0, 9),
    )
    return itertools.permutations(states)


@each_kind
def test_the_order_of_arrival_does_not_matter(kind: EntityKind[Any]) -> None:
    """This includes equal timestamps and states that arrive twice."""
    results = set()
    for states in _orders(kind):
        index = FakeIndex()
        for entity in states:
            kind.merge(index, entity)
        assert not any(kind.merge(index, entity) for entity in states)
        results.add(find_entity(index, kind.key(_owner(kind))))

    assert [entity and entity.hlc for entity in results] == [2]


@each_kind
def test_verify_checks_the_key_and_the_value(kind: EntityKind[Any]) -> None:
    """Both must match the declaration."""
    entity = Entity(kind.key(_owner(kind)), kind.codec.encode(_sample(kind)), 1)
    row_key = entity_row_key(entity.key)
    malformed = msgspec.structs.replace(entity, value=b"\x01\xc1")

    row = decode_row(Table.ENTITIES, row_key, ENTITY.encode(entity))

    assert list(row.key) == ["kind", *kind.key_parts]
    with pytest.raises(CorruptionError):
        decode_row(Table.ENTITIES, row_key, ENTITY.encode(malformed))
    with pytest.raises(CorruptionError):
        decode_row(Table.ENTITIES, entity_row_key(kind.key("other")), ENTITY.encode(entity))


@each_kind
async def test_nothing_is_stored_before_the_cluster_version_allows_it(
    sites: Sites, kind: EntityKind[Any]
) -> None:
    """Nodes of the previous release may still apply the log."""
    site = await sites.add("eu", kind.since_version - 1)
    write = kind.write(_owner(kind), _sample(kind))

    assert isinstance(await site.commit(PutEntities, (write,)), Rejected)
    assert isinstance(
        await site.commit(MergeEntities, (Entity(write.key, write.value, 1),)), Rejected
    )
    assert site.index.scan(Table.ENTITIES, b"", None, 1) == []


async def test_an_unknown_kind_is_refused_everywhere(sites: Sites) -> None:
    """A sender keeps the entity, and `verify` reports a newer format instead of damage."""
    site = await sites.add("eu")
    entity = Entity(EntityKey(1000, "owner"), None, 1)

    assert isinstance(await site.commit(PutEntities, (EntityWrite(entity.key, None),)), Rejected)
    with pytest.raises(RegionRejectedError, match="kind 1000"):
        await IncomingChanges(site.gateway).apply(Batch("us", (), (SentEntity(entity),)))
    with pytest.raises(UnknownFormatError):
        decode_row(Table.ENTITIES, entity_row_key(entity.key), ENTITY.encode(entity))


async def test_an_entity_from_the_future_has_to_wait(sites: Sites) -> None:
    """Otherwise it would outrank a later local write."""
    site = await sites.add("eu")

    outcome = await site.commit(MergeEntities, (Entity(NEW_KIND.key("group"), None, 2**62),))

    assert isinstance(outcome, Conflicted)


REWRITTEN = {
    *("user-disabled", "user-inactive-key", "group-disabled", "session-revocation"),
    *("service-key-disabled", "service-key-disabled-by", "user-inline-policy", "iam-inline-policy"),
    *("iam-record", "iam-deleted", "iam-name", "user-name"),
    *("user-rate-limits", "account-rate-limits", "account-quota"),
}
"""The kinds whose sample allows nothing, or whose writes must always pass a precondition."""


@pytest.mark.thorough
@each_kind
async def test_only_a_restriction_is_written_again(sites: Sites, kind: EntityKind[Any]) -> None:
    site = await sites.add("eu")
    key = await _write_sample(site, kind)
    write = kind.write(key.owner, _sample(kind), key.name)

    assert bool(without_repeated_grants(site.index, [write])) == (kind.name in REWRITTEN)
