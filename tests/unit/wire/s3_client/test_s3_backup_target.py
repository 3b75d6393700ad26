"""Backups in another S3 store: files of any size, and one backup at a time."""

from __future__ import annotations

import base64
import hashlib
import itertools
import random
import threading
from contextlib import ExitStack, nullcontext, suppress
from typing import TYPE_CHECKING
from urllib.parse import parse_qs, urlsplit

import pytest

from rucket.model.errors import BackupTargetError
from rucket.ports.http_peer import HttpPeer, PeerCall, PeerLostError, PeerRequest, PeerResponse
from rucket.runtime.system import SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.wire.s3_client.backup_bucket import S3Location
from rucket.wire.s3_client.backup_target import S3BackupTarget
from rucket.wire.s3_client.peer import S3Peer
from rucket.wire.sigv4.signer import SigningCredentials
from tests.unit.fakes import FakeClock

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.disk import Buffer

_RESPONSE_SIZE_BYTES_MAX = 8 * 1024 * 1024
_LOCK = "/bucket/prefix/LOCK"
_CONDITIONS = ("honoured", "ignored", "refused")


class _Store(HttpPeer):
    """Another store. Like a bucket with Object Lock, it requires Content-MD5.

    Attributes:
        conditions: what it does with conditional writes.
        scripted: the responses to the next requests.
        lost: how many of the next requests get no response.
        before_request: called before each request is processed.
    """

    host = "far.example.com"

    def __init__(self, conditions: str = "honoured") -> None:
        self.objects: dict[str, bytes] = {}
        self.conditions = conditions
        self.scripted: Iterator[PeerResponse] = iter(())
        self.allows_deletes = True
        self.lost = 0
        self.put_count = 0
        self.before_request: Callable[[], None] = lambda: None
        self.clock = FakeClock()

    def begin(self, request: PeerRequest) -> PeerCall:
        return _Call(self, request)

    def answer(self, request: PeerRequest, body: bytes) -> PeerResponse:
        """Processes a request."""
        self.before_request()
        if self.lost:
            self.lost -= 1
            raise PeerLostError("gone")
        if scripted := next(self.scripted, None):
            return scripted
        url = urlsplit(request.target)
        if "list-type" in url.query:
            return self._list(parse_qs(url.query))
        found = self.objects.get(url.path)
        etag = "" if found is None else hashlib.md5(found).hexdigest()
        match request.method:
            case "PUT":
                return self._put(url.path, request.headers, body, etag)
            case "DELETE" if not self.allows_deletes:
                return _refusal(403, "AccessDenied")
            case "DELETE":
                self.objects.pop(url.path, None)
                return PeerResponse(204, {}, b"")
            case _ if found is None:
                return _refusal(404, "NoSuchKey")
            case _:
                return _read(found, etag, request.headers.get("range", "bytes=0-"))

    def _put(self, path: str, headers: dict[str, str], body: bytes, etag: str) -> PeerResponse:
        if headers.get("content-md5") != base64.b64encode(hashlib.md5(body).digest()).decode():
            return _refusal(400, "InvalidRequest")
        if "if-match" in headers or "if-none-match" in headers:
            if self.conditions == "refused":
                return _refusal(501, "NotImplemented")
            if self.conditions == "honoured" and headers.get("if-match", "") != etag:
                return _refusal(412, "PreconditionFailed")
        self.objects[path] = body
        self.put_count += 1
        return PeerResponse(200, {"etag": hashlib.md5(body).hexdigest()}, b"")

    def _list(self, query: dict[str, list[str]]) -> PeerResponse:
        """Returns two keys per page, and an empty page before each of those pages."""
        kind, _, after = query.get("continuation-token", ["empty:"])[0].partition(":")
        if kind == "empty":
            return _page([], f"keys:{after}")
        keys = sorted(path.removeprefix("/bucket/") for path in self.objects)
        keys = [key for key in keys if key.startswith(query["prefix"][0]) and key > after]
        return _page(keys[:2], f"empty:{keys[1]}" if len(keys) > 2 else None)


def _page(keys: list[str], token: str | None) -> PeerResponse:
    """A page that is truncated unless `token` is None."""
    body = "".join(f"<Contents><Key>{key}</Key></Contents>" for key in keys)
    body += f"<IsTruncated>{'false' if token is None else 'true'}</IsTruncated>"
    if token:
        body += f"<NextContinuationToken>{token}</NextContinuationToken>"
    return PeerResponse(200, {}, f"<ListBucketResult>{body}</ListBucketResult>".encode())


def _refusal(status: int, code: str) -> PeerResponse:
    return PeerResponse(status, {}, f"<Error><Code>{code}</Code></Error>".encode())


def _read(found: bytes, etag: str, span: str) -> PeerResponse:
    start, _, end = span.removeprefix("bytes=").partition("-")
    body = found[int(start) : int(end) + 1 if end else None][:_RESPONSE_SIZE_BYTES_MAX]
    said = f"bytes {start}-{int(start) + len(body) - 1}/{len(found)}"
    return PeerResponse(206, {"etag": etag, "content-range": said}, body)


class _Call(PeerCall):
    def __init__(self, store: _Store, request: PeerRequest) -> None:
        self._store, self._request, self._body = store, request, b""

    def send(self, chunk: Buffer) -> None:
        self._body += chunk

    def finish(self) -> PeerResponse:
        return self._store.answer(self._request, self._body)

    def close(self) -> None:
        pass


class _NoThreads:
    """Starts no thread, so the test decides when a holder checks its lock."""

    lock = staticmethod(nullcontext)

    def signal(self) -> threading.Event:
        event = threading.Event()
        event.set()
        return event

    def start(self, work: Callable[[], None], name: str) -> None:
        pass


def _target(store: _Store, while_sleeping=lambda: None, threads=None) -> S3BackupTarget:
    def sleep(seconds: float) -> None:
        store.clock.now_ms += round(seconds * 1000)
        while_sleeping()

    keys = SigningCredentials("access", "secret", "us-east-1")
    peer = S3Peer(store, keys, None, store.clock)  # type: ignore[arg-type] # it awaits nothing
    place = S3Location("bucket", "prefix/")
    return S3BackupTarget(peer, place, threads or _NoThreads(), SystemRandom(), sleep)


def test_files_are_read_whole_or_from_their_beginning() -> None:
    """Larger ones than an answer may be, and ones that look like an error."""
    target = _target(_Store())
    for data in (b"<Error><Code>NoSuchKey</Code></Error>", bytes(_RESPONSE_SIZE_BYTES_MAX + 5)):
        target.write("blobs/one", data)
        assert target.read("blobs/one") == data
        assert target.read("blobs/one", 7) == data[:7]
    with pytest.raises(FileNotFoundError):
        target.read("blobs/other")


def test_all_names_are_listed_in_order() -> None:
    """Empty truncated pages do not end a listing."""
    target = _target(_Store())
    names = [f"{number:064}" for number in range(5)]
    for name in names:
        target.write(f"rows/{name}", b"rows")
    with target.lock():
        target.remove(f"rows/{names.pop(3)}")
    assert target.list_names("rows") == names
    assert target.list_names("backups") == []


def test_a_lost_answer_is_asked_for_again() -> None:
    """Other stores break connections now and then."""
    store = _Store()
    store.lost = 1
    _target(store).write("rows/one", b"rows")
    assert store.objects["/bucket/prefix/rows/one"] == b"rows"


@pytest.mark.parametrize(
    ("pages", "reason"),
    [
        (lambda: itertools.repeat(_page([], "")), "no continuation token"),
        (lambda: itertools.repeat(_page(["prefix/rows/a"], "")), "repeated"),
        (lambda: itertools.cycle([_page([], "a"), _page([], "b")]), "repeated"),
        (lambda: (_page([], str(n)) for n in itertools.count()), "without a new entry"),
        (lambda: (_page(["prefix/rows/a"], str(n)) for n in itertools.count()), "without a new"),
    ],
)
def test_a_listing_that_cannot_be_completed_is_an_error(pages, reason: str) -> None:
    """It neither runs for ever nor returns a partial result."""
    store = _Store()
    store.scripted = pages()
    with pytest.raises(BackupTargetError, match=f"prefix/rows/ is incomplete: .*{reason}"):
        _target(store).list_names("rows")


def test_a_listing_without_tokens_continues_after_its_last_key() -> None:
    """Some stores support only `start-after`."""
    store = _Store()
    store.scripted = iter(
        [_page([f"prefix/rows/{'a' * 64}"], ""), _page([f"prefix/rows/{'b' * 64}"], None)]
    )
    assert _target(store).list_names("rows") == ["a" * 64, "b" * 64]


@pytest.mark.parametrize(
    "response",
    [
        PeerResponse(301, {"x-amz-bucket-region": "eu-central-1"}, b""),
        PeerResponse(
            400,
            {},
            b"<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-central-1</Region></Error>",
        ),
    ],
)
def test_a_wrong_region_is_reported_with_the_right_one(response: PeerResponse) -> None:
    """The error names the setting to change."""
    store = _Store()
    store.scripted = iter([response])
    with pytest.raises(BackupTargetError, match=r'us-east-1\. Set backup.region to "eu-central-1"'):
        _target(store).list_names("backups")


@pytest.mark.parametrize("conditions", _CONDITIONS)
@pytest.mark.parametrize("allows_deletes", [True, False])
def test_one_backup_is_made_at_a_time(conditions: str, *, allows_deletes: bool) -> None:
    """A live holder keeps the lock, and a released lock is free at once."""
    store = _Store(conditions)
    store.allows_deletes = allows_deletes
    holder = _target(store)
    with holder.lock():
        with (
            pytest.raises(BackupTargetError, match="another backup"),
            _target(store, holder.check_lock).lock(),
        ):
            pass
        holder.check_lock()
    assert not store.objects or not allows_deletes
    released_ms = store.clock.now_ms
    with _target(store).lock():
        assert store.clock.now_ms == released_ms


def test_the_holder_responds_to_claims_in_the_background_and_writes_nothing_else() -> None:
    """An hour-long backup leaves no further versions in a bucket with Object Lock."""
    store, responded = _Store(), threading.Event()
    started_ms, seen = store.clock.now_ms, []

    def claim_after_an_hour() -> None:
        if not seen and store.clock.now_ms > started_ms + 3_600_000:
            seen.extend([store.put_count, store.objects[_LOCK]])
            store.objects[f"{_LOCK}.claim"] = b"another process"
        elif seen and store.objects[_LOCK] != seen[1]:
            responded.set()

    with _target(store, claim_after_an_hour, SystemThreads()).lock():
        assert responded.wait(120)
    assert seen[0] == 2
    assert store.put_count == 3


@pytest.mark.parametrize("conditions", _CONDITIONS)
def test_a_paused_holder_loses_the_lock_and_removes_nothing(conditions: str) -> None:
    """It does not release its successor's lock either."""
    store = _Store(conditions)
    paused, successor = _target(store), _target(store)
    with ExitStack() as later:
        with paused.lock():
            later.enter_context(successor.lock())
            successor.write("rows/one", b"rows")
            with pytest.raises(BackupTargetError, match="lost the backup lock"):
                paused.remove("rows/one")
            with pytest.raises(BackupTargetError, match="lost the backup lock"):
                paused.write("backups/one", b"manifest")
        successor.check_lock()
        assert successor.read("rows/one") == b"rows"


def test_the_lock_of_an_earlier_release_is_respected() -> None:
    """That release writes a heartbeat, and takes over a lock that has none."""
    store = _Store()

    def beat() -> None:
        store.objects[_LOCK] = b"%032x" % (store.clock.now_ms // 10_000)

    beat()
    with pytest.raises(BackupTargetError, match="another backup"), _target(store, beat).lock():
        pass
    holder = _target(store)
    with holder.lock():
        beat()
        with pytest.raises(BackupTargetError, match="lost the backup lock"):
            holder.check_lock()
    assert _LOCK in store.objects


def test_nothing_is_removed_without_the_lock() -> None:
    """The target enforces the first condition of a safe removal."""
    with pytest.raises(BackupTargetError, match="does not hold the backup lock"):
        _target(_Store()).remove("rows/one")


def _race(conditions: str, seed: int) -> list[S3BackupTarget]:
    """Interleaves the requests of three contenders at random. Returns those that got the lock."""
    store, choose = _Store(conditions), random.Random(seed)
    turns = {str(number): threading.Semaphore(0) for number in range(3)}
    paused, winners = threading.Semaphore(0), []

    def await_turn() -> None:
        paused.release()
        turns[threading.current_thread().name].acquire()

    def run_holders() -> None:
        store.before_request = lambda: None
        for target, _ in winners:
            target.check_lock()
        store.before_request = await_turn

    def contend() -> None:
        try:
            with suppress(BackupTargetError):
                target = _target(store, run_holders)
                lock = target.lock()
                lock.__enter__()
                winners.append((target, lock))
        finally:
            del turns[threading.current_thread().name]
            paused.release()

    store.before_request = await_turn
    for name in list(turns):
        threading.Thread(target=contend, name=name, daemon=True).start()
        paused.acquire()
    while turns:
        turn = choose.choice(list(turns))
        for _ in range(choose.randint(1, 4)):
            if turn in turns:
                turns[turn].release()
                paused.acquire()
    store.before_request = lambda: None
    for target, lock in winners:
        target.check_lock()
        lock.__exit__(None, None, None)
    return [target for target, _ in winners]


@pytest.mark.thorough
@pytest.mark.parametrize("conditions", _CONDITIONS)
def test_simultaneous_backups_have_exactly_one_winner(conditions: str) -> None:
    """This holds for any order of their requests, with or without conditional writes."""
    assert [seed for seed in range(150) if len(_race(conditions, seed)) != 1] == []


def test_independent_requests_run_concurrently_and_stop_after_a_failure():
    target = _target(_Store(), threads=SystemThreads())
    together, started = threading.Barrier(4, timeout=30), []

    def fail_together(number):
        started.append(number)
        together.wait()
        raise BackupTargetError("refused")

    with pytest.raises(BackupTargetError, match="refused"):
        target.for_each(range(100), fail_together, 4)

    assert sorted(started) == [0, 1, 2, 3]
