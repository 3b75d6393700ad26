"""Checks one direction of replication, both with a new object and from the source's backlog."""

from __future__ import annotations

import os
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from rucket_platform.clients.listings import keys_of
from rucket_platform.clients.retries import status_of
from rucket_platform.verify.node_checks import require_running_job
from rucket_platform.verify.results import CheckEnded, Evidence, Status, require

if TYPE_CHECKING:
    from rucket_platform.verify.runner import Runner
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Region

_SIZE_BYTES = 256 * 1024
_ADVICE = "See `rucket geo status`."


@dataclass(frozen=True, slots=True)
class Direction:
    """Replication from one region to another.

    Attributes:
        timeout_s: How long a change may take to arrive.
    """

    source: Region
    destination: Region
    scratch: Scratch
    runner: Runner
    timeout_s: float

    def __str__(self) -> str:
        return f"from {self.source.name} to {self.destination.name}"

    def check_delivery(self) -> Evidence:
        """Require a write, and then its deletion, to arrive."""
        writer = self.scratch.client(self.source.connection())
        reader = self.scratch.client(self.destination.connection())
        bucket, body = self.scratch.bucket(self.source), os.urandom(_SIZE_BYTES)

        def await_listing(count: int, change: str) -> None:
            # A GET could be forwarded to the source, but a listing is always local.
            def compare() -> None:
                problem = f"{change} was not replicated {self} within {self.timeout_s:.0f} s."
                require(_count_objects(reader, bucket) == count, f"{problem} {_ADVICE}")

            self.runner.retry(compare, self.timeout_s)

        writer.put_object(Bucket=bucket, Key="replicated", Body=body)
        started_s = time.monotonic()
        await_listing(1, "A new object")
        delay = f"{time.monotonic() - started_s:.2f} s"
        replica = reader.get_object(Bucket=bucket, Key="replicated")["Body"].read()
        require(replica == body, f"An object changed while it was replicated {self}.")
        writer.delete_object(Bucket=bucket, Key="replicated")
        await_listing(0, "A deletion")
        return Evidence(
            f"A new object arrived intact within {delay}, and its deletion followed.",
            brief=f"Reached {self.destination.name} in {delay}",
        )

    def check_backlog(self) -> Evidence:
        """Require older changes to have arrived too, because a new object can overtake them."""
        admin = self.source.admin()
        require_running_job(admin, self.source, "region-replication")
        return self.runner.retry(lambda: self.judge(admin.document("/_geo/status")), self.timeout_s)

    def judge(self, status: dict[str, Any]) -> Evidence:
        """Evaluate the source's replication status."""
        source, name = self.source.name, self.destination.target.s3_region
        require(status["is_joined"], f"Region {source} has not joined. Run `rucket geo join`.")
        peer = next((peer for peer in status["regions"] if peer["name"] == name), None)
        if peer is None:
            raise CheckEnded(f"Replication {self} is not configured.")
        text = (
            f"Replication {self} has the state {peer['state']} and a lag of {peer['lag_s']:.1f} s."
        )
        if peer.get("reason"):
            text += f" The region reports: {peer['reason'].rstrip('.')}."
        is_current = peer["lag_s"] <= self.timeout_s and not peer.get("pending_versions")
        require(peer["state"] == "following" and is_current, f"{text} {_ADVICE}")
        require(
            (peer.get("comparison") or {}).get("result") not in {"different", "undecided"},
            f"The last comparison of {source} with {self.destination.name} found differences. Run "
            "`rucket geo verify`.",
        )
        return Evidence(text, Status.WARNING if peer.get("reason") else Status.PASSED)


def _count_objects(client: Any, bucket: str) -> int | None:
    try:
        return sum(1 for _ in keys_of(client, Bucket=bucket))
    except ClientError as error:
        if status_of(error) != 404:
            raise
        return None
