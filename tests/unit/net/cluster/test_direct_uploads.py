"""Direct uploads with real threads, to disks that fail or hang at a chosen call."""

import threading
from collections import Counter
from functools import partial
from random import Random
from types import SimpleNamespace

import pytest

from rucket.model.errors import DeviceError
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.net.cluster.direct_uploads import (
    QUEUED_CHUNKS_MAX,
    STALL_S,
    UPLOAD_COUNT_MAX,
    DirectUploads,
    Fragment,
)
from rucket.net.cluster.link_client import SYNC_TIMEOUT_S
from rucket.runtime.system import SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.blob_ids import new_coded_blob_id
from tests.support.polling import wait_until

CHUNKS = (b"one", b"two", b"six")
CREATE, FIRST_WRITE, SECOND_WRITE, FINISH = 0, 1, 2, 4


class Writer:
    """Serves as a file on a disk, and as an upload to the owner."""

    def __init__(self, on_call, on_finish):
        self._on_call, self._on_finish, self._chunks = on_call, on_finish, []
        on_call(CREATE)

    def write(self, data):
        self._on_call(len(self._chunks) + 1)
        self._chunks.append(data)

    def write_parts(self, parts):
        self._chunks += parts

    def finish(self):
        self._on_call(len(self._chunks) + 1)
        self._on_finish(self._chunks)

    def abort(self):
        self._chunks = []


class Node:
    """The other node, and this process's uploads to that node."""

    def __init__(self):
        self.now_s, self.is_writing, self.is_serving = 0.0, None, True
        self.direct, self.forwarded, self.outcomes, self.faults = {}, {}, {}, {}
        self.results, self.hung, self.thawed = Counter(), [], threading.Event()
        self.finishing, self.overlaps = set(), []  # Two processes must not write one blob.
        self.restart()
        clock = SimpleNamespace(monotonic_s=lambda: self.now_s)
        self.uploads = DirectUploads(
            self, bool, clock, SystemThreads(), lambda it: self.results.update([it.value])
        )

    def restart(self):
        self.offered = SimpleNamespace(is_valid=True, create_replica=self._create)

    def store(self):
        return self.offered if self.is_serving else None

    def set_writing(self, *, is_writing):
        self.is_writing = is_writing

    def close(self):
        self.offered.is_valid = False

    def _create(self, file_id, size_bytes):
        def on_call(number):
            if number > -(-size_bytes // 3):
                self.finishing.add(file_id)
            fault = self.faults.get((file_id, number))
            if fault == "fails":
                raise DeviceError("Input/output error")
            if fault == "hangs":
                self.hung.append(file_id)
                self.thawed.wait()

        return Writer(on_call, partial(self.direct.__setitem__, file_id))

    def _send_to_owner(self, file_id, on_done):
        writing = {each for each in slot_ids(file_id) if self.outcomes.get(each) == []}
        self.overlaps += writing & self.finishing - {file_id}

        def on_finish(chunks):
            self.forwarded[file_id] = chunks
            on_done(True)  # noqa: FBT003

        return Writer(lambda _: None, on_finish)

    def start(self, count=1, faults=(), size_bytes=9, *, may_skip=False, is_reachable=True):
        """Starts the fragments of a blob. A fault names a fragment, a call and an effect."""
        file_ids = slot_ids(new_coded_blob_id(0, 2, 2, SystemRandom(), 2))[:count]
        self.faults |= {(file_ids[slot], call): effect for slot, call, effect in faults}
        uploads = {}
        for each in file_ids:
            on_done = self.outcomes.setdefault(each, []).append
            send = partial(self._send_to_owner, each)
            fragment = Fragment(each, size_bytes, on_done, lambda: may_skip, send)
            uploads[each] = self.uploads.send(fragment, is_reachable=is_reachable)
        return uploads

    def upload(self, count=1, faults=(), chunks=CHUNKS, **options):
        uploads = self.start(count, faults, sum(map(len, chunks)), **options)
        for chunk in chunks:
            for upload in uploads.values():
                upload.write_parts([chunk])
        for upload in uploads.values():
            upload.finish()
        return list(uploads)

    def wait_for(self, file_ids):
        wait_until(lambda: all(self.outcomes[each] for each in file_ids))
        return [outcome for each in file_ids for outcome in self.outcomes[each]]

    def pass_time(self, seconds):
        self.now_s += seconds
        self.uploads.check(is_reachable=True)


@pytest.fixture
def node():
    node = Node()
    yield node
    node.uploads.close()
    node.thawed.set()
    wait_until(lambda: not node.uploads.is_busy)
    assert (node.uploads.queued_bytes, node.is_writing, node.overlaps) == (0, False, [])


def test_the_disks_get_the_writers_own_buffers(node):
    chunks = [memoryview(each) for each in CHUNKS]
    file_ids = node.upload(2, chunks=chunks)

    assert node.wait_for(file_ids) == [True, True]
    assert all(a is b for it in file_ids for a, b in zip(node.direct[it], chunks, strict=True))
    assert (node.results, node.forwarded) == ({"ok": 2}, {})


@pytest.mark.parametrize("call", [CREATE, FIRST_WRITE])
def test_an_early_error_sends_all_of_a_nodes_fragments_to_that_node(node, call):
    file_ids = node.start(2, [(1, call, "fails")])
    for upload in file_ids.values():
        upload.write(CHUNKS[0])
    wait_until(lambda: node.results)
    for upload in file_ids.values():
        for chunk in CHUNKS[1:]:
            upload.write(chunk)
        upload.finish()

    assert node.wait_for(file_ids) == [True, True]
    assert (node.direct, node.results) == ({}, {"refused": 2})
    assert node.forwarded == {key: list(CHUNKS) for key in file_ids}


@pytest.mark.parametrize("call", [SECOND_WRITE, FINISH])
def test_a_late_error_is_never_reported_as_stored(node, call):
    file_ids = node.upload(1, [(0, call, "fails")])

    assert (node.wait_for(file_ids), node.results) == ([False], {"failed": 1})


def test_a_fragment_of_one_chunk_is_sent_to_the_owner_after_a_failed_sync(node):
    file_ids = node.upload(1, [(0, 2, "fails")], [b"whole"])

    assert (node.wait_for(file_ids), node.forwarded) == ([True], {file_ids[0]: [b"whole"]})


def test_a_fragment_of_the_wrong_size_is_not_stored(node):
    ((file_id, upload),) = node.start().items()
    upload.write(b"short")
    upload.finish()

    assert (node.wait_for([file_id]), node.direct) == ([False], {})


def test_a_hung_disk_is_left_to_its_owner_until_that_node_restarts(node):
    file_ids = node.upload(2, [(1, FIRST_WRITE, "hangs")])
    wait_until(lambda: node.hung)
    assert node.wait_for(file_ids[:1]) == [True]  # The healthy disk does not wait.
    node.pass_time(STALL_S)
    file_ids += node.upload(2)

    assert node.wait_for(file_ids) == [True] * 4
    assert (list(node.direct), list(node.forwarded.keys() & file_ids[:1])) == (file_ids[:1], [])
    assert (node.results, node.uploads.backlog_s) == ({"ok": 1, "stalled": 3}, 0)
    node.restart()
    assert (node.wait_for(node.upload()), node.results["ok"]) == ([True], 2)


def test_the_owner_gets_a_fragment_only_after_its_blobs_direct_writes_have_ended(node):
    uploads = node.start(2, [(0, 2, "hangs"), (1, FIRST_WRITE, "fails")], size_bytes=3)
    for count, upload in enumerate(uploads.values()):
        upload.write(b"one")
        upload.finish()
        wait_until(lambda count=count: node.results if count else node.hung)

    node.thawed.set()

    assert (node.wait_for(uploads), node.results) == ([True, True], {"ok": 1, "refused": 1})


def test_a_late_hang_times_out_and_delays_no_other_disk(node):
    hung, healthy = node.upload(2, [(0, FINISH, "hangs")])
    assert node.wait_for([healthy]) == [True]
    wait_until(lambda: node.hung)
    node.pass_time(SYNC_TIMEOUT_S - 1)
    assert (node.outcomes[hung], node.is_writing) == ([], True)
    assert node.uploads.backlog_s == SYNC_TIMEOUT_S - 1

    node.pass_time(1)

    assert (node.outcomes[hung], node.is_writing) == ([False], False)


def test_a_writer_skips_a_slow_disk_if_its_quorum_allows(node):
    ((file_id, upload),) = node.start(1, [(0, SECOND_WRITE, "hangs")], may_skip=True).items()
    upload.write(b"x")
    for _ in range(QUEUED_CHUNKS_MAX):
        upload.write(b"x")
    node.now_s += 1

    upload.write(b"x")

    assert node.outcomes[file_id] == [False]


def test_closing_does_not_wait_for_a_hung_disk(node):
    file_ids = node.upload(1, [(0, FINISH, "hangs")])
    wait_until(lambda: node.hung)
    node.now_s += STALL_S

    node.uploads.close()

    assert (node.wait_for(file_ids), node.uploads.is_busy) == ([False], True)


def test_the_owner_gets_the_fragments_while_it_is_down_or_stopping(node):
    started = node.start()
    node.wait_for(node.upload(is_reachable=False))
    node.is_serving = False
    node.wait_for(node.upload())
    node.offered.is_valid = False
    node.pass_time(0)
    for upload in started.values():
        upload.write(b"nine byte")
        upload.finish()

    node.wait_for(started)
    assert (node.direct, len(node.forwarded), node.results) == ({}, 3, {"unavailable": 3})


def test_the_owner_gets_the_fragments_beyond_the_limit(node):
    for _ in range(UPLOAD_COUNT_MAX - 1):
        node.start()

    assert (node.wait_for(node.upload(2)), node.results) == ([True, True], {"ok": 2})
    node.start()
    assert (node.wait_for(node.upload(2)), node.results["busy"]) == ([True, True], 2)


@pytest.mark.parametrize("seed", range(20))
def test_each_fragment_has_one_true_result(node, seed):
    random, blobs = Random(seed), []
    for _ in range(12):
        count, effect = random.randint(1, 2), random.choice(("fails", "hangs", "works"))
        blobs.append(node.upload(count, [(random.randrange(count), random.randrange(5), effect)]))
        node.pass_time(random.choice((0, 0, 0, STALL_S)))
        if random.random() < 0.3:
            node.offered.is_valid = False
            node.restart()
    wait_until(lambda: node.pass_time(STALL_S) or all(node.outcomes.values()))
    node.thawed.set()
    wait_until(lambda: not node.uploads.is_busy)

    stored = node.direct | node.forwarded
    assert all(chunks == list(CHUNKS) for chunks in stored.values())
    for file_ids in blobs:
        for each in file_ids:
            assert node.outcomes[each] in ([False], [each in stored])
    assert node.results.total() == len(node.outcomes)
