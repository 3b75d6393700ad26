"""Runs checks concurrently, and gives up on them at a deadline or when the store is unresponsive.

Socket timeouts cannot enforce either, because a server can trickle a response forever. Checks
therefore run in daemon threads, which the command can abandon.
"""

from __future__ import annotations

import math
import threading
import time
from concurrent.futures import Future, wait
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from rucket_platform.clients.retries import Cause, cause_of, status_of
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.errors import AdminApiError, PlatformError, ServerUnreachable
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import Area, Check, CheckEnded, Evidence, Result, Status

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_POLL_INTERVAL_S, _POLL_INTERVAL_S_MAX = 0.1, 0.5
# These checks use clients whose timeouts cannot tell a pause of this process from a slow store.
_REPEATED_AREAS = frozenset(
    {Area.NODES, Area.ACCESS, Area.CERTIFICATES, Area.REDUNDANCY, Area.REPLICATION}
)
_RUNS_MAX = 3
# If these checks get no response, the cause may be the caller's URL or network.
_INCONCLUSIVE_AREAS = frozenset({Area.ACCESS, Area.CERTIFICATES})
_STATUSES = {
    Cause.THROTTLED: Status.UNCHECKED,
    Cause.DENIED: Status.UNCHECKED,
    Cause.NOT_SUPPORTED: Status.NOT_SUPPORTED,
}


def in_background[Value](function: Callable[[], Value]) -> Future[Value]:
    """Call a function in a thread that does not keep the process from exiting."""
    future: Future[Value] = Future()

    def call() -> None:
        try:
            future.set_result(function())
        except Exception as error:  # noqa: BLE001 -- `result` raises it again
            future.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return future


class Runner:
    """Runs phases of checks. Every planned check gets exactly one result.

    Args:
        limit_s: The running time for all watched phases together.

    Attributes:
        stopping: Set when the checks must end, so that cleanup can begin.
        silence: Describes how the store has stopped responding, which ends the checks.
    """

    def __init__(
        self,
        requirements: Requirements | None = None,
        *,
        stops_at_failure: bool = False,
        limit_s: float = math.inf,
    ) -> None:
        self.results: list[Result] = []
        self.stopping = threading.Event()
        self.watchdog = Watchdog()
        self.silence = ""
        self._requirements = requirements or Requirements()
        self._stops_at_failure = stops_at_failure
        self._budget_s = limit_s
        self._has_given_up = False
        self._deadline_s = math.inf
        self._sequences: list[Future[None]] = []
        # The threads that run a check, apart from those that wait in `retry`.
        self._working: set[int] = set()

    @property
    def is_active(self) -> bool:
        """Whether further checks may start."""
        return not (self.stopping.is_set() or self._has_given_up or self.silence)

    def remaining_s(self) -> float:
        """Return the time until the current phase ends."""
        return max(0.0, self._deadline_s - time.monotonic())

    def run(
        self,
        sequences: Sequence[Sequence[Check]],
        timeout_s: float | None,
        show: Callable[[str], None] = lambda _: None,
        *,
        is_watched: bool = True,
    ) -> None:
        """Run the sequences concurrently, and the checks of each sequence in order.

        Args:
            show: Receives a description of the progress.
            is_watched: Whether the overall limit and an unresponsive store end the phase.
        """
        self._deadline_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
        has_ended, watchdog = threading.Event(), self.watchdog
        planned = [check for checks in sequences for check in checks]
        earlier_count, limit_s = watchdog.response_count, watchdog.now_s() + self._budget_s
        started_s: dict[Check, float] = {}
        finished: dict[Check, Result] = {}

        def result(check: Check, evidence: Evidence) -> Result:
            now_s = time.monotonic()
            duration_s = now_s - started_s.get(check, now_s)
            evidence = self._requirements.apply(check, evidence)
            return Result(check.area, check.region, check.name, evidence, duration_s)

        def run_sequence(checks: Sequence[Check]) -> None:
            for check in checks:
                if not (has_ended.is_set() or self._has_given_up):
                    started_s[check] = time.monotonic()
                    finished[check] = result(check, self._run_check(check))
                    if self._stops_at_failure and finished[check].status is Status.FAILED:
                        self._has_given_up = True

        def is_out_of_time() -> bool:
            return not self.remaining_s() or (is_watched and watchdog.now_s() >= limit_s)

        def show_progress() -> None:
            count = watchdog.response_count - earlier_count
            show(f"{len(finished)} of {len(planned)} checks, {count:,} responses")

        def is_over() -> bool:
            show_progress()
            if is_watched and watchdog.is_silent():
                source = ", ".join(watchdog.unresponsive_endpoints()) or "The store"
                self.silence = f"{source} completed no response for {watchdog.silence_s:.0f} s."
            return is_out_of_time() or not self.is_active

        is_interrupted = self.stopping.is_set()
        try:
            if self.is_active and not is_out_of_time():
                running = [in_background(partial(run_sequence, checks)) for checks in sequences]
                self._sequences += running
                watchdog.wait(running, is_over)
                show_progress()
        except KeyboardInterrupt:
            is_interrupted = True
            self.stopping.set()
        has_ended.set()
        self._budget_s = limit_s - watchdog.now_s()
        for check in planned:
            evidence = self._unfinished(check, started_s.get(check), is_interrupted=is_interrupted)
            self.results.append(finished.get(check) or result(check, evidence))

    def retry[Value](self, attempt: Callable[[], Value], timeout_s: float) -> Value:
        """Repeat an attempt until it no longer raises `CheckEnded`, or raise its last error.

        The timeout is running time. In a phase without a deadline, it starts when the other checks
        have stopped adding to the store's backlog.
        """
        watchdog, pause_s = self.watchdog, _POLL_INTERVAL_S
        deadline_s = watchdog.now_s() + timeout_s
        self._working.discard(threading.get_ident())
        while True:
            if self._working and self._deadline_s == math.inf:
                deadline_s = watchdog.now_s() + timeout_s
            is_last = watchdog.now_s() >= deadline_s
            try:
                return attempt()
            except CheckEnded:
                if is_last or self.stopping.wait(pause_s):
                    raise
            if not self._working:  # Otherwise, polling would hide that the other checks hang.
                watchdog.note_progress()
            pause_s = min(1.5 * pause_s, _POLL_INTERVAL_S_MAX)

    def stop(self, timeout_s: float) -> None:
        """End the abandoned checks, and wait briefly for their requests in flight."""
        self.stopping.set()
        wait(self._sequences, timeout_s)

    def _run_check(self, check: Check, run_count: int = 1) -> Evidence:
        self._working.add(threading.get_ident())
        started_s = time.monotonic()
        evidence = _observe(check)
        self._working.discard(threading.get_ident())
        self.watchdog.note_progress()
        is_bad = evidence.status in {Status.FAILED, Status.UNCHECKED}
        may_repeat = check.area in _REPEATED_AREAS and run_count < _RUNS_MAX and self.is_active
        if is_bad and may_repeat and self.watchdog.longest_pause_s(started_s):
            return self._run_check(check, run_count + 1)
        return evidence

    def _unfinished(
        self, check: Check, started_s: float | None, *, is_interrupted: bool
    ) -> Evidence:
        if self._has_given_up:
            return Evidence("The run ended at the first failure.", Status.UNCHECKED)
        if is_interrupted:
            return Evidence("The run was interrupted.", Status.UNCHECKED)
        if self.silence and started_s is None:
            return Evidence("The run ended, because the store was unresponsive.", Status.UNCHECKED)
        if self.silence:
            is_inconclusive = check.area in _INCONCLUSIVE_AREAS
            return Evidence(self.silence, check.on_timeout if is_inconclusive else Status.FAILED)
        if started_s is None:
            text = "Earlier checks used up the time."
            status = Status.WARNING if check.on_timeout is Status.WARNING else Status.UNCHECKED
            return Evidence(text, status, is_unfinished=True)
        text = f"The check timed out after {time.monotonic() - started_s:.0f} s."
        is_fault = check.on_timeout is Status.FAILED
        return Evidence(text, check.on_timeout, is_unfinished=not is_fault)


def _observe(check: Check) -> Evidence:
    try:
        evidence = check.run()
    except Exception as error:  # noqa: BLE001 -- one check must not prevent the others
        evidence = explain(error)
    if evidence.status is Status.NOT_SUPPORTED and not check.is_optional:
        return replace(evidence, status=Status.FAILED)
    return evidence


def explain(error: Exception) -> Evidence:
    """Decide whether an error is the store's fault, a missing feature, or inconclusive."""
    if isinstance(error, CheckEnded):
        return error.evidence
    if isinstance(error, ClientError):
        detail = error.response.get("Error", {})
        code, status = detail.get("Code", ""), status_of(error)
        text = f"{error.operation_name} returned {code or status}: {detail.get('Message') or ''}"
        text = text[:500].rstrip(": .") + "."
        if cause_of(error) is Cause.THROTTLED:
            text += " The store was still busy after all retries."
        return Evidence(text, _STATUSES.get(cause_of(error), Status.FAILED))
    if isinstance(error, BotoCoreError | ResponseParserError | ServerUnreachable):
        return Evidence(f"A request failed: {str(error)[:500]}", Status.FAILED)
    if isinstance(error, AdminApiError):
        if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return Evidence(f"The admin API failed: {error}", Status.FAILED)
        advice = "Check the key's permissions and server.admin_networks."
        return Evidence(f"The admin API refused a request ({error}). {advice}", Status.UNCHECKED)
    reason = str(error) if isinstance(error, PlatformError) else repr(error)
    return Evidence(f"The check could not finish: {reason}", Status.UNCHECKED)
