"""`rucket:platform:Replication`: the secrets shared by replicating regions.

The resource holds the secret that authenticates regions to each other, and the root credentials for
new regions. The credentials come from the first region that already has some, so that the same pair
works everywhere. The secret and the credentials are generated once and stored in the stack's
encrypted state and in an owner-only file next to the regions. Regions in Kubernetes have no such
file, because their charts' Secrets hold the same values. If an earlier release left a file for such
regions, the next `up` removes the file.

All nodes depend on this resource, so it is updated first. The update waits for a removed region to
hand over its data while the remaining regions still accept replication traffic from that region.
"""

from __future__ import annotations

import json
import secrets
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.guards.data_guard import rename_refusal
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.regions.credentials import (
    REPLACED_PAIR,
    generated_pair,
    given_pair,
    replaced_pair,
    stored_pair,
)
from rucket_platform.provider.regions.region_removal_processes import RemovedLocalRegion
from rucket_platform.provider.removal.region_removal import (
    RemovedRegion,
    decommission_region,
    lost_regions,
)
from rucket_platform.provider.removal.region_removal_pods import (
    RemovedKubernetesRegion,
    recorded_release,
)
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.substrates.failed_starts import has_failed_first_start
from rucket_platform.substrates.node_files import write_private
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket_platform.provider.regions.node import NodeKind
    from rucket_platform.substrates.helm_releases import HelmReleases

_GIVEN = ("given_access_key_id", "given_secret_access_key")
_PERSISTED_KEYS = ("access_key_id", "secret_access_key", "geo_secret")
_SECRET_BYTES = 32


class ReplicationKind(ResourceKind):
    """Manages the secrets shared by all regions of a deployment.

    Each element of `regions` is `NAME=S3_REGION`. `pods` maps the name of each Kubernetes region to
    its `namespace`, `context`, `s3_region` and `start_timeout_s`. `read_chart_secret` returns the
    secrets at one of the locations in `chart_secrets`.
    """

    token = "rucket:platform:Replication"
    secrets = frozenset(
        {"given_secret_access_key", "secret_access_key", "geo_secret", REPLACED_PAIR}
    )
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("data", "regions"), True),
        **dict.fromkeys(("directory", *_GIVEN, "pods", "chart_secrets"), False),
    }
    desired: Mapping[str, object] = {"stored": True}

    def __init__(
        self,
        nodes: NodeKind,
        releases: HelmReleases,
        read_chart_secret: Callable[[Properties], dict[str, str]] = lambda _: {},
    ) -> None:
        self._nodes, self._releases = nodes, releases
        self._read_chart_secret = read_chart_secret

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update in place, but replace the resource if the directory of local regions changes."""
        in_place = changed(("data", "regions", "pods", "stored", *_GIVEN), state, inputs)
        effects = dict.fromkeys(in_place, Effect.UPDATE)
        if inputs.get("pods"):
            directory = inputs.get("directory")
            has_file = directory and obsolete_replication_directory(Path(directory))
            return effects | ({"directory": Effect.UPDATE} if has_file else {})
        move_effect = Effect.UPDATE if state.get("pods") else Effect.REPLACE
        return effects | dict.fromkeys(changed(("directory",), state, inputs), move_effect)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. A secret is unknown until it has been loaded or generated."""
        _require_same_s3_regions(state, inputs)
        _require_no_rename(state, inputs)
        return _state(
            inputs, {**dict.fromkeys(_PERSISTED_KEYS, UNKNOWN), **state, **given_pair(inputs)}
        )

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Take the secrets from the inputs, the secrets file or a region, or else generate them."""
        kept: dict[str, str] = {}
        for location in inputs.get("chart_secrets", ()):
            kept = self._read_chart_secret(location) | kept
        replaced = replaced_pair(_stored_values(inputs) | kept, inputs)
        resource_id = "kubernetes" if inputs.get("pods") else inputs["directory"]
        return resource_id, self._ensure(kept | replaced, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check whether the secrets file still matches the state."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. Set `replicate: true` instead."
            )
        if inputs.get("pods"):
            return ReadResult(_state(inputs, state), inputs)
        is_stored = _stored(Path(inputs["directory"])) == _persisted(state)
        return ReadResult({**_state(inputs, state), "stored": is_stored}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Wait until removed regions have handed over their data, then store the secrets.

        Raises:
            ResourceRefused: The handover is impossible or timed out.
        """
        _require_same_s3_regions(state, inputs)
        _require_no_rename(state, inputs)
        before, after = _s3_regions(state), _s3_regions(inputs)
        remaining = frozenset(after[name] for name in before.keys() & after.keys())
        directory = Path(state.get("directory", resource_id))
        for name in _leaving_regions(state, inputs):
            decommission_region(self._removed_region(name, directory, state, inputs), remaining)
        return self._ensure(state, inputs)

    def replicating_regions(self, state: Properties) -> set[str]:
        """Return all regions of the deployment."""
        return set(_s3_regions(state))

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the secrets file unless the data is kept, or a node still needs the file."""
        del resource_id
        if state["data"] == DataRemoval.DELETE and "directory" in state:
            _remove_file(Path(state["directory"]))

    def _removed_region(
        self, name: str, directory: Path, state: Properties, inputs: Properties
    ) -> RemovedRegion:
        pods = (state.get("pods") or {}).get(name)
        if pods is not None:
            return RemovedKubernetesRegion(recorded_release(name, pods), self._releases)
        if inputs.get("pods") and not state.get("pods"):
            raise ResourceRefused(
                f"region {name} cannot be removed, because it may hold unreplicated data. Rucket "
                "cannot contact the region to check, because an earlier release did not record "
                "its address. Add the region back to the stack file, run `up`, and then remove "
                "the region again."
            )
        return RemovedLocalRegion(directory / name, self._nodes)

    def _ensure(self, state: Properties, inputs: Properties) -> Properties:
        directory = Path(inputs["directory"]) if inputs.get("directory") else None
        values = {**generated_pair(), "geo_secret": secrets.token_hex(_SECRET_BYTES)}
        values |= _stored_values(inputs) | state | given_pair(inputs)
        if directory is not None and inputs.get("pods"):
            _remove_file(directory)
        elif directory is not None:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(_file(directory), json.dumps(_persisted(values), indent=2) + "\n")
        return _state(inputs, values)


def obsolete_replication_directory(directory: Path) -> str | None:
    """Return a Kubernetes deployment's directory if it has a secrets file that no node needs."""
    is_obsolete = _file(directory).exists() and not any(directory.glob("*/*/rucket.toml"))
    return str(directory) if is_obsolete else None


def _remove_file(directory: Path) -> None:
    if obsolete_replication_directory(directory):
        _file(directory).unlink(missing_ok=True)


def _s3_regions(values: Properties) -> dict[str, str]:
    return dict(region.split("=") for region in values.get("regions", ()))


def _leaving_regions(state: Properties, inputs: Properties) -> list[str]:
    """Return the removed regions that must hand over their data.

    The state records a new region before its nodes start, so that region may never have run.
    """
    exempt, directory = {*_s3_regions(inputs), *lost_regions()}, state.get("directory")
    return [
        name
        for name in _s3_regions(state)
        if name not in exempt and not (directory and has_failed_first_start(Path(directory, name)))
    ]


def _require_no_rename(state: Properties, inputs: Properties) -> None:
    """Repeat the data guard's check, whose layouts omit a region after a failed removal."""
    before, after = _s3_regions(state).keys(), _s3_regions(inputs).keys()
    if not before & after or not after - before:
        return
    for name in _leaving_regions(state, inputs):
        if state.get("pods") or any(Path(state.get("directory", ""), name).glob("*/rucket.toml")):
            raise rename_refusal(name, after - before)


def _require_same_s3_regions(state: Properties, inputs: Properties) -> None:
    before = _s3_regions(state)
    for region in inputs["regions"]:
        name, _, s3_region = region.partition("=")
        if before.get(name, s3_region) != s3_region:
            raise ResourceRefused(
                f"the s3_region of region {name} cannot be changed, because the other regions "
                f"depend on the current value ({before[name]}). Add a region with the new value, "
                "and then remove the old region."
            )


def _stored_values(inputs: Properties) -> dict[str, str]:
    """Return the secrets that an earlier deployment left in the directory."""
    if not inputs.get("directory"):
        return {}
    directory = Path(inputs["directory"])
    return _first_stored_pair(directory, inputs["regions"]) | _stored(directory)


def _first_stored_pair(directory: Path, regions: list[str]) -> dict[str, str]:
    """Return the root credentials of the first region that already has credentials."""
    pairs = (stored_pair(directory / region.partition("=")[0]) for region in regions)
    return next((pair for pair in pairs if pair), {})


def _file(directory: Path) -> Path:
    return directory / "replication.json"


def _stored(directory: Path) -> dict[str, str]:
    try:
        return _persisted(json.loads(_file(directory).read_text(encoding="utf-8")))
    except FileNotFoundError, ValueError, KeyError, TypeError:
        return {}


def _persisted(values: Mapping[str, Any]) -> dict[str, str]:
    return {key: str(values[key]) for key in _PERSISTED_KEYS}


def _state(inputs: Properties, values: Mapping[str, Any]) -> Properties:
    state = {**inputs, **_persisted(values), "stored": True}
    if REPLACED_PAIR in values:  # An interrupted `up` may not have created every region yet.
        state[REPLACED_PAIR] = values[REPLACED_PAIR]
    if inputs.get("pods"):
        state.pop("directory", None)
    return state
