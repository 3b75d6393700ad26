"""Collects the problems that a stack's regions report, and explains a region that cannot report.

The servers decide what is a problem. This module adds only what no server can know.
"""

from __future__ import annotations

import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.health import first_ready_endpoint, is_live
from rucket_platform.errors import AdminApiError, ServerUnreachable, StackError
from rucket_platform.invocation import command, respelled, stack_command
from rucket_platform.stacks.node_access import select_nodes
from rucket_platform.stacks.node_commands import read_overview
from rucket_platform.stacks.region_admin import connection_to
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs

SETTLING_S: Final = 30.0
"""For this long after a node has started, `status` waits for the effects of that start to end."""

_EFFECTS_OF_A_START: Final = frozenset(
    f"Rucket{name}"
    for name in (
        *("NodeOutOfReach", "VoterOutOfReach", "QuorumOutOfReach", "LeaderMissing", "NodeNotReady"),
        *("ReplicasMissing", "ProcessMissing", "RegionUnreachable", "RegionBlocksChanges"),
        *("RegionCatchingUp", "RegionNotJoined"),
    )
)
_PROBE_TIMEOUT_S: Final = 5.0
_POLL_S: Final = 1.0
_COMMAND: Final = re.compile(r"(?<=`)rucketctl [^`]+(?=`)")


@dataclass(frozen=True, slots=True)
class Cause:
    """A problem or a notice with its symptoms.

    Attributes:
        peer: The S3 name of the other region that the problem concerns, if any.
    """

    severity: str
    summary: str
    name: str
    description: str
    steps: tuple[str, ...]
    manual: str
    symptoms: tuple[str, ...] = ()
    peer: str = ""


@dataclass(frozen=True, slots=True)
class RegionHealth:
    """What a region has reported.

    Attributes:
        overview: The response of the admin API, or None if no node has responded.
        error: Why no node has responded.
    """

    region: RegionOutputs
    overview: Mapping[str, Any] | None
    error: str = ""

    @property
    def is_fine(self) -> bool:
        """Whether the region has confirmed that it has no problem."""
        return self.overview is not None and is_fine(self.overview)

    @property
    def nodes_in_maintenance(self) -> set[str]:
        """The nodes that are down for planned maintenance."""
        nodes = () if self.overview is None else self.overview["nodes"]
        return {node["name"] for node in nodes if node["state"] == "maintenance"}


def is_fine(overview: Mapping[str, Any]) -> bool:
    """Return whether an overview shows no problem. Release 0.7.0 can be `healthy` despite one."""
    return overview["state"] in ("healthy", "maintenance") and not causes_of(overview)


def causes_of(overview: Mapping[str, Any], field: str = "problems") -> list[Cause]:
    """Return the `problems` or the `notices` of an overview, each cause with its symptoms."""
    listed = overview.get(field, ())
    causes = [
        Cause(
            one["severity"],
            one["summary"],
            one["name"],
            one["description"],
            tuple(one["runbook"]["steps"]),
            one["runbook"]["manual"],
            tuple(it["summary"] for it in listed if it.get("cause") == one["summary"]),
            one.get("region", ""),
        )
        for one in listed
        if not one.get("cause")
    ]
    if causes or field != "problems" or overview["state"] in ("healthy", "maintenance"):
        return causes
    reasons = (f"{node['name']}: {node['reason']}" for node in overview["nodes"] if node["reason"])
    summary, manual = f"The state is {overview['state']}", "docs/guides/monitoring.md"
    return [Cause("unknown", summary, "", " ".join(reasons), (), manual)]


def ask_regions(
    deployment: DeploymentOutputs, resources: Sequence[Mapping[str, Any]]
) -> list[RegionHealth]:
    """Ask all regions. Waits while their only problems are the effects of a recent start."""
    deadline_s = time.monotonic() + SETTLING_S
    with ThreadPoolExecutor(max(1, len(deployment.regions))) as pool:
        while True:
            regions = list(pool.map(partial(_ask, resources), deployment.regions))
            if time.monotonic() >= deadline_s or not _is_settling(regions):
                return regions
            time.sleep(_POLL_S)


def health_lines(
    stack: str, regions: Sequence[RegionHealth], stopped: Mapping[str, str], *, replicates: bool
) -> Iterator[str]:
    """Describe the problems of all regions, starting with the most likely cause of the others.

    Args:
        stopped: For each region none of whose nodes is running, the names of these nodes.
    """
    outages = {
        one.region.name: _outage(stack, one, stopped.get(one.region.name), replicates=replicates)
        for one in regions
        if one.overview is None
    }
    names = {one.region.s3_region: one.region.name for one in regions}
    found: list[tuple[str, Cause]] = []
    for one in regions:
        for cause in () if one.overview is None else causes_of(one.overview):
            if (outage := outages.get(peer := names.get(cause.peer, ""))) is None:
                found.append((one.region.name, cause))
            else:
                symptom = f"{cause.summary} (reported by {one.region.name})"
                outages[peer] = replace(outage, symptoms=(*outage.symptoms, symptom))
    # What a region reports about another region is usually an effect of that region's problem.
    found.sort(key=lambda it: (bool(it[1].peer), it[1].severity != "critical"))
    for name, cause in [*outages.items(), *found]:
        yield from ("", *cause_lines(cause, name))
    yield ""
    for one in regions:
        for notice in causes_of(one.overview or {}, "notices"):
            yield one_line(f"NOTICE in {one.region.name}: {notice.summary}")
    for one in regions:
        state = "unknown" if one.overview is None else one.overview["state"]
        is_contradicted = state == "healthy" and not one.is_fine
        yield f"health of {one.region.name}: {'degraded' if is_contradicted else state}"


def cause_lines(cause: Cause, region: str) -> list[str]:
    """Describe a problem, with commands in the form in which the user runs `rucketctl`."""
    name = f" ({cause.name})" if cause.name else ""
    lines = [
        f"{cause.severity.upper()} in {region}: {cause.summary}{name}",
        f"  {cause.description}",
        *(f"  Symptom: {symptom}" for symptom in cause.symptoms),
        *(f"  {number}. {step}" for number, step in enumerate(cause.steps, 1)),
        f"  Manual: {cause.manual}",
    ]
    return [one_line(_COMMAND.sub(lambda found: respelled(found[0]), line)) for line in lines]


def _ask(resources: Sequence[Mapping[str, Any]], region: RegionOutputs) -> RegionHealth:
    errors = []
    for attempt in _attempts(resources, region):
        try:
            return RegionHealth(region, attempt())
        except (AdminApiError, ServerUnreachable) as error:
            errors.append(str(error))
    return RegionHealth(
        region, None, errors[0] if errors else "no node responds to its health check"
    )


def _attempts(
    resources: Sequence[Mapping[str, Any]], region: RegionOutputs
) -> Iterator[Callable[[], Mapping[str, Any]]]:
    """Yield the ways to get the overview. The ports of hosts and pods may be private."""
    if region.pods is None:
        for endpoint in dict.fromkeys((first_ready_endpoint(region.endpoints), *region.endpoints)):
            if is_live(endpoint, timeout_s=_PROBE_TIMEOUT_S):
                yield AdminClient(connection_to(region, endpoint)).overview
    with suppress(StackError):  # A failed `up` or `down` can leave a region without nodes.
        for node in select_nodes(resources, region.name):
            if node.directory is None:
                yield partial(read_overview, node)


def _is_settling(regions: Sequence[RegionHealth]) -> bool:
    overviews = [one.overview for one in regions if one.overview is not None]
    nodes = [node for one in overviews for node in one["nodes"]]
    if len(overviews) < len(regions) or all(map(is_fine, overviews)):
        return False
    # A node without a start time has no status yet, which is normal only just after its start.
    ages_s = [time.time() - node["started_ms"] / 1000 for node in nodes if node["started_ms"]]
    is_new = min(ages_s, default=0) < SETTLING_S or any(it["state"] == "unknown" for it in nodes)
    names = {cause.name for one in overviews for cause in causes_of(one)}
    is_down = any(node["state"] == "unreachable" for node in nodes)
    return is_new and not is_down and names <= {"", *_EFFECTS_OF_A_START}


def _outage(stack: str, health: RegionHealth, stopped: str | None, *, replicates: bool) -> Cause:
    """Explain why no node of a region has responded."""
    name, up = health.region.name, command("up", stack)
    logs = f"Run `{stack_command('logs', stack, '--region', name)}` to see what happened last."
    manual = "docs/guides/troubleshooting.md#the-server-does-not-start"
    if stopped is None and "certificate has expired" in health.error:
        steps = (
            "If you supply the certificate, put a renewed one into the stack file.",
            f"Run `{up}`. It also renews the certificates that the stack issues.",
        )
        summary = f"The certificate of region {name} has expired"
        description = "Clients refuse the certificate, so the region cannot be checked either."
        manual = "docs/guides/monitoring.md#certificates"
        return Cause("critical", summary, "RucketCertificateExpired", description, steps, manual)
    away = (
        f"If the region stays down and has no clients, run `{stack_command('away', stack, name)}`, "
        "which shows the effects and how to proceed."
    )
    return Cause(
        "critical",
        f"Region {name} is down" if stopped else f"Region {name} does not respond",
        "RucketRegionDown",
        f"These nodes have stopped: {stopped}." if stopped else f"The error is: {health.error}",
        (
            "Check that the region's machines are on, and that you can reach them.",
            logs,
            f"Run `{up}`, which starts the nodes.",
            *[away] * replicates,
        ),
        manual,
    )
