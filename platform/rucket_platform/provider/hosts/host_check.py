"""`rucket:platform:HostCheck`: runs preflight checks on all hosts and installs the release.

All nodes depend on this resource, so no host is modified until all hosts have been checked. The
connectivity test is slow, so it runs only when the nodes change.
"""

from __future__ import annotations

import logging
import os
import sys
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ResourceRefused, SubstrateError, TopologyError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.checks import (
    HostFacts,
    HostRequirements,
    find_blocked_ports,
    find_problems,
    find_warnings,
    gather_facts,
    run_on_hosts,
    wait_for_boot,
)
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.node_requirements import directories_of
from rucket_platform.hosts.release import RELEASE, build_archive, release_name
from rucket_platform.provider.host_properties import host_of
from rucket_platform.provider.properties import Properties, is_unknown
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.topology import Host, check_host

if TYPE_CHECKING:
    from collections.abc import Mapping

_READY = "ready"

_logger = logging.getLogger(__name__)


class HostCheckKind(ResourceKind):
    """Checks and prepares all hosts of a deployment before any node changes.

    Each element of `nodes` has `host`, `region`, `node`, `data_dir`, `ports` and `reaches`. It may
    also have `instance_id`, `root_disk_paths` and `sections`. The latter holds the settings that
    specify additional directories.
    """

    token = "rucket:platform:HostCheck"
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("stack", "release", "nodes"), True),
        "boot_timeout_s": False,
    }
    desired: Mapping[str, Any] = {"hosts": _READY}

    def check(self, inputs: Properties) -> dict[str, str]:
        """Validate the hosts again, since addresses from other resources bypass topology checks."""
        try:
            for node in _with_known_hosts(inputs)["nodes"]:
                check_host(host_of(node["host"]), f"hosts.{node['host']['name']}")
        except TopologyError as error:
            return {"nodes": str(error)}
        return {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update all changed properties in place."""
        return dict.fromkeys(changed(("release", "nodes", "hosts"), state, inputs), Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Check the hosts now, so that a successful preview predicts a successful `up`."""
        return _state(inputs, state, self._require_usable(_with_known_hosts(inputs), state))

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Check all hosts, and copy the release to the hosts that lack it."""
        return inputs["stack"], self._ensure(inputs, {})

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Check the hosts as `create` does, and record the previous release for a rollback."""
        del resource_id
        return self._ensure(inputs, state)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check whether all hosts are reachable and have the release."""
        if not state:
            raise ResourceRefused(
                f"the Pulumi resource {resource_id} can't be imported. Declare the hosts in the "
                "stack file instead."
            )
        requirements = _requirements(inputs)
        found, unresponsive = gather_facts(requirements)
        problems = [*unresponsive, *find_problems(requirements, found, inputs["release"])]
        problems += [
            f"{entry.host.name} lacks the release" for entry in _missing_release(found, inputs)
        ]
        return ReadResult({**state, "hosts": "; ".join(problems) or _READY}, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because removing a node cleans up the releases on its host."""

    def _ensure(self, inputs: Properties, state: Properties) -> Properties:
        requirements, before = _requirements(inputs), _instances(state)
        # If no ID was recorded, this `up` may have replaced the machine, so it also waits.
        booted = {host for host, _ in _instances(inputs).items() & before.items()}
        new = [entry for entry in requirements if entry.host not in booted]
        wait_for_boot(new, inputs.get("boot_timeout_s") or 0)
        found = self._require_usable(inputs, state)
        offline = {entry.host for entry in requirements} - {entry.host for entry in found}
        if not state or changed(("nodes",), state, inputs):
            _raise_if_problems(find_blocked_ports(_without_hosts(offline, requirements)))
        _install(_missing_release(found, inputs), inputs)
        # A host that is off may lack the release, so the next `up` has to check again.
        skipped = (
            {"hosts": f"off: {', '.join(sorted(host.name for host in offline))}"} if offline else {}
        )
        return _state(inputs, state, found) | skipped

    def _require_usable(self, inputs: Properties, state: Properties) -> list[HostFacts]:
        requirements = _requirements(inputs)
        found, unresponsive = gather_facts(requirements, may_be_off=_known_hosts(state, inputs))
        _raise_if_problems([*unresponsive, *find_problems(requirements, found, inputs["release"])])
        for warning in find_warnings(found):
            _logger.warning("%s", warning)
        return found


def _instances(properties: Properties) -> dict[Host, str | None]:
    return {host_of(node["host"]): node.get("instance_id") for node in properties.get("nodes", ())}


def _known_hosts(state: Properties, inputs: Properties) -> set[Host]:
    """The hosts that have passed this check before, and whose machines were not replaced."""
    planned = _instances(inputs)
    return {host for host, old in _instances(state).items() if old in (None, planned.get(host))}


def _without_hosts(
    offline: set[Host], requirements: list[HostRequirements]
) -> list[HostRequirements]:
    addresses = {
        address for host in offline for address in (host.geo_address, host.internal_address)
    }
    return [
        replace(entry, reaches=tuple(pair for pair in entry.reaches if pair[0] not in addresses))
        for entry in requirements
        if entry.host not in offline
    ]


def _with_known_hosts(inputs: Properties) -> Properties:
    """Filter the inputs to keep only the nodes whose hosts already exist."""
    known = [
        node for node in inputs["nodes"] if not is_unknown([node["host"], node.get("instance_id")])
    ]
    return {**inputs, "nodes": [{**node, "reaches": []} for node in known]}


def _requirements(inputs: Properties) -> list[HostRequirements]:
    return [
        HostRequirements(
            host=host_of(node["host"]),
            owner={"stack": inputs["stack"], "region": node["region"], "node": node["node"]},
            data_dir=node["data_dir"],
            ports=tuple(node["ports"]),
            reaches=tuple((address, port) for address, port in node["reaches"]),
            directories=tuple(
                directories_of(
                    node["data_dir"], node.get("sections", {}), node.get("root_disk_paths", ())
                )
            ),
        )
        for node in inputs["nodes"]
    ]


def _missing_release(found: list[HostFacts], inputs: Properties) -> list[HostFacts]:
    return [entry for entry in found if inputs["release"] not in entry.facts["releases"]]


def _install(missing: list[HostFacts], inputs: Properties) -> None:
    release = inputs["release"]
    if missing and release != release_name():
        raise ResourceRefused(
            f"release {release} is no longer installed on "
            f"{', '.join(entry.host.name for entry in missing)}, and cannot be rebuilt from the "
            "current source code. Check out the revision that the release was built from, and "
            "run `up`."
        )
    archives = {
        platform: build_archive(release, platform[0], platform[1])
        for platform in {_platform(entry) for entry in missing}
    }
    platforms = {entry.host.name: _platform(entry) for entry in missing}

    def install(entry: HostRequirements) -> None:
        platform = platforms[entry.host.name]
        is_compiled = platform[1] == sys.version_info[:2]
        request: messages.InstallRequest = {"release": release, "compile": not is_compiled}
        call(entry.host, messages.INSTALL, request, archives[platform])

    requirements = [entry for entry in _requirements(inputs) if entry.host.name in platforms]
    _raise_if_problems(
        [
            str(entry)
            for entry in run_on_hosts(install, requirements)
            if isinstance(entry, SubstrateError)
        ]
    )


def _platform(entry: HostFacts) -> tuple[str, tuple[int, int]]:
    major, minor = entry.facts["python"]
    return entry.facts["machine"], (major, minor)


def _raise_if_problems(problems: list[str]) -> None:
    if problems:
        lines = "\n".join(f"  - {problem}" for problem in problems)
        raise ResourceRefused(
            f"the hosts aren't ready, so nothing was changed on any host:\n{lines}"
        )


def _state(inputs: Properties, state: Properties, found: list[HostFacts]) -> Properties:
    """Return the inputs plus `previous_release`, the release that a rollback would restore.

    This is the release that most hosts were running before the upgrade, even if that upgrade
    stopped partway. A rollback leaves the value unchanged, so that a failed rollback can be
    retried.
    """
    known = state.get("previous_release")
    if inputs["release"] == known == os.environ.get(RELEASE):
        return {**inputs, "previous_release": known, "hosts": _READY}
    other_releases = [
        release for entry in found if (release := entry.facts["release"]) != inputs["release"]
    ]
    counts = Counter(filter(None, other_releases))
    previous = next((name for name, count in counts.items() if 2 * count > len(found)), known)
    return {**inputs, "previous_release": previous, "hosts": _READY}
