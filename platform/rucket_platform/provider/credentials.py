"""`rucket:platform:Credentials`: a region's root credentials, generated unless given.

They live in the stack's encrypted state and, readable by their owner only, beside the region's
nodes: data that outlives a `destroy` must be found again by the credentials that opened it.

Regions that replicate share theirs: a new one gets what `provider/replication.py` found for all,
and one that had some keeps them.

A region in Kubernetes has no files but these: whoever deploys it from another checkout gets a copy.

In a cluster they include the secret that nodes know each other by and, where it
began with a single node, the key that this one seals secrets under. Here it is also seen to that
enough members stay as long as there is data: among new, empty ones the region would forget what it
acknowledged.
"""

from __future__ import annotations

import json
import secrets
import string
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.end_of_replication import REGIONS
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.region_leaving import is_given_up
from rucket_platform.provider.resource_kind import Effect, Found, changed
from rucket_platform.substrates.node_files import NodeFiles, write_private
from rucket_platform.topology import MEMBER_COUNT_MIN, DataRemoval

if TYPE_CHECKING:
    from collections.abc import Mapping

_ID_ALPHABET = string.ascii_uppercase + "234567"
_ID_LENGTH = 20
_SECRET_ALPHABET = string.ascii_letters + string.digits
_SECRET_LENGTH = 40
_CLUSTER_SECRET_BYTES = 32
_GIVEN = ("given_access_key_id", "given_secret_access_key")
_SHARED = ("shared_access_key_id", "shared_secret_access_key")
_PAIR = ("access_key_id", "secret_access_key")


class CredentialsKind:
    """Root credentials of regions."""

    token = "rucket:platform:Credentials"
    secrets = frozenset(
        {
            "given_secret_access_key",
            "shared_secret_access_key",
            "secret_access_key",
            "cluster_secret",
        }
    )
    inputs: Mapping[str, bool] = {
        "directory": True,
        "data": True,
        **dict.fromkeys((*_GIVEN, *_SHARED, "members", "in_kubernetes", REGIONS), False),
    }
    desired: Mapping[str, object] = {"stored": True}

    def check(self, inputs: Properties) -> dict[str, str]:
        """Both halves are given, or none."""
        given = [key for key in _GIVEN if inputs.get(key) is not None]
        return {given[0]: "give both halves, or none"} if len(given) == 1 else {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Everything changes in place, but another directory means another region, unless its
        nodes are in Kubernetes.
        """
        in_place = changed(("data", "stored", "members", *_GIVEN), state, inputs)
        effects = dict.fromkeys(in_place, Effect.UPDATE)
        moved = Effect.UPDATE if inputs.get("in_kubernetes") else Effect.REPLACE
        return effects | dict.fromkeys(changed(("directory",), state, inputs), moved)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict; what will be generated isn't known yet."""
        known = _known(state, Path(inputs["directory"]))
        _require_enough_members(known, inputs)
        unknown = dict.fromkeys(_keys(inputs), UNKNOWN)
        return _state(inputs, {**unknown, **state, **given_pair(inputs)}, stored=True)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Use what is given, else what lies beside kept data, else generate."""
        return inputs["directory"], self._ensured({}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> Found | None:
        """Look whether the stored copy still says the same."""
        stored = _stored(Path(inputs["directory"] if state else resource_id))
        if not state:
            if stored is None:
                return None
            imported = {"directory": resource_id, "data": DataRemoval.KEEP.value}
            if stored.get("members"):
                imported["members"] = stored["members"]
            return Found(_state(imported, stored, stored=True), imported)
        return Found(_state(inputs, state, stored=stored == _content(state)), inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Keep the credentials unless others are given now."""
        del resource_id
        return self._ensured(state, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Forget them, unless the data stays."""
        del resource_id
        if state["data"] == DataRemoval.DELETE:
            directory = Path(state["directory"])
            _file(directory).unlink(missing_ok=True)
            if directory.exists() and not any(directory.iterdir()):
                directory.rmdir()

    def _ensured(self, state: Properties, inputs: Properties) -> Properties:
        directory = Path(inputs["directory"])
        known = _known(state, directory)
        _require_enough_members(known, inputs)
        state = _state(
            inputs, {**_generated(), **_shared(inputs), **known, **given_pair(inputs)}, stored=True
        )
        sealing_key = stored_sealing_key(directory)
        if inputs.get("members") and not known.get("members"):
            sealing_key = _sealing_key_of_first(directory, inputs["members"])
        _store(directory, _content(state), sealing_key)
        return state


def _known(state: Properties, directory: Path) -> Properties:
    """What the engine knows, and what an `up` that was cut off has stored beyond that."""
    return {**(_stored(directory) or {}), **state}


def stored_sealing_key(directory: Path) -> str | None:
    """What all nodes of the region in `directory` seal secrets under, in hexadecimal digits; None
    where they find it by themselves.
    """
    return _read(directory).get("sealing_key")


def _require_enough_members(known: Properties, inputs: Properties) -> None:
    before, after = known.get("members") or [], inputs.get("members") or []
    directory = Path(inputs["directory"])
    with_data = _with_data(directory)
    stays = set(before) == set(after) or len(set(before) & set(after)) >= MEMBER_COUNT_MIN
    grows = not before and len(with_data) == 1 and with_data <= set(after)
    is_replaced = is_given_up(directory.name) and not set(before) & set(after)
    if with_data and not stays and not grows and not is_replaced:
        raise ResourceRefused(
            f"a region keeps three of its nodes at least, or the only one that it had, and "
            f"{directory} has data of {', '.join(before or sorted(with_data))}: add nodes first, "
            f"and take others away afterwards; or declare a new region beside it and copy the "
            f"objects; or give them up: with the nodes of before set data: delete, `up`, `down`"
        )


def _with_data(directory: Path) -> set[str]:
    return {file.parent.name for file in directory.glob("*/rucket.toml")}


def _sealing_key_of_first(directory: Path, members: list[str]) -> str | None:
    """Of the node that was on its own until now, if there is one among the members."""
    for name in _with_data(directory) & set(members):
        storage = NodeFiles(directory / name).read_settings().get("storage", {})
        key_file = Path(storage.get("data_dir", directory / name / "data")) / "keys/sealing.key"
        if key_file.exists():
            return key_file.read_bytes().hex()
    return None


def _keys(values: Mapping[str, Any]) -> tuple[str, ...]:
    """What is known of a region: a single node has nobody to share a secret with."""
    return (*_PAIR, "cluster_secret") if values.get("members") else _PAIR


def given_pair(inputs: Properties) -> dict[str, str]:
    """The root credentials that stand in the stack file; none where they don't."""
    return _pair(inputs, _GIVEN)


def generated_pair() -> dict[str, str]:
    """New root credentials."""
    return {
        "access_key_id": "".join(secrets.choice(_ID_ALPHABET) for _ in range(_ID_LENGTH)),
        "secret_access_key": "".join(
            secrets.choice(_SECRET_ALPHABET) for _ in range(_SECRET_LENGTH)
        ),
    }


def stored_pair(directory: Path) -> dict[str, str]:
    """The root credentials of the region in `directory`; none where it hasn't any yet."""
    stored = _stored(directory)
    return {} if stored is None else {key: stored[key] for key in _PAIR}


def _shared(inputs: Properties) -> dict[str, str]:
    return _pair(inputs, _SHARED)


def _pair(inputs: Properties, keys: tuple[str, str]) -> dict[str, str]:
    pair = [inputs.get(key) for key in keys]
    if None in pair:
        return {}
    if is_unknown(pair):
        return dict.fromkeys(_PAIR, UNKNOWN)
    return dict(zip(_PAIR, map(str, pair), strict=True))


def _generated() -> dict[str, str]:
    return {**generated_pair(), "cluster_secret": secrets.token_hex(_CLUSTER_SECRET_BYTES)}


def _file(directory: Path) -> Path:
    return directory / "credentials.json"


def _stored(directory: Path) -> dict[str, Any] | None:
    try:
        return _content(_read(directory))
    except KeyError:
        return None


def _read(directory: Path) -> dict[str, Any]:
    try:
        body = json.loads(_file(directory).read_text(encoding="utf-8"))
    except (FileNotFoundError, ValueError):
        return {}
    return body if isinstance(body, dict) else {}


def _store(directory: Path, content: Mapping[str, Any], sealing_key: str | None) -> None:
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    body = {**content, **({"sealing_key": sealing_key} if sealing_key else {})}
    write_private(_file(directory), json.dumps(body, indent=2) + "\n")


def _content(values: Mapping[str, Any]) -> dict[str, Any]:
    """What the stored copy says."""
    content: dict[str, Any] = {key: str(values[key]) for key in _keys(values)}
    return {**content, "members": list(values["members"])} if values.get("members") else content


def _state(inputs: Properties, values: Mapping[str, Any], *, stored: bool) -> Properties:
    return {
        **inputs,
        **{key: values[key] for key in _keys(inputs)},
        "stored": stored,
    }
