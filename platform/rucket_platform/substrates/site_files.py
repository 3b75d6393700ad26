"""Reads and writes a deployment's records in the directories of a node or service.

A claim names the deployment that owns a directory. A node has a claim next to its settings and a
second claim in its data directory, which follows the data when a disk is moved. The host agent
runs this module too, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import tomllib
from pathlib import Path
from typing import Any, Literal, TypedDict

from rucket_platform.substrates.data_directories import (
    CLAIM,
    configured_data_dir,
    holds_store,
    unrelated_file,
)

KEYS = "access-keys.json"
LEDGER = "ledger.json"
MASTER_KEYS = "master-keys.json"
_INSTALLATION_FILES = ("rucket.toml", "stack")


class Claim(TypedDict):
    """The record of a directory's owner.

    Attributes:
        deployment: The deployment's random ID.
        state: Identifies the Pulumi stack, which outlives the deployment.
        title: The project and the stack, for messages.
        status: `deployed` while the stack's state records the node or service.
        expects_data: Whether the node has stored data that the deployment has not erased.
    """

    format_version: int
    deployment: str
    state: str
    title: str
    status: Literal["starting", "deployed", "stopped"]
    expects_data: bool


class Finding(TypedDict):
    """What exists at the location of a node or service.

    Attributes:
        is_installed: Whether the location has settings.
        has_data: Whether the declared or the configured data directory holds a store.
        has_unclaimed_data: Whether the declared data directory holds a store without a claim.
        is_new_data_dir: Whether the current settings do not name the declared data directory.
        unrelated_file: A file in a new data directory that Rucket did not create.
    """

    claims: list[Claim]
    is_installed: bool
    has_data: bool
    has_unclaimed_data: bool
    is_new_data_dir: bool
    unrelated_file: str | None


class MasterKey(TypedDict):
    """A master key in hexadecimal. Its version is 0 if the deployment did not generate it."""

    version: int
    master_key: str


class FoundMasterKeys(TypedDict):
    """The master keys in a site's saved copy, and the master keys in its node's settings."""

    saved: list[MasterKey]
    configured: list[str]


def empty_finding() -> Finding:
    """Return the finding for an unused location."""
    return Finding(
        claims=[],
        is_installed=False,
        has_data=False,
        has_unclaimed_data=False,
        is_new_data_dir=False,
        unrelated_file=None,
    )


def inspect(directory: str, data_dir: str | None) -> Finding:
    """Describe a settings directory and a data directory. Changes nothing."""
    found, configured = empty_finding(), _configured_data_dir(directory)
    stores = [Path(path) for path in (data_dir, configured) if path and holds_store(path)]
    files = [path / CLAIM for path in dict.fromkeys([Path(directory), *stores])]
    found["claims"] = [parse_claim(file.read_bytes()) for file in files if file.exists()]
    found["is_installed"] = any(Path(directory, name).exists() for name in _INSTALLATION_FILES)
    found["has_data"] = bool(stores)
    if data_dir is not None:
        declared = Path(data_dir)
        found["has_unclaimed_data"] = declared in stores and not (declared / CLAIM).exists()
        if configured is None or Path(configured).resolve() != declared.resolve():
            found["is_new_data_dir"] = True
            file = unrelated_file(declared)
            found["unrelated_file"] = None if file is None else str(file)
    return found


def parse_claim(content: bytes) -> Claim:
    """Parse a claim. A damaged claim, or a claim in a newer format, belongs to an unknown owner."""
    unknown = Claim(
        format_version=1,
        deployment="unknown",
        state="",
        title="unreadable claim",
        status="deployed",
        expects_data=False,
    )
    with contextlib.suppress(ValueError, KeyError, TypeError):
        claim: Claim = json.loads(content)
        if claim["format_version"] == 1 and claim.keys() >= unknown.keys():
            return claim
    return unknown


def write_claim(directory: str, data_dir: str | None, claim: Claim | None) -> None:
    """Record the owner, or remove the deployment's records if `claim` is None."""
    root = Path(directory)
    if claim is None:
        for name in (KEYS, LEDGER, MASTER_KEYS, CLAIM):
            (root / name).unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            root.rmdir()
        return
    root.mkdir(mode=0o700, parents=True, exist_ok=True)
    _write(root / CLAIM, claim, 0o644)
    for path in (data_dir, _configured_data_dir(directory)):
        # A full or failed disk must not block the change that repairs it.
        with contextlib.suppress(OSError):
            if path is not None and holds_store(path):
                _write(Path(path, CLAIM), claim, 0o644)


def read_keys(directory: str) -> dict[str, Any]:
    """Return the saved access keys, or an empty dict if the file is missing or damaged."""
    return _read(Path(directory, KEYS))


def write_keys(directory: str, document: dict[str, Any]) -> None:
    """Save access keys in a file that only its owner can read."""
    _write(Path(directory, KEYS), document, 0o600)


def read_ledger(directory: str) -> dict[str, Any]:
    """Return the stack's ledger, or an empty dict if the file is missing or damaged."""
    return _read(Path(directory, LEDGER))


def write_ledger(directory: str, document: dict[str, Any]) -> None:
    """Save the stack's ledger."""
    _write(Path(directory, LEDGER), document, 0o600)


def read_master_keys(directory: str) -> FoundMasterKeys:
    """Return the master keys in a node's directory."""
    found = FoundMasterKeys(saved=[], configured=[])
    with contextlib.suppress(FileNotFoundError):
        found["saved"] = parse_master_keys(Path(directory, MASTER_KEYS).read_bytes())
    with contextlib.suppress(FileNotFoundError, ValueError, KeyError, TypeError, AttributeError):
        settings = tomllib.loads(Path(directory, "rucket.toml").read_text(encoding="utf-8"))
        section = settings["storage"]["encryption"]
        found["configured"] = configured_master_keys(section)
        if "key_file" in section:
            text = Path(directory, section["key_file"]).read_text("utf-8-sig", errors="replace")
            found["configured"] += parse_key_file(text)
    return found


def parse_key_file(text: str) -> list[str]:
    """Return the entries of a `key_file`, without validating them."""
    return [word for line in text.splitlines() for word in line.partition("#")[0].split()]


def parse_master_keys(content: bytes) -> list[MasterKey]:
    """Parse a saved copy. A damaged copy still yields each key that is legible."""
    legible = re.findall(r"\b[0-9a-f]{64}\b", content.decode(errors="replace"))
    versions = {}
    with contextlib.suppress(ValueError, KeyError, TypeError):
        versions = {key["master_key"]: int(key["version"]) for key in json.loads(content)["keys"]}
    return [MasterKey(version=versions.get(key, 0), master_key=key) for key in legible]


def master_keys_document(keys: list[MasterKey]) -> dict[str, Any]:
    """Return the content of a saved copy."""
    return {"format_version": 1, "keys": keys}


def write_master_keys(directory: str, keys: list[MasterKey]) -> None:
    """Save master keys in a file that only its owner can read. The node need not exist yet."""
    for path in (Path(directory).parent, Path(directory)):
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    _write(Path(directory, MASTER_KEYS), master_keys_document(keys), 0o600)


def master_key_settings(keys: list[MasterKey]) -> dict[str, Any]:
    """Return the settings of `[storage.encryption]` for keys that start with the active key."""
    active, *previous = (key["master_key"] for key in keys)
    return {"master_key": active, **({"previous_keys": previous} if previous else {})}


def configured_master_keys(section: dict[str, Any] | None) -> list[str]:
    """Return the master keys in a `[storage.encryption]` section."""
    keys = [section.get("master_key"), *section.get("previous_keys", ())] if section else []
    return [key for key in keys if isinstance(key, str)]


def _configured_data_dir(directory: str) -> str | None:
    try:
        text = Path(directory, "rucket.toml").read_text(encoding="utf-8")
        data_dir = configured_data_dir(tomllib.loads(text))
        return None if data_dir is None else str(data_dir)
    except FileNotFoundError, ValueError, AttributeError, TypeError:
        return None


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_bytes()))
    except FileNotFoundError, ValueError, TypeError:
        return {}


def _write(path: Path, document: object, mode: int) -> None:
    content = json.dumps(document, indent=2, sort_keys=True).encode() + b"\n"
    if path.exists() and path.read_bytes() == content:
        return
    temporary = path.with_name(f"{path.name}.new")
    temporary.unlink(missing_ok=True)
    with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)
    parent = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(parent)
    finally:
        os.close(parent)
