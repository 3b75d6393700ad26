"""Declares regions of a stack away, through a region that still serves clients."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import AdminApiError, ServerUnreachable, StackError
from rucket_platform.stacks.outputs import find_region
from rucket_platform.stacks.region_admin import admin_of
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs
    from rucket_platform.stacks.region_admin import PodAdmin

_PROBE_TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class AbsenceRequest:
    """The options of `rucketctl away`. `regions` has the names from the stack file."""

    regions: Sequence[str]
    is_confirmed: bool = False
    is_forced: bool = False
    cancels: bool = False


def change_absence(deployment: DeploymentOutputs, request: AbsenceRequest) -> Iterator[str]:
    """Carry out or preview a request, and describe the result.

    Raises:
        PlatformError: The request was refused, was only previewed, or has not taken full effect.
    """
    if not deployment.replicates:
        raise StackError("the regions of this stack do not replicate, so none waits for another.")
    absent = [find_region(deployment.regions, name) for name in dict.fromkeys(request.regions)]
    if not (request.is_forced or request.cancels):
        _require_down(absent)
    survivor, admin = _find_survivor(deployment, absent)
    is_planned, moved_count = not (request.is_confirmed or request.cancels), 0
    while True:  # Each request moves as many homes as its time permits.
        view = admin.change_absence(
            [region.s3_region for region in absent],
            is_away=not request.cancels,
            is_planned=is_planned,
            is_forced=request.is_forced,
        )
        moved_count += view["moved_count"]
        if not (view["moved_count"] and view["home_count"]):
            break
    names = {region.s3_region: region.name for region in deployment.regions}
    places = ", ".join([survivor.name, *(names.get(each, each) for each in view["notified"])])
    subject = ", ".join(region.name for region in absent)
    if request.cancels:
        yield f"no longer away: {subject} (in {places})"
    elif is_planned:
        yield f"would be away: {subject} (in {places})"
        yield f"homes that would move to {survivor.name}: {view['home_count']}"
        yield f"Clients that still reach {subject} can use deleted keys, and take the same lock."
    else:
        yield f"away: {subject} (in {places})"
        yield f"homes moved to {survivor.name}: {moved_count}"
    _require_complete(view, names, request)
    if is_planned:
        raise StackError("nothing was changed. Pass --yes to proceed.")


def _require_down(regions: Sequence[RegionOutputs]) -> None:
    """A region that is cut off from its peers passes their check, but may still have clients."""
    for region in regions:
        for endpoint in region.endpoints:
            if probe(endpoint, timeout_s=_PROBE_TIMEOUT_S) is Health.READY:
                raise StackError(
                    f"region {region.name} still serves clients at {endpoint}, so nothing was "
                    "changed. Stop that region, or send its clients elsewhere and pass --force."
                )


def _find_survivor(
    deployment: DeploymentOutputs, absent: Sequence[RegionOutputs]
) -> tuple[RegionOutputs, AdminClient | PodAdmin]:
    """The homes move to the survivor, so the endpoint's preferred region comes first."""
    others = [region for region in deployment.regions if region not in absent]
    problems = []
    for region in sorted(others, key=lambda each: each.name != deployment.preferred_region):
        admin = admin_of(region)
        try:
            if admin.geo_status().catch_up is None:
                return region, admin
            problems.append(f" Region {region.name} is catching up.")
        except (AdminApiError, ServerUnreachable) as error:
            problems.append(f" Region {region.name} does not respond ({one_line(str(error))}).")
    raise StackError(f"no other region serves clients, so nothing was changed.{''.join(problems)}")


def _require_complete(view: dict[str, Any], names: dict[str, str], request: AbsenceRequest) -> None:
    problems = [
        f"The command does not apply in region {names.get(name, name)} ({one_line(reason)})."
        for name, reason in view["unnotified"].items()
    ]
    if problems and not request.cancels:
        problems.append("If that region is down too, name it as well.")
    if view["move_error"] and view["home_count"]:
        problems.append(f"Some homes were not moved: {one_line(view['move_error'])}")
    if problems:
        raise StackError(" ".join(problems))
