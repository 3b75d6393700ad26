"""The lock that lets one process at a time change the backups in a bucket.

The lock needs only read-after-write consistency for single keys. It uses neither listings nor
wall clocks, and it does not depend on conditional writes.

::

    LOCK          a token written by the holder; absent or "released" if the lock is free
    LOCK.claim    a token written by the process that most recently tried to acquire the lock

Acquisition is the fast path of Lamport's mutual exclusion algorithm ("A Fast Mutual Exclusion
Algorithm"): write the claim, check that the lock is free, write the lock, and check that the claim
is unchanged. At most one process passes all four steps, no matter how requests from different
processes interleave.

The holder does not write a heartbeat, because a bucket with Object Lock would retain every version.
It reads the claim periodically, and rewrites the lock only in response to a new claim. A contender
takes over a lock that stays unchanged for four periods after its claim. The holder's lease lasts
three periods from its last check, so the holder stops before a takeover can happen.

Earlier releases use only ``LOCK``, with conditional writes and a heartbeat. Their heartbeat looks
like a response to a claim. Writes of ``LOCK`` are conditional where the store supports it, so that
processes running those releases are also locked out. If one of them takes the lock over, the holder
stops.
"""

from __future__ import annotations

from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import BackupTargetError
from rucket.service.bucket_replication.targets import ReplicaRefusedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.clock import Clock
    from rucket.ports.random import Random
    from rucket.ports.threads import Threads
    from rucket.wire.s3_client.backup_bucket import BackupBucket

PERIOD_S: Final = 10.0
"""How often the lock holder reads the ``LOCK`` and ``LOCK.claim`` objects."""

_LOCK: Final = "LOCK"
_CLAIM: Final = "LOCK.claim"
_RELEASED: Final = b"released"
_CLAIMED: Final = b"claimed "
_RENEWED: Final = b"renewed "
_TOKEN_SIZE_BYTES: Final = 16
_LEASE_PERIODS: Final = 3
_TAKEOVER_PERIODS: Final = 4
_STEPS_PER_PERIOD: Final = 10
_CLAIMS_MAX: Final = 3
_POLL_S: Final = 0.2
_BUSY: Final = "another backup is being written to this target. Wait until it has finished."


class _Stored(NamedTuple):
    """The content and ETag of an object. Both are empty if it does not exist."""

    content: bytes = b""
    etag: str = ""


class S3BackupLock:
    """A lock on the backups under one key prefix. All methods are blocking."""

    def __init__(
        self,
        bucket: BackupBucket,
        threads: Threads,
        random: Random,
        clock: Clock,
        sleep: Callable[[float], None],
        period_s: float,
    ) -> None:
        self._bucket = bucket
        self._threads = threads
        self._random = random
        self._clock = clock
        self._sleep = sleep
        self._period_s = period_s
        self._mutex = threads.lock()
        self._is_conditional = True
        self._is_held = False
        self._loss_reason = ""
        self._tokens: set[bytes] = set()
        self._confirmed_claim = b""
        self._checked_s = 0.0

    @contextmanager
    def held(self) -> Iterator[None]:
        """Holds the lock for the duration of the context. If the previous holder was killed,
        acquiring the lock takes four times `period_s`.

        Raises:
            BackupTargetError: another process holds the lock.
        """
        self._acquire()
        stop_requested: list[bool] = []
        ended = self._threads.signal()
        self._threads.start(lambda: self._watch(stop_requested, ended.set), "backup-lock")
        try:
            yield
        finally:
            stop_requested.append(True)
            ended.wait()
            with suppress(BackupTargetError):  # the next backup takes the lock over
                self._release()
            self._is_held = False

    def raise_if_lost(self) -> None:
        """Raises BackupTargetError if an earlier check found that the lock had been lost."""
        if self._loss_reason:
            raise self._bucket.error(
                f"this process has lost the backup lock: {self._loss_reason}. Run the backup "
                "again when no other backup is running."
            )

    def check(self) -> None:
        """Confirms with the store that the lock is still held.

        If another process has tried to acquire the lock since the last check, this method rewrites
        the lock to show that the holder is still alive.

        Raises:
            BackupTargetError: the lock is not held, or the store is unreachable.
        """
        with self._mutex:
            if not self._is_held:
                raise self._bucket.error("this process does not hold the backup lock")
            self._loss_reason = self._loss_reason or self._renew()
            self.raise_if_lost()

    def check_unless_recent(self) -> None:
        """Like `check`, but sends no request if the last check was very recent."""
        self.raise_if_lost()
        if not self._is_held or self._age_s() >= self._period_s / _STEPS_PER_PERIOD:
            self.check()
            if not self._has_lease():
                raise self._bucket.error(
                    "cannot confirm that the backup lock is still held, because the backup "
                    "target is responding too slowly"
                )

    def _acquire(self) -> None:
        for _ in range(_CLAIMS_MAX):
            before = self._read(_LOCK)
            claim = self._new_token(_CLAIMED)
            self._bucket.request("PUT", _CLAIM, body=claim)
            found = self._read(_LOCK)
            is_free = found.content in {b"", _RELEASED}
            # The holder may already have responded to the claim, so compare with the earlier read.
            is_available = is_free or (found == before and self._stays_unchanged(found))
            # Safety needs only the second check of the claim. This check keeps a process that has
            # already lost from disturbing the winner.
            self._require_claim(claim)
            self._tokens.clear()
            if is_available and self._replace(found, _CLAIMED):
                started_s = self._clock.monotonic_s()
                self._require_claim(claim)
                self._confirmed_claim, self._checked_s = claim, started_s
                self._is_held, self._loss_reason = True, ""
                return
            # The other writer may have given up because of this claim, so claim again.
        raise self._bucket.error(_BUSY)

    def _stays_unchanged(self, found: _Stored) -> bool:
        """Waits until the holder's lease has certainly expired.

        Returns:
            False if another contender wrote the lock meanwhile.

        Raises:
            BackupTargetError: the holder is alive.
        """
        for _ in range(_TAKEOVER_PERIODS * _STEPS_PER_PERIOD):
            self._sleep(self._period_s / _STEPS_PER_PERIOD)
            current = self._read(_LOCK)
            if current != found:
                if current.content.startswith(_CLAIMED):
                    return False
                raise self._bucket.error(_BUSY)
        return True

    def _require_claim(self, claim: bytes) -> None:
        found = self._read(_CLAIM).content
        if not found:
            raise self._bucket.error(
                f"the lock object {_CLAIM} was written, but cannot be read back. Either another "
                "backup deleted the lock when it finished, or the backup store did not keep the "
                "object. Run the backup again."
            )
        if found != claim:
            raise self._bucket.error(_BUSY)

    def _renew(self) -> str:
        """Extends the lease. Returns the reason if the lock was lost, or else an empty string."""
        started_s = self._clock.monotonic_s()
        claim = self._read(_CLAIM).content
        found = self._read(_LOCK)
        is_own_token = found.content in self._tokens
        # During the lease, another contender's token is the late write of a process that lost
        # the acquisition. That process has given up.
        if not is_own_token and not (found.content.startswith(_CLAIMED) and self._has_lease()):
            return "another process has replaced or removed it"
        if not is_own_token or claim != self._confirmed_claim:
            if not (self._has_lease() and self._replace(found, _RENEWED) and self._has_lease()):
                return "another backup claimed it, and this process did not respond in time"
            self._confirmed_claim = claim
        self._checked_s = started_s
        return ""

    def _replace(self, found: _Stored, kind: bytes) -> bool:
        """Replaces the given lock contents with a new token. Returns False if another process
        changed the lock first.
        """
        token = self._new_token(kind)
        self._tokens.add(token)
        if self._is_conditional:
            condition = {"if-match": found.etag} if found.etag else {"if-none-match": "*"}
            try:
                self._bucket.request("PUT", _LOCK, headers=condition, body=token)
            except (BackupTargetError, FileNotFoundError) as error:
                if not isinstance(error.__cause__, ReplicaRefusedError):
                    raise
                current = self._read(_LOCK)
                if current != found:
                    return current.content == token  # a retry failed after a lost response
            else:
                return True
        # The condition was true, so the store rejects all conditional writes, usually with status
        # 501.
        self._bucket.request("PUT", _LOCK, body=token)
        self._is_conditional = False
        return True

    def _release(self) -> None:
        self.check()
        for name in (_CLAIM, _LOCK):
            with suppress(BackupTargetError, FileNotFoundError):
                self._bucket.request("DELETE", name, before_attempt=self._require_lease)
        if self._read(_LOCK).content in self._tokens:  # the bucket does not allow deletes
            self._bucket.request("PUT", _LOCK, body=_RELEASED, before_attempt=self._require_lease)

    def _require_lease(self) -> None:
        if not self._has_lease() or self._read(_LOCK).content not in self._tokens:
            raise self._bucket.error("the backup lock is no longer held")

    def _watch(self, stop_requested: list[bool], on_exit: Callable[[], None]) -> None:
        try:
            while not stop_requested and not self._loss_reason:
                self._sleep(_POLL_S)
                if self._age_s() >= self._period_s:
                    # A failed check does not extend the lease, and the next poll retries it.
                    with suppress(BackupTargetError):
                        self.check()
        finally:
            on_exit()

    def _age_s(self) -> float:
        return self._clock.monotonic_s() - self._checked_s

    def _has_lease(self) -> bool:
        return self._age_s() < _LEASE_PERIODS * self._period_s

    def _new_token(self, kind: bytes) -> bytes:
        return kind + self._random.token_bytes(_TOKEN_SIZE_BYTES).hex().encode()

    def _read(self, name: str) -> _Stored:
        try:
            response = self._bucket.request("GET", name)
        except FileNotFoundError:
            return _Stored()
        return _Stored(response.body, response.headers.get("etag", ""))
