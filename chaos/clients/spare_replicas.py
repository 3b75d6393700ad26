"""Checks that a scenario leaves enough replicas for the cluster to survive losing any two nodes."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from chaos.clients.bodies import write_id_of
from chaos.system.group import member_name

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from mypy_boto3_s3.client import S3Client

    from chaos.system.group import Group
    from chaos.system.stage import Stage

_TIMEOUT_S = 90.0
_PAUSE_S = 1.0


@dataclass(frozen=True, slots=True)
class SpareReplicaResult:
    """The result of the redundancy check.

    Attributes:
        after_s: Time from the scenario's final reads until there were enough replicas. This is an
            upper bound, because the nodes are polled.
        unreadable: The data that was still unreadable at the timeout. Empty if the check passed.
    """

    after_s: float
    unreadable: str = ""


def await_spare_replicas(
    group: Group[Stage],
    clients: Sequence[S3Client],
    bucket: str,
    final_values: Mapping[str, Mapping[str, str | None]],
) -> SpareReplicaResult:
    """Wait until every object is readable with any two nodes unavailable.

    Each round cuts every node's blob links to two peers, reads all objects through that node and
    restores the links. Rounds repeat while any object is unreadable.
    """
    started_s = time.monotonic()
    # Ring distances that cover every pair of nodes.
    distances = list(range(1, len(clients) // 2 + 1))
    while True:
        missing = _find_unreadable(group, clients, bucket, final_values, distances[0])
        after_s = time.monotonic() - started_s
        if not missing:
            distances.pop(0)
        if not distances or after_s > _TIMEOUT_S:
            return SpareReplicaResult(after_s, missing)
        time.sleep(_PAUSE_S)  # Let the nodes reconnect.


def _find_unreadable(
    group: Group[Stage],
    clients: Sequence[S3Client],
    bucket: str,
    final_values: Mapping[str, Mapping[str, str | None]],
    distance: int,
) -> str:
    """Describe the first object that is unreadable when two nodes are unavailable.

    The nodes are treated as a ring. Every pair of nodes that are `distance` positions apart is
    tested, and a different node reads the objects for each pair.
    """
    count = len(clients)
    lost = [((number + 1) % count, (number + 1 + distance) % count) for number in range(count)]
    links = [(reader, other) for reader in range(count) for other in lost[reader]]
    with group.links.block_blob_transfers(links):
        for reader, client in enumerate(clients):
            if missing := _first_missing_key(
                client, bucket, final_values[client.meta.endpoint_url]
            ):
                names = " and ".join(map(member_name, lost[reader]))
                return f"{member_name(reader)} cannot serve {missing} without {names}"
    return ""


def _first_missing_key(
    client: S3Client, bucket: str, final_values: Mapping[str, str | None]
) -> str:
    """Return the first key whose expected content can no longer be read through the node."""
    for key, write_id in final_values.items():
        found = None
        if write_id is None:
            continue
        with suppress(ClientError, BotoCoreError):
            found = write_id_of(client.get_object(Bucket=bucket, Key=key)["Body"].read())
        if found != write_id:
            return f"{key} ({write_id})"
    return ""
