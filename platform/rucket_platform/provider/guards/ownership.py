"""Lets a deployment change only the nodes and services that it owns.

A deployment claims a site before it installs anything there. It may use an existing site if:

- the site's claims have the deployment's ID,
- the same Pulumi stack left the site behind, as `down` does with `data: keep`,
- the site has no claim and the stack's state records it, as after an upgrade of Rucket, or
- the operator lists the region in `RUCKET_ADOPT_REGIONS`.
"""

from __future__ import annotations

import logging
import os
import shlex
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from rucket_platform.errors import (
    HostOff,
    HostUnreachable,
    PlatformError,
    ResourceRefused,
    SubstrateError,
)
from rucket_platform.hosts.peers import LOST_HOSTS
from rucket_platform.invocation import command
from rucket_platform.provider.guards.identity import state_id
from rucket_platform.provider.guards.restore_pause import RESTORE_REGION
from rucket_platform.provider.guards.sites import (
    HostSite,
    KubernetesSite,
    LocalSite,
    Site,
    sites_of,
)
from rucket_platform.provider.host_properties import host_of, lost_hosts
from rucket_platform.provider.properties import Properties, is_unknown
from rucket_platform.provider.removal.region_removal import LOST_REGIONS, is_declared_lost
from rucket_platform.provider.resource_kind import PartialCreateError
from rucket_platform.substrates.site_files import Claim, Finding
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from rucket_platform.provider.guards.region_layout import RegionLayout

ADOPT_REGIONS = "RUCKET_ADOPT_REGIONS"
"""The environment variable with a space-separated list of regions to take over."""
OWNER = "owner"
"""The input with the `deployment`, `state` and `title` of a claim."""

_PARALLEL_INSPECTIONS = 32

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Placement:
    """Where a resource is deployed, and by which deployment.

    Attributes:
        region: The node's region, or None for a service.
        owner: None if an earlier release created the resource.
    """

    site: Site
    region: RegionLayout | None
    owner: Mapping[str, str] | None
    deletes_data: bool = False

    @classmethod
    def of_node(cls, region: RegionLayout, values: Properties) -> Placement | None:
        """Return the placement of a node or Helm release, or None if its host is not known yet."""
        site = sites_of(region).get(values.get("node"))
        persistence = values.get("values", {}).get("persistence") or {}
        deletes_data = (
            values.get("data") == DataRemoval.DELETE or persistence.get("whenDeleted") == "Delete"
        )
        return None if site is None else cls(site, region, values.get(OWNER), deletes_data)

    @classmethod
    def of_service(cls, directory_on_host: str, values: Properties) -> Placement | None:
        """Return the placement of a service, or None if its host is not known yet."""
        host = values.get("host")
        if is_unknown(host):
            return None
        site = (
            HostSite(host_of(host), directory_on_host) if host else LocalSite(values["directory"])
        )
        return cls(site, None, values.get(OWNER))


def check_claims(
    before: Sequence[RegionLayout], after: Sequence[RegionLayout], owner: Mapping[str, str]
) -> None:
    """Refuse the whole update if another deployment has claimed any of its sites."""
    declared = {region.name for region in after}
    # A removed region is restarted during its handover.
    removed = [one for one in before if one.name not in declared and not is_declared_lost(one.name)]
    placements = [
        Placement(site, region, owner)
        for region in (*after, *removed)
        for site in sites_of(region).values()
    ]
    findings = _inspect_all(placement.site for placement in placements)
    for placement, found in zip(placements, findings, strict=True):
        if found is not None:
            _require_own_claims(placement, found)


def check_new_region(region: RegionLayout) -> None:
    """Refuse a region that is new to the state if its hosts have nodes without a claim.

    Otherwise, a node on an additional host would receive their secrets and join their cluster.
    """
    sites = sites_of(region).values()
    for site, found in zip(sites, _inspect_all(sites), strict=True):
        if found is not None:
            _require_known(None, Placement(site, region, None), found)


def check_placement(old: Placement | None, new: Placement) -> bool:
    """Check a declared resource, and return whether its claim must be written.

    A site that cannot be reached is checked when the resource is created or updated.

    Raises:
        ResourceRefused: The site belongs to someone else, or the region's data has vanished.
    """
    found = None if new.owner is None else _try_inspect(new.site)
    if found is None:
        return False
    _require_usable(old, new, found)
    _require_data(old, new, found)
    claim = _claim(new, "deployed", expects_data=new.region is not None)
    return (
        found["has_unclaimed_data"]
        or not found["claims"]
        or any(one != claim for one in found["claims"])
    )


def has_data_anywhere(region: RegionLayout) -> bool:
    """Whether at least one of the region's sites responds and holds data."""
    return any(found and found["has_data"] for found in _inspect_all(sites_of(region).values()))


def is_unused(region: RegionLayout) -> bool:
    """Whether all of the region's sites respond, and none has or is expected to have data."""
    findings = _inspect_all(sites_of(region).values())
    return bool(findings) and all(
        found is not None
        and not _is_occupied(found)
        and not any(claim["expects_data"] for claim in found["claims"])
        for found in findings
    )


@contextmanager
def claimed(old: Placement | None, new: Placement | None) -> Iterator[None]:
    """Claim the site before a resource is created or updated, and record the result."""
    if new is None or new.owner is None:
        yield
        return
    site, found = new.site, None
    try:
        found = site.inspect()
    except HostOff:
        if old is None or _location(old.site) != _location(site):
            raise
    if found is None:
        yield  # The update skips a host that is off, and the next `up` claims the host.
        return
    _require_usable(old, new, found)
    expects_data = found["has_data"] or _expects_data(new, found)
    site.write_claim(
        _claim(new, "deployed" if old else "starting", expects_data=expects_data), found["claims"]
    )
    try:
        yield
    except PlatformError as error:
        # A failed Helm release stays in the state, so its claim must stay too.
        if old is None and not isinstance(error, PartialCreateError):
            with suppress(SubstrateError):
                _release(new, expects_data=expects_data)
        raise
    found = site.inspect()
    _require_own_claims(new, found)
    site.write_claim(_claim(new, "deployed", expects_data=new.region is not None), found["claims"])


def delete_if_owned(placement: Placement, stack: str, delete: Callable[[], None]) -> None:
    """Delete a resource, unless another deployment has claimed its site.

    Args:
        stack: `PROJECT/STACK`, which identifies the owner of a resource from an earlier release.
    """
    site = placement.site
    if isinstance(site, HostSite) and site.host.name in lost_hosts():
        delete()
        return
    try:
        found = site.inspect()
    except HostUnreachable as error:
        assert isinstance(site, HostSite)
        raise ResourceRefused(
            f"{error}. If the host is permanently lost, run: {LOST_HOSTS}={site.host.name} "
            f"{command('up')}"
        ) from error
    if placement.owner is None:
        # All backends except Pulumi Cloud use this name for the organization.
        owner = {"deployment": "", "state": state_id(f"organization/{stack}"), "title": stack}
        placement = Placement(site, placement.region, owner, placement.deletes_data)
    foreign = _foreign_claim(placement, found)
    if foreign is not None:
        _logger.warning(
            "The %s belongs to %s. It was removed from this stack's state, and left unchanged.",
            site.title,
            _describe(foreign),
        )
        return
    delete()
    had_data = found["has_data"] or _expects_data(placement, found)
    _release(placement, expects_data=had_data and not placement.deletes_data)


def _release(placement: Placement, *, expects_data: bool) -> None:
    found = placement.site.inspect()
    if _foreign_claim(placement, found) is None:
        claim = _claim(placement, "stopped", expects_data=expects_data)
        placement.site.write_claim(
            claim if expects_data or _is_occupied(found) else None, found["claims"]
        )


def _require_usable(old: Placement | None, new: Placement, found: Finding) -> None:
    _require_own_claims(new, found)
    _require_known(old, new, found)
    if found["unrelated_file"] is not None:
        raise ResourceRefused(
            f"Cannot deploy to the {new.site.title}, because the data directory contains unrelated "
            f"files, such as {found['unrelated_file']}. Specify an empty directory in `devices`."
        )


def _require_own_claims(placement: Placement, found: Finding) -> None:
    foreign = _foreign_claim(placement, found)
    if foreign is not None:
        _require_adoption(placement, f"belongs to {_describe(foreign)}")


def _require_known(old: Placement | None, new: Placement, found: Finding) -> None:
    """Refuse an installation or a store that has no claim, unless the state records it."""
    is_recorded = old is not None and _location(old.site) == _location(new.site)
    # Local settings are in the stack's own directory.
    is_known = is_recorded or found["claims"] or isinstance(new.site, LocalSite)
    if found["is_installed"] and not is_known:
        _require_adoption(new, "has an installation that this stack's state does not record")
    is_same_store = old is not None and old.site == new.site
    if found["has_unclaimed_data"] and found["is_new_data_dir"] and not is_same_store:
        _require_adoption(new, "holds Rucket data that this stack did not create")


def _require_adoption(placement: Placement, problem: str) -> None:
    adopted, region = os.environ.get(ADOPT_REGIONS, "").split(), placement.region
    if adopted and (region is None or region.name in adopted):
        return
    names = " ".join([*adopted, region.name if region else "REGION"])
    raise ResourceRefused(
        f"The {placement.site.title} {problem}, so it was left unchanged. To manage that "
        "deployment, use the Pulumi backend that has its state. To create a separate deployment, "
        "choose another location. To take over the deployment and its data, run `up` with "
        f"{ADOPT_REGIONS}={shlex.quote(names)} in the environment."
    )


def _require_data(old: Placement | None, new: Placement, found: Finding) -> None:
    if new.region is None or found["has_data"] or is_declared_lost(new.region.name):
        return
    # The state also records a Helm release whose installation failed before it had volumes.
    has_run = old is not None and not (isinstance(new.site, KubernetesSite) and found["claims"])
    if not has_run and not _expects_data(new, found):
        return
    if not has_data_anywhere(old.region if old and old.region else new.region):
        raise ResourceRefused(
            f"The data of region {new.region.name} has vanished. The {new.site.title} has no "
            "data, and no other node of the region reports any. Mount the missing disks or "
            "restore a backup, and run `up` again. To recreate the region without its data, run "
            f"`up` with {LOST_REGIONS}={new.region.name} in the environment. To restore a "
            f"scheduled backup into the new nodes, also set {RESTORE_REGION}={new.region.name}."
        )


def _foreign_claim(placement: Placement, found: Finding) -> Claim | None:
    # `down` cannot update the claim on a disk that is absent, so that claim still says `deployed`.
    stopped = {
        (claim["deployment"], claim["state"])
        for claim in found["claims"]
        if claim["status"] == "stopped" and claim["deployment"] and _is_own(placement, claim)
    }
    for claim in found["claims"]:
        is_obsolete = claim["status"] == "stopped" and not _is_occupied(found)
        is_own = _is_own(placement, claim) or (claim["deployment"], claim["state"]) in stopped
        if not is_obsolete and not is_own:
            return claim
    return None


def _is_own(placement: Placement, claim: Claim) -> bool:
    assert placement.owner is not None
    deployment, state = placement.owner["deployment"], placement.owner["state"]
    if deployment and claim["deployment"] == deployment:
        return True
    is_same_stack = bool(state) and claim["state"] == state
    return is_same_stack and (claim["status"] != "deployed" or not deployment)


def _expects_data(placement: Placement, found: Finding) -> bool:
    return any(claim["expects_data"] and _is_own(placement, claim) for claim in found["claims"])


def _is_occupied(found: Finding) -> bool:
    return found["is_installed"] or found["has_data"]


def _claim(
    placement: Placement, status: Literal["starting", "deployed", "stopped"], *, expects_data: bool
) -> Claim:
    owner = placement.owner
    assert owner is not None
    return Claim(
        format_version=1,
        deployment=owner["deployment"],
        state=owner["state"],
        title=owner["title"],
        status=status,
        expects_data=expects_data,
    )


def _describe(claim: Claim) -> str:
    return f"another deployment ({claim['title']}, ID {claim['deployment'] or 'none'})"


def _location(site: Site) -> object:
    if isinstance(site, HostSite):
        return site.host.address, site.host.port
    return site.pods if isinstance(site, KubernetesSite) else site.directory


def _inspect_all(sites: Iterable[Site]) -> list[Finding | None]:
    with ThreadPoolExecutor(max_workers=_PARALLEL_INSPECTIONS) as pool:
        return list(pool.map(_try_inspect, sites))


def _try_inspect(site: Site) -> Finding | None:
    try:
        return site.inspect()
    except SubstrateError:
        return None
