"""Placement over a single level of failure domains, used until the cluster agrees on a `Policy`.

This algorithm must never change. A node that computed a different placement would look for replicas
on the wrong nodes and delete its own replicas.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from rucket.cluster.straws import mixed, sip_hash, straw_length, straw_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import ClusterNode

_TRIES_MAX: Final = 50


class FlatSpread:
    """Places blobs on nodes that are grouped in a flat list of failure domains.

    Args:
        nodes: The nodes, sorted by name.
        domains: The failure domain of each node, by name.
    """

    def __init__(self, nodes: Sequence[ClusterNode], domains: Mapping[str, str]) -> None:
        self._nodes = nodes
        self._domains = domains
        self.domain_count = len(set(domains.values()))

    def rank(self, group: int) -> Sequence[str]:
        """Ranks all nodes for a placement group, alternating between the failure domains."""
        domains: dict[str, list[ClusterNode]] = {}
        for node in self._nodes:
            domains.setdefault(self._domains[node.name], []).append(node)
        ordered = sorted(
            domains,
            key=lambda domain: straw_of(
                group, domain, sum(each.weight for each in domains[domain])
            ),
            reverse=True,
        )
        rows = [
            sorted(
                domains[domain],
                key=lambda node: straw_of(group, node.name, node.weight),
                reverse=True,
            )
            for domain in ordered
        ]
        rounds = itertools.zip_longest(*rows)
        return [node.name for each in rounds for node in each if node is not None]

    def assign(self, group: int, count: int) -> Sequence[str]:
        """Assigns a node to each fragment, using the method of CRUSH's "indep" mode.

        When a node is lost, the fragments on the other nodes do not move.
        """
        holders = [""] * count
        assigned: set[str] = set()
        domains: set[str] = set()
        unassigned_numbers = list(range(count)) if self._nodes else []
        draws = [(sip_hash(node.name.encode(), group), node) for node in self._nodes]
        for attempt in range(_TRIES_MAX):
            # Only the later attempts may take a second node from a failure domain.
            may_share = attempt >= _TRIES_MAX // 2 or self.domain_count < count
            for number in tuple(unassigned_numbers):
                draw = number * _TRIES_MAX + attempt
                best = max(
                    draws, key=lambda each: straw_length(mixed(each[0], draw), each[1].weight)
                )[1]
                if best.name in assigned:
                    continue
                if self._domains[best.name] in domains and not may_share:
                    continue
                assigned.add(best.name)
                domains.add(self._domains[best.name])
                holders[number] = best.name
                unassigned_numbers.remove(number)
            if not unassigned_numbers:
                break
        unused_nodes = [each.name for each in self._nodes if each.name not in assigned]
        for number, name in zip(unassigned_numbers, unused_nodes, strict=False):
            holders[number] = name
        return holders
