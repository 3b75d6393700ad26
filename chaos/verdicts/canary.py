"""Runs the canary of `rucketctl watch` during a scenario, and requires that it finds no damage."""

from __future__ import annotations

import secrets
import time
from contextlib import ExitStack, closing, contextmanager
from itertools import permutations
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from chaos.errors import ChaosError
from chaos.verdicts.history_verdicts import Verdict
from rucket_platform.clients.s3 import bucket_location, retrying_client
from rucket_platform.targets.cleanup import creating_bucket, remove_bucket
from rucket_platform.wait import poll
from rucket_platform.watch.canary import Canary
from rucket_platform.watch.config import Config, Region
from rucket_platform.watch.manifest import Damage

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress

_INTERVAL_S = 0.5
_TIMEOUT_S = 60.0


@contextmanager
def running_canary(target: Target, progress: Progress, *, has_regions: bool) -> Iterator[Canary]:
    """Run a canary in its own bucket. With `has_regions`, each endpoint is a separate region.

    Raises:
        ChaosError: The canary could not check its objects before the first fault.
    """
    connection, bucket = target.connection(), f"chaos-{secrets.token_hex(6)}"
    groups = [(url,) for url in target.endpoints] if has_regions else [target.endpoints]
    regions = tuple(
        Region.from_connection(f"region-{number}", endpoints, connection)
        for number, endpoints in enumerate(groups, start=1)
    )
    config = Config(bucket, regions, directions=tuple(permutations((r.name for r in regions), 2)))
    with creating_bucket(connection, bucket, progress), closing(retrying_client(connection)) as s3:
        s3.create_bucket(Bucket=bucket, **bucket_location(connection.s3_region))
    with ExitStack() as stack:
        stack.callback(remove_bucket, connection, bucket, progress)
        state = Path(stack.enter_context(TemporaryDirectory(prefix="rucket-canary-")))
        # The verdict needs every byte of every object, so this canary never samples.
        canary = Canary(config, state, _INTERVAL_S, full_read_rounds=1)
        stack.enter_context(closing(canary))
        stack.enter_context(canary.running())
        if not _await_full_check(canary):
            raise ChaosError("no fault was injected, because the canary could not use its bucket")
        yield canary


def canary_verdict(canary: Canary) -> Verdict:
    """Let the canary reread all objects. An object may be unreadable only during a fault."""
    problems = [] if _await_full_check(canary) else ["The canary could not check all objects."]
    problems += [
        f"The canary found {sample.value:.0f} {sample.labels['kind']} objects in "
        f"{sample.labels['region']}."
        for metric in canary.metrics.findings.collect()
        for sample in metric.samples
        if sample.name.endswith("_total") and sample.value
        if sample.labels["kind"] != Damage.UNREADABLE
    ]
    entries = canary.manifest.entries()
    problems += [f"{one.name} in {one.region} is {one.damage}." for one in entries if one.damage]
    observed = f"{len(entries)} objects and deletions in its manifest"
    return Verdict("The canary reports no damage", not problems, observed, tuple(problems))


def _await_full_check(canary: Canary) -> bool:
    started_s = time.monotonic()
    return bool(
        poll(
            lambda: all(probe.checked_since_s > started_s for probe in canary.regions),
            timeout_s=_TIMEOUT_S,
        )
    )
