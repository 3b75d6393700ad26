"""Listings of versions and uploads skip whole folders, and return what a plain scan returns."""

import random
from dataclasses import replace
from itertools import product

import msgspec
import pytest

from rucket.model.records import Content, MultipartUpload, VersionName
from rucket.ports.index import Table
from rucket.service.s3 import upload_listing, version_listing
from rucket.service.s3.upload_listing import UploadQuery, list_uploads
from rucket.service.s3.version_listing import VersionQuery, list_versions
from rucket.state.rows import (
    CONTENT,
    OBJECT,
    UPLOAD,
    object_row_key,
    upload_row_key,
    version_row_key,
)
from rucket.state.versions.object_versions import name_of
from tests.unit.fakes import Node
from tests.unit.state.applied_log import metadata

SLASHES = 2**64 - 1 - int.from_bytes(b"/" * 8)
"""A timestamp that looks like delimiters in the key of a row."""


@pytest.fixture
async def node(monkeypatch):
    for module in (upload_listing, version_listing):
        monkeypatch.setattr(module, "_INITIAL_SLICE_ROWS", 2)
        monkeypatch.setattr(module, "_SLICE_GROWTH", 2)
    node = Node()
    yield node
    node.tasks.close()


def _fill(index, source):
    """Stores versions and uploads, and returns the key and the ID of each in listing order."""
    keys = sorted({"".join(source.choices("a/\0é", k=source.randint(1, 4))) for _ in range(25)})
    listed = [(key, b"/" * 15 + bytes([n])) for key in keys for n in range(source.randint(1, 4))]
    for key, name in listed:
        version = VersionName(SLASHES - name[-1], name)
        stored = msgspec.structs.replace(metadata(), hlc=version.hlc, version_id=name)
        row = OBJECT.encode(stored), CONTENT.encode(Content())
        if name[-1] == 0 and source.random() < 0.7:
            index.put(Table.OBJECTS, object_row_key(1, key), *row)
        else:
            index.put(Table.OBJECT_VERSIONS, version_row_key(1, key, version), *row)
        upload = MultipartUpload(name, 0, "", stored)
        index.put(Table.UPLOADS, upload_row_key(1, key, name), UPLOAD.encode(upload))
    return listed


def _expected(listed, prefix, delimiter):
    entries = []
    for key, name in (each for each in listed if each[0].startswith(prefix)):
        folder, found, _ = key[len(prefix) :].partition(delimiter)
        entries.append(prefix + folder + found if found else (key, name))
    return list(dict.fromkeys(entries))


async def _all_versions(context, query):
    entries = []
    while True:
        page = await list_versions(context, query)
        entries += [
            x if isinstance(x, str) else (x.key, x.metadata.version_id) for x in page.entries
        ]
        if not page.is_truncated:
            return entries
        last = page.entries[-1]
        key, version = (last, None) if isinstance(last, str) else (last.key, name_of(last.metadata))
        query = replace(query, key_marker=key, version_marker=version)


async def _all_uploads(context, query):
    entries = []
    while True:
        page = await list_uploads(context, query)
        entries += [*page.common_prefixes, *((x.key, x.upload.upload_id) for x in page.uploads)]
        if not page.is_truncated:
            return entries
        markers = page.next_key_marker, page.next_upload_id_marker or None
        query = replace(query, key_marker=markers[0], upload_id_marker=markers[1])


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(5))
async def test_all_pages_together_have_each_version_upload_and_folder_once(node, seed):
    listed = _fill(node.index, random.Random(seed))

    for prefix, delimiter, limit in product(("", "a", "\0"), ("/", "\0", "a/"), (1, 4, 1000)):
        expected = _expected(listed, prefix, delimiter)
        versions = VersionQuery(1, prefix, delimiter, limit=limit)
        assert await _all_versions(node.gateway, versions) == expected
        newest = await _all_versions(node.gateway, replace(versions, latest_only=True))
        assert newest == [each for each in expected if isinstance(each, str) or not each[1][-1]]
        uploads = await _all_uploads(node.gateway, UploadQuery(1, prefix, delimiter, limit=limit))
        assert sorted(uploads, key=repr) == sorted(expected, key=repr)
