"""A manifest is read completely, or not at all."""

import hashlib
import random
from contextlib import suppress

import pytest

from loadtests.contents import ObjectContent
from loadtests.errors import LoadTestError
from loadtests.manifest.entries import FORMAT_VERSION, Entry, Header, new_manifest, read_manifest

PREFIX = "a/rucket-load-0123456789ab/"
HEADER = Header(FORMAT_VERSION, "store", "2026-01-01T00:00:00+00:00", "b", PREFIX, owns_bucket=True)
ENTRIES = [Entry(f"{PREFIX}0", (None, ObjectContent(3, 7))), Entry(f"{PREFIX}ü", (None,), "v")]


@pytest.fixture
def path(tmp_path):
    with new_manifest(tmp_path / "objects.jsonl") as writer:
        writer.begin(HEADER)
        writer.add(ENTRIES)
        writer.finish()
    return tmp_path / "objects.jsonl"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_manifest_survives_a_copy_through_windows(path, encoding):
    path.write_text(path.read_text("utf-8"), encoding, newline="\r\n")

    assert read_manifest(path) == (HEADER, ENTRIES)


@pytest.mark.parametrize("number", range(4))
def test_a_missing_line_is_refused(path, number):
    lines = path.read_bytes().splitlines(keepends=True)
    path.write_bytes(b"".join(lines[:number] + lines[number + 1 :]))

    with pytest.raises(LoadTestError, match="Use the unchanged file"):
        read_manifest(path)


def test_a_manifest_cannot_name_the_users_own_objects(path):
    path.write_bytes(path.read_bytes().replace(PREFIX.encode(), b"photos/"))

    with pytest.raises(LoadTestError, match="outside the prefix"):
        read_manifest(path)


def test_random_damage_raises_only_the_documented_error(path):
    original, rng = path.read_bytes(), random.Random(1)
    for _ in range(300):
        at = rng.randrange(len(original))
        path.write_bytes(original[:at] + rng.randbytes(rng.randrange(3)) + original[at + 2 :])
        with suppress(LoadTestError):
            assert len(read_manifest(path)[1]) == len(ENTRIES)


def test_an_existing_manifest_is_never_replaced_and_an_unfinished_one_is_removed(path):
    with pytest.raises(LoadTestError, match="File exists"), new_manifest(path):
        pass
    with new_manifest(path.with_name("unfinished")) as writer:
        writer.begin(HEADER)

    assert list(path.parent.iterdir()) == [path]


def test_bodies_and_labels_stay_the_same_for_the_manifests_of_earlier_releases():
    content = ObjectContent(3, 20_000_000)

    assert hashlib.sha256(content.body("key")).hexdigest()[:16] == "3c4468956e29d8e4"
    assert content.label("key") == "3-8a90aba9"
