"""Founding a cluster: one node alone decides which its first voters are. Pure.

| a node greets without members, and            | then                                          |
|-----------------------------------------------|-----------------------------------------------|
| has data                                      | it is the founder; the others are filled      |
| has none, like all others                     | the first by name is                          |
| had data of a cluster, and has lost its journal | it is filled by a cluster, and founds none    |

Two nodes with data found nothing: one of them would lose it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.log.links import node_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.cluster.consensus.messages import Greeting


def choose_founder(greetings: Sequence[Greeting], node_count: int) -> tuple[str, str]:
    """Which node founds the cluster, where none of them belongs to one.

    Args:
        greetings: of all that can be reached, this node's included.

    Returns:
        Its name, and why there is none; both are empty while others are awaited.
    """
    lost = [each.name for each in greetings if each.had_data]
    # A node that has lost its data says 1 for none: see `ReplicatedLog.greeting`.
    with_data = [each.name for each in greetings if each.sequence_number > each.had_data]
    if lost and (len(with_data) != 1 or with_data[0] in lost):
        return "", (
            f"no cluster is formed: {_listed(lost)} belonged to one and lost its journal. Start "
            "the other nodes of that cluster with their data. If none of them has any, see “When "
            "a majority is lost for good” in cluster.md"
        )
    if len(greetings) < node_count:
        return "", ""
    if len(with_data) > 1:
        return "", (
            f"no cluster is formed: {_listed(with_data)} have data, and only one node may bring "
            "any. Give the others a new data_dir, and keep the old ones until their objects are "
            "copied by S3"
        )
    return min(with_data or [each.name for each in greetings]), ""


def _listed(names: Iterable[str]) -> str:
    return " and ".join(map(node_of, sorted(names)))
