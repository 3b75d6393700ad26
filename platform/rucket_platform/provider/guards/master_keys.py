"""`rucket:platform:MasterKeys`: the generated keys that encrypt a deployment's objects.

The keys are in the stack's state, and every site has a copy that is erased only with the data.
Every write stores the union of all known keys, so an old or lost state cannot drop a key. Earlier
keys are never removed, because backups may need them. The copies are written before any node
receives a new key.

The nodes depend on the keys, so a destroy deletes the keys' resource last, when it is too late to
refuse. A deployment that could erase the keys of an outside backup therefore declares a second
resource of this type, the guard. It has the input `outside_backups`, holds no key, and depends on
the whole deployment, so a destroy must delete it first.
"""

from __future__ import annotations

import json
import logging
import os
import re
import secrets
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import HostUnreachable, ResourceRefused, SubstrateError
from rucket_platform.installation import state_directory
from rucket_platform.invocation import command
from rucket_platform.provider.engine.operation import is_announced_destroy, is_destroying
from rucket_platform.provider.erasure import CONSENT, has_consent
from rucket_platform.provider.guards.change_check import layouts_of
from rucket_platform.provider.guards.sites import Site, all_sites
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.substrates.site_files import (
    MASTER_KEYS,
    FoundMasterKeys,
    MasterKey,
    configured_master_keys,
    parse_key_file,
)
from rucket_platform.topology import DataRemoval
from rucket_platform.topology.encryption import ENCRYPTION, key_digest

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

IMPORT_KEYS = "RUCKET_IMPORT_KEYS"
"""The environment variable that names a file with master keys to add to the deployment."""
SAVED_KEYS = "saved-keys.txt"
"""The file in a stack's directory with the digests of the keys that the operator has saved."""

_GUARD_INPUTS = ("outside_backups", "key_digests", "stack", "data")
_KEY = re.compile(r"[0-9a-fA-F]{64}")
_ADOPTED_VERSION = 0
_PARALLEL_READS = 32

_logger = logging.getLogger(__name__)


class MasterKeysKind(ResourceKind):
    """Keeps a master key for `key_version`. The output `keys` lists the active key first."""

    token = "rucket:platform:MasterKeys"
    secrets = frozenset({"master_key"})
    inputs: Mapping[str, bool] = {
        "layouts": True,
        "key_version": True,
        **dict.fromkeys(_GUARD_INPUTS, False),
    }
    desired: Mapping[str, Any] = {"stored": True}

    def check(self, inputs: Properties) -> dict[str, str]:
        """Check the file with keys to import. The topology has validated the inputs."""
        del inputs
        _imported()
        return {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the keys for a rotation, an import, a new node or a missing copy."""
        names = changed(("key_version", "stored", *_GUARD_INPUTS), state, inputs)
        if is_unknown(inputs["layouts"]) or set(_sites(state)) != set(_sites(inputs)):
            names.append("layouts")
        if not is_guard(inputs) and _merged(state["keys"], _imported()) != state["keys"]:
            names.append("keys")
        return dict.fromkeys(names, Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The keys are unknown if a key will be generated."""
        if is_guard(inputs):
            return {**inputs, "keys": []}
        keys = _known(state, _read_all(_sites(inputs)))
        return {**inputs, "keys": UNKNOWN if _needs_new_key(keys, inputs) else keys}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Recover the keys of an earlier deployment, or generate the first key."""
        return "master-keys", self.update("master-keys", {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check that the state and every reachable site have the same keys."""
        del resource_id
        if not state:
            return None
        if is_guard(state):
            return ReadResult(state, inputs)
        found = _read_all(_sites(state))
        is_stored = _known(state, found) == state["keys"] and all(
            isinstance(one, SubstrateError) or one["saved"] == state["keys"]
            for one in found.values()
        )
        return ReadResult({**state, "stored": is_stored}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Collect the keys, generate a key if one is due, and save them at every site."""
        del resource_id
        if is_guard(inputs):
            return {**inputs, "keys": []}
        found = _read_all(_sites(inputs))
        keys = _known(state, found)
        for one in found.values():
            # A dead host must not block the other nodes, unless it may have the only keys.
            if isinstance(one, SubstrateError) and not (keys and isinstance(one, HostUnreachable)):
                raise SubstrateError(f"cannot look for existing master keys: {one}") from one
        is_new = _needs_new_key(keys, inputs)
        if is_new:
            keys.insert(0, {"version": inputs["key_version"], "master_key": secrets.token_hex(32)})
        reachable = [site for site, one in found.items() if not isinstance(one, SubstrateError)]
        for site in reachable:
            site.write_master_keys(keys)
        if is_new:
            _logger.warning(
                "A new master key was generated. Encrypted objects cannot be recovered without "
                "it. After `up`, save it with `%s`.",
                command("secrets", output="FILE"),
            )
        return {**inputs, "keys": keys, "stored": len(reachable) == len(found)}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Remove the copies at the sites where no node was ever installed.

        Raises:
            ResourceRefused: The state may have the only copy of a key, and nobody has given it up.
                The guard refuses a destroy that would erase unsaved keys.
        """
        del resource_id
        if is_guard(state):
            _check_destroy(state)
            return
        on_nodes = {key["master_key"] for key in _known({}, _read_all(_sites(state)))}
        may_forget = is_destroying() and (has_consent() or is_announced_destroy())
        if any(key["master_key"] not in on_nodes for key in state["keys"]) and not may_forget:
            raise ResourceRefused(
                "No reachable node has a copy of the generated master keys, so the keys stay in "
                "the stack's state. Backups may need them. Add `encryption: {key_version: "
                f"{state['key_version']}}}` again, and run `up`. To discard the keys, remove the "
                f"stack with `{command('down')}`, or set {CONSENT}=yes for `pulumi destroy`."
            )
        for site in _sites(state):
            with suppress(SubstrateError):
                found = site.inspect()
                if not (found["claims"] or found["is_installed"] or found["has_data"]):
                    site.write_claim(None, [])


def is_guard(values: Properties) -> bool:
    """Whether the inputs or the state belong to the guard instead of the keys."""
    return bool(values.get("outside_backups"))


def require_saved_keys(digests: Iterable[str], backups: Iterable[str], directory: Path) -> None:
    """Refuse to erase master keys unless `rucketctl secrets` has saved them from this machine.

    Args:
        backups: The targets of the backups that outlive the stack.
        directory: The stack's local directory.
    """
    receipt = directory / SAVED_KEYS
    saved = read_text(receipt).split() if receipt.exists() else []
    if set(digests).difference(saved):
        raise ResourceRefused(
            f"Removing the stack would erase the master keys that the backups in "
            f"{', '.join(backups)} need, and this machine has no record that you saved all of "
            f"them. Nothing was erased. Run `{command('secrets', output='FILE')}`, store the file "
            "elsewhere, and repeat the command."
        )


def _check_destroy(guard: Properties) -> None:
    # The provider has already changed `data` to `keep` if the operator has not consented.
    if guard["data"] != DataRemoval.DELETE or not is_destroying():
        return
    # After a failed `up`, the nodes can have a newer key than the guard's state.
    sites = [one for one in _read_all(_sites(guard)).values() if not isinstance(one, Exception)]
    digests = [key_digest(key["master_key"]) for one in sites for key in one["saved"]]
    directory = _local_state() / guard["stack"]
    require_saved_keys([*guard["key_digests"], *digests], guard["outside_backups"], directory)


def _local_state() -> Path:
    """Return `.rucket`, which contains the project itself if the stack file is standalone."""
    project = Path.cwd()
    is_generated = project.parent.match("pulumi/projects")
    return project.parents[2] if is_generated else state_directory()


def require_encryption_field(inputs: Properties) -> None:
    """Refuse to run a region without a generated key that its data or its backups may need.

    Args:
        inputs: The inputs of a `ChangeCheck`.
    """
    digests = inputs.get("declared_keys") or {}
    declared = {
        site: digests[region.name]
        for region in layouts_of(inputs)
        if region.name in digests
        for site in all_sites([region])
    }
    for site, found in _read_all(list(declared)).items():
        saved = [] if isinstance(found, SubstrateError) else found["saved"]
        lacks_key = any(key_digest(key["master_key"]) not in declared[site] for key in saved)
        if lacks_key and site.inspect()["has_data"]:
            advice = f"Add `encryption: {{key_version: {max(saved[0]['version'], 1)}}}`."
            if declared[site]:
                advice = (
                    f"Add all keys from a node's {MASTER_KEYS} to `previous_keys`. If no object "
                    "and no backup needs those keys, delete that file on every node instead."
                )
            raise ResourceRefused(
                f"The stack has no `encryption` field, but the data in the {site.title} may need "
                f"the master key that the stack generated. {advice} Nothing was changed."
            )


def deployed_keys(state: Properties) -> list[MasterKey]:
    """Return the keys of a `MasterKeys` resource, including newer keys at its reachable sites."""
    return _known(state, _read_all(_sites(state)))


def _needs_new_key(keys: list[MasterKey], inputs: Properties) -> bool:
    newest, declared = keys[0]["version"] if keys else _ADOPTED_VERSION, int(inputs["key_version"])
    if declared < newest:
        raise ResourceRefused(
            f"`encryption.key_version` is {declared}, but the deployment already uses version "
            f"{newest}. Set the field to {newest}, or to {newest + 1} to generate a new key."
        )
    return declared > newest


def _known(
    state: Properties, found: Mapping[Site, FoundMasterKeys | SubstrateError]
) -> list[MasterKey]:
    sites = [one for one in found.values() if not isinstance(one, SubstrateError)]
    return _merged(
        [*state.get("keys", ()), *(key for one in sites for key in one["saved"])],
        [*(key for one in sites for key in one["configured"]), *_imported()],
    )


def _merged(keys: Iterable[MasterKey], adopted: Iterable[str]) -> list[MasterKey]:
    """Return each key once, with the highest version first."""
    versions: dict[str, int] = {}
    for key in sorted(keys, key=lambda key: -key["version"]):
        versions.setdefault(key["master_key"], key["version"])
    for text in filter(_KEY.fullmatch, adopted):
        versions.setdefault(text.lower(), _ADOPTED_VERSION)
    return [{"version": version, "master_key": text} for text, version in versions.items()]


def _imported() -> list[str]:
    """Return the keys in the file that the operator has named, if there is such a file."""
    name = os.environ.get(IMPORT_KEYS)
    if not name:
        return []
    text = read_text(Path(name).expanduser())
    try:
        sections = [one["settings"].get(ENCRYPTION) for one in json.loads(text)["regions"].values()]
        keys = [key for section in sections for key in configured_master_keys(section)]
    except ValueError, KeyError, TypeError, AttributeError:
        keys = parse_key_file(text)
    if not keys or not all(map(_KEY.fullmatch, keys)):
        raise ResourceRefused(
            f"cannot import master keys from {name}. Set {IMPORT_KEYS} to a file from `rucketctl "
            "secrets`, or to a file with one key of 64 hexadecimal digits per line."
        )
    return keys


def _read_all(sites: list[Site]) -> dict[Site, FoundMasterKeys | SubstrateError]:
    def read(site: Site) -> FoundMasterKeys | SubstrateError:
        try:
            return site.read_master_keys()
        except SubstrateError as error:
            return error

    with ThreadPoolExecutor(max_workers=_PARALLEL_READS) as pool:
        return dict(zip(sites, pool.map(read, sites), strict=True))


def _sites(values: Properties) -> list[Site]:
    return all_sites(layouts_of(values))
