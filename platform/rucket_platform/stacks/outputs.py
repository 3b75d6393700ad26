"""Typed access to a stack's outputs. No other module depends on their raw format."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket_platform.components.output_types import StackOutputs
from rucket_platform.errors import StackError
from rucket_platform.substrates.node_files import write_private
from rucket_platform.substrates.pods import Pods

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

MASK = "********"


@dataclass(frozen=True, slots=True)
class UserOutputs:
    """A declared user and its access keys, as (ID, secret) pairs from oldest to newest."""

    name: str
    access_keys: tuple[tuple[str, str], ...] = field(repr=False)


@dataclass(frozen=True, slots=True)
class RegionOutputs:
    """The endpoints and credentials of a region.

    Attributes:
        authority: The region's CA certificate in PEM format, or None for the public CAs.
        pods: The region's pods if it runs in Kubernetes.
        consoles: The URLs of the web consoles.
    """

    name: str
    endpoints: tuple[str, ...]
    metrics: tuple[str, ...]
    s3_region: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    users: tuple[UserOutputs, ...] = ()
    authority: str | None = None
    pods: Pods | None = None
    consoles: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DeploymentOutputs:
    """The outputs of all regions and their shared services.

    Attributes:
        endpoint: The URL of the load balancer, or None if there is none.
        preferred_region: The region that the load balancer uses while that region is healthy.
        endpoint_has_public_certificate: Whether the load balancer has a publicly trusted
            certificate, regardless of the nodes' CA.
        replicates: Whether the regions replicate to each other.
        monitoring: The URLs of the monitoring services by name. Empty without monitoring.
        needs_saved_secrets: Whether the stack declares encryption or backups.
    """

    regions: tuple[RegionOutputs, ...]
    endpoint: str | None = None
    preferred_region: str | None = None
    endpoint_has_public_certificate: bool = False
    replicates: bool = False
    monitoring: Mapping[str, str] = field(default_factory=dict)
    needs_saved_secrets: bool = False

    def find_user(self, region: RegionOutputs, name: str) -> UserOutputs:
        """Find a user declared in the region, or in any region if replication is enabled.

        Raises:
            StackError: No user with that name has an access key.
        """
        users = region.users
        if self.replicates:
            users += tuple(user for other in self.regions for user in other.users)
        # If several regions declare the user, the highest number of keys applies.
        if found := [user for user in users if user.name == name and user.access_keys]:
            return max(found, key=lambda user: len(user.access_keys))
        known = ", ".join(dict.fromkeys(user.name for user in users)) or "(none)"
        raise StackError(
            f"region {region.name} has no declared user {name} with an access key. "
            f"Declared users: {known}"
        )


def read_outputs(outputs: Mapping[str, Any]) -> DeploymentOutputs:
    """Parse the stack outputs that the engine returns."""
    return DeploymentOutputs(
        regions=tuple(_region(name, body) for name, body in outputs["regions"].items()),
        endpoint=outputs.get("endpoint"),
        preferred_region=outputs.get("preferred_region"),
        endpoint_has_public_certificate=bool(outputs.get("endpoint_has_public_certificate")),
        needs_saved_secrets=bool(outputs.get("needs_saved_secrets")),
        replicates=bool(outputs.get("replicates")),
        monitoring={
            name: str(url) for name, url in (outputs.get("monitoring") or {}).items() if url
        },
    )


def write_ca_file(deployment: DeploymentOutputs, file: Path) -> Path | None:
    """Write the CA certificate to `file` and return its path, or None if clients need none."""
    # All regions of a deployment share the same CA.
    authority = next((region.authority for region in deployment.regions if region.authority), None)
    if authority is None:
        return None
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not file.exists() or file.read_text(encoding="utf-8") != authority:
        write_private(file, authority)
    return file


def find_region(regions: tuple[RegionOutputs, ...], name: str | None) -> RegionOutputs:
    """Find a region by name. The name may be omitted if there is only one region.

    Raises:
        StackError: The region is unknown or ambiguous.
    """
    known = ", ".join(region.name for region in regions)
    if name is None:
        if len(regions) == 1:
            return regions[0]
        raise StackError(
            f"the stack has several regions: {known}. Select one with `--region`, or with "
            "`REGION=` if you use `make`"
        )
    for region in regions:
        if region.name == name:
            return region
    raise StackError(f"there is no region {name}. Choose from: {known}")


def as_json(
    outputs: Mapping[str, Any], *, show_secrets: bool, ca_file: Path | None = None
) -> dict[str, Any]:
    """Return Rucket's part of the stack outputs, in the shape of `StackOutputs`.

    Args:
        show_secrets: Whether to include secrets instead of masking them.
        ca_file: The path of the CA certificate, if clients need it.
    """
    # A program's own outputs are left out, because their secrets could not be masked.
    found = {**outputs, "authority_file": ca_file and str(ca_file)}
    document = {key: found[key] for key in StackOutputs.__annotations__ if found.get(key)}
    if monitoring := document.get("monitoring"):
        document["monitoring"] = {name: url for name, url in monitoring.items() if url}
    return document if show_secrets else dict(_masked(document))


def _masked(value: Any) -> Any:
    if isinstance(value, list):
        return [_masked(item) for item in value]
    if not isinstance(value, dict):
        return value
    return {
        key: MASK if key == "secret_access_key" and isinstance(item, str) else _masked(item)
        for key, item in value.items()
    }


def _region(name: str, body: Mapping[str, Any]) -> RegionOutputs:
    return RegionOutputs(
        name=name,
        endpoints=tuple(body["endpoints"]),
        metrics=tuple(body["metrics"]),
        s3_region=str(body["s3_region"]),
        access_key_id=str(body["access_key_id"]),
        secret_access_key=str(body["secret_access_key"]),
        users=tuple(_user(user, entry) for user, entry in body.get("users", {}).items()),
        authority=body.get("authority"),
        pods=Pods(name, **body["kubernetes"]) if "kubernetes" in body else None,
        consoles=tuple(dict.fromkeys(body.get("consoles", ()))),
    )


def _user(name: str, body: Mapping[str, Any]) -> UserOutputs:
    keys = body["access_keys"]
    return UserOutputs(
        name, tuple((str(key["access_key_id"]), str(key["secret_access_key"])) for key in keys)
    )
