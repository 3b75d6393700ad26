"""Adds the entries that file managers, indexers, sync tools and people leave in directories."""

from __future__ import annotations

import os
from collections import Counter
from contextlib import suppress
from pathlib import Path

CONTENT = b"This file belongs to another program."
HOUSEKEEPING_FILES = (".DS_Store", "Thumbs.db", ".nfs0001", "@eaDir/0000000001.wal/SYNOINDEX")
HOUSEKEEPING_DIRECTORIES = ("lost+found", ".stfolder", ".snapshot")

_OTHER_FILES = ("notes.json", "²", os.fsdecode(b"caf\xe9.wal"), "damaged-photos/a.jpg")
_SUFFIXES = (".wal", ".new", ".ckpt", ".json", ".db", ".seg")
_OTHER_USER = 4242


def variants_of(name: str) -> list[str]:
    """Returns the names that other programs derive from the name of a file."""
    stem, suffix = os.path.splitext(name)  # noqa: PTH122 -- a name, not a path
    return [
        f"._{name}",
        f".{name}.Xy12Zq",
        f"{name}~",
        f"{stem} (copy){suffix}",
        f"{stem}.sync-conflict-20300101-120000-ABCDEFG{suffix}",
    ]


class Litter:
    """The unrelated entries that a test has added. Root gives them to another user."""

    def __init__(self) -> None:
        self._paths: set[Path] = set()
        self._counts: Counter[str] = Counter()

    def add_housekeeping(self, directory: Path) -> None:
        """Adds the entries that appear even in an unused directory."""
        directory.mkdir(parents=True, exist_ok=True)
        for name in HOUSEKEEPING_FILES:
            self._add_file(directory, name)
        for name in HOUSEKEEPING_DIRECTORIES:
            self._add_directory(directory / name)

    def add_everywhere(self, root: Path) -> None:
        """Adds entries to `root` and to every directory below it that has Rucket's entries."""
        for folder, folders, files in os.walk(root):
            directory = Path(folder)
            folders[:] = [name for name in folders if directory / name not in self._paths]
            own = [name for name in (*files, *folders) if directory / name not in self._paths]
            if not own and len(directory.name) == 2 and directory.name != "00":
                continue  # One of the 256 empty shards is enough.
            with suppress(FileNotFoundError):
                self._add_to(directory, own)

    def _add_to(self, directory: Path, own: list[str]) -> None:
        self.add_housekeeping(directory)
        variants = [each for original in own[:12] for each in variants_of(original)]
        for name in (*_OTHER_FILES, *variants):
            self._add_file(directory, name)
        for suffix in _SUFFIXES:
            self._add_directory(directory / f"folder{suffix}")
        for name, target in (("loop.json", "loop.json"), ("dangling.wal", "missing"), ("up", "..")):
            if directory / name not in self._paths:
                (directory / name).symlink_to(target)
                self._record(directory / name)

    def _add_file(self, directory: Path, name: str) -> None:
        path = directory / name
        for parent in reversed(Path(name).parents[:-1]):
            self._add_directory(directory / parent)
        if path not in self._paths:
            path.write_bytes(CONTENT)
            path.chmod(0o600)
            self._record(path)

    def _add_directory(self, path: Path) -> None:
        if path not in self._paths:
            path.mkdir(0o700)
            self._record(path)

    def _record(self, path: Path) -> None:
        self._paths.add(path)
        self._counts[path.name] += 1
        if os.geteuid() == 0:
            os.chown(path, _OTHER_USER, _OTHER_USER, follow_symlinks=False)

    def deleted(self, root: Path) -> list[str]:
        """Returns the names that have disappeared from below `root`.

        An entry may have moved, because a repair sets whole directories aside.
        """
        found = Counter(name for _, folders, files in os.walk(root) for name in (*folders, *files))
        return sorted(self._counts - found)
