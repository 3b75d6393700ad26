"""Computes which nodes hold a blob. No I/O.

Every node computes the same result from the blob ID, the nodes and the agreed policy. The ID maps
to one of `GROUP_COUNT` placement groups. Each node draws a straw whose length depends on the group
and on the node's name and weight, and the longest straws win. Adding or removing a node therefore
moves only that node's share of the data.

Replicas go to the highest-ranked nodes for the group. For erasure-coded blobs, each fragment is
assigned its own node, and that assignment stays the same when other nodes join or leave. `Policy`
defines the failure domains over which replicas and fragments are spread.

If there are too few nodes for the preferred profile, the policy may allow a node to hold several
fragments of a blob, each on another disk. The blob's ID then records its slot count
(`rucket.cluster.slots`), so a change of the policy does not affect the holders of existing blobs.

Source: Weil et al., "CRUSH: Controlled, Scalable, Decentralized Placement of Replicated Data"
(2006).
"""

from __future__ import annotations

import enum
import itertools
import re
from collections import Counter
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.cluster.erasure import candidate_profiles, profile_for, profile_for_domains
from rucket.cluster.flat_spread import FlatSpread
from rucket.cluster.nested_spread import NestedSpread
from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.algorithms.method_cache import cache_method
from rucket.model.encoding.crc32c import crc32c
from rucket.model.identifiers.slot_ids import SLOT_COUNT_MAX, slot_count_of
from rucket.model.records import NodeState

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.cluster.erasure import Profile
    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode, PlacementChoice

GROUP_COUNT: Final = 4096
DEFAULT_REPLICA_COUNT: Final = 3
REPLICA_COUNT_MIN: Final = 2
REPLICA_COUNT_MAX: Final = 5

_SHAPE_BITS: Final = 8
_TOLERANCE_GROUP_STEP: Final = 64
_DOMAIN_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,64}")
_RANDOM_BYTE: Final = 2  # The first random byte of an ID (`rucket.store.blobs.blob_ids`).


def group_of(blob_id: bytes) -> int:
    """Returns a blob's placement group, which is derived from the first random bytes of the ID."""
    return int.from_bytes(blob_id[_RANDOM_BYTE : _RANDOM_BYTE + 2], "big") % GROUP_COUNT


def shape(fragment_count: int, slot_count: int) -> int:
    """Packs the two counts that determine the holders of a blob within its placement group.

    For a blob with one fragment per node, the shape equals the fragment count.
    """
    return fragment_count | (slot_count - 1) << _SHAPE_BITS


def has_slots(blob_shape: int) -> bool:
    """Returns whether a node may hold several fragments of a blob with the given `shape`."""
    return blob_shape >> _SHAPE_BITS > 0


@enum.unique
class FragmentsPer(enum.StrEnum):
    """The unit that holds at most one fragment of a blob."""

    AUTO = "auto"
    """An existing cluster keeps its unit, and a new cluster uses disks."""

    NODE = "node"
    DISK = "disk"


@enum.unique
class Rule(enum.StrEnum):
    """The largest failure domain that replicas are spread over, if there are enough domains."""

    REPLICATED = "replicated"
    """Replicas are spread over hosts."""

    RACK_AWARE = "rack-aware"
    ZONE_AWARE = "zone-aware"
    REGION_AWARE = "region-aware"


LEVELS: Final = ("region", "zone", "rack", "host")
"""The failure domain levels in a node's location, from largest to smallest."""


class Policy(NamedTuple):
    """The placement settings that all nodes of a cluster must share.

    Attributes:
        replica_count: The number of replicas of each replicated blob.
        is_nested: Whether replicas are also spread over the smaller failure domains within those
            that `rule` names. This is False until the cluster has agreed on a policy.
        is_per_disk: Whether a node may get one fragment of a new blob for each of its disks.
        kept_tolerance: The number of nodes and of disks that a new blob must be able to lose
            (`rucket.state.kept_tolerance`). It does not affect the holders of any blob.
    """

    rule: Rule = Rule.REPLICATED
    replica_count: int = DEFAULT_REPLICA_COUNT
    is_nested: bool = False
    is_per_disk: bool = False
    kept_tolerance: tuple[int, int] = (0, 0)


class Tolerance(NamedTuple):
    """How many nodes, or alternatively how many disks, a fully stored blob can lose."""

    node_count: int
    disk_count: int

    def covers(self, other: tuple[int, int]) -> bool:
        """Returns whether neither count is below that of another tolerance."""
        return self.node_count >= other[0] and self.disk_count >= other[1]


def parse_location(text: str) -> dict[str, str]:
    """Parses a location such as ``zone=a,rack=7``.

    The result is ordered from the largest failure domain to the smallest.

    Raises:
        ValueError: The text is not a valid location.
    """
    parts = dict(part.strip().partition("=")[::2] for part in text.split(",") if part.strip())
    if not parts.keys() <= set(LEVELS) or not all(
        _DOMAIN_NAME.fullmatch(each) for each in parts.values()
    ):
        raise ValueError(
            f"{text!r} is not a valid location. Use comma-separated LEVEL=NAME pairs, such as "
            f"zone=a,rack=7. The levels are {', '.join(LEVELS)}"
        )
    return {level: parts[level] for level in LEVELS if level in parts}


INITIAL_POLICY: Final = Policy()


def nodes_hold_subset(node_count: int, choice: PlacementChoice | None, disk_count: int = 0) -> bool:
    """Returns whether, at this cluster size, each node holds only a subset of the blobs.

    That is the case if there are fewer replicas than nodes, or if blobs are erasure-coded.

    Args:
        choice: The placement that the cluster has agreed on, or None.
        disk_count: The total number of the nodes' disks.
    """
    if choice is not None and choice.is_per_disk:
        node_count = max(node_count, disk_count)
    return node_count > (
        DEFAULT_REPLICA_COUNT if choice is None else min(DEFAULT_REPLICA_COUNT, choice.copy_count)
    )


def agreed_policy(
    choice: PlacementChoice | None, kept_tolerance: tuple[int, int] = (0, 0)
) -> Policy | None:
    """Returns the policy that the cluster has agreed on, or None if there is none yet."""
    if choice is None:
        return None
    return Policy(
        Rule(choice.rule),
        choice.copy_count,
        is_nested=True,
        is_per_disk=choice.is_per_disk,
        kept_tolerance=kept_tolerance,
    )


class ClusterMap:
    """The placement for a given set of nodes and a policy.

    Args:
        nodes: The nodes of the cluster. Leaving nodes are assigned nothing.
    """

    def __init__(self, nodes: Iterable[ClusterNode], policy: Policy = INITIAL_POLICY) -> None:
        self.nodes = tuple(
            sorted(
                (each for each in nodes if each.state is NodeState.MEMBER and each.weight > 0),
                key=lambda node: node.name,
            )
        )
        self.policy = policy
        self._spread: FlatSpread | NestedSpread
        self._slot_spread = cache_method(self._nested_spread, SLOT_COUNT_MAX)
        if policy.is_nested:
            self._spread = self._slot_spread(1)
        else:
            domains = {node.name: _flat_domain(node, policy.rule) for node in self.nodes}
            self._spread = FlatSpread(self.nodes, domains)
        self._ranked = lru_cache(CACHE_SCALE.of(GROUP_COUNT))(self._spread.rank)
        self._assigned = cache_method(self._assign, CACHE_SCALE.of(GROUP_COUNT))
        self._profiles = cache_method(self._find_profiles, 1)
        self._safe_profiles = cache_method(self._find_safe_profiles, 1)

    def _nested_spread(self, slot_count: int) -> NestedSpread:
        paths = {node.name: failure_domains(node, self.policy.rule) for node in self.nodes}
        return NestedSpread(self.nodes, paths, slot_count)

    def _assign(self, group: int, blob_shape: int) -> Sequence[str]:
        extra_count, count = divmod(blob_shape, 1 << _SHAPE_BITS)
        spread = self._slot_spread(extra_count + 1) if extra_count else self._spread
        return spread.assign(group, count)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ClusterMap) and self._identity == other._identity

    def __hash__(self) -> int:
        return hash(self._identity)

    @property
    def _identity(self) -> object:
        return self.policy, self.nodes

    @cached_property
    def fingerprint(self) -> int:
        """A checksum of the policy and nodes, for checking that nodes agree on the placement."""
        nodes = [(node.name, node.location, node.weight) for node in self.nodes]
        disk_counts = [node.disk_count for node in self.nodes]
        # During an upgrade, the result must equal that of the releases without fragments per disk.
        has_disks = self.policy.is_per_disk or max(disk_counts, default=1) > 1
        fields = [self.policy[:4], nodes, disk_counts] if has_disks else [self.policy[:3], nodes]
        return crc32c(msgspec.json.encode(fields))

    def with_nodes(self, nodes: Iterable[ClusterNode]) -> ClusterMap:
        """Returns a map that applies the same policy to a different set of nodes."""
        return ClusterMap(nodes, self.policy)

    # --- Replicas

    def ranked(self, blob_id: BlobId) -> Sequence[str]:
        """Returns the names of all nodes, starting with the nodes that should hold a replica."""
        return self._ranked(group_of(blob_id))

    def holders(self, blob_id: BlobId) -> Sequence[str]:
        """Returns the nodes that should hold a replica of a blob."""
        return self.holders_in(group_of(blob_id))

    def holders_in(self, group: int) -> Sequence[str]:
        """Returns the nodes that should hold the replicas of a placement group."""
        return self._ranked(group)[: self.policy.replica_count]

    # --- Fragments

    def profile_for(self, preferred: Profile) -> Profile | None:
        """Returns the profile closest to `preferred` that survives the loss of a failure domain.

        Returns None if erasure coding would save no space over replication.
        """
        return next(iter(self._profiles(preferred)), None)

    def profiles_for(self, preferred: Profile) -> Sequence[Profile]:
        """Returns the result of `profile_for`, followed by the profiles that need fewer disks.

        If the first profile survives the loss of two nodes, so do the other profiles. A blob keeps
        its profile for a while after the missing disk has returned.
        """
        return self._safe_profiles(preferred)

    def _find_safe_profiles(self, preferred: Profile) -> Sequence[Profile]:
        profiles = self._profiles(preferred)
        if len(profiles) <= 1 or self.tolerance(profiles[0]).node_count <= 1:
            return profiles
        return [each for each in profiles if self.tolerance(each).node_count > 1]

    def _find_profiles(self, preferred: Profile) -> Sequence[Profile]:
        replica_count = self.policy.replica_count
        if isinstance(self._spread, FlatSpread):
            per_node = profile_for(preferred, self._spread.domain_count)
        else:
            largest_share = self._spread.largest_share
            per_node = profile_for_domains(preferred, len(self.nodes), replica_count, largest_share)
        per_disk = [
            profile
            for profile in candidate_profiles(preferred, replica_count)
            if (per_node is None or profile > per_node)
            and self.can_place(profile, self.slot_count_for(profile))
        ]
        if self.policy.is_per_disk and any(self.policy.kept_tolerance):
            per_disk = self._keeping_tolerance(per_disk, per_node)
        return per_disk * self.policy.is_per_disk + ([per_node] if per_node else [])

    def _keeping_tolerance(
        self, per_disk: list[Profile], per_node: Profile | None
    ) -> list[Profile]:
        """Returns the profiles of `per_disk` that keep the recorded tolerance."""
        kept = self.policy.kept_tolerance
        tolerances = {each: self.tolerance(each) for each in (*per_disk, per_node)}
        if not any(each.covers(kept) for each in tolerances.values()):
            kept = kept[0], 0  # The operator has removed hardware.
        allowed = [each for each in per_disk if tolerances[each].covers(kept)]
        if allowed[:1] != per_disk[:1] and tolerances[per_node].covers(kept):
            # More parity alone would rewrite every blob, and would only cost space.
            data_count = per_node.data_count if per_node else 1
            allowed = [each for each in allowed if each.data_count > data_count]
        return allowed

    def slot_count_for(self, profile: Profile) -> int:
        """Returns the maximum number of fragments that one node may get of a new blob."""
        if not self.policy.is_per_disk or self.can_place(profile):
            return 1
        return min(profile.parity_count, SLOT_COUNT_MAX)

    def can_place(self, profile: Profile, slot_count: int = 1) -> bool:
        """Returns whether the cluster can place blobs that have the given erasure coding profile.

        Each fragment needs its own slot, and the blob must survive the loss of any failure domain.
        """
        if profile.fragment_count > self.total_slot_count(slot_count):
            return False
        return (self.domain_spare_count(profile, slot_count) or 0) >= 0

    def total_slot_count(self, slot_count: int = 1) -> int:
        """Returns how many fragments the nodes can hold of a blob with the given slot count."""
        return self._slot_spread(slot_count).total_slot_count

    def domain_spare_count(self, profile: Profile, slot_count: int = 1) -> int | None:
        """How many spare fragments remain after the loss of the largest failure domain.

        The result is negative if that loss makes a blob unreadable, and None until the cluster has
        agreed on a policy.
        """
        if isinstance(self._spread, FlatSpread):
            return None
        spread = self._slot_spread(slot_count)
        placed_count = min(profile.fragment_count, spread.total_slot_count)
        return placed_count - spread.largest_share(placed_count) - profile.data_count

    def tolerance(self, profile: Profile | None) -> Tolerance:
        """Returns the losses that a new blob survives. A profile of None means replicas."""
        if profile is None:
            spare_count = max(0, min(self.policy.replica_count, len(self.nodes)) - 1)
            return Tolerance(spare_count, spare_count)
        blob_shape = shape(profile.fragment_count, self.slot_count_for(profile))
        node_count = min(
            tolerated_count(Counter(self._assigned(group, blob_shape)).values(), profile.data_count)
            for group in range(0, GROUP_COUNT, _TOLERANCE_GROUP_STEP)
        )
        return Tolerance(node_count, profile.parity_count)

    def fragment_holders(self, blob_id: BlobId, count: int) -> Sequence[str]:
        """The nodes that should hold the `count` fragments of a blob.

        For a new blob, the node at position N in the result gets fragment N. A node keeps its
        fragment if its position changes (`rucket.cluster.blobs.fragment_plan`). A node appears once
        for each of its fragments. If there are too few nodes, some names are empty.
        """
        return self._assigned(group_of(blob_id), shape(count, slot_count_of(blob_id)))

    def fragment_holders_in(self, group: int, count: int) -> Sequence[str]:
        """Like `fragment_holders`, but takes a placement group and a `shape` instead of a blob."""
        return self._assigned(group, count)


def tolerated_count(shares: Iterable[int], required_count: int) -> int:
    """Returns how many nodes a blob can lose, if the nodes with the most fragments fail first.

    The result is negative if the blob is already unreadable.

    Args:
        shares: The number of replicas or distinct fragments on each node.
        required_count: The number of replicas or distinct fragments that a read needs.
    """
    remaining_counts = itertools.accumulate(sorted(shares))
    return sum(count >= required_count for count in remaining_counts) - 1


def _flat_domain(node: ClusterNode, rule: Rule) -> str:
    """Returns a node's failure domain at the level of the placement rule.

    If the node's location omits that level, the node forms a failure domain of its own.
    """
    location = parse_location(node.location)
    rule_level = rule.value.removesuffix("-aware")
    if rule_level not in location:
        return f"{node.name}\0"
    parts = itertools.takewhile(lambda level: level != rule_level, LEVELS)
    return "/".join(location.get(level, "") for level in (*parts, rule_level))


def failure_domains(node: ClusterNode, rule: Rule) -> Sequence[str]:
    """Returns a node's failure domains, from the level that `rule` names down to the smallest.

    A level that the location omits is represented by the next smaller domain.
    """
    location = parse_location(node.location)
    level = "host" if rule is Rule.REPLICATED else rule.value.removesuffix("-aware")
    domains = []
    for depth in range(LEVELS.index(level), len(LEVELS)):
        specified_level = next((each for each in LEVELS[depth:] if each in location), None)
        parts = LEVELS[: LEVELS.index(specified_level) + 1] if specified_level else ()
        path = "/".join(location.get(each, "") for each in parts)
        domains.append(path or f"{node.name}\0")
    return domains


def placement_nodes(
    nodes: Iterable[ClusterNode], *, include_out: bool = False
) -> list[ClusterNode]:
    """Returns the nodes that take part in placement, by default omitting nodes that are marked out.

    The fields that do not affect a `ClusterMap` are reset.
    """
    return [
        msgspec.structs.replace(
            node, is_out=False, maintenance_until_ms=0, writable_disk_count=1, devices=()
        )
        for node in nodes
        if include_out or not node.is_out
    ]
