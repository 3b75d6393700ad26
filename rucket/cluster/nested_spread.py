"""Placement over nested failure domains: zones contain racks, and racks contain hosts.

For replicas, the nodes are ordered by a pseudorandom score (their straw length) and then
interleaved by failure domain at every level. For any N, the first N nodes are therefore spread as
evenly as possible.

For fragments, each fragment number draws the node with the longest straw, and draws again if that
node's failure domain already has its share. A domain with several fragments distributes them among
its subdomains in the same way.

A node with several slots counts as that many nodes, so it may get several fragments.

If no failure domain gets more than one replica or fragment, the result is the same as with
`FlatSpread`. Switching to nested placement therefore moves only data that shares a domain
unnecessarily.

Source: Weil et al., "CRUSH: Controlled, Scalable, Decentralized Placement of Replicated Data"
(2006). The longest straw of several nodes has the same expected length as a single straw with their
total weight, so failure domains need no straws of their own.
"""

from __future__ import annotations

import itertools
from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.straws import mixed, sip_hash, straw_length, straw_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import ClusterNode

_TRIES_MAX: Final = 50


class _Node(NamedTuple):
    """A node in the tree of failure domains.

    Attributes:
        path: The node's failure domains, from the largest down to the node itself.
        slot_count: The maximum number of fragments that the node may get.
    """

    path: Sequence[str]
    seed: int
    weight: float
    slot_count: int

    @property
    def name(self) -> str:
        """The name of the node."""
        return self.path[-1]

    def draw(self, number: int) -> float:
        """Returns the node's weighted pseudorandom score (its straw length) for a given draw."""
        return straw_length(mixed(self.seed, number), self.weight)


class NestedSpread:
    """Places blobs on nodes that are arranged in a tree of failure domains.

    Args:
        nodes: The nodes, sorted by name.
        paths: The failure domains of each node, largest first. All paths have the same length.
        slot_count: The maximum number of fragments on one node. Each fragment needs its own disk.
    """

    def __init__(
        self, nodes: Sequence[ClusterNode], paths: Mapping[str, Sequence[str]], slot_count: int = 1
    ) -> None:
        self._nodes = nodes
        self._paths = {name: (*path, name) for name, path in paths.items()}
        self._slot_counts = {node.name: min(node.disk_count, slot_count) for node in nodes}
        self.total_slot_count = sum(self._slot_counts.values())
        self._sizes: tuple[int, ...] = ()
        for level in zip(*self._paths.values(), strict=True):
            sizes: Counter[str] = Counter()
            for domain, name in zip(level, self._paths, strict=True):
                sizes[domain] += self._slot_counts[name]
            self._sizes = tuple(sorted(sizes.values()))
            if len(self._sizes) > 1:
                break

    def rank(self, group: int) -> Sequence[str]:
        """Ranks all nodes so that the first N are spread as evenly as possible at each level."""
        ordered = sorted(
            self._nodes, key=lambda node: straw_of(group, node.name, node.weight), reverse=True
        )
        weights: dict[str, float] = {}
        for node in self._nodes:
            domain = self._paths[node.name][0]
            weights[domain] = weights.get(domain, 0) + node.weight
        rows = _split([self._paths[node.name] for node in ordered], 0)
        domains = sorted(
            rows, key=lambda domain: straw_of(group, domain, weights[domain]), reverse=True
        )
        return [
            path[-1]
            for path in _interleave([_interleave_by_domain(rows[each], 1) for each in domains])
        ]

    def assign(self, group: int, count: int) -> Sequence[str]:
        """Returns a node for each of `count` fragments, spread as evenly as possible.

        If there are too few nodes, some names are empty.
        """
        holders = [""] * count
        nodes = [
            _Node(
                self._paths[node.name],
                sip_hash(node.name.encode(), group),
                node.weight,
                self._slot_counts[node.name],
            )
            for node in self._nodes
        ]
        if nodes:
            _assign(group, nodes, 0, range(count), holders)
        return holders

    def largest_share(self, count: int) -> int:
        """Returns the maximum number of a blob's fragments in any one top-level failure domain.

        `count` is the total number of fragments.
        """
        return max(_shares(self._sizes, count), default=0)


def _split(paths: Sequence[Sequence[str]], depth: int) -> dict[str, list[Sequence[str]]]:
    """Groups the paths by their failure domain at `depth`, preserving the order."""
    rows: dict[str, list[Sequence[str]]] = {}
    for path in paths:
        rows.setdefault(path[depth], []).append(path)
    return rows


def _interleave_by_domain(paths: Sequence[Sequence[str]], depth: int) -> Sequence[Sequence[str]]:
    """Interleaves the paths by failure domain, at `depth` and all deeper levels."""
    if len(paths) == 1 or depth == len(paths[0]):
        return paths
    return _interleave(
        [_interleave_by_domain(row, depth + 1) for row in _split(paths, depth).values()]
    )


def _interleave(rows: Sequence[Sequence[Sequence[str]]]) -> list[Sequence[str]]:
    rounds = itertools.zip_longest(*rows)
    return [path for each in rounds for path in each if path is not None]


def _assign(
    group: int, nodes: Sequence[_Node], depth: int, numbers: Sequence[int], holders: list[str]
) -> None:
    """Assigns the given fragment numbers to the nodes of one failure domain.

    The assignments are written to `holders`. Numbers stay unassigned if there are too few nodes.
    """
    if len(nodes) == 1 and nodes[0].slot_count > 1:
        for number in numbers[: nodes[0].slot_count]:
            holders[number] = nodes[0].name
        return
    children: dict[str, list[_Node]] = {}
    for node in nodes:
        children.setdefault(node.path[depth], []).append(node)
    # A draw decides which subdomains get an extra fragment.
    ordered = sorted(children, key=lambda child: max(each.draw(0) for each in children[child]))
    sizes = tuple(sum(each.slot_count for each in children[child]) for child in reversed(ordered))
    shares = _shares(sizes, len(numbers))
    capacity = dict(zip(reversed(ordered), shares, strict=True))
    if max(shares) <= 1:
        _assign_one_each(nodes, depth, numbers, holders)
        return
    seeds = {child: sip_hash(child.encode(), group) for child in children}
    assignments: dict[str, list[int]] = {child: [] for child in children}
    for number in numbers:
        free = [child for child in children if len(assignments[child]) < capacity[child]]
        if not free:
            break
        # Ignore the weights, so that each domain gets its share and adding a node to one domain
        # moves no data in the other domains.
        assignments[max(free, key=lambda child: mixed(seeds[child], number))].append(number)
    for child, child_numbers in assignments.items():
        if child_numbers:
            _assign(group, children[child], depth + 1, child_numbers, holders)


def _assign_one_each(
    nodes: Sequence[_Node], depth: int, numbers: Sequence[int], holders: list[str]
) -> None:
    """Assigns at most one fragment to each failure domain, as in CRUSH's "indep" mode."""
    used_domains: set[str] = set()
    unassigned_numbers = list(numbers)
    for attempt in range(_TRIES_MAX):
        for number in tuple(unassigned_numbers):
            draw = number * _TRIES_MAX + attempt
            best = max(nodes, key=lambda node: node.draw(draw))
            if best.path[depth] not in used_domains:
                used_domains.add(best.path[depth])
                holders[number] = best.name
                unassigned_numbers.remove(number)
        if not unassigned_numbers:
            return
    for node in nodes:
        if unassigned_numbers and node.path[depth] not in used_domains:
            used_domains.add(node.path[depth])
            holders[unassigned_numbers.pop(0)] = node.name


@lru_cache(maxsize=1024)
def _shares(sizes: tuple[int, ...], count: int) -> Sequence[int]:
    """Divides a number of fragments as evenly as possible among domains of the given sizes.

    The remainder goes to the domains that come first in `sizes`.
    """
    shares = [0] * len(sizes)
    remaining = min(count, sum(sizes))
    while remaining:
        for index in [each for each, size in enumerate(sizes) if shares[each] < size][:remaining]:
            shares[index] += 1
            remaining -= 1
    return shares
