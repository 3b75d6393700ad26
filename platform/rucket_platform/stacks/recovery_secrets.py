"""Collects what a restore needs besides the backup, for `rucketctl secrets`.

The workspace records a digest of the last saved file, so that `up` can report an outdated file. It
also records the digests of the saved master keys, which the provider checks before it erases them.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.components.pod_secrets import secret_setting
from rucket_platform.errors import StackError
from rucket_platform.invocation import command
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.erasure import may_erase
from rucket_platform.provider.guards.master_keys import (
    SAVED_KEYS,
    MasterKeysKind,
    deployed_keys,
    is_guard,
    require_saved_keys,
)
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.regions.credentials import stored_sealing_key
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.substrates.node_files import digest, write_private
from rucket_platform.substrates.site_files import (
    MasterKey,
    configured_master_keys,
    master_key_settings,
)
from rucket_platform.topology.backups import BACKUP
from rucket_platform.topology.encryption import ENCRYPTION, key_digest

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs
    from rucket_platform.stacks.workspace import Workspace

_NODE_TYPES = (NodeKind.token, HostNodeKind.token, HelmReleaseKind.token)
_SECTIONS = (BACKUP, ENCRYPTION, f"{ENCRYPTION}.vault")


def collect_secrets(
    stack: str, deployment: DeploymentOutputs, resources: Sequence[Mapping[str, Any]]
) -> dict[str, Any]:
    """Return the document that `rucketctl rehearse` reads."""
    states = [(entry["type"], plaintext(entry.get("outputs") or {})) for entry in resources]
    keys: dict[str, list[MasterKey]] = {}
    for kind, state in states:
        # A program can have several deployments.
        if kind == MasterKeysKind.token and not is_guard(state):
            keys |= dict.fromkeys((one["name"] for one in state["layouts"]), deployed_keys(state))
    nodes = {state["region"]: state for kind, state in states if kind in _NODE_TYPES}
    regions = {}
    for region in deployment.regions:
        settings = restore_settings(nodes.get(region.name, {}))
        if region.name in keys:
            generated = master_key_settings(keys[region.name])
            settings[ENCRYPTION] = settings.get(ENCRYPTION, {}) | generated
        if BACKUP in settings:
            settings[BACKUP] = _from_outside(settings[BACKUP], deployment)
        regions[region.name] = {
            "s3_region": region.s3_region,
            "access_key_id": region.access_key_id,
            "secret_access_key": region.secret_access_key,
            "settings": settings,
        }
    return {"format_version": 1, "stack": stack, "regions": regions}


def restore_settings(node: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Select the settings that a restore needs from the state of a node or a Helm release."""
    values = node.get("values") or {}
    sections = node.get("sections") or values.get("settings") or {}
    settings = {name: dict(sections[name]) for name in _SECTIONS if sections.get(name)}
    if secret := secret_setting(values, node.get("region", ""), BACKUP, "secret_key"):
        settings[BACKUP]["secret_key"] = secret
    if not settings.get(BACKUP, {}).get("target"):
        settings.pop(BACKUP, None)  # The stack's tuning settings also reach this region.
    sealing_key = sections.get("auth", {}).get("sealing_key")
    if sealing_key is None and "directory" in node:
        sealing_key = stored_sealing_key(Path(node["directory"]).parent)
    return settings | ({"auth": {"sealing_key": sealing_key}} if sealing_key else {})


def _from_outside(backup: Mapping[str, Any], deployment: DeploymentOutputs) -> dict[str, Any]:
    """Replace an address that only the nodes may reach with the address for clients."""
    settings = {key: value for key, value in backup.items() if key != "keep"}
    if (region := _destination(backup, deployment)) is not None:
        settings.pop("ca_file", None)
        settings["url"], *settings["fallback_urls"] = region.endpoints
    return settings


def _destination(backup: Mapping[str, Any], deployment: DeploymentOutputs) -> RegionOutputs | None:
    """Return the region that stores a backup, or None if the backup is outside the stack."""
    for region in deployment.regions:
        key_ids = {key_id for user in region.users for key_id, _ in user.access_keys}
        if backup.get("access_key") in key_ids:
            return region
    return None


def guard_older_state(
    workspace: Workspace,
    resources: Sequence[Mapping[str, Any]],
    read_deployment: Callable[[], DeploymentOutputs | None],
) -> None:
    """Apply the provider's rule for unsaved keys to a state that has no guard yet.

    Releases up to 0.6.0 declared no guard, and `down` does not run the program that would add it.
    """
    states = [(entry["type"], plaintext(entry.get("outputs") or {})) for entry in resources]
    keys = [state for kind, state in states if kind == MasterKeysKind.token]
    erases = any(kind in _NODE_TYPES and may_erase(state) for kind, state in states)
    if not keys or any(map(is_guard, keys)) or not erases or not (found := read_deployment()):
        return
    document = collect_secrets(workspace.stack, found, resources)
    backups = filter(None, (one["settings"].get(BACKUP) for one in document["regions"].values()))
    if outside := [one["target"] for one in backups if _destination(one, found) is None]:
        require_saved_keys(_key_digests(document), outside, _receipt(workspace).parent)


def _key_digests(document: Mapping[str, Any]) -> list[str]:
    sections = (region["settings"].get(ENCRYPTION) for region in document["regions"].values())
    return sorted({key_digest(key) for one in sections for key in configured_master_keys(one)})


def save_secrets(workspace: Workspace, document: Mapping[str, Any], file: Path) -> None:
    """Write the document to a new file that only its owner can read.

    Raises:
        StackError: The file exists with other content.
    """
    text = _text(document)
    if file.exists() and not (file.is_file() and file.read_bytes() == text.encode()):
        raise StackError(
            f"{file} exists, and may hold the only copy of an earlier key. Nothing was written. "
            "Choose another file name."
        )
    if not file.exists():
        _create_private(file, text)
    _receipt(workspace).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_private(_receipt(workspace), digest(text))
    write_private(_receipt(workspace).with_name(SAVED_KEYS), "\n".join(_key_digests(document)))


def _create_private(file: Path, text: str) -> None:
    # `write_private` would delete FILE.new, which can be another file of the operator.
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as output:
            output.write(text)
            output.flush()
            os.fsync(descriptor)
    except BaseException:
        file.unlink()
        raise


def save_reminder(workspace: Workspace, collect: Callable[[], Mapping[str, Any]]) -> str | None:
    """Return a request to save the secrets, unless this machine has saved the current secrets."""
    receipt = _receipt(workspace)
    if not receipt.exists():
        problem = "have not been saved yet, according to this machine's records"
    elif receipt.read_bytes() != digest(_text(collect())).encode():
        problem = "have changed since you saved them"
    else:
        return None
    return (
        f"The keys for encrypted objects and backups {problem}. Run "
        f"`{command('secrets', workspace.stack, output='FILE')}`, and store the file elsewhere."
    )


def _text(document: Mapping[str, Any]) -> str:
    return json.dumps(document, indent=2, sort_keys=True) + "\n"


def _receipt(workspace: Workspace) -> Path:
    return workspace.state / workspace.stack / "secrets.sha256"
