"""The names on a simulated disk, as programs see them and as the device has them.

A name that was made, moved or removed waits for a sync of its directory. When power is cut before
that, each such change is kept or lost; a rename is kept or lost as a whole, and a change is lost
with any earlier one that touched the same name. Directories are made durably at once.
"""

from __future__ import annotations

import posixpath
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable


_KEEP_PROBABILITIES = (0.0, 0.2, 0.5, 0.8, 1.0)


@dataclass(frozen=True)
class _Change[T]:
    """What a path names from now on; None: nothing."""

    paths: tuple[tuple[str, T | None], ...]

    @cached_property
    def directories(self) -> frozenset[str]:
        return frozenset(posixpath.dirname(path) for path, _ in self.paths)


class FileNames[T]:
    """Paths and what they name."""

    def __init__(self) -> None:
        self._directories: dict[str, set[str]] = {"/": set()}
        self._named: dict[str, T] = {}
        self._durable: dict[str, T] = {}
        self._unsynced: list[_Change[T]] = []

    def find(self, path: str) -> T | None:
        """What `path` names."""
        return self._named.get(path)

    def all(self) -> dict[str, T]:
        """All paths that programs see."""
        return dict(self._named)

    def is_directory(self, path: str) -> bool:
        """Whether there is such a directory."""
        return path in self._directories

    def make_directory(self, path: str) -> None:
        """Makes one directory."""
        if path not in self._directories:
            self._directories[path] = set()
            self._directories[posixpath.dirname(path)].add(posixpath.basename(path))

    def directories(self) -> list[str]:
        """All directories, each behind the one it is in."""
        return sorted(self._directories)

    def list_directory(self, path: str) -> list[str]:
        """The names in a directory, sorted."""
        names = self._directories.get(path.rstrip("/") or "/")
        return sorted(names) if names else []

    def change(self, *paths: tuple[str, T | None]) -> None:
        """Has paths name something else, all at once."""
        change = _Change(paths)
        self._unsynced.append(change)
        _execute(change, self._named)
        for path, named in paths:
            directory, _, name = path.rpartition("/")
            if named is None:
                self._directories[directory or "/"].discard(name)
            else:
                self._directories[directory or "/"].add(name)

    def sync_directory(self, directory: str) -> None:
        """Makes durable what has changed in a directory, and what that depends on."""
        while True:
            for place, change in enumerate(self._unsynced):
                if directory in change.directories:
                    self._sync_up_to(place)
                    break
            else:
                return

    def _sync_up_to(self, place: int) -> None:
        change = self._unsynced[place]
        names = {path for path, _ in change.paths}
        for earlier in range(place):
            if any(path in names for path, _ in self._unsynced[earlier].paths):
                self._sync_up_to(earlier)
                return
        _execute(change, self._durable)
        del self._unsynced[place]

    def lose_unsynced(self, random: random.Random) -> None:
        """Power is cut, and comes back."""
        keep = random.choice(_KEEP_PROBABILITIES)
        lost: set[str] = set()
        for change in self._unsynced:
            depends_on_lost = any(path in lost for path, _ in change.paths)
            if random.random() < keep and not depends_on_lost:
                _execute(change, self._durable)
            else:
                lost.update(path for path, _ in change.paths)
        self._unsynced.clear()
        self.replace(self._directories, dict(self._durable))

    def erase(self, directory: str) -> None:
        """Durably removes everything in a directory, as if an empty disk were mounted there."""
        prefix = f"{directory}/"
        self._unsynced = [it for it in self._unsynced if not it.paths[0][0].startswith(prefix)]
        self._durable, named = (
            {path: each for path, each in names.items() if not path.startswith(prefix)}
            for names in (self._durable, self._named)
        )
        self.replace([it for it in self._directories if not it.startswith(prefix)], named)

    def replace(self, directories: Iterable[str], named: dict[str, T]) -> None:
        """Has programs see these alone."""
        self._named = named
        self._directories = {path: set() for path in ("/", *directories)}
        for path in (*self._directories, *named):
            directory, _, name = path.rpartition("/")
            if name:
                self._directories[directory or "/"].add(name)


def _execute[T](change: _Change[T], names: dict[str, T]) -> None:
    for path, named in change.paths:
        if named is None:
            names.pop(path, None)
        else:
            names[path] = named
