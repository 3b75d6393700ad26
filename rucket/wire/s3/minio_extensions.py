"""Rejects MinIO-specific bucket requests, so that they are not mistaken for listing requests."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperationNotImplemented

if TYPE_CHECKING:
    from collections.abc import Mapping

_REFUSALS: Final = {
    "replication-check": "MinIO's replication check. Use `rucket admin replication status`",
    "replication-metrics": "`mc replicate status`. Use `rucket admin replication status`",
    "replication-reset": "`mc replicate resync`. Use `rucket admin replication retry`",
    "replication-reset-status": "`mc replicate resync`. Use `rucket admin replication status`",
}


def refuse_minio_extensions(query: Mapping[str, str]) -> None:
    """Checks the query of a request that has no object key.

    Raises:
        OperationNotImplemented: A parameter selects an operation that only MinIO has.
    """
    for name, refusal in _REFUSALS.items():
        if name in query:
            raise OperationNotImplemented(f"Rucket does not support {refusal}.", ResourceType=name)
