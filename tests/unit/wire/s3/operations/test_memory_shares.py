"""Charging documents, archives and their parsed forms to each user's share of the memory."""

import gzip
import tarfile
import tracemalloc
from dataclasses import replace

import pytest

from rucket.service.data.upload_memory import MemoryCharge, UploadMemory
from rucket.wire.app import make_app
from rucket.wire.s3.objects.tar_archive import _memory_bytes, read_entries
from tests.unit.service.sessions.store import policy, requester_of

MIB = 1024 * 1024
EXTRACT = {"x-amz-meta-snowball-auto-extract": "true"}


@pytest.fixture
def memory(store):
    memory = UploadMemory(16 * MIB)
    store.application = make_app(replace(store.gateway, upload_memory=memory))
    return memory


def archive(count, record_prefix):
    records = {f"{record_prefix}{number}": "x" for number in range(60)}
    header = tarfile.TarInfo.create_pax_global_header(records)
    return header + tarfile.TarInfo("entry").tobuf() * count + bytes(1024)


def deletion(caller, padding):
    body = b"<Delete><Object><Key>gone</Key></Object>%b</Delete>" % padding
    return caller.request("POST", "/data?delete", body).code


def test_a_small_archive_whose_entries_need_too_much_memory_is_refused(store, memory):
    body = gzip.compress(archive(2000, "minio.metadata.x-amz-meta-"))

    assert store.root.request("PUT", "/data/t", body, **EXTRACT).code == "EntityTooLarge"
    assert memory.held_bytes == 0


@pytest.mark.parametrize("record_prefix", ["comment", "minio.metadata.x-amz-meta-"])
def test_entries_take_no_more_memory_than_they_are_charged(record_prefix):
    data = archive(300, record_prefix)
    tracemalloc.start()
    try:
        entries = list(read_entries(data))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak_bytes < sum(map(_memory_bytes, entries)) + 64 * 1024


def test_a_user_who_holds_the_memory_cannot_fail_another_users_documents(store, memory):
    everything = policy({"Action": "s3:*", "Resource": "*"})
    ann, ben = store.user("ann", everything), store.user("ben", everything)
    held = MemoryCharge(memory, requester_of(ann).share_name)
    held.add(16 * MIB)
    text = b" " * 200_000

    assert [deletion(each, text) for each in (ann, ben, store.root)] == ["SlowDown", "ok", "ok"]
    assert deletion(ann, b"") == "ok"
    held.release()
    assert (deletion(ann, text), memory.held_bytes) == ("ok", 0)


def test_a_document_is_charged_for_its_elements(store, memory):
    MemoryCharge(memory, "someone").add(14 * MIB)

    assert deletion(store.root, b" " * 200_000) == "ok"
    assert deletion(store.root, b"<a/>" * 50_000) == "SlowDown"
