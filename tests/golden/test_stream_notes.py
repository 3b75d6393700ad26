"""Every kind of stream note is declared once, and keeps its stored bytes.

Never change a key or value in `stream_notes.json`, because released data contains them. For a new
kind, add an entry to `KINDS_OF_NOTES`, and copy the result from this test's failure.
"""

from __future__ import annotations

import importlib
import itertools
import json
import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from rucket.state.notes import RAW, Note
from tests.golden.stream_notes import KINDS_OF_NOTES, observe

_PINNED = json.loads(Path(__file__).with_name("stream_notes.json").read_text())
_ROOT = Path(__file__).parents[2]
_DECLARATION = re.compile(r"^(\w+): Final\S*(?: .*\])? = Note\(", re.MULTILINE)
_RAW_ACCESS = re.compile(r"\bTable\.STREAMS\b|(?<!class )\bStreamNote\(")
_RAW_USERS = {
    "rucket/state/notes.py",
    "rucket/state/rules/stream_rules.py",  # It executes the commands.
    "rucket/state/delivery/notification_streams.py",  # It stores positions.
    "rucket/recovery/database/rollback.py",  # It loads a `row_key` into the database.
    # These modules handle all tables.
    "rucket/ports/index.py",
    "rucket/state/inspection/row_contents.py",
    "rucket/store/backups/row_chunks.py",
    "rucket/store/index/caching_reader.py",
    "rucket/store/index/change_tracking.py",
}


@pytest.fixture(scope="module")
def sources():
    """The text of each module of the server, by path."""
    paths = sorted((_ROOT / "rucket").rglob("*.py"))
    return {path.relative_to(_ROOT).as_posix(): path.read_text() for path in paths}


@pytest.fixture(scope="module")
def declared(sources):
    """Every declaration of a note."""
    return [
        getattr(importlib.import_module(path.removesuffix(".py").replace("/", ".")), name)
        for path, source in sources.items()
        if "= Note(" in source
        for name in _DECLARATION.findall(source)
    ]


def _is_in(note, stream):
    return any(fnmatchcase(stream, pattern) for pattern in note.stream.split("|"))


def _collide(first, second):
    """Returns whether a key of `second` could be mistaken for a key of `first`."""
    pairs = itertools.permutations((first, second))
    shares_stream = any(_is_in(a, stream) for a, b in pairs for stream in b.stream.split("|"))
    return shares_stream and second.prefix.startswith(first.prefix)


@pytest.mark.parametrize("kind", KINDS_OF_NOTES, ids=lambda kind: kind.name)
async def test_a_note_is_stored_and_read_as_pinned(kind):
    """The readers also receive an empty value, an invalid value and no value."""
    assert await observe(kind) == _PINNED.get(kind.name)


def test_every_pinned_note_is_tested():
    """A kind cannot disappear unnoticed."""
    assert list(_PINNED) == [kind.name for kind in KINDS_OF_NOTES]


def test_every_declared_note_is_pinned(declared):
    """Every pinned note also has a declaration."""
    pinned = [
        next(
            note
            for note in declared
            if _is_in(note, kind.stream) and note.prefix == kind.prefix.encode()
        )
        for kind in KINDS_OF_NOTES
    ]
    assert [note for note in declared if note not in pinned] == []


def test_no_two_kinds_can_have_the_same_key(declared):
    """A scan of one kind would otherwise find the notes of the other."""
    assert [pair for pair in itertools.permutations(declared, 2) if _collide(*pair)] == []


@pytest.mark.parametrize(
    ("stream", "prefix", "collides"),
    [
        ("geo/*", b"told", True),
        ("geo/eu", b"told-again", True),
        ("events|g*", b"told", True),
        ("geo/*", b"targets", False),
        ("comparison", b"told", False),
    ],
)
def test_collisions_are_recognized(stream, prefix, collides):
    """The check compares the patterns of the streams and the prefixes of the keys."""
    assert _collide(Note("geo/*", b"told", RAW, None), Note(stream, prefix, RAW, None)) == collides


def test_no_code_bypasses_the_declarations(sources):
    """The check is syntactic. If it fails on your change, declare a `Note` constant."""
    assert {path for path, source in sources.items() if _RAW_ACCESS.search(source)} == _RAW_USERS
    for path, source in sources.items():
        if path != "rucket/state/notes.py" and "Note(" in source:
            assert len(re.findall(r"\bNote\(", source)) == len(_DECLARATION.findall(source)), path
