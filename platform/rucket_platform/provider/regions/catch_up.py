"""`rucket:platform:CatchUp`: waits until a replicating region serves clients.

A region that is new or has old state refuses clients until it has caught up, although its nodes
are running. The region's contents and the stack's endpoint depend on this resource. The state
records nothing about the wait, so every `up` asks the region.
"""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import PlatformError, ResourceRefused, SubstrateError
from rucket_platform.invocation import command
from rucket_platform.provider.guards.change_check import RecordKind
from rucket_platform.provider.guards.ownership import is_unused
from rucket_platform.provider.guards.region_layout import DeployedRegion, RegionLayout
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.clients.admin import CatchUpStatus
    from rucket_platform.provider.properties import Properties
    from rucket_platform.substrates.helm_releases import HelmReleases

_POLL_S_MIN: Final = 0.2
_POLL_S_MAX: Final = 5.0
_JOIN_ADVICE: Final = "rucket geo join"

_logger = logging.getLogger(__name__)


class CatchUpKind(RecordKind):
    """Waits for the region of `layout`. `endpoints` makes the engine wait for the nodes first."""

    token = "rucket:platform:CatchUp"
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("layout", "endpoints", "start_timeout_s"), True),
        "has_contents": False,
    }
    desired: Mapping[str, Any] = {}

    def __init__(self, releases: HelmReleases) -> None:
        self._releases = releases
        self._is_first_deployment = False

    def inspect_new_stack(self, regions: Sequence[RegionLayout]) -> None:
        """Find out whether any region has had data. Call this before any node starts."""
        replicates = any(region.replicas for region in regions)
        self._is_first_deployment = replicates and all(map(is_unused, regions))

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the resource while the region is catching up."""
        del state
        with suppress(PlatformError):  # The nodes report a region that does not respond.
            if self._region(inputs).geo_status().catch_up is not None:
                return {"endpoints": Effect.UPDATE}
        return {}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Wait for a region that is new to the stack."""
        return "record", self.update("record", {}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Wait for as long as the region makes progress.

        Raises:
            ResourceRefused: The region has stopped making progress, or needs an operator.
        """
        del resource_id, state
        name, timeout_s = inputs["layout"]["name"], float(inputs["start_timeout_s"])
        must_mark, pause_s = self._is_first_deployment, _POLL_S_MIN
        reported, deadline_s = "", time.monotonic() + timeout_s
        data = None
        while True:
            try:
                region = self._region(inputs)
                if (status := region.geo_status().catch_up) is None:
                    return dict(inputs)
                if must_mark and status.reason == "new":
                    region.mark_first_deployment()
                    must_mark = False
            except PlatformError as error:
                reported = f"Region {name} does not report its state: {error}"
            else:
                reported = _describe(name, status)
                if any(_JOIN_ADVICE in wait for wait in status.waits):
                    return _without_join(reported, inputs)
                if data != (status.version_count, status.size_bytes):
                    data = status.version_count, status.size_bytes
                    deadline_s = time.monotonic() + timeout_s
            if time.monotonic() > deadline_s:
                raise SubstrateError(
                    f"{reported} No data has arrived for {timeout_s:g} s (`start_timeout_s`). The "
                    f"nodes keep running. Run `{command('up')}` to wait again."
                )
            _logger.info("%s", reported)
            time.sleep(pause_s)
            pause_s = min(1.3 * pause_s, _POLL_S_MAX)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the resource exists only in the state."""

    def _region(self, inputs: Properties) -> DeployedRegion:
        return DeployedRegion(RegionLayout(**inputs["layout"]), self._releases)


def _without_join(reported: str, inputs: Properties) -> Properties:
    """Only an operator joins a region with data, so waiting would not help."""
    if inputs.get("has_contents"):
        raise ResourceRefused(
            f"{reported} Then run `{command('up')}` again to create this region's buckets and "
            "users."
        )
    _logger.warning("%s", reported)
    return dict(inputs)


def _describe(name: str, status: CatchUpStatus) -> str:
    waits = "".join(f" It is waiting, because {one_line(wait)}." for wait in status.waits)
    return (
        f"Region {name} serves no clients until it has caught up. It has "
        f"{status.version_count:,} versions with {status.size_bytes:,} bytes so far.{waits}"
    )
