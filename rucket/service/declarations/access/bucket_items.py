"""The policy, the ACL, the ownership controls and the public access block of a declared bucket."""

from __future__ import annotations

import hashlib
import json
import logging
from abc import abstractmethod
from typing import TYPE_CHECKING, ClassVar, Final, override

import msgspec

from rucket.model.buckets.configurations import (
    ACL,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    OwnershipControls,
    OwnershipRule,
    PublicAccessBlock,
    decode_configuration,
    encode_configuration,
    find_configuration,
)
from rucket.model.buckets.declared_limits import DECLARED_LIMITS, declared_limits
from rucket.model.buckets.suspensions import is_suspended
from rucket.model.errors import NoSuchBucket
from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.policy.access_control_list import AccessControlList, Grant, stored_acl
from rucket.policy.bucket_policy import Effect, read_policy
from rucket.policy.principal_tags import rewrite_principals
from rucket.service.authorization.acl_modes import acl_mode
from rucket.service.authorization.decision import OWNER_ENFORCED
from rucket.service.declarations.access import statements
from rucket.service.declarations.access.item import ReplaceableItem
from rucket.service.declarations.anonymous import ANONYMOUS_ACTIONS, anonymous_policy
from rucket.service.declarations.buckets import check_grantees
from rucket.service.identity.policy_principals import bind_bucket_policy
from rucket.service.region_support import regions_behind
from rucket.service.s3.buckets import put_configuration
from rucket.state.access.access_effects import grants_to_others
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.bindings import shown_policy
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

_logger = logging.getLogger(__name__)


class BucketItem(ReplaceableItem):
    """One document of a bucket of the root user. The empty value stands for no document."""

    document_name: ClassVar[str]
    label: ClassVar[str]

    @property
    @override
    def title(self) -> str:
        return f"the {self.label} of the bucket {self.name}"

    @abstractmethod
    def common(self, value: bytes, stored: bytes) -> bytes:
        """Returns a value that allows only what both values allow."""

    @override
    def stored(self) -> bytes | None:
        bucket = self._find()
        return None if bucket is None else bucket.configurations.get(self.document_name, b"")

    @override
    def inferred_base(self, declared: bytes) -> bytes | None:
        return None if self.stored() else b""

    @override
    def withdrawn(self, value: bytes) -> bytes:
        return value

    @override
    def is_narrower(self, value: bytes, stored: bytes) -> bool:
        return self.is_same(self.common(value, stored), value)

    @override
    async def write(self, value: bytes) -> bool:
        bucket = self._bucket()
        if is_suspended(bucket, self.document_name):
            return False
        await self._put(bucket, value)
        return True

    @override
    async def set_limit(self, *values: bytes) -> None:
        if (bucket := self._find()) is None:
            return
        limits = dict(declared_limits(bucket))
        replaced = limits.pop(self.document_name, ())
        if len(replaced) == len(values) and all(map(self.is_same, replaced, values, strict=False)):
            return
        if values and not self._can_store_limits():
            for value in values:
                await self._narrow(self._bucket(), value)
            return
        if values:
            limits[self.document_name] = tuple(self._stored_form(bucket, it) for it in values)
        document = msgspec.msgpack.encode(limits, order="sorted") if limits else None
        await put_configuration(self.context, bucket, DECLARED_LIMITS, document)

    async def _narrow(self, bucket: BucketInfo, value: bytes) -> None:
        """Stores what both values allow, because the previous release would ignore a limit."""
        stored = bucket.configurations.get(self.document_name, b"")
        if not self.is_same(common := self.common(value, stored), stored):
            await self._put(bucket, common)
            _logger.warning(
                "Narrowed %s to what its declaration also allows, because the upgrade is not "
                "finalized in all regions. The previous value was: %s",
                self.title,
                self._shown(stored).decode(errors="backslashreplace"),
            )

    def _can_store_limits(self) -> bool:
        regions = self.context.settings.other_regions
        with self.context.index.snapshot() as snapshot:
            is_behind = cluster_version(snapshot) < DECLARED_ACCESS_VERSION
            return not (is_behind or regions_behind(snapshot, regions, DECLARED_ACCESS_VERSION))

    def _find(self) -> BucketInfo | None:
        bucket = self.context.index.read(lambda snapshot: find_bucket(snapshot, self.name))
        return bucket if bucket is not None and bucket.owner_id == self.root.canonical_id else None

    def _bucket(self) -> BucketInfo:
        if (bucket := self._find()) is None:
            raise NoSuchBucket(BucketName=self.name)
        return bucket

    def _stored_form(self, bucket: BucketInfo, value: bytes) -> bytes:
        del bucket
        return value

    def _shown(self, stored: bytes) -> bytes:
        return stored

    async def _put(self, bucket: BucketInfo, value: bytes) -> None:
        document = self._stored_form(bucket, value) or None
        await put_configuration(self.context, bucket, self.document_name, document)

    def _follows_defaults(self, bucket: BucketInfo, document_name: str) -> bool:
        """Returns whether a restriction seems to come from the defaults for new buckets."""
        block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
        return (
            self.context.settings.api.protects_new_buckets
            and document_name not in self.context.settings.declared.buckets.get(self.name, ())
            and OWNERSHIP in bucket.configurations
            and block is not None
            and block.block_public_acls == block.ignore_public_acls
            and block.block_public_policy == block.restrict_public_buckets
        )


class _GrantItem(BucketItem):
    """A document that can be public, and so needs the default block to be lifted.

    Attributes:
        options: The option of the block that refuses the document, and the one that disables it.
    """

    options: ClassVar[tuple[str, str]]

    @abstractmethod
    def is_public(self, value: bytes) -> bool:
        """Returns whether the public access block applies to a value."""

    @override
    async def write(self, value: bytes) -> bool:
        bucket, is_public = self._bucket(), self.is_public(value)
        was_public = self.is_public(bucket.configurations.get(self.document_name, b""))
        # A block over a grant that was already public has been set by hand, so it stays.
        if is_public and not was_public:
            await self._set_default_block(is_on=False)
        bucket = self._bucket()
        block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
        is_blocked = is_public and block is not None and getattr(block, self.options[0])
        if is_blocked or is_suspended(bucket, self.document_name):
            return False
        await self._put(bucket, value)
        if was_public and not is_public:
            await self._set_default_block(is_on=True)
        return True

    async def _set_default_block(self, *, is_on: bool) -> None:
        bucket = self._bucket()
        block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
        if block is None or not self._follows_defaults(bucket, PUBLIC_ACCESS_BLOCK):
            return
        changed = msgspec.structs.replace(block, **dict.fromkeys(self.options, is_on))
        if changed != block:
            document = encode_configuration(changed)
            await put_configuration(self.context, bucket, PUBLIC_ACCESS_BLOCK, document)


class PolicyItem(_GrantItem):
    """The settings ``anonymous``, ``policy`` and ``policy_file``."""

    document_name, label = POLICY, "policy"
    options = "block_public_policy", "restrict_public_buckets"

    @override
    def is_same(self, first: bytes | None, second: bytes | None) -> bool:
        if first is None or second is None:
            return first is second
        return statements.is_same_policy(_unbound(first), _unbound(second))

    @override
    def is_public(self, value: bytes) -> bool:
        return bool(value) and read_policy(value).is_public

    def was_declared(self) -> bool:
        """Returns whether the stored policy has exactly a text that Rucket generates."""
        return self._has_placeholder() or self.stored() in [
            json.dumps(anonymous_policy(self.name, level), separators=(",", ":")).encode()
            for level in ANONYMOUS_ACTIONS
        ]

    def _placeholder(self, declared: bytes = b"") -> bytes:
        """Returns a policy without any effect, which stands for no policy until there is a record.

        A node with the old file would take a missing policy for one that it has yet to create.
        The placeholder names the declared value that may replace it.
        """
        statement = {
            "Sid": f"RemovedByDeclaration{hashlib.sha256(declared).hexdigest()[:16]}",
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": f"arn:aws:s3:::{self.name}",  # The action applies only to objects.
        }
        return json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()

    def _has_placeholder(self) -> bool:
        return self._is_placeholder(self.stored() or b"")

    def _is_placeholder(self, policy: bytes) -> bool:
        return b"RemovedByDeclaration" in policy and self.is_same(policy, self._placeholder())

    def _is_unrecorded(self) -> bool:
        return self.context.index.read(cluster_version) < DECLARED_ACCESS_VERSION

    @override
    def is_in_force(self, value: bytes) -> bool:
        is_removed = not value and self._has_placeholder() and self._is_unrecorded()
        return is_removed or super().is_in_force(value)

    @override
    async def write(self, value: bytes) -> bool:
        return await super().write(self._or_placeholder(value))

    def _or_placeholder(self, value: bytes) -> bytes:
        return self._placeholder() if not value and self._is_unrecorded() else value

    @override
    def inferred_base(self, declared: bytes) -> bytes | None:
        stored = self.stored()
        if declared and self._has_placeholder() and stored != self._placeholder(declared):
            return None
        if not stored or self.was_declared():
            return stored
        allows_everyone = any(
            each.effect is Effect.ALLOW and each.principals.is_wildcard
            for each in read_policy(stored).statements
        )
        # `anonymous = "none"` does not contradict a policy that names its principals.
        return None if declared or allows_everyone or self.is_public(stored) else declared

    @override
    def withdrawn(self, value: bytes) -> bytes:
        return statements.denials(value)

    @override
    def is_narrower(self, value: bytes, stored: bytes) -> bool:
        if self._is_placeholder(stored):
            stored = b""
        return statements.is_narrower_policy(value, _unbound(stored))

    @override
    def common(self, value: bytes, stored: bytes) -> bytes:
        if self.is_narrower(value, stored):
            return self._or_placeholder(value)
        return statements.common_policy(value, _unbound(stored)) or self._placeholder(value)

    @override
    def _stored_form(self, bucket: BucketInfo, value: bytes) -> bytes:
        settings, replaced = self.context.settings, bucket.configurations.get(POLICY)
        return value and self.context.index.read(
            lambda rows: bind_bucket_policy(settings, rows, value, replaced, keeps_holders=True)
        )

    @override
    def _shown(self, stored: bytes) -> bytes:
        return stored and self.context.index.read(lambda snapshot: shown_policy(snapshot, stored))


def _unbound(policy: bytes) -> bytes:
    """Returns a policy as it was written, so that deleting a user is no change by hand."""
    return policy and rewrite_principals(policy, lambda principal: principal.arn)


class AclItem(_GrantItem):
    """The setting ``acl``."""

    document_name, label = ACL, "ACL"
    options = "block_public_acls", "ignore_public_acls"

    def _grants(self, value: bytes) -> list[Grant]:
        return list(stored_acl(value or None, self.root.canonical_id).grants)

    @override
    def is_same(self, first: bytes | None, second: bytes | None) -> bool:
        if first is None or second is None:
            return first is second
        return set(self._grants(first)) == set(self._grants(second))

    @override
    def is_public(self, value: bytes) -> bool:
        return stored_acl(value or None, self.root.canonical_id).is_public

    @override
    def withdrawn(self, value: bytes) -> bytes:
        return encode_configuration(stored_acl(None, self.root.canonical_id))

    @override
    def common(self, value: bytes, stored: bytes) -> bytes:
        kept = tuple(each for each in self._grants(value) if each in self._grants(stored))
        return encode_configuration(AccessControlList(kept))

    @override
    async def write(self, value: bytes) -> bool:
        bucket = self._bucket()
        if not self.is_narrower(value, bucket.configurations.get(ACL, b"")):
            check_grantees(self.context, stored_acl(value, bucket.owner_id))
            if acl_mode(bucket) != "enabled":
                if not self._follows_defaults(bucket, OWNERSHIP):
                    return False
                controls = OwnershipControls((OwnershipRule("ObjectWriter"),))
                document = encode_configuration(controls)
                await put_configuration(self.context, bucket, OWNERSHIP, document)
        return await super().write(value)


class _RestrictionItem(BucketItem):
    """A document that new buckets get by default."""

    @override
    def inferred_base(self, declared: bytes) -> bytes | None:
        # A declaration that only adds restrictions undoes no change by hand.
        stored = self.stored() or b""
        return stored if not stored or self.is_narrower(declared, stored) else None


class BlockItem(_RestrictionItem):
    """The setting ``public_access_block``."""

    document_name, label = PUBLIC_ACCESS_BLOCK, "public access block"

    @override
    def common(self, value: bytes, stored: bytes) -> bytes:
        blocks = [decode_configuration(PublicAccessBlock, it) for it in (value, stored) if it]
        options = PublicAccessBlock.__struct_fields__
        values = {name: any(getattr(block, name) for block in blocks) for name in options}
        return encode_configuration(PublicAccessBlock(**values))


class OwnershipItem(_RestrictionItem):
    """The setting ``ownership``."""

    document_name, label = OWNERSHIP, "ownership controls"

    @override
    def is_same(self, first: bytes | None, second: bytes | None) -> bool:
        if first is None or second is None:
            return first is second
        return _ownership(first) == _ownership(second)

    @override
    def common(self, value: bytes, stored: bytes) -> bytes:
        return stored if _ownership(stored) == OWNER_ENFORCED else value

    @override
    async def write(self, value: bytes) -> bool:
        bucket = self._bucket()
        has_grants = grants_to_others(bucket.configurations.get(ACL), bucket.owner_id)
        if has_grants and _ownership(value) == OWNER_ENFORCED:
            return False
        return await super().write(value)


def _ownership(value: bytes) -> str:
    return decode_configuration(OwnershipControls, value).rule[0].object_ownership if value else ""


BUCKET_ITEMS: Final[dict[str, type[BucketItem]]] = {
    kind.document_name: kind for kind in (BlockItem, OwnershipItem, AclItem, PolicyItem)
}
"""The kinds by document name. The restrictions come first, because they decide about the grants."""
