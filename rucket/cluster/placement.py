"""Placement: the nodes that keep a blob. Pure: every node computes the same, from the id, the
nodes, and the policy that the cluster has agreed on.

::

    id ─> one of `GROUP_COUNT` groups ─> straws: all nodes in an order of their own for each group
                                           copies:     the first ones
                                           fragments:  a node for each number, which stays as others
                                                       come and go

Each node draws a straw, whose length follows from the group, its name and its weight; the longest
ones win. So a node that comes or goes changes no more than its share. `Policy` says which failure
domains copies and fragments are spread over.

Source: Weil et al., "CRUSH: Controlled, Scalable, Decentralized Placement of Replicated Data"
(2006).
"""

from __future__ import annotations

import enum
import itertools
import re
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.cluster.erasure import profile_for, profile_within
from rucket.cluster.flat_spread import FlatSpread
from rucket.cluster.nested_spread import NestedSpread
from rucket.model.crc32c import crc32c
from rucket.model.records import NodeState

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.cluster.erasure import Profile
    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode, PlacementChoice

GROUP_COUNT: Final = 4096
COPY_COUNT: Final = 3
COPY_COUNT_MIN: Final = 2
COPY_COUNT_MAX: Final = 5

_PLACE: Final = re.compile(r"[A-Za-z0-9._-]{1,64}")
_RANDOM_BYTE: Final = 2  # the first that says nothing (`rucket.store.blobs.blob_ids`)


def group_of(blob_id: bytes) -> int:
    """The group that a blob belongs to, by the first random bytes of its id."""
    return int.from_bytes(blob_id[_RANDOM_BYTE : _RANDOM_BYTE + 2], "big") % GROUP_COUNT


@enum.unique
class Rule(enum.StrEnum):
    """The largest failure domain that replicas are spread over, as far as there are others."""

    REPLICATED = "replicated"
    """A host."""

    RACK_AWARE = "rack-aware"
    ZONE_AWARE = "zone-aware"
    REGION_AWARE = "region-aware"


LEVELS: Final = ("region", "zone", "rack", "host")
"""The levels of a location, the largest first."""


def without_host(location: str) -> str:
    """A location as nodes read it that don't know hosts."""
    parts = parse_location(location).items()
    return ",".join(f"{level}={name}" for level, name in parts if level != "host")


class Policy(NamedTuple):
    """The part of placement that all nodes of a cluster have to share.

    Attributes:
        copy_count: of each blob that isn't in fragments.
        is_nested: whether copies are spread over all levels from that of `rule` down. False as long
            as the cluster hasn't agreed on a policy: over that level alone.
    """

    rule: Rule = Rule.REPLICATED
    copy_count: int = COPY_COUNT
    is_nested: bool = False


def parse_location(text: str) -> dict[str, str]:
    """The location that is written as ``zone=a,rack=7``, the largest first.

    Raises:
        ValueError: it isn't one.
    """
    parts = dict(part.strip().partition("=")[::2] for part in text.split(",") if part.strip())
    if not parts.keys() <= set(LEVELS) or not all(
        _PLACE.fullmatch(each) for each in parts.values()
    ):
        raise ValueError(
            f"{text!r} is not a location; name a {', a '.join(LEVELS)} or several of them, like "
            "zone=a,rack=7"
        )
    return {level: parts[level] for level in LEVELS if level in parts}


FIRST_POLICY: Final = Policy()


def has_only_share(node_count: int, choice: PlacementChoice | None) -> bool:
    """Whether a node of so many has but a part of all blobs: there are fewer copies, or fragments.

    Args:
        choice: what they have agreed on, if they have.
    """
    return node_count > (COPY_COUNT if choice is None else min(COPY_COUNT, choice.copy_count))


def agreed_policy(choice: PlacementChoice | None) -> Policy | None:
    """The policy that nodes have agreed on; None if they haven't."""
    return None if choice is None else Policy(Rule(choice.rule), choice.copy_count, is_nested=True)


class ClusterMap:
    """The nodes that keep blobs.

    Args:
        nodes: of the cluster; leaving ones get nothing.
    """

    def __init__(self, nodes: Iterable[ClusterNode], policy: Policy = FIRST_POLICY) -> None:
        self.nodes = tuple(
            sorted(
                (each for each in nodes if each.state is NodeState.MEMBER and each.weight > 0),
                key=lambda node: node.name,
            )
        )
        self.policy = policy
        self._spread: FlatSpread | NestedSpread
        if policy.is_nested:
            paths = {node.name: failure_domains(node, policy.rule) for node in self.nodes}
            self._spread = NestedSpread(self.nodes, paths)
        else:
            domains = {node.name: _flat_domain(node, policy.rule) for node in self.nodes}
            self._spread = FlatSpread(self.nodes, domains)
        self._ranked = lru_cache(maxsize=GROUP_COUNT)(self._spread.rank)
        self._assigned = lru_cache(maxsize=GROUP_COUNT)(self._spread.assign)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ClusterMap) and self._identity == other._identity

    def __hash__(self) -> int:
        return hash(self._identity)

    @property
    def _identity(self) -> object:
        return self.policy, self.nodes

    @cached_property
    def fingerprint(self) -> int:
        """A number that is equal on all nodes that place blobs in the same way."""
        nodes = [(node.name, node.location, node.weight) for node in self.nodes]
        return crc32c(msgspec.json.encode([self.policy, nodes]))

    def with_nodes(self, nodes: Iterable[ClusterNode]) -> ClusterMap:
        """The same for other nodes."""
        return ClusterMap(nodes, self.policy)

    # --- copies

    def ranked(self, blob_id: BlobId) -> Sequence[str]:
        """The names of all nodes, those first that should have a copy of a blob."""
        return self._ranked(group_of(blob_id))

    def holders(self, blob_id: BlobId) -> Sequence[str]:
        """The nodes that should have a copy of a blob."""
        return self.holders_in(group_of(blob_id))

    def holders_in(self, group: int) -> Sequence[str]:
        """The same for all blobs of a group."""
        return self._ranked(group)[: self.policy.copy_count]

    # --- fragments

    def profile_for(self, wanted: Profile) -> Profile | None:
        """The nearest profile for these nodes, such that the loss of a whole failure domain leaves
        enough to read; None where fragments would take no less room than copies.
        """
        if isinstance(self._spread, FlatSpread):
            return profile_for(wanted, self._spread.domain_count)
        copy_count, largest_share = self.policy.copy_count, self._spread.largest_share
        return profile_within(wanted, len(self.nodes), copy_count, largest_share)

    def fits(self, profile: Profile) -> bool:
        """Whether there is a node for each fragment, and the loss of a whole failure domain leaves
        enough to read.
        """
        if profile.fragment_count > len(self.nodes):
            return False
        if isinstance(self._spread, FlatSpread):
            return True
        return self._spread.largest_share(profile.fragment_count) <= profile.parity_count

    def domain_spare_count(self, profile: Profile) -> int | None:
        """How many spare fragments remain after the loss of the largest failure domain.

        The result is negative if that loss makes a blob unreadable, and None as long as the cluster
        has not agreed on a policy.
        """
        if isinstance(self._spread, FlatSpread):
            return None
        placed_count = min(profile.fragment_count, len(self.nodes))
        return placed_count - self._spread.largest_share(placed_count) - profile.data_count

    def fragment_holders(self, blob_id: BlobId, count: int) -> Sequence[str]:
        """The nodes that should each hold one of the `count` fragments of a blob.

        A node's position is the fragment number that it gets for a new blob. A node keeps its
        fragment if its position changes (`rucket.cluster.blobs.fragment_plan`). If there are too
        few nodes, some names are empty.
        """
        return self._assigned(group_of(blob_id), count)


def _flat_domain(node: ClusterNode, rule: Rule) -> str:
    """The failure domain of a node at one level; the node itself, where it doesn't say."""
    location = parse_location(node.location)
    wanted = rule.value.removesuffix("-aware")
    if wanted not in location:
        return f"{node.name}\0"
    parts = itertools.takewhile(lambda level: level != wanted, LEVELS)
    return "/".join(location.get(level, "") for level in (*parts, wanted))


def failure_domains(node: ClusterNode, rule: Rule) -> Sequence[str]:
    """The failure domains of a node, from the level of a rule down. A level that its location
    leaves out has the next smaller domain for itself.
    """
    location = parse_location(node.location)
    level = "host" if rule is Rule.REPLICATED else rule.value.removesuffix("-aware")
    domains = []
    for depth in range(LEVELS.index(level), len(LEVELS)):
        named = next((each for each in LEVELS[depth:] if each in location), None)
        parts = LEVELS[: LEVELS.index(named) + 1] if named else ()
        path = "/".join(location.get(each, "") for each in parts)
        domains.append(path or f"{node.name}\0")
    return domains
