"""Records what the store has acknowledged, in a directory outside the store.

Every object has a random name and is written only once, so a delayed request cannot affect a later
object. An entry is added after the acknowledgement of a write or a deletion, and is removed before
a deletion is sent. An object whose request had no acknowledgement therefore has no entry, even
after a crash. Such an object may or may not exist, and the cleanup removes it.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import secrets
import threading
from contextlib import contextmanager
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Literal

import msgspec
from msgspec.structs import replace

from rucket_platform.errors import TargetError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket_platform.watch.config import Config

_NAME = r"^(old|recent|replica)-[0-9a-f]{16}\Z"
_PATTERN_BYTES = 65_521  # A prime, so that blocks of the store differ from each other.


class Damage(StrEnum):
    """The ways in which an object can contradict its entry."""

    LOST = "lost"
    CORRUPTED = "corrupted"
    REVIVED = "revived"
    UNREADABLE = "unreadable"


class Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """An object that must exist in a region, or must stay deleted.

    Attributes:
        source: The region from which the object was replicated, if any.
        damage: The result of the last conclusive read.
    """

    region: str
    name: Annotated[str, msgspec.Meta(pattern=_NAME)]
    size: Annotated[int, msgspec.Meta(ge=1, le=2**24)]
    is_deleted: bool = False
    source: str | None = None
    damage: Damage | None = None

    @property
    def is_recent(self) -> bool:
        """Whether the object is replaced after a few rounds, instead of being kept."""
        return self.name.startswith("recent-")

    def body(self) -> bytes:
        """Return the object's content, which is derived from its name."""
        pattern = hashlib.shake_128(self.name.encode()).digest(min(self.size, _PATTERN_BYTES))
        return (pattern * (self.size // len(pattern) + 1))[: self.size]

    def judge(self, found: bytes | None) -> Damage | None:
        """Return the damage that a read shows. `found` is None for a missing object."""
        if self.is_deleted:
            return None if found is None else Damage.REVIVED
        if found is None:
            return Damage.LOST
        return None if found == self.body() else Damage.CORRUPTED


class _Document(msgspec.Struct):
    location: str
    instance: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]+\Z")]
    entries: list[Entry]
    format_version: Literal[1] = 1


class Manifest:
    """The entries of all regions. Each change is durable when its method returns.

    Attributes:
        prefix: The prefix of all keys. Its random part separates canaries that share a bucket.
    """

    def __init__(self, file: Path, directory_descriptor: int, config: Config) -> None:
        self._file, self._directory_descriptor = file, directory_descriptor
        self._document = _read(file, f"s3://{config.bucket}/{config.prefix}")
        self.prefix = f"{config.prefix}{self._document.instance}/"
        regions = {region.name for region in config.regions}
        self._entries = {one.name: one for one in self._document.entries if one.region in regions}
        self._in_flight: set[str] = set()
        self._lock = threading.Lock()

    def adopt_only_region(self, name: str) -> None:
        """Keep the saved entries under a new region name, if they all belong to one region."""
        with self._lock:
            saved = self._document.entries
            if len({(one.region, one.source) for one in saved}) == 1:
                self._entries = {one.name: replace(one, region=name) for one in saved}

    def save(self) -> None:
        """Make the prefix durable, even if there are no entries yet."""
        with self._lock:
            self._save()

    def entries(self, region: str | None = None) -> list[Entry]:
        """Return the entries of one region or of all regions, oldest first."""
        with self._lock:
            return [one for one in self._entries.values() if region in (None, one.region)]

    def record(self, entry: Entry) -> None:
        """Add or replace an entry."""
        with self._lock:
            self._entries[entry.name] = entry
            self._save()

    def forget(self, *entries: Entry) -> None:
        """Remove entries, which makes their objects obsolete."""
        with self._lock:
            for entry in entries:
                self._entries.pop(entry.name, None)
            self._save()

    @contextmanager
    def in_flight(self, name: str) -> Iterator[None]:
        """Protect an object from the cleanup while it has no entry."""
        with self._lock:
            self._in_flight.add(name)
        try:
            yield
        finally:
            with self._lock:
                self._in_flight.discard(name)

    def is_obsolete(self, name: str) -> bool:
        """Whether the canary has written an object and no longer needs it in any region."""
        with self._lock:
            is_needed = name in self._entries or name in self._in_flight
        return not is_needed and re.match(_NAME, name) is not None

    def _save(self) -> None:
        self._document.entries = list(self._entries.values())
        temporary = self._file.with_suffix(".new")
        with temporary.open("wb") as file:
            file.write(msgspec.json.encode(self._document))
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self._file)
        os.fsync(self._directory_descriptor)


def new_name(kind: str) -> str:
    """Return an unused name for an `old`, `recent` or `replica` object."""
    return f"{kind}-{secrets.token_hex(8)}"


@contextmanager
def open_manifest(directory: Path, config: Config) -> Iterator[Manifest]:
    """Lock a state directory, and load or create its manifest.

    Raises:
        TargetError: The manifest is in use or damaged, or describes another location.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        with (directory / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise TargetError(
                    f"another canary uses {directory}. Stop that canary, or choose another --state."
                ) from None
            yield Manifest(directory / "manifest.json", descriptor, config)
    finally:
        os.close(descriptor)


def _read(file: Path, location: str) -> _Document:
    try:
        document = msgspec.json.decode(file.read_bytes(), type=_Document)
    except FileNotFoundError:
        return _Document(location, secrets.token_hex(6), [])
    except (msgspec.DecodeError, UnicodeError) as error:
        raise TargetError(
            f"the manifest {file} is damaged: {error}. Remove the file to start with new objects."
        ) from error
    if document.location != location:
        raise TargetError(
            f"the manifest {file} describes {document.location}, not {location}. Choose another "
            "--state."
        )
    return document
